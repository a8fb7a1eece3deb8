//! Waiting with a time limit.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Result;

/// The time after which a test gives up, even on a busy machine.
pub const TEST_TIMEOUT: Duration = Duration::from_mins(1);

/// The beginning of a loop that polls.
pub struct Polling(Instant);

impl Polling {
    pub fn start() -> Self {
        Self(Instant::now())
    }

    /// Pauses before the next poll, or fails with this message after the deadline. The pauses grow,
    /// because a poll may start a process, and slow down what it waits for.
    pub async fn sleep_or_fail(&self, failure: impl ToString) -> Result<()> {
        let waited = self.0.elapsed();
        if waited > TEST_TIMEOUT {
            return Err(failure.to_string().into());
        }
        sleep((waited / 4).clamp(Duration::from_millis(10), Duration::from_millis(500))).await;
        Ok(())
    }
}

/// Waits for a condition. Panics with `what` if it does not become true in time.
pub async fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let waiting = async {
        while !condition() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    with_timeout(what, waiting).await;
}

/// Waits for a future. Panics with `what` if it takes too long.
pub async fn with_timeout<T>(what: &str, future: impl Future<Output = T>) -> T {
    match tokio::time::timeout(TEST_TIMEOUT, future).await {
        Ok(value) => value,
        Err(_) => panic!("waited too long: {what}"),
    }
}
