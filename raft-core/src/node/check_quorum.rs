//! CheckQuorum (thesis §6.2): a leader that hears from no majority steps down.
//!
//! Reads and leases do not rely on this check, so its timeout may exceed the election timeout. The
//! leader numbers its *rounds* of heartbeats, and times how long a majority takes to answer one.
//! The timeout grows with that round trip, so that slow links alone do not depose a leader.
//!
//! If links turn slow all at once, the leader steps down before it has measured them, and the
//! answers arrive afterwards. Once a majority has answered, the former leader has a *late quorum*,
//! and campaigns without a pre-vote.

use core::time::Duration;

use super::Node;
use super::read::confirmed_round;
use super::role::{Leader, Role};
use crate::event::Event;
use crate::latency::Decay;
use crate::types::{Instant, NodeId};

/// A leader waits for a majority for at least so many election timeouts.
///
/// Suppose that all links suddenly take a delay longer. A follower then hears nothing for that
/// delay, but the leader hears no answers for twice the delay, since it applies on the way out and
/// on the way back. So the leader needs twice a follower's timeout.
///
/// A longer wait would prolong the outage under a leader that can send but not receive. Its
/// followers still hear it, and so refuse their votes to others.
const QUORUM_TIMEOUTS: u32 = 2;

/// One sample raises the estimate of the round trip by at most the sample divided by this. So links
/// that stay slow lengthen the timeout step by step, but a few slow answers hardly do. That is
/// intended. A leader that loses packets gets such answers after retransmissions, and the other
/// nodes do better without that leader.
const RISE_DIVISOR: u32 = 16;

impl Node {
    /// Keeps a leader from stepping down before `until` for lack of answers. Each call replaces the
    /// time of the one before.
    ///
    /// This is for a leader that was [idle](Self::is_idle). Such a leader has sent no heartbeats,
    /// and so does not know how slow its links have become. Use this while the caller's own failure
    /// detector sees a majority.
    pub fn postpone_quorum_check(&mut self, until: Instant) {
        if let Role::Leader(leader) = &mut self.role {
            leader.excused_until = until;
        }
    }

    /// Updates the estimate of the round trip, if a majority has answered the round that is being
    /// timed. Call this when a peer has answered a round.
    pub(super) fn measure_round_trip(&mut self) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        if !leader.round_trip.is_running() {
            return;
        }
        // The stopwatch stops once the latest round that a majority has answered reaches the timed
        // one.
        let confirmed = confirmed_round(self.configurations.current(), leader);
        let Some(took) = leader.round_trip.stop_at(confirmed.0, self.now) else { return };

        let is_postponed = self.now < leader.excused_until;
        let sample = if is_postponed {
            // The estimate dates from before the leader was idle, so the sample counts in full.
            took
        } else {
            let raised_max = leader.round_trip.estimate.get().saturating_add(took / RISE_DIVISOR);
            took.min(raised_max)
        };
        leader.round_trip.estimate.record(sample, Decay::Quick, self.config.election_timeout);
    }

    /// For how long a peer counts as active after its last answer: an election timeout, or two
    /// round trips if that is longer.
    pub(super) fn contact_timeout(&self, leader: &Leader) -> Duration {
        self.timeout_for(leader.round_trip.estimate.get())
    }

    /// The least time that a leader waits for a majority. A new leader stores this in its field of
    /// the same name, where a model checker can set it to zero.
    pub(super) const fn quorum_timeout_min(&self) -> Duration {
        self.configured.election.saturating_mul(QUORUM_TIMEOUTS)
    }

    /// The time at which a leader steps down unless it hears from a majority.
    pub(super) fn quorum_deadline(&self, leader: &Leader) -> Instant {
        // The leader is not among its own peers, and counts as heard at this moment.
        let last_contact = |id| match leader.peer(id) {
            Some(peer) => peer.last_contact,
            None => self.now,
        };
        // The latest time since which a majority of the voters has been heard.
        let majority_heard_at = self.membership().quorum_value(last_contact);
        let timeout = self.contact_timeout(leader).max(leader.quorum_timeout_min);
        // `postpone_quorum_check` may have set a later time.
        majority_heard_at.after(timeout).max(leader.excused_until)
    }

    /// A leader that hears from no majority cannot commit, and may have been replaced.
    pub(super) fn step_down_without_quorum(&mut self) {
        let term = self.hard_state.term;
        self.abort_transfer();
        self.events.push(Event::QuorumLost { term });
        self.become_follower(term);
        if let Role::Follower(follower) = &mut self.role {
            // `late_followers` collects the nodes of a late quorum. This node is the first of them.
            follower.late_followers.insert(self.config.id);
        }
    }

    /// Handles an answer to AppendEntries at a node that does not lead. If this node has led the
    /// term and lost its quorum, the answer counts towards a late quorum.
    pub(super) fn on_late_answer(&mut self, from: NodeId) {
        if !self.membership().is_voter(from) || self.has_late_quorum() {
            return;
        }
        let Role::Follower(follower) = &mut self.role else { return };
        // Only `step_down_without_quorum` puts a first node into this set.
        let has_lost_quorum = !follower.late_followers.is_empty();
        if !has_lost_quorum {
            return;
        }

        follower.late_followers.insert(from);
        if self.has_late_quorum() {
            let timeout = self.config.election_timeout;
            // The answers took at least as long as the leader waited for them, and so will the
            // votes. Recording that time as a round trip lengthens the coming election's timer.
            self.backoff.on_round_trip(from, self.quorum_timeout_min(), timeout);
            // Perhaps only this node's links are bad, so the others get time to elect one of
            // themselves. Their timers run for one to two timeouts, and this one for 1.75.
            self.election_deadline = self.now.after(timeout).after(timeout / 4 * 3);
        }
    }

    /// Whether a majority has answered since this node lost its quorum, which shows that links have
    /// suddenly become slow.
    ///
    /// These answers replace the node's pre-vote. It can thus ask for votes while the other nodes
    /// are still in their slow pre-votes, which avoids a split vote. Skipping the pre-vote is
    /// harmless: no other node leads this term, so starting the next term deposes nobody.
    pub(super) fn has_late_quorum(&self) -> bool {
        let Role::Follower(follower) = &self.role else { return false };
        self.membership().is_quorum(|id| follower.late_followers.contains(&id))
    }
}
