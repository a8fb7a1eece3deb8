//! Admin requests in the driver: membership changes, leadership transfers and snapshots.
//!
//! Each request comes with a channel for its answer. A request that cannot begin is refused at
//! once, with an `OrderError` (*order* is the public word for an admin request). Otherwise the
//! channel is registered, and gets its answer when the work ends. A failed send is ignored, because
//! it only means that the caller has given up.
//!
//! The membership in the log records the *directory id* of each member: the random id of its data
//! directory, which tells the member from a node that has lost its disk.

use raft_core::{
    ChangeRefusal, Consistency, Instant as Moment, LogPosition, NodeId, ReadId, RoleKind, Status,
    TransferRefusal,
};

use super::{Driver, entries_after};
use crate::inbox::admin::{
    AdminRequest, AdminResponder, ChangeEnd, MembershipEdit, OrderError, check_caught_up,
    target_membership,
};
use crate::inbox::committed::CommittedEntries;

impl Driver {
    /// Carries out an operator's request, or starts to.
    pub(super) fn handle_admin(&mut self, now: Moment, request: AdminRequest) {
        match request {
            AdminRequest::Change(edit, answer) => match self.begin_change(now, &edit) {
                Ok(change) => {
                    // The address is kept even if the learner is a member already, because the
                    // leader that first got the address may be gone.
                    if let MembershipEdit::AddLearner { id, address, metadata } = &edit {
                        self.identity.book.set_operator_address(*id, address, metadata);
                    }
                    match change {
                        Some(change) => self.state.changes.register(change, answer),
                        // The members are already as requested.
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

    /// Erases old entries from the disk, for example because they contain a secret.
    ///
    /// The store keeps two snapshots, and the log reaches back to the older one. This rewrites the
    /// log from that snapshot on, so that the files with earlier entries are deleted. It also
    /// deletes the damaged files that a start has set aside. The answer is `false` if the disk
    /// could not do that, and the caller then tries again.
    fn purge_log(&mut self, now: Moment, answer: AdminResponder<bool>) {
        let snapshots = self.wal.snapshots().held();
        let [.., older, _newest] = &snapshots[..] else {
            let why = OrderError::NoSnapshot("there is only one");
            let _ = answer.send(Err(why)); // The caller may have given up.
            return;
        };

        // This compacts only the log on disk. In memory, the node may keep more for its peers.
        self.wal.compact(older.base.clone());
        // The rewrite takes its entries from the node. The poll submits the node's pending write
        // and compaction first, so that the log on disk matches the node's.
        self.poll_node(now);
        let entries = entries_after(&self.node, older.index());

        // While the node lacks entries that its disk has lost, the damaged files may have them.
        // `remove` then keeps those files.
        let damaged_files = self.wal.set_aside_files();
        let lacks_entries = self.node.last() < self.node.lost();
        self.wal.rewrite_then(entries, move |rewritten| {
            let outcome = match rewritten.and_then(|()| damaged_files.remove(lacks_entries)) {
                Ok(remaining) if remaining.is_empty() => Ok(true), // All is erased.
                Ok(remaining) => Err(OrderError::DamagedFilesRemain(remaining)),
                Err(_disk_error) => Ok(false), // The caller tries again.
            };
            drop(answer.send(outcome));
        });
    }

    /// Asks a majority to confirm that this node leads, by means of a linearizable read. A lease
    /// would save the round trip, but no answer to an operator should depend on clocks.
    fn begin_confirmation(&mut self, now: Moment) -> Result<ReadId, OrderError> {
        if !self.is_leader() {
            return Err(OrderError::NotLeader { leader: self.node.leader() });
        }
        self.node.read(now, Consistency::Linearizable).map_err(|_too_many| OrderError::Busy)
    }

    /// Begins a change of members, and returns the position of its entry. Returns `None` if the
    /// committed members are already as requested.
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
            // A peer that is no member was removed, and the leader still replicates to it.
            if status.peers.iter().any(|peer| peer.id == id) {
                return Err(OrderError::Leaving(id));
            }
            if let Some(member) = self.running_member_at(address, &status) {
                return Err(OrderError::AddressInUse(member));
            }
        }

        // The target is `None` if the members are already as requested.
        let target = target_membership(&status.membership, edit);
        // A request can demand that the members have not changed since the index `as_of`. That
        // condition does not matter if the request would change nothing.
        let changes_nothing = target == Ok(None);
        if !changes_nothing
            && let Some(as_of) = edit.as_of()
            && status.membership_index > as_of
        {
            return Err(ChangeRefusal::Stale { actual: status.membership_index }.into());
        }
        let target = target?;
        // A node that is configured to bootstrap alone must remain the only voter. This check comes
        // first, so that the caller does not wait in vain for a learner to catch up.
        if let Some(target) = &target {
            self.identity.check_voters(target)?;
        }

        self.prepare_promotions(now, edit, &status)?;

        // If the members are already as requested, that counts only once they are committed.
        let settled = status.commit >= status.membership_index && !status.membership.is_joint();
        let index = status.membership_index;
        match target {
            Some(target) => {
                let target = self.with_directory_ids(&target);
                let time = self.links.time.now();
                let change = self.node.change_membership(now, time, &target, Some(index))?;
                Ok(Some(change))
            }
            None if settled => Ok(None),
            None => Err(ChangeRefusal::InFlight { index }.into()),
        }
    }

    /// Fails unless the learners that `edit` promotes have caught up, and the log has the directory
    /// ids. If ids are missing, also begins to record them.
    fn prepare_promotions(
        &mut self,
        now: Moment,
        edit: &MembershipEdit,
        status: &Status,
    ) -> Result<(), OrderError> {
        let mut promotes = false;
        let mut lacks_directory = false;
        for id in edit.promoted_learners(&status.membership) {
            promotes = true;
            // The status is the node's current one. The published one may predate the learner.
            check_caught_up(status, id)?;
            // A node votes only if its own log has its directory id, so that id must be recorded
            // before the promotion.
            if status.membership.directory(id).is_none() {
                lacks_directory = true;
            }
        }
        let has_ids_to_record = || self.with_directory_ids(&status.membership) != status.membership;
        if lacks_directory || (promotes && has_ids_to_record()) {
            // Record the ids first, in a change of their own. The caller can try again after it.
            self.state.naming_due = now;
            self.record_directory_ids(now);
            return Err(ChangeRefusal::InFlight { index: status.membership_index }.into());
        }
        Ok(())
    }

    /// The member that has this address and is known to run. A silent member does not count: a new
    /// machine may take the address of a dead one, whose member is removed afterwards.
    fn running_member_at(&self, address: &str, status: &Status) -> Option<NodeId> {
        let answering = status.peers.iter().filter(|peer| peer.recently_active).map(|peer| peer.id);
        let running = answering.chain([status.id]);
        let has_address = |id| self.identity.book.get(id).is_some_and(|it| it.address == *address);
        running.filter(|&id| status.membership.contains(id)).find(|&id| has_address(id))
    }
}
