//! The timers of the writer. Each is a deadline, or `None` while it is not set. The writer sleeps
//! until the earliest deadline, unless work arrives.

use std::time::{Duration, Instant};

use crate::config::WalConfig;

pub(super) struct Timers {
    sync_marker_after: Duration,
    scrub_interval: Duration,
    file_check_interval: Duration,
    /// How long to wait before the next attempt to allocate on a full disk.
    pub(super) space_retry: Duration,
    /// When to write a sync marker: an empty batch that proves the batch before it durable.
    pub(super) sync_marker: Option<Instant>,
    /// When to scrub the next file, which means to read it and check it for damage.
    pub(super) scrub: Option<Instant>,
    /// When to try again to preallocate the next segment, after an attempt found the disk full.
    pub(super) preallocation_retry: Option<Instant>,
    /// When to check that no file is missing.
    pub(super) file_check: Option<Instant>,
}

impl Timers {
    /// `is_one_of_many` says that the log shares its threads with the logs of other groups.
    pub(super) fn new(config: &WalConfig, is_one_of_many: bool, now: Instant) -> Self {
        let WalConfig { sync_marker_after, scrub_interval, .. } = *config;
        let file_check_interval =
            if is_one_of_many { SHARED_FILE_CHECK_INTERVAL } else { FILE_CHECK_INTERVAL };
        let mut timers = Self {
            sync_marker_after,
            scrub_interval,
            file_check_interval,
            space_retry: SPACE_RETRY,
            sync_marker: None,
            scrub: None,
            preallocation_retry: None,
            file_check: None,
        };
        // An interval of zero turns scrubbing off.
        if !scrub_interval.is_zero() {
            timers.schedule_scrub(now);
        }
        timers
    }

    /// The earliest timer.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        [self.sync_marker, self.scrub, self.preallocation_retry, self.file_check]
            .into_iter()
            .flatten()
            .min()
    }

    pub(super) fn schedule_sync_marker(&mut self, now: Instant) {
        self.sync_marker = Some(now + self.sync_marker_after);
    }

    pub(super) fn schedule_scrub(&mut self, now: Instant) {
        self.scrub = Some(now + self.scrub_interval);
    }

    pub(super) fn schedule_missing_file_check(&mut self, now: Instant) {
        self.file_check = Some(now + self.file_check_interval);
    }

    pub(super) fn schedule_disk_full_retry(&mut self, now: Instant) {
        self.preallocation_retry = Some(now + self.space_retry);
    }

    /// Whether the log may preallocate: no retry is pending, or the retry is due.
    pub(super) fn may_preallocate(&self, now: Instant) -> bool {
        self.preallocation_retry.is_none_or(|at| at <= now)
    }
}

/// Whether the timer is due. If so, this clears it.
pub(super) fn clear_if_expired(timer: &mut Option<Instant>, now: Instant) -> bool {
    timer.take_if(|at| *at <= now).is_some()
}

const SPACE_RETRY: Duration = Duration::from_millis(500);

/// How long a missing file can go unnoticed. The current segment is checked with each batch too.
const FILE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The same for a log that is one of many.
const SHARED_FILE_CHECK_INTERVAL: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use raft_core::{Membership, NodeId};

    use super::*;

    const MILLISECOND: Duration = Duration::from_millis(1);

    fn new_timers(scrub_interval: Duration, now: Instant) -> Timers {
        let node = NodeId::new(1).unwrap();
        let config = WalConfig::new("d", "c", node, Membership::new([node]).unwrap());
        let sync_marker_after = 10 * MILLISECOND;
        Timers::new(&WalConfig { sync_marker_after, scrub_interval, ..config }, false, now)
    }

    #[test]
    fn timers_fire_once_at_deadline() {
        let now = Instant::now();
        let mut timers = new_timers(20 * MILLISECOND, now);
        assert_eq!(timers.next_deadline(), Some(now + 20 * MILLISECOND));
        timers.schedule_sync_marker(now);
        assert_eq!(timers.next_deadline(), Some(now + 10 * MILLISECOND));
        assert!(!clear_if_expired(&mut timers.sync_marker, now + 9 * MILLISECOND));
        assert!(clear_if_expired(&mut timers.sync_marker, now + 10 * MILLISECOND));
        assert!(!clear_if_expired(&mut timers.sync_marker, now + 10 * MILLISECOND));
        assert!(clear_if_expired(&mut timers.scrub, now + 21 * MILLISECOND));
        assert_eq!(timers.next_deadline(), None);
        timers.schedule_scrub(now + 21 * MILLISECOND);
        assert_eq!(timers.next_deadline(), Some(now + 41 * MILLISECOND));
    }

    #[test]
    fn preallocation_backs_off_on_full_disk() {
        let now = Instant::now();
        let mut timers = new_timers(Duration::ZERO, now);
        assert_eq!(timers.next_deadline(), None, "zero is never");
        assert!(timers.may_preallocate(now));
        timers.schedule_disk_full_retry(now);
        assert_eq!(timers.next_deadline(), Some(now + 500 * MILLISECOND));
        assert!(!timers.may_preallocate(now + 499 * MILLISECOND));
        assert!(timers.may_preallocate(now + 500 * MILLISECOND));
    }
}
