//! Operators with a plan of many steps: they grow a cluster to seven voters or shrink it to one,
//! through all faults, replace a voter while another is down, or remove the leader.

use raft_core::{Membership, NodeId};

use super::Simulation;
use crate::kinds::Kind;
use crate::machine::Workload;

/// The goal of the operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MembershipGoal {
    Grow,
    Shrink,
}

const GROWN: usize = 7;

impl<W: Workload> Simulation<W> {
    /// Takes the next step towards the goal of the operators.
    pub(super) fn churn_membership(&mut self) {
        let Some(leader) = self.pick_leader() else { return };
        let status = self.cluster.node(leader).status();
        let now = status.membership;
        let (choice, settled) = (self.random.u8(..10), !now.is_joint());
        let only = now.voters().len() == 1;
        match (self.trouble.goal, choice) {
            (_, 0) => self.replace_voter_during_outage(leader, &now),
            (_, 1) if !only => {
                let without = now.without(leader).ok();
                if without
                    .is_some_and(|target| self.request_membership_change(leader, &target, None))
                {
                    self.count_fault(Kind::LeaderRemoved);
                }
            }
            (_, 2) => self.transfer_leadership(),
            (_, 3) => self.wipe_or_damage_disk(),
            (Some(MembershipGoal::Grow), _) if settled && now.voters().len() >= GROWN => {
                self.count_fault(Kind::Grown);
                self.trouble.goal = Some(MembershipGoal::Shrink);
            }
            (Some(MembershipGoal::Shrink), _) if settled && only && now.learners().is_empty() => {
                self.count_fault(Kind::Shrunk);
                self.trouble.goal = Some(MembershipGoal::Grow);
            }
            (Some(MembershipGoal::Grow), _) => self.grow_cluster(leader, &now),
            (Some(MembershipGoal::Shrink), _) => self.shrink_cluster(leader, &now),
            (None, _) => {
                let grow = now.voters().len() < 4;
                self.trouble.goal =
                    Some(if grow { MembershipGoal::Grow } else { MembershipGoal::Shrink });
            }
        }
    }

    /// Adds new nodes as learners first; then promotes them to voters, one by one or all together.
    fn grow_cluster(&mut self, leader: NodeId, now: &Membership) {
        while self.cluster.members.len() < GROWN && self.add_node().is_some() {}
        let outside: Vec<NodeId> =
            self.cluster.ids().into_iter().filter(|&id| !now.contains(id)).collect();
        let (promote, all) = (self.random.bool(), self.random.bool());
        let mut target = now.target();
        if outside.is_empty() || promote && !now.learners().is_empty() {
            for &id in now.learners().iter().take(if all { GROWN } else { 1 }) {
                target = target.with_voter(id);
            }
        } else {
            for id in outside.into_iter().take(if all { GROWN } else { 1 }) {
                target = target.with_learner(id).unwrap_or(target);
            }
        }
        self.request_membership_change(leader, &target, None);
    }

    /// Removes one node, or all except the leader.
    fn shrink_cluster(&mut self, leader: NodeId, now: &Membership) {
        let all = self.random.u8(..4) == 0;
        let others: Vec<NodeId> = now.nodes().filter(|&id| id != leader).collect();
        let mut target = now.target();
        let first = self.random.usize(..others.len().max(1));
        for &id in others.iter().skip(if all { 0 } else { first }).take(if all { 99 } else { 1 }) {
            target = target.without(id).unwrap_or(target);
        }
        self.request_membership_change(leader, &target, None);
    }

    fn replace_voter_during_outage(&mut self, leader: NodeId, now: &Membership) {
        let others: Vec<NodeId> = now.voters().iter().copied().filter(|&id| id != leader).collect();
        let (one, other) = (self.random.usize(..others.len().max(1)), self.random.bool());
        if others.len() < 2 {
            return;
        }
        let (old, down) = (others[one], others[(one + 1) % others.len()]);
        let outside = self.cluster.ids().into_iter().find(|&id| !now.contains(id));
        let Some(new) = outside.or_else(|| self.add_node()) else { return };
        self.crash(down);
        let without = now.without(old);
        let target = if other {
            without.map(|it| it.with_voter(new))
        } else {
            without.and_then(|it| it.with_learner(new))
        };
        if self.is_running(leader)
            && target.is_ok_and(|target| self.request_membership_change(leader, &target, None))
        {
            self.count_fault(Kind::ReplacedWhileDown);
        }
    }
}
