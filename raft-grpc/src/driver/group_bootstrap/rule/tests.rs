//! Node 1 bootstraps a group with 2 and 3, and also knows host 4.

use GroupState::{Deleted, Exists, Never, Stopped, Unreachable};

use super::*;
use crate::links::inquiry::Witness;

fn id(number: u64) -> NodeId {
    NodeId::new(number).unwrap()
}

fn members(numbers: &[u64]) -> Membership {
    Membership::new(numbers.iter().copied().map(id)).unwrap()
}

fn directory(number: u128) -> DirectoryId {
    DirectoryId::new(number).unwrap()
}

fn ours() -> GroupState {
    GroupState::Bootstrapping(members(&[1, 2, 3]))
}

#[derive(Clone, Default)]
struct Case {
    has_joined: bool,
    has_voted: bool,
    answers: BTreeMap<NodeId, HostAnswer>,
}

impl Case {
    fn new(states: [GroupState; 3]) -> Self {
        (2..).zip(states).fold(Self::default(), |case, (host, state)| case.then(host, state))
    }

    fn then(self, host: u64, state: GroupState) -> Self {
        self.then_with(host, state, |_| {})
    }

    fn then_with(mut self, host: u64, state: GroupState, change: fn(&mut Witness)) -> Self {
        let directory = directory(host.into());
        let mut witness = Witness { directory, knows_predecessor: false };
        change(&mut witness);
        let witness = (state != Unreachable).then_some(witness);
        let answer = self.answers.remove(&id(host)).unwrap_or_default();
        self.answers.insert(id(host), answer.updated(state, witness, &members(&[1, 2, 3])));
        self
    }

    fn view<'a>(&'a self, initial_members: &'a Membership) -> BootstrapView<'a> {
        let Self { has_joined, has_voted, ref answers } = *self;
        let directory = Some(directory(1));
        BootstrapView { id: id(1), directory, has_joined, has_voted, initial_members, answers }
    }

    fn verdict(&self) -> BootstrapVerdict {
        self.view(&members(&[1, 2, 3])).verdict()
    }

    fn asks_again(&self) -> bool {
        self.view(&members(&[1, 2, 3])).waits_for_replaced_member()
    }
}

fn waits(why: fn(NodeId) -> FoundingWait, host: u64) -> BootstrapVerdict {
    BootstrapVerdict::Wait(why(id(host)))
}

#[test]
fn bootstrap_needs_all_initial_members_and_no_other_host() {
    assert_eq!(Case::new([ours(), ours(), Unreachable]).verdict(), BootstrapVerdict::Proceed);
    let majority = Case::new([ours(), Unreachable, Never]);
    assert_eq!(majority.verdict(), waits(FoundingWait::MissingFounder, 3));
    assert_eq!(Case::new([Never, Never, Never]).verdict(), waits(FoundingWait::MissingFounder, 2));
}

#[test]
fn replaced_member_needs_new_inquiry_unless_group_has_left_a_trace() {
    let replaced = Case::new([ours(), ours(), Never]);
    let replaced = replaced.then_with(2, ours(), |it| it.directory = directory(9));
    assert_eq!(replaced.verdict(), waits(FoundingWait::MissingFounder, 2));
    assert!(replaced.asks_again());
    let elected = replaced.then(3, Exists(members(&[1, 2, 3])));
    assert!(!elected.asks_again());
}

#[test]
fn any_host_that_had_the_group_blocks_bootstrap_for_good() {
    let case = |state| Case::new([ours(), ours(), state]).then(4, Unreachable);
    let wiped = case(Stopped).then_with(4, Never, |it| it.directory = directory(9));
    assert_eq!(wiped.verdict(), waits(FoundingWait::Stopped, 4));
    assert_eq!(
        case(Stopped).then(4, Never).verdict(),
        BootstrapVerdict::Proceed,
        "it waits to be added"
    );
    assert_eq!(case(Deleted).then(4, Never).verdict(), waits(FoundingWait::Deleted, 4));
    let moved = case(Exists(members(&[4, 5, 6]))).then(4, Stopped);
    assert_eq!(moved.verdict(), BootstrapVerdict::Join(Joining::NewMember));
}

#[test]
fn rival_initial_members_block_unless_they_lack_a_majority() {
    let case = |rivals| Case::new([ours(), ours(), GroupState::Bootstrapping(members(rivals))]);
    assert_eq!(case(&[1, 4, 5]).verdict(), waits(FoundingWait::OtherFounders, 4));
    assert_eq!(case(&[1, 2, 4]).verdict(), BootstrapVerdict::Proceed);
}

#[test]
fn late_member_keeps_its_vote_only_if_no_other_directory_had_it() {
    let exists = |named: Option<u128>| {
        Exists(members(&[1, 2, 3]).named(None, named.map(|it| (id(1), directory(it)))))
    };
    let late = |has_joined, named| Case { has_joined, ..Case::new([exists(named), Never, Never]) };
    assert_eq!(late(false, None).verdict(), waits(FoundingWait::Exists, 2));
    assert_eq!(late(true, Some(1)).verdict(), BootstrapVerdict::Follow(id(2)));
    assert_eq!(late(true, None).verdict(), BootstrapVerdict::Join(Joining::NewMember));
    assert_eq!(
        Case { has_voted: true, ..late(true, None) }.verdict(),
        BootstrapVerdict::Follow(id(2))
    );
    assert_eq!(late(false, Some(9)).verdict(), BootstrapVerdict::Join(Joining::Replacement));
}

/// The first leader may lose its role before its first entry has left it.
#[test]
fn participant_with_entries_does_not_block_another_election() {
    let case = Case::new([ours(), ours(), Never]).then(2, Exists(members(&[1, 2, 3])));
    assert_eq!(case.verdict(), BootstrapVerdict::Proceed);
}

#[test]
fn participant_that_is_gone_blocks_bootstrap_until_it_returns() {
    for gone in [Unreachable, Stopped, Never] {
        let case = Case::new([ours(), ours(), Never]).then(2, gone);
        assert_eq!(case.verdict(), waits(FoundingWait::MissingFounder, 2));
        assert_eq!(case.then(2, ours()).verdict(), BootstrapVerdict::Proceed);
    }
}
