//! Quiescence: a Raft group with nothing to do can stop its heartbeats. The node's caller must then
//! have a failure detector that tells which members are *down*. Many groups can share one detector.
//!
//! While the node [is idle](Node::is_idle), the caller does not fire the node's timer. Before the
//! next input, the caller [resumes](Node::resume) the node. A stopped timer only delays elections
//! and step-downs, so a wrong detector costs no safety. Reads under the leader's lease (thesis
//! §6.4.1) stay safe too: only answered heartbeats extend a lease, and resuming does not.
//!
//! A caller that runs many groups can also [stretch](Node::stretch_timeouts) their timeouts.

use core::time::Duration;

use super::Node;
use super::role::{FollowerState, Leader, Role};
use crate::config::{Config, Promotion};
use crate::progress::Progress;
use crate::types::{Instant, NodeId};

/// The timeouts that the node was started with. `stretch_timeouts` overwrites the values in the
/// node's `Config`, so the originals are kept here. The other members still rely on the originals.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Timeouts {
    pub(super) election: Duration,
    heartbeat: Duration,
    /// The length of the leader's lease; `None` if leases are off.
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
    /// A follower is idle if its whole log is committed, and its leader is not down.
    ///
    /// A leader is idle if it has applied its whole log, and each peer that is not down:
    ///
    /// - has the whole log,
    /// - has answered after `since`, the last time at which the caller saw a sign that a peer may
    ///   need a heartbeat, such as a request for votes,
    /// - has answered a heartbeat that was sent after the peer became a member, and
    /// - is not a learner that waits for [`Promotion::WhenCaughtUp`].
    ///
    /// Idle followers expect no heartbeats, and so cannot notice that their leader has stepped
    /// down. The caller must tell them.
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

        // The last case is a peer whose state machine is far behind its log.
        !is_up_to_date
            || !has_answered
            || awaits_promotion
            || self.lagging_peer_applied_index(peer).is_some()
    }

    /// Restarts the timers of a node that was [idle](Self::is_idle) until `now`. Call this before
    /// any other input.
    ///
    /// The silence of the idle time must not cause an election or a step-down. So the node acts as
    /// if it had just heard from each member that was not down.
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

    /// Adds `slack` to the configured election timeout and heartbeat interval. This is for a
    /// process with so many busy nodes that their messages queue up.
    ///
    /// The other members may not have stretched their timeouts, and must still hear from this node
    /// in time. So the heartbeat interval grows to at most half of the configured election timeout.
    /// The leader's lease keeps its length.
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
