//! Random numbers.

use std::hash::{BuildHasher as _, RandomState};

/// A random number that others cannot guess: the standard library seeds its hash maps from the
/// system.
pub(crate) fn random() -> u64 {
    RandomState::new().hash_one(0)
}
