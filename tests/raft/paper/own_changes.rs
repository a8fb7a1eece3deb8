//! A membership change begins only if a majority of its voters can take part at once.

use raft_core::{ChangeRefusal, Consistency, ENTRY_OVERHEAD_BYTES, LogIndex};
use raft_tests::builders::{append_accepted, n, voters, with_learners};
use raft_tests::test_node::{ELECTION_TIMEOUT, HEARTBEAT, TestNode};

use crate::s7_snapshots::config;

/// Node 1 is the only voter, and its learner has the first entry. The window holds two empty entries.
fn leader() -> TestNode {
    let mut config = config();
    config.append_bytes_max = 2 * ENTRY_OVERHEAD_BYTES;
    config.inflight_bytes_max = config.append_bytes_max;
    TestNode::leader_with_config(config, with_learners(&[1], &[2]))
}

#[track_caller]
fn assert_promotion_waits_for_ack(stand: &mut TestNode, index: u64) {
    let refusal = ChangeRefusal::WouldLoseQuorum { ready: 1, needed: 2 };
    assert_eq!(stand.change_members(&voters(&[1, 2])), Err(refusal));
    stand.receive_ack(2, index);
    assert!(stand.change_members(&voters(&[1, 2])).is_ok());
}

#[test]
fn learner_that_lacks_more_than_window_is_not_ready() {
    let mut stand = leader();
    stand.propose(&[""; 3]).unwrap();
    assert_promotion_waits_for_ack(&mut stand, 2);
}

#[test]
fn learner_that_needs_snapshot_is_not_ready() {
    let mut stand = leader();
    stand.propose(&[""]).unwrap();
    stand.take_snapshot(2, b"state");
    assert_promotion_waits_for_ack(&mut stand, 2);
}

#[test]
fn learner_that_lacks_current_configuration_is_not_ready() {
    let mut stand = leader();
    stand.change_members(&with_learners(&[1], &[2, 3])).unwrap();
    assert_promotion_waits_for_ack(&mut stand, 2);
}

#[test]
fn learner_that_is_silent_at_time_of_request_is_not_ready() {
    let mut stand = leader();
    stand.pause(10 * ELECTION_TIMEOUT);
    assert_promotion_waits_for_ack(&mut stand, 1);
}

#[test]
fn leader_whose_removal_has_just_committed_begins_no_change() {
    let mut stand = TestNode::leader(&[1, 2]);
    stand.change_members(&voters(&[2])).unwrap();
    stand.receive_without_poll(2, 1, append_accepted(2, 2, stand.round));
    let refusal = ChangeRefusal::NotLeader { hint: None };
    assert_eq!(stand.change_members(&voters(&[1, 2])), Err(refusal));
}

#[test]
fn removed_member_is_dropped_in_time_despite_later_change() {
    let mut stand = leader();
    stand.change_members(&voters(&[1])).unwrap();
    stand.advance(ELECTION_TIMEOUT - HEARTBEAT);
    stand.change_members(&with_learners(&[1], &[3])).unwrap();
    stand.advance(2 * HEARTBEAT);
    assert!(stand.node.status().peers.iter().all(|peer| peer.id != n(2)));
}

#[test]
fn read_that_waits_for_removed_voter_is_served() {
    let mut stand = TestNode::leader(&[1, 2]);
    stand.read(Consistency::Linearizable).unwrap();
    stand.change_members(&voters(&[1])).unwrap();
    assert_eq!(stand.reads[0].index, Ok(LogIndex(1)));
}
