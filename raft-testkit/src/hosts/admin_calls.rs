//! Admin calls whose answers are checked, and the drill that sends them to a replaced leader.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use raft_grpc::{GroupId, NodeId, OrderError, RaftHandle, RoleKind, StateMachine};

use super::admin_history::Claim;
use super::faults::HostFault;
use super::{SimHosts, TRY_TIME, address_of};
use crate::observed::Observed;

/// How long the drill waits for a successor. Other checks demand that there is one.
const ELECTION_MAX: Duration = Duration::from_secs(3);

#[derive(Clone, Debug)]
pub(super) enum AdminCall {
    Add(NodeId),
    Promote(NodeId),
    Remove(NodeId),
    SetVoters(Vec<NodeId>),
    MoveTo(Vec<NodeId>),
    Transfer(Option<NodeId>),
}

impl AdminCall {
    async fn send<S: StateMachine>(self, node: &RaftHandle<S>) -> Result<Claim, OrderError> {
        match self {
            Self::Add(id) => {
                node.add_member(id, &address_of(id), TRY_TIME).await.map(|()| Claim::IsMember(id))
            }
            Self::Promote(id) => node.promote(id, TRY_TIME).await.map(|()| Claim::Votes(id)),
            Self::Remove(id) => {
                node.remove_member(id, TRY_TIME).await.map(|()| Claim::IsNoMember(id))
            }
            Self::SetVoters(ids) => {
                node.set_voters(&ids, TRY_TIME).await.map(|()| Claim::VotersAre(ids))
            }
            Self::MoveTo(ids) => node.move_to(&ids, TRY_TIME).await.map(|()| Claim::VotersAre(ids)),
            Self::Transfer(to) => node.transfer_leadership(to, TRY_TIME).await.map(Claim::Leads),
        }
    }
}

impl<S: StateMachine> SimHosts<S> {
    /// Makes the call at a host, once, and fails the test if its "done" is false.
    pub(super) async fn call_admin(
        &self,
        id: NodeId,
        group: GroupId,
        call: &AdminCall,
    ) -> Option<Result<(), OrderError>> {
        let (history, sent) = (Rc::clone(&self.admin_history), call.clone());
        // In the host's process, so that no time passes around the call.
        let checked_call = async move |node: RaftHandle<Observed<S>>| {
            let begun = history.borrow().now();
            let claim = sent.send(&node).await?;
            let Some(cluster) = node.status().cluster_id else { return Ok(Ok(())) };
            let checked = history.borrow().check(cluster, begun, &claim);
            Ok(checked.map_err(|why| format!("{claim:?}, but {why}")))
        };
        let end: Result<_, OrderError> = self.call_group(id, group, checked_call).await?;
        if let Ok(Err(falsehood)) = &end {
            self.fail(&format!("{id} answers {call:?} in {group} with {falsehood}"));
        }
        Some(end.map(drop))
    }

    /// Cuts off the leader of a group, and lets its successor add or remove a learner. Then the old
    /// leader gets calls, most of which change nothing in its own view.
    pub(super) async fn ask_replaced_leader(&self, group: GroupId) {
        let voters = self.voters(group);
        // No host has this id, so the learner never disturbs the voters.
        let learner = NodeId::new(self.hosts.len() as u64 + 1).expect("it is not zero");
        let (mut before, mut after) = (AdminCall::Remove(learner), AdminCall::Add(learner));
        if self.random_in(0..2) == 0 {
            std::mem::swap(&mut before, &mut after);
        }
        self.order(&format!("prepare {group}"), group, &voters, &before).await;
        if let Some(old) = self.leader_among(group, &voters) {
            self.replace_leader(group, old, &after).await;
            let voter = self.pick(&voters).unwrap_or(old);
            let mut calls = vec![
                before,
                after,
                AdminCall::Promote(voter),
                AdminCall::SetVoters(voters.clone()),
                AdminCall::Transfer(Some(old)),
                AdminCall::Transfer(None),
            ];
            fastrand::Rng::with_seed(self.world.random()).shuffle(&mut calls);
            let calls = calls[..3].iter().map(|call| self.call_admin(old, group, call));
            let heal = async {
                self.sleep_ms(1..400).await;
                self.heal();
            };
            self.world.timeout(TRY_TIME * 2, join(join_all(calls), heal)).await;
        }
        let remove = AdminCall::Remove(learner);
        self.order(&format!("remove {learner} from {group}"), group, &voters, &remove).await;
    }

    /// Leaves the old leader running, and cut off.
    async fn replace_leader(&self, group: GroupId, old: NodeId, change: &AdminCall) {
        self.inject(old, HostFault::CutOff);
        if self.random_in(0..3) == 0 {
            self.inject(old, HostFault::Pause);
        }
        let others = self.other_voters(old, group);
        let successor = || self.leader_among(group, &others);
        self.world.timeout(ELECTION_MAX, self.world.until(|| successor().is_some())).await;
        if let Some(new) = successor() {
            self.world.timeout(TRY_TIME * 2, self.call_admin(new, group, change)).await;
            if self.leader_among(group, &[old]).is_some() {
                tracing::info!("{old} is replaced in {group}, and is asked before it knows that");
            }
        }
        self.machine(old).resume();
    }

    fn leader_among(&self, group: GroupId, hosts: &[NodeId]) -> Option<NodeId> {
        let leads = |id| self.status(id, group).is_some_and(|it| it.raft.role == RoleKind::Leader);
        hosts.iter().copied().find(|&id| leads(id))
    }
}
