//! Membership changes (§6, thesis §4). The caller names a *target*: the voters and the learners,
//! which get the log but have no vote. The leader appends a *configuration*, an entry that lists
//! the members and takes effect at once.
//!
//! If at most one voter joins or leaves, the old and the new majorities overlap, and that
//! configuration is the target itself. Otherwise it is a *joint* one, which needs a majority of
//! both the old and the new voters. Once the joint configuration is committed, whichever node leads
//! then appends the target.
//!
//! The node that accepted a change reports its *fate* to the caller: committed, superseded by
//! another leader's entries, or unknown.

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

/// The timestamp for a configuration that the leader appends by itself. `append_membership` raises
/// it to the timestamp of the last entry.
const NO_TIMESTAMP: Timestamp = Timestamp(0);

/// A change that this node accepted and whose fate is not known yet. The node keeps it even if it
/// no longer leads.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct PendingChange {
    /// The position of the first configuration on the way to the target.
    first_step: LogPosition,
    /// Whether that configuration is a joint one and committed, so that only the target is missing.
    is_joint_committed: bool,
}

impl Node {
    /// Checks whether this node can begin a change to `target`. If `expected` is given, the current
    /// configuration must be the entry at that index.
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
        // `opening` is the first entry of this term. Until that entry is committed, a deposed
        // leader could still win an election with a configuration that this leader has never seen.
        if self.commit_index < leader.opening {
            return Err(ChangeRefusal::NoCommitInTermYet);
        }
        let first_step = current.toward(target);
        if first_step == *current {
            return Err(ChangeRefusal::NoChange);
        }

        // The new configuration takes effect at once, so a majority of its voters must be able to
        // commit at once.
        let ready = target.voters().iter().filter(|&&id| self.is_caught_up(leader, id)).count();
        let needed = target.voters().len() / 2 + 1;
        if ready < needed {
            return Err(ChangeRefusal::WouldLoseQuorum { ready, needed });
        }
        Ok(())
    }

    /// Whether commits and elections can rely on the node `id` at once.
    fn is_caught_up(&self, leader: &Leader, id: NodeId) -> bool {
        if id == self.config.id {
            return true;
        }
        let Some(peer) = leader.peer(id) else {
            return false; // The node is no member yet.
        };
        let answers = peer.is_active(self.now, self.config.election_timeout);
        let needs_no_snapshot = peer.match_index >= self.log.base().index;
        // A node that has joined the cluster may not vote until its own log names it as a member.
        let knows_members = peer.match_index >= self.configurations.current_index();
        // The leader can send that many bytes without waiting for an answer.
        let missing_bytes = self.log.bytes_between(peer.match_index, self.commit_index);
        let lacks_little = missing_bytes <= self.config.inflight_bytes_max;
        answers && needs_no_snapshot && knows_members && lacks_little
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

    /// Appends a configuration. Timestamps never fall along the log, so the entry gets at least the
    /// timestamp of the last entry.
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

    /// Tracks the change that begins with the entry at `first_step`, until its fate is known.
    pub(super) fn track_membership_change(&mut self, first_step: LogPosition) {
        // A change is accepted only when an entry of this term and the current configuration are
        // committed. Those commits have decided all earlier changes.
        debug_assert!(self.change.is_none());
        self.change = Some(PendingChange { first_step, is_joint_committed: false });
    }

    /// Updates what this node knows about the other nodes, after the configuration has changed.
    ///
    /// A leader begins to replicate to new members. It keeps a removed member as a *departing*
    /// peer for a while, so that the member learns of its removal.
    ///
    /// The id of a removed member can be given to another node, with another disk. That node must
    /// inherit neither the progress of the removed member, nor its record in `disks`, which says
    /// what disk each id was last seen with.
    pub(super) fn reconcile_peers(&mut self) {
        // The configuration itself may name another disk for an id than `disks` does.
        self.reset_replaced_peers();
        let members: Vec<NodeId> = self.configurations.current().nodes().collect();
        let disks = &mut self.disks;
        let Role::Leader(leader) = &mut self.role else {
            disks.retain(|disk| members.contains(&disk.id));
            return;
        };

        let last = self.log.last().index;
        for &id in members.iter().filter(|&&id| id != self.config.id) {
            let mut added = Progress::new(id, last, self.now);
            // The leader numbers its broadcasts of heartbeats. An answer to this *round* or an
            // earlier one may come from a former member with the same id.
            added.added_in = leader.round;
            match leader.peer_mut(id) {
                // The id was removed and is added again, so its progress starts afresh.
                Some(peer) if peer.departing.is_some() => *peer = added,
                Some(_) => continue, // The peer was a member already.
                None => leader.peers.push(added),
            }
            disks.retain(|disk| disk.id != id);
        }
        leader.peers.sort_unstable_by_key(|peer| peer.id);

        for peer in &mut leader.peers {
            if peer.departing.is_none() && !members.contains(&peer.id) {
                // `departing` holds the time at which the leader forgets the peer. There is no such
                // time until the removal is committed (see `advance_membership_change`).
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

    /// Takes the next steps of a change after the commit index has risen. It reports the fate of
    /// the change, sets the time at which removed members are forgotten, and appends the target
    /// once a joint configuration is committed.
    pub(super) fn advance_membership_change(&mut self) {
        self.resolve_membership_change();
        // Reads wait until a majority has answered a heartbeat. If the voters have changed, the
        // answers that have arrived may be a majority of the new voters.
        self.answer_confirmed_reads();

        if !self.is_configuration_committed() {
            return;
        }
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let forget_at = self.now.after(self.config.election_timeout);
        for peer in &mut leader.peers {
            if let Some(deadline) = &mut peer.departing {
                *deadline = forget_at.min(*deadline);
            }
        }

        let membership = self.configurations.current();
        if membership.is_joint() {
            let target = membership.target();
            self.append_membership(NO_TIMESTAMP, target);
        }
    }

    /// Whether this node leads, and has committed both the current configuration and the first
    /// entry of its own term. A leader takes the next step of a change only then.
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

    /// Reports the fate of the pending change, if the commit index decides it. A change through a
    /// joint configuration counts as committed only when its target is.
    fn resolve_membership_change(&mut self) {
        let Some(PendingChange { first_step, is_joint_committed }) = self.change else {
            return;
        };
        if first_step.index > self.commit_index && !self.can_never_commit(first_step) {
            return; // The first configuration may still be committed.
        }

        let is_first_step_committed = is_joint_committed || self.log.contains(first_step);
        let fate = if is_first_step_committed {
            let (_, committed_members) = self.configurations.membership_at(self.commit_index);
            if committed_members.is_joint() {
                self.change = Some(PendingChange { first_step, is_joint_committed: true });
                return; // The target is not committed yet.
            }
            Fate::Committed
        } else {
            Fate::Superseded
        };
        self.change = None;
        self.change_outcomes.push(ChangeOutcome { change: first_step, fate });
    }

    /// Reports the fate of the pending change as unknown, if a snapshot replaces its first entry.
    /// `snapshot` is the position of the snapshot's last entry.
    pub(super) fn resolve_membership_change_by_snapshot(&mut self, snapshot: LogPosition) {
        let Some(PendingChange { first_step, is_joint_committed }) = self.change else {
            return;
        };
        if first_step.index > snapshot.index || is_joint_committed {
            return; // `resolve_membership_change` can still decide this change.
        }
        // The snapshot may have the change's entry, or another in its place. A snapshot that ends
        // in an earlier term would rule the entry out. But there is no such snapshot, because a
        // change follows a committed entry of its own term.
        self.change = None;
        self.change_outcomes.push(ChangeOutcome { change: first_step, fate: Fate::Unknown });
    }

    /// Makes a learner a voter when it has caught up, if promotion is automatic (thesis §4.2.1).
    /// It promotes one learner at a time: the next one must wait until this change is complete.
    pub(super) fn promote_learners(&mut self) {
        if self.config.promotion == Promotion::Manual {
            return;
        }
        let last = self.log.last().index;
        let within = self.catch_up_timeout();
        let Role::Leader(leader) = &mut self.role else {
            return;
        };

        // A learner must answer, keep up with the log, and have applied most of it.
        let learners = self.configurations.current().learners();
        let now = self.now;
        let lags_far = |applied| {
            !is_apply_lag_within_limit(&self.log, self.commit_index, &self.config, applied)
        };
        let mut ready = None;
        for peer in &mut leader.peers {
            let is_learner = learners.binary_search(&peer.id).is_ok();
            if !is_learner || !peer.is_active(now, within) || peer.applied.is_some_and(lags_far) {
                continue;
            }
            // The learner has caught up if it stores the entries up to `last` in less than
            // `within`. One call starts that measurement, and a later call sees the result.
            let has_caught_up = peer.has_caught_up(last, now, within);
            if has_caught_up {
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
            self.begin_membership_change(NO_TIMESTAMP, &target);
        }
    }
}
