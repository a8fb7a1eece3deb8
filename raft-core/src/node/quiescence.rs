//! Quiescence: a group with nothing to do needs no heartbeats, if its caller has a failure detector
//! for the other members. Many groups can share one.
//!
//! The caller skips the timer while the node [is idle](Node::is_idle), and then
//! [resumes](Node::resume) it. That only delays elections and step-downs, so a wrong detector costs
//! no safety. In particular, resuming does not extend a lease, which counts from the last round of
//! heartbeats.

use core::time::Duration;

use super::Node;
use super::role::{FollowerState, Leader, Role};
use crate::config::{Config, Promotion};
use crate::progress::Progress;
use crate::types::{Instant, NodeId};

/// The timeouts as configured. `stretch_timeouts` changes those in the node's `Config`, but the
/// other members do not know that, and rely on these.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Timeouts {
    pub(super) election: Duration,
    heartbeat: Duration,
    pub(super) lease: Option<Duration>,
}

impl Timeouts {
    pub(super) fn from_config(config: &Config) -> Self {
        let (election, heartbeat) = (config.election_timeout, config.heartbeat_interval);
        Self { election, heartbeat, lease: config.lease_duration() }
    }
}

impl Node {
    /// Whether this node needs no [`Input::Timer`](crate::Input::Timer) until its next input, or
    /// until the answer of `is_down` changes for a member. Call this after a [poll](Self::poll).
    ///
    /// A follower is idle if its whole log is committed, and its leader is not down. A leader is
    /// idle if its whole log is applied, and each peer has it and has answered after `since`, or is
    /// down. A new member must have answered a later round of heartbeats than that of its addition.
    /// Under [`Promotion::WhenCaughtUp`], each learner must be down.
    /// The caller must tell the followers when the node no longer leads.
    #[doc(alias = "hibernate")]
    #[must_use]
    pub fn is_idle(&self, since: Instant, is_down: impl Fn(NodeId) -> bool) -> bool {
        let has_uncommitted_entries = self.commit_index != self.log.last().index;
        let is_member = self.membership().contains(self.config.id);
        if has_uncommitted_entries || !is_member {
            return false;
        }

        // A read that waits for a certain index needs the timer for its deadline. The download of
        // a snapshot needs the timer to repeat a request.
        let has_read_deadline = !self.min_index_reads.is_empty();
        let awaits_snapshot_chunk = self.snapshots.next_request_at() != Instant::FAR_FUTURE;
        if has_read_deadline || awaits_snapshot_chunk {
            return false;
        }

        match &self.role {
            Role::Leader(leader) => self.is_idle_leader(leader, since, is_down),
            Role::Follower(FollowerState { leader: Some(leader), reads, .. }) => {
                reads.len() == 0 && !is_down(leader.id)
            }
            // A node without a leader needs the timer for the next election.
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => false,
        }
    }

    fn is_idle_leader(
        &self,
        leader: &Leader,
        since: Instant,
        is_down: impl Fn(NodeId) -> bool,
    ) -> bool {
        let has_own_work = self.applied != self.commit_index
            || self.outbox.oldest_write().is_some()
            || !leader.reads.is_empty()
            || leader.transfer.is_some();
        if has_own_work {
            return false;
        }
        for peer in &leader.peers {
            if self.peer_needs_timer(leader, peer, since, is_down(peer.id)) {
                return false;
            }
        }
        // A leader without a majority needs the timer to step down.
        self.membership().is_quorum(|id| id == self.config.id || !is_down(id))
    }

    /// Whether the leader must keep its timer, and so its heartbeats, for the sake of `peer`.
    fn peer_needs_timer(
        &self,
        leader: &Leader,
        peer: &Progress,
        since: Instant,
        is_down: bool,
    ) -> bool {
        // The leader keeps sending to a removed peer for a while, and drops it at a heartbeat.
        let is_removed = peer.departing.is_some();
        if is_removed {
            return true;
        }
        if is_down {
            // The clock of an idle node stands still, so `Node::status` would go on showing the
            // peer as active. The leader stays awake until the peer counts as inactive.
            return peer.is_active(self.now, self.contact_timeout(leader));
        }

        let is_up_to_date =
            peer.match_index == self.commit_index && peer.commit_told == self.commit_index;
        // An answer from before the peer was added may come from a removed node with the same id.
        let has_answered = peer.last_contact > since && peer.has_answered_since_added();
        // The leader checks whether a learner has caught up only at a heartbeat or an answer.
        let awaits_promotion = self.config.promotion == Promotion::WhenCaughtUp
            && !self.membership().is_voter(peer.id);

        !is_up_to_date
            || !has_answered
            || awaits_promotion
            || self.lagging_peer_applied_index(peer).is_some()
    }

    /// Restarts the timers of a node that was [idle](Self::is_idle) until `now`, as if it had just
    /// heard from the members that were not down. Call this before any other input.
    pub fn resume(&mut self, now: Instant, was_down: impl Fn(NodeId) -> bool) {
        self.advance_clock(now);
        match &mut self.role {
            Role::Leader(leader) => {
                leader.heartbeat_due = self.now.after(self.config.heartbeat_interval);
                for peer in &mut leader.peers {
                    if !was_down(peer.id) {
                        peer.last_contact = self.now;
                    }
                }
            }
            Role::Follower(FollowerState { leader: Some(leader), .. }) if !was_down(leader.id) => {
                let leader = leader.id;
                self.on_leader_contact(leader);
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {}
        }
    }

    /// Makes the election timeout and the heartbeat interval longer than configured by `slack`.
    /// This is for a process with so many busy nodes that their messages queue up.
    ///
    /// The interval grows only up to half of the configured election timeout, because other members
    /// may not have stretched their timeouts, and must still hear from this node in time. A lease
    /// keeps its length.
    pub fn stretch_timeouts(&mut self, slack: Duration) {
        let Timeouts { election, heartbeat, .. } = self.configured;
        self.config.election_timeout = election.saturating_add(slack);
        self.config.heartbeat_interval = heartbeat.saturating_add(slack).min(election / 2);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::Membership;
    use crate::restored::Restored;

    #[test]
    fn slack_stretches_timeouts_but_not_lease() {
        let id = NodeId::new(1).unwrap();
        let mut config = Config::new(id, 1);
        config.lease_clock_drift_ppm = Some(1000);
        let (election, lease) = (config.election_timeout, config.lease_duration());
        let restored = Restored::empty(Membership::new([id]).unwrap());
        let mut node = Node::new(config, restored, Instant::default()).unwrap();
        for slack in [election * 10, election] {
            node.stretch_timeouts(slack);
            let Config { election_timeout, heartbeat_interval, .. } = node.config;
            assert_eq!((election_timeout, heartbeat_interval), (election + slack, election / 2));
            assert_eq!(node.configured.lease, lease);
        }
    }
}
