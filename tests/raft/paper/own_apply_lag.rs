//! A node whose state machine lags behind the log does not lead while another can.

use raft_core::{Config, ENTRY_OVERHEAD_BYTES, Input, LogIndex, Message, Promotion, RoleKind};
use raft_tests::builders::{
    applied_up_to, at, heartbeat, n, pre_vote_request, voters, with_learners,
};
use raft_tests::test_node::{ELECTION_TIMEOUT, HEARTBEAT, TestNode};

/// A state machine may lack two empty entries, and still count as loaded.
fn config() -> Config {
    let mut config = Config::new(n(1), 1);
    config.append_bytes_max = 2 * ENTRY_OVERHEAD_BYTES;
    config.inflight_bytes_max = config.append_bytes_max;
    config
}

/// Node 1 with five entries, and a state machine that applies nothing.
fn loading_node() -> TestNode {
    let mut stand = TestNode::start(config(), TestNode::with_log(&[1, 2, 3], 1, &[1; 5]).disk);
    stand.lazy = true;
    stand
}

/// Its leader has been silent for an election timeout.
fn follower_that_gave_way() -> TestNode {
    let mut stand = loading_node();
    stand.receive(2, 1, heartbeat(at(5, 1), 5));
    stand.fire_timer();
    assert_eq!(stand.role_and_term().0, RoleKind::Follower);
    stand
}

fn loading_leader() -> TestNode {
    let mut stand = loading_node();
    stand.win_election();
    stand.receive_all_acks();
    stand
}

fn report_applied(stand: &mut TestNode, peer: u64, index: u64) {
    stand.receive_origin(peer, applied_up_to(index));
    stand.poll_until_idle();
}

#[test]
fn state_is_loaded_while_lag_fits_window() {
    let mut stand = loading_node();
    for (commit, is_loaded) in [(2, true), (3, false)] {
        stand.receive(2, 1, heartbeat(at(5, 1), commit));
        assert_eq!(stand.node.status().loaded, is_loaded);
    }
}

#[test]
fn loading_node_gives_way_for_one_timeout_or_until_loaded() {
    let mut stand = follower_that_gave_way();
    stand.step(Input::Applied(LogIndex(1)));
    assert!(stand.millis_until_timer() >= ELECTION_TIMEOUT);
    stand.step(Input::Applied(LogIndex(5)));
    assert_eq!(stand.millis_until_timer(), 0);
}

#[test]
fn loading_node_gives_way_again_after_next_leader() {
    let mut stand = follower_that_gave_way();
    stand.receive(3, 2, heartbeat(at(5, 1), 5));
    stand.fire_timer();
    assert_eq!(stand.role_and_term().0, RoleKind::Follower);
}

#[test]
fn loading_node_campaigns_soon_if_candidate_lacks_its_entries() {
    let mut stand = follower_that_gave_way();
    stand.receive(3, 1, pre_vote_request(at(4, 1)));
    stand.advance(HEARTBEAT);
    assert_eq!(stand.role_and_term().0, RoleKind::PreCandidate);
}

#[test]
fn loading_leader_hands_over_once_to_peer_known_to_be_loaded() {
    let mut stand = loading_leader();
    report_applied(&mut stand, 3, 0);
    assert_eq!(stand.node.status().transferring_to, None);
    report_applied(&mut stand, 2, 6);
    assert_eq!(stand.node.status().transferring_to, Some(n(2)));
    stand.lead_for(ELECTION_TIMEOUT, &[2, 3]);
    assert!(stand.propose(&["a"]).is_ok());
}

#[test]
fn loading_leader_hands_over_after_failed_transfer_of_operator() {
    let mut stand = loading_leader();
    stand.transfer(Some(3)).unwrap();
    report_applied(&mut stand, 2, 6);
    stand.lead_for(ELECTION_TIMEOUT, &[2, 3]);
    assert_eq!(stand.node.status().transferring_to, Some(n(2)));
}

#[test]
fn leader_that_lags_only_within_its_term_stays() {
    let mut stand = TestNode::leader_with_config(config(), voters(&[1, 2, 3]));
    stand.lazy = true;
    stand.propose(&[""; 3]).unwrap();
    stand.receive_all_acks();
    report_applied(&mut stand, 2, 4);
    let status = stand.node.status();
    assert_eq!((status.loaded, status.transferring_to), (false, None));
}

#[test]
fn removed_leader_names_no_successor_that_loads_or_lacks_commits() {
    for loading in [&[2, 3][..], &[2, 3, 4]] {
        let mut stand = TestNode::leader_with_config(config(), voters(&[1, 2, 3, 4]));
        stand.change_members(&voters(&[2, 3, 4])).unwrap();
        for &peer in loading {
            report_applied(&mut stand, peer, 0);
        }
        stand.receive_ack(2, 2);
        stand.receive_ack(3, 2);
        assert!(!stand.is_leader());
        assert!(stand.messages.iter().all(|it| it.message != Message::TimeoutNow), "{loading:?}");
    }
}

#[test]
fn learner_is_promoted_only_when_loaded() {
    let mut config = config();
    config.promotion = Promotion::WhenCaughtUp;
    let mut stand = TestNode::leader_with_config(config, with_learners(&[1], &[2]));
    stand.propose(&[""; 3]).unwrap();
    report_applied(&mut stand, 2, 0);
    stand.lead_for(2 * HEARTBEAT, &[2]);
    assert_eq!(stand.members(), "{n1 learning n2}");
    report_applied(&mut stand, 2, 4);
    stand.advance(HEARTBEAT);
    assert_eq!(stand.members(), "{n1 n2}");
}

#[test]
fn loading_leader_with_silent_favorite_hands_over_to_peer_that_answers() {
    let mut stand = loading_leader();
    stand.node.note_preference(n(3), 9);
    stand.lead_for(2 * ELECTION_TIMEOUT, &[2]);
    report_applied(&mut stand, 3, 6);
    report_applied(&mut stand, 2, 6);
    assert_eq!(stand.node.status().transferring_to, Some(n(2)));
}

#[test]
fn loading_pre_candidate_with_new_link_keeps_its_timer() {
    let mut stand = follower_that_gave_way();
    stand.fire_timer();
    assert_eq!(stand.role_and_term().0, RoleKind::PreCandidate);
    let wait = stand.millis_until_timer();
    stand.step(Input::PeerConnected(n(3)));
    assert_eq!(stand.millis_until_timer(), wait);
}
