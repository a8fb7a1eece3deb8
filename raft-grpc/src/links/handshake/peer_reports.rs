//! Peers' reports of lineages that may be older than this node's. They count whether or not the
//! peer was admitted, and whether or not the group runs here yet.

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

const PEER_LINEAGES_MAX: usize = 1 << 18;
const CALLERS_MAX: usize = 1024;

const PREDECESSORS_MAX: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct PeerReports {
    lineages: Mutex<BTreeMap<(GroupId, NodeId), PeerLineage>>,
    /// The addresses of the nodes that have called. The address book has only those that were admitted.
    callers: Mutex<BTreeMap<NodeId, String>>,
    groups: OnceLock<Weak<GroupEndpoints>>,
}

/// A lineage of a group in which this node's number occurs, but not its directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PeerLineage {
    /// The node that has it.
    pub(crate) by: NodeId,
    pub(crate) cluster: DirectoryId,
    /// Another directory with this node's number has taken part. If not, the number is only listed.
    pub(crate) has_predecessor: bool,
}

impl PeerReports {
    /// From now on, a new report wakes its group.
    pub(crate) fn wake_by(&self, groups: &Arc<GroupEndpoints>) {
        self.groups.get_or_init(|| Arc::downgrade(groups));
    }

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

    pub(super) fn note_caller(&self, id: NodeId, members: &[wire::Member]) {
        let entry =
            members.iter().find(|it| it.node == id.get() && is_valid_contact(&it.address, ""));
        let Some(entry) = entry else { return };
        let mut callers = lock(&self.callers);
        if callers.len() < CALLERS_MAX || callers.contains_key(&id) {
            callers.insert(id, entry.address.clone());
        }
    }
}

impl LocalNode {
    /// Notes what a peer says of its logs. That replaces what it has said of them before.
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

    fn predecessor_in(&self, log: &GroupMembers) -> Option<DirectoryId> {
        let named = log.membership.directory(self.id);
        if named == self.directory_id() { None } else { named }
    }

    fn reported_lineage(
        &self,
        by: NodeId,
        log: &GroupMembers,
        predecessors: &BTreeSet<DirectoryId>,
    ) -> Option<PeerLineage> {
        let cluster = log.cluster.or(log.membership.cluster())?;
        // A group that has moved away still has the id that its first leader gave it.
        let has_bootstrapped =
            |it: &DirectoryId| cluster_id_of(it.get(), log.group) == Some(cluster);
        let has_predecessor = self.predecessor_in(log).is_some()
            || predecessors.iter().take(PREDECESSORS_MAX).any(has_bootstrapped);
        let is_listed = log.cluster.is_some()
            && log.membership.contains(self.id)
            && log.membership.directory(self.id).is_none();
        if has_predecessor || is_listed {
            Some(PeerLineage { by, cluster, has_predecessor })
        } else {
            None
        }
    }
}
