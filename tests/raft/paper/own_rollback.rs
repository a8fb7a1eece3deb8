//! Disks that were rolled back: which reports block an election, and what contradicts a commit. The
//! golden scripts `old_cop…` have whole elections.

use raft_core::{
    Config, Consistency, DirectoryId, Entry, Envelope, GroupId, Input, LogIndex, LogPosition,
    Membership, Message, Origin, RequestId, Restored, RoleKind, Timestamp,
};
use raft_tests::builders::{
    append, at, committed, config_entry, entries, entry, heartbeat, n, pre_vote_request, snapshot,
    voters, with_learners,
};
use raft_tests::test_node::TestNode;

use crate::s7_install::fetch_snapshot;

const CLUSTER: Option<DirectoryId> = DirectoryId::new(10);
const THIRD: Option<DirectoryId> = DirectoryId::new(30);

fn empty_node(members: Membership) -> TestNode {
    TestNode::start(Config::new(n(1), 1), Restored::empty(members))
}

#[test]
fn report_blocks_election_only_if_of_same_lineage() {
    let other = DirectoryId::new(77);
    for (mut origin, is_blocked) in [
        (Origin::new(THIRD, CLUSTER), true),
        (Origin::new(other, CLUSTER), true), // It has replaced the member since.
        (Origin::new(THIRD, None), true),    // It has restarted, and knows of no commit yet.
        (Origin::new(other, None), false),
        (Origin::new(THIRD, other), false), // Its cluster was restored from a backup.
    ] {
        let mut stand = empty_node(voters(&[1, 2, 3]).named(CLUSTER, THIRD.map(|it| (n(3), it))));
        origin.committed = Some((at(9, 1), Timestamp(0)));
        stand.receive_origin(3, origin);
        stand.become_candidate();
        assert_eq!(stand.role_and_term().0 == RoleKind::PreCandidate, is_blocked, "{origin:?}");
    }
}

#[test]
fn report_beside_dropped_message_blocks_election_unless_misdirected_or_absurd() {
    for (group, term, is_blocked) in [(0, 1, true), (7, 1, false), (0, u64::MAX, false)] {
        let mut stand = TestNode::with_log(&[1, 2, 3], 1, &[1]);
        stand.receive(2, 1, heartbeat(at(1, 1), 0));
        // A node that hears from a leader drops requests for votes.
        let request = stand.envelope(3, term, pre_vote_request(at(9, 1)));
        let request = Envelope { group: GroupId(group), ..request };
        stand.node.receive(stand.now, committed(at(9, 1), 0), request);
        stand.become_candidate();
        assert_eq!(stand.role_and_term().0 == RoleKind::PreCandidate, is_blocked, "{group} {term}");
    }
}

#[test]
fn origin_names_last_applied_entry_and_window() {
    let origin = follower().node.origin();
    assert_eq!(origin.applied, Some(LogIndex(3)));
    assert_eq!(origin.committed.map(|(position, _)| position), Some(at(3, 2)));
    assert_eq!(origin.snapshot_window_bytes, Some(0));
}

#[test]
fn report_between_pre_vote_and_vote_blocks_election() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 1, &[1]);
    stand.become_candidate();
    stand.receive_origin(3, committed(at(2, 1), 0));
    // The peer has restarted, and applies its log again.
    stand.receive_origin(3, committed(LogPosition::ZERO, 0));
    stand.receive_vote(2, true);
    assert_eq!(stand.role_and_term().0, RoleKind::Candidate);
}

/// A log of a later term has the entry, or its history has lost that for good.
#[test]
fn report_blocks_no_log_that_reaches_it() {
    for (log, reported) in [([1, 1], at(2, 1)), ([1, 2], at(9, 1))] {
        let mut stand = TestNode::with_log(&[1, 2, 3], 2, &log);
        stand.receive_origin(3, committed(reported, 0));
        stand.win_election();
    }
}

#[test]
fn report_ends_only_when_another_leader_has_committed_in_its_term() {
    for (reporter, commit, is_blocked) in [(3, 2, false), (3, 1, true), (2, 2, true)] {
        let mut stand = TestNode::new(&[1, 2, 3]);
        stand.receive_origin(reporter, committed(at(9, 2), 0));
        stand.receive(2, 2, append(at(0, 0), entries(1, &[1, 2]), commit));
        stand.become_candidate();
        let role = stand.role_and_term().0;
        assert_eq!(role == RoleKind::PreCandidate, is_blocked, "{reporter}, {commit}");
    }
}

#[test]
fn only_voter_leads_despite_report_of_learner() {
    let mut stand = empty_node(with_learners(&[1], &[2]));
    stand.receive_origin(2, committed(at(9, 1), 0));
    stand.fire_timer();
    assert!(stand.is_leader());
}

/// Node 1 has committed 1@1 2@2 3@2, and follows node 2 in term 5.
fn follower() -> TestNode {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.receive(2, 5, append(at(0, 0), entries(1, &[1, 2, 2, 2]), 3));
    stand
}

#[test]
fn leader_position_contradicts_commit_only_if_no_log_can_have_both() {
    let contradicting = [at(1, 2), at(2, 1), at(3, 3), at(4, 1), at(9, 1)];
    let fitting = [at(1, 1), at(3, 2), at(4, 3), at(9, 2)];
    for position in contradicting.into_iter().chain(fitting) {
        let mut stands = [follower(), follower()];
        stands[0].receive(2, 5, heartbeat(position, 3));
        let snapshot = snapshot(position, 10, voters(&[1, 2, 3]));
        stands[1].receive(2, 5, Message::InstallSnapshot { snapshot });
        let expected = contradicting.contains(&position).then_some(n(2));
        assert_eq!(stands.map(|it| it.node.contradicted_by()), [expected; 2], "{position}");
    }
}

/// Otherwise one returning survivor would stop a cluster that works.
#[test]
fn report_of_diverged_peer_stops_no_follower() {
    let mut stand = follower();
    stand.receive_origin(3, committed(at(9, 1), 0));
    assert_eq!(stand.node.contradicted_by(), None);
}

#[test]
fn leader_with_compacted_log_confronts_only_diverged_peer() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 4, &[1, 2, 2, 4]);
    stand.win_election();
    stand.receive_all_acks();
    stand.take_snapshot(5, b"state");
    assert_eq!(stand.node.compact_log(0), at(5, 5));
    for (reported, proof) in [
        (at(1, 1), None),
        (at(3, 2), None),
        (at(4, 4), None),
        (at(9, 5), None),
        (at(2, 1), Some(at(2, 2))),
        (at(3, 3), Some(at(3, 2))),
        (at(9, 4), Some(at(5, 5))),
    ] {
        stand.fire_timer();
        stand.receive_all_acks();
        stand.clear_output();
        stand.receive_origin(3, committed(reported, 0));
        stand.step(Input::Timer);
        let prev = |envelope: &Envelope| match envelope.message {
            Message::AppendEntries { prev, .. } => prev,
            _ => panic!("{envelope}"),
        };
        assert_eq!(stand.messages.first().map(prev), proof, "{reported}");
        assert_eq!(stand.node.contradicted_by(), None);
    }
}

#[test]
fn leader_sends_twin_of_reported_entry_once_in_a_round() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 2, &[1, 2, 2]);
    stand.win_election();
    stand.receive_all_acks();
    for (timestamp, messages) in [(0, 0), (7, 1), (7, 0)] {
        stand.clear_output();
        stand.receive_origin(3, committed(at(2, 2), timestamp));
        stand.step(Input::Timer);
        let sent = stand.take_sent_to(3);
        assert_eq!(sent.len(), messages, "{sent:?}");
        assert!(sent.iter().all(|it| it.contains("prev=1@1") && it.contains("[2@2")), "{sent:?}");
    }
}

#[test]
fn read_index_below_commit_at_request_is_contradiction() {
    for index in [2, 3] {
        let mut stand = follower();
        stand.read(Consistency::Linearizable).unwrap();
        // The answer is late, and a heartbeat has overtaken it.
        stand.receive(2, 5, heartbeat(at(4, 2), 4));
        let ticket = RequestId { boot_id: 1, number: 1 };
        stand.receive(2, 5, Message::ReadIndexReply { ticket, index: Some(LogIndex(index)) });
        assert_eq!(stand.node.contradicted_by().is_some(), index == 2);
        assert_eq!(stand.reads[0].index.is_err(), index == 2);
    }
}

#[test]
fn report_without_any_id_blocks_no_named_cluster() {
    let mut stand = empty_node(voters(&[1, 2, 3]).named(CLUSTER, []));
    stand.receive_origin(3, committed(at(9, 1), 0));
    stand.win_election();
}

#[test]
fn deposed_leader_does_not_confront_peer_with_uncommitted_entry() {
    let mut stand = TestNode::newly_elected(&[1, 2, 3]);
    stand.clear_output();
    stand.receive_origin(3, committed(at(1, 2), 7));
    stand.poll_until_idle();
    assert_eq!(stand.messages, []);
}

#[test]
fn other_timestamp_or_command_at_same_position_is_contradiction() {
    let command = |text| entry(1, 1, text);
    let members = |cluster| config_entry(1, 1, voters(&[1, 2, 3]).named(cluster, []));
    for (own, theirs, contradicts) in [
        (command(""), Entry { timestamp: Timestamp(7), ..command("") }, true),
        (command("a"), command("b"), true),
        (command("a"), command(""), true),
        (command(""), command("a"), true),
        (members(None), members(CLUSTER), false), // An earlier release has stored less.
    ] {
        let mut stand = TestNode::new(&[1, 2, 3]);
        stand.receive(2, 1, append(at(0, 0), vec![own], 0));
        stand.receive(3, 2, append(at(0, 0), vec![theirs.clone()], 0));
        assert_eq!(stand.node.contradicted_by().is_some(), contradicts, "{theirs:?}");
    }
}

#[test]
fn compacted_entry_is_compared_for_64_terms_and_then_only_with_base() {
    let terms: Vec<u64> = (1..=70).collect();
    for (position, contradicts) in [(at(6, 5), true), (at(5, 70), false), (at(5, 71), true)] {
        let mut stand = TestNode::with_log(&[1, 2, 3], 71, &terms);
        stand.receive(2, 71, heartbeat(at(70, 70), 70));
        stand.take_snapshot(70, b"state");
        stand.node.compact_log(0);
        stand.receive(2, 71, heartbeat(position, 70));
        assert_eq!(stand.node.contradicted_by().is_some(), contradicts, "{position}");
    }
}

#[test]
fn entry_that_installed_snapshot_has_skipped_is_no_contradiction() {
    let mut stand = follower();
    stand.take_snapshot(3, b"state");
    stand.node.compact_log(0);
    fetch_snapshot(&mut stand, 2, 5, &snapshot(at(9, 5), 10, voters(&[1, 2, 3])));
    stand.receive(2, 5, heartbeat(at(7, 4), 7));
    assert_eq!((stand.commit_index(), stand.node.contradicted_by()), (9, None));
}

#[test]
fn commit_is_stored_only_behind_durable_log_and_term() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 1, &[1, 1]);
    stand.receive(2, 1, append(at(2, 1), Vec::new(), 1));
    stand.stall_disk();
    stand.receive(2, 1, append(at(2, 1), entries(3, &[1]), 3));
    let durable = raft_core::DurableCommit { position: at(2, 1), term: raft_core::Term(1) };
    assert_eq!((stand.commit_index(), stand.node.durable_commit()), (3, Some(durable)));
    stand.receive(3, 2, append(at(3, 1), Vec::new(), 3));
    assert_eq!(stand.node.durable_commit(), None);
}

#[test]
fn stored_commit_counts_only_if_log_has_its_entry_and_term() {
    for (position, term, commit) in
        [(at(2, 1), 2, 2), (at(2, 2), 2, 0), (at(4, 2), 2, 0), (at(2, 1), 3, 0)]
    {
        let mut stand = TestNode::with_log(&[1, 2, 3], 2, &[1, 1, 2]);
        stand
            .node
            .restore_commit(raft_core::DurableCommit { position, term: raft_core::Term(term) });
        assert_eq!(stand.commit_index(), commit, "{position} in term {term}");
    }
}
