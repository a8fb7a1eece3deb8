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
use crate::nodes::health::LATE;
use crate::nodes::node::{Node, TimedOutAttempt};
use crate::problem::{Code, Outcome, Problem};
use crate::request::ClientRequest;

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
    pub(crate) count: u32,
    /// Attempts that timed out although the node had enough time. They count against their nodes
    /// if another node answers the request.
    pub(crate) late: Vec<TimedOutAttempt>,
    /// Whether the balancer had confirmed that the cluster of the last attempt is the right one,
    /// because enough of its nodes belong to it. It is `None` if the balancer knew no cluster.
    pub(crate) is_cluster_confirmed: Option<bool>,
    /// More nodes answer for other clusters than for the confirmed one, as after a restore.
    pub(crate) is_cluster_replaced: bool,
    /// The nodes that seemed to hang while they had this request.
    pub(crate) stalled: StalledNodes,
    /// The request has waited in vain for a permit to use a connection of its own.
    pub(crate) had_no_permit: bool,
    /// The next attempt cannot use the multiplexed connection.
    pub(crate) needs_separate: bool,
    /// An attempt has sent the request, apart from attempts that were diverted to another
    /// connection. This only chooses the kind of error. The outcome comes from [`RetryState`].
    was_sent: bool,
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
            // The write is in doubt, and this answer holds only for the last attempt.
            AttemptResult::Answered(answer) => {
                format!("one was refused with {}, but an earlier one may count", answer.status())
            }
            // A node of another cluster does not replace the error of an earlier attempt.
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
            AttemptResult::Unpinned => "no answer in time".to_owned(),
            AttemptResult::Overtaken => LATE.to_owned(),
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
            && (refused.outcome == Outcome::Unknown || outcome == Outcome::NotApplied)
        {
            return refused.response;
        }

        let error = if self.is_cluster_replaced {
            REPLACED
        } else if self.is_cluster_confirmed == Some(false) {
            UNCONFIRMED
        } else {
            self.last_error.as_deref().unwrap_or("no node gave an answer")
        };
        let (code, more) = match limit {
            AttemptLimit::Policy => (Code::NoNodeReachable, ""),
            // The time went by on nodes that could not be reached, which is the real cause.
            AttemptLimit::Deadline if self.was_unreachable && !self.was_sent => {
                (Code::NoNodeReachable, "")
            }
            AttemptLimit::Deadline => (Code::DeadlinePassed, ""),
            AttemptLimit::Budget => (
                Code::NoNodeReachable,
                "; not retried, because too many requests have failed recently",
            ),
        };
        let tries = if self.count == 1 { "try" } else { "tries" };
        let detail = format!("no node has answered in {} {tries}: {error}{more}", self.count);
        let problem = Problem::new(code, detail).with_outcome(outcome);
        let problem = if request.is_idempotent() { problem } else { problem.non_idempotent() };
        problem.response().map(ReplyBody::from)
    }
}
