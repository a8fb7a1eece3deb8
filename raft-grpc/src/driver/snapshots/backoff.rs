//! Exponential backoff after a failed snapshot: each attempt may cost a copy of the whole state.

use std::ops::RangeInclusive;
use std::time::Duration;

use tokio::time::Instant;

/// The shortest pause and the longest.
pub(super) type BackoffBounds = RangeInclusive<Duration>;

/// Room can come at any moment, so these are no longer than the log's own pauses between trims.
pub(super) const AFTER_DISK: BackoffBounds = Duration::from_millis(100)..=Duration::from_secs(30);

/// A state machine that keeps failing usually needs a new release, whose start ends the pause.
pub(super) const AFTER_STATE_MACHINE: BackoffBounds =
    Duration::from_millis(100)..=Duration::from_mins(5);

/// The copy of a state on disk is large, and no write waits for it.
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

    /// The end of the pause, while it lasts.
    pub(super) fn until(&self) -> Option<Instant> {
        self.not_before.filter(|end| Instant::now() < *end)
    }
}
