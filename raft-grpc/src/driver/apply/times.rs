//! How long the state machine takes to apply entries, and to capture its state for a snapshot. The
//! driver takes a snapshot when replaying the log at a restart would take too long.
//!
//! Waits for the state machine's lock do not count, because a replay has no such waits.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The measured times, in nanoseconds.
#[derive(Debug, Default)]
pub(crate) struct ApplyTimes {
    replay: AtomicU64,
    capture: AtomicU64,
}

impl ApplyTimes {
    /// The time spent on applying entries since the last capture or restore. A restart would need
    /// that time again to replay them.
    pub(crate) fn replay(&self) -> Duration {
        Duration::from_nanos(self.replay.load(Ordering::Relaxed))
    }

    /// The time of the last capture, or zero.
    pub(crate) fn last_capture(&self) -> Duration {
        Duration::from_nanos(self.capture.load(Ordering::Relaxed))
    }

    pub(super) fn on_applied(&self, took: Duration) {
        self.replay.fetch_add(nanos(took), Ordering::Relaxed);
    }

    pub(super) fn on_captured(&self, took: Duration) {
        self.capture.store(nanos(took), Ordering::Relaxed);
        self.replay.store(0, Ordering::Relaxed);
    }

    pub(super) fn on_restored(&self) {
        self.replay.store(0, Ordering::Relaxed);
    }
}

fn nanos(time: Duration) -> u64 {
    time.as_nanos().try_into().unwrap_or(u64::MAX)
}
