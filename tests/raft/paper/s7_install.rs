//! §7: receiving a snapshot (InstallSnapshot of Figure 13); `s7_snapshots` has the rest.
//!
//! InstallSnapshot has no data here: it identifies a snapshot by its content, and the follower
//! fetches that by offset, at its own pace. So a transfer survives broken connections and changes
//! of leader. This is safe because a snapshot contains only committed entries (§7), so it is the
//! same from every sender.

use raft_core::{
    HardState, Ignored, Incoming, Input, LogIndex, LogPosition, Message, Restored, RoleKind,
    Snapshot, SnapshotId, Term,
};
use raft_tests::builders::{append, at, entries, entry, joint_membership, snapshot, voters};
use raft_tests::test_node::{ELECTION_TIMEOUT, TestNode};

use crate::s7_snapshots::{config, follower};

pub(crate) fn install_message(snapshot: &Snapshot) -> Message {
    Message::InstallSnapshot { snapshot: snapshot.clone() }
}

pub(crate) fn chunk_message(snapshot: SnapshotId, offset: u64, bytes: &'static str) -> Message {
    Message::SnapshotChunk { snapshot, offset, bytes: Some(bytes.into()) }
}

/// Node `from` offers the snapshot to `stand`, which fetches all of it.
pub(crate) fn fetch_snapshot(stand: &mut TestNode, from: u64, term: u64, snapshot: &Snapshot) {
    stand.receive(from, term, install_message(snapshot));
    stand.receive(from, term, chunk_message(snapshot.id(), 0, "0123"));
    stand.receive(from, term, chunk_message(snapshot.id(), 4, "4567"));
    stand.receive(from, term, chunk_message(snapshot.id(), 8, "89"));
}

pub(crate) fn take_chunk_requests(stand: &mut TestNode) -> Vec<String> {
    stand.take_sent().into_iter().filter(|words| words.contains("SnapshotRequest")).collect()
}

/// Figure 13, rule 1: a follower refuses the offer of an earlier leader, with the current term.
#[test]
fn snapshot_offer_with_older_term_is_rejected() {
    let mut stand = follower(&[]);
    stand.receive(3, 2, install_message(&snapshot(at(9, 2), 10, voters(&[1, 2, 3]))));
    let words = stand.last_sent();
    assert!(words.starts_with("n1@3 → n3 AppendEntriesReply refused"), "{words}");
    assert_eq!((stand.incoming.len(), stand.leader_id()), (0, Some(2)));
}

/// Figure 13, rules 2 to 5: the follower requests one chunk after the other from the beginning,
/// stores each at its offset, and installs only a complete snapshot.
#[test]
fn snapshot_is_fetched_chunk_by_chunk() {
    let mut stand = follower(&[1]);
    let snapshot = snapshot(at(9, 2), 10, voters(&[1, 2, 3]));
    let id = snapshot.id();
    stand.receive(2, 3, install_message(&snapshot));
    assert_eq!(stand.incoming, [Incoming::Begin(snapshot)]);
    for (offset, bytes) in [(0, "0123"), (4, "4567"), (8, "89")] {
        let request = format!("n1@3 → n2 SnapshotRequest 9@2/10 offset={offset}");
        assert_eq!(take_chunk_requests(&mut stand), [request]);
        assert_eq!((stand.log().as_str(), stand.commit_index()), ("1@1", 0));
        stand.receive(2, 3, chunk_message(id, offset, bytes));
        let piece = Incoming::Chunk { snapshot: id, offset, bytes: bytes.into() };
        assert_eq!(stand.incoming.last(), Some(&piece));
    }
    assert_eq!((stand.log().as_str(), stand.commit_index()), ("", 9));
    assert_eq!(take_chunk_requests(&mut stand), [""; 0]);
}

/// Figure 13 (offset): the follower stores only the next chunk of this snapshot.
#[test]
fn follower_stores_only_next_expected_chunk() {
    let mut stand = follower(&[1]);
    let snapshot = snapshot(at(9, 2), 10, voters(&[1, 2, 3]));
    let id = snapshot.id();
    stand.receive(2, 3, install_message(&snapshot));
    stand.receive(2, 3, chunk_message(id, 0, "0123"));
    stand.clear_output();
    for (id, offset) in [(id, 0), (id, 8), (SnapshotId { digest: 5, ..id }, 4)] {
        stand.receive(2, 3, chunk_message(id, offset, "xxxx"));
        assert!(stand.has_ignored_input(Ignored::StaleSnapshot));
    }
    stand.receive(2, 3, chunk_message(id, 4, "too much"));
    assert!(stand.has_ignored_input(Ignored::Malformed));
    assert_eq!(stand.incoming, []);
}

/// Figure 13, rules 7 and 8: a snapshot that ends after the log, or contradicts it, replaces the
/// whole log. The state machine restarts from it, and its configuration takes effect.
#[test]
fn installed_snapshot_replaces_log() {
    for log in [&[1][..], &[1, 1, 1, 3, 3, 3]] {
        let mut stand = follower(log);
        let snapshot = snapshot(at(5, 2), 10, joint_membership(&[1, 2, 4], &[1, 2, 3]));
        fetch_snapshot(&mut stand, 2, 3, &snapshot);
        assert_eq!(stand.log(), "", "all of it is gone");
        assert_eq!(stand.restored, [snapshot]);
        assert_eq!(stand.members(), joint_membership(&[1, 2, 4], &[1, 2, 3]).to_string());
        let status = stand.node.status();
        assert_eq!((status.commit, status.applied), (LogIndex(5), LogIndex(5)));
        assert_eq!(stand.last_sent(), "n1@3 → n2 AppendEntriesReply durable=5 round=1");
        stand.receive(2, 3, append(at(5, 2), vec![entry(6, 3, "x")], 6));
        assert_eq!((stand.take_applied().as_str(), stand.log().as_str()), ("6@3=x", "6@3=x"));
        stand.restart();
        assert_eq!((stand.log().as_str(), stand.commit_index()), ("6@3=x", 5));
    }
}

/// Figure 13, rule 6: if the log has the snapshot's last entry, the entries after it stay, and the
/// log is known to be correct up to there.
#[test]
fn log_is_kept_if_it_contains_last_snapshot_entry() {
    let mut stand = follower(&[1, 2, 3, 3]);
    stand.receive(2, 3, install_message(&snapshot(at(2, 2), 10, voters(&[1, 2, 3]))));
    assert_eq!(stand.log(), "1@1 2@2 3@3 4@3");
    assert_eq!((stand.commit_index(), stand.take_applied().as_str()), (2, "1@1 2@2"));
    assert_eq!((stand.incoming.len(), stand.restored.len()), (0, 0), "nothing is fetched");
    assert_eq!(stand.last_sent(), "n1@3 → n2 AppendEntriesReply durable=2 round=1");
}

/// The same holds if the log reaches that entry while the snapshot is arriving.
#[test]
fn log_that_catches_up_during_snapshot_transfer_is_kept() {
    let mut stand = follower(&[]);
    let snapshot = snapshot(at(2, 2), 10, voters(&[1, 2, 3]));
    stand.receive(2, 3, install_message(&snapshot));
    stand.receive(2, 3, chunk_message(snapshot.id(), 0, "0123"));
    stand.receive(2, 3, append(at(0, 0), entries(1, &[1, 2, 3]), 3));
    stand.receive(2, 3, chunk_message(snapshot.id(), 4, "456789"));
    assert_eq!((stand.log().as_str(), stand.commit_index()), ("1@1 2@2 3@3", 3));
    assert_eq!(stand.restored, []);
    assert_eq!(stand.incoming.last(), Some(&Incoming::Abandon(snapshot.id())));
}

/// A correct leader sends no entries that contradict its snapshot. The follower has acknowledged
/// them, so it keeps them.
#[test]
fn snapshot_that_contradicts_entries_sent_during_transfer_is_abandoned() {
    let mut stand = follower(&[]);
    let snapshot = snapshot(at(2, 2), 10, voters(&[1, 2, 3]));
    stand.receive(2, 3, install_message(&snapshot));
    stand.receive(2, 3, chunk_message(snapshot.id(), 0, "0123"));
    stand.receive(2, 3, append(at(0, 0), entries(1, &[1, 3, 3]), 0));
    stand.receive(2, 3, chunk_message(snapshot.id(), 4, "4567"));
    stand.receive(2, 3, chunk_message(snapshot.id(), 8, "89"));
    assert_eq!((stand.log().as_str(), stand.commit_index()), ("1@1 2@3 3@3", 0));
    assert_eq!(stand.restored, []);
    assert_eq!(stand.incoming.last(), Some(&Incoming::Abandon(snapshot.id())));
    assert!(stand.has_ignored_input(Ignored::BadSnapshot));
}

/// §7: a snapshot that ends before the commit index has no effect, because the state never goes
/// back.
#[test]
fn snapshot_behind_commit_index_is_ignored() {
    let mut stand = follower(&[]);
    stand.receive(2, 3, append(at(0, 0), entries(1, &[1, 2, 3]), 3));
    stand.take_snapshot(3, b"state");
    stand.clear_output();
    for position in [at(1, 1), at(2, 2), at(3, 3)] {
        stand.receive(2, 3, install_message(&snapshot(position, 10, voters(&[1]))));
        assert_eq!((stand.commit_index(), stand.incoming.len()), (3, 0));
        assert_eq!(stand.members(), voters(&[1, 2, 3]).to_string());
    }
    assert_eq!(stand.take_applied(), "");
}

/// Figure 13: the follower acknowledges a chunk, and the whole snapshot, when it is durable. Until
/// then a crash leaves the log unchanged.
#[test]
fn snapshot_is_durable_before_ack() {
    let mut stand = follower(&[1]);
    stand.stall_disk();
    let snapshot = snapshot(at(5, 2), 10, voters(&[1, 2, 3]));
    fetch_snapshot(&mut stand, 2, 3, &snapshot);
    assert_eq!(stand.commit_index(), 5);
    let said = stand.take_sent();
    assert!(!said.iter().any(|words| words.contains("durable=5")), "{said:?}");
    assert_eq!(stand.writes[0].snapshot(), Some(&snapshot));
    stand.sync_oldest_write();
    assert_eq!(stand.last_sent(), "n1@3 → n2 AppendEntriesReply durable=5 round=1");
}

/// §7: the receipt for entries that a snapshot has replaced acknowledges nothing in the snapshot.
/// (Storage may have the whole snapshot from before a crash, so it can be installed during older
/// writes.)
#[test]
fn entries_superseded_by_snapshot_are_not_acked() {
    let mut stand = follower(&[1]);
    stand.stall_disk();
    stand.receive(2, 4, append(at(1, 1), entries(2, &[4, 4]), 1));
    let snapshot = snapshot(at(9, 5), 10, voters(&[1, 2, 3]));
    stand.receive(3, 5, install_message(&snapshot));
    stand.step(Input::SnapshotHeld { snapshot: snapshot.id(), bytes: 10 });
    assert_eq!((stand.commit_index(), stand.writes.len()), (9, 3));
    for _ in 0..2 {
        let write = stand.writes.pop_front().unwrap();
        assert_eq!(write.snapshot(), None);
        stand.step(Input::Written(write.into_receipt()));
    }
    let said = stand.take_sent();
    assert!(!said.iter().any(|words| words.contains("durable=3")), "{said:?}");
    stand.sync_oldest_write();
    assert_eq!(stand.last_sent(), "n1@5 → n3 AppendEntriesReply durable=9 round=0");
}

/// §7: an offer counts as a heartbeat, so a follower does not campaign during a long transfer.
#[test]
fn snapshot_offer_resets_election_timer() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    let snapshot = snapshot(at(9, 1), 10, voters(&[1, 2, 3]));
    for _ in 0..10 {
        stand.receive(2, 1, install_message(&snapshot));
        stand.advance(ELECTION_TIMEOUT - 1);
    }
    assert_eq!(stand.role_and_term(), (RoleKind::Follower, 1));
    assert_eq!(stand.take_vote_requests(), []);
    assert_eq!(stand.leader_id(), Some(2));
}

/// §7: a candidate follows a leader of its term that offers a snapshot.
#[test]
fn candidate_follows_leader_on_snapshot_offer() {
    let mut stand = TestNode::new(&[1, 2, 3]);
    stand.become_candidate();
    stand.receive(3, 1, install_message(&snapshot(at(9, 1), 10, voters(&[1, 2, 3]))));
    assert_eq!((stand.role_and_term(), stand.leader_id()), ((RoleKind::Follower, 1), Some(3)));
}

/// §5.2 with §7: the offer of a node that does not lead the term has no effect.
#[test]
fn snapshot_offer_from_second_leader_is_ignored() {
    let offer = install_message(&snapshot(at(9, 1), 10, voters(&[1, 2, 3])));
    let mut follower = follower(&[1]);
    follower.receive(3, 3, offer.clone());
    assert!(follower.has_ignored_input(Ignored::SecondLeader));
    assert_eq!((follower.leader_id(), follower.incoming.len()), (Some(2), 0));
    let mut leader = TestNode::leader(&[1, 2, 3]);
    leader.receive(3, 1, offer);
    assert!(leader.has_ignored_input(Ignored::SecondLeader));
    assert_eq!((leader.is_leader(), leader.incoming.len()), (true, 0));
}

/// Departure from Figure 13: a transfer continues after a crash, and with the next leader if that
/// has the same snapshot. The content identifies the snapshot, so the chunks fit.
#[test]
fn snapshot_transfer_resumes_after_crash_and_leader_change() {
    let mut stand = follower(&[1]);
    let snapshot = snapshot(at(9, 2), 10, voters(&[1, 2, 3]));
    stand.receive(2, 3, install_message(&snapshot));
    stand.receive(2, 3, chunk_message(snapshot.id(), 0, "0123"));
    stand.restart();
    stand.receive(3, 4, install_message(&snapshot));
    assert_eq!(take_chunk_requests(&mut stand), ["n1@4 → n3 SnapshotRequest 9@2/10 offset=4"]);
    stand.receive(2, 5, install_message(&snapshot));
    assert_eq!(take_chunk_requests(&mut stand), ["n1@5 → n2 SnapshotRequest 9@2/10 offset=4"]);
    stand.receive(3, 4, chunk_message(snapshot.id(), 4, "456789"));
    assert_eq!(stand.commit_index(), 9, "content has no term");
}

/// A follower repeats its request if the request or the chunk is lost.
#[test]
fn lost_chunk_is_requested_again() {
    let mut stand = follower(&[1]);
    let snapshot = snapshot(at(9, 2), 10, voters(&[1, 2, 3]));
    stand.receive(2, 3, install_message(&snapshot));
    stand.clear_output();
    for _ in 0..3 {
        stand.advance(ELECTION_TIMEOUT - 1);
        stand.receive(2, 3, install_message(&snapshot));
        stand.advance(1);
        stand.receive(2, 3, install_message(&snapshot));
        assert_eq!(take_chunk_requests(&mut stand), ["n1@3 → n2 SnapshotRequest 9@2/10 offset=0"]);
    }
}

/// A follower that hears nothing would otherwise be sent the same chunk several times a second, for ever.
#[test]
fn chunk_requests_back_off_until_sender_is_heard() {
    let mut stand = follower(&[1]);
    let snapshot = snapshot(at(9, 2), 10, voters(&[1, 2, 3]));
    stand.receive(2, 3, install_message(&snapshot));
    stand.advance(100 * ELECTION_TIMEOUT);
    assert!(take_chunk_requests(&mut stand).len() < 20);
    stand.receive(2, 3, install_message(&snapshot));
    stand.advance(ELECTION_TIMEOUT);
    assert_eq!(take_chunk_requests(&mut stand).len(), 1);
}

/// If the sender no longer has the snapshot, the follower drops it and can get another one at once.
#[test]
fn transfer_is_abandoned_when_sender_lacks_snapshot() {
    let mut stand = follower(&[1]);
    let one = snapshot(at(9, 2), 10, voters(&[1, 2, 3]));
    let other = snapshot(at(12, 2), 10, voters(&[1, 2, 3]));
    stand.receive(2, 3, install_message(&one));
    stand.receive(2, 3, Message::SnapshotChunk { snapshot: one.id(), offset: 0, bytes: None });
    stand.receive(2, 3, install_message(&other));
    let expected =
        [Incoming::Begin(one.clone()), Incoming::Abandon(one.id()), Incoming::Begin(other)];
    assert_eq!(stand.incoming, expected);
}

/// A snapshot whose content does not match its digest is fetched again from the beginning.
#[test]
fn corrupt_snapshot_is_fetched_again() {
    let mut stand = follower(&[1]);
    let snapshot = snapshot(at(9, 2), 10, voters(&[1, 2, 3]));
    stand.receive(2, 3, install_message(&snapshot));
    stand.clear_output();
    stand.step(Input::SnapshotHeld { snapshot: snapshot.id(), bytes: 0 });
    assert_eq!(take_chunk_requests(&mut stand), ["n1@3 → n2 SnapshotRequest 9@2/10 offset=0"]);
    assert_eq!(stand.restored, []);
}

/// Figure 13, rule 5: another snapshot replaces an unfinished one only when that has stopped
/// arriving. Otherwise a leader that takes snapshots faster than it sends them would never complete
/// one.
#[test]
fn partial_snapshot_is_replaced_only_when_stalled() {
    let mut stand = follower(&[1]);
    let (one, other) =
        (snapshot(at(9, 2), 10, voters(&[1, 2, 3])), snapshot(at(12, 2), 10, voters(&[1, 2, 3])));
    stand.receive(2, 3, install_message(&one));
    stand.receive(2, 3, install_message(&other));
    assert_eq!(stand.incoming, [Incoming::Begin(one.clone())]);
    for _ in 0..4 {
        stand.advance(ELECTION_TIMEOUT - 1);
        stand.receive(2, 3, install_message(&other));
        assert_eq!(stand.incoming.len(), 1, "it may still come");
    }
    stand.advance(4);
    stand.receive(2, 3, install_message(&other));
    assert_eq!(stand.incoming[1..], [Incoming::Abandon(one.id()), Incoming::Begin(other)]);
}

/// §7: a snapshot with a last term after its sender's term is invalid.
#[test]
fn snapshot_with_term_above_sender_term_is_ignored() {
    for position in [at(5, 4), LogPosition::ZERO] {
        let mut stand = follower(&[1]);
        stand.receive(2, 3, install_message(&snapshot(position, 10, voters(&[1, 2, 3]))));
        assert!(stand.has_ignored_input(Ignored::Malformed));
        assert_eq!(stand.incoming, []);
    }
}

/// §7: a crash during the installation leaves the old log or the snapshot. A log that does not
/// reach the snapshot is refused at the start, so storage must drop it.
#[test]
fn log_inconsistent_with_snapshot_is_rejected_at_start() {
    let disk = Restored {
        hard_state: HardState { term: Term(3), voted_for: None },
        entries: entries(1, &[1, 1]),
        snapshot: Some(snapshot(at(5, 2), 10, voters(&[1, 2, 3]))),
        ..Restored::empty(voters(&[1, 2, 3]))
    };
    let node = raft_core::Node::new(config(), disk, raft_core::Instant::default());
    let expected = raft_core::StartError::SnapshotOffLog { snapshot: at(5, 2) };
    assert_eq!(node.map(|_| ()), Err(expected));
}
