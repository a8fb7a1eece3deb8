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
        let both = self.witness.zip(witness);
        let is_replaced = self.is_replaced || both.is_some_and(|(a, b)| a.directory != b.directory);
        let is_participant = !is_replaced
            && match &told {
                Bootstrapping(theirs) => theirs.voters() == initial_members.voters(),
                Never | Deleted => false,
                _ => self.is_participant,
            };
        let presence = match told {
            Bootstrapping(_) | Exists(_) if is_participant => Presence::Confirmed,
            _ => Presence::Absent,
        };
        let is_kept = match (&self.state, &told) {
            (Pending, _) | (_, Exists(_)) => false,
            (Exists(_) | Deleted, _) | (_, Unreachable) => true,
            // The same directory has started a log that turns out to be empty.
            (Stopped, Bootstrapping(_) | Never) => is_replaced,
            _ => false,
        };
        let witness = both.map_or(witness.or(self.witness), |(before, now)| {
            Some(Witness {
                knows_predecessor: before.knows_predecessor || now.knows_predecessor,
                ..now
            })
        });
        let state = if is_kept { self.state } else { told };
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
    answers.values().find_map(|answer| {
        let GroupState::Exists(members) = &answer.state else { return None };
        let bound_of = |id| {
            let theirs = answers.get(&id).filter(|it| it.state == answer.state)?;
            let is_member = members.directory(id) == Some(theirs.witness?.directory);
            theirs.bound.filter(|_| is_member)
        };
        let is_removed = !members.contains(own) && members.is_quorum(|id| bound_of(id).is_some());
        let highest =
            members.nodes().filter_map(bound_of).reduce(|a, b| (a.0.max(b.0), a.1.max(b.1)));
        highest.filter(|_| is_removed)
    })
}
