//! The failed attempts of one request: the nodes that it may have stalled, and the answer if no
//! node gives one.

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
    Policy,
    Deadline,
    Budget,
}

#[derive(Default)]
pub(crate) struct Failures {
    pub(crate) count: u32,
    /// Nodes that had enough time and did not answer.
    pub(crate) late: Vec<TimedOutAttempt>,
    /// Whether the cluster of the last attempt was confirmed; `None` if none was known.
    pub(crate) is_cluster_confirmed: Option<bool>,
    pub(crate) is_cluster_replaced: bool,
    pub(crate) stalled: StalledNodes,
    /// The request has waited in vain for a separate connection.
    pub(crate) had_no_permit: bool,
    /// The next attempt cannot use the multiplexed connection.
    pub(crate) needs_separate: bool,
    /// Only chooses the wording: the outcome comes from [`RetryState`].
    was_sent: bool,
    was_unreachable: bool,
    last_refusal: Option<Box<Rejection>>,
    last_error: Option<String>,
}

impl Failures {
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
            AttemptResult::Answered(answer) => {
                format!("one was refused with {}, but an earlier one may count", answer.status())
            }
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

    pub(crate) const fn lacked_only_a_permit(&self) -> bool {
        self.had_no_permit && !self.was_sent
    }

    pub(crate) fn into_response(
        self,
        request: &ClientRequest,
        state: RetryState,
        limit: AttemptLimit,
    ) -> Response<ReplyBody> {
        let outcome = if state.is_in_doubt() { Outcome::Unknown } else { Outcome::NotApplied };
        // A node's own refusal is more precise, unless it claims more than is certain.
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
