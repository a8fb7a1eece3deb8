//! Elections (§5.2), the up-to-date rule (§5.4.1), pre-votes and stickiness (thesis §9.6, §4.2.3).
//!
//! `campaign` → `on_request_vote` at the others → `on_request_vote_reply` back at the candidate →
//! `tally_votes`. This exchange happens twice:
//!
//! 1. In the *pre-vote*, a pre-candidate asks whether it would be elected. It keeps its term, and
//!    the voters promise nothing, so a node that cannot win disturbs no leader.
//! 2. In the *vote*, the candidate starts a new term. This answer *binds*: a voter stores it, and
//!    votes for no other node in that term.
//!
//! A *ballot* names one such exchange, and says whether it is a pre-vote or a vote. Each answer
//! repeats the ballot of its request. *Stickiness* means that a node which has lately heard from a
//! leader helps no candidate. The *backoff* measures how long answers take, and lengthens the
//! election timer where they are slow.
//!
//! Raft assumes that disks keep what they have synced. Three additions cover disks that do not:
//!
//! - A voter may have acknowledged entries and then lost them. It demands these entries of a
//!   candidate as if it still had them (`lost_in`).
//! - Peers report entries that they know to be committed. A node neither votes for a log that ends
//!   before such an entry, nor wins with one (`block_election_of`).
//! - A node that returns with an empty disk is another candidate. So a vote goes to a node id
//!   together with its *directory*, the random id of its data directory.
//!
//! A leader's last messages can arrive after it has died. They restart the followers' timers, and
//! so can delay the election by one timeout.

use alloc::vec::Vec;

use super::Node;
use super::backoff::ElectionWait;
use super::role::{Candidacy, Role};
use crate::event::{Event, Ignored, VoteRefusal};
use crate::message::{Ballot, BallotKind, Message};
use crate::origin::Origin;
use crate::types::{LogPosition, NodeId};

impl Node {
    /// Starts a campaign, usually with a pre-vote, because this node has heard from no leader.
    pub(super) fn campaign(&mut self) {
        // A *late quorum* means that this node stepped down as the leader for lack of answers, and
        // that a majority has answered since. Those answers replace the pre-vote.
        if self.has_late_quorum() && !self.block_own_election() {
            self.become_candidate(BallotKind::Vote);
        } else {
            self.become_pre_candidate();
        }
        self.request_votes();
        self.count_own_vote();
    }

    /// Whether this node must not be elected, because its log ends before an entry that a peer has
    /// reported as committed. If so, this emits an event.
    fn block_own_election(&mut self) -> bool {
        self.block_election_of(self.log.last()).is_some()
    }

    /// Sends the ballot of the running campaign to all other voters.
    pub(super) fn request_votes(&mut self) {
        let (Role::PreCandidate(campaign) | Role::Candidate(campaign)) = &self.role else {
            return;
        };
        let ballot = campaign.ballot;
        // The backoff times the answers from the moment at which the requests leave. A pre-vote
        // leaves at once. A vote leaves only when it is durable, so `count_own_vote` notes that
        // moment.
        if !ballot.kind.binds() {
            self.backoff.on_ballot_sent(ballot, self.now);
        }

        let last = self.log.last();
        let membership = self.membership();
        let others =
            membership.nodes().filter(|&id| membership.is_voter(id) && id != self.config.id);
        for id in others.collect::<Vec<_>>() {
            self.send(id, Message::RequestVote { ballot, last });
        }
    }

    /// Handles a request for this node's vote or pre-vote, from a candidate whose log ends at
    /// `last`. `origin` has the candidate's directory and cluster id.
    ///
    /// `on_message` has already dropped the requests that stickiness forbids, and has moved this
    /// node to the term of the request.
    pub(super) fn on_request_vote(
        &mut self,
        from: NodeId,
        origin: Origin,
        ballot: Ballot,
        last: LogPosition,
    ) {
        let refusal = self.vote_rejection_reason(from, origin, ballot.kind, last);
        match refusal {
            Some(why) => self.events.push(Event::VoteRefused { candidate: from, why }),
            None if ballot.kind.binds() => self.cast_vote(from, origin, ballot.kind),
            // A granted pre-vote promises nothing and resets no timer.
            None => {}
        }

        // A node whose state machine lags normally defers its own campaign, to let another node
        // win. But if the candidate's log is behind, perhaps only this node can win.
        if matches!(refusal, Some(VoteRefusal::LogBehind { .. })) {
            self.cancel_campaign_deferral();
        }
        // If this node is a candidate too, the two may split the votes again. To break the tie, the
        // one with the older log or the lower id waits longer before its next attempt.
        if ballot.kind.binds() {
            self.on_rival_candidate(from, last);
        }

        // The outbox keeps the reply until the vote is durable.
        self.send(from, Message::RequestVoteReply { ballot, granted: refusal.is_none() });
    }

    /// Gives this node's vote of the term to `candidate`, and gives the candidate time to win.
    fn cast_vote(&mut self, candidate: NodeId, origin: Origin, kind: BallotKind) {
        let is_first_request = self.hard_state.voted_for.is_none();
        if is_first_request {
            self.events.push(Event::Voted { term: self.hard_state.term, candidate });
        }
        self.hard_state.voted_for = Some(candidate);
        self.voted_directory = origin.directory;
        self.reset_election_timer();
        self.await_election(ElectionWait::OtherCandidate, kind);
    }

    /// Why this node refuses a candidate whose log ends at `last`, or `None` if it grants the
    /// request.
    fn vote_rejection_reason(
        &mut self,
        from: NodeId,
        origin: Origin,
        kind: BallotKind,
        last: LogPosition,
    ) -> Option<VoteRefusal> {
        // The candidate's log must be at least as up-to-date as this node's (§5.4.1). Entries that
        // this node has lost count as part of its log.
        let needed = self.log.last().max(self.lost_in(origin.cluster));
        if last < needed {
            return Some(VoteRefusal::LogBehind { candidate: last, needed });
        }

        // A node votes for one candidate in a term, and may repeat that vote. The disk stores only
        // the candidate's id, so after a restart `voted_directory` is `None`. Then even the same
        // candidate is refused, if it tells its directory.
        if kind.binds()
            && let Some(voted_for) = self.hard_state.voted_for
            && (voted_for, self.voted_directory) != (from, origin.directory)
        {
            return Some(VoteRefusal::AlreadyVoted { candidate: voted_for });
        }

        // The log must also reach the last entry that a peer has reported as committed. This check
        // comes last, because it emits an event when it blocks an otherwise possible election.
        if let Some(needed) = self.block_election_of(last) {
            return Some(VoteRefusal::LogBehind { candidate: last, needed });
        }
        None
    }

    /// Handles an answer to this node's request for votes.
    pub(super) fn on_request_vote_reply(&mut self, from: NodeId, ballot: Ballot, granted: bool) {
        // Whether an answer to an earlier pre-vote still counts depends on the measured latency.
        // That is decided first, because a very late answer raises the latency, and could then pass
        // as being in time.
        let is_in_time = self.is_pre_vote_in_time(ballot);
        self.measure_vote_reply(from, ballot);

        let is_voter = self.membership().is_voter(from);
        let campaign = match &mut self.role {
            Role::PreCandidate(campaign) | Role::Candidate(campaign)
                if campaign.ballot == ballot =>
            {
                campaign
            }
            // On slow links, the next pre-vote begins before the answers arrive. So an answer to an
            // earlier pre-vote counts too, if it is no later than the measured latency allows.
            Role::PreCandidate(campaign) if is_in_time => campaign,
            _ => return self.report_ignored_input(Some(from), Ignored::StaleReply),
        };
        if !is_voter {
            return self.report_ignored_input(Some(from), Ignored::NotAMember);
        }
        if granted {
            campaign.record_vote(from);
            self.tally_votes();
        }
    }

    /// Counts this node's vote for itself. A pre-vote counts at once. A vote counts only when it is
    /// durable, so the node calls this function again after each completed write.
    pub(super) fn count_own_vote(&mut self) {
        let id = self.config.id;
        match &mut self.role {
            Role::PreCandidate(campaign) => campaign.record_vote(id),
            Role::Candidate(campaign) if self.outbox.is_durable(self.hard_state) => {
                let has_just_become_durable = !campaign.granted.contains(&id);
                if has_just_become_durable {
                    // The outbox has held the requests back until this vote was durable. They leave
                    // only now, so the answers get a full election timeout from here.
                    let earliest = self.now.after(self.config.election_timeout);
                    self.election_deadline = self.election_deadline.max(earliest);
                    self.backoff.on_ballot_sent(campaign.ballot, self.now);
                }
                campaign.record_vote(id);
            }
            Role::Candidate(_) | Role::Follower(_) | Role::Leader(_) => return,
        }
        self.tally_votes();
    }

    /// With a majority, a pre-candidate starts an election, and a candidate becomes the leader.
    fn tally_votes(&mut self) {
        let (Role::PreCandidate(campaign) | Role::Candidate(campaign)) = &self.role else {
            return;
        };
        if !self.membership().is_quorum(|id| campaign.granted.contains(&id)) {
            return;
        }

        let kind = campaign.ballot.kind;
        // Even a majority does not elect a log that lacks a committed entry. Those voters may run
        // on old copies of their disks.
        if self.block_own_election() {
            return;
        }
        match kind {
            BallotKind::PreVote => {
                self.become_candidate(BallotKind::Vote);
                self.request_votes();
            }
            BallotKind::Vote | BallotKind::Transfer => self.become_leader(),
        }
    }

    /// Handles the caller's notice that the process of a peer has ended. If that was the leader,
    /// this node ends its stickiness, and campaigns before its election timeout is over.
    pub(super) fn on_peer_gone(&mut self, peer: NodeId) {
        let was_leader = matches!(self.role, Role::Follower(_)) && self.leader() == Some(peer);
        // A lease relies on the full election timeout, even if the leader that holds it has ended.
        let uses_leases = self.config.lease_clock_drift_ppm.is_some();
        if !was_leader || uses_leases {
            return;
        }

        // The other followers need about a heartbeat interval to notice the leader's end too, and
        // would refuse their votes before that. The jitter separates the candidates (§5.2). Its
        // range is wide enough for one candidate to store its vote on a slow disk before the next
        // begins.
        let jitter = self.random.duration_below(self.config.election_timeout / 2);
        let soon = self.now.after(self.config.heartbeat_interval).after(jitter);
        self.election_deadline = self.election_deadline.min(soon);
        self.sticky_until = self.now;
    }

    /// Repeats a pre-vote early when the link to a voter comes up, because the last request may not
    /// have reached that voter. This happens if connecting takes longer than an election timeout.
    ///
    /// The early attempt is harmless: a pre-candidate has already waited for a leader, and a
    /// pre-vote deposes none (thesis §9.6).
    pub(super) fn on_peer_connected(&mut self, peer: NodeId) {
        let Role::PreCandidate(campaign) = &self.role else { return };
        let awaits_answer = self.membership().is_voter(peer) && !campaign.granted.contains(&peer);

        // The repetition works by making the election timer expire early. That is useless if this
        // node's state machine lags: at the timer it would defer to the others, and not ask again.
        if awaits_answer && self.is_state_machine_caught_up() {
            // Both ends of a link see it come up at once, so jitter separates them (§5.2).
            let jitter = self.random.duration_below(self.config.heartbeat_interval);
            self.election_deadline = self.election_deadline.min(self.now.after(jitter));
        }
    }
}

impl Candidacy {
    fn record_vote(&mut self, voter: NodeId) {
        if !self.granted.contains(&voter) {
            self.granted.push(voter);
        }
    }
}
