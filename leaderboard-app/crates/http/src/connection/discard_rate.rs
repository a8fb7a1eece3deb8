//! The rate at which a server discards the bodies of refused requests. Discarding costs as much as
//! reading, so under overload it would take the time of the requests that were admitted.
//!
//! Beyond the rate, a connection is cut off. If it waited instead, its socket's buffers would
//! stay full, and some thousands of those use up the kernel's memory for all connections.

use std::sync::Mutex;
use std::time::Duration;

use raft_env::sync::lock;
use tokio::time::{Instant, sleep_until};

/// All connections together discard so many bytes in each period. That is enough for several of the
/// largest uploads in a row, and in the long run leaves most of the time to others, even with TLS.
const PERIOD: Duration = Duration::from_secs(4);
const BYTES_PER_PERIOD: usize = 40 << 20;

/// A client that is cut off connects again and sends its body anew. So each cut-off pauses accepting,
/// for several times as long as that attempt costs the server with TLS.
const PAUSE_PER_CUT_OFF: Duration = Duration::from_millis(4);
/// A longer pause would starve new clients.
const PAUSE_MAX: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(crate) struct DiscardRate(Mutex<State>);

#[derive(Debug)]
struct State {
    period_end: Instant,
    discarded: usize,
    pause_end: Instant,
}

impl DiscardRate {
    pub(super) fn new() -> Self {
        let now = Instant::now();
        Self(Mutex::new(State { period_end: now, discarded: 0, pause_end: now }))
    }

    /// Counts discarded bytes. If they exceed the rate, their connection must be cut off.
    pub(super) fn try_discard(&self, bytes: usize) -> bool {
        let (now, mut state) = (Instant::now(), lock(&self.0));
        if now >= state.period_end {
            (state.period_end, state.discarded) = (now + PERIOD, 0);
        }
        state.discarded += bytes;
        let is_allowed = state.discarded <= BYTES_PER_PERIOD;
        if !is_allowed {
            state.pause_end = (state.pause_end.max(now) + PAUSE_PER_CUT_OFF).min(now + PAUSE_MAX);
        }
        is_allowed
    }

    /// Leaves new connections in the kernel's backlog, for the pause that cut-offs have caused.
    pub(crate) async fn pause_accepting(&self) {
        let end = lock(&self.0).pause_end;
        if end > Instant::now() {
            sleep_until(end).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn pause(rate: &DiscardRate) -> Duration {
        let begun = Instant::now();
        rate.pause_accepting().await;
        begun.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn discarding_beyond_rate_cuts_off_and_pauses_accepting() {
        let rate = DiscardRate::new();
        assert!(rate.try_discard(BYTES_PER_PERIOD));
        assert_eq!(pause(&rate).await, Duration::ZERO);
        for (cut_offs, expected) in [(2, 2 * PAUSE_PER_CUT_OFF), (100_000, PAUSE_MAX)] {
            assert!((0..cut_offs).all(|_| !rate.try_discard(1)));
            assert_eq!(pause(&rate).await, expected);
        }

        tokio::time::advance(PERIOD).await;
        assert!(rate.try_discard(1));
        assert_eq!(pause(&rate).await, Duration::ZERO);
    }
}
