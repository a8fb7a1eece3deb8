//! Counts of rare events over all seeds of a test.

use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Debug, Default)]
pub(crate) struct Tally(AtomicU64);

impl Tally {
    pub(crate) fn add(&self, count: impl Into<u64>) {
        self.0.fetch_add(count.into(), Ordering::Relaxed);
    }

    /// Checks nothing on chosen seeds, which can miss the event without any bug.
    #[track_caller]
    pub(crate) fn assert_above(&self, bound: u64) {
        let count = self.0.load(Ordering::Relaxed);
        assert!(!test_size::has_default_seeds() || count > bound, "only {count} times");
    }
}
