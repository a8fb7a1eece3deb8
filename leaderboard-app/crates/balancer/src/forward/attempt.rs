//! The result of one attempt: what a node's answer means for the request, and for the node.

use http::{Method, Response, StatusCode, Version};
use http_body_util::{BodyExt, Limited};
use leaderboard_app_http::body::Body;
use leaderboard_app_http::headers::{COALESCE_BY, IDEMPOTENCY_RECORDED, RAFT_CLUSTER};
use leaderboard_app_http::node_answer::{REFUSAL_BYTES_MAX, RetryAdvice, is_problem_json};

use crate::forward::failover::Successor;
use crate::forward::reply::ReplyBody;
use crate::forward::retry::Cause;
use crate::nodes::cluster::ClusterClaim;
use crate::problem::{Outcome, Retry};
use crate::request::{ClientRequest, remove_hop_by_hop};

/// Refusals whose cause a retry does not remove: an overloaded cluster, and a leader with a full
/// disk that no other node can replace.
const LASTING: [&str; 2] = ["overloaded", "disk_full"];

/// How one attempt ended.
pub(crate) enum AttemptResult {
    /// With an answer for the client.
    Answered(Response<ReplyBody>),
    /// With a refusal. Another node may accept the request.
    Refused(Box<Rejection>),
    /// With the node's word that the request names another cluster than its own. It has not acted.
    Misdirected(ClusterClaim),
    /// Without a connection: the node has not seen the request.
    Unreachable(String),
    /// Unsent, because all separate connections to the node stayed busy.
    NoPermit,
    /// Unsent, because waiting for a connection made no more sense.
    Withdrawn(&'static str),
    /// With the need for a separate connection. If the request `was_sent`, the node may have run it.
    Diverted { was_sent: bool },
    /// After the request was sent, without an answer of a node.
    Broken(String),
    /// Like `Broken`, but the node need not be at fault.
    Abandoned(String),
    /// Like `Broken`, but the node answers no probes either. The request may be the cause.
    Stalled,
    /// Without an answer, from a node that is much later than the others. The request may be the cause.
    Overtaken,
    /// Without an answer, at the end of a [pin](crate::forward::poison). The request may be the cause.
    Unpinned,
    /// Without an answer, because the leader has changed.
    LeaderChanged(Successor),
}

/// A node's refusal, which becomes the answer if no other node gives a better one.
pub(crate) struct Rejection {
    pub(crate) response: Response<ReplyBody>,
    pub(crate) outcome: Outcome,
    code: String,
}

impl AttemptResult {
    /// Whether the request leaves a node that it may have stalled.
    pub(crate) fn leaves_stalled(&self) -> bool {
        matches!(
            self,
            Self::Stalled
                | Self::Overtaken
                | Self::Unpinned
                | Self::LeaderChanged(Successor { leaves_stalled: true, .. })
        )
    }

    /// The status of an answer that may indicate a fault of this node, not of the request or the
    /// whole cluster: an internal error, a response that is not in a node's format, or a timeout.
    pub(crate) fn node_fault_status(&self) -> Option<StatusCode> {
        let response = match self {
            Self::Answered(response) => response,
            Self::Refused(refused) => &refused.response,
            _ => return None,
        };
        let status = response.status();
        let may_be_fault = match status {
            StatusCode::INTERNAL_SERVER_ERROR | StatusCode::GATEWAY_TIMEOUT => true,
            _ => status.is_server_error() && !is_problem_json(response.headers()),
        };
        if may_be_fault { Some(status) } else { None }
    }
}

impl Rejection {
    pub(crate) fn is_overload(&self) -> bool {
        self.code == "overloaded"
    }

    /// Whether a balancer has refused the request, because it could pass it to no node.
    pub(crate) fn is_dead_end(&self) -> bool {
        self.code == "no_node_reachable" && self.outcome == Outcome::NotApplied
    }

    pub(crate) fn cause(&self) -> Cause {
        if LASTING.contains(&self.code.as_str()) {
            Cause::Lasting
        } else if self.response.status() == StatusCode::SERVICE_UNAVAILABLE {
            Cause::Unavailable
        } else {
            Cause::Transient
        }
    }
}

/// Whether an answer also holds for the earlier attempts of the same write, which a node may have
/// applied or may still apply. Only a decision that is recorded under the idempotency key does: any
/// other refusal is that of one node at one moment.
pub(crate) fn is_final_for_all_attempts<B>(answer: &Response<B>) -> bool {
    match answer.headers().get(IDEMPOTENCY_RECORDED) {
        Some(recorded) => recorded == "true",
        None => answer.status().is_success(),
    }
}

/// Separates a node's answers for the client from refusals after which another node may accept the request.
pub(crate) async fn classify_response(
    mut answer: Response<Body>,
    request: &ClientRequest,
) -> AttemptResult {
    let status = answer.status();
    if status.is_informational() {
        return AttemptResult::Broken(format!("the node answered with status {status}"));
    }
    if status == StatusCode::MISDIRECTED_REQUEST {
        return AttemptResult::Misdirected(ClusterClaim::from_headers(answer.headers()));
    }
    let headers = answer.headers_mut();
    remove_hop_by_hop(headers);
    // Nodes send these two only with their cluster's id, which most answers lack.
    if headers.contains_key(RAFT_CLUSTER) {
        headers.remove(COALESCE_BY);
    }
    *answer.version_mut() = Version::HTTP_11;
    if may_be_retryable_rejection(&answer) {
        Box::pin(classify_problem(answer, request)).await
    } else {
        AttemptResult::Answered(answer.map(ReplyBody::from))
    }
}

async fn classify_problem(answer: Response<Body>, request: &ClientRequest) -> AttemptResult {
    let (head, body) = answer.into_parts();
    let body = match Body::new(Limited::new(body, REFUSAL_BYTES_MAX)).collect().await {
        Ok(body) => body.to_bytes(),
        Err(error) => return AttemptResult::Broken(format!("an answer broke off: {error}")),
    };
    let RetryAdvice { code, outcome, retry } = match serde_json::from_slice(&body) {
        Ok(advice) => advice,
        // The answer to HEAD has no body that says more.
        Err(_) if request.method == Method::HEAD && head.status.is_server_error() => RetryAdvice {
            code: "overloaded".to_owned(),
            outcome: Outcome::NotApplied,
            retry: Retry::Safe,
        },
        Err(_) => {
            return AttemptResult::Answered(Response::from_parts(head, ReplyBody::from(body)));
        }
    };
    if code == "tls_required" {
        // This is not the client's fault, and the node has not read the request.
        let why = "it uses TLS: name it with https:// in --nodes";
        return AttemptResult::Unreachable(why.to_owned());
    }
    let response = Response::from_parts(head, ReplyBody::from(body));
    let may_retry = match retry {
        Retry::Safe => true,
        Retry::SameKeyOnly => request.is_idempotent(),
        Retry::Never => false,
    };
    if may_retry {
        AttemptResult::Refused(Box::new(Rejection { response, outcome, code }))
    } else {
        AttemptResult::Answered(response)
    }
}

fn may_be_retryable_rejection(answer: &Response<Body>) -> bool {
    let statuses =
        [StatusCode::SERVICE_UNAVAILABLE, StatusCode::GATEWAY_TIMEOUT, StatusCode::BAD_REQUEST];
    statuses.contains(&answer.status()) && is_problem_json(answer.headers())
}
