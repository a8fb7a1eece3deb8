//! When a leader steps down by itself, and what answers that come too late are worth.

use std::time::Duration;

use raft_core::{Event, RoleKind, Term};
use raft_tests::builders::{at, committed};
use raft_tests::test_node::{ELECTION_TIMEOUT, HEARTBEAT, TestNode};

fn leader_that_lost_quorum() -> TestNode {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    while stand.is_leader() {
        stand.fire_timer();
    }
    stand
}

#[test]
fn postponed_quorum_check_lets_leader_measure_slow_round_trip() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.node.postpone_quorum_check(stand.now.after(Duration::from_millis(1100)));
    stand.advance(HEARTBEAT + 1000);
    stand.receive_ack(2, 1);
    stand.advance(1999);
    assert!(stand.is_leader(), "it waits for two round trips");
    stand.advance(1);
    assert!(!stand.is_leader());
}

/// Perhaps only the links of the former leader are bad.
#[test]
fn late_quorum_lets_other_nodes_campaign_first() {
    let mut stand = leader_that_lost_quorum();
    stand.advance(ELECTION_TIMEOUT - 1);
    stand.receive_ack(2, 1);
    assert!(stand.millis_until_timer() > ELECTION_TIMEOUT * 3 / 2);
}

#[test]
fn late_quorum_does_not_raise_term_of_blocked_node() {
    let mut stand = leader_that_lost_quorum();
    stand.receive_ack(2, 1);
    stand.receive_origin(3, committed(at(9, 1), 0));
    stand.fire_timer();
    assert_eq!(stand.role_and_term(), (RoleKind::PreCandidate, 1));
}

#[test]
fn answers_after_voluntary_step_down_replace_no_pre_vote() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.node.step_down(stand.now);
    stand.receive_ack(2, 1);
    stand.receive_ack(3, 1);
    stand.fire_timer();
    assert_eq!(stand.role_and_term(), (RoleKind::PreCandidate, 1));
}

/// Otherwise strangers could fill the memory.
#[test]
fn late_answer_of_stranger_leaves_no_trace() {
    let mut stand = leader_that_lost_quorum();
    let before = format!("{:?}", stand.node);
    stand.receive_ack(9, 1);
    assert_eq!(format!("{:?}", stand.node), before);
}

#[test]
fn hung_disk_is_overtaken_after_election_timeout_and_named_as_reason() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.stall_disk();
    stand.propose(&["a"]).unwrap();
    stand.receive_all_acks();
    let is_overtaken =
        |ms| stand.node.is_disk_overtaken(stand.now.after(Duration::from_millis(ms)));
    assert_eq!([ELECTION_TIMEOUT - 1, ELECTION_TIMEOUT].map(is_overtaken), [false, true]);
    stand.lead_for(10 * ELECTION_TIMEOUT, &[2, 3]);
    assert!(stand.events.contains(&Event::DiskStalled { term: Term(1) }));
}

#[test]
fn hung_disk_deposes_leader_between_heartbeats() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.advance(1);
    stand.stall_disk();
    stand.propose(&["a"]).unwrap();
    stand.receive_all_acks();
    stand.lead_for(2000, &[2, 3]);
    stand.advance(ELECTION_TIMEOUT);
    assert!(stand.events.contains(&Event::DiskStalled { term: Term(1) }));
}

#[test]
fn transfer_times_out_between_heartbeats() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.advance(1);
    stand.transfer(Some(2)).unwrap();
    stand.advance(ELECTION_TIMEOUT);
    assert_eq!(stand.node.status().transferring_to, None);
}
