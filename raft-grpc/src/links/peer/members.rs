//! The members of the groups that run here, and so the peers that need a link.

use std::collections::BTreeMap;

use raft_core::{GroupId, Membership, NodeId};

#[derive(Debug, Default)]
pub(super) struct SharedMembers {
    groups: BTreeMap<GroupId, Membership>,
    /// In how many groups each node is a member together with this one.
    shared_groups: BTreeMap<NodeId, usize>,
}

impl SharedMembers {
    /// Sets the members of a group on the node `own`, or removes the group. Returns whether that
    /// is a change.
    pub(super) fn set(&mut self, own: NodeId, group: GroupId, now: Option<&Membership>) -> bool {
        if self.groups.get(&group) == now {
            return false;
        }
        let before = self.groups.remove(&group);
        for id in before.iter().filter(|it| it.contains(own)).flat_map(Membership::nodes) {
            self.shared_groups.entry(id).and_modify(|count| *count -= 1);
        }
        for id in now.into_iter().filter(|it| it.contains(own)).flat_map(Membership::nodes) {
            *self.shared_groups.entry(id).or_default() += 1;
        }
        self.shared_groups.retain(|&id, count| *count > 0 && id != own);
        self.groups.extend(now.map(|members| (group, members.clone())));
        true
    }

    /// Whether this is another member of a group of which this node is a member.
    pub(super) fn is_peer(&self, id: NodeId) -> bool {
        self.shared_groups.contains_key(&id)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }
}
