//! Limits the memory of a follower that is behind, and warns if that follower cannot catch up.
//!
//! Committed entries stay in memory until they are applied. They are the follower's *backlog*. If
//! the backlog reaches its limit, the follower takes no more commands. To the leader they seem
//! lost, so it sends them again.
//!
//! While the follower restores a snapshot, it applies nothing, and a separate limit applies, which
//! is usually higher. The leader may compact the entries that the follower refuses meanwhile. The
//! follower would then need another snapshot, and so on for ever.
//!
//! The separate limit still applies for a while after the restore. A restore can be quick, and the
//! entries that were written during the download of the snapshot arrive only afterwards.

use std::fmt;
use std::time::Duration;

use raft_core::{Entry, LogIndex, Message, Node, NodeId, Payload, SnapshotId};
use raft_env::sim;

use crate::common::saved_state::is_placeholder_snapshot;
use crate::config::NodeConfig;
use crate::links::throttle::Throttle;

/// The usual limit of the backlog: four times what the node hands to the state machine at once.
const BACKLOG_BYTES_MAX: usize = 64 << 20;

/// A simulation may lower the usual limit as far as this.
const SIMULATED_LIMIT_MIN: usize = 16 << 10;

/// A follower that fetches more snapshots than this in a row is warned that it cannot catch up.
const DOWNLOADS_MAX: u32 = 2;

const WARNING_INTERVAL: Duration = Duration::from_mins(1);

#[derive(Debug)]
pub(crate) struct CatchUpThrottle {
    id: NodeId,
    backlog_bytes_max: u64,
    restore_backlog_bytes_max: u64,
    /// The commit index in the last message of a leader.
    leader_commit: LogIndex,
    /// The index of the last installed snapshot, until the state machine has restored it.
    restoring: Option<LogIndex>,
    /// The leader's commit index when that snapshot was installed. The limit for restores applies
    /// while this is set: until this index is applied and the backlog has drained.
    restore_limit_until: Option<LogIndex>,
    /// How many snapshots the node has begun to fetch since it last had all committed entries.
    downloads: u32,
    /// Whether the node has refused entries in that time, because its state machine is behind.
    has_refused: bool,
    /// The commit index at the node's start. The node replays its own log up to here.
    replay_end: LogIndex,
    warnings: Throttle,
}

impl CatchUpThrottle {
    pub(crate) fn new(config: &NodeConfig, replay_end: LogIndex) -> Self {
        let backlog = sim::knob(
            "bytes that a follower has not applied",
            BACKLOG_BYTES_MAX,
            SIMULATED_LIMIT_MIN,
        );
        Self {
            id: config.id,
            backlog_bytes_max: backlog as u64,
            restore_backlog_bytes_max: config.restore_backlog_bytes_max,
            replay_end,
            leader_commit: LogIndex(0),
            restoring: None,
            restore_limit_until: None,
            downloads: 0,
            has_refused: false,
            warnings: Throttle::new(WARNING_INTERVAL),
        }
    }

    /// Returns whether the node may receive this message.
    ///
    /// If the backlog is full, an `AppendEntries` is cut off before its first command. The rest
    /// still passes, because it serves as a heartbeat and has the commit index.
    ///
    /// `queued_bytes` is the size of the entries in the state machine's queue. Unlike the backlog,
    /// it includes the entries from before an installed snapshot.
    pub(super) fn admit(&mut self, node: &Node, queued_bytes: u64, message: &mut Message) -> bool {
        match message {
            Message::AppendEntries { entries, commit, .. } => {
                self.leader_commit = *commit;
                let is_command = |entry: &Entry| matches!(entry.payload, Payload::Command(_));
                if let Some(first_command) = entries.iter().position(is_command)
                    && self.is_full(node)
                {
                    *entries = entries[..first_command].to_vec().into();
                    self.on_refusal(node);
                } else if self.restore_limit_until.is_none() && *commit <= node.last().index {
                    // The node has caught up.
                    self.downloads = 0;
                    self.has_refused = false;
                }
                true
            }
            // The node replays its own log before it takes a snapshot. Its committed entries may
            // differ from the leader's, and the leader sees that only once they are reported as
            // applied.
            Message::InstallSnapshot { .. } if node.status().applied < self.replay_end => false,
            // A snapshot empties the log, and with it the backlog, but not the state machine's
            // queue. Without a limit of its own, that queue would grow with each snapshot.
            Message::InstallSnapshot { .. } => {
                !self.is_full(node) && queued_bytes < BACKLOG_BYTES_MAX as u64 / 2
            }
            _ => true,
        }
    }

    /// Whether the backlog has reached the limit that applies at the moment.
    fn is_full(&self, node: &Node) -> bool {
        let limit = match (self.restoring, self.restore_limit_until) {
            (Some(_), _) => self.restore_backlog_bytes_max,
            // On a node with little memory, the limit for restores may be below the usual one. Once
            // the restore itself is over, the higher of the two applies.
            (None, Some(_)) => self.restore_backlog_bytes_max.max(self.backlog_bytes_max),
            (None, None) => self.backlog_bytes_max,
        };
        let backlog = node.unapplied_bytes();
        // A backlog that is smaller than a snapshot is never full: keeping those entries is a
        // cheaper way to catch up than fetching a snapshot.
        backlog >= limit && node.status().snapshot.is_none_or(|snapshot| backlog >= snapshot.length)
    }

    fn on_refusal(&mut self, node: &Node) {
        self.has_refused = true;
        if self.restoring.is_some() {
            self.warn(format_args!(
                "{} bytes of entries wait behind the restore of a snapshot, so it takes no more. Unless \
                 the state machine hangs, raise `restore_backlog_bytes_max` above what is written \
                 during two restores",
                node.unapplied_bytes()
            ));
        }
    }

    pub(super) fn on_download_begun(&mut self, snapshot: SnapshotId) {
        if is_placeholder_snapshot(snapshot) {
            // A placeholder has no content, so this is no real download. The request only makes
            // the leader take a snapshot with a copy of its state.
            return;
        }
        let SnapshotId { position, length, .. } = snapshot;
        tracing::info!(node = %self.id, "fetches a snapshot as of {position}: {length} bytes");
        self.downloads = self.downloads.saturating_add(1);
        if self.downloads <= DOWNLOADS_MAX {
            return;
        }
        let advice = if self.has_refused {
            "Its state machine is too slow for the writes, or `restore_backlog_bytes_max` too low"
        } else {
            "Check its link and its disk. On all nodes, raise `snapshot_bytes_per_second_max` for a \
             quicker transfer, or `snapshot_after_bytes` for a longer log (with many groups, also \
             `log_bytes_max`)"
        };
        self.warn(format_args!("it fetches {} snapshots in a row. {advice}", self.downloads));
    }

    pub(super) fn on_installed(&mut self, snapshot: SnapshotId) {
        self.restoring = Some(snapshot.position.index);
        self.restore_limit_until = Some(snapshot.position.index.max(self.leader_commit));
    }

    pub(super) fn on_applied(&mut self, node: &Node, applied: LogIndex) {
        if self.restoring.is_some_and(|end| applied >= end) {
            self.restoring = None;
        }
        // The backlog must be well below the usual limit, or the next entries would reach it.
        let has_drained = || node.unapplied_bytes() <= self.backlog_bytes_max / 2;
        if self.restore_limit_until.is_some_and(|end| applied >= end) && has_drained() {
            self.restore_limit_until = None;
        }
    }

    fn warn(&self, reason: fmt::Arguments<'_>) {
        if self.warnings.allow().is_some() {
            tracing::warn!(node = %self.id, "cannot catch up: {reason}");
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft_core::{
        Config, DiskEpoch, Envelope, GroupId, Input, Instant, LogBase, LogIndex, Membership,
        NodeId, Output, Restored, Round, Snapshot, Term, Timestamp,
    };

    use super::*;

    /// Offers committed entries to the node, and returns how many it takes.
    fn offer(limits: &mut CatchUpThrottle, node: &mut Node, payloads: &[&Payload]) -> u64 {
        let (prev, term) = (node.last(), Term(1));
        let entry = |(index, &payload): (u64, &&Payload)| Entry {
            index: LogIndex(index),
            term,
            timestamp: Timestamp(0),
            payload: payload.clone(),
        };
        let entries = Vec::from_iter((prev.index.0 + 1..).zip(payloads).map(entry)).into();
        let mut message =
            Message::AppendEntries { prev, entries, commit: LogIndex(1000), round: Round(1) };
        assert!(limits.admit(node, 0, &mut message));
        let [from, to] = [1, 2].map(|id| NodeId::new(id).unwrap());
        let envelope =
            Envelope { group: GroupId(0), from, to, term, disk_epoch: DiskEpoch(0), message };
        node.receive(Instant::default(), raft_core::Origin::default(), envelope);
        node.poll(&mut Output::default());
        node.last().index.0 - prev.index.0
    }

    fn follower() -> (CatchUpThrottle, Node) {
        let ids = [1, 2].map(|id| NodeId::new(id).unwrap());
        let empty = Restored::empty(Membership::new(ids).unwrap());
        let node = Node::new(Config::new(ids[1], 1), empty, Instant::default()).unwrap();
        let config = NodeConfig::new("test", ids[1], "unused", ([0; 4], 0).into(), [].into());
        (CatchUpThrottle::new(&config, LogIndex(0)), node)
    }

    #[test]
    fn restoring_follower_has_higher_limit_until_its_backlog_has_drained() {
        let (mut limits, mut node) = follower();
        let command = &Payload::Command(Bytes::from(vec![0; 1 << 20]));
        let fill = |limits: &mut CatchUpThrottle, node: &mut Node| {
            (0..600).map(|_| offer(limits, node, &[command])).sum::<u64>()
        };
        let apply = |limits: &mut CatchUpThrottle, node: &mut Node, index| {
            node.step(Instant::default(), Input::Applied(LogIndex(index)));
            node.poll(&mut Output::default());
            limits.on_applied(node, LogIndex(index));
        };
        limits.on_installed(SnapshotId { position: node.last(), length: 1, digest: 0 });
        assert_eq!(fill(&mut limits, &mut node), 512);
        apply(&mut limits, &mut node, 1);
        assert_eq!(fill(&mut limits, &mut node), 1);
        for index in 2..=513 {
            apply(&mut limits, &mut node, index);
        }
        assert_eq!(fill(&mut limits, &mut node), 64);
    }

    #[test]
    fn higher_limit_outlasts_quick_restore_until_writes_of_download_are_applied() {
        let (mut limits, mut node) = follower();
        let command = &Payload::Command(Bytes::from(vec![0; 1 << 20]));
        // A heartbeat during the download says that 1,000 entries are committed.
        offer(&mut limits, &mut node, &[]);
        limits.on_installed(SnapshotId { position: node.last(), length: 1, digest: 0 });
        limits.on_applied(&node, node.last().index);
        assert_eq!((0..100).map(|_| offer(&mut limits, &mut node, &[command])).sum::<u64>(), 100);

        offer(&mut limits, &mut node, &[&Payload::Noop; 900]);
        for index in (1..=1000).map(LogIndex) {
            assert!(limits.restore_limit_until.is_some());
            node.step(Instant::default(), Input::Applied(index));
            node.poll(&mut Output::default());
            limits.on_applied(&node, index);
        }
        assert_eq!(limits.restore_limit_until, None);
    }

    #[test]
    fn follower_at_limit_takes_no_commands_until_it_has_applied_some() {
        let (mut limits, mut node) = follower();
        let command = &Payload::Command(Bytes::from(vec![0; 1 << 20]));
        assert_eq!((0..100).map(|_| offer(&mut limits, &mut node, &[command])).sum::<u64>(), 64);
        let members = &Payload::Membership(node.membership().clone());
        assert_eq!(offer(&mut limits, &mut node, &[&Payload::Noop, members, command]), 2);
        let base = LogBase {
            position: node.last(),
            timestamp: Timestamp(0),
            membership: node.membership().clone(),
            membership_index: LogIndex(0),
        };
        let mut snapshot =
            Message::InstallSnapshot { snapshot: Snapshot { base, length: 1, digest: 0 } };
        assert!(!limits.admit(&node, 0, &mut snapshot));
        node.step(Instant::default(), Input::Applied(LogIndex(1)));
        assert!(limits.admit(&node, 0, &mut snapshot));
        assert!(!limits.admit(&node, 32 << 20, &mut snapshot));
        limits.replay_end = LogIndex(2);
        assert!(!limits.admit(&node, 0, &mut snapshot), "the replay has not ended");
        assert_eq!(offer(&mut limits, &mut node, &[command]), 1);
    }
}
