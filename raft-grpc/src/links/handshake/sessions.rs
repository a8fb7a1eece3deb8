//! Sessions: which process is connected under each node id.
//!
//! Several processes can claim one node id. Two random numbers tell them apart: the *directory*,
//! which is the id of the data directory, and the *boot id*, which is new at every start.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use raft_core::{DirectoryId, LogIndex, NodeId};
use raft_env::sync::lock;

use super::{HandshakeRefusal, Peer, RefusalReason};

/// The process of each connected node.
///
/// Two processes on copies of one directory could vote twice in a term, so the second is refused
/// while the first is connected. If their directories differ, the process that became a member
/// later gets the node id. It has replaced the other member, even if this node's log does not show
/// that yet.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    connected: Mutex<BTreeMap<NodeId, ConnectedProcess>>,
}

#[derive(Debug)]
struct ConnectedProcess {
    process: PeerProcess,
    /// The `token` of the process's sessions. It lives as long as any of their streams is open.
    token: Weak<AtomicU64>,
}

impl ConnectedProcess {
    fn has_open_stream(&self) -> bool {
        self.token.strong_count() > 0
    }
}

/// A process of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PeerProcess {
    pub(crate) id: NodeId,
    pub(crate) directory: Option<DirectoryId>,
    /// Distinguishes this process from others on the same directory, or on a copy of it.
    pub(crate) boot_id: u64,
    /// The index since which the process's own log records its directory as that of a member, or 0
    /// if the log does not.
    pub(crate) member_since: LogIndex,
}

/// An open stream of a caller.
#[derive(Debug)]
pub(crate) struct PeerSession {
    /// Shared by all streams of the process. Its value is the number of the stream that has most
    /// recently begun to carry keepalives.
    token: Arc<AtomicU64>,
    pub(crate) peer: Peer,
}

impl PeerSession {
    /// Makes this the stream whose keepalives show that the process is alive. Returns the number of
    /// this stream, for `Sessions::evict`.
    pub(crate) fn begin_keepalives(&self) -> u64 {
        self.token.fetch_add(1, Ordering::Relaxed) + 1
    }
}

impl PeerProcess {
    fn is_same(&self, other: &Self) -> bool {
        (self.directory, self.boot_id) == (other.directory, other.boot_id)
    }

    /// Checks that `other` may use the node id while this process is connected.
    fn check_replaceable_by(&self, other: &Self) -> Result<(), HandshakeRefusal> {
        let replaces = self.directory != other.directory && other.member_since > self.member_since;
        if self.is_same(other) || replaces {
            return Ok(());
        }
        Err(RefusalReason::Other.with(format!(
            "another process is connected as {}; two must never run as the same node, nor on \
             copies of a data directory",
            other.id
        )))
    }
}

impl Sessions {
    /// Registers a new stream. Returns its session, and whether it is the first of its process.
    pub(crate) fn open(&self, peer: Peer) -> Result<(PeerSession, bool), HandshakeRefusal> {
        let process = peer.process;
        let mut connected = lock(&self.connected);
        connected.retain(|_, it| it.has_open_stream());

        let existing_token = match connected.get(&process.id) {
            Some(known) if known.process.is_same(&process) => known.token.upgrade(),
            Some(known) => {
                known.process.check_replaceable_by(&process)?;
                None
            }
            None => None,
        };

        let is_first = existing_token.is_none();
        let token = existing_token.unwrap_or_default();
        connected.insert(process.id, ConnectedProcess { process, token: Arc::downgrade(&token) });
        Ok((PeerSession { token, peer }, is_first))
    }

    /// Forgets a process whose keepalives have stopped, although some of its streams are still
    /// open. Another process can then take its node id.
    ///
    /// `stream` is the number that `begin_keepalives` gave the silent stream. If a later stream has
    /// taken over the keepalives, the process stays.
    pub(crate) fn evict(&self, silent: &PeerSession, stream: u64) {
        let latest_stream = silent.token.load(Ordering::Relaxed);
        if stream == latest_stream {
            let silent_token = Arc::as_ptr(&silent.token);
            lock(&self.connected).retain(|_, it| it.token.as_ptr() != silent_token);
        }
    }

    /// Checks that no other process has a better claim to the node id of `claimant`.
    pub(crate) fn check_node_id_conflict(
        &self,
        claimant: &PeerProcess,
    ) -> Result<(), HandshakeRefusal> {
        match self.get(claimant.id) {
            Some(known) => known.check_replaceable_by(claimant),
            None => Ok(()),
        }
    }

    /// The process that is connected with this node id.
    pub(crate) fn get(&self, id: NodeId) -> Option<PeerProcess> {
        match lock(&self.connected).get(&id) {
            Some(known) if known.has_open_stream() => Some(known.process),
            _ => None,
        }
    }
}
