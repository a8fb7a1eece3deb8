//! Arbitrary values of all that a driver sends and stores, sensible or not.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use raft_core::{
    AppendOutcome, Ballot, BallotKind, DirectoryId, DiskEpoch, Entries, Entry, Envelope, GroupId,
    HardState, LogBase, LogIndex, LogPosition, Membership, Message, NodeId, Origin, Payload,
    RequestId, Restored, Round, Snapshot, Term, Timestamp,
};
use raft_sim::harness::n;

fn number() -> BoxedStrategy<u64> {
    prop_oneof![0..3u64, any::<u64>(), Just(u64::MAX)].boxed()
}

fn node() -> impl Strategy<Value = NodeId> {
    select(&[1, 2, 3, 4, u64::MAX][..]).prop_map(n)
}

fn directory() -> BoxedStrategy<DirectoryId> {
    prop_oneof![1..3u128, 1..=u128::MAX].prop_map(|id| DirectoryId::new(id).unwrap()).boxed()
}

fn bytes() -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 0..4).prop_map(Bytes::from)
}

fn position() -> BoxedStrategy<LogPosition> {
    let position = |(term, index)| LogPosition::new(Term(term), LogIndex(index));
    (number(), number()).prop_map(position).boxed()
}

prop_compose! {
    fn membership()(
        voters in vec(node(), 1..4),
        outgoing in vec(node(), 0..3),
        mut learners in vec(node(), 0..3),
        cluster in option::of(directory()),
        directories in vec((node(), directory()), 0..5),
    ) -> Membership {
        learners.retain(|id| !voters.contains(id));
        Membership::from_parts(voters, outgoing, learners).unwrap().named(cluster, directories)
    }
}

fn entry() -> BoxedStrategy<Entry> {
    let payload = prop_oneof![
        Just(Payload::Noop),
        bytes().prop_map(Payload::Command),
        membership().prop_map(Payload::Membership),
    ];
    let entry = |(LogPosition { term, index }, time, payload)| Entry {
        index,
        term,
        timestamp: Timestamp(time),
        payload,
    };
    (position(), number(), payload).prop_map(entry).boxed()
}

prop_compose! {
    fn base()(
        position in position(), time in number(), membership in membership(), index in number(),
    ) -> LogBase {
        let (timestamp, membership_index) = (Timestamp(time), LogIndex(index));
        LogBase { position, timestamp, membership, membership_index }
    }
}

fn snapshot() -> BoxedStrategy<Snapshot> {
    let snapshot = |(base, length, digest)| Snapshot { base, length, digest };
    (base(), number(), prop_oneof![Just(0), any::<u128>()]).prop_map(snapshot).boxed()
}

prop_compose! {
    /// One message of each kind.
    fn messages()(
        [boot_id, number, offset] in [number(), number(), number()],
        kind in select(&[BallotKind::PreVote, BallotKind::Vote, BallotKind::Transfer][..]),
        flag in any::<bool>(),
        position in position(),
        entries in vec(entry(), 1..4),
        snapshot in snapshot(),
        bytes in option::of(bytes()),
    ) -> Vec<Message> {
        let (ticket, index, round) = (RequestId { boot_id, number }, LogIndex(offset), Round(number));
        let ballot = Ballot { kind, campaign: ticket };
        // A leader sends parts of shared runs.
        let entries = Entries::from(entries.clone()).slice(1..entries.len());
        let accepted = AppendOutcome::Accepted { durable: index, received: position.index };
        let refused = AppendOutcome::Refused { prev: index, hint: position };
        vec![
            Message::RequestVote { ballot, last: position },
            Message::RequestVoteReply { ballot, granted: flag },
            Message::AppendEntries { prev: position, entries, commit: index, round },
            Message::AppendEntriesReply { round, outcome: accepted },
            Message::AppendEntriesReply { round, outcome: refused },
            Message::ReadIndex { ticket, lease: flag },
            Message::ReadIndexReply { ticket, index: flag.then_some(index) },
            Message::SnapshotRequest { snapshot: snapshot.id(), offset },
            Message::SnapshotChunk { snapshot: snapshot.id(), offset, bytes },
            Message::InstallSnapshot { snapshot },
            Message::TimeoutNow,
        ]
    }
}

prop_compose! {
    pub(super) fn envelopes()(
        [group, term, epoch] in [number(), number(), number()],
        from in node(),
        to in node(),
        messages in messages(),
    ) -> Vec<Envelope> {
        let (group, term, disk_epoch) = (GroupId(group), Term(term), DiskEpoch(epoch));
        let envelope = |message| Envelope { group, from, to, term, disk_epoch, message };
        messages.into_iter().map(envelope).collect()
    }
}

pub(super) fn origin() -> impl Strategy<Value = Origin> {
    let id = || option::of(directory());
    let progress = option::of((number(), number(), number(), number()));
    (id(), id(), progress).prop_map(|(directory, cluster, progress)| {
        let mut origin = Origin::new(directory, cluster);
        if let Some((term, index, timestamp, window)) = progress {
            let position = LogPosition::new(Term(term), LogIndex(index));
            origin.applied = Some(position.index);
            origin.committed = Some((position, Timestamp(timestamp)));
            origin.snapshot_window_bytes = Some(window);
        }
        origin
    })
}

prop_compose! {
    pub(super) fn restored()(
        [term, epoch] in [number(), number()],
        voted_for in option::of(node()),
        base in base(),
        entries in vec(entry(), 0..4),
        snapshot in option::of(snapshot()),
        lost in position(),
    ) -> Restored {
        let hard_state = HardState { term: Term(term), voted_for };
        Restored { hard_state, disk_epoch: DiskEpoch(epoch), base, entries, snapshot, lost }
    }
}
