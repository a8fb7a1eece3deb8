//! A number can have several lineages, each with its cluster id: after a restore, or if a node with a
//! new disk has bootstrapped it again. Two rules keep them apart, for `start` and for the groups of
//! a host.
//!
//! - **A report of an older lineage stops a younger one, whenever it arrives and whoever brings it.** A
//!   lineage in which an earlier directory had this node's number is older than any that this
//!   directory has bootstrapped.
//! - **What a host remembers of a deleted log binds it only in that log's lineage.** The node
//!   gets its losses for each lineage, and chooses among them.
//!
//! The cases of the first rule:
//!
//! - Every handshake and every update of members is a report, also from a peer that is refused.
//! - Say that this node has bootstrapped a lineage. Another lineage is older if this node's number
//!   had another directory there, or if such a directory has bootstrapped it.
//! - A new node that is its own only member also stops for a lineage that merely lists its number.
//! - A lineage that an operator has joined or restored is never stopped that way. Nor is a cluster
//!   of `start` that has had several members: its name is often used again on purpose.
//! - The node stores the verdict as a marker file before it reports it (`stored_verdict.rs`).
//! - A node of `start` stores that marker only if the peer has called it. If the peer has merely
//!   refused this node's own call, it may be a stranger at a member's address: the node stops, but
//!   may start again. A restored node stores no marker either.

use std::sync::OnceLock;

use raft_core::{DirectoryId, LogPosition, NodeId, Restored};
use raft_wal::Tombstone;

use super::Driver;
use crate::error::Fatal;

/// The promises of the logs that were deleted before this one.
pub(crate) struct Inheritance {
    pub(crate) tombstone: Tombstone,
    /// The last entry that this log has lost itself. Set only if the log joins its group.
    pub(crate) own_loss: OnceLock<LogPosition>,
}

impl Inheritance {
    /// Leaves in `restored` the loss that binds the node in every lineage, and returns the others.
    pub(crate) fn split_losses(&self, restored: &mut Restored) -> Vec<(DirectoryId, LogPosition)> {
        let Some(&own) = self.own_loss.get() else { return Vec::new() };
        let (in_any, by_lineage) = self.tombstone.losses();
        restored.lost = own.max(in_any);
        by_lineage
    }
}

impl Driver {
    /// Repeats the verdict of an earlier run. The bootstrap does that for an empty log.
    pub(super) fn stop_if_superseded(&self) -> Result<(), Fatal> {
        match self.superseded.as_ref().and_then(|it| it.by) {
            Some(by) if self.group_bootstrap.is_none() => Err(self.older_lineage(by)),
            _ => Ok(()),
        }
    }

    pub(super) fn stop_if_younger_lineage(&self) -> Result<(), Fatal> {
        let (members, id) = (self.node.membership(), self.identity.id);
        let is_alone = members.voters() == [id] && !members.is_joint();
        let cluster_id = match self.node.cluster_id().or(members.cluster()) {
            None if is_alone => self.identity.directory_id(),
            recorded => recorded,
        };
        let Some(own) = cluster_id else { return Ok(()) };
        // An operator has chosen a lineage that was joined or restored. An empty log has none yet.
        let is_empty = self.node.last() == LogPosition::ZERO;
        let is_bootstrapped_here = !self.bootstrap.joined && !own.is_restored() && !is_empty;
        // The name of a cluster is often used again on purpose, and group 0 with it. So a node that is left
        // over from the old cluster cannot stop one that has had several members.
        let is_group_zero = self.group.0 == 0;
        let is_established = is_group_zero && (!is_alone || members.directory(id).is_some());
        if !is_bootstrapped_here || is_established {
            return Ok(());
        }
        let mut lineages = self.identity.peer_reports.lineages(self.group).into_iter();
        // A new lone node that a cluster merely lists was meant to join it.
        match lineages.find(|it| it.cluster != own && (it.has_predecessor || is_group_zero)) {
            Some(older) => Err(self.older_lineage(older.by)),
            None => Ok(()),
        }
    }

    pub(super) fn older_lineage(&self, by: NodeId) -> Fatal {
        if self.group.0 == 0 { Fatal::LostDirectory { by } } else { Fatal::OlderHistory { by } }
    }
}
