//! The state of the reads that wait at a leader or a follower, and the lease of a leader. The
//! protocol is in `read.rs`.
//!
//! A read waits for its *read index*: the index that the state machine must have applied before it
//! serves the read. The leader gives out its commit index for that, once it knows that it still
//! leads (thesis §6.4). It learns this from a *round*, a numbered broadcast of heartbeats, which is
//! *confirmed* when a majority has answered it.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use crate::alarm::{Alarm, TimeNormalizer};
use crate::message::{RequestId, Round};
use crate::output::ReadId;
use crate::types::{Instant, LogIndex, NodeId};

/// A read that waits at the leader.
#[derive(Clone, Debug, Hash)]
pub(super) struct PendingRead {
    pub(super) asker: Requester,
    /// The round that must be confirmed before the read is answered, and the read index that the
    /// answer will give. `None` until the leader starts that round.
    pub(super) confirmation: Option<(Round, LogIndex)>,
}

/// Where the answer to a read goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Requester {
    /// To the caller of this node.
    Here(ReadId),
    /// To a follower, which recognizes the answer to its request by `ticket`.
    Follower { id: NodeId, ticket: RequestId },
}

/// The leader's lease: the time during which no other node can be elected, if clocks drift no more
/// than configured.
///
/// A follower that has heard from its leader refuses to vote for the length of an election timeout.
/// The leader does not know when a follower heard a round, only that it was after the round was
/// sent. So the lease counts from when the leader *sent* the last confirmed round (thesis §6.4.1).
#[derive(Clone, Debug, Hash)]
pub(super) struct Lease {
    /// The rounds that no majority has answered yet, and when the leader sent them, oldest first.
    unconfirmed: VecDeque<(Round, Instant)>,
    /// When the leader sent the last confirmed round; `None` until a round is confirmed.
    start: Option<Instant>,
    /// Whether the leader has told another node to take over. Followers do not refuse their votes
    /// to that node, and its election may come at any time, so the lease is void.
    revoked: bool,
}

impl Lease {
    /// How many unconfirmed rounds are remembered. Forgetting a round is safe, because the only
    /// effect is that its confirmation does not extend the lease.
    const ROUNDS_MAX: usize = 64;

    /// The lease of a leader that was elected at `now`, when its first round begins.
    pub(super) fn new(now: Instant) -> Self {
        Self { unconfirmed: VecDeque::from([(Round(1), now)]), start: None, revoked: false }
    }

    pub(super) fn on_round_sent(&mut self, round: Round, now: Instant) {
        if self.unconfirmed.len() == Self::ROUNDS_MAX {
            self.unconfirmed.pop_front();
        }
        self.unconfirmed.push_back((round, now));
    }

    /// Notes that a majority has answered the round `confirmed`, which confirms all earlier rounds
    /// as well.
    pub(super) fn on_round_confirmed(&mut self, confirmed: Round) {
        while let Some(&(round, sent_at)) = self.unconfirmed.front()
            && round <= confirmed
        {
            self.start = Some(sent_at);
            self.unconfirmed.pop_front();
        }
    }

    /// Forgets all times. This is for the model checker, which runs without leases.
    pub(super) fn clear(&mut self) {
        *self = Self { unconfirmed: VecDeque::new(), start: None, revoked: false };
    }

    /// Ends the lease for the rest of the term.
    pub(super) fn revoke(&mut self) {
        self.revoked = true;
    }

    pub(super) fn check_invariants(&self) {
        assert!(self.unconfirmed.len() <= Self::ROUNDS_MAX, "unconfirmed rounds pile up");
    }

    /// Whether the lease holds at `now`. `duration` is its length, or `None` if leases are off.
    pub(super) fn is_valid(&self, now: Instant, duration: Option<Duration>) -> bool {
        let (Some(start), Some(duration)) = (self.start, duration) else {
            return false;
        };
        !self.revoked && now < start.after(duration)
    }
}

/// A read that brings its own read index, and waits until this node knows that index to be
/// committed. It needs no leader.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct MinIndexRead {
    pub(super) id: ReadId,
    pub(super) index: LogIndex,
    /// When the read fails.
    pub(super) until: Instant,
}

impl MinIndexRead {
    pub(super) fn normalize_time(&mut self, normalizer: TimeNormalizer) {
        normalizer.normalize_deadline(&mut self.until, Alarm::Other);
    }
}

/// Reads that wait at a follower.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct FollowerReads {
    /// Reads for which this node has not asked the leader yet.
    pub(super) queued: Vec<ReadId>,
    /// Whether any read in `queued` needs a round, and does not accept the leader's lease instead.
    pub(super) queued_refuse_lease: bool,
    /// The request that the leader has not answered yet.
    pub(super) asked: Option<ReadIndexRequest>,
}

/// A follower's request for a read index. A follower has one open request at a time. The reads that
/// begin meanwhile share the next request.
#[derive(Clone, Debug, Hash)]
pub(super) struct ReadIndexRequest {
    /// Identifies the request. The leader repeats it in the answer.
    pub(super) ticket: RequestId,
    /// Whether the leader may answer from its lease.
    pub(super) accepts_lease: bool,
    /// This node's commit index when it first sent the request. If the leader answers with a lower
    /// read index, the leader lacks committed entries.
    pub(super) commit: LogIndex,
    pub(super) reads: Vec<ReadId>,
    /// When to send the request again.
    pub(super) retry_due: Instant,
}

impl FollowerReads {
    /// When to repeat the open request, or `FAR_FUTURE` if there is none.
    pub(super) fn retry_deadline(&self) -> Instant {
        self.asked.as_ref().map_or(Instant::FAR_FUTURE, |asked| asked.retry_due)
    }

    pub(super) fn normalize_time(&mut self, normalizer: TimeNormalizer) {
        if let Some(asked) = &mut self.asked {
            normalizer.normalize_deadline(&mut asked.retry_due, Alarm::Heartbeat);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.queued.len() + self.asked.as_ref().map_or(0, |asked| asked.reads.len())
    }
}
