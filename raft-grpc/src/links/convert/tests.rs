//! All of raft-core's messages survive encoding and decoding, and no received bytes cause a panic.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use prost::Message as _;
use raft_core::*;

use super::Malformed;
use crate::links::wire;

fn arb_node_id() -> impl Strategy<Value = NodeId> {
    (1..=u64::MAX).prop_map(|id| NodeId::new(id).unwrap())
}

fn arb_index() -> impl Strategy<Value = LogIndex> {
    any::<u64>().prop_map(LogIndex)
}

fn arb_position() -> impl Strategy<Value = LogPosition> {
    (any::<u64>(), arb_index()).prop_map(|(term, index)| LogPosition::new(Term(term), index))
}

fn arb_request_id() -> impl Strategy<Value = RequestId> {
    (any::<u64>(), any::<u64>()).prop_map(|(boot_id, number)| RequestId { boot_id, number })
}

fn arb_ballot() -> impl Strategy<Value = Ballot> {
    let kinds = [BallotKind::PreVote, BallotKind::Vote, BallotKind::Transfer];
    (prop::sample::select(kinds.to_vec()), arb_request_id())
        .prop_map(|(kind, campaign)| Ballot { kind, campaign })
}

fn arb_membership() -> impl Strategy<Value = Membership> {
    // Odd ids are voters and even ids are learners, so that no node is in both lists.
    let voters = || vec((0..1000_u64).prop_map(|id| NodeId::new(2 * id + 1).unwrap()), 1..9);
    let learners = vec((1..1000_u64).prop_map(|id| NodeId::new(2 * id).unwrap()), 0..5);
    (voters(), voters(), any::<bool>(), learners).prop_map(|(voters, old, joint, learners)| {
        let old = if joint { old } else { Vec::new() };
        Membership::from_parts(voters, old, learners).unwrap()
    })
}

fn arb_payload() -> impl Strategy<Value = Payload> {
    prop_oneof![
        Just(Payload::Noop),
        vec(any::<u8>(), 0..50).prop_map(|bytes| Payload::Command(Bytes::from(bytes))),
        arb_membership().prop_map(Payload::Membership),
    ]
}

fn arb_entry() -> impl Strategy<Value = Entry> {
    (arb_position(), any::<u64>(), arb_payload()).prop_map(|(position, time, payload)| Entry {
        index: position.index,
        term: position.term,
        timestamp: Timestamp(time),
        payload,
    })
}

fn arb_append_outcome() -> impl Strategy<Value = AppendOutcome> {
    prop_oneof![
        (arb_index(), arb_index())
            .prop_map(|(durable, received)| AppendOutcome::Accepted { durable, received }),
        (arb_index(), arb_position())
            .prop_map(|(prev, hint)| AppendOutcome::Refused { prev, hint }),
    ]
}

fn arb_snapshot() -> impl Strategy<Value = Snapshot> {
    let base = (arb_position(), any::<u64>(), arb_membership(), arb_index()).prop_map(
        |(position, time, membership, membership_index)| LogBase {
            position,
            timestamp: Timestamp(time),
            membership,
            membership_index,
        },
    );
    (base, any::<u64>(), any::<u128>()).prop_map(|(base, length, digest)| Snapshot {
        base,
        length,
        digest,
    })
}

fn arb_chunk() -> impl Strategy<Value = Option<Bytes>> {
    option::of(vec(any::<u8>(), 0..50).prop_map(Bytes::from))
}

fn arb_message() -> impl Strategy<Value = Message> {
    prop_oneof![
        arb_snapshot().prop_map(|snapshot| Message::InstallSnapshot { snapshot }),
        (arb_snapshot(), any::<u64>()).prop_map(|(snapshot, offset)| Message::SnapshotRequest {
            snapshot: snapshot.id(),
            offset,
        }),
        (arb_snapshot(), any::<u64>(), arb_chunk()).prop_map(|(snapshot, offset, bytes)| {
            Message::SnapshotChunk { snapshot: snapshot.id(), offset, bytes }
        }),
        Just(Message::TimeoutNow),
        (arb_ballot(), arb_position())
            .prop_map(|(ballot, last)| Message::RequestVote { ballot, last }),
        (arb_ballot(), any::<bool>())
            .prop_map(|(ballot, granted)| Message::RequestVoteReply { ballot, granted }),
        (arb_position(), vec(arb_entry(), 0..5), arb_index(), any::<u64>()).prop_map(
            |(prev, entries, commit, round)| Message::AppendEntries {
                prev,
                entries: entries.into(),
                commit,
                round: Round(round),
            }
        ),
        (any::<u64>(), arb_append_outcome()).prop_map(|(round, outcome)| {
            Message::AppendEntriesReply { round: Round(round), outcome }
        }),
        (arb_request_id(), any::<bool>())
            .prop_map(|(ticket, lease)| Message::ReadIndex { ticket, lease }),
        (arb_request_id(), option::of(arb_index()))
            .prop_map(|(ticket, index)| Message::ReadIndexReply { ticket, index }),
    ]
}

pub(crate) fn arb_envelope() -> impl Strategy<Value = Envelope> {
    (any::<u64>(), arb_node_id(), arb_node_id(), any::<u64>(), any::<u64>(), arb_message())
        .prop_map(|(group, from, to, term, disk_epoch, message)| Envelope {
            group: GroupId(group),
            from,
            to,
            term: Term(term),
            disk_epoch: DiskEpoch(disk_epoch),
            message,
        })
}

proptest! {
    #[test]
    fn every_envelope_round_trips(envelope in arb_envelope()) {
        let bytes = wire::Envelope::from(envelope.clone()).encode_to_vec();
        let back = wire::Envelope::decode(Bytes::from(bytes)).unwrap();
        prop_assert_eq!(Envelope::try_from(back), Ok(envelope));
    }

    #[test]
    fn decoding_arbitrary_bytes_never_panics(bytes in vec(any::<u8>(), 0..300)) {
        if let Ok(frame) = wire::Frame::decode(Bytes::from(bytes)) {
            for envelope in frame.envelopes {
                let _ = Envelope::try_from(envelope);
            }
        }
    }

    /// Random bytes rarely pass the decoder, but damaged messages do.
    #[test]
    fn decoding_corrupted_message_never_panics(
        envelope in arb_envelope(),
        damage in vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let mut bytes = wire::Envelope::from(envelope).encode_to_vec();
        for (place, byte) in damage {
            let place = place.index(bytes.len());
            bytes[place] = byte;
        }
        if let Ok(envelope) = wire::Envelope::decode(Bytes::from(bytes)) {
            let _ = Envelope::try_from(envelope);
        }
    }
}

#[test]
fn decode_error_names_missing_field() {
    let empty = wire::Envelope::default();
    assert_eq!(Envelope::try_from(empty), Err(Malformed::NoNode("Envelope.from")));
    let silent = wire::Envelope { from: 1, to: 2, ..Default::default() };
    assert_eq!(Envelope::try_from(silent), Err(Malformed::Missing("Envelope.message")));
    let no_kind = wire::envelope::Message::RequestVote(wire::RequestVote::default());
    assert_eq!(Message::try_from(no_kind), Err(Malformed::Missing("the kind of a ballot")));
    let no_payload = wire::Entry::default();
    assert_eq!(Entry::try_from(no_payload), Err(Malformed::Missing("Entry.payload")));
}

#[test]
fn invalid_membership_fails_to_decode() {
    let none = wire::Membership::default();
    assert_eq!(Membership::try_from(none), Err(Malformed::Membership));
    let nobody = wire::Membership { voters: vec![1, 0], ..Default::default() };
    assert_eq!(Membership::try_from(nobody), Err(Malformed::NoNode("a member")));
    let too_many = wire::Membership { voters: (1..=256).collect(), ..Default::default() };
    assert_eq!(Membership::try_from(too_many), Err(Malformed::Membership));
    let both = wire::Membership { voters: vec![1], learners: vec![1], ..Default::default() };
    assert_eq!(Membership::try_from(both), Err(Malformed::Membership));
}

#[test]
fn decoded_command_shares_frame_buffer() {
    let command = Bytes::from(vec![7; 1000]);
    let entry = wire::Entry {
        index: 1,
        term: 1,
        timestamp: 1,
        payload: Some(wire::entry::Payload::Command(command)),
    };
    let frame = Bytes::from(entry.encode_to_vec());
    let entry = Entry::try_from(wire::Entry::decode(frame.clone()).unwrap()).unwrap();
    let Payload::Command(command) = entry.payload else {
        panic!("a command went in");
    };
    assert!(frame.as_ptr_range().contains(&command.as_ptr()), "it was copied");
}
