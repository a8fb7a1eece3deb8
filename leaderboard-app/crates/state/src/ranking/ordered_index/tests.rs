//! The counted B+tree keeps its invariants, and answers as a sorted list does.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::keys::WIDTH_MAX;
use super::node::WIDTH_MIN;
use super::*;

/// Keys with many equal scores, some of which differ only in the player.
fn sample_key(number: u32) -> Key {
    let number = number % 20_000;
    Key { score: i64::from(number / 300) - 30, seq: u64::from(number / 3), player: number }
}

/// Returns the depth and the number of keys below, after checking every invariant of the type.
fn check_node(node: &Node, is_root: bool) -> (usize, usize) {
    assert!(node.fanout() <= WIDTH_MAX, "overfull: {}", node.fanout());
    assert!(is_root || node.fanout() >= WIDTH_MIN, "underfull: {}", node.fanout());
    let Node::Inner(inner) = node else { return (0, node.fanout()) };
    assert!(inner.fanout() > 1, "an inner node with a single child");
    let below = (0..inner.fanout()).map(|at| {
        let (depth, len) = check_node(inner.child(at), false);
        assert_eq!(len, inner.keys_before_child(at + 1) - inner.keys_before_child(at));
        (depth, len)
    });
    let (mut depths, lens): (Vec<_>, Vec<_>) = below.unzip();
    depths.dedup();
    assert_eq!(depths.len(), 1, "leaves at several depths");
    (depths[0] + 1, lens.iter().sum())
}

/// Compares the index with a slow, obviously right twin: a sorted vector.
fn assert_matches_model(index: &OrderedIndex, twin: &[Key]) {
    assert_eq!(check_node(&index.root, true).1, index.len());
    assert!(index.iter_from(0).eq(twin.iter().copied()), "the keys differ");
    assert_eq!(index.is_empty(), twin.is_empty());
}

#[derive(Clone, Debug)]
enum Op {
    Insert(u32),
    Remove(u32),
    /// `count` keys from `start`, `stride` apart: long enough runs for three levels.
    InsertRun(u32, u32, u32),
    RemoveRun(u32, u32, u32),
    Query(u32),
    /// Keep a copy of the current state, and check it again at the end.
    Clone,
    /// Continue with a tree that was built at once from the same keys.
    Rebuild,
    Truncate(usize),
}

fn arb_op() -> impl Strategy<Value = Op> {
    let key = 0..20_000_u32;
    let run = (0..20_000_u32, 1..3_000_u32, prop::sample::select(vec![1, 2, 7, 19_997]));
    prop_oneof![
        2 => key.clone().prop_map(Op::Insert),
        2 => key.clone().prop_map(Op::Remove),
        3 => run.clone().prop_map(|(start, count, stride)| Op::InsertRun(start, count, stride)),
        2 => run.prop_map(|(start, count, stride)| Op::RemoveRun(start, count, stride)),
        3 => key.prop_map(Op::Query),
        1 => Just(Op::Clone),
        1 => Just(Op::Rebuild),
        1 => prop_oneof![0..130_usize, 0..8_000_usize].prop_map(Op::Truncate),
    ]
}

fn insert_and_check(index: &mut OrderedIndex, twin: &mut Vec<Key>, key: Key) {
    let place = twin.binary_search(&key);
    assert_eq!(index.insert(key), place.err());
    if let Err(at) = place {
        twin.insert(at, key);
    }
}

fn remove_and_check(index: &mut OrderedIndex, twin: &mut Vec<Key>, key: Key) {
    let place = twin.binary_search(&key);
    assert_eq!(index.remove(key), place.ok());
    if let Ok(at) = place {
        twin.remove(at);
    }
}

fn check_queries(index: &OrderedIndex, twin: &[Key], number: u32) {
    let key = sample_key(number);
    let place = twin.binary_search(&key);
    assert_eq!(index.rank_of(key), place.ok());
    let (Ok(before) | Err(before)) = place;
    assert_eq!(index.count_before(key), before);
    let better = twin.partition_point(|other| other.score < key.score);
    assert_eq!(index.count_before(Key::first_with(key.score)), better);
    let rank = number as usize;
    assert_eq!(index.at_rank(rank), twin.get(rank).copied());
    let rest = twin[before..].iter().copied();
    assert!(index.iter_from(before).take(200).eq(rest.take(200)));
}

fn apply_and_check(index: &mut OrderedIndex, twin: &mut Vec<Key>, op: &Op) {
    let run = |start: u32, count: u32, stride: u32| {
        (0..count).map(move |n| sample_key(start + n * stride))
    };
    match *op {
        Op::Insert(number) => insert_and_check(index, twin, sample_key(number)),
        Op::Remove(number) => remove_and_check(index, twin, sample_key(number)),
        Op::InsertRun(start, count, stride) => {
            run(start, count, stride).for_each(|key| insert_and_check(index, twin, key));
        }
        Op::RemoveRun(start, count, stride) => {
            run(start, count, stride).for_each(|key| remove_and_check(index, twin, key));
        }
        Op::Query(number) => check_queries(index, twin, number),
        Op::Rebuild => *index = OrderedIndex::from_ascending(twin.iter().copied()).unwrap(),
        Op::Truncate(len) => {
            index.truncate(len);
            twin.truncate(len);
        }
        Op::Clone => {}
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(64)))]

    #[test]
    fn btree_matches_sorted_vector_model(ops in prop::collection::vec(arb_op(), 1..40)) {
        let (mut index, mut twin) = (OrderedIndex::default(), Vec::new());
        let mut kept = Vec::new();
        for op in &ops {
            if matches!(op, Op::Clone) {
                kept.push((index.clone(), twin.clone()));
            }
            apply_and_check(&mut index, &mut twin, op);
            assert_matches_model(&index, &twin);
        }
        // Writing to one copy must not show in another.
        for (index, twin) in &kept {
            assert_matches_model(index, twin);
        }
    }

    #[test]
    fn btree_bulk_load_matches_single_inserts(numbers in prop::collection::vec(any::<u32>(), 0..9_000)) {
        let keys: BTreeSet<Key> = numbers.iter().map(|number| sample_key(*number)).collect();
        let mut inserted = OrderedIndex::default();
        for number in &numbers {
            inserted.insert(sample_key(*number));
        }
        let built = OrderedIndex::from_ascending(keys.iter().copied()).unwrap();
        let twin: Vec<Key> = keys.into_iter().collect();
        assert_matches_model(&built, &twin);
        assert_matches_model(&inserted, &twin);
        if let [first, .., last] = twin[..] {
            prop_assert!(OrderedIndex::from_ascending([last, first]).is_err());
            prop_assert!(OrderedIndex::from_ascending([first, first]).is_err());
        }
    }
}

#[test]
fn btree_matches_model_in_long_random_run() {
    test_size::run_seeds(1, check_long_run);
}

fn check_long_run(seed: u64) {
    // Only the longer runs let the tree shrink again.
    let steps = test_size::share(if seed.is_multiple_of(4) { 120_000 } else { 20_000 });
    let mut state = seed;
    let mut random = || {
        // SplitMix64.
        state = state.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (state ^ state >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        u32::try_from((mixed ^ mixed >> 27) >> 33).unwrap()
    };
    let (mut index, mut twin) = (OrderedIndex::default(), Vec::new());
    let mut kept = (index.clone(), twin.clone());
    for step in 0..steps {
        let number = random();
        // Inserts and removals alternate in being more frequent.
        match (random() % 10, step / 30_000 % 2) {
            (0..6, 0) | (0..3, _) => insert_and_check(&mut index, &mut twin, sample_key(number)),
            (6..9, 0) | (3..9, _) => remove_and_check(&mut index, &mut twin, sample_key(number)),
            _ => check_queries(&index, &twin, number % 20_000),
        }
        if step % 10_007 == 0 {
            assert_matches_model(&index, &twin);
            assert_matches_model(&kept.0, &kept.1);
            kept = (index.clone(), twin.clone());
        }
    }
    assert_matches_model(&index, &twin);
}

#[test]
#[ignore = "slow: left to the gate"]
fn btree_grows_deep_and_shrinks_to_empty() {
    let mut index = OrderedIndex::default();
    let count = 300_000_u32;
    // A multiplier prime to the count visits every key once, in an order far from sorted.
    let shuffled = |n: u32| {
        let player = u32::try_from(u64::from(n) * 7_919 % u64::from(count)).unwrap();
        Key { score: i64::from(player), seq: 0, player }
    };
    for n in 0..count {
        index.insert(shuffled(n)).unwrap();
    }
    let (depth, len) = check_node(&index.root, true);
    assert!(depth >= 3, "depth {depth}");
    assert_eq!(len, count as usize);
    for rank in (0..count).step_by(997) {
        let key = Key { score: i64::from(rank), seq: 0, player: rank };
        assert_eq!(index.at_rank(rank as usize), Some(key));
        assert_eq!(index.rank_of(key), Some(rank as usize));
    }
    for n in 0..count {
        index.remove(shuffled(n)).unwrap();
    }
    assert_matches_model(&index, &[]);
    assert_eq!(index.at_rank(0), None);
    assert_eq!(index.iter_from(usize::MAX).next(), None);
}

#[test]
fn btree_clone_shares_unmodified_nodes() {
    let key = |player: u32| Key { score: i64::from(player), seq: 0, player };
    let mut index = OrderedIndex::from_ascending((0..2_000).map(key)).unwrap();
    let before = index.clone();
    index.remove(key(5)).unwrap();
    let (Node::Inner(old), Node::Inner(new)) = (&before.root, &index.root) else {
        panic!("2,000 keys need more than one level");
    };
    let is_copied = |at: &usize| match (old.child(*at), new.child(*at)) {
        (Node::Leaf(old), Node::Leaf(new)) => !Arc::ptr_eq(old, new),
        _ => panic!("2,000 keys need no more than two levels"),
    };
    assert_eq!(
        (0..old.fanout()).filter(is_copied).count(),
        1,
        "only the path to the key is copied"
    );
    assert_eq!(before.rank_of(key(5)), Some(5));
}
