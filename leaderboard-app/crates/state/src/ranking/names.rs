//! Interns players' names: each is stored once for all boards, and a number replaces it everywhere
//! else.
//!
//! Numbers differ between nodes: a node that restores a snapshot assigns new ones, and each node
//! decides when it frees a name and gives the number to another. So no data that leaves a node or is
//! compared between nodes may depend on them.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use super::ordered_index::OrderedIndex;
use super::sparse_array::SparseArray;
use crate::encoding::digest::Digest;
use crate::hash_index::HashIndex;
use crate::ranking::{arc_allocation_size, prefetch_texts};

mod bulk;
mod display;
mod fold;
mod search;

pub use crate::spelling::DISPLAY_NAME_BYTES_MAX;
pub(crate) use display::{DisplayName, DisplayNameLoader, NameSource};
pub use fold::fold_name;
pub use search::Matches;

/// A name of up to 16 bytes, padded with zeros, which no name contains; or [`IS_LONG`] for a
/// longer name. So most names are found with a single access to memory.
type InlineName = [u8; 16];

/// A byte that never occurs in UTF-8.
const IS_LONG: u8 = 0xff;

/// The names by number, which is all that is needed to read a board. A clone takes O(1).
#[derive(Clone, Debug, Default)]
pub(crate) struct NameStore {
    cells: SparseArray<InlineName>,
    long: LongNames,
    display: LongNames,
}

impl NameStore {
    /// The name with this number, which must have been assigned.
    pub(crate) fn get(&self, number: u32) -> &str {
        as_name(self.name_bytes(number))
    }

    /// The same for many numbers, which is faster than one by one.
    pub(crate) fn get_many(&self, numbers: &[u32]) -> Vec<&str> {
        self.get_many_bytes(numbers).into_iter().map(as_name).collect()
    }

    fn get_many_bytes(&self, numbers: &[u32]) -> Vec<Option<&[u8]>> {
        let cells = self.cells.get_many(numbers.iter().copied()).into_iter().zip(numbers);
        let names: Vec<_> = cells.map(|(cell, number)| self.bytes_in(cell?, *number)).collect();
        prefetch_texts(names.iter().flatten().copied());
        names
    }

    fn name_bytes(&self, number: u32) -> Option<&[u8]> {
        self.bytes_in(self.cells.get(number)?, number)
    }

    fn bytes_in<'a>(&'a self, cell: &'a InlineName, number: u32) -> Option<&'a [u8]> {
        if cell[0] == IS_LONG {
            return self.long.name_bytes(number);
        }
        let len = cell.len() - u128::from_le_bytes(*cell).leading_zeros() as usize / 8;
        Some(&cell[..len])
    }

    fn put(&mut self, number: u32, name: &str) {
        let cell = cell_of(name);
        if cell[0] == IS_LONG {
            self.long.replace(number, name);
        }
        self.cells.insert(number, cell);
    }
}

fn cell_of(name: &str) -> InlineName {
    let mut cell = InlineName::default();
    match cell.get_mut(..name.len()) {
        Some(room) => room.copy_from_slice(name.as_bytes()),
        None => cell[0] = IS_LONG,
    }
    cell
}

fn as_name(bytes: Option<&[u8]>) -> &str {
    let bytes = bytes.expect("only numbers that were given are kept");
    str::from_utf8(bytes).expect("a name was text when it came")
}

/// How many consecutive numbers share a page of long names.
const PAGE: u32 = 32;
/// The size of the table at the start of a page, with the end of each name in two bytes.
const ENDS_BYTES: usize = 2 * PAGE as usize;

/// Names that do not fit into a [`InlineName`].
#[derive(Clone, Debug, Default)]
struct LongNames {
    /// The ends of [`PAGE`] names, and the names, of which those of other numbers are empty. A page
    /// never changes: a new name creates a new page.
    pages: SparseArray<Option<Arc<[u8]>>>,
    /// The memory of these pages.
    allocated: usize,
}

impl LongNames {
    fn name_bytes(&self, number: u32) -> Option<&[u8]> {
        let (ends, texts) =
            self.pages.get(number / PAGE)?.as_ref()?.split_at_checked(ENDS_BYTES)?;
        texts.get(name_byte_range(ends, (number % PAGE) as usize))
    }

    fn replace(&mut self, number: u32, name: &str) {
        let page = self.pages.get(number / PAGE).and_then(Option::as_deref);
        self.allocated -= page.map_or(0, |page| arc_allocation_size(page.len()));
        let (ends, texts) = page.unwrap_or(&[0; ENDS_BYTES]).split_at(ENDS_BYTES);
        let at = (number % PAGE) as usize;
        let old = name_byte_range(ends, at);
        if name.is_empty() && old.len() == texts.len() {
            self.pages.take(number / PAGE);
            return;
        }
        let mut new = [ends, &texts[..old.start], name.as_bytes(), &texts[old.end..]].concat();
        let moved = u16::try_from(name.len()).expect("names are shorter than 256 bytes");
        let moved = moved.wrapping_sub(old.len() as u16);
        for end in new[2 * at..ENDS_BYTES].as_chunks_mut().0 {
            *end = u16::from_le_bytes(*end).wrapping_add(moved).to_le_bytes();
        }
        self.allocated += arc_allocation_size(new.len());
        self.pages.insert(number / PAGE, Some(new.into()));
    }
}

fn name_byte_range(ends: &[u8], at: usize) -> std::ops::Range<usize> {
    at.checked_sub(1).map_or(0, |before| name_end_offset(ends, before))..name_end_offset(ends, at)
}

fn name_end_offset(ends: &[u8], at: usize) -> usize {
    usize::from(u16::from_le_bytes([ends[2 * at], ends[2 * at + 1]]))
}

/// A search for a name. It keeps the hash, so that each name is hashed only once. It is valid until
/// the next [`Names::sweep`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct NameLookup {
    hash: u64,
    /// The number of the name, if one was found.
    pub(crate) number: Option<u32>,
    /// How many names had been added when it was searched for.
    seen: u64,
}

/// The numbers of all names in use, and of those that were not freed yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names {
    texts: NameStore,
    numbers: HashIndex,
    /// The players by their display names.
    display_index: OrderedIndex,
    display_digest: Digest,
    /// The hasher has its own secret, so that clients cannot choose names with equal hashes.
    hasher: RandomState,
    /// A bit for each number: whether it has a name.
    taken: Vec<u64>,
    /// The words of `taken` with a free number. The lowest number goes first, so that the pages of
    /// rankings are well filled.
    vacant: BTreeSet<usize>,
    /// A bit for each number that the running collection has not found in use; empty between
    /// collections.
    unmarked: Vec<u64>,
    len: usize,
    /// How many names were ever added.
    added: u64,
    /// The numbers that were interned during [`Names::track_interned`].
    interned: Option<Vec<u32>>,
}

impl Names {
    /// The names by number, without the index.
    pub(crate) const fn name_store(&self) -> &NameStore {
        &self.texts
    }

    /// Searches for a name.
    pub(crate) fn look_up(&self, name: &str) -> NameLookup {
        self.refresh_lookup(
            NameLookup { hash: self.hasher.hash_one(name), number: None, seen: 0 },
            name,
        )
    }

    /// Searches for several names, which is faster than one by one.
    pub(crate) fn look_up_many<'a>(
        &self,
        names: impl Iterator<Item = &'a str> + Clone,
    ) -> Vec<NameLookup> {
        let hashes = self.prefetch_hashes(names.clone());
        let look_up =
            |(hash, name)| NameLookup { hash, number: self.find(hash, name), seen: self.added };
        hashes.into_iter().zip(names).map(look_up).collect()
    }

    fn prefetch_hashes<'a>(&self, names: impl Iterator<Item = &'a str>) -> Vec<u64> {
        // All hashes first: between two reads of memory there must be little to do.
        let hashes: Vec<u64> = names.map(|name| self.hasher.hash_one(name)).collect();
        self.numbers.prefetch(&hashes);
        // Then the texts that the searches will most likely compare.
        let likely: Vec<u32> =
            hashes.iter().filter_map(|hash| self.numbers.find(*hash, |_| true)).collect();
        std::hint::black_box(self.texts.get_many_bytes(&likely));
        hashes
    }

    /// Searches, unless the number is known or no name is new since the last time.
    pub(crate) fn refresh_lookup(&self, search: NameLookup, name: &str) -> NameLookup {
        let seen = self.added;
        if search.number.is_some() || search.seen == seen {
            return search;
        }
        NameLookup { number: self.find(search.hash, name), seen, ..search }
    }

    /// The number of a name, if it has one.
    pub(crate) fn number_of(&self, name: &str) -> Option<u32> {
        self.look_up(name).number
    }

    /// The number of a name. A new name gets a new number.
    pub(crate) fn intern(&mut self, name: &str) -> u32 {
        let mut search = self.look_up(name);
        self.intern_with_lookup(&mut search, name)
    }

    /// The same for a name that was searched for before.
    pub(crate) fn intern_with_lookup(&mut self, search: &mut NameLookup, name: &str) -> u32 {
        *search = self.refresh_lookup(*search, name);
        let number = search.number.unwrap_or_else(|| self.insert_new(search.hash, name));
        search.number = Some(number);
        // The write barrier: the name may enter a ranking that the collection has passed.
        self.mark(number as usize);
        if let Some(interned) = self.interned.as_mut().filter(|it| it.last() != Some(&number)) {
            interned.push(number);
        }
        number
    }

    /// Runs `work`, and returns the numbers that it has interned. Each new row takes its number from
    /// [`Names::intern_with_lookup`], so these are all players who may have got one.
    pub(crate) fn track_interned<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> (T, Vec<u32>) {
        self.interned = Some(Vec::new());
        let result = work(self);
        (result, self.interned.take().unwrap_or_default())
    }

    fn insert_new(&mut self, hash: u64, name: &str) -> u32 {
        let number = self.take_number(hash);
        self.texts.put(number, name);
        number
    }

    /// The lowest free number, for a name with this hash. The caller stores the name.
    fn take_number(&mut self, hash: u64) -> u32 {
        let word = self.vacant.first().copied().unwrap_or_else(|| {
            self.vacant.insert(self.taken.len());
            self.taken.push(0);
            self.taken.len() - 1
        });
        let bit = self.taken[word].trailing_ones();
        self.taken[word] |= 1 << bit;
        if self.taken[word] == u64::MAX {
            self.vacant.remove(&word);
        }
        let number = name_number_from_bitmap(word, bit);
        self.numbers.insert(hash, number);
        self.len += 1;
        self.added += 1;
        number
    }

    /// The number of names.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// How many names were ever added.
    pub(crate) const fn total_added(&self) -> u64 {
        self.added
    }

    /// An estimate of the memory of the names.
    pub(crate) const fn memory_bytes(&self) -> usize {
        let NameStore { cells, long, display } = &self.texts;
        // The lowest free number goes first, so cells fill their pages.
        cells.len() * size_of::<InlineName>()
            + long.pages.memory_bytes()
            + long.allocated
            + display.pages.memory_bytes()
            + display.allocated
            + self.display_index.len() * OrderedIndex::KEY_BYTES
            + self.len * HashIndex::NUMBER_BYTES
    }

    /// Begins a collection: no name is known to be in use.
    pub(crate) fn unmark_all(&mut self) {
        self.unmarked.clone_from(&self.taken);
    }

    /// Keeps this name from being freed by the running collection.
    pub(crate) fn mark(&mut self, number: usize) {
        if let Some(word) = self.unmarked.get_mut(number / 64) {
            *word &= !(1 << (number % 64));
        }
    }

    /// Frees the unmarked names of the next 64 numbers, and returns how many these were; `None` at
    /// the end of the collection.
    pub(crate) fn sweep(&mut self) -> Option<usize> {
        let mut unused = self.unmarked.pop()?;
        let word = self.unmarked.len();
        if unused != 0 && !self.display_index.is_empty() {
            // A display name keeps its player, who need not have a score.
            let is_named =
                |bit: &u32| self.texts.display_name(name_number_from_bitmap(word, *bit)).is_some();
            (0..u64::BITS).filter(is_named).for_each(|bit| unused &= !(1 << bit));
        }
        let count = unused.count_ones() as usize;
        if count > 0 {
            self.taken[word] &= !unused;
            self.vacant.insert(word);
            self.len -= count;
            let bits = (0..u64::BITS).filter(|bit| (unused >> bit) & 1 == 1);
            self.remove_many(&Vec::from_iter(bits.map(|bit| name_number_from_bitmap(word, bit))));
        }
        Some(count)
    }

    fn find(&self, hash: u64, name: &str) -> Option<u32> {
        self.numbers.find(hash, |number| self.texts.name_bytes(number) == Some(name.as_bytes()))
    }
}

fn name_number_from_bitmap(word: usize, bit: u32) -> u32 {
    // Four billion players, at 70 bytes each, would need 300 GB of memory.
    u32::try_from(word * 64).expect("four billion players are more than a memory holds") + bit
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Parses the pattern once; a plain text would be parsed for each name.
    fn arb_name() -> impl Strategy<Value = String> {
        prop::string::string_regex("[ab]{1,4}|[ab]{15,18}|\\PC{1,16}").unwrap()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

        #[test]
        fn name_gc_frees_only_unmarked_names(
            rounds in prop::collection::vec(prop::collection::btree_set(arb_name(), 0..100), 1..5),
        ) {
            let mut names = Names::default();
            let mut clones = Vec::new();
            for round in &rounds {
                names.unmark_all();
                let numbers: Vec<_> = round.iter().map(|name| names.intern(name)).collect();
                while names.sweep().is_some() {}
                prop_assert_eq!(names.len(), round.len());
                for name in rounds.iter().flatten() {
                    prop_assert_eq!(names.number_of(name).is_some(), round.contains(name));
                }
                clones.push((names.name_store().clone(), numbers));
            }
            for ((texts, numbers), round) in clones.iter().zip(&rounds) {
                prop_assert!(numbers.iter().map(|number| texts.get(*number)).eq(round));
            }
            names.unmark_all();
            while names.sweep().is_some() {}
            prop_assert_eq!(names.memory_bytes(), 0);
        }

        #[test]
        fn bulk_interning_matches_single_names(
            batches in prop::collection::vec(prop::collection::vec(arb_name(), 0..100), 1..5),
        ) {
            let (mut at_once, mut one_by_one) = (Names::default(), Names::default());
            for batch in &batches {
                let expected: Vec<_> = batch.iter().map(|name| one_by_one.intern(name)).collect();
                let batch: Vec<&str> = batch.iter().map(String::as_str).collect();
                prop_assert_eq!(&at_once.intern_many(&batch), &expected);
                prop_assert_eq!(at_once.name_store().get_many(&expected), batch);
            }
            for name in batches.iter().flatten() {
                prop_assert_eq!(at_once.number_of(name), one_by_one.number_of(name));
            }
            prop_assert_eq!(at_once.memory_bytes(), one_by_one.memory_bytes());
        }

        #[test]
        fn interned_name_keeps_its_number(names in prop::collection::vec(arb_name(), 0..200)) {
            let mut numbers = Names::default();
            let mut twin: Vec<&str> = Vec::new();
            for name in &names {
                let known = twin.iter().position(|other| other == name);
                let known = known.map(|number| u32::try_from(number).unwrap());
                prop_assert_eq!(numbers.number_of(name), known);
                let before = numbers.name_store().clone();
                let number = numbers.intern(name);
                if known.is_none() {
                    twin.push(name);
                    prop_assert_ne!(before.name_bytes(number), Some(name.as_bytes()), "a clone stays as it is");
                }
                prop_assert_eq!(twin[number as usize], name);
            }
            for (number, name) in (0..).zip(twin) {
                prop_assert_eq!(numbers.name_store().get(number), name);
            }
        }
    }

    #[test]
    fn long_names_intern_to_distinct_numbers() {
        let name = |number: u32| format!("a player with a long name, and the number {number}");
        let mut names = Names::default();
        for number in 0..3_000 {
            assert_eq!(names.intern(&name(number)), number);
        }
        for number in 0..3_000 {
            assert_eq!(names.number_of(&name(number)), Some(number));
            assert_eq!(names.name_store().get(number), name(number));
        }
    }
}
