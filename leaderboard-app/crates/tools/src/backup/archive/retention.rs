//! **A moment that could be restored stays so until its retention has really passed.**
//!
//! A *moment* is a past state of the cluster, and the *retention* (`--keep`, `keep_ms`) says how
//! long the archive keeps it. A wrong wall clock or a mistyped `--keep` must not delete moments
//! early. So:
//!
//! - The archive has its own clock (`clock_ms`). It advances only while a backup runs, by the
//!   machine's monotonic time.
//! - When a moment is stored, it gets a *promise*: the time on that clock until which it is kept
//!   (`until_ms`). Only `--expire-now` shortens a promise.
//!
//! Moments are deleted up to a *base*, a full backup. So each base carries the promise for all
//! moments before it, and `Retention::until_ms` is the promise for the latest moment. A base's
//! `added_ms` is on the archive's clock too, but its `taken_ms` is a wall time.

use std::time::{Duration, UNIX_EPOCH};

use leaderboard_app_ops::duration::format_duration;
use leaderboard_app_state::text::format_timestamp;

use super::manifest::{Base, Manifest, Retention};

const KEEP_DEFAULT: Duration = Duration::from_hours(7 * 24);

/// The most that the archive's clock advances in one step. A longer step of the monotonic clock may
/// be a jump, because the backup has not seen that time pass.
const STEP_MAX: Duration = Duration::from_mins(1);

/// How late a deletion may be before it is reported. The deletion of a base may be later still, by
/// the time between two bases.
const DELAY_MAX_MS: u64 = 30_000;

pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn format_millis(time: u64) -> String {
    format_duration(Duration::from_millis(time))
}

impl Manifest {
    /// Applies the `--keep` with which the backup was started, if any. A longer retention extends
    /// the existing promises. A shorter one leaves them as they are.
    pub(super) fn set_keep(&mut self, keep: Option<Duration>) {
        // 0 means that no retention is recorded: the archive is new, or from release 0.1.2.
        if self.retention.keep_ms == 0 {
            self.infer_retention(millis(keep.unwrap_or(KEEP_DEFAULT)));
        }
        let keep_ms = keep.map_or(self.retention.keep_ms, millis);
        if keep_ms > self.retention.keep_ms {
            for base in &mut self.bases {
                base.until_ms = base.until_ms.max(base.added_ms.saturating_add(keep_ms));
            }
        }
        self.retention.keep_ms = keep_ms;
    }

    /// Sets up the clock and the promises of an archive that has recorded none.
    ///
    /// Usually the retention is `keep_ms`. But if the second base is older than `keep_ms`, that
    /// retention would have deleted the first base. Release 0.1.2 must then have run with a longer
    /// one, and the age of the oldest base counts as the retention.
    fn infer_retention(&mut self, keep_ms: u64) {
        let Self { bases, spans, .. } = self;
        // The archive's clock starts at the latest wall time that the archive knows.
        let taken = bases.iter().map(|it| it.taken_ms);
        let clock_ms = taken.chain(spans.last().map(|it| it.complete_at_ms)).max().unwrap_or(0);
        let age = |base: &Base| clock_ms - base.taken_ms;
        let keep_ms = match &bases[..] {
            [first, second, ..] if age(second) > keep_ms => age(first).max(age(second)),
            _ => keep_ms,
        };
        let until_ms = if bases.is_empty() { 0 } else { clock_ms.saturating_add(keep_ms) };
        for base in bases {
            base.added_ms = base.taken_ms;
            base.until_ms = base.taken_ms.saturating_add(keep_ms);
        }
        self.retention = Retention { keep_ms, clock_ms, until_ms };
    }

    /// Advances the archive's clock, and promises to keep the latest moment for a whole retention.
    pub(super) fn advance_clock(&mut self, elapsed: Duration) {
        let Retention { keep_ms, clock_ms, until_ms } = &mut self.retention;
        *clock_ms = clock_ms.saturating_add(millis(elapsed.min(STEP_MAX)));
        *until_ms = clock_ms.saturating_add(*keep_ms).max(*until_ms);
    }

    /// `--expire-now`: shortens each promise to what is left of the retention, by the age that the
    /// base has at the wall time `now_ms`. Files that wait for their deletion (`leftovers`), and
    /// the latest moment, stay for at most one more retention.
    pub(super) fn expire_now(&mut self, now_ms: u64) {
        let Retention { keep_ms, clock_ms, .. } = self.retention;
        for base in &mut self.bases {
            let age_ms = now_ms.saturating_sub(base.taken_ms);
            let left_ms = keep_ms.saturating_sub(age_ms);
            base.until_ms = base.until_ms.min(clock_ms.saturating_add(left_ms));
        }
        let after_one_retention = clock_ms.saturating_add(keep_ms);
        for due in self.leftovers.values_mut() {
            *due = after_one_retention.min(*due);
        }
        self.retention.until_ms = after_one_retention;
    }

    /// The bases that could become the oldest one, because all promises for the moments before them
    /// have run out. The base that is the oldest already is left out.
    pub(super) fn bases_past_promise(&self) -> impl Iterator<Item = &Base> {
        self.bases.iter().skip(1).take_while(|it| it.until_ms <= self.retention.clock_ms)
    }

    /// Whether the writer may have deleted the moments before this base. If the writer could not
    /// save the manifest, the clock in it is behind. So the base's age by the wall clock counts
    /// too.
    pub(super) fn may_have_expired_before(&self, base: &Base) -> bool {
        let now_ms = millis(raft_env::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default());
        let Retention { keep_ms, clock_ms, .. } = self.retention;
        base.until_ms <= clock_ms || now_ms.saturating_sub(base.taken_ms) >= keep_ms
    }

    /// Whether files should have been deleted by now, at the wall time `now_ms`. Either the oldest
    /// moments have outlived their promise by the wall clock, as after a long stop of the backup.
    /// Or a file that is due cannot be deleted.
    pub(super) fn is_expiry_overdue(&self, now_ms: u64, base_interval: Duration) -> bool {
        let is_late = |base: &Base| {
            let promised = base.until_ms.saturating_sub(base.added_ms).max(self.retention.keep_ms);
            let late = now_ms.saturating_sub(base.taken_ms).saturating_sub(promised);
            late > millis(base_interval).saturating_add(DELAY_MAX_MS)
        };
        let is_stuck = |due: &u64| self.retention.clock_ms.saturating_sub(*due) > DELAY_MAX_MS;
        // The second base carries the promise for the oldest moments.
        self.bases.get(1).is_some_and(is_late) || self.leftovers.values().any(is_stuck)
    }

    pub(super) fn describe_keep(&self) -> String {
        format_millis(self.retention.keep_ms)
    }

    /// A warning that says what will be deleted and when, if `--keep` was shortened and the
    /// earlier, longer promises still hold.
    pub(super) fn describe_shortening(&self) -> Option<String> {
        let Retention { keep_ms, clock_ms, until_ms } = self.retention;
        let left = |until_ms: u64| until_ms.saturating_sub(clock_ms);
        if left(until_ms) <= keep_ms {
            return None;
        }
        let oldest = self.bases.first()?;
        let oldest_until_ms = self.bases.get(1).map_or(until_ms, |second| second.until_ms);
        Some(format!(
            "--keep is {keep}, which is shorter than before. Nothing is deleted early: the oldest \
             moments, from {}, go in {}, and in {} only the last {keep} are left. If that is a \
             mistake, start again with the right --keep (six months are 6mo). To delete at once, \
             add --expire-now",
            format_timestamp(oldest.taken_ms),
            format_millis(left(oldest_until_ms)),
            format_millis(left(until_ms)),
            keep = self.describe_keep(),
        ))
    }
}
