//! Polling for a state of other processes, with a time limit.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Result;

/// The time after which a test gives up, even on a busy machine.
pub(crate) const POLL_TIMEOUT: Duration = Duration::from_secs(60);

/// The deadline of a loop that polls.
pub(crate) struct Polling(Instant);

impl Polling {
    pub(crate) fn start() -> Self {
        Self(Instant::now() + POLL_TIMEOUT)
    }

    /// Pauses before the next poll, or fails with this message after the deadline.
    pub(crate) async fn sleep_or_fail(&self, failure: impl ToString) -> Result<()> {
        if Instant::now() > self.0 {
            return Err(failure.to_string().into());
        }
        sleep(Duration::from_millis(10)).await;
        Ok(())
    }
}
