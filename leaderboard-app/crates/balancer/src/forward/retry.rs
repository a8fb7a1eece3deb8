//! The retry policy: a pure function from what is known about a request, and from the end of its
//! last attempt, to the next step.
//!
//! | the attempt ended with                 | the node           | next step                       | charged |
//! |----------------------------------------|--------------------|---------------------------------|---------|
//! | no connection to a node, or 421        | has not acted      | next node                       | no      |
//! | leaving a node before the request was sent | has not acted  | next node, also in a new round  | no      |
//! | a mux that is full or has closed       | has not acted      | same node, separately           | no      |
//! | the 421 of a mux                       | may have acted     | same node, separately           | no      |
//! | 421 from the cluster that is served by now | has not acted  | next node, also in a new round  | no      |
//! | 421 for the cluster that the client named | has not acted   | refuse                          |         |
//! | a broken connection, or no answer      | may have acted     | next node                       | yes     |
//! | no answer, and a new leader            | may have acted     | that leader, once for each      | no      |
//! | 503, `not_applied`, a temporary cause  | has not acted      | next node                       | no      |
//! | `overloaded` from the leader           | has not acted      | give up                         |         |
//! | another refusal that allows a retry    | as it says         | next node                       | yes     |
//! | the balancer's own index has expired   | has not acted      | same node, with a later index   | no      |
//! | any other answer                       | has decided        | hand it on                      |         |
//!
//! A charged retry takes from the [`budget`](crate::forward::budget). A failover must not fail for that, and
//! a node that refuses at once has done almost no work.
//!
//! Once a node may have acted on a write, the write is **in doubt**, and stays so. `not_applied` is
//! final, so the client then gets a success, a refusal that is recorded under the key, or the outcome
//! `unknown`. An operator's request has no idempotency key, and ends as soon as it is in doubt.
//!
//! A copy that a node has not answered may take effect much later. So each write carries a log index
//! from before its first such copy, `Idempotency-Since`, and the cluster refuses it once it has
//! dropped keys from after that index.

#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::problem::Outcome;
use crate::request::RequestKind;

/// Maximum number of rounds over the nodes if no refusal has a temporary cause. After a temporary
/// one, such as an election, the balancer goes on until the deadline.
const HOPELESS_ROUNDS_MAX: u32 = 2;

/// Exponential backoff, without jitter: the pause after a round doubles from the first value to the
/// second. An election with the default timeouts takes a few hundred milliseconds.
const PAUSE_MIN: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// How often a write gets a later `Idempotency-Since`. Once is enough, unless the cluster drops keys
/// within a round trip.
const RENEWALS_MAX: u32 = 8;

/// The end of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AttemptEnd {
    /// The request has reached no node of its cluster.
    NotDelivered,
    /// The request has stopped waiting for a connection.
    Withdrawn,
    /// The request needs a separate connection. A node also says so if its answer is too long.
    Diverted {
        was_sent: bool,
    },
    /// The node belongs to the cluster that the balancer has confirmed since it sent the request, as
    /// at the end of the first election.
    OutdatedCluster,
    /// The client has named another cluster than the one that this balancer serves.
    WrongCluster,
    NoAnswer,
    /// No answer, and most nodes name this leader.
    NewLeader(u64),
    /// A refusal after which the request may be sent again.
    Refused(Outcome, Cause),
    /// `idempotency_key_expired`, with an index for another copy.
    KeyExpired,
    /// `is_final`: the answer holds for all copies with this key.
    Answered {
        is_final: bool,
    },
}

/// The cause of a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// Status 503 for a reason that passes, such as an election.
    Unavailable,
    /// Another reason that passes, such as a timeout.
    Transient,
    /// A retry does not remove it.
    Lasting,
    /// The leader sheds this write. Any other node would forward it into the same queue.
    Shed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryStep {
    HandOn,
    /// Hand the answer on without its index: the node's word that this is the only copy does not hold.
    HandOnWithoutRenewal,
    RefuseCluster,
    /// Answer with the best of the failures so far.
    GiveUp,
    NextNode {
        is_charged: bool,
    },
    /// Try this node again, and then go on with the round.
    Resend,
    /// Begin the round anew, at the same node.
    SameNode,
    /// Begin the round anew, at the new leader.
    FollowLeader,
}

/// All that the attempts of a request have shown, as far as it decides anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RetryState {
    kind: RequestKind,
    is_in_doubt: bool,
    rounds: u32,
    /// A node has refused in this round for a reason that passes.
    has_temporary_failure: bool,
    renewals: u32,
    followed_leader: Option<u64>,
}

impl RetryState {
    pub(crate) const fn new(kind: RequestKind) -> Self {
        Self {
            kind,
            is_in_doubt: false,
            rounds: 0,
            has_temporary_failure: false,
            renewals: 0,
            followed_leader: None,
        }
    }

    /// The table.
    #[expect(clippy::match_same_arms, reason = "the arms follow the rows of the table")]
    pub(crate) fn next_step(mut self, event: AttemptEnd) -> (Self, RetryStep) {
        let may_have_acted = matches!(
            event,
            AttemptEnd::NoAnswer
                | AttemptEnd::NewLeader(_)
                | AttemptEnd::Refused(Outcome::Unknown, _)
                | AttemptEnd::Diverted { was_sent: true }
        );
        if may_have_acted && self.kind != RequestKind::Read {
            self.is_in_doubt = true;
        }
        let is_temporary = match event {
            AttemptEnd::Refused(_, Cause::Unavailable | Cause::Transient)
            | AttemptEnd::Withdrawn => true,
            // A write in doubt may be bound to the cluster that it has named, so another round may not help.
            AttemptEnd::OutdatedCluster => !self.is_in_doubt,
            _ => false,
        };
        if is_temporary {
            self.has_temporary_failure = true;
        }
        let step = match event {
            _ if self.is_in_doubt && self.kind == RequestKind::Operation => RetryStep::GiveUp,
            AttemptEnd::WrongCluster if !self.is_in_doubt => RetryStep::RefuseCluster,
            AttemptEnd::Diverted { .. } => RetryStep::Resend,
            AttemptEnd::NotDelivered
            | AttemptEnd::Withdrawn
            | AttemptEnd::OutdatedCluster
            | AttemptEnd::WrongCluster => RetryStep::NextNode { is_charged: false },
            AttemptEnd::NoAnswer => RetryStep::NextNode { is_charged: true },
            // Otherwise the round would never end.
            AttemptEnd::NewLeader(id) if self.followed_leader == Some(id) => {
                RetryStep::NextNode { is_charged: false }
            }
            AttemptEnd::NewLeader(id) => {
                self.followed_leader = Some(id);
                RetryStep::FollowLeader
            }
            AttemptEnd::Refused(Outcome::NotApplied, Cause::Unavailable) => {
                RetryStep::NextNode { is_charged: false }
            }
            AttemptEnd::Refused(_, Cause::Shed) if !self.is_in_doubt => RetryStep::GiveUp,
            AttemptEnd::Refused(..) => RetryStep::NextNode { is_charged: true },
            AttemptEnd::KeyExpired if self.is_in_doubt => RetryStep::HandOnWithoutRenewal,
            AttemptEnd::KeyExpired if self.takes_latest_index() && self.renewals < RENEWALS_MAX => {
                self.renewals += 1;
                RetryStep::SameNode
            }
            AttemptEnd::Answered { is_final: false } if self.is_in_doubt => RetryStep::GiveUp,
            AttemptEnd::KeyExpired | AttemptEnd::Answered { .. } => RetryStep::HandOn,
        };
        (self, step)
    }

    /// All nodes have failed, so an election is likely under way. Returns the pause before another
    /// round, or `None` to give up.
    pub(crate) fn next_round(mut self) -> Option<(Self, Duration)> {
        let pause = PAUSE_MIN.saturating_mul(2_u32.saturating_pow(self.rounds)).min(PAUSE_MAX);
        self.rounds += 1;
        if !self.has_temporary_failure && self.rounds >= HOPELESS_ROUNDS_MAX {
            return None;
        }
        self.has_temporary_failure = false;
        Some((self, pause))
    }

    pub(crate) const fn is_in_doubt(self) -> bool {
        self.is_in_doubt
    }

    /// Whether the next attempt gets the balancer's latest index as its `Idempotency-Since`.
    pub(crate) fn takes_latest_index(self) -> bool {
        self.kind == RequestKind::Write { sets_since: true } && !self.is_in_doubt
    }
}
