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
        // A read that waits for an index has a deadline, and the download of a snapshot repeats its
        // requests. Both need the timer.
        let is_settled = self.commit_index == self.log.last().index
            && self.membership().contains(self.config.id)
            && self.min_index_reads.is_empty()
            && self.snapshots.next_request_at() == Instant::FAR_FUTURE;
        is_settled
            && match &self.role {
                Role::Leader(leader) => self.is_idle_leader(leader, since, is_down),
                Role::Follower(FollowerState { leader: Some(leader), reads, .. }) => {
                    reads.len() == 0 && !is_down(leader.id)
                }
                Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => false,
            }
    }

    fn is_idle_leader(
        &self,
        leader: &Leader,
        since: Instant,
        is_down: impl Fn(NodeId) -> bool,
    ) -> bool {
        // The leader checks whether a learner has caught up only at a heartbeat or an answer. So a
        // learner that waits for its promotion needs further heartbeats.
        let awaits_promotion = |id| {
            self.config.promotion == Promotion::WhenCaughtUp && !self.membership().is_voter(id)
        };
        let needs_nothing = |peer: &Progress| {
            let is_peer_down = is_down(peer.id);
            // The leader keeps sending to a removed peer for a while, and drops it at a heartbeat.
            if peer.departing.is_some() {
                return false;
            }
            if is_peer_down {
                // Wait until the peer has been silent for so long that `Node::status` no longer
                // shows it as active. The clock of an idle node stands still.
                return !peer.is_active(self.now, self.contact_timeout(leader));
            }
            peer.match_index == self.commit_index
                && peer.commit_told == self.commit_index
                && peer.last_contact > since
                && peer.has_answered_since_added()
                && !awaits_promotion(peer.id)
                && self.lagging_peer_applied_index(peer).is_none()
        };

        self.applied == self.commit_index
            && self.outbox.oldest_write().is_none()
            && leader.reads.is_empty()
            && leader.transfer.is_none()
            && leader.peers.iter().all(needs_nothing)
            && self.membership().is_quorum(|id| id == self.config.id || !is_down(id))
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
