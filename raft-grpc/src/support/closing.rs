//! Closing a disk with a timeout: closing may wait for a sync in progress, but not for ever.

use std::time::Duration;

use tokio::sync::oneshot;

use crate::error::Fatal;

/// Log filters depend on this name.
const LOG_TARGET: &str = "raft_grpc::closing";

/// The time limit for closing a log: enough for a few syncs and the queued writes.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs `close` on its own thread, and abandons that thread after the timeout. It is not a thread
/// of the runtime, because the runtime waits for its threads when it ends, so the process might
/// never end.
///
/// # Errors
/// [`Fatal::DiskHangs`] if `close` does not return in time, [`Fatal::Bug`] if it panics.
pub(crate) async fn close_with_timeout<T: Send + 'static>(
    close: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Fatal> {
    let (done, outcome) = oneshot::channel();
    let work = move || drop(done.send(close()));
    if let Err(error) = raft_env::thread::spawn("closing", work) {
        // The failed spawn dropped `close` with what it was to close. That closes it too, but
        // returns no result.
        tracing::error!(target: LOG_TARGET, "cannot start a thread to close the disk: {error}");
    }
    match tokio::time::timeout(CLOSE_TIMEOUT, outcome).await {
        Ok(outcome) => outcome.map_err(|_| Fatal::Bug),
        Err(_elapsed) => Err(Fatal::DiskHangs),
    }
}
