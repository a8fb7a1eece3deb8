//! When a snapshot is due, which ones a node keeps, and how a leader sends one.

use raft_core::{ENTRY_OVERHEAD_BYTES, Input, Message, Snapshot};
use raft_tests::builders::{
    append_accepted, append_rejected, at, snapshot, voters, window_of, with_learners,
};
use raft_tests::test_node::{ELECTION_TIMEOUT, HEARTBEAT, TestNode};

use crate::s7_install::install_message;
use crate::s7_snapshots::config;

/// A snapshot is due after two empty entries. The log has the first.
fn leader() -> TestNode {
    let mut config = config();
    config.snapshot_after_bytes = 2 * ENTRY_OVERHEAD_BYTES;
    TestNode::leader_with_config(config, voters(&[1, 2, 3]))
}

/// Commits an empty entry with these followers, and returns whether a snapshot has become due.
fn commit(stand: &mut TestNode, followers: &[u64]) -> bool {
    stand.clear_output();
    stand.propose(&[""]).expect("it leads");
    stand.lead_for(HEARTBEAT, followers);
    stand.snapshot_due
}

#[test]
fn ignored_snapshot_is_due_again_after_as_many_bytes() {
    let mut stand = leader();
    assert_eq!([(); 3].map(|()| commit(&mut stand, &[2, 3])), [true, false, true]);
}

#[test]
fn snapshot_is_due_only_for_entries_on_own_disk() {
    let mut stand = leader();
    stand.stall_disk();
    assert!(!commit(&mut stand, &[2, 3]));
    assert_eq!(stand.commit_index(), 2);
    stand.sync_oldest_write();
    assert!(stand.snapshot_due);
}

#[test]
fn assumed_length_keeps_log_for_lagging_peer_until_that_is_silent() {
    let mut stand = leader();
    stand.node.assume_snapshot_length(1 << 20);
    assert!(!commit(&mut stand, &[2]));
    stand.lead_for(10 * ELECTION_TIMEOUT, &[2]);
    assert!(stand.snapshot_due);
}

#[test]
fn own_snapshot_that_is_older_or_off_log_is_ignored() {
    let mut stand = TestNode::leader(&[1]);
    stand.propose(&["a", "b"]).unwrap();
    let newest = stand.take_snapshot(2, b"state");
    for position in [at(1, 1), at(3, 2), at(4, 1)] {
        stand.step(Input::SnapshotCut(snapshot(position, 10, voters(&[1]))));
        assert_eq!(stand.node.status().snapshot, Some(newest.id()), "{position}");
    }
}

#[test]
fn rewritten_snapshot_does_not_evict_previous_one() {
    let mut stand = leader();
    let previous = stand.take_snapshot(1, b"first").id();
    commit(&mut stand, &[2, 3]);
    stand.take_snapshot(2, b"second");
    stand.take_snapshot(2, b"second, rewritten");
    stand.receive(3, 1, Message::SnapshotRequest { snapshot: previous, offset: 0 });
    assert_eq!(stand.chunks.len(), 1);
}

/// Node 3 has another entry at the base of the leader's log, and has refused the first probe.
fn leader_with_conflict_at_base() -> (TestNode, Snapshot) {
    let mut stand = TestNode::with_log(&[1, 2, 3], 2, &[1, 2, 2]);
    stand.win_election();
    stand.receive_ack(2, 4);
    let snapshot = stand.take_snapshot(3, &vec![0; 64 << 10]);
    stand.node.compact_log(0);
    stand.clear_output();
    stand.receive(3, 3, append_rejected(3, at(3, 1), stand.round));
    (stand, snapshot)
}

#[test]
fn peer_that_differs_at_base_gets_snapshot_and_then_entries_before_its_sync() {
    let (mut stand, snapshot) = leader_with_conflict_at_base();
    assert_eq!(stand.take_sent_to(3), [install_message(&snapshot).to_string()]);
    stand.receive(3, 3, append_accepted(0, 3, stand.round));
    assert!(stand.last_sent().ends_with("[4@3]"));
}

#[test]
fn chunks_start_small_and_double() {
    let (mut stand, snapshot) = leader_with_conflict_at_base();
    for offset in [0, 16 << 10] {
        stand.receive(3, 3, Message::SnapshotRequest { snapshot: snapshot.id(), offset });
    }
    assert_eq!([0, 1].map(|it| stand.chunks[it].bytes_max), [16 << 10, 32 << 10]);
}

fn pipelining_leader() -> (TestNode, Snapshot) {
    let mut config = config();
    config.snapshot_window_bytes = 16;
    let mut stand = TestNode::leader_with_config(config, with_learners(&[1], &[2, 3]));
    let snapshot = stand.take_snapshot(1, &[0; 32]);
    stand.receive_origin(3, window_of(16));
    (stand, snapshot)
}

/// How many chunks node 3 gets for its request at this offset.
fn request(stand: &mut TestNode, snapshot: &Snapshot, offset: u64) -> usize {
    stand.clear_output();
    stand.receive(3, 1, Message::SnapshotRequest { snapshot: snapshot.id(), offset });
    stand.chunks.len()
}

fn is_pipelined(stand: &mut TestNode, snapshot: &Snapshot) -> bool {
    [0, 4, 8].map(|offset| request(stand, snapshot, offset)) != [1; 3]
}

#[test]
fn peer_that_withdraws_its_window_gets_single_chunks() {
    let (mut stand, snapshot) = pipelining_leader();
    assert!(is_pipelined(&mut stand, &snapshot));
    stand.receive_origin(3, window_of(0));
    assert!(!is_pipelined(&mut stand, &snapshot));
}

#[test]
fn window_of_non_member_is_neither_kept_nor_recorded() {
    let (mut stand, snapshot) = pipelining_leader();
    stand.change_members(&with_learners(&[1], &[2])).unwrap();
    for peer in [2, 3] {
        stand.receive_origin(peer, window_of(16));
    }
    stand.change_members(&with_learners(&[1], &[2, 3])).unwrap();
    assert!(!is_pipelined(&mut stand, &snapshot));
}

#[test]
fn request_for_other_snapshot_starts_at_its_own_offset() {
    let (mut stand, first) = pipelining_leader();
    stand.propose(&["a"]).unwrap();
    let second = stand.take_snapshot(2, &[0; 32]);
    request(&mut stand, &first, 0);
    assert_eq!(request(&mut stand, &second, 2), 1);
    assert_eq!(stand.chunks[0].offset, 2);
}
