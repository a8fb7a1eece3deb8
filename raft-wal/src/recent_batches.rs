//! The length of a log's recent batches, which decides how its [next segments](crate::preallocation) are made.

/// The newest batch makes up one part in so many of the mean.
const SMOOTHING: u64 = 8;

/// A batch counts as at most so many long ones. That is below [`SMOOTHING`], so that a single large
/// write among small ones does not decide for a whole segment.
const OUTLIER_FACTOR: u64 = 6;

/// An exponential moving average of the lengths of batches.
pub(crate) struct RecentBatches {
    mean_bytes: u64,
    long_bytes: u64,
}

impl RecentBatches {
    pub(crate) const fn new(long_bytes: u64) -> Self {
        Self { mean_bytes: 0, long_bytes }
    }

    pub(crate) fn record(&mut self, bytes: u64) {
        let bytes = bytes.min(self.long_bytes.saturating_mul(OUTLIER_FACTOR));
        self.mean_bytes = (self.mean_bytes * (SMOOTHING - 1) + bytes) / SMOOTHING;
    }

    /// Whether the disk's bandwidth limits the log, rather than the latency of its syncs.
    pub(crate) const fn are_long(&self) -> bool {
        self.mean_bytes >= self.long_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_batches_ignore_one_outlier_and_follow_a_change() {
        let mut recent = RecentBatches::new(128 << 10);
        let (small, large) = (512, 64 << 20);
        for (count, bytes, are_long) in [
            (1000, small, false),
            (1, large, false),
            (1, large, true),
            (1000, large, true),
            (4, small, true),
            (12, small, false),
        ] {
            (0..count).for_each(|_| recent.record(bytes));
            assert_eq!(recent.are_long(), are_long, "after {count} of {bytes} bytes");
        }
    }
}
