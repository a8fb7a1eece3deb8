//! The only source of randomness: the jitter of election timeouts, from a seed (§5.2).

use core::time::Duration;

/// SplitMix64, by Steele, Lea and Flood (2014): small, and random enough to keep timeouts apart.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A time from `shortest` up to, not including, twice that.
    pub(crate) fn jittered_timeout(&mut self, shortest: Duration) -> Duration {
        shortest.saturating_add(self.duration_below(shortest))
    }

    /// A time below `longest`.
    pub(crate) fn duration_below(&mut self, longest: Duration) -> Duration {
        let nanos = u64::try_from(longest.as_nanos()).unwrap_or(u64::MAX).max(1);
        // The high half of a 128-bit product is uniform to within nanos / 2^64.
        Duration::from_nanos(((u128::from(self.next_u64()) * u128::from(nanos)) >> 64) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jittered_timeouts_cover_whole_range() {
        let mut random = Random::new(7);
        let shortest = Duration::from_millis(100);
        let drawn: alloc::vec::Vec<_> =
            (0..1000).map(|_| random.jittered_timeout(shortest)).collect();
        assert!(drawn.iter().all(|&time| time >= shortest && time < shortest * 2));
        assert!(drawn.iter().any(|&time| time < shortest * 11 / 10));
        assert!(drawn.iter().any(|&time| time > shortest * 19 / 10));
    }
}
