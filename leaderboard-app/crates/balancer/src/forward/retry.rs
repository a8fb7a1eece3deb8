//! The retry policy: what the balancer does next with a request, after one *attempt* to get an
//! answer from a node. It is a pure function, and it must never let a write count twice.
//!
//! The balancer tries the nodes in *rounds*: a round goes through all nodes, one after another.
//!
//! | the attempt ended with                | the node acted   | next step              | charged |
//! |---------------------------------------|------------------|------------------------|---------|
//! | no connection, or the wrong node      | no               | next node              | no      |
//! | a withdrawal before anything was sent | no               | next node              | no      |
//! | a need for a separate connection      | perhaps, if sent | same node, separately  | no      |
//! | the balancer's cluster id is outdated | no               | next node              | no      |
//! | the client's cluster id is wrong      | no               | refuse the request     |         |
//! | a broken connection, or no answer     | perhaps          | next node              | yes     |
//! | no answer, and a new leader           | perhaps          | that leader, once      | no      |
//! | 503 `not_applied`, as in an election  | no               | next node              | no      |
//! | the leader sheds a write (overload)   | no               | give up                |         |
//! | another refusal that allows a retry   | as it reports    | next node              | yes     |
//! | the balancer's own index has expired  | no               | same node, later index | no      |
//! | any other answer                      | it has decided   | give it to the client  |         |
//!
//! A *charged* retry takes from the [retry budget](crate::forward::budget), which limits the load
//! that retries add. The other retries are free: an empty budget must not hinder a failover, and a
//! node that refuses at once has done almost no work.
//!
//! # Writes in doubt
//!
//! Each attempt sends a *copy* of the request. All copies of a write have the same idempotency key,
//! so the cluster applies at most one. Once a node may have acted on a copy, the write is **in
//! doubt**, and stays so. The table has exceptions for such a write, because the client must not be
//! told `not_applied`: that outcome promises that no copy has counted or ever will. The client gets
//! a success, a refusal that the cluster has recorded under the key, or the outcome `unknown`.
//!
//! # Late copies
//!
//! An unanswered copy may take effect much later, when the cluster has already dropped the key. So
//! each write has the header `Idempotency-Since`: a log index from before its first unanswered
//! copy. If the cluster has dropped keys from after that index, the index has *expired*, and the
//! cluster refuses the copy. To *renew* the index is to send the write again with a later one. That
//! is safe only while the write is not in doubt. The balancer never renews an index that the client
//! has set.

#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::problem::Outcome;
use crate::request::RequestKind;

/// The balancer gives up after this many rounds, unless the last round had a temporary failure,
/// such as an election. While each round has one, the balancer goes on until the deadline.
const HOPELESS_ROUNDS_MAX: u32 = 2;

/// Exponential backoff, without jitter: the pause after a round doubles from `PAUSE_MIN` up to
/// `PAUSE_MAX`. An election with the default timeouts takes a few hundred milliseconds.
const PAUSE_MIN: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// The most renewals of one write's `Idempotency-Since`. One is enough, unless the cluster drops
/// keys within a round trip.
const RENEWALS_MAX: u32 = 8;

/// How an attempt has ended. The variants follow the rows of the table.
///
/// A node of another cluster may answer at a node's address. So each request names the id of a
/// cluster, and a node with another id refuses the request with status 421.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AttemptEnd {
    /// There was no connection, or the node belongs to another cluster.
    NotDelivered,
    /// The balancer has stopped waiting for a connection to this node, and has sent nothing.
    Withdrawn,
    /// The request needs a separate connection, in place of the multiplexed one that requests
    /// share. If the request `was_sent`, the node could not answer on the multiplexed connection,
    /// for example because the answer is too long. Otherwise that connection was full or closed.
    Diverted { was_sent: bool },
    /// The node has sent 421, although it belongs to the cluster that the balancer serves. The
    /// balancer has settled on that cluster only after it sent the request, as happens at the end
    /// of a cluster's first election.
    OutdatedCluster,
    /// The node has sent 421, because the client itself has named another cluster than the one
    /// that this balancer serves.
    WrongCluster,
    /// The request was sent, and the connection broke or the balancer stopped waiting.
    NoAnswer,
    /// There is no answer, and a majority of the nodes name the node with this id as their leader.
    NewLeader(u64),
    /// A refusal after which the request may be sent again. Its outcome says whether the node may
    /// have acted.
    Refused(Outcome, Cause),
    /// The node has refused with `idempotency_key_expired`: the `Idempotency-Since` has expired.
    /// The refusal offers a later index for a renewal.
    KeyExpired,
    /// Any other answer. It `is_final` if it holds for all copies of the write, as a success or a
    /// refusal that is recorded under the key does.
    Answered { is_final: bool },
}

/// The cause of a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// Status 503 for a temporary reason, such as an election.
    Unavailable,
    /// Another status for a temporary reason, such as a timeout.
    Transient,
    /// A reason that a retry does not remove, such as a full disk.
    Lasting,
    /// The overloaded leader sheds this write. Any other node would forward it to the same leader.
    Shed,
}

/// What the balancer does after an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryStep {
    /// Give the node's answer to the client.
    HandOn,
    /// Give the client the refusal of an expired index, but remove the later index that it offers.
    /// The client cannot know that the balancer has sent other copies, and must not renew.
    HandOnWithoutRenewal,
    /// Tell the client that it has named the wrong cluster.
    RefuseCluster,
    /// Make no further attempt, and answer the client with an error.
    GiveUp,
    /// Go on with the round.
    NextNode { is_charged: bool },
    /// Try the same node again on a separate connection, and then go on with the round.
    Resend,
    /// Renew the index, and restart the round at the same node.
    Renew,
    /// Restart the round at the new leader.
    FollowLeader,
}

/// What the policy remembers about the earlier attempts of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RetryState {
    kind: RequestKind,
    is_in_doubt: bool,
    /// The number of rounds in which all nodes have failed.
    rounds: u32,
    /// An attempt of the current round has failed for a reason that may be gone in the next round.
    has_temporary_failure: bool,
    renewals: u32,
    /// The leader of the last `FollowLeader` step.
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

    /// Applies the table to the end of an attempt. Returns the new state, and the step to take.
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
            // The next attempt names the right cluster, unless the write is in doubt. Such a write
            // may have to keep naming the cluster of its earlier copies, which knows its key.
            AttemptEnd::OutdatedCluster => !self.is_in_doubt,
            _ => false,
        };
        if is_temporary {
            self.has_temporary_failure = true;
        }

        let step = match event {
            // An `Operation` is an operator's change. It has no idempotency key, so a second copy
            // could count too.
            _ if self.is_in_doubt && self.kind == RequestKind::Operation => RetryStep::GiveUp,
            // Refusing tells the client that nothing has counted. So a write in doubt is not
            // refused, and goes to the next node below.
            AttemptEnd::WrongCluster if !self.is_in_doubt => RetryStep::RefuseCluster,
            AttemptEnd::Diverted { .. } => RetryStep::Resend,
            AttemptEnd::NotDelivered
            | AttemptEnd::Withdrawn
            | AttemptEnd::OutdatedCluster
            | AttemptEnd::WrongCluster => RetryStep::NextNode { is_charged: false },
            AttemptEnd::NoAnswer => RetryStep::NextNode { is_charged: true },
            // Following a leader restarts the round. If the request followed the same leader again
            // and again, the round would never end.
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
            // A shed write ends here, unless it is in doubt: then only another attempt can learn
            // its outcome.
            AttemptEnd::Refused(_, Cause::Shed) if !self.is_in_doubt => RetryStep::GiveUp,
            AttemptEnd::Refused(..) => RetryStep::NextNode { is_charged: true },
            // An earlier copy may have counted under a key that the cluster has dropped since. With
            // a later index, the write would count again.
            AttemptEnd::KeyExpired if self.is_in_doubt => RetryStep::HandOnWithoutRenewal,
            // The balancer renews only an index that it has chosen itself.
            AttemptEnd::KeyExpired if self.takes_latest_index() && self.renewals < RENEWALS_MAX => {
                self.renewals += 1;
                RetryStep::Renew
            }
            // This refusal holds for one copy only, and an earlier copy may still count. Giving up
            // tells the client that the outcome is `unknown`.
            AttemptEnd::Answered { is_final: false } if self.is_in_doubt => RetryStep::GiveUp,
            AttemptEnd::KeyExpired | AttemptEnd::Answered { .. } => RetryStep::HandOn,
        };
        (self, step)
    }

    /// Ends a round in which all nodes have failed, as they do during an election. Returns the new
    /// state and the pause before the next round, or `None` to give up.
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

    /// Whether the next attempt gets the latest log index that the balancer knows as its
    /// `Idempotency-Since`. A write in doubt keeps the index that it has. So does a write whose
    /// client has set the header itself, for which `sets_since` is false.
    pub(crate) fn takes_latest_index(self) -> bool {
        self.kind == RequestKind::Write { sets_since: true } && !self.is_in_doubt
    }
}
