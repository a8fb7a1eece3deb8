//! Hashes that clients cannot predict, and that a simulation can replay.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash, RandomState};

/// SipHash with a secret of its own.
#[derive(Debug)]
pub enum KeyedHash {
    Secret(RandomState),
    Simulated(u64),
}

impl Default for KeyedHash {
    fn default() -> Self {
        match raft_env::is_simulated() {
            true => Self::Simulated(raft_env::random()),
            false => Self::Secret(RandomState::new()),
        }
    }
}

impl KeyedHash {
    pub fn hash_one(&self, value: impl Hash) -> u64 {
        match self {
            Self::Secret(secret) => secret.hash_one(value),
            Self::Simulated(seed) => {
                BuildHasherDefault::<DefaultHasher>::new().hash_one((seed, value))
            }
        }
    }
}
