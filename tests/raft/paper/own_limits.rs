//! Backpressure: what fits a limit exactly is taken, and nothing waits for ever because it is large.

use std::assert_matches;

use raft_core::{Config, ENTRY_OVERHEAD_BYTES, ProposeRefusal, Restored, Timestamp};
use raft_tests::builders::{
    append, at, entries, heartbeat, n, vote_request, voters, with_learners,
};
use raft_tests::test_node::{ELECTION_TIMEOUT, TestNode};

use crate::s7_snapshots::config;

#[test]
fn command_is_refused_only_above_largest_size() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    let bytes_max = usize::try_from(stand.config.command_bytes_max()).unwrap();
    for (bytes, is_taken) in [(bytes_max + 1, false), (bytes_max, true)] {
        let result = stand.node.propose(stand.now, Timestamp(0), vec![vec![0; bytes].into()]);
        assert_eq!(result.is_ok(), is_taken);
    }
}

#[test]
fn entry_above_byte_limits_is_taken_and_applied_alone() {
    let mut config = Config::new(n(1), 1);
    (config.append_bytes_max, config.uncommitted_bytes_max, config.unapplied_bytes_max) = (1, 1, 1);
    let mut stand = TestNode::leader_with_config(config, voters(&[1, 2, 3]));
    stand.propose(&["a"]).unwrap();
    assert_matches!(stand.propose(&["b"]), Err(ProposeRefusal::Busy { .. }));
    stand.receive_all_acks();
    assert_eq!(stand.take_applied(), "2@1=a");
}

#[test]
fn slow_state_machine_gets_entries_up_to_its_limit() {
    let mut config = Config::new(n(1), 1);
    config.unapplied_bytes_max = 2 * ENTRY_OVERHEAD_BYTES;
    let mut stand = TestNode::start(config, Restored::empty(voters(&[1, 2, 3])));
    stand.lazy = true;
    stand.receive(2, 1, append(at(0, 0), entries(1, &[1, 1, 1]), 1));
    stand.receive(2, 1, heartbeat(at(3, 1), 3));
    assert_eq!(stand.take_applied(), "1@1 2@1");
}

#[test]
fn messages_that_wait_for_hung_disk_are_bounded() {
    const REQUESTS: usize = 5000;
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.stall_disk();
    for _ in 0..REQUESTS {
        stand.receive_without_poll(2, 1, vote_request(at(0, 0)));
    }
    stand.poll_until_idle();
    stand.sync_oldest_write();
    assert!((1..REQUESTS).contains(&stand.messages.len()));
}

#[test]
fn probe_of_silent_peer_carries_no_entries() {
    let mut stand = TestNode::start(config(), Restored::empty(with_learners(&[1, 2], &[3])));
    stand.win_election();
    stand.pause(ELECTION_TIMEOUT);
    stand.receive_ack(2, 1);
    assert_eq!(stand.take_sent_to(3), ["AppendEntries prev=0@0 commit=1 round=1 []"]);
}
