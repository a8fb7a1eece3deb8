//! Downloads of a snapshot whose storage is slow or fails, or that the log overtakes.

use raft_core::{
    Ignored, Incoming, Input, Instant, LogIndex, Message, Output, Restored, Snapshot, Write,
};
use raft_tests::builders::{
    append, at, config_entry, entries, heartbeat, joint_membership, snapshot, voters,
};
use raft_tests::test_node::{ELECTION_TIMEOUT, TestNode};

use crate::s7_install::{chunk_message, fetch_snapshot, install_message, take_chunk_requests};
use crate::s7_snapshots::{config, follower};

fn offer(index: u64) -> Snapshot {
    snapshot(at(index, 3), 10, voters(&[1, 2, 3]))
}

/// Node 1 has requested the first chunk of `offer(2)`. From now on the test answers for its storage.
fn downloading(window: u64) -> TestNode {
    let mut config = config();
    config.snapshot_window_bytes = window;
    let mut stand = TestNode::start(config, Restored::empty(voters(&[1, 2, 3])));
    stand.receive(2, 3, install_message(&offer(2)));
    stand.slow_storage = true;
    stand.clear_output();
    stand
}

/// Returns whether the storage has got the chunk.
fn receive_chunk(stand: &mut TestNode, offset: u64, bytes: &'static str) -> bool {
    stand.receive(2, 3, chunk_message(offer(2).id(), offset, bytes));
    stand.incoming.pop().is_some()
}

fn held(bytes: u64) -> Input {
    Input::SnapshotHeld { snapshot: offer(2).id(), bytes }
}

#[test]
fn storage_gets_no_empty_chunk_and_none_beyond_window() {
    for window in [0, 4, 5] {
        let mut stand = downloading(window);
        assert!(!receive_chunk(&mut stand, 0, ""));
        assert!(receive_chunk(&mut stand, 0, "0123"));
        assert_eq!(receive_chunk(&mut stand, 4, "4"), window > 4);
    }
}

#[test]
fn empty_chunk_is_reported_as_malformed() {
    let mut stand = downloading(0);
    receive_chunk(&mut stand, 0, "");
    assert!(stand.has_ignored_input(Ignored::Malformed));
}

#[test]
fn slow_storage_does_not_count_as_stalled_source() {
    let mut stand = downloading(0);
    receive_chunk(&mut stand, 0, "0123");
    stand.pause(10 * ELECTION_TIMEOUT);
    stand.receive(2, 3, install_message(&offer(9)));
    stand.step(held(4));
    stand.receive(2, 3, install_message(&offer(9)));
    assert_eq!(stand.incoming, []);
}

#[test]
fn stalled_download_yields_to_offer_after_four_timeouts_or_two_of_former_leader() {
    for (leader, term, timeouts) in [(2, 3, 4), (3, 4, 2)] {
        let mut stand = downloading(0);
        stand.pause(timeouts * ELECTION_TIMEOUT - 1);
        stand.receive(leader, term, install_message(&offer(9)));
        assert_eq!(stand.incoming, []);
        stand.pause(1);
        stand.receive(leader, term, install_message(&offer(9)));
        assert_eq!(stand.incoming, [Incoming::Abandon(offer(2).id()), Incoming::Begin(offer(9))]);
    }
}

#[test]
fn download_ends_when_log_commits_its_last_entry() {
    let mut stand = downloading(0);
    stand.receive(2, 3, append(at(0, 0), entries(1, &[3, 3]), 2));
    assert_eq!(stand.incoming, [Incoming::Abandon(offer(2).id())]);
}

#[test]
fn offer_from_before_log_base_is_acknowledged() {
    let mut stand = follower(&[]);
    fetch_snapshot(&mut stand, 2, 3, &offer(9));
    stand.clear_output();
    stand.receive(3, 4, install_message(&offer(2)));
    assert_eq!(stand.incoming, []);
    assert!(stand.last_sent().contains("durable=9"));
}

#[test]
fn complete_snapshot_replaces_no_committed_or_verified_entry() {
    for is_committed in [false, true] {
        let mut stand = downloading(0);
        receive_chunk(&mut stand, 0, "0123456789");
        stand.receive(2, 3, append(at(0, 0), entries(1, &[2, 2]), 0));
        if is_committed {
            stand.receive_without_poll(2, 3, heartbeat(at(2, 2), 2));
            stand.receive_without_poll(3, 4, heartbeat(at(0, 0), 0));
        }
        stand.step(held(10));
        assert_eq!(stand.log(), "1@2 2@2");
    }
}

#[test]
fn node_elected_during_download_abandons_complete_snapshot() {
    let mut stand = downloading(0);
    receive_chunk(&mut stand, 0, "0123456789");
    stand.win_election();
    stand.step(held(10));
    assert_eq!(stand.incoming, [Incoming::Abandon(offer(2).id())]);
}

#[test]
fn joint_phase_that_download_shows_committed_ends_only_after_commit_in_term() {
    let mut stand = downloading(0);
    receive_chunk(&mut stand, 0, "0123456789");
    let mut log = entries(1, &[3]);
    log.push(config_entry(2, 3, joint_membership(&[1, 2], &[1, 2, 3])));
    stand.receive(2, 3, append(at(0, 0), log, 0));
    stand.win_election();
    stand.step(held(10));
    assert_eq!((stand.commit_index(), stand.node.membership().is_joint()), (2, true));
    stand.receive_ack(2, 3);
    assert!(!stand.node.membership().is_joint());
}

#[test]
fn install_drops_compaction_that_was_not_handed_out() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.receive(2, 3, append(at(0, 0), entries(1, &[3]), 1));
    stand.take_snapshot(1, b"state");
    stand.receive(2, 3, install_message(&offer(2)));
    stand.node.compact_log(0);
    stand.node.step(stand.now, held(10));
    let mut output = Output::default();
    stand.node.poll(&mut output);
    assert_eq!((stand.commit_index(), output.compacted), (2, None));
}

#[test]
fn install_resets_backoff_after_storage_failures() {
    let mut stand = follower(&[]);
    for offer in [offer(2), offer(9)] {
        stand.receive(2, 3, install_message(&offer));
        stand.receive(2, 3, chunk_message(offer.id(), 0, "0123"));
        stand.step(Input::SnapshotHeld { snapshot: offer.id(), bytes: 0 });
        fetch_snapshot(&mut stand, 2, 3, &offer);
        assert_eq!(stand.restored.last(), Some(&offer));
    }
}

#[test]
fn detached_write_has_snapshot_and_ends_there() {
    let write = Write::detached_snapshot(None, offer(9), Vec::new());
    assert_eq!((write.snapshot(), write.mark().index), (Some(&offer(9)), LogIndex(9)));
}

#[test]
fn detached_write_with_entries_after_snapshot_ends_at_last_entry() {
    let write = Write::detached_snapshot(None, offer(9), entries(10, &[3]));
    assert_eq!(write.mark().index, LogIndex(10));
}

#[test]
fn download_sets_no_timer_until_storage_is_prepared() {
    let mut stand = follower(&[]);
    stand.slow_storage = true;
    stand.receive(2, 3, install_message(&offer(2)));
    assert!(stand.millis_until_timer() >= ELECTION_TIMEOUT);
}

#[test]
fn poll_of_download_returns_at_end_of_time() {
    let mut stand = downloading(0);
    stand.now = Instant::FAR_FUTURE;
    stand.receive(2, 3, install_message(&offer(2)));
    assert!(take_chunk_requests(&mut stand).len() <= 1);
}

#[test]
fn chunk_that_comes_before_its_request_is_not_requested() {
    let mut stand = downloading(0);
    receive_chunk(&mut stand, 0, "0123");
    stand.node.step(stand.now, held(4));
    assert!(receive_chunk(&mut stand, 4, "4567"));
    assert_eq!(take_chunk_requests(&mut stand), [""; 0]);
}

/// Whether the node, after so many timeouts, repeats its request while it gets duplicates at these
/// offsets, two in an election timeout.
fn retries_during_duplicates(timeouts: usize, offsets: &[u64]) -> bool {
    let mut stand = downloading(10);
    for _ in 0..timeouts {
        stand.pause(ELECTION_TIMEOUT);
        stand.receive(2, 3, install_message(&offer(2)));
    }
    receive_chunk(&mut stand, 0, "012345");
    stand.step(held(6));
    stand.clear_output();
    for &offset in offsets {
        stand.pause(ELECTION_TIMEOUT / 2);
        assert!(!receive_chunk(&mut stand, offset, "x"));
    }
    !take_chunk_requests(&mut stand).is_empty()
}

#[test]
fn duplicates_put_off_retry_for_one_run_and_one_more_for_each_timeout() {
    let (one_run, two_runs) = ([0, 1, 2, 3, 4, 5], [0, 1, 2, 3, 4, 5].repeat(2));
    assert!(!retries_during_duplicates(0, &one_run));
    assert!(retries_during_duplicates(0, &two_runs));
    assert!(!retries_during_duplicates(1, &two_runs));
    assert!(retries_during_duplicates(1, &one_run.repeat(3)));
    assert!(retries_during_duplicates(0, &[5; 6]));
}

#[test]
fn failed_storage_gets_no_more_chunks() {
    let mut stand = downloading(10);
    assert!(receive_chunk(&mut stand, 0, "0123") && receive_chunk(&mut stand, 4, "4567"));
    stand.step(held(0));
    assert!(!receive_chunk(&mut stand, 8, "89"));
}

#[test]
fn answer_that_snapshot_is_gone_counts_only_at_awaited_offset() {
    let mut stand = downloading(10);
    for (offset, abandoned) in [(4, 0), (0, 1)] {
        stand.receive(
            2,
            3,
            Message::SnapshotChunk { snapshot: offer(2).id(), offset, bytes: None },
        );
        assert_eq!(stand.incoming.len(), abandoned);
    }
}

#[test]
fn backoff_after_storage_failures_has_limit() {
    let mut stand = follower(&[]);
    for _ in 0..10 {
        stand.clear_output();
        stand.receive(2, 3, install_message(&offer(2)));
        assert_eq!(stand.incoming.last(), Some(&Incoming::Begin(offer(2))));
        stand.receive(2, 3, chunk_message(offer(2).id(), 0, "0123"));
        stand.step(held(0));
        stand.pause(64 * ELECTION_TIMEOUT);
    }
}
