//! What peers report about their logs, kept to find out whether this node has bootstrapped a group
//! that existed already.
//!
//! A *lineage* is one replicated log of a group, with its own cluster id. A node that has lost its
//! disk may bootstrap a second lineage. It then has a new *directory* (the random id of its data
//! directory), and its earlier directory is its *predecessor*. The group's driver reads the reports
//! to stop the younger lineage (see `driver/lineage.rs`).
//!
//! A report counts even if the peer was refused, and even if the group does not run here yet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock, Weak};

use raft_core::transport::GroupMembers;
use raft_core::{DirectoryId, GroupId, NodeId};
use raft_env::sync::lock;

use super::LocalNode;
use super::members::cluster_id_of;
use crate::config::is_valid_contact;
use crate::inbox::Notice;
use crate::links::groups::dispatch::GroupEndpoints;
use crate::links::wire;

/// The most lineages that are kept, over all groups and peers.
const PEER_LINEAGES_MAX: usize = 1 << 18;
/// The most callers whose addresses are kept.
const CALLERS_MAX: usize = 1024;

/// The most predecessors that `reported_lineage` tries as the first leader of a log. Each costs a
/// hash for every log.
const PREDECESSORS_MAX: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct PeerReports {
    /// The latest report of each peer about each group.
    lineages: Mutex<BTreeMap<(GroupId, NodeId), PeerLineage>>,
    /// The addresses of the nodes that have called, admitted or not. The address book learns only
    /// from admitted nodes.
    callers: Mutex<BTreeMap<NodeId, String>>,
    /// The groups to wake when a report changes.
    groups: OnceLock<Weak<GroupEndpoints>>,
}

/// A peer's lineage of a group, in which this node's id occurs, but not with this node's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PeerLineage {
    /// The peer that has reported the lineage.
    pub(crate) by: NodeId,
    pub(crate) cluster: DirectoryId,
    /// Whether a predecessor of this node has taken part in the lineage. Otherwise its members only
    /// list this node's id, without a directory.
    pub(crate) has_predecessor: bool,
}

impl PeerReports {
    /// Sets the groups of this node. From then on, a new report wakes the group that it is about.
    pub(crate) fn wake_by(&self, groups: &Arc<GroupEndpoints>) {
        self.groups.get_or_init(|| Arc::downgrade(groups));
    }

    /// The lineages of this group that peers have reported.
    pub(crate) fn lineages(&self, group: GroupId) -> Vec<PeerLineage> {
        let Some(lowest_id) = NodeId::new(1) else { return Vec::new() };
        let lineages = lock(&self.lineages);
        let of_group = lineages.range((group, lowest_id)..).take_while(|((id, _), _)| *id == group);
        of_group.map(|(_, lineage)| *lineage).collect()
    }

    pub(crate) fn has_predecessor(&self, group: GroupId) -> bool {
        self.lineages(group).iter().any(|it| it.has_predecessor)
    }

    pub(crate) fn callers(&self) -> BTreeMap<NodeId, String> {
        lock(&self.callers).clone()
    }

    /// Records the address that the caller `id` gives for itself among the `members` of its hello.
    pub(super) fn note_caller(&self, id: NodeId, members: &[wire::Member]) {
        let no_metadata = "";
        let has_valid_address = |it: &wire::Member| is_valid_contact(&it.address, no_metadata);
        let entry = members.iter().find(|it| it.node == id.get() && has_valid_address(it));
        let Some(entry) = entry else { return };
        let mut callers = lock(&self.callers);
        if callers.len() < CALLERS_MAX || callers.contains_key(&id) {
            callers.insert(id, entry.address.clone());
        }
    }
}

impl LocalNode {
    /// Records what the peer `by` says about its logs. For each of these groups, that replaces its
    /// earlier report.
    pub(super) fn record_reports(&self, by: NodeId, logs: &[GroupMembers]) {
        if by == self.id {
            return;
        }
        let predecessors =
            BTreeSet::from_iter(logs.iter().filter_map(|log| self.predecessor_in(log)));

        let mut lineages = lock(&self.peer_reports.lineages);
        let groups = self.peer_reports.groups.get().and_then(Weak::upgrade);
        for log in logs {
            let before = lineages.remove(&(log.group, by));
            let Some(lineage) = self.reported_lineage(by, log, &predecessors) else { continue };
            if lineages.len() >= PEER_LINEAGES_MAX {
                continue;
            }
            lineages.insert((log.group, by), lineage);
            if before != Some(lineage)
                && let Some(groups) = &groups
            {
                groups.notify(log.group, Notice::Wake);
            }
        }
    }

    /// The directory that a peer's log records for this node's id, if it is not this node's
    /// directory.
    fn predecessor_in(&self, log: &GroupMembers) -> Option<DirectoryId> {
        let named = log.membership.directory(self.id);
        if named == self.directory_id() { None } else { named }
    }

    /// The lineage of a peer's log, or `None` if it has no cluster id or does not concern this
    /// node. `predecessors` are those from all logs of the same report.
    fn reported_lineage(
        &self,
        by: NodeId,
        log: &GroupMembers,
        predecessors: &BTreeSet<DirectoryId>,
    ) -> Option<PeerLineage> {
        let committed_cluster = log.cluster;
        let cluster = committed_cluster.or(log.membership.cluster())?;
        // A group that has moved to other nodes no longer records the predecessor. But its cluster
        // id was derived from the directory of its first leader, which may be a predecessor.
        let has_bootstrapped =
            |it: &DirectoryId| cluster_id_of(it.get(), log.group) == Some(cluster);
        let has_predecessor = self.predecessor_in(log).is_some()
            || predecessors.iter().take(PREDECESSORS_MAX).any(has_bootstrapped);
        let is_listed_without_directory = committed_cluster.is_some()
            && log.membership.contains(self.id)
            && log.membership.directory(self.id).is_none();
        if has_predecessor || is_listed_without_directory {
            Some(PeerLineage { by, cluster, has_predecessor })
        } else {
            None
        }
    }
}
