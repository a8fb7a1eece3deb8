//! The reads that wait, at a leader and at a follower, and the lease of a leader.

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
    /// The round that must be confirmed, and the index to read at; `None` until that round starts.
    pub(super) confirmation: Option<(Round, LogIndex)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Requester {
    Here(ReadId),
    Follower { id: NodeId, ticket: RequestId },
}

/// The leader's lease: the time during which no other node can be elected, if clocks drift no more
/// than configured.
///
/// A follower that has heard from its leader refuses its vote for an election timeout (see
/// `leader_is_alive`). The followers hear a round after it is sent, so the lease counts from when
/// the leader *sent* the last round that a majority has answered (thesis §6.4.1).
#[derive(Clone, Debug, Hash)]
pub(super) struct Lease {
    /// The rounds that no majority has answered yet, and when the leader sent them.
    sent: VecDeque<(Round, Instant)>,
    from: Option<Instant>,
    /// Whether the leader has agreed to an election, which may come at any time.
    revoked: bool,
}

impl Lease {
    /// The most rounds that are remembered; the lease of an older one has run out anyway.
    const ROUNDS_MAX: usize = 64;

    pub(super) fn new(now: Instant) -> Self {
        Self { sent: VecDeque::from([(Round(1), now)]), from: None, revoked: false }
    }

    pub(super) fn on_round_sent(&mut self, round: Round, now: Instant) {
        if self.sent.len() == Self::ROUNDS_MAX {
            self.sent.pop_front();
        }
        self.sent.push_back((round, now));
    }

    pub(super) fn on_round_confirmed(&mut self, round: Round) {
        while let Some(&(_, at)) = self.sent.front().filter(|(sent, _)| *sent <= round) {
            self.from = Some(at);
            self.sent.pop_front();
        }
    }

    /// Clears the lease, for a node with leases off, which does not use it.
    pub(super) fn clear(&mut self) {
        *self = Self { sent: VecDeque::new(), from: None, revoked: false };
    }

    /// Ends the lease for the rest of the term.
    pub(super) fn revoke(&mut self) {
        self.revoked = true;
    }

    pub(super) fn check_invariants(&self) {
        assert!(self.sent.len() <= Self::ROUNDS_MAX, "unconfirmed rounds pile up");
    }

    pub(super) fn is_valid(&self, now: Instant, duration: Option<Duration>) -> bool {
        let (Some(from), Some(duration)) = (self.from, duration) else {
            return false;
        };
        !self.revoked && now < from.after(duration)
    }
}

/// A read that waits until an index is known to be committed here.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct MinIndexRead {
    pub(super) id: ReadId,
    pub(super) index: LogIndex,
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
    /// Whether the leader must not answer one of them from its lease.
    pub(super) queued_strict: bool,
    pub(super) asked: Option<ReadIndexRequest>,
}

/// A request to the leader. There is one at a time; all reads that queue up meanwhile share the
/// next.
#[derive(Clone, Debug, Hash)]
pub(super) struct ReadIndexRequest {
    pub(super) ticket: RequestId,
    pub(super) lease: bool,
    /// The commit index before the request left. A leader with the same history answers no less.
    pub(super) commit: LogIndex,
    pub(super) reads: Vec<ReadId>,
    pub(super) retry_due: Instant,
}

impl FollowerReads {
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
