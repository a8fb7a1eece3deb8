//! Thesis §9.6: pre-votes, which are always enabled here.

use raft_core::{BallotKind, Event, Ignored, Input, Message, RoleKind, VoteRefusal};
use raft_tests::builders::{append, at, entries, heartbeat, n, pre_vote_request, vote_request};
use raft_tests::cluster::Cluster;
use raft_tests::test_node::{ELECTION_TIMEOUT, HEARTBEAT, TestNode};

/// §9.6: a server requests pre-votes, repeatedly if necessary, before it raises its term.
#[test]
fn pre_candidate_does_not_increment_term() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 4, &[1]);
    for _ in 0..10 {
        stand.fire_timer();
        assert_eq!(stand.role_and_term(), (RoleKind::PreCandidate, 4));
        let asked = stand.take_vote_requests();
        assert_eq!(asked, [(BallotKind::PreVote, 2), (BallotKind::PreVote, 3)]);
    }
    assert_eq!((stand.voted_for(), stand.disk.hard_state.term.0), (None, 4));
}

/// §9.6: it begins the election in the next term only when a majority has granted a pre-vote.
#[test]
fn pre_vote_majority_starts_election() {
    for (size, needed) in [(1, 0), (2, 1), (3, 1), (4, 2), (5, 2)] {
        let ids: Vec<u64> = (1..=size).collect();
        let mut stand = TestNode::new(&ids);
        stand.fire_timer();
        for id in 2..2 + needed {
            assert_eq!(stand.role_and_term(), (RoleKind::PreCandidate, 0), "of {size}");
            stand.receive_vote(id, true);
            stand.receive_vote(id.min(2), stand.role_and_term().0 == RoleKind::PreCandidate);
        }
        assert_eq!(stand.term(), 1, "of {size}");
    }
}

/// §9.6: a pre-vote does not count as a vote. The election needs new requests to all servers.
#[test]
fn pre_votes_do_not_count_as_votes() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.fire_timer();
    let request = stand.ballot();
    stand.receive_vote(2, true);
    assert_eq!(stand.role_and_term(), (RoleKind::Candidate, 1));
    for id in [2, 3] {
        let ballot = request;
        stand.receive(id, 1, Message::RequestVoteReply { ballot, granted: true });
    }
    assert_eq!(stand.role_and_term(), (RoleKind::Candidate, 1));
    assert!(stand.has_ignored_input(Ignored::StaleReply));
}

/// §9.6: refusals do not count, and each voter counts once.
#[test]
fn pre_votes_count_once_per_voter() {
    let mut stand = TestNode::new(&[1, 2, 3, 4, 5]);
    stand.fire_timer();
    for _ in 0..3 {
        stand.receive_vote(2, true);
        stand.receive_vote(3, false);
        stand.receive_vote(7, true);
    }
    assert_eq!(stand.role_and_term().0, RoleKind::PreCandidate);
}

/// §9.6: a server grants a pre-vote to an up-to-date log if it has not heard from a leader for an
/// election timeout.
#[test]
fn pre_vote_is_granted_without_live_leader() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.receive(2, 1, heartbeat(at(0, 0), 0));
    stand.clear_output();
    stand.advance(ELECTION_TIMEOUT - 1);
    stand.receive(3, 1, pre_vote_request(at(0, 0)));
    assert!(stand.has_ignored_input(Ignored::LeaderIsAlive));
    assert_eq!(stand.take_sent(), [""; 0]);
    stand.advance(1);
    stand.receive(3, 1, pre_vote_request(at(0, 0)));
    assert_eq!(stand.take_sent(), ["n1@1 → n3 PreVoteReply granted"]);
}

/// §9.6: a server refuses a pre-vote to a log that is behind its own (§5.4.1).
#[test]
fn pre_vote_is_rejected_for_outdated_log() {
    let cases = [(at(2, 2), true), (at(3, 2), true), (at(1, 3), true), (at(1, 2), false)];
    for (last, granted) in cases {
        let mut stand = TestNode::with_log(&[1, 2, 3], 3, &[1, 2]);
        stand.receive(2, 3, pre_vote_request(last));
        let word = if granted { "granted" } else { "refused" };
        assert_eq!(stand.take_sent(), [format!("n1@3 → n2 PreVoteReply {word}")], "{last}");
        let why = VoteRefusal::LogBehind { candidate: last, needed: at(2, 2) };
        let refused = Event::VoteRefused { candidate: n(2), why };
        assert_eq!(stand.events.contains(&refused), !granted);
    }
}

/// §9.6: a pre-vote changes no term, vote or timer of the voter, and it may grant others too.
#[test]
fn pre_vote_leaves_voter_state_unchanged() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 3, &[1]);
    stand.advance(100);
    let (timer, disk) = (stand.millis_until_timer(), stand.disk.clone());
    stand.receive(2, 3, pre_vote_request(at(1, 1)));
    stand.receive(3, 3, pre_vote_request(at(1, 1)));
    assert_eq!(
        stand.take_sent(),
        ["n1@3 → n2 PreVoteReply granted", "n1@3 → n3 PreVoteReply granted"]
    );
    assert_eq!((stand.millis_until_timer(), &stand.disk), (timer, &disk));
    assert_eq!((stand.role_and_term(), stand.voted_for()), ((RoleKind::Follower, 3), None));
}

/// §9.6: a pre-vote concerns the next term, so a vote in the current term does not prevent it.
#[test]
fn vote_in_current_term_does_not_block_pre_vote() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 2, &[]);
    stand.receive(2, 3, vote_request(at(0, 0)));
    stand.clear_output();
    stand.receive(3, 3, pre_vote_request(at(0, 0)));
    assert_eq!(stand.take_sent(), ["n1@3 → n3 PreVoteReply granted"]);
    assert_eq!(stand.voted_for(), Some(2));
}

/// §9.6: a pre-candidate with an old term learns the current one from the refusal, and continues in
/// it.
#[test]
fn stale_pre_candidate_adopts_current_term() {
    let mut voter = TestNode::with_log(&[1, 2, 3], 5, &[]);
    voter.receive(2, 4, pre_vote_request(at(9, 4)));
    assert_eq!(voter.take_sent(), ["n1@5 → n2 PreVoteReply refused"]);
    let mut asker = TestNode::new(&[1, 2, 3]);
    asker.fire_timer();
    let ballot = asker.ballot();
    asker.receive(2, 5, Message::RequestVoteReply { ballot, granted: false });
    assert_eq!(asker.role_and_term(), (RoleKind::Follower, 5));
}

/// §9.6: candidates and pre-candidates answer each other, or two of them could wait forever.
#[test]
fn pre_candidates_answer_each_other() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.fire_timer();
    stand.clear_output();
    stand.receive(2, 0, pre_vote_request(at(0, 0)));
    assert_eq!(stand.take_sent(), ["n1@0 → n2 PreVoteReply granted"]);
    assert_eq!(stand.role_and_term(), (RoleKind::PreCandidate, 0));
}

/// §9.6: a leader does not answer requests for pre-votes.
#[test]
fn leader_ignores_pre_vote_requests() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.receive(2, 1, pre_vote_request(at(9, 1)));
    stand.receive(2, 8, pre_vote_request(at(9, 8)));
    assert!(stand.has_ignored_input(Ignored::LeaderIsAlive));
    assert_eq!(stand.take_sent(), [""; 0]);
    assert_eq!(stand.role_and_term(), (RoleKind::Leader, 1));
}

/// §9.6: a pre-candidate that hears from the leader follows it again, in the same term.
#[test]
fn pre_candidate_reverts_to_follower_on_leader_message() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.receive(2, 1, heartbeat(at(0, 0), 0));
    stand.fire_timer();
    assert_eq!(stand.role_and_term(), (RoleKind::PreCandidate, 1));
    stand.receive(2, 1, append(at(0, 0), entries(1, &[1]), 0));
    assert_eq!((stand.role_and_term(), stand.leader_id()), ((RoleKind::Follower, 1), Some(2)));
    stand.receive_vote(3, true);
    assert_eq!(stand.role_and_term(), (RoleKind::Follower, 1), "late answers start nothing");
}

/// §9.6, the purpose of pre-votes: a server that was cut off returns without disturbing the others.
#[test]
fn rejoining_server_does_not_disrupt_leader() {
    let mut room = Cluster::new(5);
    room.elect(1);
    room.deliver_all();
    room.cut_off = vec![5];
    room.advance(20 * ELECTION_TIMEOUT);
    assert_eq!(room.node(5).role_and_term(), (RoleKind::PreCandidate, 1));
    room.cut_off.clear();
    room.advance(4 * HEARTBEAT);
    assert_eq!(room.leaders(), [(1, 1)]);
    assert_eq!(room.node(5).role_and_term(), (RoleKind::Follower, 1));
}

/// §9.6 preserves liveness: without a leader, the next term has one within a few election timeouts.
#[test]
fn leaderless_cluster_elects_leader_with_pre_vote() {
    let mut room = Cluster::new(3);
    room.advance(4 * ELECTION_TIMEOUT);
    let leaders = room.leaders();
    assert_eq!(leaders.len(), 1, "{leaders:?}");
    room.cut_off = vec![leaders[0].1];
    room.advance(4 * ELECTION_TIMEOUT);
    let later = room.leaders();
    assert_eq!(later.len(), 1, "{later:?}");
    assert!(later[0].0 > leaders[0].0 && later[0].1 != leaders[0].1);
}

/// A pre-vote that has left before a link was up is lost, and is worth no further timeout.
#[test]
fn pre_vote_is_repeated_soon_when_link_to_silent_voter_comes_up() {
    let mut stand = TestNode::new(&[1, 2, 3, 4, 5]);
    stand.fire_timer();
    stand.receive_vote(2, true);
    for answered_or_no_voter in [2, 9] {
        stand.step(Input::PeerConnected(n(answered_or_no_voter)));
        assert!(stand.millis_until_timer() >= ELECTION_TIMEOUT);
    }

    stand.clear_output();
    stand.step(Input::PeerConnected(n(3)));
    stand.advance(HEARTBEAT);
    assert!(stand.take_vote_requests().contains(&(BallotKind::PreVote, 3)));
    assert_eq!(stand.role_and_term(), (RoleKind::PreCandidate, 0));
}

#[test]
fn new_link_shortens_no_wait_for_leader_or_election() {
    let follower = TestNode::new(&[1, 2, 3]);
    let mut candidate = TestNode::new(&[1, 2, 3]);
    candidate.become_candidate();

    for mut stand in [follower, candidate] {
        let wait = stand.millis_until_timer();
        stand.step(Input::PeerConnected(n(3)));
        assert_eq!(stand.millis_until_timer(), wait);
    }
}
