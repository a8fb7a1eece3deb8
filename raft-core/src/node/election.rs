//! Elections (§5.2), the up-to-date rule (§5.4.1), pre-votes and stickiness (thesis §9.6, §4.2.3).
//!
//! `campaign` → `on_request_vote` at the others → `on_request_vote_reply` back at the candidate,
//! twice: first as a pre-vote that binds no voter, then as a vote.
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
        if self.has_late_quorum() && self.block_election_of(self.log.last()).is_none() {
            self.become_candidate(BallotKind::Vote);
        } else {
            self.become_pre_candidate();
        }
        self.request_votes();
        self.count_own_vote();
    }

    pub(super) fn request_votes(&mut self) {
        let (Role::PreCandidate(campaign) | Role::Candidate(campaign)) = &self.role else {
            return;
        };
        let ballot = campaign.ballot;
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

    /// Handles a request for this node's vote. `precheck_message` has already refused it if a
    /// leader is alive.
    pub(super) fn on_request_vote(
        &mut self,
        from: NodeId,
        origin: Origin,
        ballot: Ballot,
        last: LogPosition,
    ) {
        let mut refusal = self.vote_rejection_reason(from, origin, ballot.kind, last);
        if refusal.is_none()
            && let Some(needed) = self.block_election_of(last)
        {
            refusal = Some(VoteRefusal::LogBehind { candidate: last, needed });
        }
        match refusal {
            Some(why) => self.events.push(Event::VoteRefused { candidate: from, why }),
            // A pre-vote promises nothing and resets no timer.
            None if !ballot.kind.binds() => {}
            None => {
                if self.hard_state.voted_for.is_none() {
                    let term = self.hard_state.term;
                    self.events.push(Event::Voted { term, candidate: from });
                }
                self.hard_state.voted_for = Some(from);
                self.voted_directory = origin.directory;
                self.reset_election_timer();
                self.await_election(ElectionWait::OtherCandidate, ballot.kind);
            }
        }
        if matches!(refusal, Some(VoteRefusal::LogBehind { .. })) {
            self.cancel_campaign_deferral();
        }
        if ballot.kind.binds() {
            self.on_rival_candidate(from, last);
        }
        // The outbox keeps the reply until the vote is durable.
        self.send(from, Message::RequestVoteReply { ballot, granted: refusal.is_none() });
    }

    fn vote_rejection_reason(
        &self,
        from: NodeId,
        origin: Origin,
        kind: BallotKind,
        last: LogPosition,
    ) -> Option<VoteRefusal> {
        // The candidate's log must be at least as up-to-date as this one (§5.4.1), and as the
        // entries that this node may have had and lost.
        let needed = self.log.last().max(self.lost_in(origin.cluster));
        if last < needed {
            return Some(VoteRefusal::LogBehind { candidate: last, needed });
        }
        // The vote record has only the number, so after a restart no directory gets the vote again.
        if kind.binds()
            && let Some(voted_for) = self.hard_state.voted_for
            && (voted_for, self.voted_directory) != (from, origin.directory)
        {
            return Some(VoteRefusal::AlreadyVoted { candidate: voted_for });
        }
        None
    }

    /// Handles an answer to this node's request for votes.
    pub(super) fn on_request_vote_reply(&mut self, from: NodeId, ballot: Ballot, granted: bool) {
        // In this order, so that one stray answer does not vouch for itself.
        let is_in_time = self.is_pre_vote_in_time(ballot);
        self.measure_vote_reply(from, ballot);
        let is_voter = self.membership().is_voter(from);
        let campaign = match &mut self.role {
            Role::PreCandidate(campaign) | Role::Candidate(campaign)
                if campaign.ballot == ballot =>
            {
                campaign
            }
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

    /// Counts the candidate's own vote, which must be durable like any other. A pre-vote need not
    /// be.
    pub(super) fn count_own_vote(&mut self) {
        let id = self.config.id;
        match &mut self.role {
            Role::PreCandidate(campaign) => campaign.record_vote(id),
            Role::Candidate(campaign) if self.outbox.is_durable(self.hard_state) => {
                if !campaign.granted.contains(&id) {
                    // Only now do the requests for votes leave, and the answers need their time.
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
        if self.block_election_of(self.log.last()).is_some() {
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

    /// Shortens the wait for a leader whose process has ended. The others need about a heartbeat to
    /// notice it too, and would refuse their votes before that. Random jitter on top separates the
    /// candidates (§5.2), by several syncs of a slow disk.
    pub(super) fn on_peer_gone(&mut self, peer: NodeId) {
        let follows = matches!(self.role, Role::Follower(_)) && self.leader() == Some(peer);
        // A lease relies on the full election timeout, even if its holder has ended.
        if !follows || self.config.lease_clock_drift_ppm.is_some() {
            return;
        }
        let jitter = self.random.duration_below(self.config.election_timeout / 2);
        let soon = self.now.after(self.config.heartbeat_interval).after(jitter);
        self.election_deadline = self.election_deadline.min(soon);
        self.sticky_until = self.now;
    }

    /// Repeats a pre-vote that could not reach a voter, as after a start that has outlasted the
    /// election timeout. A pre-candidate has had its wait for a leader, and a pre-vote deposes none
    /// (thesis §9.6). Both ends of a link see it come up at once, so jitter separates them (§5.2).
    pub(super) fn on_peer_connected(&mut self, peer: NodeId) {
        let Role::PreCandidate(campaign) = &self.role else { return };
        let awaits_answer = self.membership().is_voter(peer) && !campaign.granted.contains(&peer);

        // A node that still loads its state would give way at its timer, and not ask again.
        if awaits_answer && self.is_state_machine_caught_up() {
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
