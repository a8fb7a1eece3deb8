//! The steps of requests with an idempotency key, as a node shows them to a simulation.

use http::{HeaderMap, HeaderValue};
use leaderboard_app_http::body::{Body, Response};
use leaderboard_app_http::headers::{IDEMPOTENCY_KEY, IDEMPOTENCY_SINCE, RAFT_INDEX, REQUEST_ID};
use raft_env::sim;
use serde_json::Value;

/// A step of a request with this key.
#[derive(Debug)]
#[non_exhaustive]
pub enum WriteFact {
    /// It has reached a node.
    Received(HeaderValue),
    /// The node has answered `not_applied`, and names no entry of the log.
    NotApplied(HeaderValue),
    /// A copy with these headers has reached a node.
    CopyReceived(HeaderMap),
    /// The node has answered that a copy with this `X-Request-Id` has had no effect.
    CopyDeclined(HeaderValue),
}

/// Reports a request. Returns its key in a simulation, for [`report_answer`].
pub(crate) fn report_request(headers: &HeaderMap) -> Option<HeaderValue> {
    let key = raft_env::is_simulated().then(|| headers.get(IDEMPOTENCY_KEY))??;
    sim::observe(&WriteFact::Received(key.clone()));
    sim::observe(&WriteFact::CopyReceived(headers.clone()));
    Some(key.clone())
}

pub(crate) fn report_answer(key: Option<HeaderValue>, response: &Response) {
    let (Some(key), Body::Full(body), headers) = (key, response.body(), response.headers()) else {
        return;
    };
    let is_not_applied = !response.status().is_success()
        && serde_json::from_slice::<Value>(body).is_ok_and(|it| it["outcome"] == "not_applied");
    if is_not_applied && !headers.contains_key(RAFT_INDEX) {
        sim::observe(&WriteFact::NotApplied(key));
    }
    if is_not_applied || headers.contains_key(IDEMPOTENCY_SINCE) {
        sim::observe(&WriteFact::CopyDeclined(headers[REQUEST_ID].clone()));
    }
}
