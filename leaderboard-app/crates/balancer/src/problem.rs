//! Refusals that come from the balancer itself.

use bytes::Bytes;
use http::header::{ALLOW, CONNECTION};
use http::{HeaderValue, Response};
use leaderboard_app_http::headers::RAFT_CLUSTER;
pub(crate) use leaderboard_app_http::problem::Code;
pub(crate) use leaderboard_app_http::problem::{Outcome, Retry};
use leaderboard_app_http::protection::Denial;
use leaderboard_app_http::protection::QuotaExceeded;

/// The refusal of a request that the guard denied.
pub(crate) fn denied_response(why: Denial) -> Response<Bytes> {
    let mut response = Problem::new(why.code(), why.detail()).response();
    response.headers_mut().extend(why.header());
    response
}

pub(crate) fn over_quota(why: &QuotaExceeded) -> Response<Bytes> {
    let mut response = Problem::new(Code::TooManyRequests, why.to_string()).response();
    response.headers_mut().extend(Denial::RateLimited(1).header());
    response
}

/// The refusal of a request that names another cluster than the one with this id.
pub(crate) fn wrong_cluster(id: HeaderValue) -> Response<Bytes> {
    let detail = "this balancer serves another cluster than the one in Raft-Cluster";
    let mut response = Problem::new(Code::WrongCluster, detail).response();
    response.headers_mut().insert(RAFT_CLUSTER, id);
    response
}

/// A refusal, ready to be sent.
#[derive(Clone, Debug)]
pub(crate) struct Problem {
    code: Code,
    detail: String,
    /// The methods that the path supports, if it does not support that of the request.
    allow: Option<&'static str>,
    outcome: Outcome,
    /// An idempotency key does not make it safe to send the request again.
    no_key_helps: bool,
    /// The connection cannot be used again, because the start of the next request is unknown.
    close: bool,
}

impl Problem {
    /// A refusal of something that certainly had no effect.
    pub(crate) fn new(code: Code, detail: impl Into<String>) -> Self {
        Self {
            code,
            detail: detail.into(),
            allow: None,
            outcome: Outcome::NotApplied,
            no_key_helps: false,
            close: false,
        }
    }

    /// Refuses a method, and lists the methods that the path supports.
    pub(crate) fn method_not_allowed(allow: &'static str, detail: impl Into<String>) -> Self {
        Self { allow: Some(allow), ..Self::new(Code::MethodNotAllowed, detail) }
    }

    /// The same, but a node may have acted on the request.
    pub(crate) fn with_outcome(self, outcome: Outcome) -> Self {
        Self { outcome, ..self }
    }

    /// The same, for a request that an idempotency key does not make safe to repeat.
    pub(crate) fn non_idempotent(self) -> Self {
        Self { no_key_helps: true, ..self }
    }

    /// The same, but the connection is closed after it.
    pub(crate) fn with_connection_close(self) -> Self {
        Self { close: true, ..self }
    }

    fn retry_advice(&self) -> Retry {
        match self.outcome {
            Outcome::Unknown if self.no_key_helps => Retry::Never,
            Outcome::Unknown => Retry::SameKeyOnly,
            Outcome::NotApplied if is_transient(self.code) => Retry::Safe,
            Outcome::NotApplied => Retry::Never,
        }
    }

    pub(crate) fn response(&self) -> Response<Bytes> {
        let advice = (self.outcome, self.retry_advice());
        let mut response = self.code.response(&self.detail, advice, None);
        let headers = response.headers_mut();
        if let Some(allow) = self.allow {
            headers.insert(ALLOW, HeaderValue::from_static(allow));
        }
        if self.close {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }
}

/// Whether the very same request may be accepted later.
const fn is_transient(code: Code) -> bool {
    matches!(
        code,
        Code::SlowRequest
            | Code::IncompleteBody
            | Code::DeadlinePassed
            | Code::TooManyRequests
            | Code::NoNodeReachable
            | Code::Overloaded
            | Code::WrongCluster
    )
}
