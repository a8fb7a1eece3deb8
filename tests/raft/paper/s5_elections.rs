//! §5.1 and §5.2: terms, roles, elections; RequestVote of Figure 2, both sides.

use raft_core::{BallotKind, Event, HardState, Ignored, Message, RoleKind, Round, Term};
use raft_tests::builders::{
    append, append_accepted, append_rejected, at, entry, heartbeat, n, vote_request,
};
use raft_tests::cluster::Cluster;
use raft_tests::test_node::{ELECTION_TIMEOUT, HEARTBEAT, TestNode};

/// §5.1: a candidate needs the votes of more than half of the servers, so five servers survive two
/// failures.
#[test]
fn election_requires_majority_of_votes() {
    for (size, needed) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (6, 4), (7, 4)] {
        let ids: Vec<u64> = (1..=size).collect();
        let mut stand = TestNode::new(&ids);
        stand.become_candidate();
        for (votes, id) in (1..).zip(stand.other_voters()) {
            assert_eq!(stand.is_leader(), votes >= needed, "{votes} of {size}");
            stand.receive_vote(id, true);
        }
        assert!(stand.is_leader(), "all of {size}");
    }
}

/// §5.2: every server starts as a follower, whatever its role was before.
#[test]
fn server_starts_as_follower() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    assert_eq!(stand.role_and_term(), (RoleKind::Follower, 0));
    stand.win_election();
    stand.restart();
    assert_eq!(stand.role_and_term(), (RoleKind::Follower, 1));
}

/// §5.1, Figure 2 (persistent state): the term only rises, even across a restart.
#[test]
fn term_is_monotonic_and_survives_restart() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.receive(2, 5, heartbeat(at(0, 0), 0));
    stand.receive(3, 4, heartbeat(at(0, 0), 0));
    stand.receive(3, 4, vote_request(at(9, 4)));
    assert_eq!(stand.term(), 5);
    stand.restart();
    assert_eq!(stand.term(), 5);
}

/// §5.1: every message contains the term of its sender.
#[test]
fn every_message_carries_sender_term() {
    let mut room = Cluster::new(3);
    room.elect(1);
    room.node(1).propose(&["a"]).unwrap();
    for _ in 0..4 {
        for id in 1..=3 {
            let stand = room.node(id);
            let term = stand.term();
            assert!(stand.messages.iter().all(|envelope| envelope.term.0 == term));
        }
        room.advance(HEARTBEAT);
    }
}

/// Figure 2 (all servers): a server in any role adopts a newer term from any request or answer. It
/// becomes a follower that has not voted in that term.
#[test]
fn newer_term_in_any_message_forces_follower_role() {
    let campaign = || TestNode::with_log(&[1, 2, 3], 1, &[]);
    let roles: [fn() -> TestNode; 4] = [
        || TestNode::with_log(&[1, 2, 3], 2, &[]),
        || {
            let mut stand = TestNode::with_log(&[1, 2, 3], 2, &[]);
            stand.fire_timer();
            stand
        },
        || {
            let mut stand = TestNode::with_log(&[1, 2, 3], 1, &[]);
            stand.become_candidate();
            stand
        },
        || {
            let mut stand = TestNode::with_log(&[1, 2, 3], 1, &[]);
            stand.win_election();
            stand
        },
    ];
    let answer = |granted| {
        let mut asker = campaign();
        asker.become_candidate();
        Message::RequestVoteReply { ballot: asker.ballot(), granted }
    };
    let messages = [
        answer(false),
        answer(true),
        append_accepted(0, 0, Round(1)),
        append_rejected(0, at(0, 0), Round(1)),
        heartbeat(at(0, 0), 0),
    ];
    for role in roles {
        for message in &messages {
            let mut stand = role();
            assert_eq!(stand.term(), 2);
            stand.receive(3, 7, message.clone());
            assert_eq!(stand.role_and_term(), (RoleKind::Follower, 7), "{message}");
            assert_eq!(stand.voted_for(), None);
        }
    }
}

/// §5.1: a request with an earlier term is refused. The refusal contains the current term, so that
/// the sender steps down (Figure 2, receivers of both RPCs, rule 1).
#[test]
fn stale_term_request_is_rejected_with_current_term() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 4, &[1, 2]);
    stand.receive(2, 3, vote_request(at(9, 3)));
    assert_eq!(stand.take_sent(), ["n1@4 → n2 RequestVoteReply refused"]);
    stand.receive(2, 3, append(at(2, 2), vec![entry(3, 3, "a")], 3));
    let refusal = "n1@4 → n2 AppendEntriesReply refused prev=0 hint=0@0 round=0";
    assert_eq!(stand.take_sent(), [refusal]);
    assert_eq!((stand.log().as_str(), stand.commit_index()), ("1@1 2@2", 0));
    assert_eq!((stand.voted_for(), stand.leader_id()), (None, None));
}

/// §5.1: an answer with an earlier term has no effect.
#[test]
fn stale_term_reply_is_ignored() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 4, &[1]);
    stand.win_election();
    stand.clear_output();
    stand.receive(2, 4, append_accepted(2, 2, Round(1)));
    assert!(stand.has_ignored_input(Ignored::StaleTerm));
    assert_eq!(stand.commit_index(), 0);
    assert_eq!(stand.take_sent(), [""; 0]);
}

/// §5.1: requests go to all other servers at once.
#[test]
fn requests_go_to_all_peers_in_parallel() {
    let mut stand = TestNode::new(&[1, 2, 3, 4, 5]);
    stand.become_candidate();
    let asked = stand.take_vote_requests();
    let for_real: Vec<u64> =
        asked.iter().filter(|(kind, _)| kind.binds()).map(|&(_, id)| id).collect();
    assert_eq!(for_real, [2, 3, 4, 5]);
    stand.receive_vote(2, true);
    stand.receive_vote(3, true);
    let entries = "AppendEntries prev=0@0 commit=0 round=1 [1@1]";
    let to_all: Vec<String> = (2..=5).map(|id| format!("n1@1 → n{id} {entries}")).collect();
    assert_eq!(stand.take_sent(), to_all);
}

/// §5.1: a request without an answer is repeated.
#[test]
fn unanswered_request_is_retried() {
    let mut candidate = TestNode::new(&[1, 2, 3]);
    candidate.become_candidate();
    candidate.clear_output();
    candidate.advance(2 * ELECTION_TIMEOUT);
    assert_eq!(candidate.take_vote_requests().len(), 2, "one more campaign");
    let mut leader = TestNode::newly_elected(&[1, 2, 3]);
    leader.clear_output();
    leader.advance(HEARTBEAT);
    let again = "AppendEntries prev=0@0 commit=0 round=2 []";
    assert_eq!(
        leader.take_sent_to(2),
        [again; 2],
        "whether it follows, and whether its log agrees"
    );
}

/// §5.2: a follower remains one while it gets messages from its leader or grants votes to
/// candidates.
#[test]
fn follower_with_live_leader_does_not_campaign() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    for _ in 0..20 {
        stand.receive(2, 1, heartbeat(at(0, 0), 0));
        stand.advance(ELECTION_TIMEOUT - 1);
    }
    assert_eq!(stand.role_and_term(), (RoleKind::Follower, 1));
    assert_eq!(stand.take_vote_requests(), []);
}

/// §5.2, Figure 2 (followers): granting a vote restarts the election timer.
#[test]
fn granting_vote_resets_election_timer() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 1, &[]);
    for term in 2..10 {
        stand.advance(ELECTION_TIMEOUT - 1);
        stand.receive(2, term, vote_request(at(0, 0)));
        assert_eq!(stand.voted_for(), Some(2));
    }
    assert_eq!(stand.take_vote_requests(), [], "ten times it would have been due");
}

/// Figure 2 (followers): only the current leader and a granted vote restart the election timer. A
/// refused vote or an earlier leader does not.
#[test]
fn rejected_requests_do_not_reset_election_timer() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 3, &[1, 2]);
    let before = stand.millis_until_timer();
    stand.advance(100);
    stand.receive(2, 4, vote_request(at(1, 1)));
    stand.receive(3, 2, heartbeat(at(2, 2), 0));
    stand.receive(3, 4, append_accepted(0, 0, Round(1)));
    assert_eq!(stand.voted_for(), None);
    assert_eq!(stand.millis_until_timer(), before - 100);
}

/// §5.2: a leader sends regular heartbeats to all followers, as AppendEntries without entries.
#[test]
fn leader_sends_heartbeats_to_all_followers() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    for round in 2..6 {
        stand.advance(HEARTBEAT);
        let heartbeat = format!("AppendEntries prev=1@1 commit=1 round={round} []");
        let to = |id| format!("n1@1 → n{id} {heartbeat}");
        assert_eq!(stand.take_sent(), [to(2), to(3)]);
        stand.receive_all_acks();
    }
}

/// §5.2, Figure 2 (leaders): a new leader sends its first heartbeat to all servers at once.
#[test]
fn new_leader_sends_heartbeats_immediately() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.become_candidate();
    stand.clear_output();
    stand.receive_vote(2, true);
    let opening = "AppendEntries prev=0@0 commit=0 round=1 [1@1]";
    assert_eq!(stand.take_sent(), [format!("n1@1 → n2 {opening}"), format!("n1@1 → n3 {opening}")]);
}

/// §5.2: a follower begins an election after an election timeout without messages, not earlier.
#[test]
fn follower_campaigns_after_election_timeout() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.advance(ELECTION_TIMEOUT - 1);
    assert_eq!(stand.take_vote_requests(), []);
    stand.advance(ELECTION_TIMEOUT + 1);
    assert!(!stand.take_vote_requests().is_empty());
}

/// §5.2, Figure 2 (candidates): an election takes a new term, the candidate's own vote, a restarted
/// timer and requests to all other servers. (Pre-votes come first: thesis §9.6.)
#[test]
fn candidate_bumps_term_self_votes_and_requests_votes() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 4, &[1, 3]);
    stand.become_candidate();
    assert_eq!(stand.role_and_term(), (RoleKind::Candidate, 5));
    assert_eq!(stand.voted_for(), Some(1));
    let said = stand.take_sent();
    let ask = |id| format!("n1@5 → n{id} RequestVote last=2@3");
    assert_eq!(said[said.len() - 2..], [ask(2), ask(3)]);
    assert!((ELECTION_TIMEOUT..2 * ELECTION_TIMEOUT).contains(&stand.millis_until_timer()));
}

/// §5.2: a server votes once in each term, for the first candidate that asks.
#[test]
fn server_votes_at_most_once_per_term() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 1, &[]);
    stand.receive(2, 2, vote_request(at(0, 0)));
    stand.receive(3, 2, vote_request(at(5, 1)));
    let said = stand.take_sent();
    assert_eq!(said, ["n1@2 → n2 RequestVoteReply granted", "n1@2 → n3 RequestVoteReply refused"]);
    assert_eq!(stand.voted_for(), Some(2));
    stand.receive(3, 3, vote_request(at(5, 1)));
    assert_eq!(stand.take_sent(), ["n1@3 → n3 RequestVoteReply granted"], "a new term, a new vote");
}

/// Figure 2 (RequestVote, rule 2): a candidate that asks again gets the same vote again.
#[test]
fn repeated_vote_request_gets_same_vote() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 1, &[]);
    for _ in 0..2 {
        stand.receive(2, 2, vote_request(at(0, 0)));
        assert_eq!(stand.take_sent(), ["n1@2 → n2 RequestVoteReply granted"]);
    }
}

/// §5.2: a candidate, and so a leader, has voted for itself in its term.
#[test]
fn candidate_rejects_vote_requests_of_same_term() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.become_candidate();
    stand.clear_output();
    stand.receive(3, 1, vote_request(at(9, 0)));
    assert_eq!(stand.take_sent(), ["n1@1 → n3 RequestVoteReply refused"]);
    assert_eq!(stand.role_and_term(), (RoleKind::Candidate, 1));
}

/// Figure 2 (persistent state): a server remembers its vote after a crash.
#[test]
fn vote_survives_restart() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 1, &[]);
    stand.receive(2, 2, vote_request(at(0, 0)));
    stand.restart();
    stand.receive(3, 2, vote_request(at(0, 0)));
    stand.receive(2, 2, vote_request(at(0, 0)));
    let said = stand.take_sent();
    assert_eq!(said, ["n1@2 → n3 RequestVoteReply refused", "n1@2 → n2 RequestVoteReply granted"]);
}

/// Figure 2 (persistent state): a server sends a vote only after it is on disk. The same holds for
/// any other message in a term that a crash could make it forget.
#[test]
fn vote_is_durable_before_reply() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 1, &[]);
    stand.stall_disk();
    stand.receive(2, 2, vote_request(at(0, 0)));
    assert_eq!(stand.take_sent(), [""; 0]);
    assert_eq!(
        stand.writes[0].hard_state(),
        Some(HardState { term: Term(2), voted_for: Some(n(2)) })
    );
    stand.sync_oldest_write();
    assert_eq!(stand.take_sent(), ["n1@2 → n2 RequestVoteReply granted"]);
    stand.receive(2, 3, heartbeat(at(0, 0), 0));
    assert_eq!(stand.take_sent(), [""; 0], "not in term 3 yet");
    stand.sync_oldest_write();
    assert_eq!(stand.take_sent().len(), 1);
}

/// The same holds for a candidate: its requests, and the count of its own vote, wait until its term
/// and vote are on disk.
#[test]
fn candidate_self_vote_counts_only_when_durable() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.stall_disk();
    stand.become_candidate();
    assert_eq!(stand.role_and_term(), (RoleKind::Candidate, 1));
    assert_eq!(stand.take_vote_requests(), [(BallotKind::PreVote, 2), (BallotKind::PreVote, 3)]);
    stand.sync_oldest_write();
    assert_eq!(stand.take_vote_requests(), [(BallotKind::Vote, 2), (BallotKind::Vote, 3)]);
    // A single server needs no other vote. An earlier write still occupies the disk when the
    // election begins.
    let mut alone = TestNode::new(&[1]);
    let timeout = alone.millis_until_timer();
    alone.advance(timeout - 100);
    alone.stall_disk();
    alone.receive(9, 5, append_accepted(0, 0, Round(1)));
    alone.become_candidate();
    assert_eq!((alone.role_and_term(), alone.writes.len()), ((RoleKind::Candidate, 6), 2));
    alone.sync_oldest_write();
    assert_eq!(alone.role_and_term(), (RoleKind::Candidate, 6), "that was the earlier one");
    alone.sync_oldest_write();
    assert_eq!(alone.role_and_term(), (RoleKind::Leader, 6));
}

/// §5.2: each voter counts once. Refusals and the answers of non-voters do not count.
#[test]
fn votes_count_once_per_voter() {
    let mut stand = TestNode::new(&[1, 2, 3, 4, 5]);
    stand.become_candidate();
    for _ in 0..3 {
        stand.receive_vote(2, true);
        stand.receive_vote(3, false);
        stand.receive_vote(9, true);
    }
    assert_eq!(stand.role_and_term(), (RoleKind::Candidate, 1));
    stand.receive_vote(4, true);
    assert!(stand.is_leader());
}

/// §5.2: votes of another term or for another campaign do not count.
#[test]
fn votes_from_earlier_campaign_do_not_count() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.become_candidate();
    let earlier = stand.ballot();
    stand.become_candidate();
    assert_eq!(stand.role_and_term(), (RoleKind::Candidate, 2));
    stand.events.clear();
    let vote = Message::RequestVoteReply { ballot: earlier, granted: true };
    stand.receive(2, 1, vote.clone());
    assert!(stand.has_ignored_input(Ignored::StaleTerm));
    stand.receive(2, 2, vote);
    assert!(stand.has_ignored_input(Ignored::StaleReply));
    assert_eq!(stand.role_and_term(), (RoleKind::Candidate, 2));
}

/// §5.2: a candidate follows a leader of its own or a later term.
#[test]
fn candidate_follows_leader_of_same_or_later_term() {
    for term in [1, 2] {
        let mut stand = TestNode::new(&[1, 2, 3]);
        stand.become_candidate();
        stand.receive(3, term, heartbeat(at(0, 0), 0));
        assert_eq!(stand.role_and_term(), (RoleKind::Follower, term));
        assert_eq!(stand.leader_id(), Some(3));
        // It keeps its own vote of the term.
        assert_eq!(stand.voted_for(), (term == 1).then_some(1));
    }
}

/// §5.2: a candidate refuses requests of a leader of an earlier term, and continues.
#[test]
fn candidate_rejects_leader_of_earlier_term() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 1, &[]);
    stand.become_candidate();
    stand.clear_output();
    stand.receive(3, 1, heartbeat(at(0, 0), 0));
    assert_eq!(stand.take_sent(), ["n1@2 → n3 AppendEntriesReply refused prev=0 hint=0@0 round=0"]);
    assert_eq!(stand.role_and_term(), (RoleKind::Candidate, 2));
}

/// §5.2: if no candidate wins an election, another one follows in a new term.
#[test]
fn split_vote_triggers_election_in_new_term() {
    let mut stand = TestNode::new(&[1, 2, 3, 4]);
    stand.become_candidate();
    stand.receive_vote(2, true);
    stand.receive_vote(3, false);
    stand.receive_vote(4, false);
    assert_eq!(stand.role_and_term(), (RoleKind::Candidate, 1), "two of four");
    let timeout = stand.millis_until_timer();
    stand.advance(timeout);
    assert_eq!(stand.role_and_term(), (RoleKind::Candidate, 1), "not before the timer runs out");
    stand.win_election();
    assert_eq!(stand.role_and_term(), (RoleKind::Leader, 2));
}

/// §5.2: the election timer restarts when the election begins, however long the pre-votes took.
#[test]
fn candidate_resets_timer_at_election_start() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.fire_timer();
    let timeout = stand.millis_until_timer();
    stand.advance(timeout - 10);
    stand.receive_vote(2, true);
    assert_eq!(stand.role_and_term(), (RoleKind::Candidate, 1));
    // The votes get twice the time that the pre-vote took, and the usual jitter.
    let least = 2 * (timeout - 10);
    assert!((least..least + ELECTION_TIMEOUT).contains(&stand.millis_until_timer()));
}

/// §5.2: election timeouts are random, new for every wait, and differ between servers, so that
/// split votes are rare.
#[test]
fn election_timeouts_are_randomized_per_wait() {
    let mut drawn = Vec::new();
    let mut room = Cluster::new(5);
    for stand in room.nodes.values_mut() {
        for term in 1..10 {
            stand.receive(if stand.id() == 1 { 2 } else { 1 }, term, heartbeat(at(0, 0), 0));
            drawn.push(stand.millis_until_timer());
        }
    }
    let range = ELECTION_TIMEOUT..2 * ELECTION_TIMEOUT;
    assert!(drawn.iter().all(|time| range.contains(time)), "{drawn:?}");
    drawn.sort_unstable();
    drawn.dedup();
    assert!(drawn.len() > 30, "45 draws from 300 milliseconds: {drawn:?}");
    assert!(
        drawn[0] < ELECTION_TIMEOUT * 6 / 5 && drawn[drawn.len() - 1] > ELECTION_TIMEOUT * 9 / 5
    );
}

/// §5.1: a follower only answers. It sends no requests before its timer fires.
#[test]
fn follower_sends_only_replies() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.receive(2, 1, heartbeat(at(0, 0), 0));
    assert_eq!(stand.take_sent(), ["n1@1 → n2 AppendEntriesReply durable=0 round=1"]);
    stand.advance(ELECTION_TIMEOUT - 1);
    assert_eq!(stand.take_sent(), [""; 0]);
}

/// §5.1: a follower refers clients to the leader, and appends nothing.
#[test]
fn follower_redirects_clients_to_leader() {
    use raft_core::ProposeRefusal::NotLeader;
    let mut stand = TestNode::new(&[1, 2, 3]);
    assert_eq!(stand.propose(&["a"]), Err(NotLeader { hint: None }));
    stand.receive(2, 1, heartbeat(at(0, 0), 0));
    assert_eq!(stand.propose(&["a"]), Err(NotLeader { hint: Some(n(2)) }));
    assert_eq!(stand.log(), "");
}

/// §5.2: a follower knows the leader of its term from the leader's first message, and forgets it in
/// the next term.
#[test]
fn follower_forgets_leader_in_new_term() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.receive(2, 1, heartbeat(at(0, 0), 0));
    assert_eq!(stand.leader_id(), Some(2));
    stand.receive(3, 2, append_rejected(0, at(0, 0), Round(1)));
    assert_eq!(stand.leader_id(), None);
    let role = Event::Role { role: RoleKind::Follower, term: Term(2), leader: None };
    assert!(stand.events.contains(&role));
}

/// §5.2: a term has only one leader. Messages of a second one have no effect.
#[test]
fn second_leader_in_same_term_is_ignored() {
    let mut follower = TestNode::new(&[1, 2, 3]);
    follower.receive(2, 1, append(at(0, 0), vec![entry(1, 1, "a")], 0));
    follower.receive(3, 1, append(at(0, 0), vec![entry(1, 1, "b")], 1));
    assert!(follower.has_ignored_input(Ignored::SecondLeader));
    assert_eq!((follower.log().as_str(), follower.commit_index()), ("1@1=a", 0));
    let mut leader = TestNode::leader(&[1, 2, 3]);
    leader.receive(3, 1, append(at(1, 1), vec![entry(2, 1, "b")], 2));
    assert!(leader.has_ignored_input(Ignored::SecondLeader));
    assert_eq!((leader.log().as_str(), leader.is_leader()), ("1@1", true));
}
