//! Election backoff: an election must fit into its timeout (§5.6). If links or disks are so slow
//! that a vote takes longer, no election ever ends. So a node measures how long votes take, and
//! lengthens its election timer to a multiple of that latency.
//!
//! A *ballot* names one campaign for votes or pre-votes, and each answer repeats the ballot. The
//! node remembers when it sent each ballot, and so can time the answers. It also times its *sync*,
//! the write that makes its own vote durable. The *election latency* is the resulting estimate of
//! how long the slowest voter takes to answer a request for its vote.
//!
//! Only these measurements lengthen the timer; missing answers do not. The node forgets the
//! measurements when it learns of a leader, so the next failover begins with the configured
//! timeout.
//!
//! Two waits never grow:
//!
//! - The wait for a leader's heartbeat. Leases rely on its length, and so does the time for which a
//!   follower refuses to help depose its leader. On slow links a follower may therefore time out
//!   too early. That does no harm: the next heartbeat ends its pre-vote before the answers arrive.
//! - The wait between pre-votes, so that an election follows at once when a partition heals. On
//!   slow links a pre-vote then ends before its answers arrive. To make up for that, the pre-vote
//!   stays *open*: late answers to it count for the current pre-vote.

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
    /// Whether late answers may still count. That is so for a pre-vote, as long as this node stays
    /// a pre-candidate.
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

    /// Records a round trip to `voter` that was measured in another way. It counts like the answer
    /// to a pre-vote, which takes a round trip too.
    pub(super) fn on_round_trip(
        &mut self,
        voter: NodeId,
        took: Duration,
        election_timeout: Duration,
    ) {
        let latency = self.voters.entry(voter).or_default();
        latency.pre_vote.record(took, Decay::Quick, election_timeout);
    }

    /// Closes all pre-votes that were sent so far, so that late answers to them no longer count.
    pub(super) fn close_pre_votes(&mut self) {
        for sent in &mut self.sent {
            sent.is_open = false;
        }
    }

    /// Forgets all times, for a model checker. The checker may end any wait at any step, so the
    /// latencies do not matter. Only the open pre-votes stay. They count as sent at the checker's
    /// present time, `Alarm::ORIGIN`, so no answer to them is too late.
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
    /// How long the slowest voter takes to answer a request for its vote: a round trip and a sync.
    /// This is an estimate from what the node has measured since it last knew a leader, and is at
    /// most 16 [election timeouts](crate::Config::election_timeout).
    ///
    /// The node waits two of these latencies for its own election, and four for that of another
    /// node, but always at least an election timeout.
    #[must_use]
    pub fn election_latency(&self) -> Duration {
        let sync = self.backoff.sync.get();
        // A voter may have answered only pre-votes. These need no sync, and so say nothing about
        // the voter's disk. This node's own sync is added to them as a guess.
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

    /// Notes that an election has begun with a ballot of `kind`, so that the running election timer
    /// allows for its latency. `wait` says whose election it is.
    pub(super) fn await_election(&mut self, wait: ElectionWait, kind: BallotKind) {
        self.backoff.wait = wait;
        if kind == BallotKind::Transfer {
            // A leadership transfer skips the pre-vote, so no voter has been measured. But a commit
            // takes a round trip and a sync, like a vote. So the commit latency stands in for a
            // voter's latency, and is stored under this node's own id.
            self.backoff.voters.entry(self.config.id).or_default().vote = self.commit_estimate();
        }
    }

    /// Breaks the tie if this node is a candidate, and `rival`, whose log ends at `last`, is a
    /// candidate of the same term. Random jitter cannot break it if a message takes longer than the
    /// range of the jitter. So the candidate with the older log waits longer, and lets the other
    /// try again first. With equal logs, the candidate with the lower id waits.
    pub(super) fn on_rival_candidate(&mut self, rival: NodeId, last: LogPosition) {
        if self.role.kind() == RoleKind::Candidate
            && (last, rival) > (self.log.last(), self.config.id)
        {
            self.backoff.wait = ElectionWait::OtherCandidate;
        }
    }

    /// Whether an answer to the earlier pre-vote `ballot` counts for the current pre-vote. The
    /// earlier one must be open, and the answer must not be much later than the election latency
    /// suggests.
    pub(super) fn is_pre_vote_in_time(&self, ballot: Ballot) -> bool {
        let timeout = self.timeout_for(self.election_latency());
        let Some(sent) = self.backoff.find(ballot) else { return false };
        sent.is_open && self.now.since(sent.at) < timeout
    }

    /// Measures how long the answer to `ballot` has taken. A refusal or an answer of an earlier
    /// term is as good a sample as any other.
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
