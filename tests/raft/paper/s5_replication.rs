//! §5.3: log replication; AppendEntries of Figure 2, both sides.

use raft_core::{Fate, Ignored, LogIndex, PeerStatus, ProposalOutcome, ReplicationState, Round};
use raft_tests::builders::{
    append, append_accepted, append_rejected, at, entries, entry, heartbeat, n,
};
use raft_tests::cluster::Cluster;
use raft_tests::test_node::{HEARTBEAT, TestNode};

fn peer_status(stand: &TestNode, id: u64) -> PeerStatus {
    let peers = stand.node.status().peers;
    *peers.iter().find(|peer| peer.id == n(id)).expect("a member")
}

/// Node 1 leads term 8 with the log of the leader in Figure 7 and one more entry.
fn leader_of_figure_7() -> TestNode {
    let mut stand = TestNode::with_log(&[1, 2, 3], 7, &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6]);
    stand.win_election();
    stand.clear_output();
    stand
}

/// A follower with this log that has heard from its leader, n2, in `term`.
fn follower(term: u64, log: &[u64]) -> TestNode {
    let mut stand = TestNode::with_log(&[1, 2, 3], term, log);
    stand.receive(2, term, heartbeat(at(0, 0), 0));
    stand.clear_output();
    stand
}

// The leader's side.

/// §5.3: a leader appends a command to its log as a new entry, with its term and the next index.
#[test]
fn leader_appends_command_at_own_term_and_next_index() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    let proposed = stand.propose(&["a", "b"]).unwrap();
    assert_eq!((proposed.first, proposed.last), (at(2, 1), at(3, 1)));
    assert_eq!(stand.log(), "1@1 2@1=a 3@1=b");
}

/// §5.3: new entries go to all other servers at once, in one message each. One round is enough.
#[test]
fn new_entries_replicate_to_all_followers_in_parallel() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.propose(&["a", "b"]).unwrap();
    let entries = "AppendEntries prev=1@1 commit=1 round=1 [2@1=a 3@1=b]";
    assert_eq!(stand.take_sent(), [format!("n1@1 → n2 {entries}"), format!("n1@1 → n3 {entries}")]);
    stand.receive_ack(2, 3);
    assert_eq!(stand.commit_index(), 3);
}

/// §5.3: an entry is committed when a majority has it. Only then is it applied and its client
/// answered.
#[test]
fn entry_commits_on_majority_ack() {
    for (size, acknowledgements) in [(2, 1), (3, 1), (4, 2), (5, 2), (6, 3), (7, 3)] {
        let ids: Vec<u64> = (1..=size).collect();
        let mut stand = TestNode::leader(&ids);
        let run = stand.propose(&["a"]).unwrap();
        for id in 2..2 + acknowledgements {
            assert_eq!((stand.commit_index(), stand.take_applied().as_str()), (1, ""), "of {size}");
            assert_eq!(stand.proposals, []);
            stand.receive_ack(id, 2);
        }
        assert_eq!(
            (stand.commit_index(), stand.take_applied().as_str()),
            (2, "2@1=a"),
            "of {size}"
        );
        let outcome = ProposalOutcome { first: run.first, last: run.last, fate: Fate::Committed };
        assert_eq!(stand.proposals, [outcome]);
    }
}

/// §5.3: a single server commits when its own disk has the entry.
#[test]
fn single_node_commits_when_entry_is_durable() {
    let mut stand = TestNode::leader(&[1]);
    stand.stall_disk();
    stand.propose(&["a"]).unwrap();
    assert_eq!(stand.commit_index(), 1);
    stand.sync_oldest_write();
    assert_eq!(stand.commit_index(), 2);
}

/// §5.3 with Figure 2 (stable storage): a leader does not count itself for entries that are not on
/// its disk. The other servers may commit them without it (thesis §10.2.1).
#[test]
fn leader_counts_itself_only_for_durable_entries() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.stall_disk();
    stand.propose(&["a"]).unwrap();
    assert_eq!(stand.take_sent_to(2).len(), 1, "sent while the own disk is at it");
    stand.receive_ack(2, 2);
    assert_eq!(stand.commit_index(), 1);
    stand.receive_ack(3, 2);
    assert_eq!(stand.commit_index(), 2);
}

/// §5.3: a leader keeps sending missing entries to a follower that has crashed or lost messages,
/// even after they are committed and the client is answered.
#[test]
fn leader_retries_until_followers_have_all_entries() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.propose(&["a"]).unwrap();
    stand.receive_ack(2, 2);
    assert_eq!(stand.commit_index(), 2);
    let lost = stand.take_sent_to(3);
    assert!(lost.iter().any(|message| message.ends_with("[2@1=a]")));
    for times in 0..10 {
        let is_sent_again = (0..20).any(|_| {
            stand.messages.clear();
            stand.advance(HEARTBEAT);
            stand.receive_ack(2, 2);
            stand.receive_ack(3, 1);
            stand.receive(3, 1, append_rejected(2, at(1, 1), stand.round));
            stand.take_sent_to(3).iter().any(|message| message.ends_with("[2@1=a]"))
        });
        assert!(is_sent_again, "after it was lost {times} times");
    }
}

/// §5.3: the leader never waits for a slow minority.
#[test]
fn slow_minority_does_not_delay_commit() {
    let mut stand = TestNode::leader(&[1, 2, 3, 4, 5]);
    for count in 1..100 {
        stand.propose(&["a"]).unwrap();
        stand.receive_ack(2, count + 1);
        stand.receive_ack(4, count + 1);
        assert_eq!(stand.commit_index(), count + 1);
    }
}

/// §5.3: a committed entry also commits all entries before it, including those of earlier leaders.
#[test]
fn commit_includes_all_earlier_entries() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 3, &[1, 2, 3]);
    stand.win_election();
    stand.propose(&["a"]).unwrap();
    stand.receive_ack(3, 5);
    assert_eq!(stand.commit_index(), 5);
    assert_eq!(stand.take_applied(), "1@1 2@2 3@3 4@4 5@4=a");
}

/// §5.3: every later AppendEntries contains the commit index, heartbeats included. An idle leader
/// sends it at once.
#[test]
fn append_entries_always_carries_commit_index() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.propose(&["a"]).unwrap();
    stand.clear_output();
    stand.receive_ack(2, 2);
    let news = ["AppendEntries prev=2@1 commit=2 round=1 []"];
    assert_eq!(stand.take_sent_to(2), news);
    stand.advance(HEARTBEAT);
    assert_eq!(stand.take_sent_to(3)[0], "AppendEntries prev=1@1 commit=2 round=2 []");
    stand.propose(&["b"]).unwrap();
    assert_eq!(stand.take_sent_to(2), ["AppendEntries prev=2@1 commit=2 round=2 [3@1=b]"]);
}

/// §5.3: a new leader assumes that every follower has its whole log (nextIndex), and counts nothing
/// as replicated (matchIndex; Figure 2, state of leaders).
#[test]
fn new_leader_starts_next_index_at_log_end() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 7, &[1, 4, 6]);
    stand.win_election();
    let told = stand.take_sent_to(2);
    assert_eq!(told[told.len() - 1], "AppendEntries prev=3@6 commit=0 round=1 [4@8]");
    assert_eq!(peer_status(&stand, 2).match_index, LogIndex(0));
    stand.restart();
    stand.win_election();
    assert_eq!(
        peer_status(&stand, 2).match_index,
        LogIndex(0),
        "an earlier leadership does not count"
    );
}

/// Figure 2 (leaders): entries are sent from nextIndex on, and a success advances nextIndex and
/// matchIndex.
#[test]
fn ack_advances_next_and_match_index() {
    let mut stand = leader_of_figure_7();
    stand.receive_ack(2, 11);
    let peer = peer_status(&stand, 2);
    assert_eq!((peer.match_index, peer.next_index), (LogIndex(11), LogIndex(12)));
    assert_eq!(peer.replication_state, ReplicationState::Replicate);
    stand.propose(&["a"]).unwrap();
    let told = stand.take_sent_to(2);
    assert_eq!(told[told.len() - 1], "AppendEntries prev=11@8 commit=11 round=1 [12@8=a]");
}

/// Figure 2 (leaders): acknowledgements may arrive in any order, and matchIndex never falls.
#[test]
fn late_ack_does_not_lower_match_index() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.propose(&["a", "b"]).unwrap();
    stand.receive_ack(2, 3);
    stand.receive_ack(2, 2);
    stand.receive(2, 1, append_rejected(2, at(1, 1), Round(1)));
    assert_eq!(peer_status(&stand, 2).match_index, LogIndex(3));
    assert_eq!(stand.commit_index(), 3);
}

/// §5.3: only entries on a follower's disk count, not those that it has merely received.
#[test]
fn non_durable_follower_entries_do_not_count() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.propose(&["a"]).unwrap();
    let round = stand.round;
    stand.receive(2, 1, append_accepted(1, 2, round));
    stand.receive(3, 1, append_accepted(1, 2, round));
    assert_eq!((stand.commit_index(), peer_status(&stand, 2).match_index), (1, LogIndex(1)));
}

/// §5.3: after a refusal the leader moves nextIndex back and tries again at once.
#[test]
fn rejected_append_lowers_next_index_and_retries() {
    let mut stand = leader_of_figure_7();
    let round = stand.round;
    stand.receive(2, 8, append_rejected(10, at(9, 6), round));
    assert_eq!(stand.take_sent_to(2), ["AppendEntries prev=9@6 commit=0 round=1 [10@6 11@8]"]);
    // The leader skips a whole term of its own log or of the follower's at a time (end of §5.3).
    stand.receive(3, 8, append_rejected(10, at(6, 4), round));
    assert_eq!(
        stand.take_sent_to(3),
        ["AppendEntries prev=5@4 commit=0 round=1 [6@5 7@5 8@6 9@6 10@6 11@8]"]
    );
}

/// §5.3: nextIndex moves back at most to the beginning, where all logs agree.
#[test]
fn next_index_backtracking_stops_at_log_start() {
    let mut stand = leader_of_figure_7();
    let round = stand.round;
    stand.receive(2, 8, append_rejected(10, at(0, 0), round));
    let told = stand.take_sent_to(2);
    assert!(told[0].starts_with("AppendEntries prev=0@0 "), "{told:?}");
}

/// §5.3: a late refusal of an earlier request does not move nextIndex.
#[test]
fn late_rejection_does_not_move_next_index() {
    let mut stand = leader_of_figure_7();
    let round = stand.round;
    stand.receive(2, 8, append_rejected(10, at(9, 6), round));
    stand.clear_output();
    stand.receive(2, 8, append_rejected(10, at(3, 1), round));
    assert_eq!(stand.take_sent_to(2), [""; 0]);
    assert_eq!(peer_status(&stand, 2).next_index, LogIndex(10));
}

/// §5.3: all followers of Figure 7, (a) to (f), reach the leader's log through refusals and new
/// entries. (The golden script `figure_7` shows each message.)
#[test]
fn figure_7_followers_converge_to_leader_log() {
    let logs: [&[u64]; 6] = [
        &[1, 1, 1, 4, 4, 5, 5, 6, 6],
        &[1, 1, 1, 4],
        &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
        &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
        &[1, 1, 1, 4, 4, 4, 4],
        &[1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
    ];
    for log in logs {
        let mut room = Cluster::new(3);
        room.set_log(1, 7, &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6]);
        room.set_log(2, 7, &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6]);
        room.set_log(3, 7, log);
        room.cut_off = vec![3];
        room.elect(1);
        room.cut_off.clear();
        room.advance(2 * HEARTBEAT);
        assert_eq!(room.node(3).log(), room.node(1).log());
        assert_eq!(room.node(3).commit_index(), 11);
    }
}

/// §5.3 (Leader Append-Only): a leader never changes or removes entries in its own log, whatever
/// messages arrive.
#[test]
fn leader_never_overwrites_own_log() {
    let mut stand = leader_of_figure_7();
    let log = stand.log();
    let round = stand.round;
    stand.receive(2, 8, append_rejected(10, at(0, 0), round));
    stand.receive(3, 8, append(at(3, 1), entries(4, &[7, 7]), 5));
    stand.receive(3, 7, append(at(3, 1), entries(4, &[7, 7]), 5));
    stand.propose(&["a"]).unwrap();
    assert_eq!(stand.log(), format!("{log} 12@8=a"));
}

/// §5.3: a leader creates at most one entry for an index in its term, so index and term identify
/// the content.
#[test]
fn leader_creates_one_entry_per_index() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    let first = stand.propose(&["a"]).unwrap();
    let second = stand.propose(&["b"]).unwrap();
    assert_eq!(second.first.index, first.last.index.next());
    assert_eq!(stand.log(), "1@1 2@1=a 3@1=b");
}

/// Figure 2 (answers): an acknowledgement beyond the end of the leader's log has no effect.
#[test]
fn ack_beyond_log_end_is_ignored() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.receive(2, 1, append_accepted(9, 9, Round(1)));
    assert!(stand.has_ignored_input(Ignored::BeyondLog));
    assert_eq!(peer_status(&stand, 2).match_index, LogIndex(1));
}

// The follower's side.

/// Figure 2 (AppendEntries, rule 2): a follower refuses entries if its log has no entry at `prev`,
/// or one of another term. Its log does not change, and the answer says where the logs may agree.
#[test]
fn follower_rejects_append_with_mismatched_prev_entry() {
    let cases = [
        (at(5, 3), "refused prev=5 hint=3@2"), // The log is too short.
        (at(3, 3), "refused prev=3 hint=3@2"), // The log has another entry there.
        (at(3, 1), "refused prev=3 hint=2@1"), // The hint skips term 2, which cannot agree.
    ];
    for (prev, refusal) in cases {
        let mut stand = follower(3, &[1, 1, 2]);
        let next = entry(prev.index.0 + 1, 3, "a");
        stand.receive(2, 3, append(prev, vec![next], 9));
        assert_eq!(stand.take_sent(), [format!("n1@3 → n2 AppendEntriesReply {refusal} round=1")]);
        assert_eq!((stand.log().as_str(), stand.commit_index()), ("1@1 2@1 3@2", 0));
    }
}

/// §5.3: a follower appends entries that fit its log, then acknowledges them. Success means that
/// the logs are equal up to the last new entry.
#[test]
fn follower_accepts_append_with_matching_prev_entry() {
    let mut stand = follower(3, &[1, 1, 2]);
    stand.receive(2, 3, append(at(3, 2), vec![entry(4, 3, "a"), entry(5, 3, "b")], 0));
    assert_eq!(stand.last_sent(), "n1@3 → n2 AppendEntriesReply durable=5 round=1");
    assert_eq!(stand.log(), "1@1 2@1 3@2 4@3=a 5@3=b");
}

/// Figure 2 (AppendEntries, rule 3): a conflicting entry and all after it are removed.
#[test]
fn conflicting_entry_truncates_log_suffix() {
    let mut stand = follower(4, &[1, 1, 2, 2, 3]);
    stand.receive(2, 4, append(at(2, 1), entries(3, &[4]), 0));
    assert_eq!(stand.log(), "1@1 2@1 3@4");
    assert_eq!(stand.disk.entries.len(), 3, "on the disk, too");
    assert_eq!(stand.last_sent(), "n1@4 → n2 AppendEntriesReply durable=3 round=1");
}

/// Figure 2 (AppendEntries, rules 3 and 4): entries that are already in the log stay, with all
/// after them, so a late message cannot undo a later one.
#[test]
fn duplicate_entries_do_not_truncate_log() {
    let mut stand = follower(3, &[1, 2]);
    stand.receive(2, 3, append(at(2, 2), entries(3, &[3, 3, 3]), 0));
    stand.clear_output();
    stand.receive(2, 3, append(at(1, 1), entries(2, &[2, 3]), 0));
    stand.receive(2, 3, heartbeat(at(1, 1), 0));
    assert_eq!(stand.log(), "1@1 2@2 3@3 4@3 5@3");
    stand.receive(2, 3, append(at(4, 3), entries(5, &[3, 3]), 0));
    assert_eq!(stand.log(), "1@1 2@2 3@3 4@3 5@3 6@3", "what is new in it is appended");
}

/// Figure 2 (AppendEntries, rule 5): a follower adopts the leader's commit index, but only up to
/// the entries that this message has shown to match.
#[test]
fn follower_commit_index_is_capped_at_last_match() {
    let mut stand = follower(3, &[1, 2, 2, 2]);
    stand.receive(2, 3, heartbeat(at(2, 2), 9));
    assert_eq!(stand.commit_index(), 2, "3@2 and 4@2 may not be the leader's");
    stand.receive(2, 3, append(at(2, 2), entries(3, &[2]), 9));
    assert_eq!(stand.commit_index(), 3);
    stand.receive(2, 3, append(at(3, 2), entries(4, &[3, 3]), 4));
    assert_eq!(stand.commit_index(), 4, "the leader's commit index is the limit");
    stand.receive(2, 3, heartbeat(at(3, 2), 1));
    assert_eq!(stand.commit_index(), 4, "never back");
}

/// §5.3, Figure 2 (all servers): committed entries are applied in the order of the log, each once.
#[test]
fn committed_entries_apply_once_in_order() {
    let mut stand = follower(1, &[]);
    let some = vec![entry(1, 1, "a"), entry(2, 1, "b"), entry(3, 1, "c")];
    stand.receive(2, 1, append(at(0, 0), some.clone(), 1));
    assert_eq!(stand.take_applied(), "1@1=a");
    stand.receive(2, 1, append(at(0, 0), some, 3));
    stand.receive(2, 1, heartbeat(at(3, 1), 3));
    assert_eq!(stand.take_applied(), "2@1=b 3@1=c");
}

/// Figure 2 (stable storage): a follower acknowledges an entry only when it is on disk. It answers
/// a heartbeat at once, because that depends on no write.
#[test]
fn entry_is_durable_before_ack() {
    let mut stand = follower(1, &[]);
    stand.stall_disk();
    stand.receive(2, 1, append(at(0, 0), entries(1, &[1, 1]), 0));
    assert_eq!(stand.take_sent(), [""; 0]);
    let next_round = raft_core::Message::AppendEntries {
        prev: at(0, 0),
        entries: Vec::new().into(),
        commit: LogIndex(0),
        round: Round(2),
    };
    stand.receive(2, 1, next_round);
    assert_eq!(stand.take_sent(), ["n1@1 → n2 AppendEntriesReply durable=0 received=2 round=2"]);
    stand.sync_oldest_write();
    assert_eq!(stand.take_sent(), ["n1@1 → n2 AppendEntriesReply durable=2 round=2"]);
}

/// The same holds for entries that are replaced before they are on disk: the late receipt of the
/// old ones does not acknowledge the new ones.
#[test]
fn entries_overwritten_before_sync_are_not_acked() {
    let mut stand = follower(1, &[]);
    stand.stall_disk();
    stand.receive(2, 1, append(at(0, 0), entries(1, &[1, 1]), 0));
    stand.receive(3, 2, append(at(0, 0), entries(1, &[2, 2]), 0));
    stand.sync_oldest_write();
    assert_eq!(stand.node.status().durable, LogIndex(0));
    assert_eq!(stand.take_sent(), [""; 0]);
    stand.sync_oldest_write();
    assert_eq!(stand.last_sent(), "n1@2 → n3 AppendEntriesReply durable=2 round=1");
}

/// §5.3: index and term alone identify an entry, whichever leader sends it.
#[test]
fn replicated_entries_keep_original_term() {
    let mut stand = follower(7, &[]);
    stand.receive(2, 7, append(at(0, 0), entries(1, &[1, 3, 3, 7]), 0));
    assert_eq!(stand.log(), "1@1 2@3 3@3 4@7");
}

/// §5.3 (Leader Append-Only), at a follower: a leader never takes back what it has sent, so
/// acknowledged entries stay during its term.
#[test]
fn acked_entries_are_not_replaced_within_term() {
    let mut stand = follower(3, &[]);
    stand.receive(2, 3, append(at(0, 0), entries(1, &[1, 3, 3]), 0));
    stand.receive(2, 3, append(at(1, 1), entries(2, &[2]), 0));
    assert!(stand.has_ignored_input(Ignored::Malformed));
    assert_eq!(stand.log(), "1@1 2@3 3@3");
    stand.receive(3, 4, append(at(1, 1), entries(2, &[4]), 0));
    assert_eq!(stand.log(), "1@1 2@4", "the next leader may have something else");
}

/// §5.3: a silent follower gets only heartbeats, not the same entries again. It gets the entries
/// when it answers without having them.
#[test]
fn unresponsive_follower_gets_only_heartbeats() {
    let mut stand = TestNode::newly_elected(&[1, 2, 3]);
    assert!(stand.take_sent_to(3).iter().any(|words| words.ends_with("[1@1]")), "it may be there");
    for _ in 0..9 {
        stand.receive_ack(2, 1);
        stand.advance(HEARTBEAT);
        let told = stand.take_sent_to(3);
        assert!(!told.is_empty() && told.iter().all(|words| words.ends_with("[]")), "{told:?}");
    }
    stand.clear_output();
    stand.receive_ack(3, 0);
    let told = stand.take_sent_to(3);
    assert!(told.iter().any(|words| words.ends_with("[1@1]")), "{told:?}");
}

/// §5.3: entries from a leader have no gap, and terms that never fall and are at most the leader's.
/// Anything else comes from a faulty sender and changes nothing.
#[test]
fn malformed_append_entries_is_ignored() {
    let gap = vec![entry(1, 1, ""), entry(3, 1, "")];
    for wrong in [gap, entries(1, &[2, 1]), entries(1, &[4]), entries(2, &[1])] {
        let mut stand = follower(3, &[]);
        stand.receive(2, 3, append(at(0, 0), wrong, 1));
        assert!(stand.has_ignored_input(Ignored::Malformed));
        assert_eq!((stand.log().as_str(), stand.commit_index()), ("", 0));
    }
}
