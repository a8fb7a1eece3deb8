//! The rate at which a server discards the bodies of refused requests. Discarding costs as much as
//! reading, so under overload it would take the time of the requests that were admitted.

use std::sync::Mutex;
use std::time::Duration;

use raft_env::sync::lock;
use tokio::time::Instant;

/// All connections together discard so many bytes in each period.
const PERIOD: Duration = Duration::from_millis(100);
const BYTES_PER_PERIOD: usize = 4 << 20;

#[derive(Debug)]
pub(super) struct DiscardRate(Mutex<(Instant, usize)>);

impl DiscardRate {
    pub(super) fn new() -> Self {
        Self(Mutex::new((Instant::now(), 0)))
    }

    /// Counts discarded bytes. Returns the time until which the connection must pause, if any.
    pub(super) fn record(&self, bytes: usize) -> Option<Instant> {
        let (now, mut guard) = (Instant::now(), lock(&self.0));
        let (end, discarded) = &mut *guard;
        if now >= *end {
            (*end, *discarded) = (now + PERIOD, 0);
        }
        *discarded += bytes;
        // Longer the more connections exceed the rate, because each reads once more when it wakes.
        let periods = u32::try_from(*discarded / BYTES_PER_PERIOD).unwrap_or(u32::MAX);
        Some(*end + PERIOD * periods.checked_sub(1)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn connections_pause_once_the_bytes_of_a_period_are_discarded() {
        let rate = DiscardRate::new();
        assert_eq!(rate.record(BYTES_PER_PERIOD - 1), None);
        assert_eq!(rate.record(1), Some(Instant::now() + PERIOD));
        tokio::time::advance(PERIOD).await;
        assert_eq!(rate.record(1), None);
    }
}
