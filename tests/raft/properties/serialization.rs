//! The feature `serde` of raft-core, in JSON and in postcard, a binary format without field names.

mod values;

use std::fmt::Debug;
use std::marker::PhantomData;

use proptest::prelude::*;
use proptest::sample::Index;
use raft_core::{
    Config, DirectoryId, Envelope, Instant, Membership, Message, Node, Origin, Payload, Receipt,
    Restored, Write,
};
use raft_sim::harness::n;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

fn assert_round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
    let json = serde_json::to_vec(value).unwrap();
    // A reader lends no strings, unlike a slice.
    assert_eq!(&serde_json::from_reader::<_, T>(&json[..]).unwrap(), value);
    let binary = postcard::to_vec(value).unwrap();
    assert_eq!(&postcard::from_bytes::<T>(&binary).unwrap(), value);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(1024)))]

    #[test]
    fn sent_values_read_back_equal(sent in (values::origin(), values::envelopes())) {
        assert_round_trip(&sent);
    }

    #[test]
    fn stored_values_read_back_equal(restored in values::restored()) {
        assert_round_trip(&restored);
    }

    #[test]
    fn damaged_bytes_are_refused_or_valid(restored in values::restored(), at: Index, byte: u8) {
        let mut binary = postcard::to_vec(&restored).unwrap();
        *at.get_mut(&mut binary) = byte;
        if let Ok(read) = postcard::from_bytes::<Restored>(&binary) {
            assert_round_trip(&read);
        }
    }
}

fn assert_pinned<T: Serialize + DeserializeOwned + PartialEq + Debug>(json: &str, hex: &str) {
    let value: T = serde_json::from_str(json).unwrap();
    assert_eq!(serde_json::to_string(&value).unwrap(), json);
    let binary = postcard::to_vec(&value).unwrap();
    let digits: Vec<_> = binary.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(digits.concat(), hex, "{json}");
    assert_round_trip(&value);
}

#[test]
fn pinned_forms_are_read_and_written_unchanged() {
    for record in include_str!("serialization/pinned.txt").split("\n\n").skip(1) {
        match record.lines().collect::<Vec<_>>()[..] {
            ["Origin", json, hex] => assert_pinned::<Origin>(json, hex),
            ["Envelope", json, hex] => assert_pinned::<Envelope>(json, hex),
            ["Message", json, hex] => assert_pinned::<Message>(json, hex),
            ["Restored", json, hex] => assert_pinned::<Restored>(json, hex),
            _ => panic!("not a record: {record}"),
        }
    }
}

#[test]
fn origin_in_json_of_release_0_1_7_tells_only_identity() {
    let json = r#"{"directory":"0000000000000000000000000000000a","cluster":null}"#;
    let origin: Origin = serde_json::from_str(json).unwrap();
    assert_eq!(origin, Origin::new(DirectoryId::new(10), None));
}

#[test]
fn membership_alone_or_in_status_has_only_three_lists() {
    let id = DirectoryId::new(7).unwrap();
    let members = Membership::new([n(1)]).unwrap().named(Some(id), [(n(1), id)]);
    let lists = json!({"voters": [1], "outgoing": [], "learners": []});
    assert_eq!(json!(members), lists);
    let node = Node::new(Config::new(n(1), 1), Restored::empty(members), Instant::default());
    assert_eq!(json!(node.unwrap().status())["membership"], lists);
    assert!(serde_json::from_value::<Payload>(json!({"membership": lists})).is_err());
}

#[test]
fn values_that_constructors_refuse_are_refused() {
    let id = |number: u8| format!("{number:032x}");
    for (field, value, reason) in [
        ("voters", json!([]), "at least one voter"),
        ("voters", json!([0]), "nonzero"),
        ("learners", json!([2, 1]), "both a voter and a learner"),
        ("directories", json!([[2, id(1)]]), "only members"),
        ("directories", json!([[1, id(1)], [1, id(2)]]), "at most one"),
        ("directories", json!([[1, id(0)]]), "never zero"),
        ("cluster", json!(id(0)), "never zero"),
        ("cluster", json!("7"), "32 hexadecimal digits"),
        ("cluster", json!(id(1).replacen('0', "+", 1)), "32 hexadecimal digits"),
    ] {
        let mut payload = json!(Payload::Membership(Membership::new([n(1)]).unwrap()));
        payload["membership"][field] = value;
        let error = serde_json::from_value::<Payload>(payload).unwrap_err().to_string();
        assert!(error.contains(reason), "{field}: {error}");
    }
}

/// Whether serde handles a type: an inherent constant hides that of a trait, if its bound holds.
struct Serde<T>(PhantomData<T>);

trait Neither {
    const WRITES: bool = false;
    const READS: bool = false;
}

impl<T> Neither for Serde<T> {}

impl<T: Serialize> Serde<T> {
    const WRITES: bool = true;
}

impl<T: DeserializeOwned> Serde<T> {
    const READS: bool = true;
}

#[test]
fn write_receipt_and_lossy_membership_cannot_be_read() {
    assert_eq!((Serde::<Envelope>::WRITES, Serde::<Envelope>::READS), (true, true));
    assert_eq!((Serde::<Membership>::WRITES, Serde::<Membership>::READS), (true, false));
    assert_eq!((Serde::<Write>::WRITES, Serde::<Write>::READS), (false, false));
    assert_eq!((Serde::<Receipt>::WRITES, Serde::<Receipt>::READS), (false, false));
}
