//! The retry budget limits retries to a share of the recent requests. Without it, the balancer
//! would multiply the load of nodes that are slow because they are overloaded.
//!
//! A retry counts only if the attempt before it may have cost a node work. It does not count if
//! that node was unreachable or refused immediately, or if the retry follows a new leader. So the
//! budget does not hinder a failover.
//!
//! When a leader is killed, the retries of the requests that it was handling do count. By default
//! the budget is a fifth of the requests in the ten seconds of [`WINDOW`]. That is the traffic of
//! two seconds, so it covers these retries as long as a request takes less than two seconds.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;

/// The sliding window in which requests and retries count. It moves in steps of a second.
pub(crate) const WINDOW: Duration = Duration::from_secs(STEPS as u64);
const STEPS: usize = 10;

/// Retries that every window allows, however few requests it has: an idle balancer may retry, too.
const RETRIES_MIN: u64 = 100;

/// Separate budgets for reads and writes, so that a client that may only read, and makes nodes
/// fail, cannot use up the retries of writes.
#[derive(Debug)]
pub(crate) struct RetryBudgets {
    pub(crate) reads: RetryBudget,
    pub(crate) writes: RetryBudget,
}

impl RetryBudgets {
    /// Allows retries up to this percentage of the requests.
    pub(crate) fn new(percent: u32, now: Instant) -> Self {
        Self { reads: RetryBudget::new(percent, now), writes: RetryBudget::new(percent, now) }
    }

    pub(crate) fn for_request(&self, is_write: bool) -> &RetryBudget {
        if is_write { &self.writes } else { &self.reads }
    }
}

/// The budget for reads or for writes. It covers all nodes together.
#[derive(Debug)]
pub(crate) struct RetryBudget {
    percent: u32,
    window: Mutex<SlidingWindow>,
    denied: AtomicU64,
}

/// The budget at one moment.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct BudgetSnapshot {
    /// Requests of clients in the window.
    pub(crate) requests: u64,
    /// Retries in the window that counted.
    pub(crate) retries: u64,
    /// Retries that the window allows.
    pub(crate) retries_max: u64,
    /// Retries that were denied, since the start.
    pub(crate) denied: u64,
}

/// A ring of counts, with one step for each second of the window.
#[derive(Debug)]
struct SlidingWindow {
    /// When the newest step began.
    begun: Instant,
    /// The position of the newest step in `steps`.
    newest: usize,
    steps: [StepCounts; STEPS],
}

#[derive(Clone, Copy, Debug, Default)]
struct StepCounts {
    requests: u64,
    retries: u64,
}

impl RetryBudget {
    /// Allows retries up to this percentage of the requests.
    fn new(percent: u32, now: Instant) -> Self {
        let window = SlidingWindow { begun: now, newest: 0, steps: [StepCounts::default(); STEPS] };
        Self { percent, window: Mutex::new(window), denied: AtomicU64::new(0) }
    }

    /// Counts a request of a client.
    pub(crate) fn record_request(&self, now: Instant) {
        self.lock_window().advance(now).requests += 1;
    }

    /// Takes one retry from the budget; `false` if none is left.
    pub(crate) fn try_acquire_retry(&self, now: Instant) -> bool {
        let mut window = self.lock_window();
        window.advance(now);
        if window.retries() >= self.retries_max(window.requests()) {
            self.denied.fetch_add(1, Ordering::Relaxed);
            return false;
        }
        window.advance(now).retries += 1;
        true
    }

    /// Whether a retry is left. This does not take it.
    pub(crate) fn has_room(&self, now: Instant) -> bool {
        let state = self.status_report(now);
        state.retries < state.retries_max
    }

    pub(crate) fn status_report(&self, now: Instant) -> BudgetSnapshot {
        let mut window = self.lock_window();
        window.advance(now);
        let (requests, retries) = (window.requests(), window.retries());
        let denied = self.denied.load(Ordering::Relaxed);
        BudgetSnapshot { requests, retries, retries_max: self.retries_max(requests), denied }
    }

    fn retries_max(&self, requests: u64) -> u64 {
        (requests * u64::from(self.percent) / 100).max(RETRIES_MIN)
    }

    fn lock_window(&self) -> MutexGuard<'_, SlidingWindow> {
        // Only counters change under the lock, so nothing can be left half done.
        self.window.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SlidingWindow {
    /// Moves the window to `now`, clears the steps that have left it, and returns the newest step.
    fn advance(&mut self, now: Instant) -> &mut StepCounts {
        let passed = now.saturating_duration_since(self.begun).as_secs();
        for _ in 0..passed.min(STEPS as u64) {
            self.newest = (self.newest + 1) % STEPS;
            self.steps[self.newest] = StepCounts::default();
        }
        self.begun += Duration::from_secs(passed);
        &mut self.steps[self.newest]
    }

    fn requests(&self) -> u64 {
        self.steps.iter().map(|step| step.requests).sum()
    }

    fn retries(&self) -> u64 {
        self.steps.iter().map(|step| step.retries).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drain_retries(budget: &RetryBudget, now: Instant) -> u64 {
        (0..100_000).take_while(|_| budget.try_acquire_retry(now)).count() as u64
    }

    #[test]
    fn idle_budget_allows_minimum_retries_per_window() {
        let start = Instant::now();
        let budget = RetryBudget::new(20, start);
        assert_eq!(drain_retries(&budget, start), RETRIES_MIN);
        assert_eq!(drain_retries(&budget, start + WINDOW - Duration::from_millis(1)), 0);
        assert_eq!(drain_retries(&budget, start + WINDOW), RETRIES_MIN);
        assert_eq!(budget.status_report(start + WINDOW).denied, 3);
    }

    #[test]
    fn retry_budget_is_share_of_requests_in_window() {
        let start = Instant::now();
        let budget = RetryBudget::new(20, start);
        let second = |number: u64| start + Duration::from_secs(number);
        for number in 0..10 {
            (0..1000).for_each(|_| budget.record_request(second(number)));
        }
        assert_eq!(drain_retries(&budget, second(9)), 2000);
        // When seconds leave the window, so do the retries that they allowed; later retries stay in
        // it.
        assert_eq!(drain_retries(&budget, second(12)), 0);
        let now = budget.status_report(second(12));
        assert_eq!((now.requests, now.retries, now.retries_max), (7000, 2000, 1400));
        assert_eq!(drain_retries(&budget, second(19)), RETRIES_MIN);
        // A clock that seems to go back counts for the present step.
        budget.record_request(start);
        assert_eq!(budget.status_report(second(19)).requests, 1);
    }
}
