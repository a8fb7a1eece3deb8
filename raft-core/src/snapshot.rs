//! Snapshots (§7), which replace the log before them, and their transfer between members.
//!
//! The bytes of a snapshot belong to the state machine and pass through the node only in chunks, on
//! their way from one member to another. A snapshot is named by its *content* ([`SnapshotId`]), so
//! that a transfer resumes after a broken link, with another leader, or from any member that holds
//! the same content.

use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use crate::membership::Membership;
use crate::types::{INDEX_MAX, LogIndex, LogPosition, NodeId, Term, Timestamp};

/// The base of a log: the last entry that is not in it, and the state at that entry besides the
/// state machine's (§7: last included index and term, latest configuration).
///
/// The base of a log that was never compacted has index 0, term 0, and the members that the cluster
/// started with.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct LogBase {
    /// The position of that entry.
    pub position: LogPosition,
    /// Its timestamp.
    pub timestamp: Timestamp,
    /// The members as of that entry; in a joint phase both sets.
    #[cfg_attr(feature = "serde", serde(with = "crate::membership::lossless"))]
    pub membership: Membership,
    /// The index of the entry that brought these members.
    pub membership_index: LogIndex,
}

impl LogBase {
    /// The base of a new cluster's log.
    #[must_use]
    pub const fn initial(membership: Membership) -> Self {
        Self {
            position: LogPosition::ZERO,
            timestamp: Timestamp(0),
            membership,
            membership_index: LogIndex(0),
        }
    }

    /// Whether a snapshot with this base can come from a node in `term`.
    pub(crate) fn is_valid_in_term(&self, term: Term) -> bool {
        let Self { position, timestamp: _, membership: _, membership_index } = self;
        let is_index_possible = position.index > LogIndex(0) && position.index <= INDEX_MAX;
        is_index_possible && position.term <= term && *membership_index <= position.index
    }
}

/// A stored snapshot of the state machine as of one index.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Snapshot {
    /// The last entry that it contains, and the other state that a log needs to continue from
    /// there.
    pub base: LogBase,
    /// Its length in bytes.
    pub length: u64,
    /// A digest of its bytes. The storage chooses the algorithm, and checks the digest.
    #[cfg_attr(feature = "serde", serde(with = "crate::serialization::hex"))]
    pub digest: u128,
}

/// The identity of a snapshot's content: two snapshots with the same id have the same bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SnapshotId {
    /// The last entry that it contains.
    pub position: LogPosition,
    /// Its length in bytes.
    pub length: u64,
    /// The digest of its bytes.
    #[cfg_attr(feature = "serde", serde(with = "crate::serialization::hex"))]
    pub digest: u128,
}

impl Snapshot {
    /// Its id.
    #[must_use]
    pub const fn id(&self) -> SnapshotId {
        SnapshotId { position: self.base.position, length: self.length, digest: self.digest }
    }

    /// The last index that it contains.
    #[must_use]
    pub const fn index(&self) -> LogIndex {
        self.base.position.index
    }
}

/// A request to the storage to read a chunk of a snapshot, for a peer. Answer it with
/// [`Input::ChunkRead`](crate::Input::ChunkRead).
#[doc(alias = "ChunkReadRequest")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ChunkOrder {
    /// The peer that requested it.
    pub to: NodeId,
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// The offset of the chunk in bytes.
    pub offset: u64,
    /// The most bytes to read. A shorter chunk is fine, if it is not empty.
    pub bytes_max: u64,
}

/// A step of a download: a request to the storage about a snapshot that this node receives. The
/// storage answers each with how much of the snapshot it then holds
/// ([`Input::SnapshotHeld`](crate::Input::SnapshotHeld)), except [`Incoming::Abandon`], which has
/// no answer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Incoming {
    /// Prepare for this snapshot, and report how much of it is already there.
    Begin(Snapshot),
    /// Append this chunk to the bytes already held.
    Chunk {
        /// The snapshot.
        snapshot: SnapshotId,
        /// The offset of the chunk: the storage holds this many bytes.
        offset: u64,
        /// The bytes, never empty.
        bytes: Bytes,
    },
    /// This snapshot is no longer needed; the storage may delete the bytes it holds.
    Abandon(SnapshotId),
}

impl fmt::Display for SnapshotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.position, self.length)
    }
}

/// The newest snapshot and the one before it, which a peer may still be reading.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct RetainedSnapshots(Vec<Snapshot>);

impl RetainedSnapshots {
    const MAX: usize = 2;

    pub(crate) fn new(snapshot: Option<Snapshot>) -> Self {
        Self(Vec::from_iter(snapshot))
    }

    pub(crate) fn newest(&self) -> Option<&Snapshot> {
        self.0.last()
    }

    /// The last index of the newest snapshot, 0 if there is none.
    pub(crate) fn newest_index(&self) -> LogIndex {
        self.newest().map_or(LogIndex(0), Snapshot::index)
    }

    pub(crate) fn contains(&self, id: SnapshotId) -> bool {
        self.0.iter().any(|snapshot| snapshot.id() == id)
    }

    /// Adds the newest snapshot. It replaces one with the same index, because the storage may have
    /// rewritten that snapshot with other bytes for the same state.
    pub(crate) fn push(&mut self, snapshot: Snapshot) {
        debug_assert!(snapshot.index() >= self.newest_index());
        self.0.retain(|held| held.index() < snapshot.index());
        if self.0.len() == Self::MAX {
            self.0.remove(0);
        }
        self.0.push(snapshot);
    }
}
