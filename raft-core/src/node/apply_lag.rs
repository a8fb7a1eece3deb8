//! Apply lag: a node whose state machine lags behind the log does not lead while another can.
//!
//! The leader answers a write when its state machine has applied it, so a leader that still
//! restores a snapshot, or applies a long log, keeps every client waiting. Such a node defers its
//! campaign: the leader does not hand over to it, it lets an election timeout pass before it
//! campaigns, and if it is elected all the same, it hands over to the first node that is ready. If
//! no other node leads, it does, because a slow leader is better than none.
//!
//! Safety does not depend on this. A peer tells how much it has applied in
//! [`Origin::applied`](crate::Origin::applied); without that the leader assumes that it is ready.

use super::Node;
use super::role::Role;
use crate::config::Config;
use crate::event::Event;
use crate::log::Log;
use crate::progress::Progress;
use crate::types::{LogIndex, NodeId};

/// Whether a state machine that has applied the log up to `applied` has loaded its state. It has if
/// it lacks no more committed entries than may be in flight to a peer: under load, that many are
/// never applied yet.
pub(super) fn is_apply_lag_within_limit(
    log: &Log,
    commit: LogIndex,
    config: &Config,
    applied: LogIndex,
) -> bool {
    applied >= log.base().index && log.bytes_between(applied, commit) <= config.inflight_bytes_max
}

impl Node {
    /// The last report counts, not the highest: a peer that has restarted applies its log again. The
    /// next message corrects a late one.
    pub(super) fn track_peer_applied(&mut self, peer: NodeId, index: LogIndex) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(peer) = leader.peer_mut(peer)
        {
            peer.applied = Some(index);
        }
    }

    /// The bytes of the committed entries in this node's log that are not reported as applied. No
    /// compaction can drop them, so a caller limits its memory by withholding further entries.
    #[must_use]
    pub fn unapplied_bytes(&self) -> u64 {
        self.log.bytes_between(self.applied, self.commit_index)
    }

    /// Whether this node's own state machine has loaded its state.
    pub(super) fn is_state_machine_caught_up(&self) -> bool {
        self.is_applied_index_caught_up(self.applied)
    }

    fn is_applied_index_caught_up(&self, applied: LogIndex) -> bool {
        is_apply_lag_within_limit(&self.log, self.commit_index, &self.config, applied)
    }

    /// The index that a peer has applied, if it is known to be still loading its state.
    pub(super) fn lagging_peer_applied_index(&self, peer: &Progress) -> Option<LogIndex> {
        peer.applied.filter(|&applied| !self.is_applied_index_caught_up(applied))
    }

    /// Lets one election timeout pass for the other nodes, if this node has not loaded its state.
    /// It campaigns at the next one, or as soon as it has loaded its state.
    pub(super) fn try_defer_campaign(&mut self) -> bool {
        if self.gave_way || self.is_state_machine_caught_up() {
            return false;
        }
        self.events
            .push(Event::CampaignDeferred { applied: self.applied, commit: self.commit_index });
        self.become_follower(self.hard_state.term); // This forgets the leader, as a candidate does.
        self.reset_election_timer();
        self.gave_way = true;
        true
    }

    /// Lets this node campaign as soon as it has loaded its state.
    pub(super) fn resume_deferred_campaign(&mut self) {
        if self.gave_way && self.is_state_machine_caught_up() {
            self.election_deadline = self.election_deadline.min(self.now);
        }
    }

    /// Stops giving way, because a candidate lacks entries that this node has: perhaps only this
    /// node has them and can win. But a leader that is alive may hold a lease, which relies on the
    /// full election timeout.
    pub(super) fn cancel_campaign_deferral(&mut self) {
        if !self.is_state_machine_caught_up() && !self.leader_is_alive() {
            let soon = self.now.after(self.config.heartbeat_interval);
            self.election_deadline = self.election_deadline.min(soon);
            self.gave_way = true;
        }
    }

    /// Hands leadership to a node that is known to be ready, if this leader has still much to apply
    /// when its first entry is committed. It tries this once: if the target does not take over,
    /// this leader goes on.
    pub(super) fn transfer_leadership_on_apply_lag(&mut self) {
        let Role::Leader(leader) = &self.role else {
            return;
        };
        let first_of_term = leader.opening;
        let is_behind = self.applied < first_of_term
            && first_of_term <= self.commit_index
            && !self.is_state_machine_caught_up();
        if leader.tried_transfer_on_apply_lag || !is_behind {
            return;
        }
        let is_ready = |peer: &&Progress| {
            let is_loaded =
                peer.applied.is_some() && self.lagging_peer_applied_index(peer).is_none();
            // A slow leader is better than one that the caller knows to be ineligible.
            is_loaded && peer.preference != Some(0)
        };
        let able = leader.peers.iter().filter(|peer| self.can_take_over(leader, peer));
        let best = able.filter(is_ready).max_by_key(|peer| (peer.preference, peer.match_index));
        let Some(successor) = best else { return };
        if self.start_transfer(Some(successor.id)).is_ok()
            && let Role::Leader(leader) = &mut self.role
        {
            leader.tried_transfer_on_apply_lag = true;
        }
    }
}
