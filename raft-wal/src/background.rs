//! The background threads of the writer: one preallocates segments, the other scrubs old data. They
//! pass their results to the writer.

use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TryRecvError, sync_channel};
use std::time::Duration;

use raft_env::sync::{iter, recv_timeout};
use raft_env::thread::{self, JoinHandle};

use crate::error::WalError;
use crate::scrub::{ScrubJob, Scrubbed};
use crate::spare::{Spare, SpareJob};

/// A result of a background thread, for the writer.
pub(crate) enum BackgroundResult {
    /// The preallocated segment, or the reason why there is none.
    Spare(Result<Spare, WalError>),
    /// A file that was checked.
    Scrubbed(Scrubbed),
}

/// The two threads. Each has at most one job at a time.
pub(crate) struct BackgroundThreads {
    spares: Option<SyncSender<SpareJob>>,
    scrubs: Option<SyncSender<ScrubJob>>,
    /// Dropping them hurries a running preallocation, and stops a running scrub.
    stop: Option<[SyncSender<()>; 2]>,
    threads: Vec<JoinHandle<()>>,
}

impl BackgroundThreads {
    /// Starts the threads, which call `found` with each result.
    pub(crate) fn start(
        found: impl Fn(BackgroundResult) + Clone + Send + 'static,
    ) -> io::Result<Self> {
        let (spares, orders) = sync_channel::<SpareJob>(1);
        let found_spare = found.clone();
        let (hurry, hurried) = sync_channel::<()>(0);
        let prepare = move || {
            let is_awaited = || hurried.try_recv() == Err(TryRecvError::Disconnected);
            for job in iter(&orders) {
                found_spare(BackgroundResult::Spare(job.run_in_steps(is_awaited)));
            }
        };
        let (scrubs, orders) = sync_channel::<ScrubJob>(1);
        let (stop, stopped) = sync_channel::<()>(0);
        let scrub = move || {
            for job in iter(&orders) {
                let pace = |bytes| throttle_scrub(&stopped, bytes);
                if let Some(scrubbed) = job.run(pace) {
                    found(BackgroundResult::Scrubbed(scrubbed));
                }
            }
        };
        let threads =
            vec![thread::spawn("wal-spare", prepare)?, thread::spawn("wal-scrub", scrub)?];
        Ok(Self { spares: Some(spares), scrubs: Some(scrubs), stop: Some([hurry, stop]), threads })
    }

    /// Starts to preallocate a segment.
    pub(crate) fn start_preallocation(&self, job: SpareJob) {
        if let Some(spares) = &self.spares {
            // The log has only one such job at a time, so the channel has room.
            drop(spares.try_send(job));
        }
    }

    /// Starts to scrub a file; false if the previous scrub is still running.
    pub(crate) fn start_scrub(&self, job: ScrubJob) -> bool {
        self.scrubs.as_ref().is_some_and(|scrubs| scrubs.try_send(job).is_ok())
    }

    pub(crate) fn stop(&mut self) {
        self.spares = None;
        self.scrubs = None;
        self.stop = None;
        for thread in self.threads.drain(..) {
            // The thread panics only because of a bug, and its message is already printed. The log
            // does not depend on it.
            drop(thread.join());
        }
    }
}

/// Throttles the scrub: sleeps as long as this many bytes should take; false if it must stop.
fn throttle_scrub(stopped: &Receiver<()>, bytes: u64) -> bool {
    recv_timeout(stopped, scrub_delay(bytes)) == Err(RecvTimeoutError::Timeout)
}

fn scrub_delay(bytes: u64) -> Duration {
    Duration::from_nanos(bytes.saturating_mul(1_000_000_000) / SCRUB_BYTES_PER_SECOND)
}

/// Slow enough not to disturb the log: a segment of 16 MiB takes two seconds.
const SCRUB_BYTES_PER_SECOND: u64 = 8 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scrub_is_throttled_and_stops_on_request() {
        assert_eq!(scrub_delay(8 << 20), Duration::from_secs(1));
        assert_eq!(scrub_delay(16 << 20), Duration::from_secs(2));
        assert_eq!(scrub_delay(1 << 20), Duration::from_millis(125));
        let (stop, stopped) = sync_channel(0);
        assert!(throttle_scrub(&stopped, 1));
        drop(stop);
        // Otherwise it would wait for years.
        assert!(!throttle_scrub(&stopped, 1 << 50));
    }
}
