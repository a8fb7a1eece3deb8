//! The sparse array beside a `BTreeMap`, and its memory.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

/// Numbers at equal distances. Runs overlap often, and some wrap around the last number.
fn arb_run() -> impl Strategy<Value = Vec<u32>> {
    let first = prop_oneof![0..300_u32, 64_400..64_600_u32, u32::MAX - 300.., any::<u32>()];
    let step = prop::sample::select(vec![1_u32, 1, 1, 2, 3, 63, 2016, 1 << 22, u32::MAX]);
    (first, step, 0..1200_u32).prop_map(|(first, step, len)| {
        (0..len).map(|at| first.wrapping_add(at.wrapping_mul(step))).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(64)))]

    #[test]
    fn sparse_array_and_clones_match_map_model(
        runs in prop::collection::vec((arb_run(), prop::bool::weighted(0.7), any::<bool>()), 1..8),
        count in 0..100_usize,
    ) {
        let (mut values, mut twin) = (SparseArray::default(), BTreeMap::new());
        let (mut clones, mut fresh) = (Vec::new(), 1_u64..);
        for (run, inserts, begins_in_bulk) in &runs {
            if *inserts && *begins_in_bulk {
                let entries: BTreeMap<_, _> = run.iter().copied().zip(&mut fresh).collect();
                twin.extend(entries.clone());
                values.insert_ascending(&Vec::from_iter(entries));
                clones.push((values.clone(), twin.clone()));
            }
            for (&number, value) in run.iter().zip(&mut fresh) {
                let (before, expected) = match inserts {
                    true => (values.insert(number, value), twin.insert(number, value)),
                    false => (values.take(number), twin.remove(&number)),
                };
                prop_assert_eq!(before, expected.unwrap_or_default());
            }
            clones.push((values.clone(), twin.clone()));
        }
        for (number, value) in twin {
            prop_assert_eq!(values.take(number), value);
        }
        prop_assert!(matches!(values.root, Node::Empty));

        let numbers = || runs.iter().flat_map(|it| &it.0);
        for (values, twin) in clones {
            let some: Vec<u32> = twin.keys().copied().step_by(1 + count % 3).collect();
            let subset = values.subset(&some);
            prop_assert_eq!(&subset.numbers_from(0, usize::MAX), &some);
            prop_assert!(some.iter().all(|number| subset.get(*number) == twin.get(number)));
            prop_assert_eq!(values.len(), twin.len());
            prop_assert!(numbers().all(|number| values.get(*number) == twin.get(number)));
            prop_assert!(values.numbers_from(0, usize::MAX).iter().eq(twin.keys()));
            for &from in numbers().step_by(97) {
                let expected = twin.range(from..).map(|it| it.0).take(count);
                prop_assert!(values.numbers_from(from, count).iter().eq(expected));
            }
        }
    }
}

#[test]
fn sparse_array_with_any_density_allocates_about_its_estimate() {
    let mut random = fastrand::Rng::with_seed(1);
    for len in [100, 520, 2100] {
        for range in (0..40).map(|step| (f64::from(len) * 1.4_f64.powi(step)) as u32) {
            let mut values = SparseArray::default();
            for _ in 0..len {
                values.insert(2_000_000 + random.u32(..range), [1_u32; 5]);
            }
            let counted = values.memory_bytes() as i64;
            let allocated = -allocation_counter::measure(|| drop(values)).bytes_current;
            assert!(allocated <= counted * 3 / 2, "{len} of {range}: {allocated} for {counted}");
        }
    }
}
