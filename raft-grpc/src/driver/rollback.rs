//! Disks that were rolled back. The core has the rules; the driver carries the reports that they need,
//! and keeps this promise: **a node whose committed entries a leader contradicts serves no more, keeps
//! them, and stays stopped.** They may be the only copy.

use std::sync::atomic::Ordering;

use raft_core::{LogIndex, LogPosition, Timestamp};
use raft_env::sync::lock;

use super::Driver;
use crate::error::Fatal;
use crate::inbox::PeerProgress;

impl Driver {
    /// Has the links report this entry to the peers.
    pub(super) fn report_applied(&self, index: LogIndex) {
        // A snapshot of the leader may have replaced that part of the log meanwhile.
        let unknown = (LogPosition::new(PeerProgress::UNKNOWN_TERM, index), Timestamp(0));
        *lock(&self.state.reported) = self.node.position_at(index).unwrap_or(unknown);
    }

    /// Call this between the messages of a turn and its poll, so that nothing follows from them.
    pub(super) fn stop_if_contradicted(&mut self) -> Result<(), Fatal> {
        let known_before = self.contradicted.by;
        let Some(by) = known_before.or(self.node.contradicted_by()) else { return Ok(()) };
        self.contradicted.by = Some(by);
        self.requests.is_contradicted.store(true, Ordering::Release);
        Err(Fatal::Contradicted { by })
    }
}
