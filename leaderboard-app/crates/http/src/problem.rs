//! Problem details (RFC 9457): how nodes and the balancer refuse a request.
//!
//! Besides the standard members, each problem reports whether a write was applied (`outcome`),
//! whether to try again (`retry`) and the number of the leader (`leader`), so that a client never
//! has to guess. A test checks that `docs/errors.md` has a section for each code.

use http::header::{CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderValue, Response, StatusCode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

mod code;

pub use code::Code;

/// The outcome of the write. Reads have no effect: for them it is `not_applied`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    NotApplied,
    Unknown,
}

/// Whether to send the same request again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Retry {
    /// The request would fail again, or might count twice.
    Never,
    /// The request can count only once.
    Safe,
    /// The request can count only once if it has the same `Idempotency-Key` again.
    SameKeyOnly,
}

/// When to try again after a response with status 503.
const RETRY_AFTER_SECONDS: HeaderValue = HeaderValue::from_static("1");

/// The reason for refusing a request (RFC 9457).
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Problem")]
pub struct Document<'a> {
    /// The address of the description of this kind of problem.
    r#type: String,
    /// The kind of problem in a few words.
    title: &'a str,
    /// The HTTP status of the response.
    status: u16,
    /// An explanation of this case, for people.
    detail: &'a str,
    /// The kind of problem as a word that never changes, for programs.
    code: &'a str,
    outcome: Outcome,
    retry: Retry,
    /// The leader, if it is known.
    leader: Option<u64>,
}

impl Code {
    /// The response that refuses a request with this code.
    pub fn response<B: From<Vec<u8>>>(
        self,
        detail: &str,
        (outcome, retry): (Outcome, Retry),
        leader: Option<u64>,
    ) -> Response<B> {
        let (status, word, title) = self.describe();
        let document = Document {
            r#type: format!("/docs/errors.md#{word}"),
            title,
            status: status.as_u16(),
            detail,
            code: word,
            outcome,
            retry,
            leader,
        };
        let body = serde_json::to_vec(&document).expect("a struct of texts and numbers is JSON");
        let mut response = Response::new(B::from(body));
        *response.status_mut() = status;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        if status == StatusCode::SERVICE_UNAVAILABLE {
            headers.insert(RETRY_AFTER, RETRY_AFTER_SECONDS);
        }
        response
    }
}
