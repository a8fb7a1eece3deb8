//! The circuit breaker of a node (outlier ejection): whether it gets requests, and how many. It
//! depends on failed requests and on answers to probes.
//!
//! | state   | what is known                                             | what it gets                                     |
//! |---------|-----------------------------------------------------------|--------------------------------------------------|
//! | in      | it answers                                                | its share, which grows slowly after a return     |
//! | resting | it answers probes, but is an outlier, or has relapsed     | what no node that is in has answered             |
//! | down    | it does not answer                                        | what no other node has answered                  |
//!
//! The first failure takes a node out, and the next answered probe brings it back. A further
//! failure soon after that, of a request or of any probe, is a relapse: the node then returns only
//! after a rest without failures, which doubles each time. So a link that fails now and then stays
//! out, and probes find that out instead of clients.

use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;

use crate::nodes::rotation::WHOLE;

/// The share of a node that has just come back.
const FIRST_SHARE: u32 = WHOLE / 10;

/// Errors in a row after which a node is taken out. A single one may be the fault of a request.
pub(crate) const CONSECUTIVE_ERRORS_MAX: u32 = 5;

/// Trouble that begins this soon after the last trouble began is a relapse. It leaves a minute after
/// the longest rest, because under a light load a request may come that late.
const RELAPSE_WITHIN: Duration = Duration::from_secs(90);

/// A node's rest doubles with each relapse, from the first value to the second.
const REST_MIN: Duration = Duration::from_secs(1);
const REST_MAX: Duration = Duration::from_secs(30);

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
    /// The node has failed the last read probe, which others have passed.
    is_outlier: bool,
    /// When the last trouble began: the first failure after the node had seemed well.
    trouble_began: Option<Instant>,
    relapses: u32,
    /// The rest counts from here.
    last_failure: Instant,
}

/// The effect of an answered probe.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum BreakerTransition {
    Unchanged,
    /// The node is in again, after it was out for this time.
    HalfOpened(Duration),
    /// The node has to rest for this time.
    StaysOpen(Duration),
}

impl CircuitBreaker {
    /// A new node counts as healthy: the first request will find out.
    pub(super) fn new(now: Instant) -> Self {
        Self {
            availability: Availability::In,
            since: now,
            last_error: None,
            ejections: 0,
            consecutive_errors: 0,
            is_half_open: false,
            is_outlier: false,
            trouble_began: None,
            relapses: 0,
            last_failure: now,
        }
    }

    /// Whether the node has returned since `begun`: an older request shows nothing about it now.
    pub(super) fn is_readmitted_since(&self, begun: Instant) -> bool {
        self.availability == Availability::In && begun < self.since
    }

    /// Records an answer without an error.
    pub(super) const fn on_request_success(&mut self) {
        (self.consecutive_errors, self.is_half_open) = (0, false);
    }

    /// Records an answer that reports an error of the node itself; returns whether there were too many.
    /// One is enough if the node has answered nothing else since its return.
    pub(super) const fn count_server_error(&mut self) -> bool {
        self.consecutive_errors = self.consecutive_errors.saturating_add(1);
        self.is_half_open || self.consecutive_errors >= CONSECUTIVE_ERRORS_MAX
    }

    /// Records a failed request; returns whether it took the node out.
    pub(super) fn on_request_failure(&mut self, now: Instant, error: &str) -> bool {
        if self.availability != Availability::In {
            // The request is older than the ejection, or came as a last resort.
            self.last_error = Some(error.to_owned());
            return false;
        }
        self.fail(now, error, Availability::Down)
    }

    /// Records a failed probe; returns whether the node was not down before.
    pub(super) fn on_probe_failure(&mut self, now: Instant, error: &str) -> bool {
        let is_news = self.fail(now, error, Availability::Down);
        self.is_outlier = false; // It may be restarting.
        is_news
    }

    /// Records a failed read probe that others have passed; returns whether it took the node out.
    pub(super) fn on_read_probe_failure(&mut self, now: Instant, error: &str) -> bool {
        if self.availability == Availability::Down {
            return false;
        }
        let is_news = self.fail(now, error, Availability::Resting);
        self.is_outlier = true;
        is_news
    }

    pub(super) const fn clear_outlier(&mut self) {
        self.is_outlier = false;
    }

    /// Ends the rest.
    pub(super) const fn forget_relapses(&mut self) {
        (self.relapses, self.trouble_began) = (0, None);
    }

    /// Records an answered probe. Only this brings a node back: an answer to a request may be the
    /// refusal of a node that is not ready. `last_error` stays, for status.
    pub(super) fn on_probe_success(&mut self, now: Instant) -> BreakerTransition {
        let left = (self.last_failure + rest_after(self.relapses)).saturating_duration_since(now);
        match self.availability {
            Availability::In => BreakerTransition::Unchanged,
            Availability::Resting if self.is_outlier || !left.is_zero() => {
                BreakerTransition::Unchanged
            }
            Availability::Down if !left.is_zero() => {
                self.availability = Availability::Resting;
                BreakerTransition::StaysOpen(left)
            }
            Availability::Resting | Availability::Down => {
                self.availability = Availability::In;
                BreakerTransition::HalfOpened(now - std::mem::replace(&mut self.since, now))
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

    /// The one rule for all failures. Returns whether the state has changed.
    fn fail(&mut self, now: Instant, error: &str, next: Availability) -> bool {
        let is_soon = self.trouble_began.is_some_and(|began| now - began < RELAPSE_WITHIN);
        if !is_soon {
            self.relapses = 0; // Also during a long outage, which needs no rest at its end.
        }
        let seemed_well = self.availability != Availability::Down && !self.is_outlier;
        if seemed_well {
            self.relapses = self.relapses.saturating_add(is_soon.into());
            self.trouble_began = Some(now);
        }
        if self.availability == Availability::In {
            self.since = now;
            self.ejections += 1;
            self.is_half_open = true;
        }
        self.last_failure = now;
        self.last_error = Some(error.to_owned());
        std::mem::replace(&mut self.availability, next) != next
    }
}

fn rest_after(relapses: u32) -> Duration {
    match relapses.checked_sub(1) {
        None => Duration::ZERO,
        Some(doublings) => (REST_MIN * 2_u32.pow(doublings.min(8))).min(REST_MAX),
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
        assert_eq!(node.on_probe_success(start), BreakerTransition::Unchanged);
        assert!(node.on_request_failure(start + SECOND, "broke"));
        assert!(!node.on_request_failure(start + SECOND, "broke too"), "it is out already");
        assert_eq!(
            node.on_probe_success(start + 3 * SECOND),
            BreakerTransition::HalfOpened(2 * SECOND)
        );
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

    type Failure = fn(&mut CircuitBreaker, Instant, &str) -> bool;

    const FAILURES: [Failure; 3] = [
        CircuitBreaker::on_request_failure,
        CircuitBreaker::on_probe_failure,
        CircuitBreaker::on_read_probe_failure,
    ];

    /// Passes all probes, once a second, and returns the seconds until the node is in.
    fn recover(node: &mut CircuitBreaker, now: &mut Instant) -> u64 {
        let start = *now;
        node.clear_outlier();
        while !matches!(node.on_probe_success(*now), BreakerTransition::HalfOpened(_)) {
            assert_eq!(node.availability, Availability::Resting);
            *now += SECOND;
        }
        (*now - start).as_secs()
    }

    #[test]
    fn rest_doubles_with_each_relapse_of_any_kind() {
        for (first, fail_again) in FAILURES.iter().enumerate() {
            let mut now = Instant::now();
            let mut node = CircuitBreaker::new(now);
            let mut rests = Vec::new();
            for fail in FAILURES.iter().cycle().skip(first).take(8) {
                assert!(fail(&mut node, now, "no answer"));
                assert!(!fail(&mut node, now, "no answer"), "it is the same trouble");
                rests.push(recover(&mut node, &mut now));
                now += 59 * SECOND;
            }
            assert_eq!(rests, [0, 1, 2, 4, 8, 16, 30, 30]);
            now += SECOND;
            fail_again(&mut node, now, "no answer");
            assert_eq!(recover(&mut node, &mut now), 0, "it was well for long");
        }
    }

    /// A node that has just begun a rest of four seconds.
    fn relapsed(now: Instant) -> CircuitBreaker {
        let mut node = CircuitBreaker::new(now);
        for _ in 0..4 {
            node.on_probe_failure(now, "no answer");
            node.on_probe_success(now);
        }
        node
    }

    #[test]
    fn rest_is_prolonged_by_failed_probe_but_not_by_old_request() {
        for (fail, rest) in FAILURES.into_iter().zip([3, 8, 8]) {
            let mut now = Instant::now();
            let mut node = relapsed(now);
            now += SECOND;
            fail(&mut node, now, "no answer");
            assert_eq!(recover(&mut node, &mut now), rest);
        }
    }

    #[test]
    fn long_outage_ends_without_rest() {
        let mut now = Instant::now();
        let mut node = relapsed(now);
        node.on_probe_failure(now, "refused");
        now += RELAPSE_WITHIN;
        node.on_probe_failure(now, "refused");
        assert_eq!(recover(&mut node, &mut now), 0);
    }

    #[test]
    fn outlier_stays_out_although_it_answers_probes() {
        let mut now = Instant::now();
        let mut node = CircuitBreaker::new(now);
        node.on_read_probe_failure(now, "late");
        now += RELAPSE_WITHIN;
        assert_eq!(node.on_probe_success(now), BreakerTransition::Unchanged);
        assert_eq!(recover(&mut node, &mut now), 0);
    }

    #[test]
    fn first_server_error_after_return_is_too_many() {
        let mut now = Instant::now();
        let mut node = relapsed(now);
        recover(&mut node, &mut now);
        assert!(node.count_server_error());
        node.on_request_success();
        assert!(!node.count_server_error());
    }
}
