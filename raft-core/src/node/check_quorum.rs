//! CheckQuorum (thesis §6.2): a leader that hears from no majority steps down. Reads and leases do not
//! rely on this, so the timeout may exceed the election timeout, and follow the round trip.

use core::time::Duration;

use super::Node;
use super::read::confirmed_round;
use super::role::{Leader, Role};
use crate::event::Event;
use crate::latency::Decay;
use crate::types::{Instant, NodeId};

/// A leader waits for a majority for at least so many election timeouts. When links turn slow, a follower
/// misses heartbeats for one way of the trip, but the leader misses answers for both. More would prolong
/// the outage under a leader that is heard but hears nothing, because its followers refuse their votes.
const QUORUM_TIMEOUTS: u32 = 2;

/// A round trip raises the estimate by at most this part of itself. So slow links lengthen the timeout,
/// but the retransmissions of a leader that loses packets do not: the others do better without it.
const RISE_DIVISOR: u32 = 16;

impl Node {
    /// Keeps a leader from stepping down before `until` for lack of answers, and replaces an earlier such
    /// time. This is for a leader that was [idle](Self::is_idle), and so does not know how slow its links have
    /// become, while the caller's failure detector sees a majority.
    pub fn postpone_quorum_check(&mut self, until: Instant) {
        if let Role::Leader(leader) = &mut self.role {
            leader.excused_until = until;
        }
    }

    /// Call this when a peer has confirmed a round.
    pub(super) fn measure_round_trip(&mut self) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        if !leader.round_trip.is_running() {
            return;
        }
        let confirmed = confirmed_round(self.configurations.current(), leader);
        let Some(took) = leader.round_trip.stop_at(confirmed.0, self.now) else { return };
        let estimate = leader.round_trip.estimate.get();
        let is_outdated = self.now < leader.excused_until;
        let sample =
            if is_outdated { took } else { took.min(estimate.saturating_add(took / RISE_DIVISOR)) };
        leader.round_trip.estimate.record(sample, Decay::Quick, self.config.election_timeout);
    }

    /// For how long a peer counts as active after its last answer.
    pub(super) fn contact_timeout(&self, leader: &Leader) -> Duration {
        self.timeout_for(leader.round_trip.estimate.get())
    }

    pub(super) const fn quorum_timeout_min(&self) -> Duration {
        self.configured.election.saturating_mul(QUORUM_TIMEOUTS)
    }

    /// The time at which a leader steps down unless it hears from a majority.
    pub(super) fn quorum_deadline(&self, leader: &Leader) -> Instant {
        let last_contact = |id| leader.peer(id).map_or(self.now, |peer| peer.last_contact);
        let majority_heard_at = self.membership().quorum_value(last_contact);
        let timeout = self.contact_timeout(leader).max(leader.quorum_timeout_min);
        majority_heard_at.after(timeout).max(leader.excused_until)
    }

    /// A leader that hears from no majority cannot commit, and may have been replaced.
    pub(super) fn step_down_without_quorum(&mut self) {
        let term = self.hard_state.term;
        self.abort_transfer();
        self.events.push(Event::QuorumLost { term });
        self.become_follower(term);
        if let Role::Follower(follower) = &mut self.role {
            follower.late_followers.insert(self.config.id);
        }
    }

    /// Notes an answer that has come too late to keep this node the leader.
    pub(super) fn on_late_answer(&mut self, from: NodeId) {
        let counts = self.membership().is_voter(from) && !self.has_late_quorum();
        let Role::Follower(follower) = &mut self.role else { return };
        let has_lost_quorum = !follower.late_followers.is_empty();
        if !counts || !has_lost_quorum {
            return;
        }
        follower.late_followers.insert(from);
        if self.has_late_quorum() {
            let timeout = self.config.election_timeout;
            // The answers took longer than that, and so will the votes.
            self.backoff.on_round_trip(from, self.quorum_timeout_min(), timeout);
            // Late in the range of the timeout, because perhaps only this node's links are bad.
            self.election_deadline = self.now.after(timeout).after(timeout / 4 * 3);
        }
    }

    /// Whether a majority has answered since this node lost its quorum: links have suddenly become
    /// slow. That replaces its pre-vote, so it asks for votes before the slow pre-votes of the others
    /// can split them. No other node leads this term, so the next one deposes nobody.
    pub(super) fn has_late_quorum(&self) -> bool {
        let Role::Follower(follower) = &self.role else { return false };
        self.membership().is_quorum(|id| follower.late_followers.contains(&id))
    }
}
