//! Protection against disks that were rolled back, for example to an old copy.
//!
//! Nodes with such disks can elect a leader that lacks committed entries. The rules that detect
//! this are in raft-core. They need each node to report its last applied entry to its peers, which
//! the driver arranges here.
//!
//! The driver also keeps this promise: **if a leader contradicts a node's committed entries, that
//! node stops serving, keeps the entries, and stays stopped.** It may have their only copy.

use std::sync::atomic::Ordering;

use raft_core::{LogIndex, LogPosition, Timestamp};
use raft_env::sync::lock;

use super::Driver;
use crate::error::Fatal;
use crate::inbox::PeerProgress;

impl Driver {
    /// Has the links report the entry at `index` to the peers, as the last applied one.
    pub(super) fn report_applied(&self, index: LogIndex) {
        // A snapshot of the leader may have replaced that part of the log meanwhile. The entry's
        // term and timestamp are then unknown.
        let unknown = (LogPosition::new(PeerProgress::UNKNOWN_TERM, index), Timestamp(0));
        *lock(&self.state.reported) = self.node.position_at(index).unwrap_or(unknown);
    }

    /// Fails if a leader has contradicted this node's committed entries, now or before a restart.
    ///
    /// Call this after the node has received messages and before it is polled, so that nothing is
    /// written or sent in response to that leader.
    pub(super) fn stop_if_contradicted(&mut self) -> Result<(), Fatal> {
        let known_before = self.contradicted.by;
        let Some(by) = known_before.or(self.node.contradicted_by()) else { return Ok(()) };
        // The driver stores this on disk when it shuts down, so that a restart stops too.
        self.contradicted.by = Some(by);
        self.requests.is_contradicted.store(true, Ordering::Release);
        Err(Fatal::Contradicted { by })
    }
}
