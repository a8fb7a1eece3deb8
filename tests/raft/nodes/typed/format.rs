//! The format of a typed state machine. Users' logs and snapshots have these bytes, and
//! nodes of different releases exchange the digest: **none of them ever changes.**

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use raft_grpc::typed::{Context, Replicated, Typed, decode_call, encode_call};
use raft_grpc::{
    AppliedEntry, CommandId, LogIndex, LogPosition, Payload, StateMachine, Term, Timestamp,
};
use raft_testkit::{SimCluster, World};
use serde::{Deserialize, Serialize};

/// Keeps all commands, and answers with their number.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Shapes {
    all: Vec<Shape>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Shape {
    Unit,
    Newtype(Option<bool>),
    Integers(u8, i64, u128, i128),
    Floats(f64, f64, f32, f64),
    Struct { text: String, letter: char, bytes: Vec<u8> },
    Map(BTreeMap<(u8, u8), BTreeSet<u8>>),
    Flat(Flat),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Flat {
    #[serde(flatten)]
    rest: BTreeMap<String, Option<u8>>,
}

impl Replicated for Shapes {
    type Command = Shape;
    type Response = usize;

    fn apply(&mut self, command: Shape, _: Context) -> usize {
        self.all.push(command);
        self.all.len()
    }
}

fn shapes() -> [(Shape, &'static str); 7] {
    [
        (Shape::Unit, "64556e6974"),
        (Shape::Newtype(Some(true)), "a1674e657774797065f5"),
        (
            Shape::Integers(24, -1, 1 << 64, -(1 << 64) - 1),
            "a168496e746567657273 84 1818 20 c249010000000000000000 c349010000000000000000",
        ),
        (
            Shape::Floats(0.1, -0.0, 0.1, f64::NAN),
            "a166466c6f617473 84 fb3fb999999999999a f98000 fa3dcccccd f97e00",
        ),
        (
            Shape::Struct { text: "é".into(), letter: 'a', bytes: vec![1, 255] },
            "a166537472756374 a3 6474657874 62c3a9 666c6574746572 6161 656279746573 820118ff",
        ),
        (Shape::Map([((1, 2), [3].into())].into()), "a1634d6170 a1 820102 8103"),
        (Shape::Flat(Flat { rest: [("a".into(), None)].into() }), "a164466c6174 bf 6161 f6 ff"),
    ]
}

const ID: CommandId = CommandId::new(LogIndex(7), 0x0102_0304_0506_0708);
const ID_BYTES: &str = "0000000000000007 0102030405060708";

/// After one call of `Shape::Unit`: the head, the ids, the responses and the state.
const SNAPSHOT: &str = "f103 \
    0100 00000000000186a0 ffffffffffffffff 0000000000000001 \
        0000000000000007 0102030405060708 0000000000000000 \
    00000001 0000000000000007 0102030405060708 00000002 0001 \
    a1 63616c6c 81 64556e6974";

/// At the index 9, node 1 has all shapes, and asks for no pause.
const REPORT: &str =
    "f102 0000000000000009 0000000000000001 a00551f6ffeca8d3 8923a9c177659d5d 0000000000000000";

fn bytes(hex: &str) -> Bytes {
    let hex = hex.replace(' ', "");
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    (0..hex.len()).step_by(2).map(byte).collect()
}

fn apply<A: Replicated>(machine: &mut Typed<A>, index: u64, command: Bytes) -> Bytes {
    let position = LogPosition::new(Term(1), LogIndex(index));
    machine.apply(&AppliedEntry::new(position, Timestamp(0), command))
}

fn snapshot<A: Replicated>(machine: &Typed<A>) -> Vec<u8> {
    let mut written = Vec::new();
    machine.snapshot().write(&mut written).unwrap();
    written
}

#[test]
fn call_of_each_shape_keeps_its_bytes() {
    for (shape, cbor) in shapes() {
        let pinned = bytes(&format!("f100 {ID_BYTES} {cbor}"));
        assert_eq!(encode_call::<Shapes>(ID, &shape).unwrap(), pinned, "{shape:?}");
        let (id, read) = decode_call::<Shapes>(&pinned).unwrap().unwrap();
        assert_eq!((id, format!("{read:?}")), (ID, format!("{shape:?}")));
    }
}

#[test]
fn snapshot_and_responses_keep_their_bytes() {
    let (mut machine, call) =
        (Typed::<Shapes>::default(), encode_call::<Shapes>(ID, &Shape::Unit).unwrap());
    assert_eq!(apply(&mut machine, 7, call.clone()), bytes("03"), "ahead of the log");
    assert_eq!(apply(&mut machine, 8, call.clone()), bytes("0001"));
    assert_eq!(snapshot(&machine), bytes(SNAPSHOT));

    let mut restored = Typed::<Shapes>::default().restore(&mut &bytes(SNAPSHOT)[..]).unwrap();
    assert_eq!(apply(&mut restored, 9, call), bytes("0001"), "the retry");
    assert_eq!(restored.all, [Shape::Unit]);
}

#[test]
fn dropped_id_and_displaced_response_keep_their_bytes() {
    let limits = "00000000000186a0 ffffffffffffffff";
    let (state, call) = ("a1 63616c6c 80", encode_call::<Shapes>(ID, &Shape::Unit).unwrap());
    let answer = |ids: &str| {
        let snapshot = bytes(&format!("f103 {ids} 00000000 {state}"));
        let mut machine = Typed::<Shapes>::default().restore(&mut &snapshot[..]).unwrap();
        let answer = apply(&mut machine, 8, call.clone());
        assert_eq!(machine.all, []);
        answer
    };
    assert_eq!(answer(&format!("0101 {ID_BYTES} {limits} 0000000000000000")), bytes("02"));
    assert_eq!(
        answer(&format!("0100 {limits} 0000000000000001 {ID_BYTES} 0000000000000000"))[0],
        1
    );
}

#[test]
fn cut_snapshot_and_unknown_heads_are_refused() {
    let whole = bytes(SNAPSHOT);
    for length in 0..whole.len() {
        Typed::<Shapes>::default().restore(&mut &whole[..length]).unwrap_err();
    }
    for command in ["", "f1", "f10100", "f102", "f103", "f104", "f201", "7b7d", "017b7d"] {
        assert!(!Typed::<Shapes>::knows(&bytes(command)), "{command}");
    }
}

#[test]
fn raise_and_snapshot_of_version_2_keep_their_bytes() {
    let mut machine = Typed::<super::leases::New>::default();
    machine.apply(&AppliedEntry::new(LogPosition::ZERO, Timestamp(0), bytes("f204 00000002")));
    let mut written = Vec::new();
    machine.snapshot().write(&mut written).unwrap();
    assert!(written.starts_with(&bytes("f203 00000002 0100 00000000000186a0")));
}

/// Wraps each value, so that a null needs a count.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Wrapping(Option<()>, Vec<Option<Option<u8>>>);

impl Replicated for Wrapping {
    type Command = Option<u8>;
    type Response = u8;

    const VERSION: u32 = 2;

    fn apply(&mut self, value: Option<u8>, _: Context) -> u8 {
        self.1.push(Some(value));
        1
    }
}

#[test]
fn snapshot_has_format_3_only_with_some_around_null() {
    let responses = SNAPSHOT.strip_prefix("f103").unwrap().split_once("a1 63616c6c").unwrap().0;
    let raise = || bytes("f204 00000002");
    let call = |value| encode_call::<Wrapping>(ID, &value).unwrap();

    for (commands, head, state) in [
        (vec![call(Some(5))], "f103", "82 f6 81 05"),
        (vec![raise(), call(Some(5))], "f203 00000002", "82 f6 81 05"),
        (vec![call(None)], "f303 00000001 0000000000000002 0001", "82 f6 81 f6"),
        (vec![raise(), call(None)], "f303 00000002 0000000000000002 0001", "82 f6 81 f6"),
    ] {
        let mut machine = Typed::<Wrapping>::default();
        for (index, command) in (8..).zip(commands) {
            apply(&mut machine, index, command);
        }
        let pinned = bytes(&format!("{head} {responses} {state}"));
        assert_eq!(snapshot(&machine), pinned);

        let restore = |mut stored: &[u8]| Typed::<Wrapping>::default().restore(&mut stored);
        let restored = restore(&pinned).unwrap();
        assert_eq!((&*restored, snapshot(&restored)), (&*machine, pinned.to_vec()));
        for length in 0..pinned.len() {
            restore(&pinned[..length]).unwrap_err();
        }
    }
}

#[test]
fn notice_to_drop_responses_keeps_its_bytes() {
    const NOTICE: &str = "f102 0000000000000000 0000000000000001 00000002 00000000 0000000000000000 0000000000000000";
    let mut machine = Typed::<Shapes>::default().restore(&mut &bytes(SNAPSHOT)[..]).unwrap();
    apply(&mut machine, 9, bytes(NOTICE));
    assert_eq!(apply(&mut machine, 10, encode_call::<Shapes>(ID, &Shape::Unit).unwrap())[0], 1);
}

#[test]
fn mark_and_report_keep_their_bytes() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 1, |_| Typed::<Shapes>::default());
        let round = cluster.with_handle(cluster.leader().await, async |node| {
            for (shape, _) in shapes() {
                node.call(shape).await.unwrap();
            }
            tokio::time::sleep(Duration::from_mins(1)).await;
            node.committed_entries(LogIndex(8), 1 << 20).await.unwrap().entries
        });
        let payloads = Vec::from_iter(round.await.unwrap().into_iter().map(|it| it.payload));
        assert_eq!(payloads, ["f101", REPORT].map(|it| Payload::Command(bytes(it))));
    });
}
