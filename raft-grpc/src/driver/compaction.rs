//! When the driver takes a snapshot, and what it does with the result.

use std::time::Duration;

use raft_core::{Input, Instant as Moment, LogIndex, NodeId, Snapshot, SnapshotId};
use raft_wal::Wal;
use tokio::time::Instant;

use super::Driver;
use crate::common::saved_state;
use crate::common::state_link::Replay;
use crate::error::Fatal;
use crate::inbox::admin::{AdminResponder, OrderError};
use crate::inbox::worker_result::WorkerResult;
use crate::snapshot_failure::SnapshotFailure;
use crate::unfit::Unfit;

/// How long the budget may hold writes back for the sake of a peer. That is enough for the peer's
/// exemption to take effect, and leaves the snapshot most of the second that such a peer may cost.
const TRIM_DELAY_MAX: Duration = Duration::from_millis(300);

/// The reasons for the next snapshot, and for the one in progress.
#[derive(Debug, Default)]
pub(super) struct CompactionTriggers {
    /// Whether to take a snapshot as soon as no other is in progress, and no backoff delays it.
    is_due: bool,
    /// Whether the next snapshot accepts a replay that differs.
    accepts_replay: bool,
    /// Whether the snapshot in progress is for the budget of the host.
    is_trimming: bool,
    /// The index of the snapshot with which the last trim ended, or 0 for none.
    trimmed_at: LogIndex,
    /// The bytes of the log that do not count against that budget.
    exempt_bytes: u64,
    throttled_since: Option<Moment>,
    /// Whether the budget has held writes back for so long that a trim must wait for no peer.
    is_trim_urgent: bool,
    /// The end of the backoff, if the last turn has left a due snapshot waiting for it.
    pub(super) retry_due: Option<Instant>,
    /// The callers that wait for the snapshot in progress, and those that wait for the next.
    callers: Vec<AdminResponder<SnapshotId>>,
    next_callers: Vec<AdminResponder<SnapshotId>>,
}

impl CompactionTriggers {
    pub(super) const fn request_snapshot(&mut self) {
        self.is_due = true;
    }

    pub(super) fn request_snapshot_for(&mut self, caller: AdminResponder<SnapshotId>) {
        self.is_due = true;
        // While a snapshot is in progress, requests whose callers have given up must not accumulate.
        self.next_callers.retain(|waiting| !waiting.is_closed());
        self.next_callers.push(caller);
    }

    pub(super) fn accept_replay_for(&mut self, caller: AdminResponder<SnapshotId>) {
        self.accepts_replay = true;
        self.request_snapshot_for(caller);
    }

    pub(super) fn observe_throttling(&mut self, now: Moment, is_throttled: bool) {
        self.throttled_since = is_throttled.then(|| self.throttled_since.unwrap_or(now));
        self.is_trim_urgent =
            self.throttled_since.is_some_and(|at| now.since(at) >= TRIM_DELAY_MAX);
    }

    /// Whether an idle group needs turns, because a trim waits for a peer.
    pub(super) fn needs_timer(&self, wal: &Wal) -> bool {
        self.exempt_bytes > 0
            || wal.trim_request().is_some() && !self.is_trimming && self.retry_due.is_none()
    }

    fn answer_callers(&mut self, outcome: Result<SnapshotId, &'static str>) {
        for answer in self.callers.drain(..) {
            // The caller may have given up.
            let _ = answer.send(outcome.map_err(OrderError::NoSnapshot));
        }
    }
}

impl Driver {
    pub(super) fn begin_snapshot_if_due(&mut self) {
        let CompactionTriggers { is_due, retry_due, next_callers, .. } = &mut self.state.compaction;
        // A caller does not wait for the backoff: it may have fixed the cause.
        *retry_due = self.snapshots.paused_until().filter(|_| *is_due && next_callers.is_empty());
        let is_ready =
            *is_due && retry_due.is_none() && self.requests.link.replay() != Replay::Unchecked;
        if is_ready && self.snapshots.is_idle() {
            if std::mem::take(&mut self.state.compaction.accepts_replay) {
                self.requests.link.begin_accepting();
            }
            self.snapshots.begin_snapshot(&self.apply);
            let is_trimming = self.should_trim();
            let compaction = &mut self.state.compaction;
            compaction.is_due = false;
            compaction.is_trimming = is_trimming;
            compaction.callers.append(&mut compaction.next_callers);
        }
    }

    /// Handles the results of work on snapshots.
    pub(super) fn on_worker_result(
        &mut self,
        now: Moment,
        result: WorkerResult,
    ) -> Result<(), Fatal> {
        let input = match result {
            WorkerResult::Captured(index, capture) => {
                self.snapshots.on_captured(index, capture);
                None
            }
            WorkerResult::SyncFellShort => {
                self.snapshots.capture_copy(&self.apply);
                None
            }
            WorkerResult::SnapshotTaken(cut) => {
                // First, so that a caller finds the cause in the status.
                self.publisher.set_snapshot_failure(cut.as_ref().err());
                self.requests.link.end_accepting(cut.is_ok());
                let taken = cut.as_ref().map(Snapshot::id).map_err(SnapshotFailure::summary);
                self.state.compaction.answer_callers(taken);
                if cut.is_ok() && self.snapshots.is_copying() {
                    // Another one now would replace the copy before a peer has fetched it.
                    self.state.compaction.is_due = !self.state.compaction.next_callers.is_empty();
                }
                if let Some(input) = self.snapshots.finish_snapshot(cut, &self.node)
                    && !self.is_writing_final_snapshot()
                {
                    self.node.step(now, input);
                }
                self.finish_trim();
                None
            }
            WorkerResult::ChunkRead(order, bytes) => Some(Input::ChunkRead { order, bytes }),
            WorkerResult::ChunkStored(snapshot, bytes) => {
                Some(Input::SnapshotHeld { snapshot, bytes })
            }
            WorkerResult::Failed(fatal) => return Err(fatal),
        };
        if let Some(input) = input {
            self.node.step(now, input);
        }
        Ok(())
    }

    /// Continues the snapshots that waited for a capture, for the applied index or for the disk.
    pub(super) fn advance_snapshots(&mut self, now: Moment) {
        if !self.snapshots.start_writing(&self.node, &self.apply) {
            self.requests.link.end_accepting(false);
            let newest = self.node.status().snapshot;
            self.state.compaction.answer_callers(newest.ok_or("there is nothing to keep yet"));
            self.finish_trim();
        }
        self.compact_after_start();
        self.serve_state_copy_requests(now);
        self.exempt_entries_for_peers();
        self.state.compaction.is_due |= !self.state.compaction.is_trimming && self.should_trim();
        self.state.compaction.is_due |= self.is_replay_too_long();
    }

    /// The most bytes that a peer lacks.
    fn catch_up_bytes(&self) -> u64 {
        self.peer_lags().map(|(_, bytes)| bytes).max().unwrap_or(0)
    }

    /// The bytes that each peer lacks. One that says that it cannot store them does not count. One
    /// whose state machine is behind does: it may be restoring the snapshot that they follow.
    pub(super) fn peer_lags(&self) -> impl Iterator<Item = (NodeId, u64)> {
        let is_stuck = move |id| {
            let voter = self.leadership.voters().find(|voter| voter.id == id);
            matches!(
                voter.and_then(|voter| voter.unfit),
                Some(Unfit::DiskFull | Unfit::LogBudget | Unfit::LargePackets)
            )
        };
        self.node.peer_lag_bytes().filter(move |(id, _)| !is_stuck(*id))
    }

    /// For a peer that catches up, the log may exceed the budget by the size of the snapshot. The peer
    /// would otherwise need one snapshot after the other, for ever.
    fn exempt_entries_for_peers(&mut self) {
        let is_asked = self.wal.trim_request().is_some();
        if !is_asked && self.state.compaction.exempt_bytes == 0 {
            return;
        }
        let snapshot_bytes = self.node.status().snapshot.map_or(0, |it| it.length);
        // The entries are there until the trim is done, also if no peer needs them any more.
        let kept = if is_asked { self.state.compaction.exempt_bytes } else { 0 };
        self.state.compaction.exempt_bytes = self.catch_up_bytes().max(kept).min(snapshot_bytes);
        self.wal.exempt_from_budget(self.state.compaction.exempt_bytes);
    }

    /// A trim waits for a peer that would lose entries by it, but not at the price of an outage.
    fn should_trim(&self) -> bool {
        let Some(kept_bytes) = self.wal.trim_request() else { return false };
        // Until more entries are applied, another trim frees little or nothing. It would lengthen the
        // log's backoff, which then outlasts the wait for those entries.
        let applied = self.state.applied;
        if applied == self.state.compaction.trimmed_at && self.node.status().last.index > applied {
            return false;
        }
        let lacking = self.catch_up_bytes();
        lacking <= kept_bytes
            // Beyond the exemption, a snapshot is less for the peer to fetch than the entries.
            || lacking > self.state.compaction.exempt_bytes
            || self.state.compaction.is_trim_urgent
    }

    /// Gives the host back what the snapshot that has just ended replaces, if it has asked for that.
    fn finish_trim(&mut self) {
        if std::mem::take(&mut self.state.compaction.is_trimming)
            && let Some(bytes) = self.wal.trim_request()
        {
            let snapshot = self.node.status().snapshot;
            self.state.compaction.trimmed_at = snapshot.map_or(LogIndex(0), |it| it.position.index);
            self.wal.trim(self.node.compact_log(bytes));
        }
    }

    /// Has the state copied for peers that have requested a snapshot without content.
    fn serve_state_copy_requests(&mut self, now: Moment) {
        if !self.snapshots.is_copy_requested() {
            return;
        }
        let is_marker =
            self.node.status().snapshot.is_some_and(saved_state::is_placeholder_snapshot);
        if is_marker && self.snapshots.is_copy_backoff_over() {
            self.state.compaction.is_due = true;
            return;
        }
        // They learn that the requested snapshot is gone, and ask again when the leader offers one.
        for order in self.snapshots.take_copy_requests() {
            self.node.step(now, Input::ChunkRead { order, bytes: None });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trim_is_urgent_only_after_unbroken_throttling() {
        let mut compaction = CompactionTriggers::default();
        for (ms, is_throttled, is_urgent) in [
            (0, true, false),
            (200, true, false),
            (300, true, true),
            (400, false, false),
            (9000, true, false),
        ] {
            compaction.observe_throttling(Moment::from_nanos(ms * 1_000_000), is_throttled);
            assert_eq!(compaction.is_trim_urgent, is_urgent, "at {ms} ms");
        }
    }
}
