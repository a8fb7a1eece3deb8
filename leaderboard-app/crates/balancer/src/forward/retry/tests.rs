//! A test for each row of the table, and its promise for any order of events.

use proptest::prelude::*;

use super::AttemptEnd::*;
use super::Cause::{Lasting, Shed, Transient, Unavailable};
use super::Outcome::{NotApplied, Unknown};
use super::RequestKind::{Operation, Read};
use super::RetryStep::*;
use super::*;

const WRITE: RequestKind = RequestKind::Write { sets_since: true };
const WRITE_WITH_OWN_INDEX: RequestKind = RequestKind::Write { sets_since: false };

const FREE: RetryStep = NextNode { is_charged: false };
const CHARGED: RetryStep = NextNode { is_charged: true };

fn state_after(kind: RequestKind, events: &[AttemptEnd]) -> RetryState {
    events.iter().fold(RetryState::new(kind), |state, event| state.next_step(*event).0)
}

/// The step after the last event, and whether the request is in doubt then.
fn after(kind: RequestKind, events: &[AttemptEnd]) -> (RetryStep, bool) {
    let (last, earlier) = events.split_last().unwrap();
    let (state, step) = state_after(kind, earlier).next_step(*last);
    (step, state.is_in_doubt())
}

#[test]
fn undelivered_request_goes_to_next_node_for_free() {
    for kind in [Read, WRITE, Operation] {
        assert_eq!(after(kind, &[NotDelivered]), (FREE, false));
    }
}

#[test]
fn withdrawn_request_is_not_in_doubt_and_gets_another_round() {
    assert_eq!(after(Operation, &[Withdrawn]), (FREE, false));
    let (second_round, _) = state_after(WRITE, &[NotDelivered]).next_round().unwrap();
    assert!(second_round.next_step(Withdrawn).0.next_round().is_some());
}

#[test]
fn diverted_write_is_resent_and_in_doubt_if_the_node_has_seen_it() {
    for was_sent in [false, true] {
        assert_eq!(after(WRITE, &[Diverted { was_sent }]), (Resend, was_sent));
    }
}

#[test]
fn outdated_cluster_gives_another_round_unless_in_doubt() {
    let has_third_round = |first| {
        let (second_round, _) = state_after(WRITE, &[first]).next_round().unwrap();
        let (state, step) = second_round.next_step(OutdatedCluster);
        assert_eq!(step, FREE);
        state.next_round().is_some()
    };
    assert!(has_third_round(Refused(NotApplied, Unavailable)));
    assert!(!has_third_round(NoAnswer));
}

#[test]
fn wrong_cluster_is_refused_unless_in_doubt() {
    assert_eq!(after(WRITE, &[WrongCluster]), (RefuseCluster, false));
    assert_eq!(after(WRITE, &[NoAnswer, WrongCluster]), (FREE, true));
}

#[test]
fn unanswered_request_is_charged_and_a_write_is_in_doubt() {
    assert_eq!(after(WRITE, &[NoAnswer]), (CHARGED, true));
    assert_eq!(after(Read, &[NoAnswer]), (CHARGED, false));
}

#[test]
fn new_leader_is_followed_once() {
    assert_eq!(after(WRITE, &[NewLeader(2)]), (FollowLeader, true));
    assert_eq!(after(WRITE, &[NewLeader(2), NewLeader(2)]), (FREE, true));
    assert_eq!(after(Read, &[NewLeader(2), NewLeader(3)]), (FollowLeader, false));
}

#[test]
fn refusal_during_election_is_retried_for_free() {
    for kind in [Read, WRITE, Operation] {
        assert_eq!(after(kind, &[Refused(NotApplied, Unavailable)]), (FREE, false));
    }
}

#[test]
fn shed_write_goes_to_no_other_node_unless_in_doubt() {
    assert_eq!(after(WRITE, &[Refused(NotApplied, Shed)]), (GiveUp, false));
    assert_eq!(after(WRITE, &[NoAnswer, Refused(NotApplied, Shed)]), (CHARGED, true));
}

#[test]
fn other_refusal_is_charged_and_its_outcome_believed() {
    assert_eq!(after(WRITE, &[Refused(NotApplied, Transient)]), (CHARGED, false));
    assert_eq!(after(WRITE, &[Refused(NotApplied, Lasting)]), (CHARGED, false));
    assert_eq!(after(WRITE, &[Refused(Unknown, Unavailable)]), (CHARGED, true));
}

#[test]
fn expired_index_is_renewed_only_by_its_owner_and_without_doubt() {
    assert_eq!(after(WRITE, &[KeyExpired; 8]), (Renew, false));
    assert_eq!(after(WRITE, &[KeyExpired; 9]), (HandOn, false));
    assert_eq!(after(WRITE_WITH_OWN_INDEX, &[KeyExpired]), (HandOn, false));
    assert_eq!(after(WRITE, &[NoAnswer, KeyExpired]), (HandOnWithoutRenewal, true));
}

#[test]
fn answer_is_handed_on_unless_it_leaves_a_doubt() {
    assert_eq!(after(WRITE, &[Answered { is_final: false }]), (HandOn, false));
    assert_eq!(after(WRITE, &[NoAnswer, Answered { is_final: true }]), (HandOn, true));
    assert_eq!(after(WRITE, &[NoAnswer, Answered { is_final: false }]), (GiveUp, true));
    assert_eq!(after(Read, &[NoAnswer, Answered { is_final: false }]), (HandOn, false));
}

#[test]
fn operation_in_doubt_is_not_sent_again() {
    for event in [NoAnswer, NewLeader(2), Refused(Unknown, Transient)] {
        assert_eq!(after(Operation, &[event]), (GiveUp, true));
    }
}

#[test]
fn rounds_go_on_with_longer_pauses_while_a_cause_may_pass() {
    let pauses = |events: &[AttemptEnd]| {
        let mut state = RetryState::new(Read);
        let pause_after = |event: &AttemptEnd| {
            let (next, pause) = state.next_step(*event).0.next_round()?;
            state = next;
            Some(pause.as_millis())
        };
        events.iter().map_while(pause_after).collect::<Vec<_>>()
    };
    let election = Refused(NotApplied, Unavailable);
    assert_eq!(pauses(&[election; 40])[..5], [25, 50, 100, 200, 200]);
    assert_eq!(pauses(&[Refused(NotApplied, Lasting); 3]), [25]);
    assert_eq!(pauses(&[election, Refused(NotApplied, Transient), NoAnswer, election]), [25, 50]);
}

fn any_event() -> impl Strategy<Value = AttemptEnd> {
    let mut events =
        vec![NotDelivered, OutdatedCluster, WrongCluster, NoAnswer, NewLeader(1), NewLeader(2)];
    events.extend([KeyExpired, Answered { is_final: false }, Answered { is_final: true }]);
    events.extend([Withdrawn, Diverted { was_sent: false }, Diverted { was_sent: true }]);
    for cause in [Unavailable, Transient, Lasting, Shed] {
        events.extend([Refused(NotApplied, cause), Refused(Unknown, cause)]);
    }
    prop::sample::select(events)
}

proptest! {
    #[test]
    fn write_that_may_have_counted_keeps_its_index_and_is_never_denied(
        events in prop::collection::vec(any_event(), 1..12),
    ) {
        let (mut state, mut may_count) = (RetryState::new(WRITE), false);
        for event in events {
            may_count |= matches!(event, NoAnswer | NewLeader(_) | Refused(Unknown, _));
            may_count |= event == Diverted { was_sent: true };
            let (next, step) = state.next_step(event);
            state = next.next_round().map_or(next, |(later, _)| later);
            prop_assert_eq!((state.is_in_doubt(), state.takes_latest_index()), (may_count, !may_count));
            let denies = step == RefuseCluster || step == HandOn && event != Answered { is_final: true };
            prop_assert!(!(may_count && denies), "{step:?} after {event:?}");
        }
    }
}
