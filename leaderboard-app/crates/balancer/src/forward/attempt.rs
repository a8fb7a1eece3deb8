//! The result of one *attempt*, in which the balancer sends a request to one node, and the
//! classification of the node's answer.
//!
//! A node refuses a request with a *problem*: a JSON body that has a code, says whether the write
//! may have been applied, and advises whether to retry. The balancer reads that advice, and so
//! tells answers for the client from refusals after which it can try another node.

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

/// The codes of refusals whose cause a retry does not remove: an overloaded cluster, and a leader
/// with a full disk that no other node can replace.
const LASTING_CODES: [&str; 2] = ["overloaded", "disk_full"];

/// How one attempt ended.
pub(crate) enum AttemptResult {
    /// The node has given an answer for the client.
    Answered(Response<ReplyBody>),
    /// The node has refused the request, and another node may accept it.
    Refused(Box<Rejection>),
    /// The node has not acted, because the request names another cluster than the node's. This
    /// holds the cluster that the node reports as its own.
    Misdirected(ClusterClaim),
    /// No node has seen the request, usually because there is no connection.
    Unreachable(String),
    /// Nothing was sent, because all connections that the request may use at this node stayed busy.
    NoPermit,
    /// Nothing was sent, because the balancer stopped waiting for a connection. The text says why.
    Withdrawn(&'static str),
    /// The request needs a connection of its own, in place of the multiplexed one that requests
    /// share. If the request `was_sent`, the node may have run it.
    Diverted { was_sent: bool },
    /// The request was sent, and no answer of a node came. This counts against the node.
    Broken(String),
    /// Like `Broken`, but the node need not be at fault.
    Abandoned(String),
    /// Like `Broken`, but the node does not answer the balancer's health probes either.
    Stalled,
    /// The balancer stopped waiting for the answer, because the node is much slower than others.
    Overtaken,
    /// The request was suspected of stalling nodes, so it was [*pinned*](crate::forward::poison):
    /// it had to stay with this node. It may leave again, and has got no answer.
    Unpinned,
    /// The balancer stopped waiting for the answer, because the leader has changed.
    LeaderChanged(Successor),
}

/// A node's refusal, which becomes the answer if no other node gives a better one.
pub(crate) struct Rejection {
    pub(crate) response: Response<ReplyBody>,
    pub(crate) outcome: Outcome,
    code: String,
}

impl AttemptResult {
    /// Whether the request leaves a node that seems to hang. The request itself may be the cause.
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

    /// Whether the supposed node is another balancer, which could pass the request to no node.
    pub(crate) fn is_dead_end(&self) -> bool {
        self.code == "no_node_reachable" && self.outcome == Outcome::NotApplied
    }

    pub(crate) fn cause(&self) -> Cause {
        if LASTING_CODES.contains(&self.code.as_str()) {
            Cause::Lasting
        } else if self.response.status() == StatusCode::SERVICE_UNAVAILABLE {
            Cause::Unavailable
        } else {
            Cause::Transient
        }
    }
}

/// Whether an answer also holds for the earlier attempts of the same write, which a node may have
/// applied or may still apply. Only a decision that the cluster has recorded under the write's
/// idempotency key does. Any other refusal comes from one node at one moment.
///
/// If the answer has no header that tells, only a success counts as recorded.
pub(crate) fn is_final_for_all_attempts<B>(answer: &Response<B>) -> bool {
    match answer.headers().get(IDEMPOTENCY_RECORDED) {
        Some(recorded) => recorded == "true",
        None => answer.status().is_success(),
    }
}

/// Classifies a node's answer, and prepares its head for the client.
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
    // `Coalesce-By` is meant for the balancer, not for the client. Only an answer that has
    // `Raft-Cluster` can have it, so most answers skip the removal.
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

/// Reads the problem in the body of a refusal, and follows its advice on retries.
async fn classify_problem(answer: Response<Body>, request: &ClientRequest) -> AttemptResult {
    let (head, body) = answer.into_parts();
    let body = match Body::new(Limited::new(body, REFUSAL_BYTES_MAX)).collect().await {
        Ok(body) => body.to_bytes(),
        Err(error) => return AttemptResult::Broken(format!("an answer broke off: {error}")),
    };

    let RetryAdvice { code, outcome, retry } = match serde_json::from_slice(&body) {
        Ok(advice) => advice,
        // The answer to HEAD has no body, and so no advice. It is treated as an overload, after
        // which a retry is safe, because HEAD only reads.
        Err(_) if request.method == Method::HEAD && head.status.is_server_error() => RetryAdvice {
            code: "overloaded".to_owned(),
            outcome: Outcome::NotApplied,
            retry: Retry::Safe,
        },
        // Any other answer without advice goes to the client as it is.
        Err(_) => {
            return AttemptResult::Answered(Response::from_parts(head, ReplyBody::from(body)));
        }
    };
    if code == "tls_required" {
        // The balancer's configuration is at fault, not the client. The node has not read the
        // request.
        let why = "it uses TLS: name it with https:// in --nodes";
        return AttemptResult::Unreachable(why.to_owned());
    }

    let response = Response::from_parts(head, ReplyBody::from(body));
    let may_retry = match retry {
        Retry::Safe => true,
        // Each attempt of an idempotent write has the same idempotency key.
        Retry::SameKeyOnly => request.is_idempotent(),
        Retry::Never => false,
    };
    if may_retry {
        AttemptResult::Refused(Box::new(Rejection { response, outcome, code }))
    } else {
        AttemptResult::Answered(response)
    }
}

/// Whether the answer is a problem that the balancer has to read. Status 400 is among these
/// because `tls_required` has it.
fn may_be_retryable_rejection(answer: &Response<Body>) -> bool {
    let statuses =
        [StatusCode::SERVICE_UNAVAILABLE, StatusCode::GATEWAY_TIMEOUT, StatusCode::BAD_REQUEST];
    statuses.contains(&answer.status()) && is_problem_json(answer.headers())
}
