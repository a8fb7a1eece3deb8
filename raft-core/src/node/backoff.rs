//! Election backoff: an election must fit into its timeout (§5.6). If links or disks are so slow
//! that a vote takes longer, no election ever ends. So a node measures how long votes take, and
//! lengthens its election timer to a multiple of that latency.
//!
//! A *ballot* names one campaign for votes or pre-votes, and each answer repeats it. The node
//! remembers when it sent each ballot, and so can time the answers. It also times the *sync*, the
//! write that makes its own vote durable. Only these measurements lengthen the timer, never
//! silence. They are dropped when a leader is known, so the next failover begins with the
//! configured timeout.
//!
//! Two waits never grow:
//!
//! - The wait for a leader's heartbeat, because leader stickiness and leases rest on it. A follower
//!   that times out too early does no harm: the next heartbeat ends its pre-vote before the slow
//!   answers arrive.
//! - The wait between pre-votes, so that an election follows at once when a partition heals.
//!   Instead, late answers to an earlier pre-vote count for the current one.

use alloc::collections::{BTreeMap, VecDeque};
use core::time::Duration;

use super::Node;
use crate::alarm::Alarm;
use crate::latency::{Decay, Estimate};
use crate::message::{Ballot, BallotKind};
use crate::status::RoleKind;
use crate::types::{Instant, LogPosition, NodeId};

/// How many sent ballots a node remembers. It sends about one in each election timeout, and an
/// extra one when a link comes up.
const BALLOTS_MAX: usize = 32;

/// The latencies that a node has measured since it last knew a leader.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct ElectionBackoff {
    pub(super) wait: ElectionWait,
    /// The latest ballots, oldest first.
    sent: VecDeque<SentBallot>,
    voters: BTreeMap<NodeId, VoterLatency>,
    /// The time to store this node's own term and vote.
    sync: Estimate,
}

/// What the election timer waits for.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) enum ElectionWait {
    /// A heartbeat or the next pre-vote: the configured timeout applies.
    #[default]
    Configured,
    /// The votes for this node.
    OwnElection,
    /// The election of another node.
    OtherCandidate,
}

#[derive(Clone, Copy, Debug, Hash)]
struct SentBallot {
    ballot: Ballot,
    at: Instant,
    /// Whether late answers may still count: the ballot is a pre-vote, and this node has been a
    /// pre-candidate ever since it sent it.
    is_open: bool,
}

#[derive(Clone, Copy, Debug, Default, Hash)]
struct VoterLatency {
    /// How long the answer to a pre-vote takes: a round trip.
    pre_vote: Estimate,
    /// How long the answer to a vote takes: a round trip and the voter's sync.
    vote: Estimate,
}

impl ElectionBackoff {
    pub(super) fn on_ballot_sent(&mut self, ballot: Ballot, at: Instant) {
        if self.sent.len() == BALLOTS_MAX {
            self.sent.pop_front();
        }
        let is_pre_vote = ballot.kind == BallotKind::PreVote;
        self.sent.push_back(SentBallot { ballot, at, is_open: is_pre_vote });
    }

    pub(super) fn on_vote_stored(&mut self, took: Duration, election_timeout: Duration) {
        self.sync.record(took, Decay::Quick, election_timeout);
    }

    pub(super) fn on_round_trip(
        &mut self,
        voter: NodeId,
        took: Duration,
        election_timeout: Duration,
    ) {
        let latency = self.voters.entry(voter).or_default();
        latency.pre_vote.record(took, Decay::Quick, election_timeout);
    }

    /// No answer to the pre-votes so far counts any more.
    pub(super) fn close_pre_votes(&mut self) {
        for sent in &mut self.sent {
            sent.is_open = false;
        }
    }

    /// Forgets all times, for a model checker. The checker may end any wait at any step, so the
    /// latencies do not matter. Only the open pre-votes stay, and each answer to them is in time.
    pub(super) fn normalize_time(&mut self) {
        let Self { wait, sent, voters, sync } = self;
        *wait = ElectionWait::Configured;
        *sync = Estimate::default();
        voters.clear();
        sent.retain(|it| it.is_open);
        for ballot in sent {
            ballot.at = Alarm::ORIGIN;
        }
    }

    fn find(&self, ballot: Ballot) -> Option<SentBallot> {
        self.sent.iter().find(|it| it.ballot == ballot).copied()
    }
}

impl Node {
    /// Election backoff: how long a vote takes, with its round trip and its sync, as far as this
    /// node has measured since it last knew a leader. The result is at most 16
    /// [election timeouts](crate::Config::election_timeout). An election gets two to four times as
    /// long, if that is more than one election timeout.
    #[must_use]
    pub fn election_latency(&self) -> Duration {
        let sync = self.backoff.sync.get();
        // The answer to a pre-vote needs no sync, so it says nothing about the voter's disk. That
        // disk counts as being at least as slow as this node's.
        let vote_time =
            |voter: &VoterLatency| voter.vote.get().max(voter.pre_vote.get().saturating_add(sync));
        // Until a voter has answered, only this node's own sync is known.
        let slowest = self.backoff.voters.values().map(vote_time).max().unwrap_or(sync);
        let capped = Estimate::new(slowest, self.config.election_timeout);
        capped.get()
    }

    /// How much longer than configured the election timer runs.
    pub(super) fn election_backoff(&self) -> Duration {
        let latencies = match self.backoff.wait {
            ElectionWait::Configured => return Duration::ZERO,
            ElectionWait::OwnElection => 2,
            // This is long enough for the other candidate to begin its second attempt.
            ElectionWait::OtherCandidate => 4,
        };
        let needed = self.election_latency().saturating_mul(latencies);
        needed.saturating_sub(self.config.election_timeout)
    }

    /// Lengthens the running election timer for an election that has begun with a ballot of `kind`.
    pub(super) fn await_election(&mut self, wait: ElectionWait, kind: BallotKind) {
        self.backoff.wait = wait;
        if kind == BallotKind::Transfer {
            // A leadership transfer skips the pre-vote, so no voter has been measured. But a commit
            // takes a round trip and a sync, like a vote. So the commit latency stands in for a
            // voter's latency, and is stored under this node's own id.
            self.backoff.voters.entry(self.config.id).or_default().vote = self.commit_estimate();
        }
    }

    /// Breaks the tie between two candidates of one term. Random jitter cannot do that if a message
    /// takes longer than the range of the jitter. So the candidate with the older log, or else the
    /// lower id, waits longer, and the rival's next attempt comes first.
    pub(super) fn on_rival_candidate(&mut self, rival: NodeId, last: LogPosition) {
        if self.role.kind() == RoleKind::Candidate
            && (last, rival) > (self.log.last(), self.config.id)
        {
            self.backoff.wait = ElectionWait::OtherCandidate;
        }
    }

    /// Whether an answer to an earlier pre-vote counts for the current one. That pre-vote must be
    /// open, and the answer no later than the latencies measured so far allow.
    pub(super) fn is_pre_vote_in_time(&self, ballot: Ballot) -> bool {
        let timeout = self.timeout_for(self.election_latency());
        let Some(sent) = self.backoff.find(ballot) else { return false };
        sent.is_open && self.now.since(sent.at) < timeout
    }

    /// Takes a sample from any answer, also from a refusal or one of an earlier term.
    pub(super) fn measure_vote_reply(&mut self, from: NodeId, ballot: Ballot) {
        let Some(sent) = self.backoff.find(ballot) else { return };
        if !self.membership().is_voter(from) {
            return;
        }
        let voter = self.backoff.voters.entry(from).or_default();
        let estimate = match ballot.kind {
            BallotKind::PreVote => &mut voter.pre_vote,
            BallotKind::Vote | BallotKind::Transfer => &mut voter.vote,
        };
        estimate.record(self.now.since(sent.at), Decay::Quick, self.config.election_timeout);
    }

    /// How long this node waits for an answer, if such answers have lately taken `latency`.
    pub(super) fn timeout_for(&self, latency: Duration) -> Duration {
        self.config.election_timeout.max(latency.saturating_mul(2))
    }
}
