//! Changes that remove members after a wait. **They remove only the members that were there when
//! the operator asked.**
//!
//! Another operator may change the members during the wait. So each attempt checks its condition on
//! the members as of an index, and the leader appends it only if they have not changed since.

use raft_core::{ChangeRefusal, LogIndex, Membership, NodeId};
use raft_state_machine::StateMachine;
use tokio::time::{Instant, timeout_at};

use super::handle::{Consistency, RaftHandle, time_until};
use crate::error::ReadError;
use crate::inbox::admin::{MembershipEdit, OrderError, pause_for_retry};
use crate::status::NodeStatus;

/// Not `Timeout`, which would leave open whether the members have changed.
const NO_LEADER: OrderError = OrderError::NotLeader { leader: None };

impl<S: StateMachine> RaftHandle<S> {
    /// The committed members, with every change before this call, and an index at which they hold.
    pub(crate) async fn current_members(
        &self,
        deadline: Instant,
    ) -> Result<(Membership, LogIndex), OrderError> {
        let read = self.read_within(Consistency::Linearizable, time_until(deadline)).await;
        let index = read.map(|state| state.applied().index).map_err(|error| match error {
            ReadError::Busy => OrderError::Busy,
            ReadError::Timeout => NO_LEADER,
            ReadError::ShuttingDown | ReadError::LogMissing => OrderError::ShuttingDown,
            _ => OrderError::NotLeader { leader: self.leader() },
        })?;

        // The published status is a moment late, and may show a change that is never committed.
        let is_settled =
            |status: &NodeStatus| status.raft.commit >= index.max(status.raft.membership_index);
        let mut status = self.watch_status();
        let published = timeout_at(deadline, status.wait_for(is_settled)).await;
        let status = published.map_err(|_| NO_LEADER)?.map_err(|_| OrderError::ShuttingDown)?;
        Ok((status.raft.membership.target(), status.raft.commit))
    }

    /// Returns the members, for [`set_voters_since`](Self::set_voters_since), if each voter is to stay
    /// or may be removed.
    pub(crate) async fn begin_removal(
        &self,
        voters: &[NodeId],
        remove: &[NodeId],
        deadline: Instant,
    ) -> Result<Membership, OrderError> {
        let (members, _) = self.current_members(deadline).await?;
        match members.voters().iter().find(|id| !voters.contains(id) && !remove.contains(id)) {
            Some(&id) => Err(OrderError::UnnamedRemoval(id)),
            None => Ok(members),
        }
    }

    /// Sets the voters, unless that removes a node that was no voter `before`.
    pub(crate) async fn set_voters_since(
        &self,
        before: &Membership,
        voters: &[NodeId],
        deadline: Instant,
    ) -> Result<(), OrderError> {
        let plan = |now: &Membership, index| {
            let mut leaving = now.voters().iter().copied().filter(|id| !voters.contains(id));
            match leaving.find(|&id| !(before.is_voter(id) && is_same_member(before, now, id))) {
                Some(id) => Err(OrderError::PromotedMeanwhile(id)),
                None => Ok(MembershipEdit::SetVoters(voters.to_vec(), Some(index))),
            }
        };
        self.change_as_planned(plan, deadline).await
    }

    /// Returns the members, for [`finish_replacement`](Self::finish_replacement).
    pub(crate) async fn begin_replacement(
        &self,
        old: NodeId,
        new: NodeId,
        deadline: Instant,
    ) -> Result<Membership, OrderError> {
        if old == new {
            return Err(OrderError::ReplacesItself(old));
        }
        let (members, _) = self.current_members(deadline).await?;
        if !members.contains(old) && !members.is_voter(new) {
            return Err(OrderError::NothingToReplace(old));
        }
        Ok(members)
    }

    /// Removes the member that was `old` before, while `new` is a voter.
    pub(crate) async fn finish_replacement(
        &self,
        before: &Membership,
        old: NodeId,
        new: NodeId,
        deadline: Instant,
    ) -> Result<(), OrderError> {
        let plan = |now: &Membership, index| {
            if !now.is_voter(new) {
                return Err(OrderError::NotAMember(new));
            }
            if now.contains(old) && !is_same_member(before, now, old) {
                return Err(OrderError::AddedMeanwhile(old));
            }
            Ok(MembershipEdit::Remove(old, Some(index)))
        };
        self.change_as_planned(plan, deadline).await.map_err(OrderError::unfinished)
    }

    /// Plans anew whenever the members have changed. The leader changes them by itself too, when
    /// it records the directory of a new node.
    async fn change_as_planned(
        &self,
        plan: impl Fn(&Membership, LogIndex) -> Result<MembershipEdit, OrderError>,
        deadline: Instant,
    ) -> Result<(), OrderError> {
        loop {
            let (members, index) = self.current_members(deadline).await?;
            let end = self.change_members(plan(&members, index)?, time_until(deadline)).await;
            let is_stale = matches!(end, Err(OrderError::Change(ChangeRefusal::Stale { .. })));
            if !(is_stale && pause_for_retry(deadline).await) {
                return end;
            }
        }
    }
}

/// A member is its id and its data directory. Until that is recorded, the id is all that names it.
fn is_same_member(before: &Membership, now: &Membership, id: NodeId) -> bool {
    before.contains(id) && before.directory(id).is_none_or(|known| now.directory(id) == Some(known))
}
