//! A digest of the whole replicated state. Equal states have equal digests, whatever their history.
//!
//! Each record is hashed separately with XXH3 (128 bits, seed 0), and the hashes are added modulo
//! 2^128. Addition commutes and has an inverse, so a record is replaced in O(1), and the digest
//! does not depend on the order of updates or on the shape of any tree. Replicas at the same log
//! index must have equal digests. This guards against bugs and broken memory, not against forged
//! records.

use std::fmt;

use raft_state_machine::LogIndex;
use xxhash_rust::xxh3::xxh3_128;

/// The sum of the hashes of a set of records. The empty set has digest zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Digest(u128);

impl Digest {
    /// Adds a record. `bytes` must begin with its kind and be unambiguous.
    pub fn add(&mut self, bytes: &[u8]) {
        self.0 = self.0.wrapping_add(xxh3_128(bytes));
    }

    /// Removes a record that was added with the same bytes.
    pub fn remove(&mut self, bytes: &[u8]) {
        self.0 = self.0.wrapping_sub(xxh3_128(bytes));
    }

    /// Restores a digest from [`Digest::get`].
    #[must_use]
    pub const fn of(number: u128) -> Self {
        Self(number)
    }

    /// The digest as a number, for formats that store it.
    #[must_use]
    pub const fn get(self) -> u128 {
        self.0
    }

    /// The digest of both sets together.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0.wrapping_add(other.0))
    }

    /// The digest of this set without a part of it.
    pub(crate) const fn without(self, part: Self) -> Self {
        Self(self.0.wrapping_sub(part.0))
    }
}

/// The digest of the state right after an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The index of the entry; never 0.
    pub index: LogIndex,
    /// The digest of the whole replicated state.
    pub digest: Digest,
}

impl fmt::Display for Digest {
    /// 32 hexadecimal digits.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_is_independent_of_update_order() {
        let mut forwards = Digest::default();
        forwards.add(b"one");
        forwards.add(b"two");
        let mut backwards = Digest::default();
        backwards.add(b"two");
        backwards.add(b"three");
        backwards.add(b"one");
        backwards.remove(b"three");
        assert_eq!(forwards, backwards);
        backwards.remove(b"one");
        backwards.remove(b"two");
        assert_eq!(backwards, Digest::default());
    }

    #[test]
    fn digest_hash_is_stable_across_versions() {
        // Replicas of different versions compare digests: this value must never change.
        let mut digest = Digest::default();
        digest.add(b"");
        assert_eq!(digest.to_string(), "99aa06d3014798d86001c324468d497f");
    }
}
