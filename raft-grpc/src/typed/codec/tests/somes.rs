//! States with a `Some` around a null.

use serde_json::Value;

use super::*;

type Maybe = Option<Option<u8>>;

/// Writes and reads a state, and returns the counts that it needs.
#[track_caller]
fn counts<T: Data>(state: &T) -> Vec<u8> {
    let (bytes, somes) = CODEC.write_state(Vec::new(), state, ReadBack::Exact).unwrap();
    assert_eq!(&CODEC.read_state::<T>(&bytes, &somes).unwrap(), state);
    somes.0
}

fn refusal<T: Data>(state: &T) -> String {
    CODEC.write_state(Vec::new(), state, ReadBack::Equal).unwrap_err().to_string()
}

#[test]
fn some_around_each_kind_of_null_reads_back() {
    data! {
        struct Marker;
        struct Wrapped(Option<Value>);
    }
    assert_eq!(counts(&(Some(None::<u8>), Some(()), Some(Value::Null), Some(Marker))), [1; 4]);
    assert_eq!(counts(&[None, Some(None), Some(Some(None)), Some(Some(Some(())))]), [0, 1, 2, 3]);
    assert_eq!(counts(&[Some(Wrapped(None)), Some(Wrapped(Some(Value::Null)))]), [1, 2]);
    assert_eq!(counts(&((), Some(json!([null, { "a": null }])), Some(()))), [0, 0, 0, 1]);
}

#[test]
fn some_around_null_reads_back_in_each_kind_of_collection() {
    data! {
        struct Pair(Maybe, Maybe);
        enum Variants { Newtype(Maybe), Tuple(Maybe, Maybe), Struct { field: Maybe } }
    }
    let some = Some(None);
    let variants =
        [Variants::Newtype(some), Variants::Tuple(None, some), Variants::Struct { field: some }];
    assert_eq!(counts(&(Pair(some, None), variants)), [1, 0, 1, 0, 1, 1]);
    assert_eq!(counts(&BTreeMap::from([(None, some), (some, None)])), [0, 1, 1, 0]);

    let unordered =
        HashMap::<u8, Maybe>::from_iter((0..50).map(|key| (key, (key < 9).then_some(None))));
    assert_eq!(counts(&unordered).iter().sum::<u8>(), 9);
}

#[test]
fn some_around_null_reads_back_under_flatten_tag_and_untagged() {
    data! {
        struct Nulls { none: Maybe, nested: Maybe, unit: Option<()>, json: Option<Value> }
        #[serde(tag = "type", content = "content")] enum Adjacent<T> { Only(T) }
        #[serde(untagged)] enum Either<T> { Number(u8), Other(T) }
    }
    let nulls =
        || Nulls { none: None, nested: Some(None), unit: Some(()), json: Some(Value::Null) };
    assert_eq!(counts(&Flat { x: 0, rest: nulls() }), [0, 1, 1, 1]);
    assert_eq!(counts(&Inner::Only(nulls())), [0, 1, 1, 1]);
    assert_eq!(counts(&Adjacent::Only(nulls())), [0, 1, 1, 1]);
    assert_eq!(counts(&[Either::Number(1), Either::Other(nulls())]), [0, 1, 1, 1]);
}

#[test]
fn some_around_null_reads_back_beside_nan_and_at_depth_limit() {
    let state = (f64::NAN, Some(()));
    let (_, somes) = CODEC.write_state(Vec::new(), &state, ReadBack::Exact).unwrap();
    assert_eq!(somes.0, [1]);

    let deep = (0..119).fold(Value::Null, |inner, _| json!({ "a": inner }));
    let codec = Codec { depth_max: 120, ..CODEC };
    codec.write_state(Vec::new(), &(deep, Some(())), ReadBack::Equal).unwrap();
}

#[test]
fn some_around_null_reads_back_in_second_form() {
    let state = (Fading(1), Some(()));
    let (bytes, somes) = CODEC.write_state(Vec::new(), &state, ReadBack::Equal).unwrap();
    assert_eq!((bytes, somes.0), (vec![0x82, 0, 0xf6], vec![1]));
}

#[test]
fn untagged_variant_that_an_earlier_one_takes_is_refused() {
    data! { #[serde(untagged)] enum Either { Json(Value), Maybe(Maybe) } }
    assert!(refusal(&Either::Maybe(Some(None))).contains("untagged variants"));
}

#[test]
fn field_that_adds_its_own_some_needs_no_counts_and_must_leave_it_out_beside_them() {
    fn add<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Maybe, D::Error> {
        Option::deserialize(from).map(Some)
    }
    fn leave_out<S: serde::Serializer>(value: &Maybe, to: S) -> Result<S::Ok, S::Error> {
        value.flatten().serialize(to)
    }
    data! {
        struct Adds(#[serde(deserialize_with = "add")] Maybe);
        struct Both(#[serde(deserialize_with = "add", serialize_with = "leave_out")] Maybe);
    }
    assert!(counts(&Adds(Some(None))).is_empty());
    assert!(refusal(&(Adds(Some(None)), Some(()))).contains("let a `serialize_with` leave it out"));
    assert_eq!(counts(&(Both(Some(None)), Some(()))), [0, 1]);
}

#[test]
fn endless_chain_of_somes_is_refused() {
    data! { struct Chain(Option<Box<Chain>>); }
    let chain = |length| (0..length).fold(Chain(None), |inner, _| Chain(Some(Box::new(inner))));
    assert_eq!(counts(&chain(255)), [255]);
    refusal(&chain(256));
}

#[test]
fn counts_that_do_not_fit_are_refused() {
    let bytes = write(&[None::<u8>; 2]).unwrap();
    let read = |counts: &[u8]| CODEC.read_state::<[Maybe; 2]>(&bytes, &Somes(counts.into()));
    assert_eq!(read(&[0, 1]), Ok([None, Some(None)]));
    for counts in [&[1][..], &[0, 1, 0], &[0, 2]] {
        read(counts).unwrap_err();
    }
}

#[test]
fn removed_field_takes_its_counts_along() {
    data! {
        struct Old { removed: (Maybe, Maybe), kept: Maybe }
        struct New { kept: Maybe }
    }
    let old = Old { removed: (Some(None), None), kept: Some(None) };
    let (bytes, somes) = CODEC.write_state(Vec::new(), &old, ReadBack::Equal).unwrap();
    let codec = Codec { edits: Edits { removed: &["removed"], ..NO_EDITS }, ..CODEC };
    assert_eq!(codec.read_state(&bytes, &somes), Ok(New { kept: Some(None) }));
    CODEC.read_state::<New>(&bytes, &somes).unwrap_err();
}
