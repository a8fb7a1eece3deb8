//! Admin requests in the driver: membership changes, leadership transfers and snapshots.

use raft_core::{
    ChangeRefusal, Consistency, Instant as Moment, LogIndex, LogPosition, NodeId, ReadId, RoleKind,
    TransferRefusal,
};

use super::Driver;
use crate::inbox::admin::{
    AdminRequest, AdminResponder, ChangeEnd, MembershipEdit, OrderError, check_caught_up,
    target_membership,
};
use crate::inbox::committed::CommittedEntries;

impl Driver {
    /// Carries out an operator's request, or starts to.
    pub(super) fn handle_admin(&mut self, now: Moment, order: AdminRequest) {
        match order {
            AdminRequest::Change(edit, answer) => match self.begin_change(now, &edit) {
                Ok(change) => {
                    // Even if the node is a member already: the leader that first got the address
                    // may be gone.
                    if let MembershipEdit::AddLearner { id, address, metadata } = &edit {
                        self.identity.book.set_operator_address(*id, address, metadata);
                    }
                    match change {
                        Some(change) => self.state.changes.register(change, answer),
                        None => drop(answer.send(Ok(ChangeEnd::Needless))),
                    }
                }
                Err(why) => drop(answer.send(Err(why))),
            },
            AdminRequest::ConfirmLeadership(answer) => match self.begin_confirmation(now) {
                Ok(read) => self.state.confirmations.register(read, answer),
                Err(why) => drop(answer.send(Err(why))),
            },
            AdminRequest::Transfer(to, answer) => match self.hand_over_on_request(now, to) {
                Ok(_) => self.state.transfer.register(answer),
                // The same transfer is already in progress.
                Err(OrderError::Transfer(TransferRefusal::InFlight { to: target }))
                    if to.is_none_or(|to| to == target) =>
                {
                    self.state.transfer.register(answer);
                }
                Err(why) => drop(answer.send(Err(why))),
            },
            AdminRequest::Snapshot(answer) => self.state.compaction.request_snapshot_for(answer),
            AdminRequest::AcceptReplay(answer) => self.state.compaction.accept_replay_for(answer),
            AdminRequest::PurgeLog(answer) => self.purge_log(now, answer),
            AdminRequest::ReadLog(after, bytes_max, answer) => {
                drop(answer.send(Ok(CommittedEntries::read(&self.node, after, bytes_max))));
            }
        }
    }

    /// Purges the log: rewrites it from the older snapshot on, so that the files with earlier
    /// entries are deleted. Then answers whether it was possible.
    fn purge_log(&mut self, now: Moment, answer: AdminResponder<bool>) {
        let held = self.wal.snapshots().held();
        let [.., older, _] = &held[..] else {
            let why = OrderError::NoSnapshot("there is only one");
            let _ = answer.send(Err(why)); // The caller may have given up.
            return;
        };
        // In memory, the node may keep more entries for its peers.
        self.wal.compact(older.base.clone());
        // The log must have all entries of the node, and begin after its base.
        self.poll_node(now);
        let first = older.index().max(self.node.status().base.index).next();
        let entry = |index| self.node.entry(LogIndex(index)).cloned();
        let entries = (first.0..).map_while(entry).collect();
        let (set_aside, lacks_entries) =
            (self.wal.set_aside_files(), self.node.last() < self.node.lost());
        self.wal.rewrite_then(entries, move |rewritten| {
            let outcome = match rewritten.and_then(|()| set_aside.remove(lacks_entries)) {
                Ok(files) if !files.is_empty() => Err(OrderError::DamagedFilesRemain(files)),
                removed => Ok(removed.is_ok()),
            };
            drop(answer.send(outcome));
        });
    }

    /// Takes a round even if a lease holds, so that no admin answer depends on clocks.
    fn begin_confirmation(&mut self, now: Moment) -> Result<ReadId, OrderError> {
        if self.node.role().0 != RoleKind::Leader {
            return Err(OrderError::NotLeader { leader: self.node.leader() });
        }
        self.node.read(now, Consistency::Linearizable).map_err(|_too_many| OrderError::Busy)
    }

    fn begin_change(
        &mut self,
        now: Moment,
        edit: &MembershipEdit,
    ) -> Result<Option<LogPosition>, OrderError> {
        let status = self.node.status();
        if status.role != RoleKind::Leader {
            return Err(OrderError::NotLeader { leader: status.leader });
        }
        if let MembershipEdit::AddLearner { id, ref address, .. } = *edit
            && !status.membership.contains(id)
        {
            if status.peers.iter().any(|peer| peer.id == id) {
                return Err(OrderError::Leaving(id));
            }
            // A new machine may take the address of a dead one, whose member is removed afterwards.
            let answering = status.peers.iter().filter(|it| it.recently_active).map(|it| it.id);
            let has_it =
                |&it: &NodeId| self.identity.book.get(it).is_some_and(|it| it.address == *address);
            let running = answering.chain([status.id]);
            if let Some(member) = running.filter(|&it| status.membership.contains(it)).find(has_it)
            {
                return Err(OrderError::AddressInUse(member));
            }
        }
        let target = target_membership(&status.membership, edit);
        // A request that would change nothing needs no condition.
        if target != Ok(None) && edit.as_of().is_some_and(|index| status.membership_index > index) {
            return Err(ChangeRefusal::Stale { actual: status.membership_index }.into());
        }
        let target = target?;
        // Before the wait for a learner, which cannot help.
        if let Some(target) = &target {
            self.identity.check_voters(target)?;
        }
        let (mut promotes, mut lacks_directory) = (false, false);
        for id in edit.promoted_learners(&status.membership) {
            promotes = true;
            // Uses the node's current status: the last published one may be older than the learner.
            check_caught_up(&status, id)?;
            // A node votes only if its own log has its directory, so the directory is recorded
            // first.
            lacks_directory |= status.membership.directory(id).is_none();
        }
        let may_name = || self.with_directory_ids(&status.membership) != status.membership;
        if lacks_directory || promotes && may_name() {
            self.state.naming_due = now;
            self.record_directory_ids(now);
            return Err(ChangeRefusal::InFlight { index: status.membership_index }.into());
        }
        // If the members are already as requested, that counts only once they are committed.
        let settled = status.commit >= status.membership_index && !status.membership.is_joint();
        let index = status.membership_index;
        match target {
            Some(target) => {
                let (target, time) = (self.with_directory_ids(&target), self.links.time.now());
                let change = self.node.change_membership(now, time, &target, Some(index))?;
                Ok(Some(change))
            }
            None if settled => Ok(None),
            None => Err(ChangeRefusal::InFlight { index }.into()),
        }
    }
}
