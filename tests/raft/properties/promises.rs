//! Tests the promises of `Node` to its driver, besides the protocol: it hands nothing out twice or
//! in the wrong order if the driver takes outputs late, and timestamps in the log never fall.

use std::time::Duration;

use bytes::Bytes;
use raft_core::{
    Config, DiskEpoch, Entry, Envelope, GroupId, Input, Instant, LogBase, LogIndex, LogPosition,
    Membership, Message, Node, NodeId, Origin, Output, Payload, Restored, Round, Snapshot, Term,
    Timestamp,
};

fn node_id(number: u64) -> NodeId {
    NodeId::new(number).expect("not zero")
}

fn members(numbers: &[u64]) -> Membership {
    Membership::new(numbers.iter().copied().map(node_id)).expect("there are some")
}

fn start(id: u64, members: Membership) -> Node {
    let config = Config::new(node_id(id), 7);
    Node::new(config, Restored::empty(members), Instant::default()).expect("a new node")
}

fn log_position(index: u64, term: u64) -> LogPosition {
    LogPosition::new(Term(term), LogIndex(index))
}

fn entry(index: u64) -> Entry {
    let payload = Payload::Command(Bytes::from_static(b"x"));
    Entry { index: LogIndex(index), term: Term(1), timestamp: Timestamp(0), payload }
}

/// Polls until no write is left, with a disk that writes at once.
fn poll_until_idle(node: &mut Node, now: Instant) {
    let mut output = Output::default();
    node.poll(&mut output);
    while let Some(write) = output.write.take() {
        node.step(now, Input::Written(write.into_receipt()));
        node.poll(&mut output);
    }
}

/// Timestamps of entries never fall, even if the wall clock of a leader goes back or the clock of a
/// new leader is behind, so a state machine may rely on them.
#[test]
fn entry_timestamps_never_decrease() {
    let mut node = start(1, members(&[1]));
    let now = node.deadline();
    node.step(now, Input::Timer);
    poll_until_idle(&mut node, now);
    let propose = |node: &mut Node, time| {
        let taken = node.propose(now, Timestamp(time), vec![Bytes::from_static(b"x")]);
        taken.expect("it leads").last.index
    };
    let indexes = [propose(&mut node, 20), propose(&mut node, 5), propose(&mut node, 30)];
    let target = members(&[1]).with_learner(node_id(2)).expect("one voter is left");
    poll_until_idle(&mut node, now);
    let change = node.change_membership(now, Timestamp(7), &target, None).expect("it leads");
    let time = |index| node.entry(index).map(|entry| entry.timestamp.0);
    assert_eq!(indexes.map(time), [Some(20), Some(20), Some(30)]);
    assert_eq!(time(change.index), Some(30));
}

/// A driver may poll again before it has taken everything. A snapshot replaces earlier entries that
/// it has not taken, and later entries come with the snapshot, not before it.
#[test]
fn installed_snapshot_drops_entries_queued_for_apply() {
    let mut node = start(2, members(&[1, 2, 3]));
    let (now, mut output) = (Instant::default(), Output::default());
    let hear = |node: &mut Node, message| {
        let (from, to) = (node_id(1), node_id(2));
        let (group, disk_epoch) = (GroupId::default(), DiskEpoch::default());
        let envelope = Envelope { group, from, to, term: Term(1), disk_epoch, message };
        node.receive(now, Origin::default(), envelope);
    };
    let append = |prev, entries: Vec<Entry>, commit| Message::AppendEntries {
        prev,
        entries: entries.into(),
        commit: LogIndex(commit),
        round: Round(1),
    };
    hear(&mut node, append(LogPosition::ZERO, vec![entry(1), entry(2)], 2));
    node.poll(&mut output);
    assert_eq!(
        output.committed.iter().count(),
        2,
        "both are to be applied, and stay where they are"
    );

    let base = LogBase { position: log_position(9, 1), ..LogBase::initial(members(&[1, 2, 3])) };
    let snapshot = Snapshot { base, length: 4, digest: 1 };
    let id = snapshot.id();
    hear(&mut node, Message::InstallSnapshot { snapshot: snapshot.clone() });
    node.poll(&mut output);
    node.step(now, Input::SnapshotHeld { snapshot: id, bytes: 0 });
    node.poll(&mut output);
    let bytes = Some(Bytes::from_static(b"0123"));
    hear(&mut node, Message::SnapshotChunk { snapshot: id, offset: 0, bytes });
    node.poll(&mut output);
    node.step(now, Input::SnapshotHeld { snapshot: id, bytes: 4 });
    hear(&mut node, append(log_position(9, 1), vec![entry(10)], 10));
    node.poll(&mut output);
    assert_eq!(output.restore, None, "its write waits behind the one that nobody took");
    let last = output.committed.last().map(|entry| entry.index);
    assert_eq!(last, Some(LogIndex(2)), "what lies behind the snapshot waits for it");

    let first = output.write.take().expect("the entries before the snapshot");
    node.step(now, Input::Written(first.into_receipt()));
    node.poll(&mut output);
    assert_eq!(output.restore, None, "the snapshot is not durable");
    let second = output.write.take().expect("the snapshot");
    node.step(now, Input::Written(second.into_receipt()));
    node.poll(&mut output);
    assert_eq!(output.restore, Some(snapshot));
    let indexes: Vec<u64> = output.committed.iter().map(|entry| entry.index.0).collect();
    assert_eq!(indexes, [10], "what came before is part of the snapshot");
}

/// A storage may write the same state again in other bytes, for a peer that cannot use the first ones.
#[test]
fn snapshot_at_same_index_replaces_previous() {
    let mut node = start(1, members(&[1]));
    let now = node.deadline();
    node.step(now, Input::Timer);
    poll_until_idle(&mut node, now);
    let last = node.status().last.index;
    node.step(now, Input::Applied(last));
    let base = node.snapshot_base(last).expect("it is applied and durable");
    for (digest, expected) in [(1, 1), (2, 2), (2, 2)] {
        let snapshot = Snapshot { base: base.clone(), length: 3, digest };
        node.step(now, Input::SnapshotCut(snapshot));
        assert_eq!(node.status().snapshot.map(|held| held.digest), Some(expected));
    }
}

/// A driver takes a node that its log excludes for removed if no leader is alive. A leader that removes
/// itself still has to answer.
#[test]
fn leader_counts_itself_as_live_leader() {
    let mut node = start(1, members(&[1]));
    let now = node.deadline();
    assert!(node.led_until() <= now);
    node.step(now, Input::Timer);
    poll_until_idle(&mut node, now);
    assert!(node.led_until() > now.after(Duration::from_hours(1)));
}
