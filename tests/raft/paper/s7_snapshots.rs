//! §7: snapshots and log compaction, and sending them; `s7_install` has the receiver's side.

use std::assert_matches;

use raft_core::{
    ChunkOrder, Config, Entry, Event, Ignored, LogIndex, Message, ReplicationState, Restored,
    Snapshot, SnapshotId,
};
use raft_tests::builders::{
    append, append_accepted, append_rejected, at, config_entry, entries, entry, heartbeat,
    joint_membership, n, vote_request, voters,
};
use raft_tests::cluster::Cluster;
use raft_tests::test_node::{ELECTION_TIMEOUT, HEARTBEAT, TestNode};

/// Snapshots leave none of their entries in the log, and are sent in chunks of four bytes.
pub(crate) fn config() -> Config {
    let mut config = Config::new(n(1), 1);
    config.trailing_bytes_max = 0;
    config.snapshot_chunk_bytes_max = 4;
    config
}

/// Node 1, a follower of n2 in term 3, with a log of these terms.
pub(crate) fn follower(log: &[u64]) -> TestNode {
    let disk = TestNode::with_log(&[1, 2, 3], 3, log).disk;
    let mut stand = TestNode::start(config(), disk);
    stand.receive(2, 3, heartbeat(at(0, 0), 0));
    stand.clear_output();
    stand
}

/// Node 1 leads n2 and n3 in term 2. Its whole log up to `4@2` is in a snapshot of ten bytes. n2
/// has everything; the log of n3 is unknown.
fn leader_with_snapshot() -> (TestNode, Snapshot) {
    let disk = TestNode::with_log(&[1, 2, 3], 1, &[1, 1, 1]).disk;
    let mut stand = TestNode::start(config(), disk);
    stand.win_election();
    stand.receive_ack(2, 4);
    stand.clear_output();
    let snapshot = stand.take_snapshot(4, b"0123456789");
    (stand, snapshot)
}

// Taking snapshots.

/// §7: every server takes its own snapshots, leader or not, of exactly what it has committed and
/// applied.
#[test]
fn every_server_snapshots_its_applied_entries() {
    let mut stand = follower(&[]);
    stand.receive(2, 3, append(at(0, 0), entries(1, &[1, 1, 3]), 2));
    assert_eq!(stand.node.snapshot_base(LogIndex(3)), None, "not committed");
    assert_eq!(stand.node.snapshot_base(LogIndex(0)), None, "there is nothing");
    assert_eq!(stand.node.snapshot_base(LogIndex(2)).map(|base| base.position), Some(at(2, 1)));
    stand.lazy = true;
    stand.receive(2, 3, heartbeat(at(3, 3), 3));
    assert_eq!(stand.commit_index(), 3);
    assert_eq!(stand.node.snapshot_base(LogIndex(3)), None, "not applied");
    stand.take_snapshot(2, b"state");
    assert_eq!(stand.log(), "3@3");
}

/// §7: a snapshot contains the index and term of its last entry, for the consistency check of the
/// next entry.
#[test]
fn append_consistency_check_uses_last_snapshot_entry() {
    let mut stand = follower(&[]);
    stand.receive(2, 3, append(at(0, 0), entries(1, &[1, 1]), 2));
    stand.take_snapshot(2, b"state");
    stand.clear_output();
    stand.receive(2, 3, append(at(2, 1), entries(3, &[3]), 2));
    assert_eq!(stand.last_sent(), "n1@3 → n2 AppendEntriesReply durable=3 round=1");
    stand.take_snapshot(2, b"again");
    assert!(stand.has_ignored_input(Ignored::BadSnapshot), "there is one as new");
    stand.receive(2, 4, vote_request(at(2, 1)));
    stand.advance(ELECTION_TIMEOUT);
    stand.receive(2, 4, vote_request(at(2, 1)));
    assert_eq!(stand.voted_for(), None, "the log with the snapshot is longer");
}

/// The same position counts in elections: it is the end of the log if there are no later entries.
#[test]
fn snapshot_end_counts_as_log_end_in_elections() {
    let mut stand = follower(&[]);
    stand.receive(2, 3, append(at(0, 0), entries(1, &[1, 3]), 2));
    stand.take_snapshot(2, b"state");
    stand.advance(ELECTION_TIMEOUT);
    stand.clear_output();
    stand.receive(2, 4, vote_request(at(9, 2)));
    stand.receive(3, 4, vote_request(at(2, 3)));
    assert_eq!(
        stand.take_sent(),
        ["n1@4 → n2 RequestVoteReply refused", "n1@4 → n3 RequestVoteReply granted"]
    );
}

/// §7: a snapshot contains the newest configuration up to its end, with both halves of a joint one,
/// but no later one.
#[test]
fn snapshot_contains_configuration_at_last_index() {
    let mut stand = follower(&[]);
    let log = vec![
        entry(1, 1, ""),
        config_entry(2, 1, joint_membership(&[1, 4, 5], &[1, 2, 3])),
        config_entry(3, 1, voters(&[1, 4, 5])),
    ];
    stand.receive(2, 3, append(at(0, 0), log, 3));
    let base = |stand: &TestNode, index| stand.node.snapshot_base(LogIndex(index)).unwrap();
    assert_eq!(base(&stand, 1).membership, voters(&[1, 2, 3]));
    assert_eq!(base(&stand, 2).membership, joint_membership(&[1, 4, 5], &[1, 2, 3]));
    assert_eq!(base(&stand, 2).membership_index, LogIndex(2));
    assert_eq!(base(&stand, 3).membership, voters(&[1, 4, 5]));
    stand.take_snapshot(2, b"state");
    stand.restart();
    assert_eq!(stand.members(), voters(&[1, 4, 5]).to_string(), "the log goes on from there");
}

/// §7: once a snapshot is stored, the log up to its end may be dropped. Some of it may stay, so
/// that a follower that was away briefly needs no snapshot.
#[test]
fn stored_snapshot_compacts_log_prefix() {
    let (stand, snapshot) = leader_with_snapshot();
    let status = stand.node.status();
    assert_eq!((stand.log().as_str(), status.base, status.last), ("", at(4, 2), at(4, 2)));
    assert_eq!(status.snapshot, Some(snapshot.id()));
    assert_eq!((stand.disk.base.position, stand.disk.entries.len()), (at(4, 2), 0));
    let mut patient = TestNode::leader(&[1, 2, 3]);
    patient.propose(&["a", "b"]).unwrap();
    patient.receive_ack(2, 3);
    patient.take_snapshot(3, b"state");
    assert_eq!(patient.log(), "1@1 2@1=a 3@1=b");
    let round = patient.round;
    patient.clear_output();
    patient.receive(3, 1, append_rejected(3, at(1, 1), round));
    assert_eq!(patient.take_sent_to(3), ["AppendEntries prev=1@1 commit=3 round=1 [2@1=a 3@1=b]"]);
}

/// §7: a leader also takes snapshots of entries of its own term, and stays the leader.
#[test]
fn leader_keeps_leading_after_taking_snapshot() {
    let mut stand = TestNode::leader_with_config(config(), voters(&[1, 2, 3]));
    stand.propose(&["a", "b"]).unwrap();
    stand.receive_ack(2, 3);
    stand.take_snapshot(3, b"state");
    assert_eq!(stand.node.status().base, at(3, 1));
    stand.propose(&["c"]).unwrap();
    stand.read(raft_core::Consistency::Linearizable).unwrap();
    stand.receive_ack(2, 4);
    assert_eq!((stand.commit_index(), stand.reads.len(), stand.log().as_str()), (4, 1, "4@1=c"));
}

/// §7: a snapshot is due when the log has grown by a fixed number of bytes.
#[test]
fn snapshot_is_due_after_log_growth_threshold() {
    let mut config = config();
    config.snapshot_after_bytes = 64 * 7;
    let mut stand = TestNode::start(config, Restored::empty(voters(&[1, 2, 3])));
    for index in 1..=6 {
        let entry = entry(index, 1, "sixteen bytes ok");
        stand.receive(2, 1, append(at(index - 1, index.min(2) - 1), vec![entry], index));
    }
    assert!(!stand.snapshot_due, "six times 16 bytes, and 48 for each entry");
    stand.receive(2, 1, append(at(6, 1), vec![entry(7, 1, "sixteen bytes ok")], 7));
    assert!(stand.snapshot_due);
    stand.take_snapshot(7, b"state");
    stand.clear_output();
    stand.receive(2, 1, append(at(7, 1), vec![entry(8, 1, "sixteen bytes ok")], 8));
    assert!(!stand.snapshot_due, "not again at once");
}

/// §7: a snapshot costs as much as it is long, so the next one is due when the log is as long: but
/// not later than a limit allows.
#[test]
fn snapshot_threshold_scales_with_last_snapshot_size() {
    const ENTRY: u64 = 64;
    for (last, due_after) in [(0, 2), (1, 2), (3, 3), (5, 5), (6, 5), (100, 5)] {
        let mut config = config();
        config.snapshot_after_bytes = 2 * ENTRY;
        config.snapshot_after_bytes_max = 5 * ENTRY;
        let mut stand = TestNode::start(config, Restored::empty(voters(&[1, 2, 3])));
        let grow = |stand: &mut TestNode, index: u64| {
            let entry = entry(index, 1, "sixteen bytes ok");
            stand.receive(2, 1, append(at(index - 1, index.min(2) - 1), vec![entry], index));
            core::mem::take(&mut stand.snapshot_due)
        };
        grow(&mut stand, 1);
        stand.take_snapshot(1, &vec![0; (last * ENTRY) as usize]);
        let due = (1..10).find(|more| grow(&mut stand, 1 + more));
        assert_eq!(due, Some(due_after), "after {last}");
    }
}

/// Voters take their snapshots in turn, whichever limit decides, and none later than configured.
#[test]
fn staggered_snapshots_are_due_earlier_for_each_voter() {
    const ENTRY: u64 = 64;
    let due_after = |id, stagger, last: u64| {
        let mut config = Config::new(n(id), 1);
        (config.snapshot_after_bytes, config.snapshot_after_bytes_max) = (12 * ENTRY, 36 * ENTRY);
        (config.trailing_bytes_max, config.stagger_snapshots) = (0, stagger);
        let mut stand = TestNode::start(config, Restored::empty(voters(&[1, 5, 9])));
        let grow = |stand: &mut TestNode, index: u64| {
            let entry = entry(index, 1, "sixteen bytes ok");
            let leader = if id == 1 { 5 } else { 1 };
            stand.receive(leader, 1, append(at(index - 1, index.min(2) - 1), vec![entry], index));
            core::mem::take(&mut stand.snapshot_due)
        };
        grow(&mut stand, 1);
        stand.take_snapshot(1, &vec![0; (last * ENTRY) as usize]);
        (1..50).find(|more| grow(&mut stand, 1 + more)).unwrap()
    };
    for (last, due) in [(1, [12, 11, 10]), (24, [24, 22, 20]), (100, [36, 33, 30])] {
        assert_eq!([1, 5, 9].map(|id| due_after(id, true, last)), due, "after {last}");
        assert_eq!([1, 5, 9].map(|id| due_after(id, false, last)), [due[0]; 3], "after {last}");
    }
}

/// §7: slow followers need the log. For a follower that fetches a snapshot, the leader keeps the
/// entries after it while they are not longer than the snapshot. Otherwise the follower would need
/// one snapshot after the other, forever.
#[test]
fn snapshot_is_deferred_while_follower_fetches_one() {
    const ENTRY: u64 = 64;
    let mut config = config();
    config.snapshot_after_bytes = 2 * ENTRY;
    let mut stand = TestNode::leader_with_config(config, voters(&[1, 2, 3]));
    stand.receive_ack(2, 1);
    stand.take_snapshot(1, &[0; 3 * ENTRY as usize]);
    let round = stand.round;
    stand.receive(3, 1, append_rejected(1, at(0, 0), round));
    let write = |stand: &mut TestNode, index| {
        stand.propose(&["sixteen bytes ok"]).unwrap();
        stand.receive_ack(2, index);
        core::mem::take(&mut stand.snapshot_due)
    };
    for index in 2..=5 {
        assert!(!write(&mut stand, index), "{index}: n3 needs it");
    }
    // A short silence of the follower changes nothing.
    for _ in 0..ELECTION_TIMEOUT / HEARTBEAT + 1 {
        stand.advance(HEARTBEAT);
        stand.receive_ack(2, 5);
    }
    assert!(!stand.snapshot_due);
    assert!(write(&mut stand, 6), "twice what is due, and the snapshot's length");
    stand.take_snapshot(6, b"short");
    for index in 7..=8 {
        assert!(!write(&mut stand, index), "{index}: n3 needs it");
    }
    stand.receive_ack(3, 8);
    assert!(stand.snapshot_due, "n3 has everything");
}

/// §7: a server restarts from its snapshot: its entries are committed and applied, and the rest of
/// the log follows.
#[test]
fn restart_resumes_from_snapshot() {
    let (mut stand, _) = leader_with_snapshot();
    stand.propose(&["c"]).unwrap();
    stand.restart();
    assert_eq!((stand.commit_index(), stand.log().as_str()), (4, "5@2=c"));
    stand.receive(2, 2, heartbeat(at(5, 2), 5));
    assert_eq!(stand.take_applied(), "5@2=c");
}

// Sending snapshots.

/// §7: the leader sends a snapshot only if it has dropped the follower's next entry.
#[test]
fn follower_behind_compacted_log_gets_snapshot() {
    let (mut stand, snapshot) = leader_with_snapshot();
    assert_eq!(snapshot.id().to_string(), "4@2/10");
    assert_eq!(stand.take_sent(), ["n1@2 → n3 InstallSnapshot 4@2/10 {n1 n2 n3}"]);
    // The other follower still gets entries.
    stand.propose(&["c"]).unwrap();
    assert_eq!(stand.take_sent_to(2), ["AppendEntries prev=4@2 commit=4 round=1 [5@2=c]"]);
}

/// §7: every heartbeat repeats the offer to a follower that fetches a snapshot. So a lost message
/// does not stop the transfer, and the follower hears from its leader.
#[test]
fn snapshot_offer_repeats_with_heartbeats() {
    let (mut stand, _) = leader_with_snapshot();
    let round = stand.round;
    stand.receive(3, 2, append_rejected(3, at(1, 1), round));
    stand.clear_output();
    for round in 2..6 {
        stand.advance(HEARTBEAT);
        let told = stand.take_sent_to(3);
        let heartbeat = format!("AppendEntries prev=0@0 commit=4 round={round} []");
        assert_eq!(told, [heartbeat, "InstallSnapshot 4@2/10 {n1 n2 n3}".to_string()]);
        stand.receive_ack(2, 4);
    }
}

/// Figure 13, at the sender: it sends the chunk at each offset that the receiver requests.
#[test]
fn leader_sends_chunks_at_requested_offsets() {
    let (mut stand, snapshot) = leader_with_snapshot();
    let id = snapshot.id();
    stand.clear_output();
    for (offset, bytes_max) in [(0, 4), (4, 4), (8, 2), (4, 4)] {
        stand.receive(3, 2, Message::SnapshotRequest { snapshot: id, offset });
        let order = ChunkOrder { to: n(3), snapshot: id, offset, bytes_max };
        assert_eq!(stand.chunks.pop(), Some(order));
        let piece = format!("SnapshotChunk 4@2/10 offset={offset} bytes={bytes_max}");
        assert_eq!(stand.take_sent_to(3), [piece]);
    }
    // A chunk after the end, or of a snapshot that is gone, does not exist.
    stand.receive(3, 2, Message::SnapshotRequest { snapshot: id, offset: 10 });
    assert_eq!(stand.take_sent_to(3), ["SnapshotChunk 4@2/10 offset=10 gone"]);
    let other = SnapshotId { digest: 9, ..id };
    stand.receive(3, 2, Message::SnapshotRequest { snapshot: other, offset: 0 });
    assert_eq!(stand.take_sent_to(3), ["SnapshotChunk 4@2/10 offset=0 gone"]);
    assert_eq!(stand.chunks, []);
}

/// §7: a follower that has begun to fetch the previous snapshot can complete it.
#[test]
fn previous_snapshot_stays_fetchable() {
    let (mut stand, first) = leader_with_snapshot();
    for (index, there) in [(5, true), (6, false)] {
        stand.propose(&["c"]).unwrap();
        stand.receive_ack(2, index);
        stand.take_snapshot(index, b"other bytes");
        stand.clear_output();
        stand.receive(3, 2, Message::SnapshotRequest { snapshot: first.id(), offset: 0 });
        let answer = if there { "bytes=4" } else { "gone" };
        assert_eq!(stand.take_sent_to(3), [format!("SnapshotChunk 4@2/10 offset=0 {answer}")]);
    }
}

/// §7: when the follower has the snapshot, it gets the entries after it.
#[test]
fn replication_resumes_after_snapshot_install() {
    let (mut stand, _) = leader_with_snapshot();
    let round = stand.round;
    stand.receive(3, 2, append_rejected(3, at(1, 1), round));
    stand.propose(&["c"]).unwrap();
    stand.clear_output();
    assert_matches!(
        stand.node.status().peers[1].replication_state,
        ReplicationState::Snapshot { .. }
    );
    stand.receive(3, 2, append_accepted(4, 4, round));
    assert_eq!(stand.take_sent_to(3), ["AppendEntries prev=4@2 commit=4 round=1 [5@2=c]"]);
    assert_eq!(stand.node.status().peers[1].match_index, LogIndex(4));
}

// The whole process.

/// §7, the whole process: a follower that was away for long catches up with a snapshot and the
/// entries after it.
#[test]
fn lagging_follower_catches_up_by_snapshot() {
    let mut room = Cluster::with_members(3, &voters(&[1, 2, 3]), |config| {
        config.trailing_bytes_max = 0;
        config.snapshot_chunk_bytes_max = 4;
    });
    room.set_log(1, 1, &[1; 11]);
    room.set_log(2, 1, &[1; 11]);
    room.cut_off = vec![3];
    room.elect(1);
    room.advance(HEARTBEAT);
    room.node(1).take_snapshot(12, b"the state machine");
    room.node(1).propose(&["b"]).unwrap();
    room.advance(HEARTBEAT);
    room.node(3).clear_output();
    room.cut_off.clear();
    room.advance(4 * HEARTBEAT);
    let follower = room.node(3);
    assert_eq!(follower.restored.len(), 1);
    assert_eq!(follower.stored[0].1, b"the state machine");
    assert_eq!((follower.commit_index(), follower.take_applied().as_str()), (13, "13@2=b"));
    let installed = Event::SnapshotInstalled { snapshot: follower.restored[0].id() };
    assert!(follower.events.contains(&installed));
    assert_eq!(room.leaders(), [(2, 1)]);
}

/// §5.3 with §7: a follower skips the entries that its snapshot contains, and appends the rest.
#[test]
fn entries_covered_by_snapshot_are_skipped() {
    let mut stand = follower(&[]);
    stand.receive(2, 3, append(at(0, 0), entries(1, &[1, 2]), 2));
    stand.take_snapshot(2, b"state");
    stand.clear_output();
    let late: Vec<Entry> = entries(1, &[1, 2, 3]);
    stand.receive(2, 3, append(at(0, 0), late, 2));
    assert_eq!(stand.log(), "3@3");
    assert_eq!(stand.last_sent(), "n1@3 → n2 AppendEntriesReply durable=3 round=1");
}
