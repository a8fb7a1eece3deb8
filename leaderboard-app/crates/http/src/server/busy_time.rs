//! The metric for the queues before a server's handlers, which no other metric sees.

use std::time::Duration;

use metrics::{Counter, counter, describe_counter};
use tokio::time::Instant;

const NAME: &str = "http_intake_busy_seconds_total";

/// Counts the time for which a queue is not empty.
#[derive(Debug)]
pub(super) struct BusyTime {
    seconds: Counter,
    /// Counters have whole numbers, and this is the rest.
    fraction: Duration,
    counted_until: Instant,
}

impl BusyTime {
    pub(super) fn new(queue: &'static str) -> Self {
        describe_counter!(
            NAME,
            "Time for which new connections or new requests have waited for this process"
        );
        let seconds = counter!(NAME, "queue" => queue);
        seconds.increment(0); // So that it is there before the first overload.
        Self { seconds, fraction: Duration::ZERO, counted_until: Instant::now() }
    }

    /// The queue has been empty since the last call.
    pub(super) fn record_idle(&mut self) {
        self.counted_until = Instant::now();
    }

    /// The queue has not been empty since the last call.
    pub(super) fn record_busy(&mut self) {
        let now = Instant::now();
        let busy = self.fraction + (now - self.counted_until);
        self.seconds.increment(busy.as_secs());
        (self.fraction, self.counted_until) = (Duration::new(0, busy.subsec_nanos()), now);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn short_busy_times_add_up_without_the_idle_ones() {
        let seconds = Arc::new(AtomicU64::new(0));
        let mut time = BusyTime::new("test");
        time.seconds = Counter::from_arc(seconds.clone());
        for _ in 0..10 {
            advance(Duration::from_secs(5)).await;
            time.record_idle();
            advance(Duration::from_millis(350)).await;
            time.record_busy();
        }
        assert_eq!(seconds.load(Ordering::Relaxed), 3);
    }
}
