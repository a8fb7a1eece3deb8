//! When the driver takes a snapshot, and what it does with the result.

use raft_core::{Input, Instant as Moment, LogIndex, Snapshot};

use super::Driver;
use crate::error::Fatal;
use crate::inbox::worker_result::WorkerResult;
use crate::support::saved_state;

impl Driver {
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
            WorkerResult::SnapshotTaken(cut) => {
                let taken = cut.as_ref().map(Snapshot::id);
                self.complete_snapshot_requests(taken, "there is no room on the disk");
                if cut.is_some() && self.snapshots.is_copying() {
                    // Another one now would replace the copy before a peer has fetched it.
                    self.state.snapshot_due = !self.state.wants_snapshot.is_empty();
                }
                if let Some(input) = self.snapshots.finish_snapshot(cut, &self.node) {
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
        if !self.snapshots.start_writing(&self.node) {
            let newest = self.node.status().snapshot;
            self.complete_snapshot_requests(newest, "there is nothing to keep yet");
            self.finish_trim();
        }
        self.serve_state_copy_requests(now);
        self.state.snapshot_due |= !self.state.is_trimming && self.should_trim();
    }

    /// A trim waits for a peer that catches up, which would otherwise need one snapshot after the other. It
    /// waits no longer once the host holds back this group's commands.
    pub(super) fn should_trim(&self) -> bool {
        let is_peer_behind = || {
            let status = self.node.status();
            let snapshot = status.snapshot.map_or(LogIndex(0), |it| it.position.index);
            status.peers.iter().any(|peer| peer.recently_active && peer.match_index < snapshot)
        };
        self.wal.trim_request().is_some() && (self.wal.room_bytes() == 0 || !is_peer_behind())
    }

    /// Gives the host back what the snapshot that has just ended replaces, if it has asked for that.
    fn finish_trim(&mut self) {
        if std::mem::take(&mut self.state.is_trimming)
            && let Some(bytes) = self.wal.trim_request()
        {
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
            self.state.snapshot_due = true;
            return;
        }
        // They learn that the requested snapshot is gone, and ask again when the leader offers one.
        for order in self.snapshots.take_copy_requests() {
            self.node.step(now, Input::ChunkRead { order, bytes: None });
        }
    }
}
