//! Leadership transfer (thesis §3.10), in three steps:
//!
//! 1. `start_transfer` chooses the target. The leader refuses proposals while the target catches
//!    up.
//! 2. `send_timeout_now` tells the target to campaign.
//! 3. The target does so in `on_timeout_now`. Its requests say that the leader has consented.
//!
//! If the target does not take over in time, the leader goes on leading. But it cannot take back
//! its consent: the TimeoutNow may still arrive, and the voters would then elect the target without
//! waiting for a timeout. So the leader has no lease for the rest of the term.
//!
//! A leader that is no longer a voter, or whose disk hangs, cannot wait for a target to catch up.
//! It steps down at once, and sends TimeoutNow only if a successor is ready
//! (`step_down_and_transfer`).
//!
//! A node is *loading* while its state machine lags far behind the log. As the leader it would keep
//! every client waiting, so no transfer begins to a node that is known to be loading.

use super::Node;
use super::role::{Leader, LeadershipTransfer, Role};
use crate::event::{Event, Ignored};
use crate::message::{BallotKind, Message};
use crate::output::{Fate, ProposalOutcome};
use crate::progress::Progress;
use crate::refusal::TransferRefusal;
use crate::types::{Instant, NodeId};

/// The preference of a peer that the caller does not want as the leader; see `note_preference`.
pub(super) const UNWANTED: u16 = 0;

impl Node {
    /// Begins a transfer to `to`, or to the best successor if that is `None`. Returns the target.
    pub(super) fn start_transfer(&mut self, to: Option<NodeId>) -> Result<NodeId, TransferRefusal> {
        let Role::Leader(leader) = &self.role else {
            return Err(TransferRefusal::NotLeader { hint: self.leader() });
        };
        if let Some(transfer) = &leader.transfer {
            return Err(TransferRefusal::InFlight { to: transfer.to });
        }

        let peer = match to {
            Some(id) if id == self.config.id => return Err(TransferRefusal::AlreadyLeads),
            Some(id) if !self.membership().is_voter(id) => return Err(TransferRefusal::NotAVoter),
            Some(id) => match leader.peer(id) {
                Some(peer) if self.can_take_over(leader, peer) => peer,
                _ => return Err(TransferRefusal::NotAlive),
            },
            None => self.best_successor(leader).ok_or(TransferRefusal::NotAlive)?,
        };
        let to = peer.id;
        if let Some(applied) = self.lagging_peer_applied_index(peer) {
            return Err(TransferRefusal::Loading { to, applied, commit: self.commit_index });
        }

        // The target gets an election timeout, or three times as long as a commit takes if that is
        // more.
        let deadline = self.now.after(self.catch_up_timeout());
        if let Role::Leader(leader) = &mut self.role {
            leader.transfer = Some(LeadershipTransfer { to, deadline, due: true });
        }
        self.events.push(Event::TransferStarted { to });
        Ok(to)
    }

    /// Tells a leader how much the caller wants this peer as its successor. A higher number is
    /// better, and 0 means that the peer is unwanted. The preference counts whenever the leader
    /// chooses a successor itself.
    ///
    /// As a rule, the leader compares the peers by these criteria, in this order. So an unwanted
    /// peer can still be chosen.
    ///
    /// 1. The peer's state machine does not lag far behind the log.
    /// 2. The peer has a preference above 0, and all committed entries.
    /// 3. It has the longer log.
    /// 4. It has the higher preference.
    ///
    /// A leader that hands over because its own state machine lags is the exception. It ranks the
    /// preference above the length of the log, because the target has time to catch up. And it
    /// never chooses an unwanted peer.
    pub fn note_preference(&mut self, peer: NodeId, preference: u16) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(peer) = leader.peer_mut(peer)
        {
            peer.preference = Some(preference);
        }
    }

    /// The best of the peers that can take over, by the four criteria that `note_preference` lists.
    fn best_successor<'a>(&self, leader: &'a Leader) -> Option<&'a Progress> {
        let able = leader.peers.iter().filter(|peer| self.can_take_over(leader, peer));
        let rank = |peer: &Progress| {
            let is_loading = self.lagging_peer_applied_index(peer).is_some();
            let is_wanted = matches!(peer.preference, Some(preference) if preference != UNWANTED);
            let has_all_committed = peer.match_index >= self.commit_index;
            // The log comes before a higher preference, because a shorter log may get no votes.
            (!is_loading, is_wanted && has_all_committed, peer.match_index, peer.preference)
        };
        // Of peers with equal ranks the first wins, whereas `max_by_key` would take the last.
        able.reduce(|best, peer| if rank(peer) > rank(best) { peer } else { best })
    }

    /// Whether the peer is a voter that has answered lately.
    pub(super) fn can_take_over(&self, leader: &Leader, peer: &Progress) -> bool {
        // In a joint configuration, `voters` has only the new voters. One that is being removed
        // would have to step down at once.
        self.membership().voters().contains(&peer.id)
            && peer.is_active(self.now, self.contact_timeout(leader))
    }

    /// Tells the target to campaign, once it has the whole log: the others refuse their votes to a
    /// shorter one (§5.4.1).
    pub(super) fn send_timeout_now(&mut self) {
        let last = self.log.last().index;
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let Some(LeadershipTransfer { to, due, .. }) = &mut leader.transfer else {
            return;
        };
        let to = *to;
        let has_whole_log =
            leader.peers.iter().any(|peer| peer.id == to && peer.match_index == last);
        // `due` limits TimeoutNow to one for each heartbeat; see `rearm_timeout_now`.
        if *due && has_whole_log {
            *due = false;
            // From here on the target may be elected at any moment, so the lease is void.
            leader.lease.revoke();
            self.send(to, Message::TimeoutNow);
        }
    }

    /// Makes TimeoutNow due again after a heartbeat, because it may have been lost.
    pub(super) fn rearm_timeout_now(&mut self) {
        if let Role::Leader(Leader { transfer: Some(transfer), .. }) = &mut self.role {
            transfer.due = true;
        }
    }

    /// When the leader gives up its transfer. Without a transfer this is `FAR_FUTURE`, or never.
    pub(super) fn transfer_deadline(leader: &Leader) -> Instant {
        leader.transfer.as_ref().map_or(Instant::FAR_FUTURE, |transfer| transfer.deadline)
    }

    /// Ends the transfer in progress, if there is one, and reports it as failed.
    pub(super) fn abort_transfer(&mut self) {
        let Role::Leader(leader) = &mut self.role else { return };
        if let Some(LeadershipTransfer { to, .. }) = leader.transfer {
            leader.transfer = None;
            self.events.push(Event::TransferFailed { to });
        }
    }

    /// Steps down if a committed configuration no longer has this leader as a voter (thesis
    /// §4.2.2). `poll` calls this after replication, so that the leader's last messages tell the
    /// others of that commit.
    pub(super) fn step_down_if_not_voter(&mut self) {
        if !self.is_committed_as_non_voter() {
            return;
        }
        self.step_down_and_transfer();

        // A former leader that stays as a learner still receives entries, and learns the fate of
        // its open proposals. A node that is no member at all never will, so it reports them as
        // unknown.
        if !self.membership().contains(self.config.id) {
            let unknown = |(first, last)| ProposalOutcome { first, last, fate: Fate::Unknown };
            self.proposal_outcomes.extend(self.proposals.drain(..).map(unknown));
        }
    }

    /// Steps down, and asks the best successor, if one is ready, to campaign at once (thesis §3.10,
    /// §4.2.2).
    pub(super) fn step_down_and_transfer(&mut self) {
        let Role::Leader(leader) = &self.role else {
            return;
        };
        if let Some(peer) = self.best_successor(leader) {
            let has_all_committed = peer.match_index >= self.commit_index;
            let is_loading = self.lagging_peer_applied_index(peer).is_some();
            if has_all_committed && !is_loading {
                let to = peer.id;
                self.events.push(Event::TransferStarted { to });
                self.send(to, Message::TimeoutNow);
            }
        }
        self.become_follower(self.hard_state.term);
    }

    /// Handles the leader's request to take over.
    pub(super) fn on_timeout_now(&mut self, from: NodeId) {
        if let Some(why) = self.reason_not_to_take_over(from) {
            return self.report_ignored_input(Some(from), why);
        }
        self.become_candidate(BallotKind::Transfer);
        self.request_votes();
    }

    fn reason_not_to_take_over(&self, from: NodeId) -> Option<Ignored> {
        // This node leads or has started an election already, so the request is out of date.
        if matches!(self.role, Role::Leader(_) | Role::Candidate(_)) {
            return Some(Ignored::StaleReply);
        }
        // A term has one leader, and only that leader can hand over.
        if let Some(leader) = self.leader()
            && leader != from
        {
            return Some(Ignored::SecondLeader);
        }
        let is_loading = !self.is_state_machine_caught_up();
        if !self.may_campaign() || is_loading {
            return Some(Ignored::CannotLead);
        }
        None
    }
}
