//! Messages and receipts that are late, out of order or nonsense.

use raft_core::{Consistency, Entry, Ignored, Input, LogIndex, Message, Timestamp};
use raft_tests::builders::{
    append, append_rejected, at, entries, entry, snapshot, ticket, transfer_vote_request,
    vote_request, voters,
};
use raft_tests::test_node::{HEARTBEAT, TestNode};

use crate::s7_install::install_message;
use crate::s7_snapshots::follower;

/// §5.1: the answer has the current term, so the sender stops asking.
#[test]
fn request_of_earlier_term_is_refused_despite_live_leader() {
    let mut stand = follower(&[]);
    stand.receive(3, 2, vote_request(at(0, 0)));
    stand.receive(3, 2, Message::ReadIndex { ticket: ticket(1), lease: false });
    assert_eq!(stand.take_sent_to(3), ["RequestVoteReply refused", "ReadIndexReply #1 refused"]);
}

#[test]
fn entries_with_falling_timestamps_are_ignored() {
    let mut stand = follower(&[]);
    let first = Entry { timestamp: Timestamp(1), ..entry(1, 3, "a") };
    stand.receive(2, 3, append(at(0, 0), vec![first, entry(2, 3, "b")], 0));
    assert!(stand.has_ignored_input(Ignored::Malformed));
}

#[test]
fn leader_cannot_replace_last_entry_that_it_has_sent() {
    let mut stand = follower(&[]);
    stand.receive(2, 3, append(at(0, 0), entries(1, &[2]), 0));
    stand.receive(2, 3, append(at(0, 0), entries(1, &[3]), 0));
    assert!(stand.has_ignored_input(Ignored::Malformed));
    stand.receive(2, 3, install_message(&snapshot(at(1, 3), 10, voters(&[1, 2, 3]))));
    assert!(stand.has_ignored_input(Ignored::BadSnapshot));
    assert_eq!(stand.log(), "1@2");
}

#[test]
fn snapshot_beyond_highest_index_is_ignored() {
    for (index, is_ignored) in [(1 << 63, false), ((1 << 63) + 1, true)] {
        let mut stand = follower(&[]);
        stand.receive(2, 3, install_message(&snapshot(at(index, 3), 10, voters(&[1, 2, 3]))));
        assert_eq!(stand.has_ignored_input(Ignored::Malformed), is_ignored);
    }
}

#[test]
fn read_index_from_other_node_than_leader_is_ignored() {
    let mut stand = follower(&[]);
    stand.read(Consistency::Linearizable).unwrap();
    for (from, answered) in [(3, 0), (2, 1)] {
        let index = Some(LogIndex(0));
        stand.receive(from, 3, Message::ReadIndexReply { ticket: ticket(1), index });
        assert_eq!(stand.reads.len(), answered);
    }
}

/// A follower refuses a message of an earlier term at index 0.
#[test]
fn refusal_at_index_zero_is_no_data_loss() {
    let mut stand = TestNode::leader(&[1, 2, 3]);
    stand.advance(HEARTBEAT);
    stand.receive(2, 1, append_rejected(0, at(0, 0), stand.round));
    assert_eq!(stand.node.status().peers[0].match_index, LogIndex(1));
}

/// Two writes are under way: these entries, and then a vote.
fn writing_follower(terms: &[u64]) -> TestNode {
    let mut stand = follower(&[]);
    stand.stall_disk();
    stand.receive(2, 3, append(at(0, 0), entries(1, terms), 0));
    stand.receive(2, 3, transfer_vote_request(at(9, 3)));
    assert_eq!(stand.writes.len(), 2);
    stand
}

fn last_receipt(stand: &mut TestNode) -> Input {
    Input::Written(stand.writes.pop_back().expect("a write").into_receipt())
}

#[test]
fn early_receipt_does_not_count_for_earlier_write_with_same_mark() {
    let mut stand = writing_follower(&[3]);
    let receipt = last_receipt(&mut stand);
    stand.step(receipt);
    assert_eq!(stand.node.status().durable, LogIndex(0));
    stand.sync_oldest_write();
    assert_eq!(stand.node.status().durable, LogIndex(1));
}

/// A clone of the node, or a start with the same seed, gives its writes the same numbers.
#[test]
fn receipt_with_other_mark_or_repeated_is_ignored() {
    let mut stand = writing_follower(&[3]);
    for (terms, is_ignored) in [(&[3, 3][..], true), (&[3], false), (&[3], true)] {
        stand.step(last_receipt(&mut writing_follower(terms)));
        assert_eq!(stand.has_ignored_input(Ignored::ForeignReceipt), is_ignored);
    }
}
