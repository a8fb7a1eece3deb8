//! Bursts: many callers send one request each, and none waits for another.

use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use http::Method;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::History;
use super::connection::Connection;
use super::manual::broken_rule;
use super::tally::submit_in_burst;

/// The time within which the requests of a burst begin.
const SPREAD_MS: u64 = 20;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Burst {
    pub(crate) reads: u64,
    /// They are points of the tally.
    pub(crate) writes: u64,
}

impl History {
    /// Returns when all callers have got an answer, or have given up.
    pub(crate) async fn send_burst(&self, endpoint: &str, burst: Burst, seed: u64) {
        let (mut rng, mut callers) = (Rng::with_seed(seed), JoinSet::new());
        for number in 1..=burst.reads + burst.writes {
            let (history, endpoint, mut rng) = (self.clone(), endpoint.to_owned(), rng.fork());
            callers.spawn_local(async move {
                sleep(Duration::from_millis(rng.u64(..SPREAD_MS))).await;
                match number <= burst.reads {
                    true => history.read_in_burst(&endpoint, number, rng).await,
                    false => submit_in_burst(&history, endpoint, rng).await,
                }
            });
        }
        callers.join_all().await;
    }

    /// Each read asks for another rank, so that a balancer cannot coalesce them.
    async fn read_in_burst(&self, endpoint: &str, rank: u64, mut rng: Rng) {
        let path = format!("/v1/boards/default/ranks?from={rank}&to={rank}");
        let mut request = (self.request("GET", endpoint, &path, None))
            .header("x-request-id", format!("{}burst{}", self.prefix, self.tick()))
            .header("request-timeout", ["800ms", "4s"][rng.usize(..2)]);
        if rng.u8(..3) == 0 {
            request = request.header("consistency", "stale");
            if rng.bool() {
                request = request.header("raft-min-index", self.highest() + rng.u64(..2) * 1000);
            }
        }
        let request = request.body(Bytes::new().into()).expect("the path needs no escaping");
        let headers = request.headers().clone();
        // Some callers leave while their requests wait or run.
        let client_timeout =
            Duration::from_millis(if rng.u8(..4) == 0 { rng.u64(..2000) } else { 5000 });
        let Ok(response) = Connection::for_endpoint(endpoint).send(request, client_timeout).await
        else {
            return;
        };
        self.increment_stat("burst_read");
        let body = serde_json::from_slice(response.body()).unwrap_or_default();
        if let Some(rule) = broken_rule((&Method::GET, &headers), &response, &body) {
            self.fail(format!("manual: {rule}, but {path} with {headers:?} gets {response:?}"));
        }
    }

    /// A balancer's `/lb/status`, if it answers.
    pub(crate) async fn balancer_status(&self, endpoint: &str) -> Option<Value> {
        let request = self.request("GET", endpoint, "/lb/status", None);
        let request = request.body(Bytes::new().into()).expect("the path needs no escaping");
        let answer = Connection::for_endpoint(endpoint).send(request, Duration::from_secs(1)).await;
        serde_json::from_slice(answer.ok().filter(|it| it.status().is_success())?.body()).ok()
    }
}
