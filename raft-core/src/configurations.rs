//! The configurations in a log. A node uses the latest configuration in its log, committed or not
//! (§6). A truncation can remove that entry again, so the earlier configurations are kept too.
//!
//! A *configuration* is a [`Membership`] with the index of the entry that holds it. Besides the
//! members' node ids, a membership can record two kinds of random ids:
//!
//! - The *cluster id* distinguishes this cluster from other clusters.
//! - A member's *directory* is the id of its data directory. It distinguishes the member from an
//!   earlier member that had the same node id.

use alloc::vec;
use alloc::vec::Vec;

use crate::config::Config;
use crate::entry::{Entry, Payload};
use crate::membership::Membership;
use crate::types::{DirectoryId, LogIndex, NodeId};

/// The configurations of one log, the oldest first. The stack is never empty.
///
/// The log's *base* is the point up to which the log is compacted. The first configuration is the
/// one in effect at the base. So it is committed, and no truncation removes it.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Configurations {
    stack: Vec<(LogIndex, Membership)>,
}

impl Configurations {
    /// Collects the configurations of a log. `membership` is in effect at the log's base, and
    /// `index` is the index of the entry that held it. `entries` are the entries after the base.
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

    /// The index of the entry that holds the membership in effect.
    pub(crate) fn current_index(&self) -> LogIndex {
        let (index, _) = self.stack[self.stack.len() - 1];
        index
    }

    /// The configuration that is in effect at `index`: the index of its entry, and its membership.
    /// `index` must not be before the log's base.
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

    /// Whether `id` is a voter in any configuration that may still count: the one in effect at the
    /// commit index `committed`, or a later one.
    pub(crate) fn is_possible_voter(&self, id: NodeId, committed: LogIndex) -> bool {
        let committed_and_later = &self.stack[self.slot_in_effect_at(committed)..];
        committed_and_later.iter().any(|(_, membership)| membership.is_voter(id))
    }

    /// The newest cluster id in the log. `None` if there is no id, or if the commit index
    /// `committed` does not show the newest id to be committed.
    pub(crate) fn committed_cluster_id(&self, committed: LogIndex) -> Option<DirectoryId> {
        // A leader appends a configuration only after the previous one is committed. So only the
        // last configuration can be uncommitted, and not even that one if it belongs to the base.
        let all = self.stack.as_slice();
        let is_last_uncommitted = all.len() > 1 && self.current_index() > committed;
        let known_committed = if is_last_uncommitted { &all[..all.len() - 1] } else { all };

        let newest_id = newest_cluster_id(all);
        if newest_id == newest_cluster_id(known_committed) { newest_id } else { None }
    }

    /// Whether the member that the log lists under the id of `node` really is that node, and not
    /// another node that had the same id at another time. The newest configuration that lists the
    /// id decides.
    pub(crate) fn matches_node_identity(&self, node: &Config) -> bool {
        let newest = self.stack.iter().rev().find(|(_, members)| members.contains(node.id));
        let recorded_directory = newest.and_then(|(_, members)| members.directory(node.id));
        match (recorded_directory, node.directory) {
            (Some(recorded), Some(own)) => recorded == own,
            // A node that runs without a directory id is identified by its node id alone.
            (Some(_), None) => true,
            // No directory is recorded for the id, as in the initial configuration or in one that
            // an older release wrote. Such a configuration cannot mean a node that was started to
            // join the cluster later.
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
        // The first configuration belongs to the base, and always stays.
        let kept = self.stack.partition_point(|(index, _)| *index < from).max(1);
        let changed = kept < self.stack.len();
        self.stack.truncate(kept);
        changed
    }

    /// Notes that the log is compacted up to `index`, its new base. The configuration in effect at
    /// `index` becomes the first one, and all earlier ones are dropped.
    pub(crate) fn compact(&mut self, index: LogIndex) {
        let new_first = self.slot_in_effect_at(index);
        self.stack.drain(..new_first);
    }

    /// Panics if the stack still has a configuration that `compact` should have dropped for this
    /// `base`.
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
