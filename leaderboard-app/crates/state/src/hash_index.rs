//! A hash index: finds the number of a record by the hash of its key. The record itself is stored
//! elsewhere.
//!
//! Unlike a `HashMap`, it has no second copy of the keys, and it never grows all at once. It
//! consists of a thousand small tables, and each grows on its own, by a quarter at most. So no
//! single insert waits until millions of entries have moved, and there is never a second table as
//! large as the first.

/// The number of tables. The highest bits of the hash select the table.
const SHARDS: usize = 1 << SHARD_BITS;
const SHARD_BITS: u32 = 10;
/// The size of the smallest table that has a number.
const SLOTS_MIN: usize = 4;

/// A map from hashes to numbers. Several numbers may have the same hash, but each number is there
/// once.
///
/// A number takes 10 to 13 bytes, and up to 24 after many were removed.
#[derive(Clone, Debug, Default)]
pub(crate) struct HashIndex {
    /// Empty before the first insert.
    shards: Vec<Shard>,
}

/// A table with open addressing. Each number is in the home slot of its hash or in the nearest free
/// one after it, with no empty slot in between.
#[derive(Clone, Debug, Default)]
struct Shard {
    slots: Vec<HashSlot>,
    used: usize,
}

/// A part of a hash, which is not 0, and a number; or 0 for an empty slot.
type HashSlot = u64;

const fn pack_slot(hash: u64, number: u32) -> HashSlot {
    (hash | 1) << 32 | number as u64
}

/// Truncates the slot to its number on purpose.
#[expect(clippy::cast_possible_truncation)]
const fn slot_value(slot: HashSlot) -> u32 {
    slot as u32
}

impl HashIndex {
    /// The most memory that a number takes while the index grows.
    pub(crate) const NUMBER_BYTES: usize = 13;

    /// The number with this hash for which `is_it` holds.
    pub(crate) fn find(&self, hash: u64, is_it: impl Fn(u32) -> bool) -> Option<u32> {
        let shard = self.shards.get(shard_index(hash))?;
        let found = shard.find(hash, |slot| is_it(slot_value(slot)))?;
        Some(slot_value(shard.slots[found]))
    }

    /// Reads the places of these hashes, so that the processor waits for all of them together and
    /// not for one after the other. The next calls with the same hashes are then faster.
    pub(crate) fn prefetch(&self, hashes: &[u64]) {
        let place = |hash: &u64| {
            let shard = self.shards.get(shard_index(*hash))?;
            let home = shard.home_slot(pack_slot(*hash, 0));
            // A search often goes on into the next cache line, of eight slots.
            Some((shard.slots.get(home)?, shard.slots.get(home + 7).or(shard.slots.first())?))
        };
        let places: Vec<_> = hashes.iter().filter_map(place).collect();
        std::hint::black_box(places.into_iter().fold(0, |all, (home, next)| all ^ home ^ next));
    }

    /// Makes room for about so many numbers in all, at once and not a quarter at a time.
    pub(crate) fn reserve(&mut self, numbers: usize) {
        let (used, mut len) = (numbers / SHARDS, 0);
        while is_overfull(used, len) {
            len = next_len(len);
        }
        if len > 0 {
            self.shards.resize_with(SHARDS, Shard::default);
            self.shards.iter_mut().filter(|it| it.slots.len() < len).for_each(|it| it.resize(len));
        }
    }

    /// Adds a number that is not in the index.
    #[inline]
    pub(crate) fn insert(&mut self, hash: u64, number: u32) {
        if self.shards.is_empty() {
            self.shards.resize_with(SHARDS, Shard::default);
        }
        self.shards[shard_index(hash)].insert(pack_slot(hash, number));
    }

    /// Removes a number that was inserted with this hash.
    pub(crate) fn remove(&mut self, hash: u64, number: u32) {
        if let Some(shard) = self.shards.get_mut(shard_index(hash))
            && let Some(at) = shard.find(hash, |found| found == pack_slot(hash, number))
        {
            shard.remove(at);
        }
    }
}

const fn shard_index(hash: u64) -> usize {
    (hash >> (u64::BITS - SHARD_BITS)) as usize
}

/// At most four fifths of the slots are used: with more, searches would take long.
const fn is_overfull(used: usize, len: usize) -> bool {
    used * 5 > len * 4
}

/// 4, 5, 6, 7, 8, 10, 12, 14, 16, 20 …: the size classes of allocators.
fn next_len(len: usize) -> usize {
    len.checked_ilog2().map_or(SLOTS_MIN, |log| len + (1 << log) / 4)
}

impl Shard {
    /// The home slot of a hash: the hash, scaled to the length of the table, which need not be a
    /// power of two.
    fn home_slot(&self, slot: HashSlot) -> usize {
        (((slot >> 32) * self.slots.len() as u64) >> 32) as usize
    }

    fn next_slot(&self, at: usize) -> usize {
        if at + 1 == self.slots.len() { 0 } else { at + 1 }
    }

    fn find(&self, hash: u64, is_it: impl Fn(HashSlot) -> bool) -> Option<usize> {
        let wanted = pack_slot(hash, 0);
        let mut at = self.home_slot(wanted);
        loop {
            let found = *self.slots.get(at)?;
            if found == 0 {
                return None;
            }
            if found >> 32 == wanted >> 32 && is_it(found) {
                return Some(at);
            }
            at = self.next_slot(at);
        }
    }

    fn insert(&mut self, slot: HashSlot) {
        if is_overfull(self.used + 1, self.slots.len()) {
            self.resize(next_len(self.slots.len()));
        }
        self.put_in_free_slot(slot);
        self.used += 1;
    }

    fn resize(&mut self, len: usize) {
        let before = std::mem::replace(&mut self.slots, vec![0; len]);
        for slot in before.into_iter().filter(|slot| *slot != 0) {
            self.put_in_free_slot(slot);
        }
    }

    fn put_in_free_slot(&mut self, slot: HashSlot) {
        let mut at = self.home_slot(slot);
        while self.slots[at] != 0 {
            at = self.next_slot(at);
        }
        self.slots[at] = slot;
    }

    /// Empties a slot, and moves later entries into the gap if that brings them closer to their
    /// homes.
    fn remove(&mut self, at: usize) {
        let mut hole = at;
        let mut next = self.next_slot(at);
        while self.slots[next] != 0 {
            let slot = self.slots[next];
            if self.probe_distance(self.home_slot(slot), next) >= self.probe_distance(hole, next) {
                self.slots[hole] = slot;
                hole = next;
            }
            next = self.next_slot(next);
        }
        self.slots[hole] = 0;
        self.used -= 1;
        // Half of a size class is a size class too.
        if self.used * 3 < self.slots.len() && self.slots.len() >= 2 * SLOTS_MIN {
            self.resize(self.slots.len() / 2);
        } else if self.used == 0 {
            self.resize(0);
        }
    }

    /// The number of steps from one slot to another, around the end if necessary.
    fn probe_distance(&self, from: usize, to: usize) -> usize {
        if to >= from { to - from } else { to + self.slots.len() - from }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

        /// Uses so few hashes that many collide, at the end of a table, too.
        #[test]
        fn hash_index_matches_list_model(
            steps in prop::collection::vec((0_usize..400, any::<bool>()), 1..600),
            spread in prop::sample::select(vec![1_u64, 7, 64]),
        ) {
            let hashes = |number: u32| 0xF000_0000 + (u64::from(number) % spread) * 0x0400_0001;
            let mut index = HashIndex::default();
            let mut twin: Vec<u32> = Vec::new();
            for (next, (place, insert)) in (0..).zip(steps) {
                if place % 100 == 0 {
                    index.reserve(SHARDS * (next as usize % 40));
                }
                if insert || twin.is_empty() {
                    index.insert(hashes(next), next);
                    twin.push(next);
                } else {
                    let gone = twin.swap_remove(place % twin.len());
                    index.remove(hashes(gone), gone);
                    prop_assert_eq!(index.find(hashes(gone), |number| number == gone), None);
                }
                for number in &twin {
                    let found = index.find(hashes(*number), |other| other == *number);
                    prop_assert_eq!(found, Some(*number));
                }
            }
            prop_assert_eq!(index.shards[0].used, twin.len());
            let used = index.shards[0].slots.iter().filter(|slot| **slot != 0).count();
            prop_assert_eq!(used, twin.len());
        }
    }
}
