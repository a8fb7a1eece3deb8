//! The snapshot at a graceful stop. Only a node with a typed state machine (the `typed` layer of
//! this crate) takes it.
//!
//! The next start may run a new release of the application, which could apply the same commands
//! differently. **With this snapshot, the next release does not apply what this one has applied.**
//!
//! The Raft node is not told of the snapshot, so the stop compacts nothing that a follower or a
//! change feed still needs. The node finds the snapshot at its next start, and then keeps as much
//! of the log as it might have kept without that snapshot.
//!
//! After a start, a typed state machine checks that the replay of the log gives the same state as
//! before. Until the replay is `Trusted`, this file neither takes a snapshot nor compacts the log.

use raft_core::{Instant as Moment, LogIndex, SnapshotId};
use tokio::sync::oneshot;

use super::Driver;
use crate::common::state_link::Replay;
use crate::inbox::admin::OrderError;

/// The stage of the final snapshot.
///
/// Each wait for entries ends after `shutdown_grace`. Capturing and writing the state have no time
/// limit: their time grows with the state, and the supervisor of the process has its own limit.
#[derive(Debug)]
pub(super) enum FinalSnapshot {
    /// The node waits until this index, the end of its log, is applied. The commit index would not
    /// do, because a follower learns late that the last acknowledged entries are committed.
    Applying(LogIndex),
    /// The snapshot is requested, and its outcome arrives here.
    Writing(oneshot::Receiver<Result<SnapshotId, OrderError>>),
}

impl Driver {
    /// Returns whether the snapshot is done, given up, or not needed.
    pub(super) fn poll_final_snapshot(&mut self, now: Moment) -> bool {
        if !self.has_typed_state_machine() {
            return true;
        }
        let status = self.node.status();
        let is_late = self.state.give_up_at.is_some_and(|at| now >= at);
        match &mut self.state.final_snapshot {
            None => self.begin_stage(now, FinalSnapshot::Applying(status.last.index)),
            Some(FinalSnapshot::Applying(last)) => {
                // Without a leader, no further entry is committed.
                let awaited =
                    if status.leader.is_some() { *last } else { status.commit.min(*last) };
                // After a restore, the state may be ahead of the applied index that the driver has.
                let restored = self.requests.link.restored_at();
                if self.state.applied.max(restored) < awaited && !is_late {
                    return false;
                }
                if !self.needs_final_snapshot() {
                    return true;
                }
                tracing::info!(node = %status.id, "taking a snapshot before the stop: a large state takes a while");
                let (done, outcome) = oneshot::channel();
                self.state.compaction.request_snapshot_for(done);
                self.begin_stage(now, FinalSnapshot::Writing(outcome))
            }
            Some(FinalSnapshot::Writing(outcome)) => {
                let why = match outcome.try_recv() {
                    Ok(Ok(_)) => return true,
                    Ok(Err(error)) => error.to_string(),
                    Err(_no_outcome_yet) => {
                        let may_wait = self.advance_final_snapshot(now);
                        if may_wait {
                            return false;
                        }
                        "its entries are not applied and stored within `shutdown_grace`".into()
                    }
                };
                tracing::warn!(node = %status.id, "no snapshot at this stop, so the next start replays the log: {why}");
                true
            }
        }
    }

    /// Compacts the log once after a start.
    ///
    /// By itself, the node compacts only when it is told of a new snapshot. And it asks for a
    /// snapshot only when the log has grown enough since the newest one. With frequent restarts, a
    /// final snapshot always comes first, so the node would never compact.
    pub(super) fn compact_after_start(&mut self) {
        if let Some(bytes) = self.bytes_kept_at_start
            && self.has_typed_state_machine()
            && self.requests.link.replay() == Replay::Trusted
        {
            self.bytes_kept_at_start = None;
            self.node.compact_log(bytes);
        }
    }

    fn has_typed_state_machine(&self) -> bool {
        // `link` is the state that the driver shares with the state machine. Only a typed state
        // machine sets its `layer`.
        self.requests.link.layer.get().is_some()
    }

    pub(super) const fn is_writing_final_snapshot(&self) -> bool {
        matches!(self.state.final_snapshot, Some(FinalSnapshot::Writing(_)))
    }

    /// Keeps the requested snapshot going. Returns false if the snapshot has waited too long for
    /// its entries to be applied and stored.
    fn advance_final_snapshot(&mut self, now: Moment) -> bool {
        // This node may still lead, if the earlier steps of the stop ended without a handover. A
        // leader that stops takes no writes, so it tries again to hand over.
        if self.hand_over_to_eligible_voter(now) {
            self.poll_node(now);
        }
        self.begin_snapshot_if_due();
        if self.snapshots.awaits_entries(self.state.applied) {
            let give_up_at = *self.state.give_up_at.get_or_insert(now.after(self.shutdown_grace));
            now < give_up_at
        } else {
            // Capturing and writing the state have no time limit.
            self.state.give_up_at = None;
            true
        }
    }

    /// Enters the stage with a new grace period, and polls it at once. Returns whether the final
    /// snapshot is done, given up, or not needed.
    fn begin_stage(&mut self, now: Moment, stage: FinalSnapshot) -> bool {
        self.state.final_snapshot = Some(stage);
        self.state.give_up_at = Some(now.after(self.shutdown_grace));
        self.poll_final_snapshot(now)
    }

    /// Whether an entry after the newest snapshot has changed the state. If none has, this release
    /// writes no snapshot, so that the previous release can still start on the same data.
    fn needs_final_snapshot(&self) -> bool {
        let link = &self.requests.link;
        let newest = self.node.status().snapshot.map_or(LogIndex(0), |it| it.position.index);
        let has_changed_since = link.changed_at() > newest;
        has_changed_since && link.replay() == Replay::Trusted
    }
}
