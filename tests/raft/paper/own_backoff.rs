//! Which delays a node measures, and which waits they lengthen. `own_slowness` has whole clusters.

use std::time::Duration;

use raft_core::{Message, RoleKind};
use raft_tests::builders::{
    append, at, entries, heartbeat, pre_vote_request, transfer_vote_request, vote_request,
};
use raft_tests::test_node::{ELECTION_TIMEOUT, TestNode};

use crate::s7_snapshots::follower;

/// A latency of several election timeouts.
const SLOW: u64 = 1000;

/// Starts a pre-vote, which node 3 refuses late.
fn with_slow_voter(mut stand: TestNode) -> TestNode {
    stand.fire_timer();
    stand.pause(SLOW);
    stand.receive_vote(3, false);
    assert_eq!(stand.node.election_latency(), Duration::from_millis(SLOW));
    stand
}

fn slow_pre_candidate() -> TestNode {
    with_slow_voter(TestNode::new(&[1, 2, 3]))
}

#[test]
fn late_pre_vote_counts_unless_node_has_followed_since() {
    for (term, role) in [(0, RoleKind::Candidate), (1, RoleKind::PreCandidate)] {
        let mut stand = slow_pre_candidate();
        let ballot = stand.ballot();
        stand.receive(3, term, pre_vote_request(at(0, 0)));
        stand.fire_timer();
        stand.receive(2, term, Message::RequestVoteReply { ballot, granted: true });
        assert_eq!(stand.role_and_term().0, role);
    }
}

#[test]
fn latency_lengthens_wait_for_candidate_but_not_between_pre_votes() {
    let mut stand = slow_pre_candidate();
    stand.receive(2, 1, vote_request(at(0, 0)));
    assert!(stand.millis_until_timer() >= 4 * SLOW);
    stand.fire_timer();
    assert!(stand.millis_until_timer() < 2 * ELECTION_TIMEOUT);
}

#[test]
fn refused_candidate_does_not_delay_pre_candidate() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.receive(2, 1, vote_request(at(0, 0)));
    let mut stand = with_slow_voter(stand);
    let deadline = stand.node.deadline();
    stand.receive(3, 1, vote_request(at(0, 0)));
    assert_eq!(stand.node.deadline(), deadline);
}

#[test]
fn election_latency_is_dropped_when_leader_is_known() {
    let mut stands = [slow_pre_candidate(), slow_pre_candidate()];
    stands[0].receive(2, 1, heartbeat(at(0, 0), 0));
    stands[1].win_election();
    assert_eq!(stands.map(|it| it.node.election_latency()), [Duration::ZERO; 2]);
}

#[test]
fn election_latency_counts_answers_of_voters_only() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.become_candidate();
    stand.pause(SLOW);
    for (from, latency) in [(4, 0), (3, SLOW)] {
        stand.receive_vote(from, false);
        assert_eq!(stand.node.election_latency(), Duration::from_millis(latency));
    }
}

#[test]
fn node_in_long_partition_forgets_its_first_ballots() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.fire_timer();
    let ballot = stand.ballot();
    stand.advance(100 * ELECTION_TIMEOUT);
    stand.receive(2, 0, Message::RequestVoteReply { ballot, granted: false });
    assert_eq!(stand.node.election_latency(), Duration::ZERO);
}

#[test]
fn election_latency_counts_no_sync_of_entries_or_under_leader() {
    let mut follower = TestNode::new(&[1, 2, 3]);
    follower.stall_disk();
    follower.receive(2, 1, heartbeat(at(0, 0), 0));
    let mut former_leader = TestNode::leader(&[1, 2, 3]);
    former_leader.stall_disk();
    former_leader.propose(&["a"]).unwrap();
    former_leader.node.step_down(former_leader.now);
    for mut stand in [follower, former_leader] {
        stand.pause(SLOW);
        stand.sync_oldest_write();
        assert_eq!(stand.node.election_latency(), Duration::ZERO);
    }
}

#[test]
fn election_gets_its_whole_time_after_own_vote_is_durable() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.stall_disk();
    stand.become_candidate();
    stand.pause(SLOW);
    stand.sync_oldest_write();
    assert!(stand.millis_until_timer() >= 2 * SLOW);
}

/// §5.2: without jitter, a split vote would repeat.
#[test]
fn election_shortly_before_timeout_draws_new_jitter() {
    let mut stand = follower(&[]);
    stand.pause(stand.millis_until_timer());
    stand.receive(2, 3, Message::TimeoutNow);
    assert!(stand.millis_until_timer() > ELECTION_TIMEOUT);
}

#[test]
fn commit_latency_excludes_time_without_leader() {
    let mut stand = follower(&[]);
    stand.receive(2, 3, append(at(0, 0), entries(1, &[3]), 0));
    stand.receive(3, 4, transfer_vote_request(at(1, 3)));
    stand.pause(SLOW);
    stand.receive(3, 4, append(at(1, 3), entries(2, &[4]), 2));
    assert_eq!(stand.node.commit_latency(), Duration::ZERO);
}

#[test]
fn commit_latency_excludes_entries_that_arrive_committed() {
    let mut stand = follower(&[]);
    stand.receive(2, 3, append(at(0, 0), entries(1, &[3]), 1));
    stand.pause(SLOW);
    stand.receive(2, 3, append(at(1, 3), entries(2, &[3]), 2));
    assert_eq!(stand.node.commit_latency(), Duration::ZERO);
}

#[test]
fn campaign_waits_for_last_time_that_caller_has_set() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    let [early, late] = [10, 20].map(|seconds| stand.now.after(Duration::from_secs(seconds)));
    stand.node.campaign_from(late);
    assert_eq!(stand.node.deadline(), late);
    stand.node.campaign_from(early);
    assert_eq!(stand.node.deadline(), early);
}

/// No pre-vote has measured anything then.
#[test]
fn election_after_transfer_gets_two_commit_latencies() {
    let mut stand = follower(&[]);
    stand.receive(2, 3, append(at(0, 0), entries(1, &[3]), 0));
    stand.pause(SLOW);
    stand.receive(2, 3, heartbeat(at(1, 3), 1));
    stand.receive(2, 3, Message::TimeoutNow);
    assert!(stand.millis_until_timer() >= 2 * SLOW);
}

#[test]
fn commit_latency_is_reset_only_below_sixteenth() {
    for (quick, is_reset) in [(49, true), (50, false)] {
        let mut stand = TestNode::leader(&[1, 2, 3]);
        for took in [800, quick] {
            stand.propose(&["a"]).unwrap();
            stand.pause(took);
            stand.receive_all_acks();
        }
        assert_eq!(stand.node.commit_latency() == Duration::from_millis(quick), is_reset);
    }
}
