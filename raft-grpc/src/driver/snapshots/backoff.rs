//! Exponential backoff after a failed snapshot: each attempt may cost a copy of the whole state.

use std::ops::RangeInclusive;
use std::time::Duration;

use tokio::time::Instant;

/// The shortest pause and the longest.
pub(super) type BackoffBounds = RangeInclusive<Duration>;

/// After the disk had no room. Room can come at any moment, so these pauses are short. A log that
/// many groups share asks them again and again to drop entries, and pauses at least as long.
pub(super) const AFTER_DISK: BackoffBounds = Duration::from_millis(100)..=Duration::from_secs(30);

/// After an error of the state machine. If that error persists, the fix is usually a new release.
/// Long pauses do no harm then, because the restart ends them.
pub(super) const AFTER_STATE_MACHINE: BackoffBounds =
    Duration::from_millis(100)..=Duration::from_mins(5);

/// After a failed copy of an on-disk state for a peer. These pauses are long, because such a copy
/// is large, and no write waits for it.
pub(super) const AFTER_COPY_FOR_PEER: BackoffBounds =
    Duration::from_secs(5)..=Duration::from_mins(5);

#[derive(Default)]
pub(super) struct SnapshotBackoff {
    pause: Duration,
    not_before: Option<Instant>,
}

impl SnapshotBackoff {
    pub(super) fn on_failure(&mut self, pauses: &BackoffBounds) {
        self.pause = (self.pause * 2).clamp(*pauses.start(), *pauses.end());
        self.not_before = Some(Instant::now() + self.pause);
    }

    /// When the pause ends. `None` if there is no pause at the moment.
    pub(super) fn until(&self) -> Option<Instant> {
        self.not_before.filter(|end| Instant::now() < *end)
    }
}
