//! A persistent sparse array: three levels of shared pages, copied on write. It holds a board's
//! data for each player.

use std::sync::Arc;

/// How many values share a page, which is copied when one of them changes. With values of 16 bytes,
/// a page and the counts of its `Arc` take a kilobyte; with one more value, allocators would
/// reserve a quarter more.
const PAGE: usize = 63;
/// How many pages a page table has.
const PAGES: usize = 512;

type Page<T> = Arc<[T; PAGE]>;
type Pages<T> = Arc<[Option<Page<T>>; PAGES]>;

/// A value for every `u32`. Most are the default one, which takes no memory in pages without other
/// values.
///
/// It is a tree of three levels: reads, writes and clones take O(1), and the first write after a
/// clone copies one node of each level. Used numbers should be close to each other, because a
/// single one takes a whole page.
#[derive(Clone, Debug)]
pub(crate) struct ByNumber<T> {
    root: Arc<Vec<Option<Pages<T>>>>,
}

impl<T> Default for ByNumber<T> {
    fn default() -> Self {
        Self { root: Arc::new(Vec::new()) }
    }
}

/// The indexes of a number on the three levels.
const fn places(number: u32) -> (usize, usize, usize) {
    let number = number as usize;
    (number / PAGE / PAGES, number / PAGE % PAGES, number % PAGE)
}

impl<T: Clone + Default> ByNumber<T> {
    /// The value of this number; `None` if its whole page has only default values.
    pub(crate) fn get(&self, number: u32) -> Option<&T> {
        Some(&self.page(number)?[number as usize % PAGE])
    }

    /// Reads the reference counts that [`get_mut`](Self::get_mut) will check for these numbers, so
    /// that the processor waits for all of them together.
    pub(crate) fn prefetch(&self, numbers: impl Iterator<Item = u32>) {
        let counts = numbers.filter_map(|number| self.page(number)).map(Arc::strong_count);
        std::hint::black_box(counts.sum::<usize>());
    }

    fn page(&self, number: u32) -> Option<&Page<T>> {
        let (high, middle, _) = places(number);
        self.root.get(high)?.as_ref()?[middle].as_ref()
    }

    /// The value of this number, for changes.
    pub(crate) fn get_mut(&mut self, number: u32) -> &mut T {
        let (high, middle, low) = places(number);
        let root = Arc::make_mut(&mut self.root);
        if root.len() <= high {
            root.resize(high + 1, None);
        }
        let pages = root[high].get_or_insert_with(|| Arc::new([const { None }; PAGES]));
        let page = Arc::make_mut(pages)[middle]
            .get_or_insert_with(|| Arc::new(std::array::from_fn(|_| T::default())));
        &mut Arc::make_mut(page)[low]
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;

    fn number() -> impl Strategy<Value = u32> {
        prop_oneof![
            0..200_u32,
            32_700..32_900_u32,
            Just(u32::MAX / 64),
            any::<u32>().prop_map(|n| n >> 4)
        ]
    }

    proptest! {
        #[test]
        fn agrees_with_a_map_and_so_do_its_clones(
            changes in prop::collection::vec((number(), any::<u64>(), prop::bool::weighted(0.1)), 0..200),
        ) {
            let mut values = ByNumber::default();
            let mut twin = HashMap::new();
            let mut kept = Vec::new();
            for (number, value, keep) in &changes {
                *values.get_mut(*number) = *value;
                twin.insert(*number, *value);
                if *keep {
                    kept.push((values.clone(), twin.clone()));
                }
            }
            kept.push((values, twin));
            for (values, twin) in kept {
                for (number, ..) in &changes {
                    let value = values.get(*number).copied().unwrap_or_default();
                    prop_assert_eq!(value, twin.get(number).copied().unwrap_or_default());
                }
            }
        }
    }
}
