//! Interns and frees many names at once.

use std::hash::BuildHasher as _;

use super::{ENDS_BYTES, IS_LONG, InlineName, LongNames, Names, PAGE, cell_of, name_byte_range};
use crate::ranking::arc_allocation_size;

impl Names {
    /// Makes room for so many names in all.
    pub(crate) fn reserve(&mut self, names: usize) {
        self.numbers.reserve(names);
    }

    /// The numbers that [`Names::intern`] would give to these names. Only for a state that is being
    /// decoded: neither a collection nor [`Names::track_interned`] learns of them.
    pub(crate) fn intern_many(&mut self, names: &[&str]) -> Vec<u32> {
        debug_assert!(self.unmarked.is_empty() && self.interned.is_none());
        let hashes = self.prefetch_hashes(names.iter().copied());
        // The lowest free number goes first, so these ascend.
        let mut new: Vec<(u32, &str)> = Vec::with_capacity(names.len());
        let mut numbers = Vec::with_capacity(names.len());
        for (&name, hash) in names.iter().zip(hashes) {
            let is_it = |number| match self.texts.name_bytes(number) {
                Some(bytes) => bytes == name.as_bytes(),
                None => new.contains(&(number, name)),
            };
            numbers.push(self.numbers.find(hash, is_it).unwrap_or_else(|| {
                let number = self.take_number(hash);
                new.push((number, name));
                number
            }));
        }
        let cells: Vec<_> = new.iter().map(|(number, name)| (*number, cell_of(name))).collect();
        self.texts.cells.insert_ascending(&cells);
        new.retain(|(_, name)| name.len() > size_of::<InlineName>());
        self.texts.long.replace_ascending(&new);
        numbers
    }

    /// Removes the names of these numbers, which ascend strictly.
    pub(super) fn remove_many(&mut self, numbers: &[u32]) {
        let names = self.texts.get_many(numbers);
        let hashes: Vec<u64> = names.into_iter().map(|it| self.hasher.hash_one(it)).collect();
        self.numbers.prefetch(&hashes);
        let mut long = Vec::new();
        for (&number, hash) in numbers.iter().zip(hashes) {
            self.numbers.remove(hash, number);
            if self.texts.cells.take(number)[0] == IS_LONG {
                long.push((number, ""));
            }
        }
        self.texts.long.replace_ascending(&long);
    }
}

impl LongNames {
    /// Sets the names of these numbers, which ascend strictly. An empty name removes one.
    pub(super) fn replace_ascending(&mut self, names: &[(u32, impl AsRef<str>)]) {
        let mut new = Vec::new();
        for names in names.chunk_by(|left, right| left.0 / PAGE == right.0 / PAGE) {
            let number = names[0].0 / PAGE;
            let page = self.pages.get(number).and_then(Option::as_deref);
            self.allocated -= page.map_or(0, |page| arc_allocation_size(page.len()));
            let (ends, texts) = page.unwrap_or(&[0; ENDS_BYTES]).split_at(ENDS_BYTES);
            let mut names = names.iter().peekable();
            new.clear();
            new.resize(ENDS_BYTES, 0);
            for at in 0..PAGE as usize {
                new.extend_from_slice(match names.next_if(|it| (it.0 % PAGE) as usize == at) {
                    Some((_, name)) => name.as_ref().as_bytes(),
                    None => &texts[name_byte_range(ends, at)],
                });
                let end = u16::try_from(new.len() - ENDS_BYTES);
                let end = end.expect("names are shorter than 256 bytes");
                new[2 * at..][..2].copy_from_slice(&end.to_le_bytes());
            }
            if new.len() == ENDS_BYTES {
                self.pages.take(number);
            } else {
                self.allocated += arc_allocation_size(new.len());
                self.pages.insert(number, Some(new[..].into()));
            }
        }
    }
}
