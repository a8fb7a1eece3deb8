//! The times of the log's syncs, sampled from its counters: a writer that hangs cannot report that.

use std::time::Duration;

use raft_core::Instant as Moment;
use raft_wal::WalStats;

/// An older sync says nothing about the disk now.
const SAMPLE_LIFETIME: Duration = Duration::from_mins(1);

/// A sync that takes this long is logged while it runs.
const HANG_TIME: Duration = Duration::from_secs(3);

/// The least time between two such warnings.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
pub(super) struct SyncTimes {
    batches: u64,
    /// The newest first.
    samples: [Duration; 3],
    sampled_at: Moment,
    pending_since: Option<Moment>,
    quiet_until: Moment,
}

impl SyncTimes {
    pub(super) fn observe(&mut self, now: Moment, stats: &WalStats, is_writing: bool) {
        if stats.batches != self.batches {
            if now.since(self.sampled_at) >= SAMPLE_LIFETIME {
                self.samples = Default::default();
            }
            self.samples = [stats.last_sync, self.samples[0], self.samples[1]];
            (self.batches, self.sampled_at, self.pending_since) = (stats.batches, now, None);
        }
        self.pending_since = is_writing.then(|| self.pending_since.unwrap_or(now));
    }

    /// The median, because every disk has a slow sync at times.
    pub(super) fn recent(&self, now: Moment) -> Duration {
        let mut samples = self.samples;
        samples.sort_unstable();
        if now.since(self.sampled_at) < SAMPLE_LIFETIME { samples[1] } else { Duration::ZERO }
    }

    /// In whole seconds, so that an ordinary sync does not change the status.
    pub(super) fn pending(&self, now: Moment) -> Duration {
        Duration::from_secs(self.pending_since.map_or(0, |since| now.since(since).as_secs()))
    }

    /// Whether to log now that the disk hangs.
    pub(super) fn poll_warning(&mut self, now: Moment) -> bool {
        let is_due = self.pending(now) >= HANG_TIME && now >= self.quiet_until;
        if is_due {
            self.quiet_until = now.after(WARNING_INTERVAL);
        }
        is_due
    }
}
