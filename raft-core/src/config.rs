//! The configuration of a node, and the rules that keep it from breaking Raft.

use core::fmt;
use core::time::Duration;

use crate::entry::ENTRY_OVERHEAD_BYTES;
use crate::types::{DirectoryId, GroupId, NodeId};

/// The configuration of one node of one group. [`Config::new`] gives valid defaults for a local
/// network; [`Node::new`](crate::Node::new) checks all values.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Config {
    /// The id of this node.
    pub id: NodeId,
    /// The Raft group; 0 in a cluster with a single group.
    pub group: GroupId,
    /// The random id of the data directory that holds this node's log. It distinguishes this node
    /// from an earlier or later member with the same `id`.
    ///
    /// The membership entries of the log [record](crate::Membership::directory) each member's
    /// directory. An entry that records another directory for this `id` refers to another node.
    /// With `None`, the default, the node makes no such comparison.
    pub directory: Option<DirectoryId>,
    /// Whether this node was first started to join an existing cluster, rather than as an initial
    /// member. False unless set.
    ///
    /// Another node may have had this `id` before. So a joining node neither campaigns nor votes
    /// until an entry in its log records its own directory. Add the node as a learner first, and
    /// make it a voter once it has that entry.
    pub joined: bool,
    /// A random number that must be new at every start. It seeds the jitter of the election
    /// timeout, and is part of the id of every request that the node sends.
    ///
    /// If a restarted node reuses a seed, it reuses request ids. It can then mistake a late answer
    /// from before the restart for a fresh answer, and serve a stale read.
    ///
    /// With the same seed and the same inputs, a node gives the same outputs, byte for byte.
    pub seed: u64,
    /// The election timeout before jitter; 300 ms unless set. It must be at least four times
    /// `heartbeat_interval`.
    ///
    /// A follower that hears from no leader campaigns after a random time between one and two
    /// timeouts (§5.2). A leader that hears from no quorum for two timeouts steps down. These times
    /// are lower bounds: a node that measures slow answers or slow syncs waits longer for an
    /// [election](crate::Node::election_latency), a quorum or a leadership transfer.
    ///
    /// A leader's lease relies on the followers refusing their votes for this long. So with leases
    /// the timeout must be the same on all members, and may only be changed while leases are off
    /// everywhere.
    pub election_timeout: Duration,
    /// How often an idle leader shows that it is alive; 50 ms unless set.
    pub heartbeat_interval: Duration,
    /// How many bytes of entries one AppendEntries carries at the most (a single larger entry
    /// travels alone); 1 MiB unless set.
    pub append_bytes_max: u64,
    /// Pipelining depth: how many AppendEntries may be in flight to one peer; 64 unless set.
    #[doc(alias = "pipelining")]
    pub inflight_messages_max: usize,
    /// Pipelining window: how many bytes of entries may be in flight to one peer; 8 MiB unless set.
    #[doc(alias = "pipelining")]
    pub inflight_bytes_max: u64,
    /// Backpressure on proposals: how many bytes of entries a leader accepts beyond the commit
    /// index before it refuses proposals; 64 MiB unless set.
    #[doc(alias = "backpressure")]
    pub uncommitted_bytes_max: u64,
    /// Backpressure from the state machine: how many bytes of committed entries the state machine
    /// may have been given without reporting them as [`Input::Applied`](crate::Input::Applied); 16
    /// MiB unless set.
    #[doc(alias = "backpressure")]
    pub unapplied_bytes_max: u64,
    /// Backpressure on reads: how many reads may wait for their index at once; 100,000 unless set.
    #[doc(alias = "backpressure")]
    pub waiting_reads_max: usize,
    /// The largest message that the transport carries, in bytes: nothing larger is accepted into
    /// the log or sent; 4 MiB unless set.
    pub frame_bytes_max: u64,
    /// The lower bound of the *snapshot threshold*; 64 MiB unless set.
    ///
    /// A new snapshot is [due](crate::Output::snapshot_due) (§7) when the entries that were applied
    /// since the newest snapshot reach the threshold, in bytes. The threshold is the size of the
    /// newest snapshot, kept between this value and `snapshot_after_bytes_max`. So up to that upper
    /// bound, snapshots write no more bytes than the log does.
    ///
    /// A leader puts off a snapshot while a lagging follower needs entries that the compaction
    /// would drop. It waits at most until the new entries reach this value plus the size of the
    /// newest snapshot.
    pub snapshot_after_bytes: u64,
    /// The upper bound of the snapshot threshold; 128 MiB unless set. If it is less than
    /// `snapshot_after_bytes`, that value wins.
    ///
    /// This bound limits the memory for the log, and the time that a restarted node needs to apply
    /// the log again. The price is more writing: a state of ten times this size writes ten bytes of
    /// snapshots for each byte of entries.
    pub snapshot_after_bytes_max: u64,
    /// Whether the voters take their snapshots at different times. Off by default; raft-grpc turns
    /// it on.
    ///
    /// All logs grow alike. So without this option all nodes are busy with a snapshot at the same
    /// time, and every majority is slow. With it, each voter lowers its snapshot threshold by a
    /// different amount, of less than a quarter. Snapshots then write up to a third more.
    pub stagger_snapshots: bool,
    /// How many bytes of entries stay in the log although a snapshot covers them; 16 MiB unless
    /// set. A follower that was away for a moment can catch up from these entries, and needs no
    /// snapshot.
    pub trailing_bytes_max: u64,
    /// How many bytes of a snapshot one message carries at the most; 1 MiB unless set.
    pub snapshot_chunk_bytes_max: u64,
    /// Pipelining window for snapshots: how many bytes of a snapshot may have been sent before the
    /// receiver has stored them. The smaller of the sender's and the receiver's window counts. With
    /// 0, the default, one chunk travels at a time; raft-grpc sets the size of eight chunks.
    ///
    /// A window asks more of the receiver's storage, which may get a
    /// [chunk](crate::Incoming::Chunk) before it has answered the previous chunk. The storage must
    /// answer each chunk once and in order. It must skip a chunk that does not begin where the
    /// stored bytes end.
    ///
    /// A window also needs a transport that delivers in order. Each chunk that arrives out of order
    /// resets the window, which makes a download far slower than it is without a window.
    #[doc(alias = "pipelining")]
    pub snapshot_window_bytes: u64,
    /// When a leader makes a learner a voter by itself; never unless set.
    pub promotion: Promotion,
    /// How far the clocks of two members may drift apart, in millionths, for lease reads (thesis
    /// §6.4.1). `None`, the default, turns leases off: a lease read then asks a majority, like a
    /// linearizable read.
    ///
    /// This value and `election_timeout` must be the same on all members. Clients must not request
    /// lease reads until all members run with these values.
    pub lease_clock_drift_ppm: Option<u32>,
    /// Whether a leader may answer a follower's request for a read index without a round of
    /// heartbeats, if the two nodes are a majority. The request itself shows that the follower is
    /// still in the leader's term. Off by default, as in thesis §6.4; raft-grpc turns it on.
    ///
    /// Among three voters, a linearizable read at a follower then takes two messages instead of
    /// six. The option relies on no clock, and may differ between members.
    pub read_requests_confirm: bool,
}

/// When a leader makes a learner a voter by itself (thesis §4.2.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Promotion {
    /// Only when asked to.
    #[default]
    Manual,
    /// As soon as the learner has caught up. The leader measures that in rounds: a round ends when
    /// the learner has all entries that the log held when the round began. The learner has caught
    /// up when a round takes less than an election timeout.
    ///
    /// This promotes every learner, even a node that an operator has made a learner on purpose.
    WhenCaughtUp,
}

/// The most bytes that a message has besides its entries or its chunk of a snapshot.
const MESSAGE_OVERHEAD_BYTES: u64 = 1024;

/// A value of [`Config`] that would break Raft.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError {
    /// The field.
    pub field: &'static str,
    /// The value of the field; times in nanoseconds.
    pub value: u128,
    /// The rule that the value breaks.
    pub rule: &'static str,
}

impl ConfigError {
    /// The value, if it is a time.
    #[must_use]
    pub fn duration(&self) -> Option<Duration> {
        if !matches!(self.field, "election_timeout" | "heartbeat_interval") {
            return None;
        }
        Some(Duration::from_nanos(u64::try_from(self.value).unwrap_or(u64::MAX)))
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { field, value, rule } = self;
        match self.duration() {
            Some(value) => write!(f, "config: {field} = {value:?}: {rule}"),
            None => write!(f, "config: {field} = {value}: {rule}"),
        }
    }
}

impl core::error::Error for ConfigError {}

impl Config {
    /// The configuration of the node `id` with this seed; all other fields have their defaults.
    #[must_use]
    pub const fn new(id: NodeId, seed: u64) -> Self {
        Self {
            id,
            group: GroupId(0),
            directory: None,
            joined: false,
            seed,
            election_timeout: Duration::from_millis(300),
            heartbeat_interval: Duration::from_millis(50),
            append_bytes_max: 1 << 20,
            inflight_messages_max: 64,
            inflight_bytes_max: 8 << 20,
            uncommitted_bytes_max: 64 << 20,
            unapplied_bytes_max: 16 << 20,
            waiting_reads_max: 100_000,
            frame_bytes_max: 4 << 20,
            snapshot_after_bytes: 64 << 20,
            snapshot_after_bytes_max: 128 << 20,
            stagger_snapshots: false,
            trailing_bytes_max: 16 << 20,
            snapshot_chunk_bytes_max: 1 << 20,
            snapshot_window_bytes: 0,
            promotion: Promotion::Manual,
            lease_clock_drift_ppm: None,
            read_requests_confirm: false,
        }
    }

    /// Checks the rules in the fields' documentation.
    ///
    /// # Errors
    /// The first field that breaks its rule.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let rules = self.timing_rules().into_iter().chain(self.size_rules());
        for Rule { field, value, holds, rule } in rules {
            if !holds {
                return Err(ConfigError { field, value, rule });
            }
        }
        Ok(())
    }

    /// The largest command that [`Node::propose`](crate::Node::propose) accepts, in bytes: it fits
    /// into a message of the transport.
    #[must_use]
    pub const fn command_bytes_max(&self) -> u64 {
        self.frame_bytes_max.saturating_sub(MESSAGE_OVERHEAD_BYTES + ENTRY_OVERHEAD_BYTES)
    }

    /// How long a lease lasts by the leader's clock, or `None` if leases are off. The lease begins
    /// when the leader sends heartbeats that a majority then answers.
    ///
    /// A follower refuses its vote for one election timeout after a heartbeat. The lease must end
    /// before that, even if the leader's clock is as slow as allowed and the follower's clock is as
    /// fast as allowed.
    pub(crate) fn lease_duration(&self) -> Option<Duration> {
        let drift = u128::from(self.lease_clock_drift_ppm?);
        let slowest_rate = MILLION - drift;
        let fastest_rate = MILLION + drift;
        let nanos = self.election_timeout.as_nanos() * slowest_rate / fastest_rate;
        Some(Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)))
    }

    fn timing_rules(&self) -> [Rule; 4] {
        let (election, heartbeat) = (self.election_timeout, self.heartbeat_interval);
        let drift = self.lease_clock_drift_ppm.unwrap_or(0);
        [
            Rule {
                field: "heartbeat_interval",
                value: heartbeat.as_nanos(),
                holds: !heartbeat.is_zero(),
                rule: "must be longer than zero nanoseconds",
            },
            Rule {
                field: "election_timeout",
                value: election.as_nanos(),
                holds: election.as_nanos() >= heartbeat.as_nanos() * 4,
                rule: "must be at least four heartbeat intervals, so that one lost \
                       heartbeat is no election",
            },
            Rule {
                field: "election_timeout",
                value: election.as_nanos(),
                holds: election <= Duration::from_hours(1),
                rule: "must be at most an hour",
            },
            Rule {
                field: "lease_clock_drift_ppm",
                value: drift.into(),
                holds: drift <= 500_000,
                rule: "must be at most 500,000 millionths; with clocks worse than that, leave leases off",
            },
        ]
    }

    fn size_rules(&self) -> [Rule; 10] {
        let at_least_one = |field, value: u64| Rule {
            field,
            value: value.into(),
            holds: value > 0,
            rule: "must be at least one",
        };
        let holds_a_message = |field, value: u64| Rule {
            field,
            value: value.into(),
            holds: value >= self.append_bytes_max,
            rule: "must hold at least one message of append_bytes_max",
        };
        let fits_a_frame = |field, value: u64| Rule {
            field,
            value: value.into(),
            holds: value.saturating_add(MESSAGE_OVERHEAD_BYTES) <= self.frame_bytes_max,
            rule: "must be at least 1 KiB less than frame_bytes_max, what the transport carries",
        };
        [
            at_least_one("append_bytes_max", self.append_bytes_max),
            at_least_one("unapplied_bytes_max", self.unapplied_bytes_max),
            at_least_one("waiting_reads_max", self.waiting_reads_max as u64),
            at_least_one("snapshot_after_bytes", self.snapshot_after_bytes),
            at_least_one("snapshot_chunk_bytes_max", self.snapshot_chunk_bytes_max),
            Rule {
                field: "inflight_messages_max",
                value: self.inflight_messages_max as u128,
                holds: (1..=4096).contains(&self.inflight_messages_max),
                rule: "must be between 1 and 4096",
            },
            holds_a_message("inflight_bytes_max", self.inflight_bytes_max),
            holds_a_message("uncommitted_bytes_max", self.uncommitted_bytes_max),
            fits_a_frame("append_bytes_max", self.append_bytes_max),
            fits_a_frame("snapshot_chunk_bytes_max", self.snapshot_chunk_bytes_max),
        ]
    }
}

const MILLION: u128 = 1_000_000;

/// The result of checking one rule on one field. It becomes a [`ConfigError`] unless it `holds`.
struct Rule {
    field: &'static str,
    value: u128,
    holds: bool,
    rule: &'static str,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> Config {
        Config::new(NodeId::new(1).unwrap(), 1)
    }

    #[test]
    fn default_config_is_valid() {
        assert_eq!(config().validate(), Ok(()));
    }

    #[test]
    fn validation_error_names_invalid_field() {
        type Mutation = fn(&mut Config);
        let cases: [(&str, Mutation); 13] = [
            ("heartbeat_interval", |c| {
                c.heartbeat_interval = Duration::ZERO;
            }),
            ("election_timeout", |c| {
                c.election_timeout = c.heartbeat_interval * 4 - Duration::from_nanos(1);
            }),
            ("election_timeout", |c| c.election_timeout = Duration::MAX),
            ("append_bytes_max", |c| c.append_bytes_max = 0),
            ("inflight_messages_max", |c| c.inflight_messages_max = 0),
            ("inflight_bytes_max", |c| {
                c.inflight_bytes_max = c.append_bytes_max - 1;
            }),
            ("uncommitted_bytes_max", |c| c.uncommitted_bytes_max = 0),
            ("waiting_reads_max", |c| c.waiting_reads_max = 0),
            ("append_bytes_max", |c| c.frame_bytes_max = c.append_bytes_max),
            ("snapshot_after_bytes", |c| c.snapshot_after_bytes = 0),
            ("snapshot_chunk_bytes_max", |c| c.snapshot_chunk_bytes_max = 0),
            ("snapshot_chunk_bytes_max", |c| {
                c.snapshot_chunk_bytes_max = c.frame_bytes_max;
            }),
            ("lease_clock_drift_ppm", |c| c.lease_clock_drift_ppm = Some(500_001)),
        ];
        for (field, break_it) in cases {
            let mut broken = config();
            break_it(&mut broken);
            assert_eq!(broken.validate().map_err(|error| error.field), Err(field));
        }
    }

    #[test]
    fn values_at_their_limits_are_valid() {
        let mut config = config();
        config.election_timeout = Duration::from_hours(1);
        config.heartbeat_interval = config.election_timeout / 4;
        config.lease_clock_drift_ppm = Some(500_000);
        config.frame_bytes_max = config.append_bytes_max + 1024;
        assert_eq!(config.validate(), Ok(()));
    }
}
