//! Restoring the state machine from a stored snapshot.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use raft_core::Snapshot;
use raft_state_machine::{NoRoom, StateMachine};
use raft_wal::SnapshotStore;

use crate::common::saved_state;
use crate::common::state_link::StateLink;
use crate::error::{Fatal, catch_panic, is_disk_full_error};
use crate::telemetry::node_facts::{self, Fact};

/// Builds a new state from a snapshot in the store. The current `state` stays as it is. Fails if
/// `stopping` is set meanwhile.
pub(super) fn restore<S: StateMachine>(
    state: &S,
    store: &SnapshotStore,
    snapshot: &Snapshot,
    stopping: Option<&AtomicBool>,
    link: &StateLink,
) -> Result<S, Fatal> {
    let position = snapshot.base.position;
    let refuse = |error| Fatal::Restore { position, error };
    // A placeholder has no content. It only says that the state is in the state machine's files.
    saved_state::reject_placeholder_snapshot(snapshot.id())?;
    let reader = store.open(snapshot.id())?.ok_or_else(|| refuse("it is gone".into()))?;
    let mut reader = CancellableReader { reader, stopping, failed: false };
    let outcome = catch_panic("restore", || link.watch_restore(|| state.restore(&mut reader)))?;
    let restored = match outcome {
        Ok(restored) => restored,
        Err(error) if is_disk_full_error(&*error) => {
            // The apply thread recognizes this error, and tries again when there is room.
            return Err(Fatal::State(NoRoom::default().into()));
        }
        Err(error) => return Err(refuse(error)),
    };

    if reader.failed {
        // The state machine has read only a part of the snapshot and takes it for the whole.
        return Err(refuse("a read failed, and the state machine took that for the end".into()));
    }
    node_facts::report(|| Fact::Restored { position, timestamp: snapshot.base.timestamp });
    raft_env::sim::observe(&restored);
    Ok(restored)
}

/// A reader that fails once the node stops.
struct CancellableReader<'a, R> {
    reader: R,
    stopping: Option<&'a AtomicBool>,
    /// Whether a read has failed. An interrupted read does not count, because it can be repeated.
    failed: bool,
}

impl<R: io::Read> io::Read for CancellableReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let outcome = if self.stopping.is_some_and(|stopping| stopping.load(Ordering::Relaxed)) {
            Err(io::Error::other("the node stops"))
        } else {
            self.reader.read(buffer)
        };
        if let Err(error) = &outcome
            && error.kind() != io::ErrorKind::Interrupted
        {
            self.failed = true;
        }
        outcome
    }
}
