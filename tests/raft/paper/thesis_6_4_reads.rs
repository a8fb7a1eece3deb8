//! Thesis §6.4: reads without writing to the log. §6.2: a leader without a majority.

use raft_core::Consistency::{AtLeast, Lease, Linearizable};
use raft_core::{
    Config, Consistency, DiskEpoch, Envelope, Event, GroupId, Ignored, Input, LogIndex, Message,
    ReadId, ReadOutcome, ReadRefused, RequestId, Restored, RoleKind, Round,
};
use raft_tests::builders::{
    append, append_accepted, at, entries, heartbeat, joint_membership, n, ticket, vote_request,
    voters, with_learners,
};
use raft_tests::cluster::Cluster;
use raft_tests::test_node::{ELECTION_TIMEOUT, HEARTBEAT, TestNode};

/// The outcome of read `id`, served at `index`.
fn served_read(id: u64, index: u64) -> ReadOutcome {
    ReadOutcome { id: ReadId(id), index: Ok(LogIndex(index)) }
}

fn lease_config(drift_ppm: u32) -> Config {
    let mut config = Config::new(n(1), 1);
    config.lease_clock_drift_ppm = Some(drift_ppm);
    config
}

fn follower() -> TestNode {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.receive(2, 1, heartbeat(at(0, 0), 0));
    stand.clear_output();
    stand
}

/// §6.4, step 1: reads wait until the leader has committed an entry of its own term, because it
/// does not know the commit index before.
#[test]
fn reads_wait_for_commit_in_current_term() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 1, &[1]);
    stand.win_election();
    stand.read(Linearizable).unwrap();
    let round = stand.round;
    stand.receive(2, 2, append_accepted(1, 1, round));
    stand.advance(HEARTBEAT);
    let round = stand.round;
    stand.receive(2, 2, append_accepted(1, 1, round));
    assert_eq!((stand.commit_index(), stand.reads.len()), (0, 0));
    stand.receive_ack(2, 2);
    assert_eq!(
        (stand.commit_index(), stand.reads.len()),
        (2, 0),
        "and then for a round of their own"
    );
    stand.receive_ack(2, 2);
    assert_eq!(stand.reads, [served_read(1, 2)]);
}

/// §6.4, steps 2 and 4: a read is served at the commit index from the beginning of its round. Later
/// commits do not delay it.
#[test]
fn read_index_is_commit_index_at_heartbeat_round_start() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.propose(&["a"]).unwrap();
    stand.receive_ack(2, 2);
    stand.read(Linearizable).unwrap();
    let round = stand.round;
    stand.propose(&["b"]).unwrap();
    stand.receive(3, 1, append_accepted(3, 3, Round(round.0 - 1)));
    assert_eq!((stand.commit_index(), stand.reads.len()), (3, 0));
    stand.receive_ack(2, 3);
    assert_eq!(stand.reads, [served_read(1, 2)]);
}

/// §6.4, step 3: a majority must answer heartbeats that were sent after the read began. Answers to
/// earlier ones prove nothing.
#[test]
fn read_requires_fresh_heartbeat_round() {
    let mut stand = TestNode::leader(&[1, 2, 3, 4, 5]);
    stand.advance(HEARTBEAT);
    let before = stand.round;
    stand.clear_output();
    stand.read(Linearizable).unwrap();
    let asked: Vec<u64> = stand.messages.iter().map(|envelope| envelope.to.get()).collect();
    assert_eq!(asked, [2, 3, 4, 5], "at once");
    for id in 2..=5 {
        stand.receive(id, 1, append_accepted(1, 1, before));
    }
    assert_eq!(stand.reads, []);
    stand.receive_ack(2, 1);
    stand.receive_ack(2, 1);
    assert_eq!(stand.reads, [], "two of five");
    stand.receive_ack(3, 1);
    assert_eq!(stand.reads, [served_read(1, 1)]);
}

/// §6.4: an answer cannot confirm a round that has not begun.
#[test]
fn ack_for_unsent_heartbeat_does_not_confirm_read() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    let next = Round(stand.round.0 + 1);
    stand.receive(2, 1, append_accepted(1, 1, next));
    assert!(stand.has_ignored_input(Ignored::BeyondLog));
    stand.read(Linearizable).unwrap();
    assert_eq!(stand.reads, []);
}

/// §6.4: waiting reads share a round. Reads that arrive during it share the next one.
#[test]
fn pending_reads_share_heartbeat_round() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.clear_output();
    for _ in 0..5 {
        stand.read(Linearizable).unwrap();
    }
    assert_eq!(stand.take_sent_to(2).len(), 1);
    stand.receive_ack(2, 1);
    assert_eq!(stand.reads, [served_read(1, 1)], "the others came after it had begun");
    assert_eq!(stand.take_sent_to(2).len(), 1);
    stand.receive_ack(2, 1);
    assert_eq!(stand.reads.len(), 5);
}

/// §6.4: answers of learners do not count. In a joint phase both majorities are needed (§6).
#[test]
fn read_round_requires_quorum_of_voters() {
    let config = Config::new(n(1), 1);
    let mut stand = TestNode::leader_with_config(config, with_learners(&[1, 2, 3], &[4, 5]));
    stand.read(Linearizable).unwrap();
    stand.receive_ack(4, 1);
    stand.receive_ack(5, 1);
    assert_eq!(stand.reads, []);
    stand.receive_ack(2, 1);
    assert_eq!(stand.reads.len(), 1);
    stand.change_members(&voters(&[1, 4, 5])).unwrap();
    assert_eq!(stand.members(), joint_membership(&[1, 4, 5], &[1, 2, 3]).to_string());
    stand.read(Linearizable).unwrap();
    stand.receive_ack(2, 1);
    stand.receive_ack(3, 1);
    assert_eq!(stand.reads.len(), 1);
    stand.receive_ack(4, 1);
    assert_eq!(stand.reads.len(), 2);
}

/// A single server is its own majority.
#[test]
fn single_node_serves_reads_immediately() {
    let mut stand = TestNode::leader(&[1]);
    stand.read(Linearizable).unwrap();
    assert_eq!(stand.reads, [served_read(1, 1)]);
}

/// §6.4: a leader that steps down fails its reads, so that clients can try another node.
#[test]
fn deposed_leader_fails_pending_reads() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.read(Linearizable).unwrap();
    stand.receive(2, 2, heartbeat(at(1, 1), 1));
    let failed = ReadOutcome { id: ReadId(1), index: Err(ReadRefused::LeadershipLost) };
    assert_eq!(stand.reads, [failed]);
    let mut cut_off = TestNode::leader(&[1, 2, 3]);
    cut_off.read(Linearizable).unwrap();
    cut_off.advance(2 * ELECTION_TIMEOUT);
    assert_eq!(cut_off.reads, [failed], "never served from what may be old");
}

/// §6.4: a follower asks the leader for the index, then serves the read itself at that index. Its
/// waiting reads share one request.
#[test]
fn follower_read_requests_read_index_from_leader() {
    let mut stand = follower();
    stand.read(Linearizable).unwrap();
    assert_eq!(stand.take_sent(), ["n1@1 → n2 ReadIndex #1"]);
    stand.read(Linearizable).unwrap();
    stand.read(Linearizable).unwrap();
    assert_eq!(stand.take_sent(), [""; 0], "one request at a time");
    let answer = |number, index| Message::ReadIndexReply {
        ticket: RequestId { boot_id: 1, number },
        index: Some(LogIndex(index)),
    };
    stand.receive(2, 1, answer(1, 7));
    assert_eq!(stand.reads, [served_read(1, 7)]);
    assert_eq!(stand.take_sent(), ["n1@1 → n2 ReadIndex #2"]);
    stand.receive(2, 1, answer(1, 8));
    assert!(stand.has_ignored_input(Ignored::StaleReply));
    stand.receive(2, 1, answer(2, 9));
    assert_eq!(stand.reads, [served_read(1, 7), served_read(2, 9), served_read(3, 9)]);
}

/// §6.4: the leader handles a follower's request like its own reads: it answers only after a new
/// round.
#[test]
fn read_index_request_requires_heartbeat_round() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.clear_output();
    let ticket = RequestId { boot_id: 9, number: 4 };
    stand.receive(3, 1, Message::ReadIndex { ticket, lease: false });
    let began = stand.take_sent_to(3);
    assert_eq!(began, ["AppendEntries prev=1@1 commit=1 round=2 []"]);
    stand.receive(3, 1, append_accepted(1, 1, Round(1)));
    assert_eq!(stand.take_sent_to(3), [""; 0]);
    stand.receive_ack(2, 1);
    assert_eq!(stand.take_sent_to(3), ["ReadIndexReply #4 index=1"]);
}

fn config_skipping_read_round() -> Config {
    let mut config = Config::new(n(1), 1);
    config.read_requests_confirm = true;
    config
}

/// Whether the leader gives an index without a round to this node, which asks in this term.
fn replies_without_heartbeat_round(stand: &mut TestNode, from: u64, term: u64) -> bool {
    let ticket = RequestId { boot_id: 9, number: 4 };
    stand.clear_output();
    stand.receive(from, term, Message::ReadIndex { ticket, lease: false });
    stand.take_sent_to(from).iter().any(|told| told.starts_with("ReadIndexReply #4 index="))
}

/// Beyond the thesis: a request replaces the round if its sender and the leader are a majority.
#[test]
fn read_index_skips_heartbeat_if_requester_completes_quorum() {
    let mut four =
        TestNode::leader_with_config(config_skipping_read_round(), voters(&[1, 2, 3, 4]));
    assert!(!replies_without_heartbeat_round(&mut four, 2, 1));
    assert!(
        !replies_without_heartbeat_round(&mut four, 3, 1),
        "the other request may be older than this read"
    );
    let mut stand =
        TestNode::leader_with_config(config_skipping_read_round(), with_learners(&[1, 2, 3], &[4]));
    stand.read(Linearizable).unwrap();
    assert!(replies_without_heartbeat_round(&mut stand, 3, 1));
    assert_eq!(stand.reads, [], "the request may be older than the leader's own read");
    assert!(!replies_without_heartbeat_round(&mut stand, 4, 1), "a learner");
    stand.change_members(&voters(&[1, 2, 4])).unwrap();
    let answered = [2, 3, 4].map(|from| replies_without_heartbeat_round(&mut stand, from, 1));
    assert_eq!(answered, [true, false, false], "both majorities of a joint phase");
}

#[test]
fn read_index_fast_path_requires_current_term_and_commit() {
    let mut stand =
        TestNode::start(config_skipping_read_round(), Restored::empty(voters(&[1, 2, 3])));
    stand.win_election();
    assert!(!replies_without_heartbeat_round(&mut stand, 3, 1), "the commit index is not known");
    stand.receive_ack(2, 1);
    assert_eq!(
        [0, 1, 2].map(|term| replies_without_heartbeat_round(&mut stand, 2, term)),
        [false, true, false]
    );
}

/// The index of the answer is committed, but only entries that the leader has sent are known to be
/// its own.
#[test]
fn read_index_reply_commits_only_matched_entries() {
    let mut stand =
        TestNode::start(config_skipping_read_round(), Restored::empty(voters(&[1, 2, 3])));
    stand.receive(2, 1, append(at(0, 0), entries(1, &[1, 1]), 0));
    stand.receive(3, 2, heartbeat(at(1, 1), 0));
    stand.read(Linearizable).unwrap();
    let ticket = RequestId { boot_id: 1, number: 1 };
    stand.receive(3, 2, Message::ReadIndexReply { ticket, index: Some(LogIndex(2)) });
    assert_eq!((stand.commit_index(), &stand.reads[..]), (1, &[served_read(1, 2)][..]));
}

/// §6.4: a follower repeats a request without an answer. A node that does not lead refuses it. The
/// follower ignores answers to requests from before its restart.
#[test]
fn read_index_request_is_retried_and_rejected_by_non_leader() {
    let mut stand = follower();
    stand.read(Linearizable).unwrap();
    stand.clear_output();
    stand.advance(HEARTBEAT);
    assert_eq!(stand.take_sent(), ["n1@1 → n2 ReadIndex #1"]);
    let ticket = RequestId { boot_id: 77, number: 1 };
    stand.receive(2, 1, Message::ReadIndexReply { ticket, index: Some(LogIndex(0)) });
    assert!(stand.has_ignored_input(Ignored::StaleReply));
    stand.receive(3, 1, Message::ReadIndex { ticket, lease: false });
    assert_eq!(stand.take_sent(), ["n1@1 → n3 ReadIndexReply #1 refused"]);
    stand.receive(3, 2, heartbeat(at(0, 0), 0));
    let failed = ReadOutcome { id: ReadId(1), index: Err(ReadRefused::LeadershipLost) };
    assert_eq!(stand.reads, [failed]);
    let mut alone = TestNode::new(&[1, 2, 3]);
    assert_eq!(alone.read(Linearizable), Err(ReadRefused::NoLeader));
}

#[test]
fn read_index_request_is_not_repeated_at_early_timer() {
    let mut stand = follower();
    stand.read(Linearizable).unwrap();
    stand.clear_output();
    stand.pause(HEARTBEAT - 1);
    stand.step(Input::Timer);
    assert_eq!(stand.take_sent(), [""; 0]);
}

/// §6.4.1: a read uses a lease only if both the configuration and the read allow it. Otherwise it
/// needs a majority.
#[test]
fn lease_read_requires_opt_in() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.read(Lease).unwrap();
    assert_eq!(stand.reads, [], "not configured");
    let mut stand = TestNode::leader_with_config(lease_config(0), voters(&[1, 2, 3]));
    stand.read(Linearizable).unwrap();
    assert_eq!(stand.reads, [], "not wanted");
    stand.read(Lease).unwrap();
    assert_eq!(stand.reads, [served_read(2, 1)]);
}

/// §6.4.1: the others may elect a leader after one election timeout, while this one still waits for them.
#[test]
fn leader_that_outlasts_stickiness_of_followers_has_no_lease() {
    let mut stand = TestNode::leader_with_config(lease_config(0), voters(&[1, 2, 3]));
    stand.advance(ELECTION_TIMEOUT);
    // A late answer keeps the quorum, but its promise has run out.
    stand.receive(2, 1, append_accepted(1, 1, Round(1)));
    stand.read(Lease).unwrap();
    stand.advance(2 * ELECTION_TIMEOUT - 1);
    assert!(stand.is_leader());
    assert_eq!(stand.reads, []);
}

/// §6.4.1: a lease is optional also for a follower's reads. The leader's lease answers a request only if all
/// reads that share it allow that.
#[test]
fn follower_lease_read_requires_opt_in() {
    let mut stand = TestNode::leader_with_config(lease_config(0), voters(&[1, 2, 3]));
    for (number, lease) in [(1, false), (2, true)] {
        let ticket = RequestId { boot_id: 9, number };
        stand.clear_output();
        stand.receive(3, 1, Message::ReadIndex { ticket, lease });
        let at_once = stand.take_sent_to(3).contains(&format!("ReadIndexReply #{number} index=1"));
        assert_eq!(at_once, lease);
    }
    for (reads, request) in [(&[Lease, Lease][..], " lease"), (&[Lease, Linearizable], "")] {
        let mut stand = follower();
        // This request is already on its way, so the other reads share the next one.
        stand.read(Linearizable).unwrap();
        for &how in reads {
            stand.read(how).unwrap();
        }
        stand.clear_output();
        let (ticket, index) = (RequestId { boot_id: 1, number: 1 }, Some(LogIndex(0)));
        stand.receive(2, 1, Message::ReadIndexReply { ticket, index });
        assert_eq!(stand.take_sent(), [format!("n1@1 → n2 ReadIndex #2{request}")]);
    }
}

/// §6.4.1: a lease relies on followers that wait an election timeout. Without leases, they need not
/// wait for a leader whose process has ended.
#[test]
fn leases_disable_fast_failover_when_leader_is_gone() {
    for leases in [false, true] {
        let config = if leases { lease_config(0) } else { Config::new(n(1), 1) };
        let mut stand = TestNode::start(config, Restored::empty(voters(&[1, 2, 3])));
        stand.receive(2, 1, heartbeat(at(0, 0), 0));
        stand.step(Input::PeerGone(n(3)));
        assert!(stand.millis_until_timer() >= ELECTION_TIMEOUT, "node 3 does not lead");
        stand.step(Input::PeerGone(n(2)));
        assert_eq!(stand.millis_until_timer() < ELECTION_TIMEOUT, !leases);
        stand.clear_output();
        stand.receive(3, 2, vote_request(at(0, 0)));
        assert_eq!(stand.has_ignored_input(Ignored::LeaderIsAlive), leases);
        assert_eq!(stand.voted_for(), (!leases).then_some(3));
    }
}

/// §6.4.1: a lease lasts for an election timeout minus the drift of the clocks. It begins when the
/// heartbeats are sent that a majority answers, not when the answers arrive.
#[test]
fn lease_starts_at_heartbeat_send_time() {
    // With a clock error of up to a tenth, the lease lasts 300 ms · 0.9 / 1.1 = 245.45 ms.
    for (drift, lasts) in [(0, ELECTION_TIMEOUT), (100_000, 246)] {
        let mut stand = TestNode::leader_with_config(lease_config(drift), voters(&[1, 2, 3]));
        stand.advance(HEARTBEAT);
        let round = stand.round;
        // The answer is slow: the next heartbeats have already been sent.
        stand.advance(HEARTBEAT + 10);
        stand.receive(2, 1, append_accepted(1, 1, round));
        stand.advance(lasts - (HEARTBEAT + 10) - 1);
        stand.clear_output();
        stand.read(Lease).unwrap();
        assert_eq!(stand.reads.len(), 1, "{drift}: almost at its end");
        stand.advance(1);
        stand.clear_output();
        if stand.is_leader() {
            stand.read(Lease).unwrap();
            assert_eq!(stand.reads, [], "{drift}: at its end");
        }
    }
}

/// §6.4.1: a lease needs answers of a majority, and like any read a commit in the leader's term.
#[test]
fn lease_requires_commit_in_current_term() {
    let disk = TestNode::with_log(&[1, 2, 3], 1, &[1]).disk;
    let mut stand = TestNode::start(lease_config(0), disk);
    stand.fire_timer();
    stand.receive_vote(2, true);
    stand.receive_vote(2, true);
    assert!(stand.is_leader());
    let round = stand.round;
    stand.receive(2, 2, append_accepted(1, 1, round));
    stand.read(Lease).unwrap();
    assert_eq!(stand.reads, []);
}

/// §6.4.1: leases require that a server does not vote if it has just heard from its leader, even
/// after a restart or in a newer term.
#[test]
fn no_vote_is_granted_while_lease_may_hold() {
    let disk = Restored::empty(voters(&[1, 2, 3]));
    let mut stand = TestNode::start(lease_config(0), disk);
    stand.advance(ELECTION_TIMEOUT - 1);
    stand.receive(3, 4, vote_request(at(9, 3)));
    assert!(stand.has_ignored_input(Ignored::LeaderIsAlive));
    assert_eq!((stand.term(), stand.voted_for()), (0, None));
    stand.receive(2, 1, heartbeat(at(0, 0), 0));
    stand.receive(3, 5, append_accepted(0, 0, Round(1)));
    assert_eq!((stand.term(), stand.leader_id()), (5, None));
    stand.receive(3, 6, vote_request(at(9, 3)));
    assert_eq!((stand.term(), stand.voted_for()), (5, None));
    stand.advance(ELECTION_TIMEOUT);
    stand.receive(3, 6, vote_request(at(9, 3)));
    assert_eq!((stand.term(), stand.voted_for()), (6, Some(3)));
}

/// §6.4: a read can wait on any server until an index is applied, up to a timeout.
#[test]
fn read_can_wait_for_applied_index() {
    let mut stand = follower();
    stand.receive(2, 1, append(at(0, 0), entries(1, &[1, 1]), 1));
    stand.read(AtLeast(LogIndex(1))).unwrap();
    stand.read(AtLeast(LogIndex(2))).unwrap();
    assert_eq!(stand.reads, [served_read(1, 1)]);
    stand.receive(2, 1, heartbeat(at(2, 1), 2));
    assert_eq!(stand.reads, [served_read(1, 1), served_read(2, 2)]);
    stand.read(AtLeast(LogIndex(9))).unwrap();
    stand.advance(ELECTION_TIMEOUT);
    let commit = LogIndex(2);
    let failed = ReadOutcome { id: ReadId(3), index: Err(ReadRefused::NotReached { commit }) };
    assert_eq!(stand.reads[2], failed);
}

/// §6.4, the whole process: a leader that was cut off serves no read that could miss a commit of
/// the next leader. The next leader serves reads.
#[test]
fn partitioned_leader_serves_no_stale_read() {
    for how in [Linearizable, Lease] {
        let mut room = Cluster::with_members(3, &voters(&[1, 2, 3]), |config| {
            config.lease_clock_drift_ppm = Some(0);
        });
        room.advance(ELECTION_TIMEOUT); // Until then an earlier leader may have a lease.
        room.elect(1);
        room.advance(HEARTBEAT);
        room.node(1).clear_output();
        room.cut_off = vec![1];
        let mut from_lease = 0;
        for _ in 0..150 {
            let _ = room.node(1).read(how);
            let reads = std::mem::take(&mut room.node(1).reads);
            if reads.iter().any(|read| read.index.is_ok()) {
                from_lease += 1;
                assert_eq!(room.leaders(), [(1, 1)], "nobody else leads");
            }
            room.advance(10);
        }
        assert_eq!(from_lease > 0, how == Lease);
        let (_, leader) = *room.leaders().last().expect("two of three");
        assert_ne!(leader, 1);
        room.node(leader).propose(&["a"]).unwrap();
        room.deliver_all();
        assert_eq!(room.node(1).read(how), Err(ReadRefused::NoLeader), "it has stepped down");
        room.node(leader).read(how).unwrap();
        room.deliver_all();
        let commit = room.node(leader).commit_index();
        assert_eq!(room.node(leader).reads, [served_read(1, commit)]);
    }
}

/// §6.2: a leader without answers from a majority for two election timeouts steps down, so that
/// clients try other nodes. A leader with a majority stays, even if some servers are silent.
#[test]
fn leader_without_quorum_steps_down() {
    let mut stand = TestNode::leader(&[1, 2, 3, 4, 5]);
    for _ in 0..20 {
        stand.advance(HEARTBEAT);
        stand.receive_ack(4, 1);
        stand.receive_ack(5, 1);
    }
    assert!(stand.is_leader());
    stand.clear_output();
    for _ in 0..11 {
        stand.advance(HEARTBEAT);
        stand.receive_ack(4, 1);
    }
    assert!(stand.is_leader());
    stand.advance(HEARTBEAT);
    assert_eq!(stand.role_and_term(), (RoleKind::Follower, 1));
    assert!(stand.events.contains(&Event::QuorumLost { term: raft_core::Term(1) }));
}

/// §6.4: a message to another group or another node, or from the node itself, confirms nothing.
#[test]
fn misaddressed_acks_do_not_confirm_read_round() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.read(Consistency::Linearizable).unwrap();
    let right = Envelope {
        group: GroupId(0),
        from: n(2),
        to: n(1),
        term: raft_core::Term(1),
        disk_epoch: DiskEpoch(0),
        message: append_accepted(1, 1, stand.round),
    };
    stand.deliver(Envelope { group: GroupId(7), ..right.clone() });
    stand.deliver(Envelope { to: n(3), ..right.clone() });
    stand.deliver(Envelope { from: n(1), ..right.clone() });
    assert_eq!(stand.reads, []);
    stand.deliver(right);
    assert_eq!(stand.reads.len(), 1);
}

#[test]
fn lease_request_of_follower_waits_for_round_once_lease_has_expired() {
    let mut stand = TestNode::leader_with_config(lease_config(0), voters(&[1, 2, 3]));
    stand.pause(ELECTION_TIMEOUT);
    stand.receive(2, 1, Message::ReadIndex { ticket: ticket(1), lease: true });
    assert!(stand.take_sent_to(2).iter().all(|it| it.starts_with("AppendEntries")));
    stand.receive_ack(3, 1);
    assert_eq!(stand.take_sent_to(2), ["ReadIndexReply #1 index=1"]);
}

#[test]
fn lease_answer_ends_earlier_request_of_follower() {
    let mut stand = TestNode::leader_with_config(lease_config(0), voters(&[1, 2, 3]));
    stand.receive(2, 1, Message::ReadIndex { ticket: ticket(1), lease: false });
    stand.clear_output();
    stand.receive(2, 1, Message::ReadIndex { ticket: ticket(2), lease: true });
    stand.receive_all_acks();
    assert_eq!(stand.take_sent_to(2), ["ReadIndexReply #2 index=1"]);
}

#[test]
fn lease_is_not_used_while_transfer_target_catches_up() {
    let mut stand = TestNode::leader_with_config(lease_config(0), voters(&[1, 2, 3]));
    stand.propose(&["a"]).unwrap();
    stand.transfer(Some(2)).unwrap();
    stand.read(Lease).unwrap();
    assert_eq!(stand.reads, []);
}
