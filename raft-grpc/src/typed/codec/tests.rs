use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use proptest::prelude::*;
use serde::Deserialize;
use serde_json::json;

use super::*;
use crate::typed::Cache;
use crate::typed::cbor::{CborToken, has_member, next_token, skip_item};
use crate::typed::digest::{hash_token, mix};
use crate::typed::fuzz::{AnyShape, Tagged, Untagged};

const NO_EDITS: Edits = Edits { renamed: &[], removed: &[], converted: &[] };
const CODEC: Codec = Codec { depth_max: 64, edits: NO_EDITS };

macro_rules! data {
    ($($item:item)*) => { $(#[derive(Debug, PartialEq, Serialize, Deserialize)] $item)* };
}

// After the macro, which it uses.
mod somes;

fn write<T: Data>(value: &T) -> Result<Vec<u8>, FormatError> {
    CODEC.write(Vec::new(), value, ReadBack::Equal)
}

fn write_exactly<T: Data>(value: &T) -> Result<Vec<u8>, String> {
    CODEC.write(Vec::new(), value, ReadBack::Exact).map_err(|error| error.to_string())
}

/// Reads with one type what another has written.
fn reread<New: Data>(codec: Codec, old: &impl Data) -> Result<New, String> {
    codec.read(&write(old).unwrap()).map_err(|error| error.to_string())
}

pub(crate) fn any_value() -> impl Strategy<Value = AnyShape> {
    use prop::collection::{btree_map, btree_set, vec};
    let (double, single) = (prop::num::f64::ANY, prop::num::f32::ANY);
    let leaf = prop_oneof![
        Just(AnyShape::Unit),
        any::<bool>().prop_map(AnyShape::Flag),
        (any::<u128>(), 0..128).prop_map(|(bits, shift)| AnyShape::Unsigned(bits >> shift)),
        (any::<i128>(), 0..128).prop_map(|(bits, shift)| AnyShape::Signed(bits >> shift)),
        (double, single).prop_map(|(double, single)| AnyShape::Float(double, single)),
        Just(AnyShape::Float(f64::NAN, 0.0)),
        any::<(String, char)>().prop_map(|(text, letter)| AnyShape::Text(text, letter)),
        btree_set(any::<u8>(), 0..4).prop_map(AnyShape::Set),
        (200..300_u16).prop_map(|number| AnyShape::Untagged(Untagged::Second(number))),
    ];
    leaf.prop_recursive(6, 40, 4, |inner| {
        let tagged = |it| AnyShape::Tagged(Box::new(it));
        let maybe = prop::option::of(prop::option::weighted(0.8, inner.clone().prop_map(Box::new)));
        let record = (inner.clone().prop_map(Box::new), any::<Option<u8>>(), 0..8_u8);
        prop_oneof![
            maybe.prop_map(AnyShape::Maybe),
            vec(inner.clone(), 0..4).prop_map(AnyShape::List),
            btree_map((any::<i8>(), "[ab]{0,2}"), inner.clone(), 0..4).prop_map(AnyShape::Map),
            inner.clone().prop_map(move |value| tagged(Tagged::Inner { value })),
            btree_map("[abt]", inner, 0..3).prop_map(move |rest| tagged(Tagged::Flat { rest })),
            record.prop_map(|(first, second, n)| AnyShape::Record {
                first,
                second,
                skipped: n / 7
            }),
        ]
    })
}

/// Whether a value has none of the parts that the guide lists as refused.
fn is_plain(value: &AnyShape, is_state: bool) -> bool {
    let is_plain = |part: &AnyShape| is_plain(part, is_state);
    match value {
        AnyShape::Maybe(Some(None)) => is_state,
        AnyShape::Tagged(_) => false,
        AnyShape::Untagged(Untagged::Second(number)) => *number > 255,
        AnyShape::Maybe(Some(Some(inner))) => is_plain(inner),
        AnyShape::List(items) => items.iter().all(is_plain),
        AnyShape::Map(pairs) => pairs.values().all(is_plain),
        AnyShape::Record { first, skipped, .. } => *skipped == 0 && is_plain(first),
        _ => true,
    }
}

/// The definition of the digest, which every release shares.
fn take_digest(input: &mut &[u8]) -> CborDigest {
    let token = next_token(input).unwrap();
    let (mut unordered, mut ordered) = (hash_token(token), hash_token(token));
    let mut left = match token {
        CborToken::List(length) | CborToken::Map(length) => length,
        CborToken::Tag(_) => Some(1),
        _ => Some(0),
    };
    let mut place = 0;
    while has_member(&mut left, input) {
        let key = match token {
            CborToken::Map(_) => take_digest(input),
            _ => CborDigest { unordered: 0, ordered: place },
        };
        let value = take_digest(input);
        unordered = unordered.wrapping_add(mix(key.unordered, value.unordered));
        ordered = ordered.wrapping_add(mix(key.ordered, value.ordered));
        place += 1;
    }
    CborDigest { unordered, ordered }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::quick_or_full(500, 10_000)))]

    #[test]
    fn random_value_reads_back_equal_or_is_refused(value in any_value()) {
        match write(&value) {
            // The texts, because a NaN equals nothing. This type has no `HashMap`.
            Ok(bytes) => {
                let back: AnyShape = CODEC.read(&bytes).unwrap();
                prop_assert_eq!(format!("{back:?}"), format!("{value:?}"));
            }
            Err(error) => prop_assert!(!is_plain(&value, false), "{}", error),
        }
    }

    #[test]
    fn random_state_keeps_its_cbor_and_has_counts_only_if_it_needs_them(value in any_value()) {
        match CODEC.write_state(Vec::new(), &value, ReadBack::Equal) {
            Ok((bytes, somes)) => {
                let back: AnyShape = CODEC.read_state(&bytes, &somes).unwrap();
                prop_assert_eq!(format!("{back:?}"), format!("{value:?}"));
                prop_assert_eq!(bytes, CODEC.encode(Vec::new(), &value).unwrap());
                prop_assert_eq!(somes.0.is_empty(), write(&value).is_ok());
            }
            Err(error) => prop_assert!(write(&value).is_err() && !is_plain(&value, true), "{}", error),
        }
    }

    #[test]
    fn random_value_has_one_digest_with_and_without_buffer(value in any_value()) {
        let bytes = CODEC.encode(Vec::new(), &value).unwrap();
        let expected = take_digest(&mut &bytes[..]);
        prop_assert_eq!(CborDigest::of(&bytes), expected);
        prop_assert_eq!(CODEC.digest(&value).unwrap(), (expected, bytes.len()));
        let mut rest = &[&bytes[..], &[7]].concat()[..];
        skip_item(&mut rest);
        prop_assert_eq!(rest, [7]);
    }

    #[test]
    fn random_values_have_equal_digests_only_if_their_bytes_are(a in any_value(), b in any_value()) {
        let [a, b] = [a, b].map(|value| CODEC.encode(Vec::new(), &value).unwrap());
        prop_assert!(has_nan(&a) || (CborDigest::of(&a) == CborDigest::of(&b)) == (a == b));
    }
}

#[test]
fn nan_switches_no_check_off() {
    data! { struct Skips { #[serde(skip)] count: u8 } }
    let nan = || HashMap::<u8, f64>::from_iter((0..50).map(|key| (key, f64::NAN)));
    write(&(nan(), Some(Some(1)), Skips { count: 0 }, Untagged::First(1))).unwrap();
    write(&(nan(), Some(None::<u8>))).unwrap_err();
    write(&(nan(), Skips { count: 1 })).unwrap_err();
    write(&(nan(), Untagged::Second(1))).unwrap_err();
}

#[test]
fn value_that_changes_is_named_by_its_field() {
    data! {
        struct Job { id: u8, patch: Option<Option<u8>>, owner: String }
        struct Queue { jobs: HashMap<String, Job>, next: u8 }
    }
    let job = |id| Job { id, patch: (id == 7).then_some(None), owner: "a".into() };
    let queue = Queue { jobs: (0..50).map(|id| (id.to_string(), job(id))).collect(), next: 0 };
    let error = write(&queue).unwrap_err().to_string();
    assert!(error.contains("Queue` does not read back: the field `patch`"), "{error}");
}

#[test]
fn full_cache_reads_back_also_beside_nan() {
    data! { struct Cached { rating: f64, #[serde(skip)] rank: Cache<u8> } }
    for rating in [1.0, f64::NAN] {
        let cached = Cached { rating, rank: Cache::default() };
        cached.rank.get_or_init(|| 1);
        write(&cached).unwrap();
    }
}

#[test]
fn json_with_long_key_reads_back() {
    write(&json!({ "x".repeat(10_000): [null, 0.1, -2, "y".repeat(10_000)] })).unwrap();
}

#[test]
fn key_of_each_length_fits_buffer_of_decoder() {
    data! { struct Holds { #[serde(flatten)] rest: BTreeMap<String, Vec<u8>> } }
    for length in 100..300 {
        write(&Holds { rest: [("x".repeat(length), vec![1; 200])].into() }).unwrap();
    }
    assert_eq!(longest_token(&write(&(vec![1; 500], "four".to_owned(), 7)).unwrap()), 5);
}

#[test]
fn depth_limit_is_exact_in_both_directions() {
    let nested = |depth| (0..depth).fold(json!(1), |inner, _| json!([inner]));
    CODEC.read::<serde_json::Value>(&write(&nested(64)).unwrap()).unwrap();
    assert!(write(&nested(65)).unwrap_err().to_string().contains("more than 64 levels"));
    for depth in [65, 1_000_000] {
        let bytes = [vec![0x81; depth], vec![1]].concat();
        CODEC.read::<serde_json::Value>(&bytes).unwrap_err();
    }
}

#[test]
fn very_deep_value_is_refused_before_stack_overflows() {
    data! { enum Chain { End, Link(Box<Chain>) } }
    let mut chain = (0..100_000).fold(Chain::End, |inner, _| Chain::Link(Box::new(inner)));
    write(&chain).unwrap_err();
    CODEC.digest(&chain).unwrap_err();
    while let Chain::Link(inner) = chain {
        chain = *inner;
    }
}

data! {
    struct One { a: u32 }
    struct Two { a: u32, #[serde(default)] b: u32 }
    struct Renamed { #[serde(default)] c: u32 }
    struct Aliased { #[serde(alias = "a")] c: u32 }
    struct Flat<T> { x: u32, #[serde(flatten)] rest: T }
    #[serde(tag = "type")] enum Inner<T> { Only(T) }
    enum Before { Add(u32), Clear }
    enum After { Take(u32), #[serde(alias = "Add")] Plus(u32), #[serde(alias = "Clear")] Reset }
    enum CatchAll { Add(u32), #[serde(other)] Other }
}

#[test]
fn dropped_field_is_refused_and_named_wherever_it_lies() {
    let two = || Two { a: 1, b: 0 };
    let errors = [
        reread::<One>(CODEC, &two()).unwrap_err(),
        reread::<Vec<Option<One>>>(CODEC, &vec![None, Some(two())]).unwrap_err(),
        reread::<Flat<One>>(CODEC, &Flat { x: 0, rest: two() }).unwrap_err(),
        reread::<Inner<One>>(CODEC, &Inner::Only(two())).unwrap_err(),
        reread::<HashMap<u8, One>>(CODEC, &HashMap::from([(1, two()), (2, two())])).unwrap_err(),
    ];
    for error in errors {
        assert!(error.contains("tests::One") && error.contains("`b`"), "{error}");
    }
}

#[test]
fn edits_that_lose_something_are_refused() {
    reread::<Renamed>(CODEC, &One { a: 0 }).unwrap_err();
    assert!(reread::<CatchAll>(CODEC, &Before::Clear).unwrap_err().contains("\"Clear\""));
    reread::<Before>(CODEC, &After::Take(1)).unwrap_err();
    reread::<(u8, u8)>(CODEC, &(1, 2, 2)).unwrap_err();
    reread::<BTreeSet<u8>>(CODEC, &vec![1, 1]).unwrap_err();
    reread::<f32>(CODEC, &0.1_f64).unwrap_err();
    reread::<u8>(CODEC, &256).unwrap_err();
}

#[test]
fn edits_that_lose_nothing_are_accepted() {
    assert_eq!(reread(CODEC, &One { a: 1 }), Ok(Two { a: 1, b: 0 }));
    assert_eq!(reread(CODEC, &(7_u8, 0.1_f32)), Ok((Some(7_u128), f64::from(0.1_f32))));
    let ones = HashMap::<String, One>::from_iter((0..50).map(|a| (a.to_string(), One { a })));
    assert_eq!(reread::<BTreeMap<String, Two>>(CODEC, &ones).unwrap().len(), 50);
    let set = (HashSet::<u8>::from_iter(0..50), One { a: 1 });
    assert_eq!(reread::<(HashSet<u8>, Two)>(CODEC, &set).unwrap().0, set.0);
}

#[test]
fn declared_rename_needs_alias_and_list() {
    let renamed = &[("a", "c"), ("Add", "Plus"), ("Clear", "Reset")];
    let codec = Codec { edits: Edits { renamed, ..NO_EDITS }, ..CODEC };
    assert_eq!(reread(codec, &One { a: 1 }), Ok(Aliased { c: 1 }));
    assert_eq!(reread(codec, &Aliased { c: 1 }), Ok(Aliased { c: 1 }));
    assert_eq!(reread(codec, &[Before::Add(1), Before::Clear]), Ok([After::Plus(1), After::Reset]));
    // A user's text that is an old name stays as it is.
    assert_eq!(
        reread(codec, &("a".to_owned(), One { a: 1 })),
        Ok(("a".to_owned(), Aliased { c: 1 }))
    );
    reread::<Renamed>(codec, &One { a: 1 }).unwrap_err();
    assert!(reread::<Aliased>(CODEC, &One { a: 1 }).unwrap_err().contains("RENAMED"));
}

#[test]
fn declared_removal_drops_only_that_field() {
    let removing = |removed| Codec { edits: Edits { removed, ..NO_EDITS }, ..CODEC };
    assert_eq!(reread(removing(&["b"]), &Two { a: 1, b: 2 }), Ok(One { a: 1 }));
    reread::<Renamed>(removing(&["b"]), &Two { a: 1, b: 2 }).unwrap_err();
}

#[test]
fn declared_removal_with_path_drops_only_there() {
    data! { struct Both<Kept, Dropped> { keeps: Kept, drops: BTreeMap<String, Dropped> } }
    let codec = Codec { edits: Edits { removed: &["drops.*.b"], ..NO_EDITS }, ..CODEC };
    let old = Both { keeps: Two { a: 1, b: 2 }, drops: [("x".into(), Two { a: 3, b: 4 })].into() };
    reread::<Both<Two, One>>(codec, &old).unwrap();
    assert!(reread::<Both<One, One>>(codec, &old).unwrap_err().contains("`keeps.b`"));
    let removing = |removed| Codec { edits: Edits { removed, ..NO_EDITS }, ..CODEC };
    for other in [&["b"], &["drops.**"], &["drops.**.b"], &["**"]] {
        reread::<Both<One, One>>(removing(other), &old).unwrap_err();
    }
    reread::<Both<One, One>>(removing(&["**.b"]), &old).unwrap();
}

#[test]
fn renames_in_chain_or_from_one_name_are_accepted() {
    data! { struct Third { #[serde(alias = "a", alias = "c")] d: u32 } }
    for renamed in [&[("a", "c"), ("c", "d")], &[("c", "d"), ("a", "c")], &[("a", "c"), ("a", "d")]]
    {
        let codec = Codec { edits: Edits { renamed, ..NO_EDITS }, ..CODEC };
        let both = reread(codec, &(One { a: 1 }, One { a: 2 }));
        assert_eq!(both, Ok((Third { d: 1 }, Aliased { c: 2 })));
    }
}

#[test]
fn declared_conversion_changes_form_but_keeps_field() {
    data! {
        #[serde(untagged)] enum Either { Old(u32), New(Vec<u32>) }
        #[serde(from = "Either")] struct List(Vec<u32>);
        struct Converted { a: List }
    }
    impl From<Either> for List {
        fn from(stored: Either) -> Self {
            match stored {
                Either::Old(number) => Self(vec![number]),
                Either::New(list) => Self(list),
            }
        }
    }
    let codec = Codec { edits: Edits { converted: &["a"], ..NO_EDITS }, ..CODEC };
    assert_eq!(reread(codec, &One { a: 1 }), Ok(Converted { a: List(vec![1]) }));
    assert!(reread::<Converted>(CODEC, &One { a: 1 }).unwrap_err().contains("CONVERTED"));
    data! { struct Holds<T> { a: T } }
    let newer = reread::<Holds<One>>(codec, &Holds { a: Two { a: 1, b: 2 } });
    assert!(newer.unwrap_err().contains("`a.b`"));
    reread::<Renamed>(codec, &One { a: 1 }).unwrap_err();
}

#[test]
fn error_about_long_text_with_line_breaks_is_one_short_line() {
    let error = reread::<Before>(CODEC, &"x\n".repeat(10_000)).unwrap_err();
    assert!(error.len() < 2_000 && !error.contains('\n'), "{error}");
}

#[test]
fn value_that_another_machine_refuses_gets_advice_on_time_zones() {
    /// An offset from UTC that must be that of the reading machine.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(try_from = "i8")]
    struct Local<const ZONE: i8>(i8);

    impl<const ZONE: i8> TryFrom<i8> for Local<ZONE> {
        type Error = String;

        fn try_from(offset: i8) -> Result<Self, String> {
            if offset == ZONE { Ok(Self(offset)) } else { Err("wrong offset ".repeat(100)) }
        }
    }

    // A node shows only the start of a reason.
    let shown = crate::error::bounded_text(reread::<Local<0>>(CODEC, &Local::<1>(1)).unwrap_err());
    assert!(
        shown.contains("time zone: give this node the `TZ` and the tzdata of the writer"),
        "{shown}"
    );
}

#[test]
fn digest_tells_order_of_lists_from_content() {
    let digest = |value: serde_json::Value| CborDigest::of(&write(&value).unwrap());
    let (first, swapped) = (digest(json!({ "a": [1, 2] })), digest(json!({ "a": [2, 1] })));
    assert!(first.unordered == swapped.unordered && first.ordered != swapped.ordered);
    let others = [
        json!({ "a": [1, 2] }),
        json!({ "a": [1, 1, 2] }),
        json!({ "a": [[1], 2] }),
        json!({ "a": [1, [2]] }),
        json!({ "a": 1, "b": 2 }),
        json!({ "a": 2, "b": 1 }),
        json!({ "a": "b" }),
        json!({ "b": "a" }),
    ];
    assert_eq!(BTreeSet::from(others.map(|it| digest(it).unordered)).len(), 8);
}

#[test]
fn digest_ignores_order_of_maps_and_sign_of_nan() {
    let map = |nan| HashMap::<u8, f64>::from_iter((0..50).map(|key| (key, nan)));
    let [first, second] = [f64::NAN, -f64::NAN].map(|nan| write(&map(nan)).unwrap());
    assert_eq!(CborDigest::of(&first), CborDigest::of(&second));
}

/// Shows so many of its tags, as one piece of text.
#[derive(PartialEq, Serialize, Deserialize)]
struct Tags<const SHOWN: usize>(HashSet<String>);

impl<const SHOWN: usize> Debug for Tags<SHOWN> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.0.iter().take(SHOWN).cloned()).join("+"))
    }
}

#[test]
fn text_in_order_of_hash_set_is_never_refused() {
    let tags = || HashSet::from(["red", "green"].map(String::from));
    for _ in 0..100 {
        write_exactly(&Tags::<2>(tags())).unwrap();
        write_exactly(&Tags::<1>(tags())).unwrap();
    }
}

#[test]
fn field_that_eq_ignores_is_refused_only_in_tests() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Page(String, #[serde(skip)] u8);

    impl PartialEq for Page {
        fn eq(&self, other: &Self) -> bool {
            self.0 == other.0
        }
    }

    let error = write_exactly(&Page("x".into(), 1)).unwrap_err();
    assert!(error.contains("`const READS_BACK_EXACTLY: bool = false;`"), "{error}");
    write_exactly(&Page("x".into(), 0)).unwrap();
    let page = Page("x".into(), 1);
    assert!(page.1 == 1 && write(&page).is_ok());
}

/// Equals every other, and reads back one less, down to zero.
#[derive(Serialize, Deserialize)]
#[serde(from = "u8")]
struct Fading(u8);

impl From<u8> for Fading {
    fn from(stored: u8) -> Self {
        Self(stored.saturating_sub(1))
    }
}

impl PartialEq for Fading {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Debug for Fading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Fading")
    }
}

#[test]
fn equal_value_with_other_bytes_is_written_as_it_reads_back() {
    let bytes = CODEC.write(vec![9], &Fading(1), ReadBack::Equal).unwrap();
    assert_eq!(bytes, [9, 0]);
    CODEC.read::<Fading>(&bytes[1..]).unwrap();
    assert!(write_exactly(&Fading(1)).unwrap_err().contains("READS_BACK_EXACTLY"));
    write(&Fading(2)).expect_err("no reader would take its second form either");
}
