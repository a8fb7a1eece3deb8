//! What the statuses of all running nodes say about their cluster, simulated or real.

use raft_grpc::{NodeStatus, RoleKind};

use crate::counter::id;

/// The position of the leader, if all running members agree on it.
pub(crate) fn agreed_leader(statuses: &[NodeStatus]) -> Option<usize> {
    let all = || statuses.iter().map(|status| &status.raft);
    let (at, leader) = all().enumerate().find(|(_, it)| it.role == RoleKind::Leader)?;
    let mut members = all().filter(|it| leader.membership.contains(it.id));
    members.all(|it| (it.leader, it.term) == (Some(leader.id), leader.term)).then_some(at)
}

/// Whether each log has the cluster's id, and the directories of the running nodes. Before that,
/// nodes cannot tell their cluster from another one of the same name.
pub(crate) fn have_cluster_id(statuses: &[NodeStatus], running: &[usize]) -> bool {
    statuses.iter().map(|status| &status.raft).all(|status| {
        let members = &status.membership;
        let lacks = |&number: &usize| {
            members.contains(id(number)) && members.directory(id(number)).is_none()
        };
        members.cluster().is_some()
            && !running.iter().any(lacks)
            && status.commit.min(status.durable) >= status.membership_index
    })
}
