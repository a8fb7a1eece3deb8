//! State machines that keep their state on a disk of their own: snapshots without content, and the
//! check that their files and the log belong together.
//!
//! The log needs a snapshot before it can drop entries. If the state machine can
//! [sync](StateMachine::sync) its state, the file of the snapshot has only a marker, and nobody copies
//! the state. Other nodes cannot use it: for them, the node takes another snapshot of the same state.

use std::io;
use std::sync::LazyLock;

use raft_core::{LogBase, LogIndex, LogPosition, NodeId, Restored, SnapshotId};
use raft_state_machine::{Capture, StateMachine, SyncState};
use raft_wal::{OpenError, Opened};

use crate::clock::wall_clock;
use crate::error::{Fatal, StartError};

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
    pub(crate) fn sync(self, index: LogIndex, wanted: bool) -> io::Result<(Capture, bool)> {
        let Some(sync) = self.sync else { return Ok((self.copy, true)) };
        let saved = sync()?;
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

/// The files of a state machine, as a start finds them.
pub(crate) struct SavedState {
    position: LogPosition,
    /// The state, if the operator accepts that it replaces lost entries.
    replacement: Option<Captured>,
}

impl SavedState {
    /// Asks the state machine on a blocking thread, and gives it back.
    pub(crate) async fn read<S: StateMachine>(
        state: S,
        accept_data_loss: bool,
    ) -> Result<(S, Self), StartError> {
        let read = tokio::task::spawn_blocking(move || {
            let position = state.saved();
            let may_replace = accept_data_loss && position != LogPosition::ZERO;
            let replacement = may_replace.then(|| Captured::of(&state));
            Ok((state, Self { position, replacement }))
        });
        read.await.map_err(|error| StartError::Thread(io::Error::other(error)))?
    }

    /// Opens the log of `node`, so that it can continue this state. Blocks.
    pub(crate) fn open_log(
        self,
        node: NodeId,
        mut open: impl FnMut() -> Result<Opened, StartError>,
    ) -> Result<Opened, StartError> {
        let refuse = |why: &str| Err(StartError::State(io::Error::other(why)));
        let opened = open()?;
        let Some(base) = self.beyond_log(node, &opened.restored) else {
            if opened.restored.is_new() && self.position != LogPosition::ZERO {
                return refuse(
                    "the log is new, and they belong to another log, or the power failed before the \
                     log was written; delete them",
                );
            }
            return Ok(opened);
        };
        let Some(replacement) = self.replacement else {
            return refuse(
                "they are ahead of the log: they belong to another log, or this one has lost \
                 entries; put the right ones in their place, or start once with accept_data_loss to \
                 go on from them",
            );
        };
        // Recovery begins the log again at a snapshot that is ahead of it.
        store_snapshot(&opened, base, replacement)?;
        tracing::warn!(%node, "the log begins again at {}, where the state machine is", self.position);
        drop(opened);
        open()
    }

    /// The base of a log that continues this state, if the log of an only voter has lost entries that
    /// the state reflects. Any other node gets them from the leader.
    fn beyond_log(&self, node: NodeId, log: &Restored) -> Option<LogBase> {
        let (membership_index, membership) = log.configurations().pop()?;
        let at_base = (log.base.position, log.base.timestamp);
        let (last, latest) = log.entries.last().map_or(at_base, |it| (it.position(), it.timestamp));
        let position = self.position;
        let is_alone = membership.voters() == [node] && !membership.is_joint();
        let continues = position.index > last.index
            && (last.term..=log.hard_state.term).contains(&position.term);
        // The timestamps of the lost entries are unknown, but not in the future.
        let timestamp = latest.max(wall_clock());
        (is_alone && continues).then_some(LogBase {
            position,
            timestamp,
            membership,
            membership_index,
        })
    }
}

fn store_snapshot(log: &Opened, base: LogBase, state: Captured) -> Result<(), StartError> {
    let (capture, _) = state.sync(base.position.index, false).map_err(StartError::State)?;
    let mut writer = log.wal.snapshots().create(base).map_err(OpenError::from)?;
    capture.write(&mut writer).map_err(StartError::State)?;
    writer.finish().map_err(OpenError::from)?;
    Ok(())
}
