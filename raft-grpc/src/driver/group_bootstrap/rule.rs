//! Whether an initial member with an empty log may take part in the first election of its group.
//!
//! The group may exist already. A second bootstrap would then begin a second *lineage*: another log
//! for the same group. So the node asks all *hosts*, the processes that run groups, about it.
//!
//! - A *participant* is a host that has answered with an empty log and the same initial members.
//! - A *directory* is the random id of a host's data directory. A leader records, or *names*, the
//!   directory of each member in the log.
//! - A *replacement* is a node with a new directory under an old node id. It lacks the votes and
//!   entries of its *predecessor*, so it must join as a new member.
//!
//! The first row that applies to any host decides:
//!
//! | row | a host answers | verdict |
//! |--:|---|---|
//! | 1 | it runs the group, with other voters, or with another directory under this node's id | join |
//! | 2 | it runs the group without this node's directory, is no participant, and this node may be a replacement | join |
//! | 3 | it runs the group, and is no participant | follow if it names this node's directory; else wait until it does |
//! | 4 | it has deleted or stopped the group, or its first answer is pending | wait |
//! | 5 | it bootstraps the group with others, who have a majority without the participants | wait |
//! | 6 | all initial members are participants, and have answered again since the last of them arrived | proceed |
//! | 7 | anything else | wait |
//!
//! A log that has voted already is exempt from row 2, and follows in row 3.
//!
//! A host that is no initial member and cannot be reached blocks nothing, because retired hosts
//! stay known. So a second lineage needs initial members that all have never had the group, or have
//! lost it with their disks, while no host that has it or had it can be reached.

use std::collections::BTreeMap;

use raft_core::{DirectoryId, Membership, NodeId};

use crate::links::inquiry::{GroupState, HostAnswer, Presence};
use crate::status::{FoundingWait, Joining};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BootstrapVerdict {
    /// The node may vote and campaign in the first election.
    Proceed,
    /// This host has the group. The node takes entries from a leader, but votes only once it has
    /// entries.
    Follow(NodeId),
    Wait(FoundingWait),
    /// The node must be added to the existing group.
    Join(Joining),
}

/// All that an initial member knows.
pub(super) struct BootstrapView<'a> {
    pub(super) id: NodeId,
    pub(super) directory: Option<DirectoryId>,
    /// Whether this host has joined any other group with this directory. The directory may then be
    /// a replacement.
    pub(super) has_joined: bool,
    /// Whether this very log has voted in the group. The candidate may need that vote again.
    pub(super) has_voted: bool,
    pub(super) initial_members: &'a Membership,
    pub(super) answers: &'a BTreeMap<NodeId, HostAnswer>,
}

impl BootstrapView<'_> {
    pub(super) fn verdict(&self) -> BootstrapVerdict {
        let answers = || self.answers.iter().map(|(&host, answer)| (host, answer));
        // Rows 1 and 2.
        if let Some(why) = answers().find_map(|(_, answer)| self.reason_to_join(answer)) {
            return BootstrapVerdict::Join(why);
        }

        // Row 3.
        let mut first_with_group = None;
        for (host, answer) in answers() {
            if let GroupState::Exists(members) = &answer.state
                && !answer.is_participant
            {
                if self.has_voted || members.directory(self.id).is_some() {
                    return BootstrapVerdict::Follow(host);
                }
                if first_with_group.is_none() {
                    first_with_group = Some(host);
                }
            }
        }
        if let Some(host) = first_with_group {
            return BootstrapVerdict::Wait(FoundingWait::Exists(host));
        }

        // Rows 4 and 5.
        if let Some(why) = answers().find_map(|(host, answer)| self.objection(host, answer)) {
            return BootstrapVerdict::Wait(why);
        }

        // Rows 6 and 7. A *founder* is an initial member.
        if let Some(member) = self.missing_members().next() {
            return BootstrapVerdict::Wait(FoundingWait::MissingFounder(member));
        }
        // This member was last asked before the last participant arrived, and may have gone since.
        if let Some(member) = self.members_that_are(Presence::Unconfirmed).next() {
            return BootstrapVerdict::Wait(FoundingWait::Unanswered(member));
        }
        BootstrapVerdict::Proceed
    }

    /// The other initial members that have not answered yet, or whose last request has failed or
    /// has found no participant.
    pub(super) fn missing_members(&self) -> impl Iterator<Item = NodeId> {
        self.members_that_are(Presence::Absent)
    }

    fn members_that_are(&self, presence: Presence) -> impl Iterator<Item = NodeId> {
        let presence_of = |id| self.answers.get(&id).map_or(Presence::Absent, |it| it.presence);
        self.initial_members.nodes().filter(move |&id| id != self.id && presence_of(id) == presence)
    }

    /// Whether this node must forget all answers and ask anew, to end its wait.
    ///
    /// That is so if an initial member has answered from two directories. The earlier directory may
    /// have voted after the other hosts answered, so the new directory cannot be a participant
    /// among these answers. But answers that show a trace of the group must never be forgotten.
    pub(super) fn waits_for_replaced_member(&self) -> bool {
        let is_replaced = |id| self.answers.get(&id).is_some_and(|it| it.is_replaced);
        let has_trace = |it: &HostAnswer| {
            matches!(it.state, GroupState::Exists(_) | GroupState::Stopped | GroupState::Deleted)
        };
        self.missing_members().any(is_replaced) && !self.answers.values().any(has_trace)
    }

    /// The host whose answer has led to [`BootstrapVerdict::Join`].
    pub(super) fn host_to_join(&self) -> Option<NodeId> {
        let mut answers = self.answers.iter();
        answers.find(|(_, answer)| self.reason_to_join(answer).is_some()).map(|(host, _)| *host)
    }

    /// Rows 1 and 2.
    fn reason_to_join(&self, answer: &HostAnswer) -> Option<Joining> {
        let GroupState::Exists(members) = &answer.state else { return None };
        let named = members.directory(self.id);
        if named.is_some() && named != self.directory {
            return Some(Joining::Replacement);
        }
        let has_changed = members.voters() != self.initial_members.voters() || members.is_joint();
        let has_taken_part = answer.is_participant || self.has_voted;
        // Nothing proves that this directory is the one with which the group began.
        let is_unproven = named.is_none() && !has_taken_part && self.may_be_replacement();
        if has_changed || is_unproven { Some(Joining::NewMember) } else { None }
    }

    /// Rows 4 and 5.
    fn objection(&self, host: NodeId, answer: &HostAnswer) -> Option<FoundingWait> {
        match &answer.state {
            GroupState::Deleted => Some(FoundingWait::Deleted(host)),
            GroupState::Stopped if !answer.is_participant => Some(FoundingWait::Stopped(host)),
            GroupState::Pending => Some(FoundingWait::Unanswered(host)),
            GroupState::Bootstrapping(rivals)
                if rivals.voters() != self.initial_members.voters()
                    && rivals.is_quorum(|id| !self.is_participant(id)) =>
            {
                Some(FoundingWait::OtherFounders(host))
            }
            _ => None,
        }
    }

    fn is_participant(&self, id: NodeId) -> bool {
        id == self.id || self.answers.get(&id).is_some_and(|it| it.is_participant)
    }

    fn may_be_replacement(&self) -> bool {
        // A `witness` has the answering host's own directory, and says whether that host has met
        // this node with another directory.
        let mut witnesses = self.answers.values().filter_map(|it| it.witness);
        self.has_joined || witnesses.any(|it| it.knows_predecessor)
    }
}

#[cfg(test)]
mod tests;
