//! The attempts of one request: when another round may help, and the answer if none does.

use std::sync::Arc;
use std::time::Duration;

use http::Response;

use super::cluster::UNCONFIRMED;
use super::node::{Node, TimedOutAttempt};
use super::problem::{Code, Outcome, Problem};
use super::reply::ReplyBody;
use super::request::ClientRequest;
use crate::attempt::Rejection;

/// Maximum number of rounds over the nodes if no refusal has a temporary cause. After a temporary
/// one, such as an election, the balancer goes on until the deadline.
const HOPELESS_ROUNDS_MAX: u32 = 2;

/// Exponential backoff, without jitter: the pause after a round doubles from the first value to the
/// second. An election with the default timeouts takes a few hundred milliseconds.
const PAUSE_MIN: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// The results of all attempts of one request so far.
#[derive(Default)]
pub(crate) struct RetryState {
    pub(crate) rounds: u32,
    pub(crate) count: u32,
    /// A node has refused in this round for a temporary reason.
    pub(crate) hope_this_round: bool,
    /// Nodes that had enough time and did not answer.
    pub(crate) late: Vec<TimedOutAttempt>,
    /// A node may have acted on this write.
    pub(crate) may_be_applied: bool,
    /// How often the write was sent again because its `Idempotency-Since` was too old.
    pub(crate) renewals: u32,
    /// The nodes that have stalled while they had this request.
    pub(crate) stalled: Vec<Arc<Node>>,
    /// The request stays with its node even if that stalls.
    pub(crate) stays: bool,
    pub(crate) deadline_passed: bool,
    /// The next attempt counts against the retry budget.
    pub(crate) next_counts: bool,
    pub(crate) budget_is_spent: bool,
    /// The cluster was not confirmed at the last attempt.
    pub(crate) is_unconfirmed: bool,
    /// An idempotency key does not keep nodes from applying the request twice.
    pub(crate) no_key_helps: bool,
    pub(crate) last_refusal: Option<Box<Rejection>>,
    pub(crate) last_error: Option<String>,
}

impl RetryState {
    /// Records an attempt that was sent and got no answer.
    pub(crate) fn record_no_response(&mut self, request: &ClientRequest, error: String) {
        self.may_be_applied |= request.is_write();
        self.last_error = Some(error);
    }

    pub(crate) fn record_stall(&mut self, node: &Arc<Node>) {
        if !self.has_stalled(node) {
            self.stalled.push(Arc::clone(node));
        }
    }

    /// Whether the request may move on if this node stalls, in a cluster in which `tolerated` nodes
    /// may fail. A node that has failed before is no further loss.
    pub(crate) fn may_leave_if_stalled(&self, node: &Arc<Node>, tolerated: usize) -> bool {
        let count = self.stalled.len();
        count == 0 || count < tolerated || node.is_down() || self.has_stalled(node)
    }

    fn has_stalled(&self, node: &Arc<Node>) -> bool {
        self.stalled.iter().any(|it| Arc::ptr_eq(it, node))
    }

    /// Ends a round.
    pub(crate) fn try_next_round(&mut self) -> bool {
        self.rounds += 1;
        std::mem::take(&mut self.hope_this_round) || self.rounds < HOPELESS_ROUNDS_MAX
    }

    pub(crate) fn backoff(&self) -> Duration {
        let doublings = self.rounds.saturating_sub(1).min(8);
        (PAUSE_MIN * 2_u32.pow(doublings)).min(PAUSE_MAX)
    }

    /// The response when no node has given an answer.
    pub(crate) fn final_error(self) -> Response<ReplyBody> {
        match self.last_refusal {
            // A node's own refusal is more precise, unless it claims more than is certain.
            Some(refused) if refused.outcome == Outcome::Unknown || !self.may_be_applied => {
                return refused.response;
            }
            _ => {}
        }
        let error = self.is_unconfirmed.then_some(UNCONFIRMED).or(self.last_error.as_deref());
        let error = error.unwrap_or("no node gave an answer");
        let more = match self.budget_is_spent {
            true => "; not retried, because too many requests have failed recently",
            false => "",
        };
        let tries = if self.count == 1 { "try" } else { "tries" };
        let detail = format!("no node has answered in {} {tries}: {error}{more}", self.count);
        let code = match self.deadline_passed {
            true => Code::DeadlinePassed,
            false => Code::NoNodeReachable,
        };
        let outcome = match self.may_be_applied {
            true => Outcome::Unknown,
            false => Outcome::NotApplied,
        };
        let problem = Problem::new(code, detail).with_outcome(outcome);
        let problem = if self.no_key_helps { problem.non_idempotent() } else { problem };
        problem.response().map(ReplyBody::from)
    }
}
