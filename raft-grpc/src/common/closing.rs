//! Closing a disk with a timeout: closing may wait for a sync in progress, but not for ever.

use std::time::Duration;

use crate::common::workers::Workers;
use crate::error::Fatal;

/// The time limit for closing a log: enough for a few syncs and the queued writes.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs `close` on a worker, and abandons it after the timeout.
///
/// # Errors
/// [`Fatal::DiskStalled`] if `close` does not return in time, [`Fatal::Bug`] if it panics.
pub(crate) async fn close_with_timeout<T: Send + 'static>(
    workers: &Workers,
    close: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Fatal> {
    match tokio::time::timeout(CLOSE_TIMEOUT, workers.spawn(close)).await {
        Ok(outcome) => outcome.ok_or(Fatal::Bug),
        Err(_elapsed) => Err(Fatal::DiskHangs),
    }
}
