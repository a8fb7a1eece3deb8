//! The entry point for fuzzing: passes arbitrary bytes from a peer to the decoder and to a node.
//! The bytes come from a fuzzer (`tests/fuzz/targets/protobuf.rs`) or from the property tests below.
//!
//! The bytes are decoded as a frame, as in `service.rs`. The node must handle each valid envelope
//! without a panic or a broken invariant, and this envelope and the node's replies must survive
//! encoding and decoding unchanged. Or they are decoded as another message: a handshake of either
//! side, forwarded proposals and answers, or operator requests and their results.

use bytes::Bytes;
use prost::Message as _;
use raft_core::{
    Ballot, BallotKind, Config, DiskEpoch, Envelope, GroupId, Input, Instant, Membership, Message,
    Node, NodeId, Output, RequestId, Restored, RoleKind, Term,
};

use crate::config::security::Security;
use crate::error::Unknown;
use crate::inbox::pending::ProposalFailure;
use crate::links::address_book::{AddressBook, AddressFile};
use crate::links::convert::{
    admin_outcome_from_wire, admin_outcome_to_wire, admin_request_from_wire, admin_request_to_wire,
    answer_from_wire, answer_to_wire, directory_id_to_wire,
};
use crate::links::handshake::{HandshakeRefusal, LocalNode, PeerProcess, RefusalReason};
use crate::links::wire;

#[cfg(feature = "typed")]
pub use crate::typed::fuzz::bytes as typed;

const SEED: u64 = 1;

fn id(number: u64) -> NodeId {
    NodeId::new(number).expect("numbers from 1")
}

/// Creates a node without a directory, whose log has these voters as of this index.
pub(crate) fn test_identity(cluster: &str, this: u64, voters: &[u64], index: u64) -> LocalNode {
    use raft_core::LogIndex;
    use raft_core::transport::Contact;
    let nowhere = std::path::Path::new("there-is-no-such-directory");
    let own = Contact { address: format!("own:{this}"), ..Contact::default() };
    let book =
        AddressBook::open(AddressFile::new(nowhere, None), id(this), own, &[].into(), Some(1));
    let members = Membership::new(voters.iter().map(|&number| id(number)));
    let members = vec![(LogIndex(index), members.expect("some voters"))];
    let directory_id = u128::from(this) << 90;
    let (cluster, security) = (cluster.into(), Security::Plaintext);
    let identity = LocalNode::new(cluster, id(this), directory_id, book, security);
    identity.update_admission(|admission| admission.register(GroupId(0), members, index == 0));
    identity
}

/// Tests one input. The first byte selects how the other bytes are decoded.
///
/// # Panics
/// If what comes of them is not as it must be.
pub fn bytes(input: &[u8]) {
    let Some((&first, bytes)) = input.split_first() else { return };
    match first % 8 {
        3 => fuzz_hello(bytes),
        4 => fuzz_welcome(bytes),
        5 => fuzz_answers(bytes),
        6 => fuzz_admin_request(bytes),
        7 => fuzz_admin_reply(bytes),
        kind => fuzz_frame(kind, bytes),
    }
}

/// Decodes a frame and passes it to a node. `kind` selects the node's role.
fn fuzz_frame(kind: u8, bytes: &[u8]) {
    let Ok(frame) = wire::Frame::decode(Bytes::copy_from_slice(bytes)) else { return };
    let mut node = FuzzNode::new(kind);
    for envelope in frame.envelopes {
        if let Ok(envelope) = Envelope::try_from(envelope) {
            assert_round_trip(&envelope);
            node.receive(envelope);
        }
    }
}

/// The identity of this node, which is one of three members.
fn local_identity() -> LocalNode {
    test_identity("one", 1, &[1, 2, 3], 0)
}

/// Checks that a caller is accepted only if it is another member, and means this node and this
/// cluster.
fn fuzz_hello(bytes: &[u8]) {
    let Ok(hello) = wire::Hello::decode(bytes) else { return };
    match local_identity().check_hello(&hello) {
        Ok(visit) => {
            let PeerProcess { id: caller, directory, .. } = visit.peer.process;
            let directory_id = directory.map_or(0, raft_core::DirectoryId::get);
            let first = (hello.membership.clone(), hello.membership_index);
            let others = hello.groups.iter().map(|it| (it.membership.clone(), it.membership_index));
            let told = others.chain([first]).filter(|(_, index)| *index > 0);
            let mut newer = told.filter_map(|(told, _)| Membership::try_from(told?).ok());
            let is_member = caller == id(2) || caller == id(3);
            let says_so = newer.any(|newer| newer.contains(caller));
            assert!(caller != id(1) && (is_member || says_so), "{caller} was let in");
            assert_eq!((hello.from, hello.to, &*hello.cluster), (caller.get(), 1, "one"));
            assert_eq!(directory_id_to_wire(directory_id), hello.incarnation, "as somebody else");
        }
        Err(why) => assert_single_log_line(&why),
    }
}

/// Checks that only the expected node is accepted.
fn fuzz_welcome(bytes: &[u8]) {
    let Ok(welcome) = wire::Welcome::decode(bytes) else { return };
    let named = welcome.node;
    match local_identity().check_welcome(Some(welcome), id(2)) {
        Ok(_) => assert_eq!(named, 2, "another node was taken for n2"),
        Err(why) => {
            let may_be = matches!(
                why.reason,
                RefusalReason::Malformed
                    | RefusalReason::Version
                    | RefusalReason::OtherDirectory
                    | RefusalReason::Replaced
                    | RefusalReason::Displaced
                    | RefusalReason::NotReady
                    | RefusalReason::OtherInitialMembers
                    | RefusalReason::MustJoin
            );
            assert!(named != 2 || may_be, "n2 was not taken for itself");
            assert_single_log_line(&why);
        }
    }
}

/// Checks that a refusal is one log line of bounded length.
fn assert_single_log_line(why: &HandshakeRefusal) {
    let line = why.to_string();
    assert!(!line.is_empty() && !line.contains(['\n', '\r', '\u{1b}']), "{line:?}");
    // The cluster's name is cut at 64 characters, each of which takes at most ten when it is
    // escaped.
    assert!(line.len() < 1000, "{} bytes", line.len());
}

/// Checks that answers survive encoding and decoding, and that an unknown answer means an unknown
/// outcome.
fn fuzz_answers(bytes: &[u8]) {
    let Ok(answers) = wire::Answers::decode(Bytes::copy_from_slice(bytes)) else { return };
    for wire::Answer { id, outcome } in answers.answers {
        let is_missing = outcome.is_none();
        let answer = answer_from_wire(outcome);
        if is_missing {
            assert_eq!(answer, Err(Unknown::ConnectionLost.into()), "an answer made up");
        }
        // A leader never sends "connection lost", so it is encoded as another unknown outcome.
        let lost: ProposalFailure = Unknown::ConnectionLost.into();
        let expected = match &answer {
            Err(why) if *why == lost => Err(Unknown::LeadershipLost.into()),
            _ => answer.clone(),
        };
        let again = answer_to_wire(id, answer).encode_to_vec();
        let again = wire::Answer::decode(&*again).map(|it| (it.id, answer_from_wire(it.outcome)));
        assert_eq!(again, Ok((id, expected)), "the wire has changed it");
    }
}

/// Checks that a valid operator request survives encoding and decoding.
fn fuzz_admin_request(bytes: &[u8]) {
    let Ok(request) = wire::OrderRequest::decode(bytes) else { return };
    if let Ok(wanted) = admin_request_from_wire(request.order) {
        assert_eq!(
            admin_request_from_wire(Some(admin_request_to_wire(&wanted))),
            Ok(wanted),
            "changed"
        );
    }
}

/// Checks that the result of an operator request survives encoding and decoding, and fits on one
/// log line.
fn fuzz_admin_reply(bytes: &[u8]) {
    let Ok(reply) = wire::OrderReply::decode(bytes) else { return };
    let end = admin_outcome_from_wire(reply.outcome);
    if let Err(why) = &end {
        let line = why.to_string();
        assert!(line.len() < 1000 && !line.contains(['\n', '\r', '\u{1b}']), "{line:?}");
    }
    let again = admin_outcome_from_wire(Some(admin_outcome_to_wire(end.clone())));
    assert_eq!(again, end, "the wire has changed it");
}

/// Checks that an envelope survives encoding and decoding.
fn assert_round_trip(envelope: &Envelope) {
    let bytes = wire::Envelope::from(envelope.clone()).encode_to_vec();
    let back = wire::Envelope::decode(&*bytes).map(Envelope::try_from);
    assert_eq!(back, Ok(Ok(envelope.clone())), "the wire has changed it");
}

/// A node of three, whose writes are durable at once.
struct FuzzNode {
    node: Node,
    now: Instant,
}

impl FuzzNode {
    /// Creates a follower, a pre-candidate or a leader.
    fn new(kind: u8) -> Self {
        let members = Membership::new([1, 2, 3].map(id)).expect("three voters");
        let now = Instant::default();
        let node = Node::new(Config::new(id(1), SEED), Restored::empty(members), now);
        let mut peer = Self { node: node.expect("an empty disk restores"), now };
        if kind > 0 {
            peer.now = peer.node.deadline();
            peer.node.step(peer.now, Input::Timer);
            peer.poll();
        }
        if kind > 1 {
            peer.grant_vote(BallotKind::PreVote, 1);
            peer.grant_vote(BallotKind::Vote, 2);
            assert_eq!(peer.node.role().0, RoleKind::Leader);
        }
        peer
    }

    fn grant_vote(&mut self, kind: BallotKind, number: u64) {
        let ballot = Ballot { kind, campaign: RequestId { boot_id: SEED, number } };
        self.receive(Envelope {
            group: GroupId(0),
            from: id(2),
            to: id(1),
            term: match kind {
                BallotKind::PreVote => Term(0),
                BallotKind::Vote | BallotKind::Transfer => Term(1),
            },
            disk_epoch: DiskEpoch(0),
            message: Message::RequestVoteReply { ballot, granted: true },
        });
    }

    fn receive(&mut self, envelope: Envelope) {
        self.node.receive(self.now, raft_core::Origin::default(), envelope);
        self.node.check_invariants();
        self.poll();
    }

    /// Polls the node until it has no more output.
    fn poll(&mut self) {
        loop {
            let mut output = Output::default();
            self.node.poll(&mut output);
            output.messages.iter().for_each(assert_round_trip);
            let Some(write) = output.write.take() else { return };
            self.node.step(self.now, Input::Written(write.into_receipt()));
            self.node.check_invariants();
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::links::convert::tests::arb_envelope;

    /// Mostly envelopes that a node may receive, so that the tests reach much of the code.
    fn plausible_envelope() -> impl Strategy<Value = Envelope> {
        (arb_envelope(), 1..4u64, 0..4u64).prop_map(|(envelope, from, term)| Envelope {
            group: GroupId(0),
            from: id(from),
            to: id(1),
            term: Term(term),
            disk_epoch: DiskEpoch(0),
            ..envelope
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_size::share(1_000)))]

        #[test]
        fn arbitrary_frames_keep_node_invariants(
            kind in 0..3u8,
            envelopes in prop::collection::vec(prop_oneof![3 => plausible_envelope(), 1 => arb_envelope()], 1..8),
            damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..3),
        ) {
            let envelopes = envelopes.into_iter().map(Into::into).collect();
            let mut bytes = vec![kind];
            bytes.extend(wire::Frame { envelopes, ..wire::Frame::default() }.encode_to_vec());
            for (place, byte) in damage {
                let place = place.index(bytes.len());
                bytes[place] = byte;
            }
            super::bytes(&bytes);
        }

        #[test]
        fn arbitrary_handshakes_admit_only_members(
            version in 0..3u32,
            cluster in prop_oneof![3 => Just("one".to_owned()), 1 => any::<String>()],
            (from, to, node) in (0..5u64, 0..3u64, 0..4u64),
            directory_id in prop::collection::vec(any::<u8>(), 15..18),
            (voters, membership_index) in (prop::collection::vec(0..6u64, 0..3), 0..2u64),
            (others, group) in (prop::collection::vec(0..6u64, 0..3), 0..2u64),
            (number, address, metadata, entry) in (0..5u64, "[a-z]{0,3}(:[0-9]{1,5})?", any::<String>(), any::<u64>()),
        ) {
            let members = vec![wire::Member { node: number, address, note: metadata, version: entry }];
            let directory_id = Bytes::from(directory_id);
            let membership = Some(wire::Membership { voters, ..Default::default() });
            let cluster_id = Bytes::from(vec![u8::try_from(entry % 3).unwrap(); 16]);
            let other = Some(wire::Membership {
                voters: others,
                cluster: cluster_id,
                directories: vec![wire::MemberDirectory { node, directory: directory_id.clone() }],
                ..Default::default()
            });
            let (theirs, told) = (other.clone(), wire::GroupMembers {
                membership_index,
                is_empty: entry % 2 == 0,
                ..Default::default()
            });
            let welcome = wire::Welcome {
                node,
                incarnation: directory_id.clone(),
                members: members.clone(),
                protocol_version: version,
                groups: vec![wire::GroupMembers { group, membership: theirs, ..told }],
                life: entry,
                keepalive_ms: entry,
            };
            super::fuzz_welcome(&welcome.encode_to_vec());
            let hello = wire::Hello {
                protocol_version: version,
                oldest_protocol_version: version / 2,
                cluster,
                from,
                to,
                incarnation: directory_id,
                members,
                membership,
                membership_index,
                groups: vec![wire::GroupMembers { group, membership: other, ..told }],
                life: entry,
                is_empty: entry % 2 == 0,
            };
            super::fuzz_hello(&hello.encode_to_vec());
        }

        #[test]
        fn arbitrary_proposal_answers_round_trip(
            bytes in prop::collection::vec(any::<u8>(), 0..30),
            (id, reason, number) in (any::<u64>(), -1..7i32, any::<u64>()),
            which in 0..7u8,
        ) {
            use wire::answer::{Applied, NotLeader, Outcome, SizeLimit};
            let limit = SizeLimit { bytes: number, max: number / 2 };
            let outcome = match which {
                0 => Some(Outcome::NotLeader(NotLeader { leader: Some(number % 3) })),
                1 => Some(Outcome::NotApplied(reason)),
                2 => Some(Outcome::Unknown(reason)),
                3 => Some(Outcome::TooLarge(limit)),
                4 => Some(Outcome::ResponseTooLarge(limit)),
                5 => Some(Outcome::Applied(Applied { term: number, index: id, response: bytes.into() })),
                _ => None,
            };
            let answers = wire::Answers { answers: vec![wire::Answer { id, outcome }] };
            super::fuzz_answers(&answers.encode_to_vec());
        }

        #[test]
        fn arbitrary_admin_requests_and_replies_round_trip(
            (reason, node, index) in (0..20i32, 0..3u64, any::<u64>()),
            (ready, needed) in (any::<u64>(), any::<u64>()),
            (missing_entries, snapshot_bytes_held) in (any::<Option<u64>>(), any::<Option<u64>>()),
            text in ".*",
            noise in prop::collection::vec(any::<u8>(), 0..64),
        ) {
            use wire::order_reply::{Outcome, Refusal};
            let refusal = Refusal {
                reason, node, index, ready, needed, missing_entries, snapshot_bytes_held,
                text: text.clone(), unfit: ready as i32 % 12,
                peers: vec![wire::Member { node, address: text.clone(), ..Default::default() }],
            };
            let outcome = Some(Outcome::Refusal(refusal));
            super::fuzz_admin_reply(&wire::OrderReply { welcome: None, outcome }.encode_to_vec());
            let member = Some(wire::Member { node, address: text, ..Default::default() });
            let add = wire::order_request::AddMember { member };
            let order = Some(wire::order_request::Order::AddMember(add));
            super::fuzz_admin_request(&wire::OrderRequest { order, ..Default::default() }.encode_to_vec());
            super::fuzz_admin_request(&noise);
            super::fuzz_admin_reply(&noise);
        }
    }
}
