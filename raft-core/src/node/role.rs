//! The roles of Figure 4, and how a node moves between them. Each role owns its data: votes exist
//! only while campaigning, progress only while leading.
//!
//! A leader numbers its broadcasts of heartbeats, which are called *rounds*. When a majority has
//! answered a round, the leader knows that it still led when the round began (thesis §6.4).

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use super::Node;
use super::backoff::{ElectionBackoff, ElectionWait};
use super::pending_reads::{FollowerReads, Lease, PendingRead};
use crate::entry::{Entry, Payload};
use crate::event::Event;
use crate::latency::{Estimate, Stopwatch};
use crate::message::{Ballot, BallotKind, Round};
use crate::progress::Progress;
use crate::refusal::ReadRefused;
use crate::status::RoleKind;
use crate::types::{Instant, LogIndex, NodeId, TERM_MAX, Term};
use crate::write::HardState;

/// The role of a node, with the data that only this role needs.
#[derive(Clone, Debug, Hash)]
pub(super) enum Role {
    Follower(FollowerState),
    /// Asks whether it would be elected (thesis §9.6).
    PreCandidate(Candidacy),
    Candidate(Candidacy),
    Leader(Leader),
}

#[derive(Clone, Debug, Default, Hash)]
pub(super) struct FollowerState {
    /// The leader of this term, once this node has heard from it.
    pub(super) leader: Option<KnownLeader>,
    pub(super) reads: FollowerReads,
    /// For a leader that has stepped down in this term because no majority answered it: the node
    /// itself, and the voters whose answers have arrived since. If these are a majority, the
    /// answers were only slow, and the node campaigns without a pre-vote. Empty at other followers.
    pub(super) late_followers: BTreeSet<NodeId>,
}

/// The leader of the current term, as its follower sees it.
#[derive(Clone, Debug, Hash)]
pub(super) struct KnownLeader {
    pub(super) id: NodeId,
    /// This log matches the leader's up to this index. That stays true for the whole term, because
    /// a leader only appends.
    pub(super) verified: LogIndex,
    /// The index up to which this node has reported its log as durable.
    pub(super) acknowledged: LogIndex,
    /// The latest round that this node has received from the leader.
    pub(super) round: Round,
    /// Whether to answer the leader without waiting for more entries to become durable.
    pub(super) reply_due: bool,
}

#[derive(Clone, Debug, Hash)]
pub(super) struct Candidacy {
    /// Names this campaign in requests and answers, and says whether it is a pre-vote.
    pub(super) ballot: Ballot,
    /// The nodes that would vote, or have voted, for this node.
    pub(super) granted: Vec<NodeId>,
}

#[derive(Clone, Debug, Hash)]
pub(super) struct Leader {
    /// The other members, sorted by id.
    pub(super) peers: Vec<Progress>,
    /// The index of the entry that this leader appended when it was elected. Reads wait until it is
    /// committed (thesis §6.4).
    pub(super) opening: LogIndex,
    /// The last round that this leader has started.
    pub(super) round: Round,
    /// Measures how long a majority takes to answer a round.
    pub(super) round_trip: Stopwatch,
    /// The leader waits at least this long for answers from a majority before it steps down.
    pub(super) quorum_timeout_min: Duration,
    /// Until this time the leader does not step down for lack of answers. The node's caller sets
    /// this if it has a failure detector of its own, which sees that a majority is up.
    pub(super) excused_until: Instant,
    pub(super) heartbeat_due: Instant,
    pub(super) reads: VecDeque<PendingRead>,
    pub(super) lease: Lease,
    /// The leadership transfer in progress.
    pub(super) transfer: Option<LeadershipTransfer>,
    /// Whether this leader has tried to hand over because its state machine lags behind the log.
    pub(super) tried_transfer_on_apply_lag: bool,
}

/// A transfer of leadership that is in progress.
#[derive(Clone, Debug, Hash)]
pub(super) struct LeadershipTransfer {
    pub(super) to: NodeId,
    /// When the leader gives up the transfer.
    pub(super) deadline: Instant,
    /// Whether to send TimeoutNow as soon as the target has the whole log.
    pub(super) due: bool,
}

impl Role {
    pub(super) fn follower() -> Self {
        Self::Follower(FollowerState::default())
    }

    pub(super) fn kind(&self) -> RoleKind {
        match self {
            Self::Follower(_) => RoleKind::Follower,
            Self::PreCandidate(_) => RoleKind::PreCandidate,
            Self::Candidate(_) => RoleKind::Candidate,
            Self::Leader(_) => RoleKind::Leader,
        }
    }
}

impl Leader {
    pub(super) fn peer_mut(&mut self, id: NodeId) -> Option<&mut Progress> {
        self.peers.iter_mut().find(|peer| peer.id == id)
    }

    pub(super) fn peer(&self, id: NodeId) -> Option<&Progress> {
        self.peers.iter().find(|peer| peer.id == id)
    }
}

impl Node {
    /// The leader of the current term, if known.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        match &self.role {
            Role::Leader(_) => Some(self.config.id),
            Role::Follower(follower) => follower.leader.as_ref().map(|leader| leader.id),
            Role::PreCandidate(_) | Role::Candidate(_) => None,
        }
    }

    /// Whether this node assumes that a leader is alive, and so refuses its vote (thesis §4.2.3).
    /// That is so if it leads, or has heard from a leader within the shortest election timeout.
    /// The assumption outlasts a rise of the term, because the old leader's lease relies on it.
    pub(super) fn leader_is_alive(&self) -> bool {
        match &self.role {
            Role::Leader(_) => true,
            Role::Follower(_) => self.now < self.sticky_until,
            Role::PreCandidate(_) | Role::Candidate(_) => false,
        }
    }

    /// Until when this node assumes that a leader is alive (leader stickiness). That is an election
    /// timeout after it last heard from a leader, or `FAR_FUTURE` while it leads.
    #[must_use]
    pub const fn led_until(&self) -> Instant {
        match &self.role {
            Role::Leader(_) => Instant::FAR_FUTURE,
            _ => self.sticky_until,
        }
    }

    /// Becomes a follower in `term`, which is at least the current one; a new term has no vote yet
    /// (§5.1).
    pub(super) fn become_follower(&mut self, term: Term) {
        debug_assert!(term >= self.hard_state.term);
        if term > self.hard_state.term {
            self.hard_state.term = term;
            self.hard_state.voted_for = None;
        }
        // A follower keeps its timer: a higher term alone is no reason to wait longer (§5.2).
        if !matches!(self.role, Role::Follower(_)) {
            self.reset_election_timer();
        }
        self.change_role(Role::follower());
    }

    /// Starts a pre-vote, without changing the term (thesis §9.6).
    pub(super) fn become_pre_candidate(&mut self) {
        let campaign = self.new_campaign(BallotKind::PreVote);
        self.change_role(Role::PreCandidate(campaign));
        self.reset_election_timer();
    }

    /// Starts an election in a new term and votes for itself (§5.2). That vote counts once it is
    /// durable.
    pub(super) fn become_candidate(&mut self, kind: BallotKind) {
        debug_assert!(!matches!(self.role, Role::Leader(_)) && kind.binds());
        let term = self.hard_state.term.next();
        let id = self.config.id;
        self.hard_state = HardState { term, voted_for: Some(id) };
        let campaign = self.new_campaign(kind);
        self.change_role(Role::Candidate(campaign));
        self.events.push(Event::Voted { term, candidate: id });
        self.reset_election_timer();
        // Where votes have proved slow, the election gets more time than the timer just set.
        self.await_election(ElectionWait::OwnElection, kind);
    }

    /// Becomes the leader, and opens the term with an entry of its own, so that the entries of
    /// earlier terms can be committed (§5.4.2, §8).
    pub(super) fn become_leader(&mut self) {
        debug_assert!(matches!(self.role, Role::Candidate(_)));
        debug_assert_eq!(self.hard_state.voted_for, Some(self.config.id));
        let last = self.log.last().index;
        let others = self.membership().nodes().filter(|&id| id != self.config.id);
        let peers = others.map(|id| Progress::new(id, last, self.now)).collect();

        // The first answers to heartbeats may take as long as the votes did. So the latency that
        // the election has measured is the first estimate of the round trip.
        let mut round_trip = Stopwatch::default();
        round_trip.estimate = Estimate::new(self.election_latency(), self.config.election_timeout);
        self.backoff = ElectionBackoff::default();

        self.change_role(Role::Leader(Leader {
            peers,
            opening: last.next(),
            round: Round(1),
            round_trip,
            quorum_timeout_min: self.quorum_timeout_min(),
            excused_until: Instant::default(),
            heartbeat_due: self.now.after(self.config.heartbeat_interval),
            tried_transfer_on_apply_lag: false,
            reads: VecDeque::new(),
            lease: Lease::new(self.now),
            transfer: None,
        }));
        self.append(Entry {
            index: last.next(),
            term: self.hard_state.term,
            timestamp: self.log.last_timestamp(),
            payload: Payload::Noop,
        });
    }

    /// Changes the role, and fails the reads that wait in the old one. Every change of role goes
    /// through here.
    fn change_role(&mut self, role: Role) {
        // A late answer to an earlier pre-vote can count for the current pre-vote, but only while
        // the node stays a pre-candidate. `backoff` remembers the earlier pre-votes.
        if !matches!(role, Role::PreCandidate(_)) {
            self.backoff.close_pre_votes();
        }
        // `commit_time` measures how long a commit takes. A measurement that goes on across a
        // change of role could include the wait for a new leader.
        self.commit_time.cancel();

        let before = core::mem::replace(&mut self.role, role);
        match before {
            Role::Leader(leader) => self.fail_leader_reads(leader.reads),
            Role::Follower(follower) => {
                self.fail_follower_reads(follower.reads, ReadRefused::LeadershipLost);
            }
            Role::PreCandidate(_) | Role::Candidate(_) => {}
        }
        self.emit_role_event();
    }

    pub(super) fn emit_role_event(&mut self) {
        let (role, term, leader) = (self.role.kind(), self.hard_state.term, self.leader());
        self.events.push(Event::Role { role, term, leader });
    }

    fn new_campaign(&mut self, kind: BallotKind) -> Candidacy {
        let campaign = self.next_request_id();
        Candidacy { ballot: Ballot { kind, campaign }, granted: Vec::new() }
    }

    /// Whether a write has been waiting for the disk for an election timeout. Such a node should
    /// not lead, because it could make nothing durable.
    fn is_disk_stalled(&self) -> bool {
        let oldest = self.outbox.oldest_write();
        oldest.is_some_and(|since| self.now.since(since) >= self.config.election_timeout)
    }

    /// Restarts the election timer, with jitter so that split votes are rare (§5.2).
    pub(super) fn reset_election_timer(&mut self) {
        let timeout = self.random.jittered_timeout(self.config.election_timeout);
        self.election_deadline = self.now.after(timeout);
        // The new timer runs as configured, without extra time for a slow election.
        self.backoff.wait = ElectionWait::Configured;
        // A node whose state machine lags gives way to other candidates for one timeout. With a new
        // timer it may do so again.
        self.gave_way = false;
    }

    /// When this node campaigns, or `FAR_FUTURE` if it may not.
    pub(super) fn election_timer(&self) -> Instant {
        if !self.may_campaign() {
            return Instant::FAR_FUTURE;
        }
        // The backoff lengthens the timeout where elections have proved slow. The caller can
        // forbid campaigns before `campaigns_from`.
        self.election_deadline.after(self.election_backoff()).max(self.campaigns_from)
    }

    pub(super) fn may_campaign(&self) -> bool {
        let has_next_term = self.hard_state.term < TERM_MAX;
        // A disk can lose entries that the node has acknowledged. `lost` is the last such entry,
        // and the node must not lead without it.
        let has_regained_lost_entries = self.log.last() >= self.lost();
        has_next_term
            && !self.is_disk_stalled()
            && has_regained_lost_entries
            // An id can be reused, so the member with this id may be another node.
            && self.configurations.matches_node_identity(&self.config)
            // A voter that is being removed may campaign until its removal is committed. Its log
            // may be the only one that can win an election (thesis §4.2.2).
            && self.configurations.is_possible_voter(self.config.id, self.commit_index)
    }
}
