//! **A moment that could be restored stays so until its retention has really passed.**
//!
//! So each moment gets a promise when it is stored, on the archive's own clock. No wall clock moves
//! that clock, and only `--expire-now` shortens a promise.

use std::time::{Duration, UNIX_EPOCH};

use leaderboard_app_ops::duration::format_duration;
use leaderboard_app_state::text::format_timestamp;

use super::manifest::{Base, Manifest, Retention};

const KEEP_DEFAULT: Duration = Duration::from_hours(7 * 24);

/// A longer step of the monotonic clock was not seen to pass, and may be a jump too.
const STEP_MAX: Duration = Duration::from_mins(1);

/// How late a deletion may be, beyond the time between two bases.
const DELAY_MAX_MS: u64 = 30_000;

pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn format_millis(time: u64) -> String {
    format_duration(Duration::from_millis(time))
}

impl Manifest {
    /// Takes the `--keep` of a start. A longer one extends the promises, and a shorter one waits for them.
    pub(super) fn set_keep(&mut self, keep: Option<Duration>) {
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

    /// Release 0.1.2 recorded no retention. If it has kept a base that `keep_ms` would have expired, it
    /// had a longer one, and all that it has kept counts as promised.
    fn infer_retention(&mut self, keep_ms: u64) {
        let Self { bases, spans, .. } = self;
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

    /// Lets time pass, and promises to keep the present.
    pub(super) fn advance_clock(&mut self, elapsed: Duration) {
        let Retention { keep_ms, clock_ms, until_ms } = &mut self.retention;
        *clock_ms = clock_ms.saturating_add(millis(elapsed.min(STEP_MAX)));
        *until_ms = clock_ms.saturating_add(*keep_ms).max(*until_ms);
    }

    /// Cuts all promises down to the retention, by the ages that this time gives.
    pub(super) fn expire_now(&mut self, now_ms: u64) {
        let Retention { keep_ms, clock_ms, .. } = self.retention;
        let until = |age_ms| clock_ms.saturating_add(keep_ms.saturating_sub(age_ms));
        for base in &mut self.bases {
            base.until_ms = base.until_ms.min(until(now_ms.saturating_sub(base.taken_ms)));
        }
        for due in self.leftovers.values_mut() {
            *due = until(0).min(*due);
        }
        self.retention.until_ms = until(0);
    }

    /// The bases before which no moment is promised any more, without the oldest.
    pub(super) fn bases_past_promise(&self) -> impl Iterator<Item = &Base> {
        self.bases.iter().skip(1).take_while(|it| it.until_ms <= self.retention.clock_ms)
    }

    /// Whether the moments before this base were due, as far as an outdated manifest can tell.
    pub(super) fn may_have_expired_before(&self, base: &Base) -> bool {
        let now_ms = millis(raft_env::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default());
        let Retention { keep_ms, clock_ms, .. } = self.retention;
        base.until_ms <= clock_ms || now_ms.saturating_sub(base.taken_ms) >= keep_ms
    }

    /// Whether a file has outlived its promise by the wall clock, as after a long stop, or cannot be deleted.
    pub(super) fn is_expiry_overdue(&self, now_ms: u64, base_interval: Duration) -> bool {
        let is_late = |base: &Base| {
            let promised = base.until_ms.saturating_sub(base.added_ms).max(self.retention.keep_ms);
            let late = now_ms.saturating_sub(base.taken_ms).saturating_sub(promised);
            late > millis(base_interval).saturating_add(DELAY_MAX_MS)
        };
        let is_stuck = |due: &u64| self.retention.clock_ms.saturating_sub(*due) > DELAY_MAX_MS;
        self.bases.get(1).is_some_and(is_late) || self.leftovers.values().any(is_stuck)
    }

    pub(super) fn describe_keep(&self) -> String {
        format_millis(self.retention.keep_ms)
    }

    /// What will go and when, while the archive has promised more than its retention.
    pub(super) fn describe_shortening(&self) -> Option<String> {
        let Retention { keep_ms, clock_ms, until_ms } = self.retention;
        let left = |until_ms: u64| until_ms.saturating_sub(clock_ms);
        if left(until_ms) <= keep_ms {
            return None;
        }
        let oldest = self.bases.first()?;
        Some(format!(
            "--keep is {keep}, which is shorter than before. Nothing is deleted early: the oldest \
             moments, from {}, go in {}, and in {} only the last {keep} are left. If that is a \
             mistake, start again with the right --keep (six months are 6mo). To delete at once, \
             add --expire-now",
            format_timestamp(oldest.taken_ms),
            format_millis(left(self.bases.get(1).map_or(until_ms, |it| it.until_ms))),
            format_millis(left(until_ms)),
            keep = self.describe_keep(),
        ))
    }
}
