//! What an initial member has learnt from one host. A report that a group exists is never forgotten.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{DirectoryId, LogPosition, Membership, NodeId, Term};

/// A term, and the last entry of a log.
pub(super) type Bound = (Term, LogPosition);

/// What a host has of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum GroupState {
    /// The first request has not ended yet.
    #[default]
    Pending,
    /// No request has reached it.
    Unreachable,
    Never,
    Bootstrapping(Membership),
    Exists(Membership),
    Stopped,
    Deleted,
}

/// What an answer tells about the host itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Witness {
    pub(crate) directory: DirectoryId,
    /// It has met the asking host with another directory.
    pub(crate) knows_predecessor: bool,
}

/// Whether a participant is still there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Presence {
    /// The last request has failed, or has found no participant that runs the group.
    #[default]
    Absent,
    /// It was last asked before the latest participant arrived, and may have gone since.
    Unconfirmed,
    Confirmed,
}

/// The sum of a host's answers since the group was started here.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HostAnswer {
    pub(crate) state: GroupState,
    pub(crate) witness: Option<Witness>,
    /// This very directory had an empty log with the same initial members, and has not withdrawn.
    /// Whatever it has written since belongs to this bootstrap.
    pub(crate) is_participant: bool,
    pub(crate) presence: Presence,
    /// It has answered from two directories.
    pub(crate) is_replaced: bool,
    /// From its last answer, if it knew that the members in that are committed.
    pub(crate) bound: Option<Bound>,
    /// From its last answer: the latest members in its log, running or not, if that has entries.
    pub(crate) members: Option<Membership>,
}

impl HostAnswer {
    pub(crate) fn updated(
        self,
        told: GroupState,
        witness: Option<Witness>,
        initial_members: &Membership,
    ) -> Self {
        use GroupState::{Bootstrapping, Deleted, Exists, Never, Pending, Stopped, Unreachable};
        let (witness, has_new_directory) = match (self.witness, witness) {
            (Some(before), Some(latest)) => {
                let knows_predecessor = before.knows_predecessor || latest.knows_predecessor;
                (
                    Some(Witness { knows_predecessor, ..latest }),
                    before.directory != latest.directory,
                )
            }
            (before, None) => (before, false),
            (None, latest) => (latest, false),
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
            (Pending, _) | (_, Exists(_)) => false,
            (Exists(_) | Deleted, _) | (_, Unreachable) => true,
            // The same directory has started a log that turns out to be empty.
            (Stopped, Bootstrapping(_) | Never) => is_replaced,
            _ => false,
        };
        let state = if keeps_old_state { self.state } else { told };
        Self { state, witness, is_participant, presence, is_replaced, bound: None, members: None }
    }
}

/// The highest bounds of the hosts whose latest members lack `own`, if they are a majority of these
/// members. A later change would have reached one of them. With two lineages, nobody knows which is meant.
pub(super) fn bound_after_removal(
    own: NodeId,
    answers: &BTreeMap<NodeId, HostAnswer>,
) -> Option<Bound> {
    let clusters = answers.values().filter_map(|answer| match &answer.state {
        GroupState::Exists(members) => members.cluster(),
        _ => None,
    });
    let is_pending = answers.values().any(|it| it.state == GroupState::Pending);
    if is_pending || BTreeSet::from_iter(clusters).len() > 1 {
        return None;
    }
    for answer in answers.values() {
        if let GroupState::Exists(members) = &answer.state
            && !members.contains(own)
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
