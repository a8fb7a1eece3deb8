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
    pub(super) fn set(&mut self, own: NodeId, group: GroupId, new: Option<&Membership>) -> bool {
        if self.groups.get(&group) == new {
            return false;
        }
        let old = self.groups.remove(&group);
        if let Some(old) = &old
            && old.contains(own)
        {
            for id in old.nodes() {
                self.shared_groups.entry(id).and_modify(|count| *count -= 1);
            }
        }
        if let Some(new) = new
            && new.contains(own)
        {
            for id in new.nodes() {
                *self.shared_groups.entry(id).or_default() += 1;
            }
        }
        self.shared_groups.retain(|&id, count| *count > 0 && id != own);
        if let Some(new) = new {
            self.groups.insert(group, new.clone());
        }
        true
    }

    /// Whether this is another member of a group of which this node is a member.
    pub(super) fn is_peer(&self, id: NodeId) -> bool {
        self.shared_groups.contains_key(&id)
    }

    pub(super) fn has_groups(&self) -> bool {
        !self.groups.is_empty()
    }
}
