//! Sessions: the connected processes, one for each node id.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_core::{DirectoryId, LogIndex, NodeId};

use super::{Peer, Reason, Refusal};

/// The process of each connected node.
///
/// Two processes on copies of a directory could vote twice in one term, so the second is refused
/// while the first is connected. Of two directories, the one that became a member later gets the
/// node id: it has replaced the other, in entries that this node may lack.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    /// The process with each id, and the number of its streams.
    connected: Mutex<BTreeMap<NodeId, (Process, usize)>>,
}

/// A process of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) id: NodeId,
    pub(crate) directory: Option<DirectoryId>,
    /// The random number of the process.
    pub(crate) life: u64,
    /// The index since which its log names its directory.
    pub(crate) member_since: LogIndex,
}

/// An open stream of a caller.
#[derive(Debug)]
pub(crate) struct Session {
    visitors: Arc<Sessions>,
    pub(crate) peer: Peer,
}

impl Process {
    fn is_same(&self, other: &Self) -> bool {
        (self.directory, self.life) == (other.directory, other.life)
    }

    /// Row 13 of the table "Admission" in `ARCHITECTURE.md`.
    fn check_replaceable_by(&self, other: &Self) -> Result<(), Refusal> {
        let replaces = self.directory != other.directory && other.member_since > self.member_since;
        if self.is_same(other) || replaces {
            return Ok(());
        }
        Err(Reason::Other.with(format!(
            "another process is connected as {}; two must never run as the same node, nor on \
             copies of a data directory",
            other.id
        )))
    }
}

impl Sessions {
    /// Registers a new stream, and returns whether it is the first of its process.
    pub(crate) fn open(visitors: &Arc<Self>, peer: Peer) -> Result<(Session, bool), Refusal> {
        let (mut connected, process) = (visitors.lock_connected(), peer.process);
        let (known, streams) = connected.entry(process.id).or_insert((process, 0));
        known.check_replaceable_by(&process)?;
        (*known, *streams) = (process, if known.is_same(&process) { *streams + 1 } else { 1 });
        Ok((Session { visitors: Arc::clone(visitors), peer }, *streams == 1))
    }

    /// Checks that no other process has a better claim to this node id.
    pub(crate) fn check_node_id_conflict(&self, other: &Process) -> Result<(), Refusal> {
        self.lock_connected()
            .get(&other.id)
            .map_or(Ok(()), |(known, _)| known.check_replaceable_by(other))
    }

    /// The process that is connected with this node id.
    pub(crate) fn get(&self, id: NodeId) -> Option<Process> {
        self.lock_connected().get(&id).map(|(process, _)| *process)
    }

    fn lock_connected(&self) -> MutexGuard<'_, BTreeMap<NodeId, (Process, usize)>> {
        // Each statement leaves the map consistent, so a poisoned lock is harmless.
        self.connected.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let (mut connected, process) = (self.visitors.lock_connected(), self.peer.process);
        if let Some((_, streams)) =
            connected.get_mut(&process.id).filter(|it| it.0.is_same(&process))
        {
            *streams = streams.saturating_sub(1);
            if *streams == 0 {
                connected.remove(&process.id);
            }
        }
    }
}
