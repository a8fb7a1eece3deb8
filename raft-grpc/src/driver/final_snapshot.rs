//! The snapshot that a typed state machine takes at a graceful stop, **so that the next release does
//! not apply what this one has applied.** The node learns of it only at its next start, and then
//! keeps as much of the log as it might have without it.
//! So the stop compacts nothing that a follower or a change feed still needs.

use raft_core::{Instant as Moment, LogIndex, SnapshotId};
use tokio::sync::oneshot;

use super::Driver;
use crate::common::state_link::Replay;
use crate::inbox::admin::OrderError;

/// Each wait for entries ends after one grace period. Capturing and writing the state have no limit:
/// their time grows with the state, and a supervisor has its own.
#[derive(Debug)]
pub(super) enum FinalSnapshot {
    /// The state machine applies the log up to here. A follower learns late that the last
    /// acknowledged entries are committed.
    Applying(LogIndex),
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
                let end = if status.leader.is_some() { *last } else { status.commit.min(*last) };
                let restored = self.requests.link.restored_at();
                if self.state.applied.max(restored) < end && !is_late {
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

    /// The node compacts only after a snapshot that it has seen taken, and asks for one only when the
    /// log has grown enough since the newest. With frequent restarts, neither would ever happen.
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
        self.requests.link.layer.get().is_some()
    }

    pub(super) const fn is_writing_final_snapshot(&self) -> bool {
        matches!(self.state.final_snapshot, Some(FinalSnapshot::Writing(_)))
    }

    /// Returns false if it has waited too long for entries.
    fn advance_final_snapshot(&mut self, now: Moment) -> bool {
        // The drain may have ended without a handover, and a leader that stops takes no writes.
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

    fn begin_stage(&mut self, now: Moment, stage: FinalSnapshot) -> bool {
        self.state.final_snapshot = Some(stage);
        self.state.give_up_at = Some(now.after(self.shutdown_grace));
        self.poll_final_snapshot(now)
    }

    /// A release that has changed nothing writes nothing, so the previous one can still start.
    fn needs_final_snapshot(&self) -> bool {
        let link = &self.requests.link;
        let newest = self.node.status().snapshot.map_or(LogIndex(0), |it| it.position.index);
        link.changed_at() > newest && link.replay() == Replay::Trusted
    }
}
