//! The snapshot threads pause, to leave the disk, the CPU and the network to the clients' requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use raft_env::thread;
use tokio::time::Instant;

use crate::common::traffic::{Traffic, TrafficWatch};

/// How long a thread writes a snapshot before it pauses.
const WORK_AT_ONCE: Duration = Duration::from_millis(2);

/// The longest pause. A stretch of work that took longer was stalled rather than busy. An equally
/// long pause would only delay the snapshot, which the log may need in order to shrink.
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Gives requests half of the time while a snapshot is written, but only if there are any.
pub(super) struct WritePacer {
    traffic: TrafficWatch,
    /// When the current stretch of work began.
    worked_since: Instant,
}

impl WritePacer {
    pub(super) fn new(traffic: &Traffic) -> Self {
        Self { traffic: traffic.watch(), worked_since: Instant::now() }
    }

    /// Call this after each write. At the end of a stretch of work, it pauses for as long as the
    /// stretch took, if a request has arrived since the previous stretch.
    pub(super) fn throttle(&mut self, cancelled: &AtomicBool) {
        let worked = self.worked_since.elapsed();
        if worked < WORK_AT_ONCE {
            return;
        }
        if self.traffic.has_new_requests() {
            cancellable_sleep(cancelled, worked.min(PAUSE_MAX));
        }
        self.worked_since = Instant::now();
    }
}

/// Limits the rate of reading snapshots for other nodes, so that disk and network stay usable.
pub(super) struct ChunkRateLimit {
    bytes_per_second_max: u64,
    /// The time at which the chunks so far would be done at the maximum rate.
    free_at: Instant,
    cancelled: Arc<AtomicBool>,
}

impl ChunkRateLimit {
    pub(super) fn new(bytes_per_second_max: u64, cancelled: Arc<AtomicBool>) -> Self {
        Self { bytes_per_second_max, free_at: Instant::now(), cancelled }
    }

    /// Waits until the earlier chunks are within the rate. These `bytes` delay only the next chunk.
    pub(super) fn throttle(&mut self, bytes: u64) {
        let now = Instant::now();
        let wait = self.free_at.saturating_duration_since(now);
        let takes = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second_max as f64);
        self.free_at = self.free_at.max(now) + takes;
        cancellable_sleep(&self.cancelled, wait);
    }
}

/// Sleeps for `time`, but wakes up soon after `cancelled` is set.
pub(super) fn cancellable_sleep(cancelled: &AtomicBool, time: Duration) {
    const STEP: Duration = Duration::from_millis(20);
    let until = Instant::now() + time;
    while !cancelled.load(Ordering::Relaxed)
        && let left = until.saturating_duration_since(Instant::now())
        && !left.is_zero()
    {
        thread::sleep(left.min(STEP));
    }
}
