//! The configurations in a log: each takes effect when it is appended, until it is truncated (§6: a
//! server uses the latest configuration in its log, committed or not).
//!
//! A *configuration* is a [`Membership`] with the index of the entry that brought it. Besides the
//! members' ids it can record the id of the cluster, and each member's *directory*: the random id
//! of its data directory, which tells it from an earlier member with the same node id.

use alloc::vec;
use alloc::vec::Vec;

use crate::config::Config;
use crate::entry::{Entry, Payload};
use crate::membership::Membership;
use crate::types::{DirectoryId, LogIndex, NodeId};

/// A stack of memberships by log index. It is never empty, and its indexes rise. The first element
/// is the membership as of the log's base, the point up to which the log is compacted. No
/// truncation removes it.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Configurations {
    stack: Vec<(LogIndex, Membership)>,
}

impl Configurations {
    /// Starts with the membership before the log, which the entry at `index` brought, and adds
    /// those in the log.
    pub(crate) fn new<'a>(
        index: LogIndex,
        membership: Membership,
        entries: impl IntoIterator<Item = &'a Entry>,
    ) -> Self {
        let mut configurations = Self { stack: vec![(index, membership)] };
        for entry in entries {
            configurations.append(entry);
        }
        configurations
    }

    /// The membership in effect.
    pub(crate) fn current(&self) -> &Membership {
        let (_, membership) = &self.stack[self.stack.len() - 1];
        membership
    }

    /// The index that the membership in effect comes from.
    pub(crate) fn current_index(&self) -> LogIndex {
        let (index, _) = self.stack[self.stack.len() - 1];
        index
    }

    /// The membership as of `index`, at or after the log's base, and the index it comes from.
    pub(crate) fn membership_at(&self, index: LogIndex) -> (LogIndex, &Membership) {
        let (from, membership) = &self.stack[self.slot_in_effect_at(index)];
        (*from, membership)
    }

    /// The slot in `stack` of the configuration that is in effect at the log index `index`. An
    /// index before all configurations gets the first slot.
    fn slot_in_effect_at(&self, index: LogIndex) -> usize {
        let appended_by_then = self.stack.partition_point(|(from, _)| *from <= index);
        appended_by_then.saturating_sub(1)
    }

    /// Whether `id` votes in the configuration as of `committed`, or in a later one, which may
    /// never be committed.
    pub(crate) fn is_possible_voter(&self, id: NodeId, committed: LogIndex) -> bool {
        let committed_and_later = &self.stack[self.slot_in_effect_at(committed)..];
        committed_and_later.iter().any(|(_, membership)| membership.is_voter(id))
    }

    /// The newest cluster id in the log, if it is known to be committed.
    ///
    /// Only the last configuration needs the commit index `committed` for that. All earlier ones
    /// are committed, because a leader appends a configuration only after a commit of the one
    /// before.
    pub(crate) fn committed_cluster_id(&self, committed: LogIndex) -> Option<DirectoryId> {
        let all = self.stack.as_slice();
        let is_last_uncommitted = all.len() > 1 && self.current_index() > committed;
        let known_committed = if is_last_uncommitted { &all[..all.len() - 1] } else { all };

        let newest_id = newest_cluster_id(all);
        if newest_id == newest_cluster_id(known_committed) { newest_id } else { None }
    }

    /// Whether the member with this node's id is this node. The newest configuration with that id
    /// decides, because an earlier one may refer to a node that had the id before.
    ///
    /// A bootstrap configuration, or one that an older program wrote, records no directory. It
    /// refers to this node unless this node `joined`, which means that it was added later.
    pub(crate) fn matches_node_identity(&self, node: &Config) -> bool {
        let newest = self.stack.iter().rev().find(|(_, members)| members.contains(node.id));
        let recorded_directory = newest.and_then(|(_, members)| members.directory(node.id));
        match (recorded_directory, node.directory) {
            (Some(recorded), Some(own)) => recorded == own,
            // A node that runs without a directory id is identified by its node id alone.
            (Some(_), None) => true,
            // The initial configuration records no directories, and neither do those that older
            // versions of this library wrote. They cannot mean a node that joined later.
            (None, _) => !node.joined,
        }
    }

    /// Notes an appended entry; returns true if it changed the membership.
    pub(crate) fn append(&mut self, entry: &Entry) -> bool {
        match &entry.payload {
            Payload::Membership(membership) => {
                self.stack.push((entry.index, membership.clone()));
                true
            }
            Payload::Noop | Payload::Command(_) => false,
        }
    }

    /// Forgets the configurations from the index `from` on; returns true if that changed the
    /// membership.
    pub(crate) fn truncate_from(&mut self, from: LogIndex) -> bool {
        let kept = self.stack.partition_point(|(index, _)| *index < from).max(1);
        let changed = kept < self.stack.len();
        self.stack.truncate(kept);
        changed
    }

    /// Forgets the configurations that were replaced at or before `index`, where the log begins
    /// now.
    pub(crate) fn compact(&mut self, index: LogIndex) {
        let new_first = self.slot_in_effect_at(index);
        self.stack.drain(..new_first);
    }

    /// Panics if it keeps a configuration that was replaced up to the log's base.
    pub(crate) fn check_invariants(&self, base: LogIndex) {
        if let Some((second_index, _)) = self.stack.get(1) {
            assert!(*second_index > base, "compacted configurations pile up");
        }
    }
}

/// The cluster id in the newest of these configurations that records one.
fn newest_cluster_id(configurations: &[(LogIndex, Membership)]) -> Option<DirectoryId> {
    configurations.iter().rev().find_map(|(_, members)| members.cluster())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Term, Timestamp};

    fn membership(voter: u64) -> Membership {
        Membership::new([NodeId::new(voter).unwrap()]).unwrap()
    }

    fn membership_entry(index: u64, voter: u64) -> Entry {
        let payload = Payload::Membership(membership(voter));
        Entry { index: LogIndex(index), term: Term(1), timestamp: Timestamp(0), payload }
    }

    #[test]
    fn newest_configuration_decides_owner_of_node_id() {
        let [old, new] = [7, 8].map(DirectoryId::new);
        let node = |directory, joined| {
            let config = Config::new(NodeId::new(1).unwrap(), 1);
            Config { directory, joined, ..config }
        };
        let mean = |members: &[&Membership], node: &Config| {
            let stack = (1..).map(LogIndex).zip(members.iter().map(|&it| it.clone())).collect();
            Configurations { stack }.matches_node_identity(node)
        };
        let unnamed = membership(1);
        let named = |directory: Option<DirectoryId>| {
            unnamed.named(None, directory.map(|it| (NodeId::new(1).unwrap(), it)))
        };
        let (initial_member, newcomer) = (node(old, false), node(new, true));
        assert!(mean(&[&unnamed], &initial_member) && !mean(&[&unnamed], &newcomer));
        let (before, without, after) = (named(old), membership(2), named(new));
        let removed = [&before, &without];
        assert!(mean(&removed, &initial_member), "it may be needed until it is certain");
        assert!(!mean(&removed, &newcomer));
        let replaced = [&before, &without, &after];
        assert!(!mean(&replaced, &initial_member) && mean(&replaced, &newcomer));
        assert!(mean(&replaced, &node(None, false)), "a node that was told nothing of directories");
    }

    #[test]
    fn compaction_drops_only_superseded_configurations() {
        let entries = [membership_entry(3, 2), membership_entry(5, 3), membership_entry(9, 4)];
        let mut all = Configurations::new(LogIndex(0), membership(1), &entries);
        for (index, kept, from, voter) in [(2, 4, 0, 1), (5, 2, 5, 3), (6, 2, 5, 3), (9, 1, 9, 4)] {
            all.compact(LogIndex(index));
            assert_eq!(all.stack.len(), kept, "compacted up to {index}");
            assert_eq!(all.membership_at(LogIndex(index)), (LogIndex(from), &membership(voter)));
            assert_eq!(all.current(), &membership(4));
        }
    }
}
