//! What one request remembers of its failed attempts at nodes. Later attempts use it, and if no
//! node answers, it becomes the error for the client.
//!
//! A write is *in doubt* if a node may have applied it. The error then has the outcome `unknown`,
//! and never `not_applied`.

use std::sync::Arc;

use http::Response;

use crate::forward::attempt::{AttemptResult, Rejection};
use crate::forward::poison::StalledNodes;
use crate::forward::reply::ReplyBody;
use crate::forward::retry::RetryState;
use crate::nodes::cluster::{REPLACED, UNCONFIRMED};
use crate::nodes::health::LATE as MUCH_SLOWER;
use crate::nodes::node::{Node, TimedOutAttempt};
use crate::problem::{Code, Outcome, Problem};
use crate::request::ClientRequest;

// Reasons for leaving a node, as the client's error gives them.
pub(crate) const SILENT: &str = "the node fell silent";
pub(crate) const LEADER_CHANGED: &str = "the leader changed";

/// Why there is no further attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AttemptLimit {
    /// The retry policy has given up.
    Policy,
    /// The request has too little time left.
    Deadline,
    /// The retry budget is spent.
    Budget,
}

#[derive(Default)]
pub(crate) struct Failures {
    /// The number of failed attempts.
    pub(crate) count: u32,
    /// Attempts that timed out although the node had enough time. They count against their nodes
    /// if another node answers the request.
    pub(crate) timed_out: Vec<TimedOutAttempt>,
    /// Whether the cluster that the last attempt named was *confirmed*: enough of the balancer's
    /// nodes have belonged to it. This is `None` if the balancer knew no cluster.
    pub(crate) is_cluster_confirmed: Option<bool>,
    /// More nodes answer for other clusters than for the confirmed one, as after a restore.
    pub(crate) is_cluster_replaced: bool,
    /// The nodes that seemed to hang while they had this request.
    pub(crate) stalled: StalledNodes,
    /// The request has waited in vain for a permit to use a connection of its own.
    pub(crate) had_no_permit: bool,
    /// The next attempt cannot use the multiplexed connection.
    pub(crate) needs_separate: bool,
    /// An attempt has sent the request. A `Diverted` attempt does not set this, even if it was
    /// sent. So this only chooses the kind of error, and [`RetryState`] decides the outcome.
    was_sent: bool,
    /// Some node could not be reached.
    was_unreachable: bool,
    last_refusal: Option<Box<Rejection>>,
    last_error: Option<String>,
}

impl Failures {
    /// Records an attempt whose result does not go to the client.
    pub(crate) fn record(&mut self, node: &Arc<Node>, result: AttemptResult) {
        self.count += 1;
        match result {
            AttemptResult::Unreachable(_) => self.was_unreachable = true,
            // All connections were busy, the balancer stopped waiting for one, or the request must
            // change to a separate connection.
            AttemptResult::NoPermit
            | AttemptResult::Withdrawn(_)
            | AttemptResult::Diverted { .. } => {}
            _ => self.was_sent = true,
        }
        if result.leaves_stalled() {
            self.stalled.insert(node);
        }

        let error = match result {
            AttemptResult::Refused(refused) => {
                self.last_refusal = Some(refused);
                return;
            }
            // An answer is a failure only for a write in doubt, if it refuses just the last
            // attempt.
            AttemptResult::Answered(answer) => {
                format!("one was refused with {}, but an earlier one may count", answer.status())
            }
            // The node belongs to another cluster. That is reported only if there is no other
            // error.
            AttemptResult::Misdirected(_) if self.last_error.is_some() => return,
            AttemptResult::Misdirected(_) => {
                "the node does not belong to the balancer's cluster".to_owned()
            }
            AttemptResult::Unreachable(error)
            | AttemptResult::Broken(error)
            | AttemptResult::Abandoned(error) => error,
            AttemptResult::Withdrawn(why) => why.to_owned(),
            AttemptResult::NoPermit => {
                self.had_no_permit = true;
                "all connections to the node are busy".to_owned()
            }
            AttemptResult::Diverted { .. } => {
                self.needs_separate = true;
                "the request needs a separate connection".to_owned()
            }
            AttemptResult::Stalled => SILENT.to_owned(),
            // The request had to stay with this node for a while, and has got no answer there.
            AttemptResult::Unpinned => "no answer in time".to_owned(),
            AttemptResult::Overtaken => MUCH_SLOWER.to_owned(),
            AttemptResult::LeaderChanged(_) => LEADER_CHANGED.to_owned(),
        };
        self.last_error = Some(error);
    }

    /// Whether the request was never sent, and found all connections busy at some node.
    pub(crate) const fn lacked_only_a_permit(&self) -> bool {
        self.had_no_permit && !self.was_sent
    }

    /// The error for the client, after `limit` has ended the attempts.
    pub(crate) fn into_response(
        self,
        request: &ClientRequest,
        state: RetryState,
        limit: AttemptLimit,
    ) -> Response<ReplyBody> {
        let outcome = if state.is_in_doubt() { Outcome::Unknown } else { Outcome::NotApplied };
        // A node's own refusal is more precise than the balancer's error. But a refusal that says
        // `not_applied` must not reach the client if the write is in doubt.
        if let Some(refused) = self.last_refusal
            && (refused.outcome == Outcome::Unknown || !state.is_in_doubt())
        {
            return refused.response;
        }

        // If the cluster is the problem, the error tells the operator how to mend that.
        let is_cluster_unconfirmed = self.is_cluster_confirmed == Some(false);
        let error = if self.is_cluster_replaced {
            REPLACED
        } else if is_cluster_unconfirmed {
            UNCONFIRMED
        } else {
            self.last_error.as_deref().unwrap_or("no node gave an answer")
        };
        let code = match limit {
            // The time went by on nodes that could not be reached, which is the real cause.
            AttemptLimit::Deadline if self.was_unreachable && !self.was_sent => {
                Code::NoNodeReachable
            }
            AttemptLimit::Deadline => Code::DeadlinePassed,
            AttemptLimit::Policy | AttemptLimit::Budget => Code::NoNodeReachable,
        };
        let remark = if limit == AttemptLimit::Budget {
            "; not retried, because too many requests have failed recently"
        } else {
            ""
        };
        let tries = if self.count == 1 { "try" } else { "tries" };
        let detail = format!("no node has answered in {} {tries}: {error}{remark}", self.count);
        let problem = Problem::new(code, detail).with_outcome(outcome);
        let problem = if request.is_idempotent() { problem } else { problem.non_idempotent() };
        problem.response().map(ReplyBody::from)
    }
}
