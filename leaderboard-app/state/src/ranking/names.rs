//! Interns players' names: each is stored once for all boards, and a number replaces it everywhere
//! else.
//!
//! Numbers follow the order in which names arrive, and may differ between nodes: a node that
//! restores a snapshot assigns new ones. So no data that leaves a node or is compared between nodes
//! may depend on them.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use crate::hash_index::HashIndex;
use crate::ranking::by_number::ByNumber;

/// A name of up to 16 bytes, padded with zeros, which no name contains; or [`IS_LONG`] and the
/// number of a long name. So most names are found with a single access to memory.
type Cell = [u8; 16];

/// A byte that never occurs in UTF-8.
const IS_LONG: u8 = 0xff;

/// The names by number, which is all that is needed to read a board. A clone takes O(1).
#[derive(Clone, Debug, Default)]
pub(crate) struct Texts {
    len: u32,
    cells: ByNumber<Cell>,
    long: LongTexts,
}

impl Texts {
    /// The name with this number, which must have been assigned.
    pub(crate) fn get(&self, number: u32) -> &str {
        let bytes = self.bytes(number).expect("only numbers that were given are kept");
        std::str::from_utf8(bytes).expect("a name was text when it came")
    }

    fn bytes(&self, number: u32) -> Option<&[u8]> {
        let cell = self.cells.get(number)?;
        if let [IS_LONG, a, b, c, d, ..] = *cell {
            return self.long.bytes(u32::from_le_bytes([a, b, c, d]));
        }
        let len = cell.len() - u128::from_le_bytes(*cell).leading_zeros() as usize / 8;
        Some(&cell[..len])
    }

    fn push(&mut self, name: &str) -> u32 {
        let number = self.len;
        // Four billion players, at 70 bytes each, would need 300 GB of memory.
        self.len =
            number.checked_add(1).expect("four billion players are more than a memory holds");
        let mut cell = Cell::default();
        if let Some(room) = cell.get_mut(..name.len()) {
            room.copy_from_slice(name.as_bytes());
        } else {
            cell[0] = IS_LONG;
            cell[1..5].copy_from_slice(&self.long.push(name).to_le_bytes());
        }
        *self.cells.get_mut(number) = cell;
        number
    }
}

/// How many long names share a page.
const PAGE: u32 = 32;
/// The size of the table at the start of a page, with the end of each name in two bytes.
const ENDS_BYTES: usize = 2 * PAGE as usize;

/// Names that do not fit into a [`Cell`].
#[derive(Clone, Debug, Default)]
struct LongTexts {
    len: u32,
    /// The ends of [`PAGE`] names, and the names. A page never changes: a new name creates a new
    /// page.
    pages: ByNumber<Arc<[u8]>>,
}

impl LongTexts {
    fn bytes(&self, number: u32) -> Option<&[u8]> {
        let (ends, texts) = self.pages.get(number / PAGE)?.split_at_checked(ENDS_BYTES)?;
        let at = (number % PAGE) as usize;
        let begin = if at == 0 { 0 } else { end(ends, at - 1) };
        texts.get(begin..end(ends, at))
    }

    fn push(&mut self, name: &str) -> u32 {
        let number = self.len;
        self.len += 1;
        let page = self.pages.get_mut(number / PAGE);
        let at = (number % PAGE) as usize;
        let before = if at == 0 { &[0; ENDS_BYTES] } else { &page[..] };
        let mut longer = Vec::with_capacity(before.len() + name.len());
        longer.extend_from_slice(before);
        longer.extend_from_slice(name.as_bytes());
        let end = u16::try_from(longer.len() - ENDS_BYTES).expect("names have at most 64 bytes");
        longer[2 * at..2 * at + 2].copy_from_slice(&end.to_le_bytes());
        *page = longer.into();
        number
    }
}

fn end(ends: &[u8], at: usize) -> usize {
    usize::from(u16::from_le_bytes([ends[2 * at], ends[2 * at + 1]]))
}

/// A search for a name. It keeps the hash, so that each name is hashed only once.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Search {
    hash: u64,
    /// The number of the name, if one was found.
    pub(crate) number: Option<u32>,
    /// How many names there were when it was searched for.
    seen: u32,
}

/// The numbers of all names that have ever arrived.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names {
    texts: Texts,
    numbers: HashIndex,
    /// The hasher has its own secret, so that clients cannot choose names with equal hashes.
    hasher: RandomState,
}

impl Names {
    /// The names by number, without the index.
    pub(crate) const fn texts(&self) -> &Texts {
        &self.texts
    }

    /// Searches for a name.
    pub(crate) fn search(&self, name: &str) -> Search {
        self.go_on(Search { hash: self.hasher.hash_one(name), number: None, seen: 0 }, name)
    }

    /// Begins to search for several names, which is then faster than one by one.
    pub(crate) fn begin_all<'a>(&self, names: impl Iterator<Item = &'a str>) -> Vec<Search> {
        // All hashes first: between two reads of memory there must be little to do.
        let hashes: Vec<u64> = names.map(|name| self.hasher.hash_one(name)).collect();
        self.numbers.prefetch(&hashes);
        // Then the texts that the searches will most likely compare.
        let likely: Vec<u32> =
            hashes.iter().filter_map(|hash| self.numbers.find(*hash, |_| true)).collect();
        let cells = likely.into_iter().filter_map(|number| self.texts.cells.get(number));
        std::hint::black_box(cells.fold(0, |all, cell| all ^ cell[0]));
        hashes.into_iter().map(|hash| Search { hash, number: None, seen: 0 }).collect()
    }

    /// Searches, unless the number is known or no name is new since the last time.
    pub(crate) fn go_on(&self, search: Search, name: &str) -> Search {
        let seen = self.texts.len;
        if search.number.is_some() || search.seen == seen {
            return search;
        }
        Search { number: self.find(search.hash, name), seen, ..search }
    }

    /// The number of a name, if it has one.
    pub(crate) fn number_of(&self, name: &str) -> Option<u32> {
        self.search(name).number
    }

    /// The number of a name. A new name gets a new number.
    pub(crate) fn number_for(&mut self, name: &str) -> u32 {
        let mut search = self.search(name);
        self.number_with(&mut search, name)
    }

    /// The same for a name that was searched for before.
    pub(crate) fn number_with(&mut self, search: &mut Search, name: &str) -> u32 {
        *search = self.go_on(*search, name);
        *search.number.get_or_insert_with(|| {
            let number = self.texts.push(name);
            self.numbers.insert(search.hash, number);
            number
        })
    }

    fn find(&self, hash: u64, name: &str) -> Option<u32> {
        self.numbers.find(hash, |number| self.texts.bytes(number) == Some(name.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Parses the pattern once; a plain text would be parsed for each name.
    fn name() -> impl Strategy<Value = String> {
        prop::string::string_regex("[ab]{1,4}|[ab]{15,18}|\\PC{1,16}").unwrap()
    }

    proptest! {
        #[test]
        fn a_name_keeps_its_number(names in prop::collection::vec(name(), 0..200)) {
            let mut numbers = Names::default();
            let mut twin: Vec<&str> = Vec::new();
            for name in &names {
                let known = twin.iter().position(|other| other == name);
                let known = known.map(|number| u32::try_from(number).unwrap());
                prop_assert_eq!(numbers.number_of(name), known);
                let before = numbers.texts().clone();
                let number = numbers.number_for(name);
                if known.is_none() {
                    twin.push(name);
                    prop_assert_ne!(before.bytes(number), Some(name.as_bytes()), "a clone stays as it is");
                }
                prop_assert_eq!(twin[number as usize], name);
            }
            for (number, name) in (0..).zip(twin) {
                prop_assert_eq!(numbers.texts().get(number), name);
            }
        }
    }

    #[test]
    fn thousands_of_long_names_are_told_apart() {
        let name = |number: u32| format!("a player with a long name, and the number {number}");
        let mut names = Names::default();
        for number in 0..3_000 {
            assert_eq!(names.number_for(&name(number)), number);
        }
        for number in 0..3_000 {
            assert_eq!(names.number_of(&name(number)), Some(number));
            assert_eq!(names.texts().get(number), name(number));
        }
    }
}
