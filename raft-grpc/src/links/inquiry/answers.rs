//! What this node has learnt from one host in an *inquiry*, in which it asks other hosts again and
//! again what they have of a group. Later answers are merged into the earlier ones: a report that
//! the group exists is never forgotten.
//!
//! A *directory* is the random id of a host's data directory. A *participant* is a host that is
//! bootstrapping the group together with this node.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{DirectoryId, LogPosition, Membership, NodeId, Term};

/// A host's term, and the last entry of its log. A removed member that has lost its own log takes
/// them as upper bounds for those of its votes and acknowledgements that still matter.
pub(super) type Bound = (Term, LogPosition);

/// What a host has of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum GroupState {
    /// The first request has not ended yet.
    #[default]
    Pending,
    /// No request has reached the host.
    Unreachable,
    /// The host reports no log of the group.
    Never,
    /// The group runs there with an empty log, and is to be bootstrapped by these members.
    Bootstrapping(Membership),
    /// The group runs there, and its log has entries. These are its latest members.
    Exists(Membership),
    /// The host has a log of the group, but does not run it.
    Stopped,
    /// The host has deleted its log of the group.
    Deleted,
}

/// What an answer tells about the host itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Witness {
    pub(crate) directory: DirectoryId,
    /// Whether the host has met this node with another directory than its present one.
    pub(crate) knows_predecessor: bool,
}

/// Whether a participant is still there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Presence {
    /// The last request has failed, or has found no participant that runs the group.
    #[default]
    Absent,
    /// The participant was last asked before the latest participant arrived, and may have gone
    /// since.
    Unconfirmed,
    /// The participant has answered a request that was sent after the latest participant arrived.
    Confirmed,
}

/// All answers of one host in one inquiry, merged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HostAnswer {
    pub(crate) state: GroupState,
    /// `None` until the host has replied.
    pub(crate) witness: Option<Witness>,
    /// Whether the host has had an empty log with the same initial members as this node, and has
    /// neither given up that log nor changed its directory. Whatever the host has written since
    /// belongs to this bootstrap.
    pub(crate) is_participant: bool,
    pub(crate) presence: Presence,
    /// Whether the host has answered from two different directories.
    pub(crate) is_replaced: bool,
    /// The bound in the last answer. A host sends one only if its members are committed.
    pub(crate) bound: Option<Bound>,
    /// The latest members in the host's log, if that log has entries. The group need not run there.
    pub(crate) members: Option<Membership>,
}

impl HostAnswer {
    /// Merges a new answer into the earlier ones. If the request has failed, `told` is
    /// `Unreachable` and `witness` is `None`. The caller sets `bound` and `members` of the result.
    pub(crate) fn updated(
        self,
        told: GroupState,
        witness: Option<Witness>,
        initial_members: &Membership,
    ) -> Self {
        use GroupState::{Bootstrapping, Deleted, Exists, Never, Pending, Stopped, Unreachable};
        let has_new_directory = match (self.witness, witness) {
            (Some(before), Some(latest)) => before.directory != latest.directory,
            _ => false,
        };
        let witness = match (self.witness, witness) {
            (Some(before), Some(latest)) => {
                let knows_predecessor = before.knows_predecessor || latest.knows_predecessor;
                Some(Witness { knows_predecessor, ..latest })
            }
            (before, None) => before,
            (None, latest) => latest,
        };
        let is_replaced = self.is_replaced || has_new_directory;

        let is_participant = match &told {
            _ if is_replaced => false,
            Bootstrapping(theirs) => theirs.voters() == initial_members.voters(),
            Never | Deleted => false,
            Pending | Unreachable | Exists(_) | Stopped => self.is_participant,
        };
        let presence = match told {
            Bootstrapping(_) | Exists(_) if is_participant => Presence::Confirmed,
            _ => Presence::Absent,
        };

        let keeps_old_state = match (&self.state, &told) {
            // The first answer always counts, and so does the latest report that the group exists.
            (Pending, _) | (_, Exists(_)) => false,
            // That the group exists or was deleted is never forgotten, and a failed request erases
            // nothing.
            (Exists(_) | Deleted, _) | (_, Unreachable) => true,
            // A stopped log is still remembered if the new answer is from another directory. From
            // the same directory, the answer shows that the log was empty.
            (Stopped, Bootstrapping(_) | Never) => is_replaced,
            _ => false,
        };
        let state = if keeps_old_state { self.state } else { told };
        Self { state, witness, is_participant, presence, is_replaced, bound: None, members: None }
    }
}

/// Checks whether the answers prove that the group has removed this node, `own_id`. If so,
/// returns the highest term and the highest last entry among the hosts that confirm it.
///
/// The proof is a membership without this node that a majority of its members report as their
/// latest, and as committed. A later change of the members would have reached one of that majority.
pub(super) fn bound_after_removal(
    own_id: NodeId,
    answers: &BTreeMap<NodeId, HostAnswer>,
) -> Option<Bound> {
    let clusters = answers.values().filter_map(|answer| match &answer.state {
        GroupState::Exists(members) => members.cluster(),
        _ => None,
    });
    let is_pending = answers.values().any(|it| it.state == GroupState::Pending);
    // Two cluster ids mean that the group was begun twice, and it is unknown to which of the two
    // clusters this node belonged. A host that has not answered yet may still report a second id.
    if is_pending || BTreeSet::from_iter(clusters).len() > 1 {
        return None;
    }

    for answer in answers.values() {
        if let GroupState::Exists(members) = &answer.state
            && !members.contains(own_id)
        {
            let bound_of = |id| confirmed_bound(id, members, answers);
            if members.is_quorum(|id| bound_of(id).is_some())
                && let Some(bound) = members.nodes().filter_map(bound_of).reduce(highest)
            {
                return Some(bound);
            }
        }
    }
    None
}

/// The bound of the host `id`, if it confirms `members`: it reports exactly these members, and
/// answers from the directory that they record for it.
fn confirmed_bound(
    id: NodeId,
    members: &Membership,
    answers: &BTreeMap<NodeId, HostAnswer>,
) -> Option<Bound> {
    let answer = answers.get(&id)?;
    let has_same_members = matches!(&answer.state, GroupState::Exists(theirs) if theirs == members);
    let is_that_member =
        answer.witness.is_some_and(|it| members.directory(id) == Some(it.directory));
    if has_same_members && is_that_member { answer.bound } else { None }
}

fn highest((term, last): Bound, (other_term, other_last): Bound) -> Bound {
    (term.max(other_term), last.max(other_last))
}
