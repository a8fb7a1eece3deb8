//! The members of the groups that run here, and so the peers that need a link.

use std::collections::BTreeMap;

use raft_core::{GroupId, Membership, NodeId};

#[derive(Debug, Default)]
pub(super) struct SharedMembers {
    groups: BTreeMap<GroupId, Membership>,
    /// For each other node, the number of groups in which both it and this node are members.
    shared_groups: BTreeMap<NodeId, usize>,
}

impl SharedMembers {
    /// Sets the members of a group, or removes the group if `new` is `None`. Returns whether
    /// anything has changed.
    pub(super) fn set(
        &mut self,
        this_node: NodeId,
        group: GroupId,
        new: Option<&Membership>,
    ) -> bool {
        if self.groups.get(&group) == new {
            return false;
        }
        let old = self.groups.remove(&group);

        // A group counts only while this node is a member of it.
        if let Some(old) = &old
            && old.contains(this_node)
        {
            for id in old.nodes() {
                self.shared_groups.entry(id).and_modify(|count| *count -= 1);
            }
        }
        if let Some(new) = new
            && new.contains(this_node)
        {
            for id in new.nodes() {
                *self.shared_groups.entry(id).or_default() += 1;
            }
        }

        self.shared_groups.retain(|&id, count| *count > 0 && id != this_node);
        if let Some(new) = new {
            self.groups.insert(group, new.clone());
        }
        true
    }

    /// Whether `id` is another node that shares a group with this node.
    pub(super) fn is_peer(&self, id: NodeId) -> bool {
        self.shared_groups.contains_key(&id)
    }

    pub(super) fn has_groups(&self) -> bool {
        !self.groups.is_empty()
    }
}
