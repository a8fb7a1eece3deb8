//! The form of a cache inside a replicated state.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::OnceLock;

/// A value that each node computes from the rest of its state, such as a sorted index. It is never
/// stored, compared or cloned, and is empty after a restart. Mark its field `#[serde(skip)]`.
///
/// It is a [`OnceLock`]: fill it with `get_or_init`, also in a read. When a command changes its
/// source, update it with `get_mut`, or empty it with `take`. No result may depend on whether it is full.
///
/// ```
/// # use raft_grpc::typed::Cache;
/// #[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
/// struct Scores {
///     all: Vec<u64>,
///     #[serde(skip)]
///     best: Cache<Option<u64>>,
/// }
///
/// impl Scores {
///     fn push(&mut self, score: u64) {
///         self.all.push(score);
///         self.best.take();
///     }
///
///     fn best(&self) -> Option<u64> {
///         *self.best.get_or_init(|| self.all.iter().copied().max())
///     }
/// }
/// # let mut scores = Scores::default();
/// # assert_eq!(scores.best(), None);
/// # scores.push(7);
/// # assert_eq!(scores.best(), Some(7));
/// # assert_eq!(*scores.clone().best.get_mut_or_init(|| Some(1)), Some(1));
/// ```
#[non_exhaustive]
pub struct Cache<T>(OnceLock<T>);

impl<T> Cache<T> {
    /// The value, for a command that updates it. Calls `compute` if the cache is empty.
    pub fn get_mut_or_init(&mut self, compute: impl FnOnce() -> T) -> &mut T {
        self.0.get_or_init(compute);
        self.0.get_mut().expect("it was just filled")
    }
}

impl<T> Default for Cache<T> {
    fn default() -> Self {
        Self(OnceLock::new())
    }
}

/// The clone is empty.
impl<T> Clone for Cache<T> {
    fn clone(&self) -> Self {
        Self::default()
    }
}

/// All caches are equal.
impl<T> PartialEq for Cache<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Cache<T> {}

impl<T> fmt::Debug for Cache<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Cache")
    }
}

impl<T> Deref for Cache<T> {
    type Target = OnceLock<T>;

    fn deref(&self) -> &OnceLock<T> {
        &self.0
    }
}

impl<T> DerefMut for Cache<T> {
    fn deref_mut(&mut self) -> &mut OnceLock<T> {
        &mut self.0
    }
}
