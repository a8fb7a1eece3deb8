//! The identity of a message's sender, beyond its number.

use crate::membership::Membership;
use crate::types::{DirectoryId, NodeId};

/// The directory and the cluster from which a message comes. A transport gets it from the sender
/// ([`Node::origin`](crate::Node::origin)), and passes it to the receiver beside the
/// [`Envelope`](crate::Envelope) ([`Node::receive`](crate::Node::receive)).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Origin {
    /// The sender's [directory](crate::Config::directory). Without one, it counts as the member
    /// with its number.
    pub directory: Option<DirectoryId>,
    /// The [id of the sender's cluster](crate::Node::cluster_id), if the sender knows it.
    pub cluster: Option<DirectoryId>,
}

impl Origin {
    /// The origin with this directory and this cluster id.
    #[must_use]
    pub const fn new(directory: Option<DirectoryId>, cluster: Option<DirectoryId>) -> Self {
        Self { directory, cluster }
    }
}

/// Whether both ids are known, and differ.
pub(crate) fn ids_conflict(one: Option<DirectoryId>, other: Option<DirectoryId>) -> bool {
    one.zip(other).is_some_and(|(one, other)| one != other)
}

impl Membership {
    /// Whether the member with this number has another directory.
    pub(crate) fn has_other_directory(&self, id: NodeId, directory: Option<DirectoryId>) -> bool {
        ids_conflict(self.directory(id), directory)
    }
}
