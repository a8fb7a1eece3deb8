//! Eligibility: whether a node may be handed the leader's role. The *verdict* on a node is that it
//! is eligible, or an `Unfit` that says why it is not.
//!
//! A node judges itself, and reports the verdict beside its Raft messages. A leader adds what only
//! it can see: whether the peer answers and keeps up. All of this concerns liveness only.
//!
//! A process may run many groups. An idle group *sleeps*: it has no timers and no heartbeats, so
//! its verdicts are not renewed. The logs of all groups share a *budget* of disk space. While that
//! is used up, a log is *throttled*, until trimming some log makes room and *releases* it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::{Instant as Moment, LogIndex, LogPosition, NodeId, PeerStatus};
use raft_env::sync::lock;

use super::observation::{LeadershipObservation, LinkSymptoms};
use crate::inbox::PeerProgress;
use crate::unfit::{Unfit, VoterFitness};

pub(super) type Voters = BTreeMap<NodeId, Voter>;

#[derive(Debug, Default)]
pub(super) struct Eligibility {
    stall_timeout: Duration,
    /// The verdict on this node. `None` means eligible.
    own_verdict: Option<Unfit>,
    /// The verdict that the connections report to the peers.
    reported: Arc<Mutex<Option<Unfit>>>,
    was_throttled: bool,
    /// The time for which the log has been throttled.
    held_back: Episode,
    /// The end of the log at the last check.
    last_at_check: LogPosition,
    /// The start of the log at the last release.
    base_at_release: LogPosition,
    /// The time for which the disk has been behind those of a majority. It is an episode, because a
    /// slow disk catches up for a moment with each sync.
    disk_overtaken: Episode,
    /// How far a peer must be, in order not to lag: as far as this node was at least an
    /// election timeout ago, or longer ago if commits are slow.
    benchmark: Benchmark,
    /// How far this node was at `next_benchmark_since`. It becomes the benchmark when it is old
    /// enough.
    next_benchmark: Benchmark,
    next_benchmark_since: Option<Moment>,
    /// The other voters, while this node leads.
    voters: Voters,
}

/// A trouble that comes and goes. The episode is *open* from its first sighting until it ends.
#[derive(Debug, Default)]
struct Episode(Option<Sightings>);

#[derive(Clone, Copy, Debug)]
struct Sightings {
    first: Moment,
    last: Moment,
}

impl Episode {
    /// Returns whether the trouble has lasted for `timeout`. The episode ends only when the trouble
    /// has not been seen for `timeout`.
    fn observe(&mut self, now: Moment, is_seen: bool, timeout: Duration) -> bool {
        if is_seen {
            let first = self.0.map_or(now, |earlier| earlier.first);
            self.0 = Some(Sightings { first, last: now });
        }
        let Some(Sightings { first, last }) = self.0 else { return false };
        if now.since(last) >= timeout {
            self.0 = None;
            return false;
        }
        last.since(first) >= timeout
    }

    const fn is_open(&self) -> bool {
        self.0.is_some()
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Benchmark {
    committed: LogIndex,
    applied: LogIndex,
}

/// What a leader knows of another voter.
#[derive(Clone, Copy, Debug)]
pub(super) struct Voter {
    applied: LogIndex,
    report: Option<VoterReport>,
    /// The voter counts as lagging until this moment.
    lags_until: Moment,
    /// Since when it is eligible, or why it is not.
    pub(super) verdict: Result<Moment, Unfit>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct VoterReport {
    priority: Option<u8>,
    unfit: Option<Unfit>,
    /// Whether the voter had applied less than the benchmark. This is decided when the report
    /// arrives: an idle peer sends no newer report, so its old one would fall behind a later
    /// benchmark.
    is_apply_behind: bool,
}

/// An *obstacle* is a reason that keeps a node from taking over even when it is needed. Failed
/// connections between the node and its leader are no obstacle: the leader may be to blame, and
/// then a handover is the cure.
const fn is_obstacle(reason: &Unfit) -> bool {
    !matches!(reason, Unfit::Forwarding | Unfit::NewConnections)
}

impl Voter {
    pub(super) fn new() -> Self {
        Self {
            applied: LogIndex(0),
            report: None,
            lags_until: Moment::default(),
            verdict: Err(Unfit::Unreachable),
        }
    }

    pub(super) fn priority(&self) -> Option<u8> {
        self.report?.priority
    }

    pub(super) fn obstacle(&self) -> Option<Unfit> {
        self.verdict.err().filter(is_obstacle)
    }

    /// Whether the leader must stay awake, in order not to miss a change of this verdict.
    /// `is_down` is the finding of the failure detector, which works while the group sleeps.
    pub(super) fn needs_watching(&self, is_down: bool) -> bool {
        match self.verdict {
            // The failure detector wakes the group when a voter that is down returns.
            Err(Unfit::Unreachable) => !is_down,
            // The verdict has yet to follow the failure detector.
            _ if is_down => true,
            // The periodic test of new connections wakes all groups when it passes again.
            Ok(_) | Err(Unfit::NewConnections) => false,
            // A voter announces the end of a trouble that it has reported itself. Only the leader
            // can see the end of any other trouble.
            Err(reason) => self.report.is_none_or(|it| it.unfit != Some(reason)),
        }
    }

    /// The new verdict on this voter. Obstacles come first, so that a lesser reason hides none.
    fn judge(&self, now: Moment, peer: &PeerStatus, link: LinkSymptoms) -> Result<Moment, Unfit> {
        if !peer.recently_active || link.is_down {
            return Err(Unfit::Unreachable);
        }
        let Some(report) = self.report else { return Err(Unfit::Unreachable) };
        match report.unfit {
            // The voter's own report, and the leader's findings, from the worst to the mildest.
            Some(reason) if is_obstacle(&reason) => Err(reason),
            _ if link.loses_large_packets => Err(Unfit::LargePackets),
            _ if peer.loading.is_some() || now < self.lags_until => Err(Unfit::Lagging),
            Some(reason) => Err(reason),
            None if link.fails_to_connect_anew => Err(Unfit::NewConnections),
            // A voter that was eligible already keeps the moment at which that began.
            None => Ok(self.verdict.unwrap_or(now)),
        }
    }
}

impl Eligibility {
    pub(super) fn new(stall_timeout: Duration) -> Self {
        Self { stall_timeout, ..Self::default() }
    }

    pub(super) fn own_obstacle(&self) -> Option<Unfit> {
        self.own_verdict.filter(is_obstacle)
    }

    pub(super) const fn own(&self) -> Option<Unfit> {
        self.own_verdict
    }

    pub(super) fn shared_verdict(&self) -> Arc<Mutex<Option<Unfit>>> {
        Arc::clone(&self.reported)
    }

    pub(super) const fn voters(&self) -> &Voters {
        &self.voters
    }

    pub(super) fn voter_statuses(&self) -> impl Iterator<Item = VoterFitness> + Clone {
        self.voters.iter().map(|(&id, voter)| VoterFitness {
            id,
            leader_priority: voter.priority(),
            unfit: voter.verdict.err(),
        })
    }

    pub(super) fn report_verdict(&self) {
        *lock(&self.reported) = self.own_verdict;
    }

    /// Tells the peers that this node gives up its role on purpose, until the next call of
    /// `report_verdict`. The peers then forget its earlier failures as a leader. So a node with an
    /// obstacle reports that obstacle instead, or a restart would clear its record.
    pub(super) fn report_stopping(&self) {
        *lock(&self.reported) = self.own_obstacle().or(Some(Unfit::Stopping));
    }

    /// Reports hold only for the term in which they came.
    pub(super) fn forget_voters(&mut self) {
        self.voters.clear();
    }

    /// Counts a voter's eligibility only from now.
    pub(super) fn restart_settling(&mut self, peer: NodeId, now: Moment) {
        if let Some(Voter { verdict: Ok(since), .. }) = self.voters.get_mut(&peer) {
            *since = now;
        }
    }

    /// Records a voter's report to this leader, and returns whether the verdict may have changed.
    pub(super) fn on_report(&mut self, peer: NodeId, progress: PeerProgress) -> bool {
        let PeerProgress { applied: LogPosition { index: applied, .. }, priority, unfit, .. } =
            progress;
        let report =
            VoterReport { priority, unfit, is_apply_behind: applied < self.benchmark.applied };
        let voter = self.voters.entry(peer).or_insert_with(Voter::new);
        voter.applied = applied;
        let has_changed = voter.report != Some(report);
        voter.report = Some(report);
        has_changed || voter.verdict == Err(Unfit::Unreachable)
    }

    /// Renews the verdict on this node. `stalled` is the reason that the watchdog has found.
    pub(super) fn judge_self(&mut self, seen: &LeadershipObservation, stalled: Option<Unfit>) {
        let is_held_back = self.judge_budget(seen);
        let is_disk_slow =
            self.disk_overtaken.observe(seen.now, seen.is_disk_overtaken, self.stall_timeout);
        let verdict = if seen.is_disk_full {
            Some(Unfit::DiskFull)
        } else if is_held_back {
            Some(Unfit::LogBudget)
        } else if stalled.is_some() {
            stalled
        } else if is_disk_slow {
            Some(Unfit::SlowDisk)
        } else if seen.cannot_forward {
            Some(Unfit::Forwarding)
        } else {
            None
        };
        if verdict != self.own_verdict {
            self.own_verdict = verdict;
            self.report_verdict();
        }
    }

    /// Whether the budget holds the log back for longer than ordinary backpressure does.
    fn judge_budget(&mut self, seen: &LeadershipObservation) -> bool {
        let now = seen.now;
        let was_released = !self.was_throttled || !seen.is_throttled;
        self.was_throttled = seen.is_throttled;

        // Each trim of another group may release this log for a moment. A leader that backs off
        // from this node can miss that moment, and then the release has not helped. So a release
        // ends the episode only if the log has grown, or was itself trimmed since the last release.
        let (base, last) = (seen.status.base, seen.status.last);
        if was_released {
            let has_grown = last != self.last_at_check;
            let was_trimmed = base != self.base_at_release;
            if has_grown || was_trimmed {
                self.held_back = Episode::default();
            }
            self.base_at_release = base;
        }
        self.last_at_check = last;
        self.held_back.observe(now, seen.is_throttled, self.stall_timeout)
    }

    /// Whether the group needs checks while it is idle, because time alone can change the verdict.
    pub(super) fn needs_timer(&self) -> bool {
        // The log wakes all groups when its disk has room again.
        self.own_verdict.is_some_and(|reason| reason != Unfit::DiskFull)
            || self.held_back.is_open()
            || self.disk_overtaken.is_open()
    }

    /// Renews the benchmark, and the verdicts on the other voters. A follower calls this too, so
    /// that it has a benchmark as soon as it leads. `apply_goal` is the index that this node's own
    /// state machine is trying to reach.
    pub(super) fn judge_voters(
        &mut self,
        seen: &LeadershipObservation,
        apply_goal: Option<LogIndex>,
    ) {
        let &LeadershipObservation { now, ref status, election_timeout, .. } = seen;
        let lag_max = seen.allow_for_latency(election_timeout);
        if self.next_benchmark_since.is_none_or(|since| now.since(since) >= lag_max) {
            self.benchmark = self.next_benchmark;
            self.next_benchmark = Benchmark { committed: status.commit, applied: status.applied };
            self.next_benchmark_since = Some(now);
        }

        // Only the voters of the new configuration count. In a joint configuration, a voter that is
        // being removed would have to step down as soon as it led.
        let stays = |id: &NodeId| status.membership.voters().contains(id);
        self.voters.retain(|id, _| stays(id));
        for peer in status.peers.iter().filter(|peer| stays(&peer.id)) {
            let voter = self.voters.entry(peer.id).or_insert_with(Voter::new);
            // A match index of 0 means unknown: the peer has acknowledged nothing to this leader.
            let lacks_entries =
                peer.match_index > LogIndex(0) && peer.match_index < self.benchmark.committed;
            // If this node's state machine is stuck, a voter that is stuck as well is no better.
            let is_slow_too = self.own_verdict == Some(Unfit::StateMachine)
                && apply_goal.is_some_and(|goal| voter.applied < goal);
            if lacks_entries || is_slow_too || voter.report.is_some_and(|it| it.is_apply_behind) {
                // The finding lasts a while, because a slow disk catches up briefly with each sync.
                voter.lags_until = now.after(election_timeout);
            }
            voter.verdict = voter.judge(now, peer, seen.link(peer.id));
        }
    }
}
