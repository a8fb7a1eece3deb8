//! Maps values to small numbers, so that a state of the whole cluster is a few numbers. Also a fast
//! hash for tables of such numbers.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hash, Hasher};

/// A hasher for keys that are numbers.
#[derive(Clone, Copy, Default)]
pub struct IntHasher(u64);

impl Hasher for IntHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|&byte| self.write_u64(byte.into()));
    }

    fn write_u32(&mut self, number: u32) {
        self.write_u64(number.into());
    }

    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }

    fn write_u64(&mut self, number: u64) {
        let product = u128::from(self.0 ^ number ^ 0x9e37_79b9_7f4a_7c15) * 0xd6e8_feb8_6659_fd93;
        self.0 = (product >> 64) as u64 ^ product as u64;
    }
}

pub type FastHash = BuildHasherDefault<IntHasher>;

/// A set of values, each with its number.
pub struct Interned<K, V> {
    numbers: HashMap<K, u32, FastHash>,
    pub values: Vec<V>,
}

impl<K: Eq + Hash, V> Interned<K, V> {
    pub fn new() -> Self {
        Self { numbers: HashMap::default(), values: Vec::new() }
    }

    /// Returns the number of the value with this key, and whether it is new.
    pub fn intern(&mut self, key: K, value: impl FnOnce() -> V) -> (u32, bool) {
        let next = u32::try_from(self.values.len()).expect("fewer than four billion parts");
        let number = *self.numbers.entry(key).or_insert(next);
        if number == next {
            self.values.push(value());
        }
        (number, number == next)
    }
}
