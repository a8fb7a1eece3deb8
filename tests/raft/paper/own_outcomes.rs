//! What a node tells its caller: the outcomes of proposals and of membership changes, and events.

use raft_core::{ChangeOutcome, Event, Fate, LogIndex, Term};
use raft_tests::builders::{
    append, at, entries, heartbeat, n, snapshot, vote_request, voters, with_learners,
};
use raft_tests::test_node::TestNode;

use crate::s7_install::fetch_snapshot;

fn outcomes(stand: &TestNode) -> Vec<String> {
    stand.proposals.iter().map(|it| format!("{} to {} {:?}", it.first, it.last, it.fate)).collect()
}

/// Node 1 has proposed so many commands in term 1, and the leader of term 2 has truncated them. It
/// leads again, and has proposed `4@3`. It knows none of the outcomes.
fn reelected_leader(truncated: usize) -> TestNode {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.propose(&vec!["old"; truncated]).expect("it leads");
    stand.receive(2, 2, append(at(1, 1), entries(2, &[2]), 1));
    stand.win_election();
    assert_eq!(stand.propose(&["new"]).expect("it leads").first, at(4, 3));
    stand
}

#[test]
fn adjacent_proposals_of_two_terms_have_separate_outcomes() {
    let mut stand = reelected_leader(2);
    stand.receive_all_acks();
    assert_eq!(outcomes(&stand), ["2@1 to 3@1 Superseded", "4@3 to 4@3 Committed"]);
}

/// The client of a superseded proposal retries it, so the command could be applied twice.
#[test]
fn proposal_that_snapshot_may_contain_is_never_superseded() {
    for truncated in 1..8 {
        for end in 5..9 {
            let mut stand = reelected_leader(truncated);
            fetch_snapshot(&mut stand, 2, 4, &snapshot(at(end, 4), 10, voters(&[1, 2, 3])));
            let outcomes = outcomes(&stand);
            assert_eq!(outcomes.last().unwrap(), "4@3 to 4@3 Unknown", "{outcomes:?}");
        }
    }
}

#[test]
fn empty_proposal_has_no_outcome() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.propose(&[]).unwrap();
    stand.receive(2, 2, append(at(1, 1), entries(2, &[2]), 2));
    assert_eq!(stand.proposals, []);
}

#[test]
fn proposal_outcome_covers_no_configuration() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.propose(&["a"]).unwrap();
    stand.change_members(&with_learners(&[1, 2, 3], &[4])).unwrap();
    stand.propose(&["b"]).unwrap();
    stand.receive_all_acks();
    assert_eq!(outcomes(&stand), ["2@1 to 2@1 Committed", "4@1 to 4@1 Committed"]);
}

#[test]
fn change_has_no_outcome_while_only_earlier_entries_commit() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.propose(&["a"]).unwrap();
    let change = stand.change_members(&with_learners(&[1, 2, 3], &[4])).unwrap();
    stand.receive_ack(2, 2);
    assert_eq!(stand.changes, []);
    stand.receive_ack(2, 3);
    assert_eq!(stand.changes, [ChangeOutcome { change, fate: Fate::Committed }]);
}

#[test]
fn votes_refusals_and_commits_are_events() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.become_candidate();
    stand.receive(2, 2, vote_request(at(1, 1)));
    stand.receive(2, 2, heartbeat(at(1, 1), 0));
    stand.receive(2, 2, append(at(0, 0), entries(1, &[1, 2]), 2));
    stand.events.retain(|event| !matches!(event, Event::Role { .. }));
    let expected = [
        Event::Voted { term: Term(1), candidate: n(1) },
        Event::Voted { term: Term(2), candidate: n(2) },
        Event::AppendRefused { prev: at(1, 1), hint: at(0, 0) },
        Event::Committed { index: LogIndex(2) },
    ];
    assert_eq!(stand.events, expected);
}

/// A cluster without writes would never reach its index.
#[test]
fn proposal_behind_commit_of_later_term_is_superseded_at_once() {
    let mut stand = TestNode::newly_elected(&[1, 2, 3]);
    stand.propose(&["a"]).unwrap();
    stand.receive(2, 2, append(at(0, 0), entries(1, &[2]), 1));
    assert_eq!(outcomes(&stand), ["2@1 to 2@1 Superseded"]);
}
