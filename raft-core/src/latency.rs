//! Estimates of latency, from which a node lengthens its timeouts. Safety depends on none of them.
//!
//! A `Stopwatch` takes samples, such as the time from a heartbeat to the answers of a majority. An
//! `Estimate` follows the highest of the recent samples.

use core::time::Duration;

use crate::types::Instant;

/// Limits how far one sample raises an estimate, because a single late answer may come from a hang
/// that is already over. A low estimate can jump to this many election timeouts. From there on it
/// can at most double with each sample.
const FIRST_RISE_TIMEOUTS: u32 = 4;

/// No estimate exceeds this many election timeouts.
const ESTIMATE_TIMEOUTS_MAX: u32 = 16;

/// How much an estimate falls with one lower sample. It never falls below that sample.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Decay {
    /// By half, for timeouts that delay a failover.
    Quick,
    /// By a sixteenth, so that the estimate stays near the top of samples that vary widely.
    Slow,
}

/// A decaying maximum of samples.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct Estimate(Duration);

impl Estimate {
    /// An estimate of `latency`, or the highest allowed estimate if that is lower.
    pub(crate) fn new(latency: Duration, election_timeout: Duration) -> Self {
        Self(latency.min(election_timeout.saturating_mul(ESTIMATE_TIMEOUTS_MAX)))
    }

    pub(crate) const fn get(self) -> Duration {
        self.0
    }

    /// Moves the estimate towards `sample`. `election_timeout` is the unit of the limits on a rise.
    pub(crate) fn record(&mut self, sample: Duration, decay: Decay, election_timeout: Duration) {
        if sample <= self.0 {
            let fall_max = match decay {
                Decay::Quick => self.0 / 2,
                Decay::Slow => self.0 / 16,
            };
            self.0 = sample.max(self.0 - fall_max);
        } else {
            let doubled = self.0.saturating_mul(2);
            let raised_max = election_timeout.saturating_mul(FIRST_RISE_TIMEOUTS).max(doubled);
            *self = Self::new(sample.min(raised_max), election_timeout);
        }
    }
}

/// Measures how long a rising number takes to reach a goal, such as the commit index to reach a new
/// entry. Like TCP's measurement of round trips, it times only one goal at a time.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct Stopwatch {
    /// The goal that is being timed, and when the timing began.
    running: Option<(u64, Instant)>,
    /// The stopwatch never changes this itself. Its owner takes a sample from `stop_at`, and
    /// decides how to record it here.
    pub(crate) estimate: Estimate,
}

impl Stopwatch {
    pub(crate) const fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Begins to time `goal`, unless another goal is being timed.
    pub(crate) fn start(&mut self, goal: u64, now: Instant) {
        if self.running.is_none() {
            self.running = Some((goal, now));
        }
    }

    /// `reached` is the current value of the rising number. If it is at least the goal, this stops
    /// the stopwatch and returns the time taken. Otherwise the stopwatch keeps running.
    pub(crate) fn stop_at(&mut self, reached: u64, now: Instant) -> Option<Duration> {
        let (goal, since) = self.running?;
        if reached < goal {
            return None;
        }
        self.running = None;
        Some(now.since(since))
    }

    pub(crate) const fn cancel(&mut self) {
        self.running = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn estimate_rises_in_steps_to_its_cap_and_decays() {
        let mut estimate = Estimate::default();
        let mut record = |ms, decay| {
            estimate.record(Duration::from_millis(ms), decay, Duration::from_millis(100));
            estimate.get().as_millis()
        };
        assert_eq!([60_000; 4].map(|ms| record(ms, Decay::Quick)), [400, 800, 1600, 1600]);
        assert_eq!(record(1, Decay::Slow), 1500);
        assert_eq!([1, 700].map(|ms| record(ms, Decay::Quick)), [750, 700]);
    }

    #[test]
    fn initial_estimate_has_same_cap() {
        let estimate = Estimate::new(Duration::from_mins(1), Duration::from_millis(100));
        assert_eq!(estimate.get().as_millis(), 1600);
    }
}
