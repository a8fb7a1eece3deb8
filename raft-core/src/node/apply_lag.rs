//! Apply lag: a node whose state machine lags behind the log does not lead while another can.
//!
//! The leader answers a write when its state machine has applied it. So a leader that still
//! restores a snapshot, or applies a long log, keeps every client waiting. Such a node is
//! *loading*. Once it has applied nearly all committed entries, it is *caught up*.
//!
//! A loading node gives way to the others in three places:
//!
//! 1. The leader does not transfer leadership to it.
//! 2. It *defers* its campaign: it lets one election timeout pass, and campaigns at the next. The
//!    flag `gave_way` says that the node has used up this one deferral. Each restart of the
//!    election timer clears the flag.
//! 3. If it is elected all the same, it hands over to a peer that is caught up.
//!
//! If no other node leads, the loading node does, because a slow leader is better than none.
//!
//! Safety does not depend on any of this. A peer reports how much it has applied in
//! [`Origin::applied`](crate::Origin::applied). Without a report, the peer does not count as
//! loading.

use super::Node;
use super::role::{Leader, Role};
use super::transfer::UNWANTED;
use crate::config::Config;
use crate::event::Event;
use crate::log::Log;
use crate::progress::Progress;
use crate::types::{LogIndex, NodeId};

/// Whether a state machine that has applied the log up to `applied` is caught up.
///
/// Under load, even a healthy state machine is always somewhat behind the commit index. So some lag
/// is allowed, and its limit in bytes is the same as for the entries in flight to a peer. A state
/// machine that has not even applied the compacted entries is never caught up.
pub(super) fn is_apply_lag_within_limit(
    log: &Log,
    commit: LogIndex,
    config: &Config,
    applied: LogIndex,
) -> bool {
    applied >= log.base().index && log.bytes_between(applied, commit) <= config.inflight_bytes_max
}

impl Node {
    /// Notes how far a peer has applied the log. The last report counts, not the highest, because a
    /// peer that has restarted applies its log again. If a report arrives out of order, the next
    /// message corrects it.
    pub(super) fn track_peer_applied(&mut self, peer: NodeId, index: LogIndex) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(peer) = leader.peer_mut(peer)
        {
            peer.applied = Some(index);
        }
    }

    /// The size in bytes of the committed entries that the state machine has not reported as
    /// applied. No compaction can drop these entries. So to limit its memory, a caller withholds
    /// further entries from the node while this number is high.
    #[must_use]
    pub fn unapplied_bytes(&self) -> u64 {
        self.log.bytes_between(self.applied, self.commit_index)
    }

    /// Whether this node's own state machine is caught up.
    pub(super) fn is_state_machine_caught_up(&self) -> bool {
        self.is_applied_index_caught_up(self.applied)
    }

    fn is_applied_index_caught_up(&self, applied: LogIndex) -> bool {
        is_apply_lag_within_limit(&self.log, self.commit_index, &self.config, applied)
    }

    /// If the peer has reported an applied index that shows it to be loading, returns that index.
    pub(super) fn lagging_peer_applied_index(&self, peer: &Progress) -> Option<LogIndex> {
        match peer.applied {
            Some(applied) if !self.is_applied_index_caught_up(applied) => Some(applied),
            _ => None,
        }
    }

    /// Call this when the election timer expires. Returns true if this node defers its campaign,
    /// because it is loading and has not used up its deferral. The node then campaigns at the next
    /// timeout, or as soon as it is caught up.
    pub(super) fn try_defer_campaign(&mut self) -> bool {
        if self.gave_way || self.is_state_machine_caught_up() {
            return false;
        }

        let deferred = Event::CampaignDeferred { applied: self.applied, commit: self.commit_index };
        self.events.push(deferred);
        // The leader has timed out. Becoming a follower anew forgets it, as a campaign would.
        self.become_follower(self.hard_state.term);
        self.reset_election_timer();
        self.gave_way = true;
        true
    }

    /// Makes the election timer expire at once, if this node has deferred its campaign and has
    /// caught up since.
    pub(super) fn resume_deferred_campaign(&mut self) {
        if self.gave_way && self.is_state_machine_caught_up() {
            self.election_deadline = self.election_deadline.min(self.now);
        }
    }

    /// Call this when this node has refused a candidate whose log is behind. Perhaps only this node
    /// has the missing entries, and then no other node can win. So if this node is loading, it
    /// stops giving way, and campaigns soon.
    ///
    /// This does nothing while a leader is alive. That leader may hold a lease, which relies on
    /// its followers waiting for the full election timeout.
    pub(super) fn cancel_campaign_deferral(&mut self) {
        if !self.is_state_machine_caught_up() && !self.leader_is_alive() {
            let soon = self.now.after(self.config.heartbeat_interval);
            self.election_deadline = self.election_deadline.min(soon);
            // The deferral counts as used up, so that the node campaigns at this deadline.
            self.gave_way = true;
        }
    }

    /// Hands leadership to a peer that is caught up, if this node is a newly elected leader and is
    /// loading. The leader tries this only once. If the target does not take over, it goes on
    /// leading.
    pub(super) fn transfer_leadership_on_apply_lag(&mut self) {
        let Role::Leader(leader) = &self.role else {
            return;
        };

        // The lag is judged when the first entry of this term is committed, and not yet applied.
        // Only with that commit does a new leader know how much of its log is committed.
        let first_of_term = leader.opening;
        let is_new_leader = self.applied < first_of_term && first_of_term <= self.commit_index;
        let is_behind = is_new_leader && !self.is_state_machine_caught_up();
        if leader.tried_transfer_on_apply_lag || !is_behind {
            return;
        }

        let ready = leader.peers.iter().filter(|peer| self.is_better_leader(leader, peer));
        // The peer that the caller prefers most wins, and among equals the one with the longest
        // log.
        let best = ready.max_by_key(|peer| (peer.preference, peer.match_index));
        let Some(successor) = best else { return };

        let has_started = self.start_transfer(Some(successor.id)).is_ok();
        if has_started && let Role::Leader(leader) = &mut self.role {
            leader.tried_transfer_on_apply_lag = true;
        }
    }

    /// Whether a loading leader should hand over to `peer`: a voter that has answered lately, and
    /// has reported that it is caught up.
    fn is_better_leader(&self, leader: &Leader, peer: &Progress) -> bool {
        if !self.can_take_over(leader, peer) {
            return false;
        }
        let Some(applied) = peer.applied else { return false };
        // The caller rates how much it wants each peer to lead. A slow leader is better than a peer
        // that the caller does not want at all.
        self.is_applied_index_caught_up(applied) && peer.preference != Some(UNWANTED)
    }
}
