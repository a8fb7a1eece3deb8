//! When the driver takes a snapshot, and what it does with the result.
//!
//! A snapshot is due when the node or a caller asks for one, when a restart would replay the log
//! for too long, or for one of these two reasons:
//!
//! - **A trim.** The groups of a *host* share one log, whose size has a *budget*. A log that is
//!   over its budget asks a group to *trim*: to take a snapshot early, and to keep only a given
//!   number of bytes of entries. The log may *throttle* the group meanwhile, which holds back its
//!   writes. A leader delays a trim for a peer that still needs the entries, and has those entries
//!   *exempted* from the budget.
//! - **A copy for a peer.** A state machine with files of its own usually only syncs them, and the
//!   snapshot is a *marker* without content. A peer that requests a marker needs another snapshot,
//!   with a *copy* of the state.
//!
//! After a start, a typed state machine checks that the *replay* of the log gives the same state as
//! before. No snapshot begins until that check is done. If the state differs, snapshots fail until
//! an operator *accepts* the replay.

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

/// How long a trim waits for a peer while the group is throttled. This is long enough for the
/// exemption to take effect. A slow peer should hold writes back for at most a second, and most of
/// that second is left for the snapshot.
const TRIM_DELAY_MAX: Duration = Duration::from_millis(300);

/// The reasons for the next snapshot, and for the one in progress.
#[derive(Debug, Default)]
pub(super) struct CompactionTriggers {
    /// Whether to take a snapshot as soon as no other is in progress, and no backoff delays it.
    is_due: bool,
    /// Whether the next snapshot accepts a replay that differs.
    accepts_replay: bool,
    /// Whether the snapshot in progress is part of a trim.
    is_trimming: bool,
    /// The index of the snapshot with which the last trim ended, or 0 for none.
    trimmed_at: LogIndex,
    /// How many bytes of this group's entries do not count against the budget.
    exempt_bytes: u64,
    /// Since when the group has been throttled without a break.
    throttled_since: Option<Moment>,
    /// Whether the budget has held writes back for so long that a trim must wait for no peer.
    is_trim_urgent: bool,
    /// When the backoff after a failed snapshot ends. Set only while a due snapshot waits for that.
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
        // Requests whose callers have given up must not accumulate during a long snapshot.
        self.next_callers.retain(|waiting| !waiting.is_closed());
        self.next_callers.push(caller);
    }

    pub(super) fn accept_replay_for(&mut self, caller: AdminResponder<SnapshotId>) {
        self.accepts_replay = true;
        self.request_snapshot_for(caller);
    }

    pub(super) fn observe_throttling(&mut self, now: Moment, is_throttled: bool) {
        if is_throttled {
            let since = *self.throttled_since.get_or_insert(now);
            self.is_trim_urgent = now.since(since) >= TRIM_DELAY_MAX;
        } else {
            self.throttled_since = None;
            self.is_trim_urgent = false;
        }
    }

    /// Whether the driver must keep a timer although its group has no work: entries are exempted
    /// for a peer, or a requested trim has not begun. A trim that waits for the backoff needs no
    /// such timer, because `retry_due` wakes the driver.
    pub(super) fn needs_timer(&self, wal: &Wal) -> bool {
        self.exempt_bytes > 0
            || (wal.trim_request().is_some() && !self.is_trimming && self.retry_due.is_none())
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
        let compaction = &mut self.state.compaction;
        let backoff_end = self.snapshots.paused_until();
        compaction.retry_due = None;
        if !compaction.is_due {
            return;
        }
        // A caller does not wait for the backoff: it may have fixed the cause of the failure.
        if backoff_end.is_some() && compaction.next_callers.is_empty() {
            compaction.retry_due = backoff_end;
            return;
        }
        let awaits_replay_check = self.requests.link.replay() == Replay::Unchecked;
        if awaits_replay_check || !self.snapshots.is_idle() {
            return;
        }

        if compaction.accepts_replay {
            compaction.accepts_replay = false;
            self.requests.link.begin_accepting();
        }
        self.snapshots.begin_snapshot(&self.apply);
        let is_trimming = self.should_trim();
        let compaction = &mut self.state.compaction;
        compaction.is_due = false;
        compaction.is_trimming = is_trimming;
        compaction.callers.append(&mut compaction.next_callers);
    }

    /// Handles the results of work on snapshots.
    pub(super) fn on_worker_result(
        &mut self,
        now: Moment,
        result: WorkerResult,
    ) -> Result<(), Fatal> {
        match result {
            WorkerResult::Captured(index, capture) => self.snapshots.on_captured(index, capture),
            // The state machine's sync has not reached the snapshot's index, so a marker won't do.
            WorkerResult::SyncFellShort => self.snapshots.capture_copy(&self.apply),
            WorkerResult::SnapshotTaken(outcome) => self.on_snapshot_ended(now, outcome),
            WorkerResult::ChunkRead(order, bytes) => {
                self.node.step(now, Input::ChunkRead { order, bytes });
            }
            WorkerResult::ChunkStored(snapshot, bytes) => {
                self.node.step(now, Input::SnapshotHeld { snapshot, bytes });
            }
            WorkerResult::Failed(fatal) => return Err(fatal),
        }
        Ok(())
    }

    fn on_snapshot_ended(&mut self, now: Moment, outcome: Result<Snapshot, SnapshotFailure>) {
        // The status comes first, so that a caller that gets an error finds the cause there.
        self.publisher.set_snapshot_failure(outcome.as_ref().err());
        // If this snapshot was to accept a replay that differs, only its success does so.
        self.requests.link.end_accepting(outcome.is_ok());
        let answer = outcome.as_ref().map(Snapshot::id).map_err(SnapshotFailure::summary);
        self.state.compaction.answer_callers(answer);

        if outcome.is_ok() && self.snapshots.is_copying() {
            // Another snapshot would replace this copy before the peer has fetched it. So the next
            // snapshot stays due only if a caller waits for it.
            self.state.compaction.is_due = !self.state.compaction.next_callers.is_empty();
        }

        let input = self.snapshots.finish_snapshot(outcome, &self.node);
        // The node is not told of the snapshot at a graceful stop. It would compact entries that a
        // follower may still need.
        if let Some(input) = input
            && !self.is_writing_final_snapshot()
        {
            self.node.step(now, input);
        }
        self.finish_trim();
    }

    /// Starts to write a captured state as soon as that is possible, and checks whether another
    /// snapshot is due.
    pub(super) fn advance_snapshots(&mut self, now: Moment) {
        let is_discarded = !self.snapshots.start_writing(&self.node, &self.apply);
        if is_discarded {
            // No snapshot is possible at the captured index. The callers get the newest one.
            let has_snapshot = false;
            self.requests.link.end_accepting(has_snapshot);
            let newest = self.node.status().snapshot;
            self.state.compaction.answer_callers(newest.ok_or("there is nothing to keep yet"));
            self.finish_trim();
        }

        self.compact_after_start();
        self.serve_state_copy_requests(now);
        self.exempt_entries_for_peers();
        if !self.state.compaction.is_trimming && self.should_trim() {
            self.state.compaction.request_snapshot();
        }
        if self.is_replay_too_long() {
            self.state.compaction.request_snapshot();
        }
    }

    /// The most bytes that a peer lacks.
    fn catch_up_bytes(&self) -> u64 {
        self.peer_lags().map(|(_, bytes)| bytes).max().unwrap_or(0)
    }

    /// How many bytes of entries each peer lacks.
    ///
    /// A voter is left out if it cannot take entries: its disk is full, its log is throttled, or
    /// its link loses large packets. The leadership policy records that as the reason `unfit`.
    ///
    /// A peer whose state machine is behind counts: it may be restoring a snapshot, and will need
    /// the entries after that snapshot.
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

    /// Exempts the entries that a peer lacks from the budget, up to the size of the snapshot.
    /// Without that, a peer that catches up could need one snapshot after the other, for ever.
    fn exempt_entries_for_peers(&mut self) {
        let is_asked = self.wal.trim_request().is_some();
        if !is_asked && self.state.compaction.exempt_bytes == 0 {
            return;
        }
        let snapshot_bytes = self.node.status().snapshot.map_or(0, |it| it.length);
        // The exemption does not shrink while a trim is requested. Its entries stay in the log
        // until the trim is done, even if no peer needs them any more.
        let at_least = if is_asked { self.state.compaction.exempt_bytes } else { 0 };
        self.state.compaction.exempt_bytes =
            self.catch_up_bytes().max(at_least).min(snapshot_bytes);
        self.wal.exempt_from_budget(self.state.compaction.exempt_bytes);
    }

    /// Whether to begin a requested trim. A trim waits while it would drop entries that a peer
    /// lacks, unless the group has been throttled for too long.
    fn should_trim(&self) -> bool {
        let Some(kept_bytes) = self.wal.trim_request() else { return false };

        // If nothing was applied since the last trim, another one frees little or nothing, and the
        // log then backs off for longer before its next request. So if entries are still to be
        // applied, waiting for them is quicker.
        let applied = self.state.applied;
        if applied == self.state.compaction.trimmed_at && self.node.status().last.index > applied {
            return false;
        }

        let lacking = self.catch_up_bytes();
        let keeps_what_peers_lack = lacking <= kept_bytes;
        // The exemption is at most the size of the snapshot. A peer that lacks more than that has
        // less to fetch if it gets the snapshot.
        let is_snapshot_cheaper = lacking > self.state.compaction.exempt_bytes;
        keeps_what_peers_lack || is_snapshot_cheaper || self.state.compaction.is_trim_urgent
    }

    /// Call this when a snapshot has ended, with or without success. If that snapshot was part of a
    /// trim, compacts the node's log, and tells the shared log which entries it may drop.
    fn finish_trim(&mut self) {
        let was_trimming = std::mem::take(&mut self.state.compaction.is_trimming);
        if was_trimming && let Some(kept_bytes) = self.wal.trim_request() {
            let snapshot = self.node.status().snapshot;
            self.state.compaction.trimmed_at = snapshot.map_or(LogIndex(0), |it| it.position.index);
            let base = self.node.compact_log(kept_bytes);
            self.wal.trim(base);
        }
    }

    /// Serves the peers that have requested a marker: makes a snapshot with a copy due, or answers
    /// their requests.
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
        // The newest snapshot is no marker any more, or a copy has failed recently. The peers are
        // told that the requested snapshot is gone, and ask again at the leader's next offer.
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
