//! The health of a node: a pure table from each observation to the verdict. Nothing else changes it.
//!
//! | observation    | the node                                  | connections that go | waiting requests |
//! |----------------|-------------------------------------------|---------------------|------------------|
//! | `Ready`        | is in, after its rest                     | all, if it has a leader again | stay   |
//! | `NotReady`     | is down                                   | all                 | stay             |
//! | `Silent`       | is down                                   | all                 | leave            |
//! | `KeptUp`       | may return                                |                     | stay             |
//! | `RefusedRead`  | rests                                     |                     | stay             |
//! | `Late`         | rests                                     | the mux             | may leave        |
//! | `Answered`     | gets more than one request at a time      |                     | stay             |
//! | `ServerError`  | has `Failed`, after several in a row      |                     | stay             |
//! | `Failed`       | is down, unless it has returned meanwhile | all, once           | stay             |
//! | `Deposed`      | has no leader                             |                     | stay             |
//! | `MostAreOut`   | needs no rest                             |                     | stay             |
//!
//! [`circuit_breaker`] has the lengths of the rests, and the slow start.

pub(crate) mod circuit_breaker;
#[cfg(test)]
mod tests;

use std::mem::replace;
use std::time::Duration;

use tokio::time::Instant;

use self::circuit_breaker::{BreakerTransition, CircuitBreaker};

pub(crate) const LATE: &str = "it answers much later than the other nodes";
const REFUSING: &str = "it fails /readyz, which the other nodes pass";

/// The evidence of one probe or request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Observation {
    /// The node has passed a probe.
    Ready { has_leader: bool },
    /// It answers, but should get no new requests, for example because it stops.
    NotReady(String),
    /// No node of the cluster has answered a probe.
    Silent(String),
    /// A comparison with the other nodes has shown nothing against it.
    KeptUp,
    /// It has refused a read probe that most nodes have passed. It may be stopping.
    RefusedRead,
    /// It is much later with such a probe.
    Late,
    /// It has answered a request as it should.
    Answered,
    /// Its answer to a request reports an error of its own.
    ServerError { begun: Instant, error: String },
    /// A request got no connection, or no answer.
    Failed { begun: Instant, error: String },
    /// Another node has replaced it as the leader, which it may not know yet.
    Deposed,
    /// The trouble is the whole cluster's, or the balancer's own.
    MostAreOut,
}

/// The effects of an observation.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct HealthVerdict {
    pub(crate) change: Option<HealthChange>,
    /// Later requests get new connections in place of these.
    pub(crate) drops: Option<Connections>,
    /// Tells the requests that wait at the node.
    pub(crate) alarm: Option<HealthAlarm>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum HealthChange {
    Down(String),
    Outlier(&'static str),
    Rests(Duration),
    Returned { down_for: Duration },
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Connections {
    Mux,
    All,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum HealthAlarm {
    /// The node will not finish its requests.
    Silent,
    /// Other nodes would answer sooner.
    Overtaken,
}

#[derive(Debug)]
pub(crate) struct Health {
    breaker: CircuitBreaker,
    has_no_leader: bool,
    is_silent: bool,
    /// When all connections were last dropped.
    dropped_at: Instant,
}

impl Health {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            breaker: CircuitBreaker::new(now),
            has_no_leader: false,
            is_silent: false,
            dropped_at: now,
        }
    }

    pub(crate) const fn breaker(&self) -> &CircuitBreaker {
        &self.breaker
    }

    pub(crate) const fn has_no_leader(&self) -> bool {
        self.has_no_leader
    }

    /// The table.
    pub(crate) fn observe(&mut self, now: Instant, observation: Observation) -> HealthVerdict {
        let mut verdict = HealthVerdict::default();
        match observation {
            Observation::Ready { has_leader } => verdict = self.on_ready(now, has_leader),
            Observation::NotReady(error) => {
                self.is_silent = false;
                verdict = down(self.breaker.on_probe_failure(now, &error), error);
            }
            Observation::Silent(error) => {
                verdict = down(self.breaker.on_probe_failure(now, &error), error);
                // Only once: later requests come as a last resort, and have nowhere else to go.
                if !replace(&mut self.is_silent, true) {
                    verdict.alarm = Some(HealthAlarm::Silent);
                }
            }
            Observation::KeptUp => self.breaker.clear_outlier(),
            Observation::RefusedRead => verdict.change = self.on_outlier(now, REFUSING),
            Observation::Late => {
                verdict.change = self.on_outlier(now, LATE);
                verdict.drops = Some(Connections::Mux);
                verdict.alarm = Some(HealthAlarm::Overtaken);
            }
            Observation::Answered => self.breaker.on_request_success(),
            Observation::ServerError { begun, error } => {
                if self.breaker.count_server_error() {
                    verdict = self.on_failed(now, begun, error);
                }
            }
            Observation::Failed { begun, error } => verdict = self.on_failed(now, begun, error),
            Observation::Deposed => self.has_no_leader = true,
            Observation::MostAreOut => self.breaker.forget_relapses(),
        }
        if verdict.drops == Some(Connections::All) {
            self.dropped_at = now;
        }
        verdict
    }

    fn on_ready(&mut self, now: Instant, has_leader: bool) -> HealthVerdict {
        self.is_silent = false;
        let had_no_leader = replace(&mut self.has_no_leader, !has_leader);
        let change = match self.breaker.on_probe_success(now) {
            BreakerTransition::Unchanged => None,
            BreakerTransition::HalfOpened(down_for) => Some(HealthChange::Returned { down_for }),
            BreakerTransition::StaysOpen(rest) => Some(HealthChange::Rests(rest)),
        };
        // The name may have moved from a replaced machine, to which connections still lead.
        let drops = (had_no_leader && has_leader).then_some(Connections::All);
        HealthVerdict { change, drops, alarm: None }
    }

    fn on_outlier(&mut self, now: Instant, error: &'static str) -> Option<HealthChange> {
        self.breaker.on_read_probe_failure(now, error).then_some(HealthChange::Outlier(error))
    }

    fn on_failed(&mut self, now: Instant, begun: Instant, error: String) -> HealthVerdict {
        self.breaker.consecutive_errors = 0;
        if self.breaker.is_readmitted_since(begun) {
            return HealthVerdict::default(); // The node has returned since then, on new connections.
        }
        let is_news = self.breaker.on_request_failure(now, &error);
        if !is_news && begun < self.dropped_at {
            return HealthVerdict::default(); // Or each request on a dead mux would cost a new connection.
        }
        down(is_news, error)
    }
}

/// A connection can be dead while new ones work, and TCP takes long to notice. One through a proxy
/// can lead to another server by now.
fn down(is_news: bool, error: String) -> HealthVerdict {
    let change = is_news.then_some(HealthChange::Down(error));
    HealthVerdict { change, drops: Some(Connections::All), alarm: None }
}
