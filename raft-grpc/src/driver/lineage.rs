//! A *lineage* is the log that one bootstrap or one restore begins, with its own cluster id. A
//! group can come to have several lineages: after a restore, or if a node with a new disk
//! bootstraps the group again. This file keeps them apart.
//!
//! A *directory* is the random id of a node's data directory. If a node's id has had another
//! directory before, that directory is the node's *predecessor*. A peer *reports* its lineage in
//! every handshake and every update of members, even if this node refuses the peer.
//!
//! **A report of an older lineage stops a younger one, whenever it arrives and whoever brings it.**
//!
//! - Say that this node has bootstrapped a lineage. Another lineage is older if a predecessor of
//!   this node was a member of it, or has bootstrapped it.
//! - In group 0, a new node that is its own only member also stops for a lineage that merely lists
//!   its id. Group 0 is the group of a node that runs a single group.
//! - A lineage that an operator has joined or restored is never stopped that way. Nor is a group 0
//!   that has had several members.
//! - Before the node tells why it stops, it stores a marker file, `superseded`, so that a restart
//!   stops too (`stored_verdict.rs`). For a node that runs a single group, `bootstrap.rs` has two
//!   exceptions: the peer may be a stranger at a member's address, or this node was restored.
//!
//! A node that has lost entries neither campaigns nor votes for a shorter log until it has them
//! again. The position of the last such entry is a *loss*, and is said to *bind* the node. Deleting
//! a log leaves a *tombstone* with a loss for each lineage. **Such a loss binds the group's next
//! log only in the same lineage.** So the Raft node gets all losses, and keeps that of the lineage
//! that it joins.

use std::sync::OnceLock;

use raft_core::{DirectoryId, GroupId, LogPosition, NodeId, Restored};
use raft_wal::Tombstone;

use super::Driver;
use crate::error::Fatal;

/// What a log inherits from the logs of its group that this host has deleted before.
pub(crate) struct Inheritance {
    pub(crate) tombstone: Tombstone,
    /// The last entry that this log has lost itself. Set only if the log joins its group.
    pub(crate) own_loss: OnceLock<LogPosition>,
}

impl Inheritance {
    /// Sets `restored.lost` to the loss that binds the node in every lineage. Returns the losses
    /// that bind it in one lineage, each with that lineage's cluster id.
    pub(crate) fn split_losses(&self, restored: &mut Restored) -> Vec<(DirectoryId, LogPosition)> {
        let Some(&own_loss) = self.own_loss.get() else {
            return Vec::new(); // Only a log that joins inherits losses.
        };
        let (in_any, by_lineage) = self.tombstone.losses();
        restored.lost = own_loss.max(in_any);
        by_lineage
    }
}

impl Driver {
    /// Stops the node if an earlier start has stored the marker file. For an empty log, the group's
    /// bootstrap reads the marker instead. `by` is the peer that has reported the older lineage.
    pub(super) fn stop_if_superseded(&self) -> Result<(), Fatal> {
        match self.superseded.as_ref().and_then(|it| it.by) {
            Some(by) if self.group_bootstrap.is_none() => Err(self.older_lineage(by)),
            _ => Ok(()),
        }
    }

    /// Stops the node if it has bootstrapped its lineage, and a peer has reported an older one.
    pub(super) fn stop_if_younger_lineage(&self) -> Result<(), Fatal> {
        let (members, id) = (self.node.membership(), self.identity.id);
        let is_alone = members.voters() == [id] && !members.is_joint();
        // If the log of a single voter has no cluster id, the voter's directory serves as that id.
        let cluster_id = match self.node.cluster_id().or(members.cluster()) {
            None if is_alone => self.identity.directory_id(),
            recorded => recorded,
        };
        let Some(own_cluster) = cluster_id else { return Ok(()) };

        // A lineage that was joined or restored is an operator's choice, and so is never stopped.
        // An empty log has no lineage yet.
        let is_empty = self.node.last() == LogPosition::ZERO;
        let is_bootstrapped_here =
            !self.bootstrap.joined && !own_cluster.is_restored() && !is_empty;
        // Operators often give a new cluster the name of an old one, and both have a group 0. A
        // node that is left over from the old cluster must not stop a new cluster that has had
        // several members. A log records this node's directory only once it has had several
        // members.
        let is_group_zero = self.group == GroupId(0);
        let is_established = is_group_zero && (!is_alone || members.directory(id).is_some());
        if !is_bootstrapped_here || is_established {
            return Ok(());
        }

        // Each of these lineages has a predecessor of this node, or at least lists this node's id.
        let mut lineages = self.identity.peer_reports.lineages(self.group).into_iter();
        // In group 0 only a new single voter gets here. If a cluster lists that node, the node was
        // meant to join the cluster.
        let older =
            lineages.find(|it| it.cluster != own_cluster && (it.has_predecessor || is_group_zero));
        match older {
            Some(older) => Err(self.older_lineage(older.by)),
            None => Ok(()),
        }
    }

    /// The error with which the node stops, because the peer `by` has an older lineage.
    pub(super) fn older_lineage(&self, by: NodeId) -> Fatal {
        if self.group == GroupId(0) {
            Fatal::LostDirectory { by }
        } else {
            Fatal::OlderHistory { by }
        }
    }
}
