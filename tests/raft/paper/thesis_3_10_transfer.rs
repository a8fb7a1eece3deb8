//! Thesis §3.10: leadership transfer.

use raft_core::{
    BallotKind, Config, Consistency, Event, Ignored, Message, ProposeRefusal, Restored, RoleKind,
    TransferRefusal,
};
use raft_tests::builders::{
    at, heartbeat, joint_membership, n, transfer_vote_request, voters, with_learners,
};
use raft_tests::cluster::Cluster;
use raft_tests::test_node::{ELECTION_TIMEOUT, HEARTBEAT, TestNode};

/// Node 1 leads three voters. All of them have the whole log.
fn leader() -> TestNode {
    TestNode::leader(&[1, 2, 3])
}

fn follower() -> TestNode {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.receive(2, 1, heartbeat(at(0, 0), 0));
    stand.clear_output();
    stand
}

/// §3.10, step 1: during a transfer the leader accepts no commands and no membership changes.
#[test]
fn commands_are_rejected_during_transfer() {
    let mut stand = leader();
    assert_eq!(stand.transfer(Some(2)), Ok(2));
    assert_eq!(stand.propose(&["a"]), Err(ProposeRefusal::Transferring { to: n(2) }));
    let change = stand.change_members(&voters(&[1, 2]));
    assert_eq!(change, Err(raft_core::ChangeRefusal::Transferring { to: n(2) }));
    assert_eq!(stand.log(), "1@1");
    assert_eq!(stand.transfer(Some(3)), Err(TransferRefusal::InFlight { to: n(2) }));
}

/// §3.10, steps 2 and 3: the target gets missing entries as usual. The leader asks it to campaign
/// only when the whole log is on its disk.
#[test]
fn timeout_now_waits_for_target_to_catch_up() {
    let mut stand = leader();
    stand.propose(&["a", "b"]).unwrap();
    stand.clear_output();
    stand.transfer(Some(2)).unwrap();
    stand.receive_ack(3, 3);
    stand.receive_ack(2, 2);
    assert!(!stand.take_sent().iter().any(|words| words.contains("TimeoutNow")));
    stand.receive_ack(2, 3);
    assert!(stand.take_sent_to(2).contains(&"TimeoutNow".to_string()));
}

/// A target that has the whole log is asked at once.
#[test]
fn up_to_date_target_gets_timeout_now_immediately() {
    let mut stand = leader();
    stand.transfer(Some(3)).unwrap();
    assert_eq!(stand.take_sent(), ["n1@1 → n3 TimeoutNow"]);
}

/// §3.10, step 3: the target campaigns at once in a new term, without waiting for its timer and
/// without pre-votes.
#[test]
fn transfer_target_campaigns_immediately() {
    let mut stand = follower();
    stand.receive(2, 1, Message::TimeoutNow);
    assert_eq!(stand.role_and_term(), (RoleKind::Candidate, 2));
    assert_eq!(stand.voted_for(), Some(1));
    assert_eq!(stand.take_vote_requests(), [(BallotKind::Transfer, 2), (BallotKind::Transfer, 3)]);
    stand.receive_vote(3, true);
    assert_eq!(stand.role_and_term(), (RoleKind::Leader, 2));
}

/// §3.10 with §4.2.3: voters that hear from the leader, and the leader itself, still vote for the
/// target, because its request contains the leader's consent.
#[test]
fn transfer_vote_is_granted_despite_live_leader() {
    let mut voter = follower();
    voter.receive(3, 2, transfer_vote_request(at(0, 0)));
    assert_eq!(voter.take_sent(), ["n1@2 → n3 TransferVoteReply granted"]);
    let mut old = leader();
    old.transfer(Some(2)).unwrap();
    old.clear_output();
    old.receive(2, 2, transfer_vote_request(at(1, 1)));
    assert_eq!((old.role_and_term(), old.voted_for()), ((RoleKind::Follower, 2), Some(2)));
}

/// §3.10: consent replaces no other rule: a server votes once in each term, and only for an
/// up-to-date log.
#[test]
fn transfer_vote_follows_normal_voting_rules() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 1, &[1, 1]);
    stand.receive(3, 2, transfer_vote_request(at(1, 1)));
    assert_eq!((stand.term(), stand.voted_for()), (2, None));
    stand.receive(2, 2, transfer_vote_request(at(2, 1)));
    stand.receive(3, 2, transfer_vote_request(at(3, 1)));
    assert_eq!(stand.voted_for(), Some(2));
}

/// §3.10: if the target does not take over in about an election timeout, the leader cancels the
/// transfer and accepts commands again.
#[test]
fn failed_transfer_times_out() {
    let mut stand = leader();
    stand.transfer(Some(2)).unwrap();
    let mut waited = 0;
    while stand.propose(&["a"]).is_err() {
        stand.advance(10);
        waited += 10;
        stand.receive_ack(2, 1);
        stand.receive_ack(3, 1);
        assert!(waited <= ELECTION_TIMEOUT + 10);
    }
    assert!(waited >= ELECTION_TIMEOUT);
    assert!(stand.is_leader());
    assert!(stand.events.contains(&Event::TransferFailed { to: n(2) }));
    assert_eq!(stand.transfer(Some(3)), Ok(3), "and may try another one");
}

/// §3.10: the leader repeats TimeoutNow, because it may be lost.
#[test]
fn lost_timeout_now_is_resent() {
    let mut stand = leader();
    stand.transfer(Some(2)).unwrap();
    stand.clear_output();
    for _ in 0..3 {
        stand.advance(HEARTBEAT);
        assert!(stand.take_sent_to(2).contains(&"TimeoutNow".to_string()));
        stand.receive_all_acks();
    }
}

/// §3.10: a late TimeoutNow, or one from a node that does not lead, has no effect.
#[test]
fn stale_or_non_leader_timeout_now_is_ignored() {
    let mut stand = follower();
    stand.receive(3, 1, Message::TimeoutNow);
    assert!(stand.has_ignored_input(Ignored::SecondLeader));
    stand.receive(2, 0, Message::TimeoutNow);
    assert!(stand.has_ignored_input(Ignored::StaleTerm));
    assert_eq!(stand.role_and_term(), (RoleKind::Follower, 1));
    let mut leads = leader();
    leads.receive(2, 1, Message::TimeoutNow);
    assert!(leads.has_ignored_input(Ignored::StaleReply));
    assert!(leads.is_leader());
}

/// §3.10: only a voter that answers can take over, and a learner ignores TimeoutNow.
#[test]
fn transfer_target_must_be_responsive_voter() {
    let members = with_learners(&[1, 2, 3], &[4]);
    let mut stand = TestNode::leader_with_config(Config::new(n(1), 1), members.clone());
    assert_eq!(stand.transfer(Some(4)), Err(TransferRefusal::NotAVoter));
    assert_eq!(stand.transfer(Some(9)), Err(TransferRefusal::NotAVoter));
    assert_eq!(stand.transfer(Some(1)), Err(TransferRefusal::AlreadyLeads));
    for _ in 0..6 {
        stand.advance(HEARTBEAT);
        stand.receive_ack(3, 1);
    }
    assert_eq!(stand.transfer(Some(2)), Err(TransferRefusal::NotAlive));
    let mut follower = follower();
    assert_eq!(follower.transfer(None), Err(TransferRefusal::NotLeader { hint: Some(n(2)) }));
    let mut learner = TestNode::start(Config::new(n(4), 1), Restored::empty(members));
    learner.receive(1, 1, heartbeat(at(0, 0), 0));
    learner.receive(1, 1, Message::TimeoutNow);
    assert!(learner.has_ignored_input(Ignored::CannotLead));
    assert_eq!(learner.role_and_term(), (RoleKind::Follower, 1));
}

/// In a joint phase (§6) the target must be in the new configuration, or it would have to step down
/// at once.
#[test]
fn transfer_target_must_be_in_new_configuration() {
    let config = Config::new(n(1), 1);
    let mut stand = TestNode::leader_with_config(config, with_learners(&[1, 2, 3], &[4]));
    stand.change_members(&voters(&[1, 2, 4])).unwrap();
    stand.receive_ack(3, 2);
    assert_eq!(stand.members(), joint_membership(&[1, 2, 4], &[1, 2, 3]).to_string());
    assert_eq!(stand.transfer(Some(3)), Err(TransferRefusal::NotAlive));
    assert_eq!(stand.transfer(None), Ok(2));
}

/// Without a given target, the leader chooses the voter with most of the log.
#[test]
fn default_transfer_target_has_longest_log() {
    let mut stand = leader();
    stand.propose(&["a", "b"]).unwrap();
    stand.receive_ack(2, 2);
    stand.receive_ack(3, 3);
    assert_eq!(stand.transfer(None), Ok(3));
}

/// §6.4.1 with §3.10: a leader that consents to an election gives up its lease for the rest of its
/// term.
#[test]
fn transfer_revokes_leader_lease() {
    let mut config = Config::new(n(1), 1);
    config.lease_clock_drift_ppm = Some(0);
    let mut stand = TestNode::leader_with_config(config, voters(&[1, 2, 3]));
    stand.read(Consistency::Lease).unwrap();
    assert_eq!(stand.reads.len(), 1, "the lease holds");
    stand.transfer(Some(2)).unwrap();
    for _ in 0..8 {
        stand.advance(HEARTBEAT);
        stand.receive_all_acks();
    }
    assert_eq!(stand.node.status().transferring_to, None);
    stand.reads.clear();
    stand.read(Consistency::Lease).unwrap();
    assert_eq!(stand.reads, [], "it asks a majority, although the transfer is over");
    stand.receive_all_acks();
    assert_eq!(stand.reads.len(), 1);
}

/// §3.10, the whole process: no entry is lost, and no election timeout passes.
#[test]
fn transfer_completes_without_election_timeout() {
    let mut room = Cluster::new(3);
    room.elect(1);
    room.node(1).propose(&["a"]).unwrap();
    room.node(1).transfer(Some(3)).unwrap();
    room.deliver_all();
    assert_eq!(room.leaders(), [(2, 3)]);
    assert_eq!(room.node(3).log(), "1@1 2@1=a 3@2");
    assert_eq!(room.node(3).propose(&["b"]).map(|run| run.first), Ok(at(4, 2)));
    room.deliver_all();
    assert_eq!(room.node(1).take_applied(), "1@1 2@1=a 3@2 4@2=b");
}

#[test]
fn preferred_successor_is_chosen_unless_it_lacks_commits() {
    for (acknowledging, successor) in [(&[2][..], 3), (&[2, 4], 2)] {
        let mut stand = TestNode::leader(&[1, 2, 3, 4, 5]);
        stand.propose(&["a"]).unwrap();
        stand.lead_for(HEARTBEAT, acknowledging);
        for (peer, preference) in [(2, 0), (3, 1), (4, 0)] {
            stand.node.note_preference(n(peer), preference);
        }
        assert_eq!(stand.transfer(None), Ok(successor));
    }
}

#[test]
fn target_that_is_silent_at_time_of_request_is_refused() {
    let mut stand = leader();
    stand.pause(10 * ELECTION_TIMEOUT);
    assert_eq!(stand.transfer(Some(2)), Err(TransferRefusal::NotAlive));
}

#[test]
fn step_down_ends_transfer_and_leaves_others_an_election_timeout() {
    let mut stand = leader();
    stand.transfer(Some(2)).unwrap();
    stand.pause(ELECTION_TIMEOUT);
    stand.node.step_down(stand.now);
    stand.poll_until_idle();
    assert_eq!(stand.role_and_term(), (RoleKind::Follower, 1));
    assert!(stand.events.contains(&Event::TransferFailed { to: n(2) }));
    assert!(stand.millis_until_timer() >= ELECTION_TIMEOUT);
}
