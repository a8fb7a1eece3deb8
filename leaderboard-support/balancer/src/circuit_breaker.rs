//! The circuit breaker of a node (outlier ejection): whether it gets requests, and how many. It
//! depends on failed requests and on answers to probes.
//!
//! | state   | what is known                                             | what it gets                                     |
//! |---------|-----------------------------------------------------------|--------------------------------------------------|
//! | in      | it answers                                                | its share, which grows slowly after a return     |
//! | resting | it answers probes, and requests failed there all the same | nothing, unless fewer than half of all are in    |
//! | down    | it does not answer                                        | what no other node has answered                  |
//!
//! The first failed request takes a node out, and the next answered probe brings it back. If
//! requests fail soon after that, the probes are wrong, and the node has to rest, longer each time.

use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;

use super::rotation::WHOLE;

/// The share of a node that has just come back.
pub(crate) const FIRST_SHARE: u32 = WHOLE / 10;

/// Errors in a row after which a node is taken out. A single one may be the fault of a request.
pub(crate) const CONSECUTIVE_ERRORS_MAX: u32 = 5;

/// A node that fails this soon after its return came back too early.
const RELAPSE_WITHIN: Duration = Duration::from_secs(10);

/// A node's rest doubles with each relapse, from the first value to the second.
const OPEN_MIN: Duration = Duration::from_secs(1);
const OPEN_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Availability {
    In,
    Resting,
    Down,
}

/// The state of one node.
#[derive(Clone, Debug)]
pub(crate) struct CircuitBreaker {
    pub(crate) availability: Availability,
    /// When the node last came in or went out.
    pub(crate) since: Instant,
    pub(crate) last_error: Option<String>,
    /// How often it was taken out.
    pub(crate) ejections: u64,
    /// Answers in a row that reported an error of the node itself.
    pub(crate) consecutive_errors: u32,
    /// The node has answered no request since it was taken out.
    pub(crate) is_half_open: bool,
    /// Returns in a row that were soon followed by a failed request.
    relapses: u32,
    /// The node does not return before this time.
    open_until: Instant,
}

/// The effect of an answered probe.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Transition {
    Unchanged,
    /// The node is in again, after it was out for this time.
    HalfOpened(Duration),
    /// The node has to rest for this time.
    StaysOpen(Duration),
}

impl CircuitBreaker {
    /// A new node counts as healthy: the first request will find out.
    pub(crate) fn new(now: Instant) -> Self {
        let (availability, since, open_until) = (Availability::In, now, now);
        Self {
            availability,
            since,
            last_error: None,
            ejections: 0,
            consecutive_errors: 0,
            is_half_open: false,
            relapses: 0,
            open_until,
        }
    }

    /// Whether the node has returned since `begun`: an older request shows nothing about it now.
    pub(crate) fn is_readmitted_since(&self, begun: Instant) -> bool {
        self.availability == Availability::In && begun < self.since
    }

    /// Records an answer without an error.
    pub(crate) const fn on_request_success(&mut self) {
        (self.consecutive_errors, self.is_half_open) = (0, false);
    }

    /// Records an answer that reports an error of the node itself; returns whether there were too many.
    pub(crate) const fn count_server_error(&mut self) -> bool {
        self.consecutive_errors = self.consecutive_errors.saturating_add(1);
        self.consecutive_errors >= CONSECUTIVE_ERRORS_MAX
    }

    /// Records a failed request; returns whether it took the node out.
    pub(crate) fn on_request_failure(&mut self, now: Instant, error: &str) -> bool {
        let has_relapsed = self.ejections > 0 && now - self.since < RELAPSE_WITHIN;
        let is_news = self.trip(now, error);
        if is_news {
            self.relapses = if has_relapsed { self.relapses + 1 } else { 0 };
            self.open_until = now + open_duration(self.relapses);
        }
        is_news
    }

    /// Records a failed probe; returns whether it took the node out. No rest is needed while probes
    /// fail.
    pub(crate) fn on_probe_failure(&mut self, now: Instant, error: &str) -> bool {
        let is_news = self.trip(now, error);
        self.availability = Availability::Down;
        self.relapses = 0;
        self.open_until = now;
        is_news
    }

    /// Records an answered probe. Only this brings a node back: an answer to a request may be the
    /// refusal of a node that is not ready. `last_error` stays, for status.
    pub(crate) fn on_probe_success(&mut self, now: Instant) -> Transition {
        let left = self.open_until.saturating_duration_since(now);
        match self.availability {
            Availability::In => Transition::Unchanged,
            Availability::Resting if !left.is_zero() => Transition::Unchanged,
            Availability::Down if !left.is_zero() => {
                self.availability = Availability::Resting;
                Transition::StaysOpen(left)
            }
            Availability::Resting | Availability::Down => {
                self.availability = Availability::In;
                Transition::HalfOpened(now - std::mem::replace(&mut self.since, now))
            }
        }
    }

    /// The node's share of the requests, if it is in. It grows for `slow_start` after a return.
    pub(crate) fn traffic_share(&self, now: Instant, slow_start: Duration) -> u32 {
        let back_for = if self.ejections == 0 {
            slow_start
        } else {
            now.saturating_duration_since(self.since)
        };
        if back_for >= slow_start {
            return WHOLE;
        }
        let grown = back_for.as_secs_f64() / slow_start.as_secs_f64() * f64::from(WHOLE);
        FIRST_SHARE.max(grown as u32)
    }

    fn trip(&mut self, now: Instant, error: &str) -> bool {
        self.last_error = Some(error.to_owned());
        let was_in = self.availability == Availability::In;
        if was_in {
            self.availability = Availability::Down;
            self.since = now;
            self.ejections += 1;
            self.is_half_open = true;
        }
        was_in
    }
}

fn open_duration(relapses: u32) -> Duration {
    match relapses.checked_sub(1) {
        None => Duration::ZERO,
        Some(doublings) => (OPEN_MIN * 2_u32.pow(doublings.min(8))).min(OPEN_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn breaker_opens_on_failure_and_half_opens_on_probe() {
        let start = Instant::now();
        let mut node = CircuitBreaker::new(start);
        assert_eq!(node.on_probe_success(start), Transition::Unchanged);
        assert!(node.on_request_failure(start + SECOND, "broke"));
        assert!(!node.on_request_failure(start + SECOND, "broke too"), "it is out already");
        assert_eq!(node.on_probe_success(start + 3 * SECOND), Transition::HalfOpened(2 * SECOND));
        assert_eq!((node.availability, node.ejections), (Availability::In, 1));
        assert!(
            node.is_readmitted_since(start + 2 * SECOND)
                && !node.is_readmitted_since(start + 4 * SECOND)
        );
        assert_eq!(node.last_error.as_deref(), Some("broke too"));
    }

    #[test]
    fn traffic_share_ramps_up_during_slow_start() {
        let start = Instant::now();
        let mut node = CircuitBreaker::new(start);
        let slow_start = 5 * SECOND;
        assert_eq!(node.traffic_share(start, slow_start), WHOLE, "nobody has said that it was out");
        node.on_probe_failure(start, "refused");
        node.on_probe_success(start);
        let shares =
            [0, 1, 2, 4, 5, 9].map(|time| node.traffic_share(start + time * SECOND, slow_start));
        assert_eq!(shares, [100, 200, 400, 800, WHOLE, WHOLE]);
        assert_eq!(node.traffic_share(start, Duration::ZERO), WHOLE);
    }

    #[test]
    fn breaker_open_duration_doubles_with_each_relapse() {
        let mut now = Instant::now();
        let mut node = CircuitBreaker::new(now);
        let mut rests = Vec::new();
        for _ in 0..8 {
            node.on_request_failure(now, "no answer");
            let change = node.on_probe_success(now);
            if let Transition::StaysOpen(rest) = change {
                assert_eq!(node.availability, Availability::Resting);
                assert_eq!(node.on_probe_success(now + rest / 2), Transition::Unchanged);
                now += rest;
                assert_eq!(node.on_probe_success(now), Transition::HalfOpened(rest));
                rests.push(rest.as_secs());
            }
        }
        assert_eq!(rests, [1, 2, 4, 8, 16, 30, 30]);
        // Failed probes are right about the node: it may return with the next one that it answers.
        node.on_request_failure(now, "no answer");
        node.on_probe_failure(now, "refused");
        assert_eq!(node.on_probe_success(now), Transition::HalfOpened(Duration::ZERO));
        // The same holds after a long time without a failure.
        now += RELAPSE_WITHIN;
        node.on_request_failure(now, "no answer");
        assert_eq!(node.on_probe_success(now), Transition::HalfOpened(Duration::ZERO));
    }
}
