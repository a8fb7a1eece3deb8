//! §5.4 to §5.6, and the five properties of Figure 3.

use std::assert_matches;
use std::time::Duration;

use raft_core::{Config, Event, Fate, Ignored, Node, StartError, VoteRefusal};
use raft_tests::builders::{append, at, entries, entry, heartbeat, n, vote_request};
use raft_tests::cluster::Cluster;
use raft_tests::test_node::{HEARTBEAT, TestNode};

/// §5.4.1: a server does not vote for a log that is behind its own. It compares the terms of the
/// last entries, then the lengths.
#[test]
fn vote_requires_up_to_date_log() {
    let cases = [
        (at(3, 2), true),  // the same
        (at(4, 2), true),  // longer
        (at(2, 2), false), // shorter
        (at(1, 3), true),  // shorter, of a later term
        (at(9, 1), false), // longer, of an earlier term
        (at(0, 0), false), // empty
    ];
    for (last, granted) in cases {
        let mut stand = TestNode::with_log(&[1, 2, 3], 3, &[1, 2, 2]);
        stand.receive(2, 4, vote_request(last));
        let word = if granted { "granted" } else { "refused" };
        assert_eq!(stand.take_sent(), [format!("n1@4 → n2 RequestVoteReply {word}")], "{last}");
        assert_eq!(stand.voted_for(), granted.then_some(2));
        let why = VoteRefusal::LogBehind { candidate: last, needed: at(3, 2) };
        let refused = Event::VoteRefused { candidate: n(2), why };
        assert_eq!(stand.events.contains(&refused), !granted);
    }
}

/// §5.4.1: uncommitted entries, and entries that are not on disk yet, are part of the compared log.
#[test]
fn uncommitted_entries_count_in_log_comparison() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.stall_disk();
    stand.receive(2, 1, append(at(0, 0), entries(1, &[1]), 0));
    stand.advance(600);
    stand.receive(3, 2, vote_request(at(0, 0)));
    assert_eq!(stand.voted_for(), None);
    assert_matches!(stand.events[stand.events.len() - 1], Event::VoteRefused { .. });
}

/// §5.4.1: a candidate's request contains the position of its last entry.
#[test]
fn vote_request_carries_last_log_position() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 5, &[1, 2, 2, 5]);
    stand.become_candidate();
    let told = stand.take_sent_to(3);
    assert_eq!(told, ["PreVote last=4@5", "RequestVote last=4@5"]);
}

/// §5.4.2: a majority for an entry of an earlier term does not commit it. Only an entry of the
/// leader's own term is counted, and it also commits those before it. (Golden: `figure_8`,
/// `figure_8_committed`, `commit_needs_entry_of_own_term`.)
#[test]
fn earlier_term_entry_is_not_committed_by_majority_alone() {
    let mut stand = TestNode::with_log(&[1, 2, 3, 4, 5], 3, &[1, 2]);
    stand.win_election();
    stand.receive_ack(2, 2);
    stand.receive_ack(3, 2);
    stand.receive_ack(4, 2);
    assert_eq!((stand.commit_index(), stand.take_applied().as_str()), (0, ""));
    stand.receive_ack(2, 3);
    stand.receive_ack(3, 3);
    assert_eq!((stand.commit_index(), stand.take_applied().as_str()), (3, "1@1 2@2 3@4"));
}

/// §5.4.2: entries keep their original term when a later leader replicates them.
#[test]
fn later_leader_preserves_entry_terms() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 6, &[1, 3, 3]);
    stand.win_election();
    let round = stand.round;
    stand.clear_output();
    stand.receive(2, 7, raft_tests::builders::append_rejected(3, at(0, 0), round));
    assert_eq!(
        stand.take_sent_to(2),
        ["AppendEntries prev=0@0 commit=0 round=1 [1@1 2@3 3@3 4@7]"]
    );
}

/// §5.4.2 and §8: a new leader begins its term with an empty entry, which commits the inherited
/// entries without a client's help.
#[test]
fn new_leader_appends_no_op_entry() {
    let mut stand = TestNode::with_log(&[1, 2, 3], 3, &[1, 3]);
    stand.win_election();
    assert_eq!(stand.log(), "1@1 2@3 3@4");
    stand.receive_ack(3, 3);
    assert_eq!(stand.commit_index(), 3);
}

/// Figure 3, Election Safety: at most one candidate of a term can get a majority of the votes.
#[test]
fn figure_3_election_safety() {
    let mut room = Cluster::new(5);
    // Both become candidates in term 1 before any voter gets a request for a real vote.
    for id in [1, 5] {
        room.node(id).become_candidate();
        room.node(id).messages.retain(|envelope| match &envelope.message {
            raft_core::Message::RequestVote { ballot, .. } => ballot.kind.binds(),
            _ => true,
        });
    }
    room.deliver_all();
    let leaders = room.leaders();
    assert_eq!(leaders.len(), 1, "{leaders:?}");
    assert_eq!(room.node(1).term(), room.node(5).term());
}

/// Figure 3, Leader Append-Only: the log of a leader at the beginning of its term is a prefix of
/// its log at the end, through any number of leaders.
#[test]
fn figure_3_leader_append_only() {
    let mut room = Cluster::new(3);
    let mut terms = Vec::new();
    for _ in 0..6 {
        room.advance(1500);
        let (term, leader) = *room.leaders().last().expect("two of three are connected");
        terms.push(term);
        let before = room.node(leader).log();
        room.node(leader).propose(&["x"]).unwrap();
        room.cut_off.clear();
        room.advance(4 * HEARTBEAT);
        let after = room.node(leader).log();
        assert!(after.starts_with(&format!("{before} ")), "{before} | {after}");
        // The leader continues alone for a while, with entries that the next leader will not have.
        room.cut_off = vec![leader];
        room.node(leader).propose(&["y"]).unwrap();
        assert!(room.node(leader).log().starts_with(&after));
    }
    assert!(terms.is_sorted_by(|earlier, later| earlier < later), "{terms:?}");
}

/// Figure 3, Log Matching: two logs that share an entry are equal up to that entry.
#[test]
fn figure_3_log_matching() {
    let mut room = cluster_with_divergent_logs();
    for id in 1..=5 {
        assert_log_matching(&mut room, id);
    }
    room.cut_off.clear();
    room.advance(1500);
    for id in 1..=5 {
        assert_log_matching(&mut room, id);
    }
    let log = room.node(1).log();
    assert!((2..=5).all(|id| room.node(id).log() == log), "in the end all are the same");
}

fn assert_log_matching(room: &mut Cluster, id: u64) {
    let log = room.node(id).log();
    for other in 1..=5 {
        let theirs = room.node(other).log();
        let (mine, theirs): (Vec<_>, Vec<_>) =
            (log.split(' ').collect(), theirs.split(' ').collect());
        let same = (0..mine.len().min(theirs.len())).rev().find(|&i| mine[i] == theirs[i]);
        assert!(same.is_none_or(|i| mine[..i] == theirs[..i]), "n{id} and n{other}");
    }
}

/// Five nodes: only n1 has certain entries of term 1, and n2 leads the others.
fn cluster_with_divergent_logs() -> Cluster {
    let mut room = Cluster::new(5);
    room.elect(1);
    room.node(1).propose(&["a"]).expect("it leads");
    room.advance(2 * HEARTBEAT);
    room.cut_off = vec![1];
    room.node(1).propose(&["lost", "lost too"]).expect("it leads");
    room.advance(700);
    let (_, leader) = *room.leaders().last().expect("the other four have elected somebody");
    room.node(leader).propose(&["b"]).expect("it leads");
    room.advance(2 * HEARTBEAT);
    room
}

/// Figure 3, Leader Completeness: every later leader has all committed entries. A server without
/// them is not elected, however often it tries.
#[test]
fn figure_3_leader_completeness() {
    let mut room = Cluster::new(3);
    room.elect(1);
    room.cut_off = vec![3];
    room.node(1).propose(&["a"]).unwrap();
    room.advance(2 * HEARTBEAT);
    assert_eq!(room.node(1).commit_index(), 2);
    room.cut_off = vec![1];
    // n3, which has no entries, tries ten times before the timer of n2 would fire.
    for _ in 0..10 {
        room.node(3).fire_timer();
        room.deliver_all();
        assert!(!room.node(3).is_leader());
    }
    room.advance(1500);
    assert!(room.node(2).is_leader());
    assert!(room.node(2).log().contains("2@1=a"));
}

/// Figure 3, State Machine Safety: no two servers apply different entries at one index.
#[test]
fn figure_3_state_machine_safety() {
    let mut room = cluster_with_divergent_logs();
    room.cut_off.clear();
    room.advance(1500);
    let applied: Vec<String> = room.nodes.values_mut().map(TestNode::take_applied).collect();
    assert!(applied.iter().all(|words| *words == applied[0]), "{applied:?}");
    assert!(applied[0].contains("2@1=a") && applied[0].contains("=b"));
    assert!(!applied[0].contains("lost"));
    let fates: Vec<Fate> = room.node(1).proposals.iter().map(|outcome| outcome.fate).collect();
    assert_eq!(fates, [Fate::Committed, Fate::Superseded]);
}

/// §5.4.3: committed entries are never removed. Entries that contradict them have no effect.
#[test]
fn committed_entries_are_never_removed() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.receive(2, 1, append(at(0, 0), entries(1, &[1, 1]), 2));
    stand.receive(3, 2, append(at(1, 1), entries(2, &[2]), 2));
    assert!(stand.has_ignored_input(Ignored::ContradictsCommit));
    assert_eq!((stand.log().as_str(), stand.commit_index()), ("1@1 2@1", 2));
}

/// §5.5: a request that arrives twice has the same effect as one that arrives once.
#[test]
fn requests_are_idempotent() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    let message = append(at(0, 0), vec![entry(1, 1, "a"), entry(2, 1, "b")], 1);
    stand.receive(2, 1, message.clone());
    let (log, commit) = (stand.log(), stand.commit_index());
    stand.clear_output();
    for _ in 0..3 {
        stand.receive(2, 1, message.clone());
        assert_eq!(stand.take_sent(), ["n1@1 → n2 AppendEntriesReply durable=2 round=1"]);
    }
    assert_eq!((stand.log(), stand.commit_index()), (log, commit));
    assert_eq!(stand.take_applied(), "");
    let mut voter = TestNode::with_log(&[1, 2, 3], 1, &[]);
    for _ in 0..3 {
        voter.receive(2, 2, vote_request(at(0, 0)));
        assert_eq!((voter.voted_for(), voter.term()), (Some(2), 2));
    }
}

/// §5.5: a server that crashed before it answered gets the request again after its restart, and
/// answers.
#[test]
fn crashed_follower_catches_up_after_restart() {
    let mut room = Cluster::new(3);
    room.elect(1);
    room.cut_off = vec![3];
    room.node(1).propose(&["a", "b"]).unwrap();
    room.advance(200);
    room.node(3).restart();
    room.cut_off.clear();
    room.advance(2 * HEARTBEAT);
    assert_eq!(room.node(3).log(), "1@1 2@1=a 3@1=b");
    assert_eq!(room.node(3).commit_index(), 3);
    assert_eq!(room.leaders(), [(1, 1)]);
}

/// Figure 2 (persistent and volatile state): term, vote and log survive a crash. The server learns
/// the commit index again, and applies the entries again from the beginning.
#[test]
fn restart_keeps_log_and_relearns_commit_index() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.receive(2, 1, append(at(0, 0), entries(1, &[1, 1]), 2));
    assert_eq!((stand.commit_index(), stand.take_applied().as_str()), (2, "1@1 2@1"));
    stand.restart();
    assert_eq!((stand.log().as_str(), stand.commit_index()), ("1@1 2@1", 0));
    stand.receive(2, 1, heartbeat(at(2, 1), 2));
    assert_eq!((stand.commit_index(), stand.take_applied().as_str()), (2, "1@1 2@1"));
}

/// Figure 2 (stable storage): a write that a crash interrupts was never promised to another server.
#[test]
fn write_lost_in_crash_was_never_acked() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.receive(2, 1, append(at(0, 0), entries(1, &[1]), 0));
    stand.clear_output();
    stand.stall_disk();
    stand.receive(2, 1, append(at(1, 1), entries(2, &[1, 1]), 0));
    assert_eq!(stand.take_sent(), [""; 0]);
    stand.restart();
    assert_eq!(stand.log(), "1@1");
    stand.receive(2, 1, append(at(3, 1), entries(4, &[1]), 0));
    let asked = ["n1@1 → n2 AppendEntriesReply refused prev=3 hint=1@1 round=1"];
    assert_eq!(stand.take_sent(), asked);
}

/// §5.6: the configuration is refused if the election timeout is not well above the heartbeat
/// interval.
#[test]
fn election_timeout_near_heartbeat_interval_is_rejected() {
    let mut config = Config::new(n(1), 1);
    config.election_timeout = config.heartbeat_interval * 4 - Duration::from_nanos(1);
    let disk = TestNode::new(&[1, 2, 3]).disk;
    let error = Node::new(config, disk, raft_core::Instant::default()).map(|_| ()).unwrap_err();
    let StartError::Config(error) = error else { panic!("{error}") };
    assert_eq!(error.field, "election_timeout");
}

/// §5.6: while messages are faster than timeouts, a leader stays forever. If it fails, another one
/// leads within a few election timeouts.
#[test]
fn healthy_leader_stays_and_failed_leader_is_replaced() {
    let mut room = Cluster::new(5);
    room.elect(2);
    room.advance(6000);
    assert_eq!(room.leaders(), [(1, 2)]);
    room.cut_off = vec![2];
    room.advance(1500);
    let leaders = room.leaders();
    assert!(leaders.len() == 1 && leaders[0].1 != 2, "{leaders:?}");
}
