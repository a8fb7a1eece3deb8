//! Node 1 founds a group with 2 and 3, and also knows host 4.

use GroupState::{Deleted, Exists, Never, Outdated, Stopped, Unreachable};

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
    GroupState::Founding(members(&[1, 2, 3]))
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
        let mut witness =
            Witness { directory, may_be_replacement: false, knows_predecessor: false };
        change(&mut witness);
        let witness = Some(witness).filter(|_| !matches!(state, Unreachable | Outdated));
        let answer = self.answers.remove(&id(host)).unwrap_or_default();
        self.answers.insert(id(host), answer.updated(state, witness, &members(&[1, 2, 3])));
        self
    }

    /// Before and after the timeout.
    fn verdicts(&self) -> [FoundingVerdict; 2] {
        let Self { has_joined, has_voted, ref answers } = *self;
        let (directory, founders) = (Some(directory(1)), &members(&[1, 2, 3]));
        let founding = Founding { id: id(1), directory, has_joined, has_voted, founders, answers };
        [false, true].map(|has_timed_out| founding.verdict(has_timed_out))
    }
}

fn waits(why: fn(NodeId) -> FoundingWait, host: u64) -> [FoundingVerdict; 2] {
    [FoundingVerdict::Wait(why(id(host))); 2]
}

#[test]
fn founding_needs_all_founders_or_timeout() {
    assert_eq!(Case::new([ours(), ours(), Unreachable]).verdicts(), [FoundingVerdict::Found; 2]);
    let missing = FoundingVerdict::Wait(FoundingWait::MissingFounder(id(3)));
    assert_eq!(
        Case::new([ours(), Unreachable, Never]).verdicts(),
        [missing, FoundingVerdict::Found]
    );
    assert_eq!(Case::new([Never, Never, Never]).verdicts(), waits(FoundingWait::MissingFounder, 2));
}

#[test]
fn majority_with_possible_replacement_never_founds() {
    let majority = Case::new([ours(), Unreachable, Never]);
    for case in [
        Case { has_joined: true, ..majority.clone() },
        majority.clone().then_with(2, ours(), |it| it.may_be_replacement = true).then(2, ours()),
        majority.clone().then_with(4, Never, |it| it.knows_predecessor = true).then(4, Never),
    ] {
        assert_eq!(case.verdicts(), waits(FoundingWait::MissingFounder, 3));
    }
    let replaced = majority.then_with(2, ours(), |it| it.directory = directory(9));
    assert_eq!(replaced.verdicts(), waits(FoundingWait::MissingFounder, 2));
}

#[test]
fn any_host_that_had_the_group_blocks_founding_for_good() {
    let case = |state| Case::new([ours(), ours(), state]).then(4, Unreachable);
    let wiped = case(Stopped).then_with(4, Never, |it| it.directory = directory(9));
    assert_eq!(wiped.verdicts(), waits(FoundingWait::Stopped, 4));
    assert_eq!(
        case(Stopped).then(4, Never).verdicts(),
        [FoundingVerdict::Found; 2],
        "it waits to be added"
    );
    assert_eq!(case(Deleted).then(4, Never).verdicts(), waits(FoundingWait::Deleted, 4));
    assert_eq!(case(Outdated).verdicts(), waits(FoundingWait::Outdated, 4));
    assert_eq!(case(Outdated).then(4, Never).verdicts(), [FoundingVerdict::Found; 2]);
    let moved = case(Exists(members(&[4, 5, 6]))).then(4, Stopped);
    assert_eq!(moved.verdicts(), [FoundingVerdict::Join(Joining::NewMember); 2]);
}

#[test]
fn rival_founders_block_unless_they_lack_a_majority() {
    let case = |rivals| Case::new([ours(), ours(), GroupState::Founding(members(rivals))]);
    assert_eq!(case(&[1, 4, 5]).verdicts(), waits(FoundingWait::OtherFounders, 4));
    assert_eq!(case(&[1, 2, 4]).verdicts(), [FoundingVerdict::Found; 2]);
}

#[test]
fn late_founder_keeps_its_vote_only_if_no_other_directory_had_it() {
    let exists = |named: Option<u128>| {
        Exists(members(&[1, 2, 3]).named(None, named.map(|it| (id(1), directory(it)))))
    };
    let late = |has_joined, named| Case { has_joined, ..Case::new([exists(named), Never, Never]) };
    assert_eq!(late(false, None).verdicts(), waits(FoundingWait::Exists, 2));
    assert_eq!(late(true, Some(1)).verdicts(), [FoundingVerdict::Follow(id(2)); 2]);
    assert_eq!(late(true, None).verdicts(), [FoundingVerdict::Join(Joining::NewMember); 2]);
    assert_eq!(
        Case { has_voted: true, ..late(true, None) }.verdicts(),
        [FoundingVerdict::Follow(id(2)); 2]
    );
    assert_eq!(late(false, Some(9)).verdicts(), [FoundingVerdict::Join(Joining::Replacement); 2]);
}

/// The first leader may die before its first entry has left it.
#[test]
fn cofounder_with_entries_does_not_block_another_election() {
    let case = Case::new([ours(), ours(), Never]).then(2, Exists(members(&[1, 2, 3])));
    assert_eq!(case.then(2, Unreachable).verdicts(), [FoundingVerdict::Found; 2]);
}
