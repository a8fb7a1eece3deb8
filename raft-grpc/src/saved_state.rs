//! Snapshots without content, for state machines that keep their state on a disk of their own.
//!
//! The log needs a snapshot before it can drop entries. If the state machine can
//! [sync](StateMachine::sync) its state, the file of the snapshot has only a marker, and nobody copies
//! the state. Other nodes cannot use it: for them, the node takes another snapshot of the same state.

use std::io;
use std::sync::LazyLock;

use raft_core::{LogIndex, SnapshotId};
use raft_state_machine::{Capture, StateMachine, SyncState};

use crate::error::Fatal;

/// The content of the file. The node stores no state that consists of these bytes.
pub(crate) const MARKER: &[u8] = b"raft-grpc: the state is on the disk of the state machine\n";

static DIGEST: LazyLock<u128> = LazyLock::new(|| raft_wal::snapshot_digest(MARKER));

/// Whether this snapshot is a marker.
pub(crate) fn is_marker(id: SnapshotId) -> bool {
    id.length == MARKER.len() as u64 && id.digest == *DIGEST
}

/// A captured state.
pub(crate) struct Captured {
    copy: Capture,
    sync: Option<SyncState>,
}

impl Captured {
    pub(crate) fn of<S: StateMachine>(state: &S) -> Self {
        Self { copy: state.snapshot(), sync: state.sync() }
    }

    /// Makes the state durable as of `index` if the state machine can do that, and returns what to
    /// write, and whether that is the state: it is if a copy is `wanted` or necessary.
    pub(crate) fn sync(self, index: LogIndex, wanted: bool) -> Result<(Capture, bool), Fatal> {
        let Some(sync) = self.sync else { return Ok((self.copy, true)) };
        let saved = sync().map_err(Fatal::State)?;
        if wanted || saved.index < index {
            return Ok((self.copy, true));
        }
        Ok((Capture::new(|to| to.write_all(MARKER)), false))
    }
}

/// Refuses to restore a marker: the files of the state machine are gone, or older than the log.
pub(crate) fn check_content(id: SnapshotId) -> Result<(), Fatal> {
    if !is_marker(id) {
        return Ok(());
    }
    Err(Fatal::State(io::Error::other(format!(
        "they must reach {}, where the log begins; put the right ones in their place, or replace \
         this node by a new one",
        id.position
    ))))
}
