//! What a node shows a simulation of the requests that have an idempotency key.

use http::{HeaderMap, HeaderValue};
use leaderboard_app_http::body::{Body, Response};
use leaderboard_app_http::headers::{IDEMPOTENCY_KEY, RAFT_INDEX};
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
}

/// Reports a request. Returns its key in a simulation, for [`report_answer`].
pub(crate) fn report_request(headers: &HeaderMap) -> Option<HeaderValue> {
    let key = raft_env::is_simulated().then(|| headers.get(IDEMPOTENCY_KEY))??;
    sim::observe(&WriteFact::Received(key.clone()));
    Some(key.clone())
}

pub(crate) fn report_answer(key: Option<HeaderValue>, response: &Response) {
    if let Some(key) = key
        && let Body::Full(body) = response.body()
        && !response.headers().contains_key(RAFT_INDEX)
        && serde_json::from_slice::<Value>(body).is_ok_and(|it| it["outcome"] == "not_applied")
    {
        sim::observe(&WriteFact::NotApplied(key));
    }
}
