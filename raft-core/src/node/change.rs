//! Membership changes (§6, thesis §4): `change_membership` appends a configuration, which takes
//! effect at once. Where two majorities might not overlap, it is a joint one; when that is
//! committed, the leader, this one or the next, appends the target.

use alloc::vec::Vec;

use super::Node;
use super::apply_lag::is_apply_lag_within_limit;
use super::role::{Leader, Role};
use crate::config::Promotion;
use crate::entry::{Entry, Payload};
use crate::event::Event;
use crate::membership::Membership;
use crate::output::{ChangeOutcome, Fate};
use crate::progress::Progress;
use crate::refusal::ChangeRefusal;
use crate::types::{Instant, LogIndex, LogPosition, NodeId, Timestamp};

/// A change that was accepted here, until its fate is known, even if this node no longer leads.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct PendingChange {
    /// The position of the first configuration on the way to the target.
    entered: LogPosition,
    /// Whether that configuration is committed, but the joint phase has not ended.
    begun: bool,
}

impl Node {
    pub(super) fn check_membership_change(
        &self,
        target: &Membership,
        expected: Option<LogIndex>,
    ) -> Result<(), ChangeRefusal> {
        let Role::Leader(leader) = &self.role else {
            return Err(ChangeRefusal::NotLeader { hint: self.leader() });
        };
        if self.is_committed_as_non_voter() {
            return Err(ChangeRefusal::NotLeader { hint: None });
        }
        let current = self.membership();
        let index = self.configurations.current_index();
        if let Some(transfer) = &leader.transfer {
            return Err(ChangeRefusal::Transferring { to: transfer.to });
        }
        if target.is_joint() {
            return Err(ChangeRefusal::JointTarget);
        }
        if expected.is_some_and(|expected| expected != index) {
            return Err(ChangeRefusal::Stale { actual: index });
        }
        if current.is_joint() || index > self.commit_index {
            return Err(ChangeRefusal::InFlight { index });
        }
        if self.commit_index < leader.opening {
            return Err(ChangeRefusal::NoCommitInTermYet);
        }
        if current.toward(target) == *current {
            return Err(ChangeRefusal::NoChange);
        }
        let ready = target.voters().iter().filter(|&&id| self.is_caught_up(leader, id)).count();
        let needed = target.voters().len() / 2 + 1;
        if ready < needed {
            return Err(ChangeRefusal::WouldLoseQuorum { ready, needed });
        }
        Ok(())
    }

    /// Whether commits and elections can rely on this node at once. It answers; the entries that it
    /// lacks can all be in flight at once; and it has the entry that made it a learner, without
    /// which it may have no vote.
    fn is_caught_up(&self, leader: &Leader, id: NodeId) -> bool {
        let ready = |peer: &Progress| {
            let lag = self.log.bytes_between(peer.match_index, self.commit_index);
            let knows_members = peer.match_index >= self.configurations.current_index();
            let needs_no_snapshot = peer.match_index >= self.log.base().index;
            let answers = peer.is_active(self.now, self.config.election_timeout);
            answers && needs_no_snapshot && knows_members && lag <= self.config.inflight_bytes_max
        };
        id == self.config.id || leader.peer(id).is_some_and(ready)
    }

    /// Appends the first configuration on the way to `target`.
    pub(super) fn begin_membership_change(
        &mut self,
        timestamp: Timestamp,
        target: &Membership,
    ) -> LogPosition {
        let step = self.membership().toward(target);
        self.append_membership(timestamp, step)
    }

    fn append_membership(&mut self, timestamp: Timestamp, membership: Membership) -> LogPosition {
        let entry = Entry {
            index: self.log.last().index.next(),
            term: self.hard_state.term,
            timestamp: timestamp.max(self.log.last_timestamp()),
            payload: Payload::Membership(membership),
        };
        let position = entry.position();
        self.append(entry);
        position
    }

    pub(super) fn track_membership_change(&mut self, entered: LogPosition) {
        // All earlier changes are decided, because an entry of this term is committed.
        debug_assert!(self.change.is_none());
        self.change = Some(PendingChange { entered, begun: false });
    }

    /// After a change of members, a leader begins to replicate to the new ones. It tells removed
    /// members of their removal for an election timeout.
    ///
    /// A member that was removed and added again may be another node with the same number: nothing
    /// that the former one acknowledged counts for it.
    pub(super) fn reconcile_peers(&mut self) {
        self.reset_replaced_peers();
        let members: Vec<NodeId> = self.configurations.current().nodes().collect();
        let disks = &mut self.disks;
        let Role::Leader(leader) = &mut self.role else {
            return disks.retain(|disk| members.contains(&disk.id));
        };
        let last = self.log.last().index;
        for &id in members.iter().filter(|&&id| id != self.config.id) {
            let mut added = Progress::new(id, last, self.now);
            added.added_in = leader.round;
            match leader.peer_mut(id) {
                Some(peer) if peer.departing.is_some() => *peer = added,
                Some(_) => continue,
                None => leader.peers.push(added),
            }
            disks.retain(|disk| disk.id != id);
        }
        leader.peers.sort_unstable_by_key(|peer| peer.id);
        for peer in &mut leader.peers {
            if peer.departing.is_none() && !members.contains(&peer.id) {
                peer.departing = Some(Instant::FAR_FUTURE);
            }
        }
    }

    /// Forgets removed members an election timeout after their removal was committed.
    pub(super) fn drop_removed_peers(&mut self) {
        let now = self.now;
        if let Role::Leader(leader) = &mut self.role {
            leader.peers.retain(|peer| peer.departing.is_none_or(|until| now < until));
        }
    }

    /// After the commit index has risen, reports the fate of a change, limits how long removed
    /// members are told, and ends a joint phase that is committed.
    pub(super) fn advance_membership_change(&mut self) {
        self.resolve_membership_change();
        // The voters may have changed, so a majority may have confirmed already.
        self.answer_confirmed_reads();
        if !self.is_configuration_committed() {
            return;
        }
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let forget_at = self.now.after(self.config.election_timeout);
        for peer in &mut leader.peers {
            peer.departing = peer.departing.map(|until| until.min(forget_at));
        }
        let membership = self.configurations.current();
        if membership.is_joint() {
            let target = membership.target();
            self.append_membership(Timestamp(0), target);
        }
    }

    /// Whether the current configuration is committed, and an entry of this leader's term as well.
    /// Until then, another leader may have to take the next step.
    pub(super) fn is_configuration_committed(&self) -> bool {
        let index = self.configurations.current_index();
        let Role::Leader(leader) = &self.role else { return false };
        self.commit_index >= index.max(leader.opening)
    }

    /// Whether the configuration that takes away this leader's vote is committed. Then it has to
    /// step down (thesis §4.2.2), and starts nothing that would delay that.
    pub(super) fn is_committed_as_non_voter(&self) -> bool {
        self.is_configuration_committed() && !self.membership().is_voter(self.config.id)
    }

    fn resolve_membership_change(&mut self) {
        let Some(PendingChange { entered, begun }) = self.change else {
            return;
        };
        if entered.index > self.commit_index && !self.can_never_commit(entered) {
            return;
        }
        let fate = if begun || self.log.contains(entered) {
            let (_, committed) = self.configurations.membership_at(self.commit_index);
            if committed.is_joint() {
                self.change = Some(PendingChange { entered, begun: true });
                return;
            }
            Fate::Committed
        } else {
            Fate::Superseded
        };
        self.change = None;
        self.change_outcomes.push(ChangeOutcome { change: entered, fate });
    }

    /// Reports the fate of a change whose entry a snapshot replaces, as far as that is known.
    pub(super) fn resolve_membership_change_by_snapshot(&mut self, snapshot: LogPosition) {
        let Some(PendingChange { entered, begun }) = self.change else {
            return;
        };
        if entered.index > snapshot.index || begun {
            return; // The entries committed after the snapshot decide this change.
        }
        // The change follows on a committed entry of its own term, so the snapshot's last entry is
        // no older. Unlike for a proposal, its term shows nothing.
        self.change = None;
        self.change_outcomes.push(ChangeOutcome { change: entered, fate: Fate::Unknown });
    }

    /// Makes a learner that has caught up a voter, if that is configured (thesis §4.2.1). It
    /// promotes one at a time: the next one must wait until this change is complete.
    pub(super) fn promote_learners(&mut self) {
        if self.config.promotion == Promotion::Manual {
            return;
        }
        let last = self.log.last().index;
        let within = self.catch_up_timeout();
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let learners = self.configurations.current().learners();
        let now = self.now;
        let lags = |applied| {
            !is_apply_lag_within_limit(&self.log, self.commit_index, &self.config, applied)
        };
        let mut ready = None;
        for peer in &mut leader.peers {
            let is_eligible = learners.binary_search(&peer.id).is_ok()
                && peer.is_active(now, within)
                && !peer.applied.is_some_and(lags);
            if is_eligible && peer.has_caught_up(last, now, within) {
                ready = Some(peer.id);
                break;
            }
        }
        let Some(learner) = ready else {
            return;
        };
        let target = self.membership().with_voter(learner);
        if self.check_membership_change(&target, None).is_ok() {
            self.events.push(Event::Promoting { learner });
            self.begin_membership_change(Timestamp(0), &target);
        }
    }
}
