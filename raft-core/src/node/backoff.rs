//! Election backoff: an election must fit into its timeout (§5.6), so a node that finds the others
//! slow gives it more time.
//!
//! The evidence is how long answers and syncs have taken, never silence. It is dropped when a leader
//! is known, so the next failover begins with the configured timeout. Two waits never grow:
//!
//! - That for a leader's heartbeat, on which stickiness and leases rest. A follower that times out too
//!   early does no harm: the next heartbeat ends its pre-vote before the slow answers arrive.
//! - That between pre-votes, so that a partition heals at once. Instead, late answers still count.

use alloc::collections::{BTreeMap, VecDeque};
use core::time::Duration;

use super::Node;
use crate::alarm::Alarm;
use crate::latency::{Decay, Estimate};
use crate::message::{Ballot, BallotKind};
use crate::status::RoleKind;
use crate::types::{Instant, LogPosition, NodeId};

/// How many ballots a node remembers. They are an election timeout apart, unless a link comes up.
const BALLOTS_MAX: usize = 32;

/// The latencies that a node has measured since it last knew a leader.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct ElectionBackoff {
    pub(super) wait: ElectionWait,
    sent: VecDeque<SentBallot>,
    voters: BTreeMap<NodeId, VoterLatency>,
    /// The time to store this node's own term and vote.
    sync: Estimate,
}

/// The purpose of the election timer, with its length as a multiple of the latency.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) enum ElectionWait {
    #[default]
    Configured = 0,
    OwnElection = 2,
    /// Long enough for that node to begin its second attempt.
    OtherCandidate = 4,
}

#[derive(Clone, Copy, Debug, Hash)]
struct SentBallot {
    ballot: Ballot,
    at: Instant,
    /// It is a pre-vote, and this node has been a pre-candidate ever since.
    is_open: bool,
}

#[derive(Clone, Copy, Debug, Default, Hash)]
struct VoterLatency {
    /// A round trip.
    pre_vote: Estimate,
    /// A round trip and the voter's sync.
    vote: Estimate,
}

impl ElectionBackoff {
    pub(super) fn on_ballot_sent(&mut self, ballot: Ballot, at: Instant) {
        if self.sent.len() == BALLOTS_MAX {
            self.sent.pop_front();
        }
        self.sent.push_back(SentBallot { ballot, at, is_open: !ballot.kind.binds() });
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
        self.voters.entry(voter).or_default().pre_vote.record(took, Decay::Quick, election_timeout);
    }

    /// No answer to the pre-votes so far counts any more.
    pub(super) fn close_pre_votes(&mut self) {
        for sent in &mut self.sent {
            sent.is_open = false;
        }
    }

    /// Without time, each answer to an open pre-vote is in time, and each wait may end at any step.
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
    /// Election backoff: how long a vote takes, with its round trip and its sync, as far as this node
    /// has measured since it last knew a leader. An election gets two to four times as long, if that
    /// is more than the [election timeout](crate::Config::election_timeout). It is at most 16 of those.
    #[must_use]
    pub fn election_latency(&self) -> Duration {
        let sync = self.backoff.sync.get();
        // Until a vote has shown better, the voter's disk counts as being as slow as this one.
        let vote_time =
            |voter: &VoterLatency| voter.vote.get().max(voter.pre_vote.get().saturating_add(sync));
        let slowest = self.backoff.voters.values().map(vote_time).max().unwrap_or(sync);
        Estimate::new(slowest, self.config.election_timeout).get()
    }

    /// How much longer than configured the election timer runs.
    pub(super) fn election_backoff(&self) -> Duration {
        match self.backoff.wait {
            ElectionWait::Configured => Duration::ZERO,
            wait => {
                let needed = self.election_latency().saturating_mul(wait as u32);
                needed.saturating_sub(self.config.election_timeout)
            }
        }
    }

    /// Waits for the election of this node or another one.
    pub(super) fn await_election(&mut self, wait: ElectionWait, kind: BallotKind) {
        self.backoff.wait = wait;
        if kind == BallotKind::Transfer {
            // No pre-vote has measured anything, but a commit takes a round trip and a sync too.
            self.backoff.voters.entry(self.config.id).or_default().vote = self.commit_estimate();
        }
    }

    /// Breaks the tie of a split vote. Jitter cannot, if a message takes longer than its range.
    pub(super) fn on_rival_candidate(&mut self, rival: NodeId, last: LogPosition) {
        if self.role.kind() == RoleKind::Candidate
            && (last, rival) > (self.log.last(), self.config.id)
        {
            self.backoff.wait = ElectionWait::OtherCandidate;
        }
    }

    /// Whether an answer to an earlier pre-vote counts: it is no later than others have led this node to expect.
    pub(super) fn is_pre_vote_in_time(&self, ballot: Ballot) -> bool {
        let timeout = self.timeout_for(self.election_latency());
        self.backoff.find(ballot).is_some_and(|it| it.is_open && self.now.since(it.at) < timeout)
    }

    /// Takes a sample from any answer, also from a refusal or one of an earlier term.
    pub(super) fn measure_vote_reply(&mut self, from: NodeId, ballot: Ballot) {
        let Some(sent) = self.backoff.find(ballot) else { return };
        if !self.membership().is_voter(from) {
            return;
        }
        let voter = self.backoff.voters.entry(from).or_default();
        let estimate = if ballot.kind.binds() { &mut voter.vote } else { &mut voter.pre_vote };
        estimate.record(self.now.since(sent.at), Decay::Quick, self.config.election_timeout);
    }

    /// How long this node waits for an answer that has lately taken this long.
    pub(super) fn timeout_for(&self, latency: Duration) -> Duration {
        self.config.election_timeout.max(latency.saturating_mul(2))
    }
}
