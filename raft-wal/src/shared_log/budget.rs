//! The budget. **A group within its share is never trimmed or held back because of another group.**
//!
//! | the entries of the open groups exceed | a log above its share | the share is |
//! |---|---|---|
//! | the budget | may be asked to shrink, the largest first | max-min fair: what small logs leave, the large ones divide |
//! | twice the budget | is asked, and takes no commands | the same |
//! | three times the budget | the same | the budget divided by the number of groups |
//!
//! In the last row a log counts with at most two budgets, so that no single log lowers the shares of all.
//! That row bounds the sum by four budgets, however many logs cannot shrink. What a log has beyond two
//! budgets comes on top: it was opened with that, or has kept it for a peer, and is held back.
//!
//! Trimming the largest logs frees the most bytes with the fewest snapshots. The log can't drop an
//! entry by itself: only a snapshot replaces entries, and only the group can take one. Refusing
//! writes would free nothing, and each group's own threshold for snapshots doesn't bound the sum of
//! thousands.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use raft_core::LogIndex;
use raft_env::sync::lock;

use super::queue::{OpenGroup, SharedLogState};

/// A trimmed log keeps this fraction of its entries, for peers that lag a little.
const KEPT_SHARE: u64 = 8;

/// How often the budget is checked while there are writes.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The bounds of the exponential backoff after a trim that has freed nothing.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// A log that has needed no trim for so long after its pause starts the backoff anew. One that
/// still needs it is asked far sooner, even without writes.
const BACKOFF_EXPIRY: Duration = Duration::from_secs(3);

pub(super) struct Budget {
    bytes: u64,
    due: Instant,
    /// Whether the last check has held a group back, which the next one may have to release.
    holds_back: bool,
}

impl Budget {
    pub(super) const fn new(bytes: u64, now: Instant) -> Self {
        Self { bytes, due: now, holds_back: false }
    }

    /// A group has answered its request. The pause holds only while the log does not shrink.
    pub(super) fn on_trimmed(&mut self, group: &OpenGroup, now: Instant) {
        if self.holds_back {
            // Its answer has released the group, but the trim may have freed too little.
            self.due = now;
        }
        let mut trim = lock(&group.trim);
        trim.is_asked = false;
        trim.pause = (trim.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        trim.not_before = Some(now + trim.pause);
    }

    /// When the next check is needed even without writes, because a group that is held back sends none.
    pub(super) fn release_due(&self) -> Option<Instant> {
        self.holds_back.then_some(self.due)
    }

    pub(super) fn enforce(&mut self, shared: &SharedLogState, now: Instant) {
        if now < self.due {
            return;
        }
        self.due = now + CHECK_INTERVAL;
        if !self.holds_back && shared.groups().usage.by_segment.values().sum::<u64>() <= self.bytes
        {
            return;
        }
        let logs = largest_first(shared);
        let sizes = Vec::from_iter(logs.iter().map(|(bytes, _)| *bytes));
        let total: u64 = sizes.iter().sum();
        let share = share(self.bytes, &sizes);
        // Down to three quarters, so that the next write does not need the next trim.
        let mut excess = total.saturating_sub(self.bytes / 4 * 3);
        self.holds_back = total / 2 > self.bytes;
        for (bytes, group) in logs {
            let is_throttled = self.holds_back && bytes > share;
            let mut has_news = group.is_throttled.swap(is_throttled, Relaxed) != is_throttled;
            if bytes > share && (excess > 0 || is_throttled) {
                let is_asked_now = ask(&group, bytes, shared.base_index(group.id), now);
                has_news |= is_asked_now;
                // An earlier request may never succeed, so the others must not rely on all of it.
                let left = if is_asked_now { bytes / KEPT_SHARE } else { share };
                excess = excess.saturating_sub(bytes - left);
            }
            if has_news && let Some(tell) = shared.on_trim_request.get() {
                tell(group.id);
            }
        }
    }
}

/// The open groups, each with the bytes that count against the budget.
fn largest_first(shared: &SharedLogState) -> Vec<(u64, Arc<OpenGroup>)> {
    let open = shared.open_groups();
    let groups = shared.groups();
    let mut logs = Vec::with_capacity(open.len());
    for group in open {
        let bytes = groups.by_id.get(&group.id).map_or(0, |it| it.bytes);
        logs.push((bytes.saturating_sub(group.exempt_bytes.load(Relaxed)), group));
    }
    drop(groups);
    logs.sort_by_key(|(bytes, _)| Reverse(*bytes));
    logs
}

/// The size up to which a log is left alone. `sizes` has the largest first.
fn share(budget: u64, sizes: &[u64]) -> u64 {
    let counted: u64 = sizes.iter().map(|&bytes| bytes.min(budget.saturating_mul(2))).sum();
    if counted / 3 > budget {
        return budget / sizes.len() as u64;
    }
    let mut left = budget;
    for (larger, &bytes) in sizes.iter().enumerate().rev() {
        let equal_part = left / (larger as u64 + 1);
        if bytes > equal_part {
            return equal_part;
        }
        left -= bytes;
    }
    budget
}

/// Returns false if the group has a request already, or rests after one that has failed.
fn ask(group: &OpenGroup, bytes: u64, base: Option<LogIndex>, now: Instant) -> bool {
    let mut trim = lock(&group.trim);
    // Old failures must not lengthen the next pause. The leader's snapshot moves the base too.
    if trim.base != base || trim.not_before.is_some_and(|moment| now > moment + BACKOFF_EXPIRY) {
        (trim.base, trim.pause, trim.not_before) = (base, Duration::ZERO, None);
    }
    if trim.is_asked || trim.not_before.is_some_and(|moment| now < moment) {
        return false;
    }
    (trim.is_asked, trim.not_before) = (true, None);
    group.trim_to.store(bytes.div_ceil(KEPT_SHARE), Relaxed);
    true
}

#[cfg(test)]
mod tests;
