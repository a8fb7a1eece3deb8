//! Tells the answers of the service from those of a *stranger*: any other server at a node's address.
//!
//! An answer counts only if a node has named itself in it, or if it is a refusal in the service's
//! own format. Nodes of all releases send `Raft-Node`, and balancers pass it on. Only refusals lack
//! it: those of a balancer, and those of a request that a node could not read. `X-Request-Id` proves
//! nothing, because balancers of earlier releases add it to a stranger's answer too.

use http::header::CONTENT_TYPE;
use http::{HeaderMap, Method, StatusCode};
use http_body_util::{BodyExt as _, Collected, Limited};
use serde::Deserialize;

use crate::body::{Body, Response};
use crate::headers::{RAFT_NODE, REQUEST_ID};
use crate::problem::{Outcome, Retry};

/// Maximum bytes of a refusal. A longer one is not from a node.
pub const REFUSAL_BYTES_MAX: usize = 64 << 10;

/// The words by which a [`Stranger`] is found in a list of errors.
pub const STRANGER_SIGN: &str = "lacks the header Raft-Node";

/// An answer that comes from neither a node nor a balancer. It says nothing about the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the answer {status} {STRANGER_SIGN}, so it counts as from a proxy or another server, not a leaderboard node"
)]
pub struct Stranger {
    pub status: StatusCode,
}

/// The members that every refusal of the service has, and that decide what to do next.
#[derive(Debug, Deserialize)]
pub struct RetryAdvice {
    pub code: String,
    pub outcome: Outcome,
    pub retry: Retry,
}

/// Checks the answer to a request with this method. Its body can still be read afterwards.
///
/// # Errors
/// If it is a stranger's.
pub async fn check(answer: &mut Response, method: &Method) -> Result<(), Stranger> {
    // Boxed, so that the future stays small for the usual answer.
    if answer.headers().contains_key(RAFT_NODE) || Box::pin(is_own_refusal(answer, method)).await {
        return Ok(());
    }
    Err(Stranger { status: answer.status() })
}

async fn is_own_refusal(answer: &mut Response, method: &Method) -> bool {
    let is_error = answer.status().is_client_error() || answer.status().is_server_error();
    if !is_error || !is_problem_json(answer.headers()) {
        return false;
    }
    if method == Method::HEAD {
        return answer.headers().contains_key(REQUEST_ID); // There is no body that says more.
    }
    let body = Body::new(Limited::new(std::mem::take(answer.body_mut()), REFUSAL_BYTES_MAX));
    let Ok(body) = body.collect().await.map(Collected::to_bytes) else { return false };
    // Other servers send problem documents too, but without these members.
    let is_own = serde_json::from_slice::<RetryAdvice>(&body).is_ok();
    *answer.body_mut() = Body::Full(body);
    is_own
}

/// Whether the body is a problem document (RFC 9457).
pub fn is_problem_json(headers: &HeaderMap) -> bool {
    let problem = b"application/problem+json";
    let start = headers.get(CONTENT_TYPE).and_then(|value| value.as_bytes().get(..problem.len()));
    start.is_some_and(|start| start.eq_ignore_ascii_case(problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROBLEM: (&str, &str) = ("content-type", "application/problem+json");
    const ID: (&str, &str) = ("x-request-id", "7");
    const REFUSAL: &str = r#"{"code":"key_required","outcome":"not_applied","retry":"never"}"#;

    async fn counts(method: Method, status: u16, headers: &[(&str, &str)], body: &str) -> bool {
        let head = http::Response::builder().status(status);
        let head = headers.iter().fold(head, |head, (name, value)| head.header(*name, *value));
        let mut answer = head.body(Body::from(body.to_owned())).unwrap();
        let counts = check(&mut answer, &method).await.is_ok();
        assert!(!counts || answer.into_body().collect().await.unwrap().to_bytes() == body);
        counts
    }

    #[tokio::test]
    async fn answer_with_node_header_or_own_refusal_counts() {
        assert!(counts(Method::GET, 200, &[("raft-node", "1")], "rows").await);
        assert!(counts(Method::POST, 401, &[PROBLEM], REFUSAL).await);
        assert!(counts(Method::HEAD, 401, &[PROBLEM, ID], "").await);
    }

    #[tokio::test]
    async fn answer_of_another_server_does_not_count() {
        for status in [200, 204, 302, 304, 404, 421, 500, 503] {
            assert!(!counts(Method::GET, status, &[ID], "{}").await, "{status}");
            assert!(!counts(Method::GET, status, &[PROBLEM, ID], r#"{"code":"x"}"#).await);
            assert!(!counts(Method::HEAD, status, &[PROBLEM], "").await, "{status}");
        }
        assert!(!counts(Method::POST, 200, &[PROBLEM, ID], REFUSAL).await);
    }
}
