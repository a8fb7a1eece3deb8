//! What the sender of a message tells about itself: who it is, and how far it has come.

use crate::membership::Membership;
use crate::types::{DirectoryId, LogIndex, LogPosition, NodeId, Timestamp};

/// All that a node needs to know of a message's sender. A transport gets it from the sender
/// ([`Node::origin`](crate::Node::origin)), and passes it to the receiver beside the
/// [`Envelope`](crate::Envelope) ([`Node::receive`](crate::Node::receive)).
///
/// Like its message, it may be late, repeated or out of order. A field that is `None` leaves the
/// receiver with what it knew.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Origin {
    /// The random id of the sender's [data directory](crate::Config::directory). It distinguishes a
    /// member from a node that has the same number and a new disk. A sender that tells none is
    /// taken to be the member with its number.
    pub directory: Option<DirectoryId>,
    /// The [id of the sender's cluster](crate::Node::cluster_id), if the sender knows it.
    pub cluster: Option<DirectoryId>,
    /// The last entry that the sender has applied. This is a hint, by which a leader chooses a
    /// successor that is ready.
    pub applied: Option<LogIndex>,
    /// The position and the timestamp of an entry that the sender knows to be committed. **It must
    /// be true.**
    ///
    /// If a majority of nodes run on old copies of their disks, they could elect a leader that
    /// lacks this entry. To prevent that, the receiver does not win an election with a log that
    /// ends before the entry, and does not vote for such a log. This lasts until the receiver
    /// restarts, or until a leader other than the sender tells it of a commit in the current term.
    ///
    /// The only voter of a cluster is exempt: no other node could lead, and its operator may have
    /// accepted the loss.
    pub committed: Option<(LogPosition, Timestamp)>,
    /// The sender's [`Config::snapshot_window_bytes`](crate::Config::snapshot_window_bytes): how
    /// much of a snapshot it accepts ahead of its requests. A wrong value costs only speed.
    pub snapshot_window_bytes: Option<u64>,
}

impl Origin {
    /// The origin of a sender that tells only its directory and the id of its cluster.
    #[must_use]
    pub const fn new(directory: Option<DirectoryId>, cluster: Option<DirectoryId>) -> Self {
        Self { directory, cluster, applied: None, committed: None, snapshot_window_bytes: None }
    }
}

/// Whether both ids are known, and differ.
pub(crate) fn ids_conflict(one: Option<DirectoryId>, other: Option<DirectoryId>) -> bool {
    one.zip(other).is_some_and(|(one, other)| one != other)
}

impl Membership {
    /// Whether the member `id` is recorded with a directory other than `directory`. This is false
    /// if either is unknown.
    pub(crate) fn has_other_directory(&self, id: NodeId, directory: Option<DirectoryId>) -> bool {
        ids_conflict(self.directory(id), directory)
    }
}
