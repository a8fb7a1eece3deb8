//! The members of a cluster, and which sets of them are a majority (§5.2, §6).
//!
//! A change of several voters at once goes through a *joint phase*. The joint configuration has two
//! *halves*: the old (*outgoing*) voters and the new voters. Every decision then needs a majority
//! of each half. Learners never count. The *target* of a joint configuration is the configuration
//! that follows it, without the outgoing half. Any other configuration is its own target.
//!
//! A node's *number*, its [`NodeId`], does not identify it: a node that comes back with an empty
//! disk has the same number, but has lost its votes and its log. So each data directory has a
//! random id, the node's *directory* for short.
//!
//! A membership can record the directory of each member, and an id of the whole cluster. These ids
//! are its *names*, and to *name* an id is to record it.

#[cfg(feature = "serde")]
pub(crate) mod lossless;

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use crate::types::{DirectoryId, NodeId};

/// The members of a cluster as of one log index.
///
/// Invariants: `voters` is never empty; each list is sorted and without repeats; no voter is also a
/// learner. A learner may be in `outgoing`: it votes until the joint phase ends, and is only a
/// learner after it.
///
/// A membership may also have names, which [`named`](Self::named) adds.
///
/// The lists are behind one pointer, and clones share them. That also keeps every log entry small,
/// although only few entries hold a membership.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Membership {
    lists: Arc<Lists>,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
struct Lists {
    voters: Vec<NodeId>,
    outgoing: Vec<NodeId>,
    learners: Vec<NodeId>,
    /// The known directories, sorted by node id. Only members have one, and each at most one.
    directories: Vec<(NodeId, DirectoryId)>,
    cluster: Option<DirectoryId>,
}

/// The reason why a list of members cannot be a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MembershipError {
    /// A cluster needs at least one voter.
    NoVoters,
    /// This node is listed both as a voter and as a learner.
    VoterAndLearner(NodeId),
}

impl fmt::Display for MembershipError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoVoters => write!(f, "a cluster needs at least one voter"),
            Self::VoterAndLearner(id) => write!(f, "{id} is both a voter and a learner"),
        }
    }
}

impl core::error::Error for MembershipError {}

impl Membership {
    /// A cluster of these voters, in any order, repeats ignored.
    ///
    /// # Errors
    /// [`MembershipError::NoVoters`] if there are none.
    pub fn new(voters: impl IntoIterator<Item = NodeId>) -> Result<Self, MembershipError> {
        Self::from_parts(voters, [], [])
    }

    /// A cluster from its three lists: the voters, the outgoing voters of a joint phase (§6), and
    /// the learners (thesis §4.2.1). Outside of a joint phase, `outgoing` is empty.
    ///
    /// The result has no names. Code that decodes a stored membership must add them with
    /// [`named`](Self::named).
    ///
    /// # Errors
    /// If there are no voters, or a voter is also a learner.
    pub fn from_parts(
        voters: impl IntoIterator<Item = NodeId>,
        outgoing: impl IntoIterator<Item = NodeId>,
        learners: impl IntoIterator<Item = NodeId>,
    ) -> Result<Self, MembershipError> {
        let lists = Lists {
            voters: sorted_unique(voters),
            outgoing: sorted_unique(outgoing),
            learners: sorted_unique(learners),
            ..Lists::default()
        };
        if lists.voters.is_empty() {
            return Err(MembershipError::NoVoters);
        }
        for &learner in &lists.learners {
            if lists.voters.binary_search(&learner).is_ok() {
                return Err(MembershipError::VoterAndLearner(learner));
            }
        }
        Ok(lists.into())
    }

    /// The voters, sorted. In a joint phase, only the new voters.
    #[must_use]
    pub fn voters(&self) -> &[NodeId] {
        &self.lists.voters
    }

    /// The old voters of a joint phase, sorted. Empty outside of a joint phase.
    #[must_use]
    pub fn outgoing(&self) -> &[NodeId] {
        &self.lists.outgoing
    }

    /// The learners, sorted. They receive the log, but count in no majority. The exception is a
    /// voter that is being demoted: it is also in [`outgoing`](Self::outgoing), and counts there
    /// until the joint phase ends.
    #[must_use]
    pub fn learners(&self) -> &[NodeId] {
        &self.lists.learners
    }

    /// All members, sorted and without repeats.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        let mut all: Vec<NodeId> = Vec::new();
        all.extend(
            self.lists.voters.iter().chain(&self.lists.outgoing).chain(&self.lists.learners),
        );
        all.sort_unstable();
        all.dedup();
        all.into_iter()
    }

    /// Whether the vote of `id` counts, in either half of a joint phase.
    #[must_use]
    pub fn is_voter(&self, id: NodeId) -> bool {
        self.lists.voters.binary_search(&id).is_ok()
            || self.lists.outgoing.binary_search(&id).is_ok()
    }

    /// Whether `id` belongs to the cluster in any role.
    #[must_use]
    pub fn contains(&self, id: NodeId) -> bool {
        self.is_voter(id) || self.lists.learners.binary_search(&id).is_ok()
    }

    /// The directory of a member, if it is named: a node with this number and another directory is
    /// not that member.
    #[must_use]
    pub fn directory(&self, id: NodeId) -> Option<DirectoryId> {
        let directories = &self.lists.directories;
        let slot = directories.binary_search_by_key(&id, |(member, _)| *member).ok()?;
        let (_, directory) = directories[slot];
        Some(directory)
    }

    /// The id of the cluster, if it is named. It has the type of a directory because the leader
    /// that first names the cluster uses its own directory as the id.
    #[must_use]
    pub fn cluster(&self) -> Option<DirectoryId> {
        self.lists.cluster
    }

    /// A copy of this membership that also names `cluster` and `directories`. A name that the
    /// membership has already is never replaced. Directories of nodes that are not members are
    /// ignored.
    #[must_use]
    pub fn named(
        &self,
        cluster: Option<DirectoryId>,
        directories: impl IntoIterator<Item = (NodeId, DirectoryId)>,
    ) -> Self {
        let mut lists = (*self.lists).clone();
        if lists.cluster.is_none() {
            lists.cluster = cluster;
        }
        for (id, directory) in directories {
            if self.contains(id) && self.directory(id).is_none() {
                lists.directories.push((id, directory));
            }
        }
        // `directories` may be unsorted, and may list a member twice.
        lists.directories.sort_unstable();
        lists.directories.dedup_by_key(|(id, _)| *id);
        lists.into()
    }

    /// Whether this is a joint configuration, in which two majorities decide (§6).
    #[must_use]
    pub fn is_joint(&self) -> bool {
        !self.lists.outgoing.is_empty()
    }

    /// The configuration that a joint phase leads to; outside of one, the same configuration.
    #[must_use]
    pub fn target(&self) -> Self {
        self.carry_names_to(self.target_lists())
    }

    /// Makes a membership of `lists`, and gives it the names of `self`: the cluster id, and the
    /// directories of the nodes that are still members.
    fn carry_names_to(&self, lists: Lists) -> Self {
        Self::from(lists).named(self.lists.cluster, self.lists.directories.iter().copied())
    }

    /// The lists of the [target](Self::target), without names.
    fn target_lists(&self) -> Lists {
        let Lists { voters, outgoing: _, learners, .. } = &*self.lists;
        Lists { voters: voters.clone(), learners: learners.clone(), ..Lists::default() }
    }

    /// The [target](Self::target) with `id` as a voter, promoted if it is a learner.
    #[must_use]
    pub fn with_voter(&self, id: NodeId) -> Self {
        let mut target = self.target_lists();
        target.learners.retain(|&learner| learner != id);
        target.voters = sorted_unique(target.voters.into_iter().chain([id]));
        self.carry_names_to(target)
    }

    /// The [target](Self::target) with `id` as a learner, demoted if it is a voter.
    ///
    /// # Errors
    /// [`MembershipError::NoVoters`] if `id` is the only voter.
    pub fn with_learner(&self, id: NodeId) -> Result<Self, MembershipError> {
        let mut target = self.without(id)?.target_lists();
        target.learners = sorted_unique(target.learners.into_iter().chain([id]));
        Ok(self.carry_names_to(target))
    }

    /// The [target](Self::target) without `id`.
    ///
    /// # Errors
    /// [`MembershipError::NoVoters`] if `id` is the only voter.
    pub fn without(&self, id: NodeId) -> Result<Self, MembershipError> {
        let voters = self.lists.voters.iter().copied().filter(|&voter| voter != id);
        let learners = self.lists.learners.iter().copied().filter(|&learner| learner != id);
        let rest = Self::from_parts(voters, [], learners)?;
        Ok(self.carry_names_to((*rest.lists).clone()))
    }

    /// The next configuration to append on the way from `self` to the requested members, `target`.
    /// Neither `self` nor `target` may be joint.
    ///
    /// If at most one voter joins or leaves, the result is `target` itself, because then every old
    /// majority overlaps every new one (thesis §4.1). Otherwise it is the joint configuration (§6).
    ///
    /// The result has the names of both memberships. If they name different directories for a
    /// member, the directory in `self` stays: a node with another directory is another member, and
    /// can take the number only after the present member has left.
    #[doc(alias = "joint consensus")]
    #[must_use]
    pub fn toward(&self, target: &Self) -> Self {
        let count_missing = |ids: &[NodeId], others: &[NodeId]| {
            ids.iter().filter(|id| others.binary_search(id).is_err()).count()
        };
        let joined = count_missing(&target.lists.voters, &self.lists.voters);
        let left = count_missing(&self.lists.voters, &target.lists.voters);

        let mut next = target.target_lists();
        if joined + left > 1 {
            next.outgoing.clone_from(&self.lists.voters);
        }
        let with_present_names = self.carry_names_to(next);
        with_present_names.named(target.lists.cluster, target.lists.directories.iter().copied())
    }

    /// Whether the nodes for which `has` is true form a quorum: a majority, in both halves of a
    /// joint phase.
    #[must_use]
    pub fn is_quorum(&self, has: impl Fn(NodeId) -> bool) -> bool {
        let majority = |half: &[NodeId]| {
            // Outside of a joint phase the outgoing half is empty, and must not stand in the way.
            half.is_empty() || half.iter().filter(|&&id| has(id)).count() > half.len() / 2
        };
        majority(&self.lists.voters) && majority(&self.lists.outgoing)
    }

    /// The greatest value that a majority has reached, in both halves of a joint phase. `value`
    /// gives the value of each node. For example, with each node's match index, the result is the
    /// greatest index that a majority has stored (§5.3).
    ///
    /// Allocates nothing for up to [`SMALL_CLUSTER`] voters.
    #[must_use]
    pub fn quorum_value<T: Ord + Copy>(&self, value: impl Fn(NodeId) -> T) -> T {
        let new = majority_value(&self.lists.voters, &value);
        if self.lists.outgoing.is_empty() {
            new
        } else {
            new.min(majority_value(&self.lists.outgoing, &value))
        }
    }
}

impl fmt::Debug for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Lists { voters, outgoing, learners, directories, cluster } = &*self.lists;
        f.debug_struct("Membership")
            .field("voters", voters)
            .field("outgoing", outgoing)
            .field("learners", learners)
            .field("directories", directories)
            .field("cluster", cluster)
            .finish()
    }
}

impl From<Lists> for Membership {
    fn from(lists: Lists) -> Self {
        Self { lists: Arc::new(lists) }
    }
}

/// Up to this many voters [`Membership::quorum_value`] sorts on the stack.
pub const SMALL_CLUSTER: usize = 7;

/// The greatest value that more than half of `half` have reached. `half` is not empty.
fn majority_value<T: Ord + Copy>(half: &[NodeId], value: &impl Fn(NodeId) -> T) -> T {
    // Sort the values in descending order. Then the nodes at the positions 0 to n/2 have all
    // reached the value at n/2. These are n/2 + 1 nodes, the smallest majority.
    let middle = half.len() / 2;
    if half.len() <= SMALL_CLUSTER {
        // `T` has no default, so the first node's value fills the array to begin with.
        let mut values = [value(half[0]); SMALL_CLUSTER];
        for (slot, &id) in values.iter_mut().zip(half) {
            *slot = value(id);
        }
        let values = &mut values[..half.len()];
        values.sort_unstable_by(|a, b| b.cmp(a));
        values[middle]
    } else {
        let mut values: Vec<T> = half.iter().map(|&id| value(id)).collect();
        values.sort_unstable_by(|a, b| b.cmp(a));
        values[middle]
    }
}

fn sorted_unique(ids: impl IntoIterator<Item = NodeId>) -> Vec<NodeId> {
    let mut ids: Vec<NodeId> = ids.into_iter().collect();
    ids.sort_unstable();
    ids.dedup();
    ids
}

#[cfg(feature = "serde")]
impl serde::Serialize for Membership {
    /// Writes three lists: the voters, the outgoing voters of a joint phase, and the learners.
    ///
    /// This form is for a status. It lacks the directories and the cluster, so it cannot be read
    /// back. To store or send a membership, put it in a [`LogBase`](crate::LogBase) or a
    /// [`Payload`](crate::Payload).
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        use serde::ser::SerializeStruct as _;
        let mut lists = serializer.serialize_struct("Membership", 3)?;
        lists.serialize_field("voters", self.voters())?;
        lists.serialize_field("outgoing", self.outgoing())?;
        lists.serialize_field("learners", self.learners())?;
        lists.end()
    }
}

impl fmt::Display for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{")?;
        write_ids(f, &self.lists.voters)?;
        if !self.lists.outgoing.is_empty() {
            write!(f, " from ")?;
            write_ids(f, &self.lists.outgoing)?;
        }
        if !self.lists.learners.is_empty() {
            write!(f, " learning ")?;
            write_ids(f, &self.lists.learners)?;
        }
        write!(f, "}}")
    }
}

fn write_ids(f: &mut fmt::Formatter<'_>, ids: &[NodeId]) -> fmt::Result {
    for (n, id) in ids.iter().enumerate() {
        let gap = if n == 0 { "" } else { " " };
        write!(f, "{gap}{id}")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn invalid_member_lists_are_refused() {
        let [one, two] = [1, 2].map(|id| NodeId::new(id).unwrap());
        let said = |voters: &[NodeId], learners: &[NodeId]| {
            let nodes = |ids: &[NodeId]| ids.to_vec();
            let membership = Membership::from_parts(nodes(voters), [], nodes(learners));
            membership.map(|_| ()).map_err(|error| error.to_string())
        };
        assert_eq!(said(&[one], &[two]), Ok(()));
        assert_eq!(said(&[], &[two]), Err("a cluster needs at least one voter".to_string()));
        assert_eq!(said(&[two, one], &[two]), Err("n2 is both a voter and a learner".to_string()));
    }

    #[test]
    fn members_keep_directory_ids_until_removed() {
        let [n1, n2, n3] = [1, 2, 3].map(|id| NodeId::new(id).unwrap());
        let [a, b, c] = [7, 8, 9].map(DirectoryId::new);
        let names = |members: &Membership| [n1, n2, n3].map(|id| members.directory(id));
        let initial_members = Membership::new([n1, n2]).unwrap();
        assert_eq!((initial_members.cluster(), names(&initial_members)), (None, [None; 3]));
        let known = initial_members.named(a, [(n1, a.unwrap()), (n3, c.unwrap())]);
        assert_eq!(names(&known), [a, None, None], "n3 is no member");
        let known = known.named(b, [(n1, b.unwrap()), (n2, b.unwrap())]);
        assert_eq!((known.cluster(), names(&known)), (a, [a, b, None]), "the first name counts");
        // A request for a change need not contain any names, and cannot change them.
        let target =
            initial_members.with_voter(n3).named(None, [(n2, c.unwrap()), (n3, c.unwrap())]);
        let grown = known.toward(&target);
        assert_eq!((grown.cluster(), names(&grown)), (a, [a, b, c]));
        assert_eq!(known.toward(&initial_members), known);
        assert_eq!(names(&grown.with_learner(n2).unwrap()), [a, b, c]);
        // A node that comes back is a new member.
        let again = grown.without(n2).unwrap().with_learner(n2).unwrap();
        assert_eq!(names(&again), [a, None, c]);
        // Nodes that are about to leave are members until then.
        let joint = grown.toward(&Membership::new([n3]).unwrap());
        assert_eq!(names(&joint), [a, b, c]);
        assert_eq!(names(&joint.target()), [None, None, c]);
    }

    #[test]
    fn repeated_members_and_directories_count_once() {
        let named = (NodeId::new(1).unwrap(), DirectoryId::new(10).unwrap());
        let once = Membership::new([named.0]).unwrap();
        assert_eq!(Membership::new([named.0; 2]).unwrap(), once);
        assert_eq!(once.named(None, [named; 2]), once.named(None, [named]));
    }
}
