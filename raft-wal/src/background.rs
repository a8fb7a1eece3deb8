//! The threads of logs, and the background work of a writer: preallocating segments, and scrubbing
//! old data.

use std::io;
use std::ops::ControlFlow;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TryRecvError, sync_channel};
use std::time::Duration;

use raft_core::NodeId;
use raft_env::pool::{JobQueue, Pool};
use raft_env::sync::recv_timeout;

use crate::error::WalError;
use crate::preallocation::{PreallocatedSegment, PreallocationJob};
use crate::scrub::{ScrubJob, ScrubResult};

/// A writer waits for its sync on a thread, so this many logs can sync at once.
const SHARED_WRITERS: usize = 20;
const SHARED_PREALLOCATORS: usize = 2;

/// Thread pools for many logs: see [`Wal::open_in`](crate::Wal::open_in).
#[derive(Clone, Debug)]
pub struct WalThreads {
    pub(crate) writers: Pool,
    preallocations: Pool,
    /// One thread, so that the rate of scrubbing is that of the whole disk.
    scrubs: Pool,
    pub(crate) are_shared: bool,
}

impl WalThreads {
    /// Starts three threads. Under load there are up to 23, and one more for each log that waits
    /// for a full or hung disk.
    ///
    /// # Errors
    /// If the system starts no thread.
    pub fn start() -> io::Result<Self> {
        Ok(Self {
            writers: Pool::elastic("wal-write", SHARED_WRITERS)?,
            preallocations: Pool::fixed("wal-spare", SHARED_PREALLOCATORS)?,
            scrubs: Pool::fixed("wal-scrub", 1)?,
            are_shared: true,
        })
    }

    pub(crate) fn for_one_log(node: NodeId) -> io::Result<Self> {
        Ok(Self {
            writers: Pool::fixed(format!("wal-{node}"), 1)?,
            preallocations: Pool::fixed("wal-spare", 1)?,
            scrubs: Pool::fixed("wal-scrub", 1)?,
            are_shared: false,
        })
    }
}

/// A result of background work, for the writer.
pub(crate) enum BackgroundResult {
    /// The preallocated segment, or the reason why there is none.
    PreallocatedSegment(Result<PreallocatedSegment, WalError>),
    /// A file that was checked.
    Scrubbed(ScrubResult),
}

/// The background work of one log. It has at most one job of each kind at a time.
pub(crate) struct Background {
    preallocations: JobQueue<PreallocationJob>,
    scrubs: JobQueue<ScrubJob>,
    /// Dropping them hurries a running preallocation, and stops a running scrub.
    stop: Option<[SyncSender<()>; 2]>,
}

impl Background {
    /// `found` gets each result.
    pub(crate) fn new(
        threads: &WalThreads,
        found: impl Fn(BackgroundResult) + Clone + Send + 'static,
    ) -> Self {
        let found_preallocated = found.clone();
        let (hurry, hurried) = sync_channel::<()>(0);
        let preallocations = threads.preallocations.queue(move |job: PreallocationJob| {
            let is_awaited = || hurried.try_recv() == Err(TryRecvError::Disconnected);
            found_preallocated(BackgroundResult::PreallocatedSegment(job.run_in_steps(is_awaited)));
            ControlFlow::Continue(())
        });
        let (stop, stopped) = sync_channel::<()>(0);
        let scrubs = threads.scrubs.queue(move |job: ScrubJob| {
            if let Some(scrubbed) = job.run(|bytes| throttle_scrub(&stopped, bytes)) {
                found(BackgroundResult::Scrubbed(scrubbed));
            }
            ControlFlow::Continue(())
        });
        Self { preallocations, scrubs, stop: Some([hurry, stop]) }
    }

    pub(crate) fn start_preallocation(&self, job: PreallocationJob) {
        self.preallocations.push(job);
    }

    pub(crate) fn start_scrub(&self, job: ScrubJob) {
        self.scrubs.push(job);
    }

    /// Blocks until no job runs.
    pub(crate) fn stop(&mut self) {
        self.stop = None;
        self.preallocations.cancel();
        self.scrubs.cancel();
    }
}

/// Throttles the scrub: sleeps as long as this many bytes should take; false if it must stop.
pub(crate) fn throttle_scrub(stopped: &Receiver<()>, bytes: u64) -> bool {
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
