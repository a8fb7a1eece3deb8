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
pub(crate) struct SparseArray<T> {
    root: Arc<Vec<Option<Pages<T>>>>,
    /// The size of all pages and page tables.
    bytes: usize,
}

impl<T> Default for SparseArray<T> {
    fn default() -> Self {
        Self { root: Arc::new(Vec::new()), bytes: 0 }
    }
}

/// The indexes of a number on the three levels.
const fn level_indexes(number: u32) -> (usize, usize, usize) {
    let number = number as usize;
    (number / PAGE / PAGES, number / PAGE % PAGES, number % PAGE)
}

impl<T: Clone + Default> SparseArray<T> {
    const PAGE_BYTES: usize = size_of::<[T; PAGE]>() + 2 * size_of::<usize>();
    /// With the quarter that allocators add to a size just above a power of two.
    const TABLE_BYTES: usize = size_of::<[Option<Page<T>>; PAGES]>() * 5 / 4;

    /// The memory of the array, without what its values point to.
    pub(crate) const fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// The first page that begins at `from` or later, with the number of its first value.
    pub(crate) fn first_page_at_or_after(&self, from: usize) -> Option<(usize, &[T])> {
        let first = from.div_ceil(PAGE);
        let tables = self.root.iter().enumerate().skip(first / PAGES);
        tables.filter_map(|(high, table)| Some((high * PAGES, table.as_ref()?))).find_map(
            |(base, table)| {
                let mut pages = table.iter().enumerate().skip(first.saturating_sub(base));
                pages.find_map(|(middle, page)| Some(((base + middle) * PAGE, &page.as_ref()?[..])))
            },
        )
    }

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
        let (high, middle, _) = level_indexes(number);
        self.root.get(high)?.as_ref()?[middle].as_ref()
    }

    /// The value of this number, for changes.
    pub(crate) fn get_mut(&mut self, number: u32) -> &mut T {
        let (high, middle, low) = level_indexes(number);
        let root = Arc::make_mut(&mut self.root);
        if root.len() <= high {
            root.resize(high + 1, None);
        }
        let pages = root[high].get_or_insert_with(|| {
            self.bytes += Self::TABLE_BYTES;
            Arc::new([const { None }; PAGES])
        });
        let page = Arc::make_mut(pages)[middle].get_or_insert_with(|| {
            self.bytes += Self::PAGE_BYTES;
            Arc::new(std::array::from_fn(|_| T::default()))
        });
        &mut Arc::make_mut(page)[low]
    }

    /// Takes the value of this number, and frees a page that has no other.
    pub(crate) fn take(&mut self, number: u32) -> T
    where
        T: PartialEq,
    {
        let value = std::mem::take(self.get_mut(number));
        let none = T::default();
        // From the end, because old numbers tend to go first.
        if self.page(number).is_some_and(|page| page.iter().rev().all(|value| *value == none)) {
            self.free_page(number);
        }
        value
    }

    fn free_page(&mut self, number: u32) {
        let (high, middle, _) = level_indexes(number);
        let table = &mut Arc::make_mut(&mut self.root)[high];
        let Some(pages) = table.as_mut().map(Arc::make_mut) else { return };
        pages[middle] = None;
        self.bytes -= Self::PAGE_BYTES;
        if pages.iter().all(Option::is_none) {
            *table = None;
            self.bytes -= Self::TABLE_BYTES;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;

    fn arb_index() -> impl Strategy<Value = u32> {
        prop_oneof![
            0..200_u32,
            32_700..32_900_u32,
            Just(u32::MAX / 64),
            any::<u32>().prop_map(|n| n >> 4)
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

        #[test]
        fn sparse_array_frees_emptied_pages(numbers in prop::collection::btree_set(arb_index(), 0..50)) {
            let mut values = SparseArray::default();
            for number in &numbers {
                *values.get_mut(*number) = true;
            }
            let (mut from, mut found) = (0, Vec::new());
            while let Some((first, page)) = values.first_page_at_or_after(from) {
                found.extend((first as u32..).zip(page).filter(|it| *it.1).map(|it| it.0));
                from = first + page.len();
            }
            prop_assert!(found.iter().eq(&numbers));
            for number in &numbers {
                prop_assert!(values.take(*number));
            }
            prop_assert_eq!((values.memory_bytes(), values.first_page_at_or_after(0)), (0, None));
        }

        #[test]
        fn sparse_array_and_clones_match_map_model(
            changes in prop::collection::vec((arb_index(), any::<u64>(), prop::bool::weighted(0.1)), 0..200),
        ) {
            let mut values = SparseArray::default();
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
