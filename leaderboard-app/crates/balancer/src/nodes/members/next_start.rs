//! Whether the balancer would confirm its cluster again after a restart. A running balancer follows
//! the members, so nothing else shows that `--nodes` is outdated.

use leaderboard_app_http::address::NodeAddress;

use super::MemberReports;
use crate::nodes::Nodes;
use crate::nodes::cluster::{ClusterClaim, ServedCluster, choose_cluster};
use crate::nodes::node::Node;

pub(super) struct NextStart<'a> {
    listed: &'a [NodeAddress],
    /// Listed addresses that answer for the cluster, but are not in use because they are the second
    /// address of a node. Each has that node's number, unless it leads to a balancer.
    twins: Vec<(NodeAddress, Option<u64>)>,
}

impl<'a> NextStart<'a> {
    pub(super) const fn new(listed: &'a [NodeAddress]) -> Self {
        Self { listed, twins: Vec::new() }
    }

    pub(super) fn record_twin(&mut self, twin: &Node) {
        if self.listed.contains(twin.address()) {
            self.twins.retain(|(address, _)| address != twin.address());
            self.twins.push((twin.address().clone(), twin.id().filter(|_| !twin.is_balancer())));
        }
    }

    /// Holds the election of a start, and tells `nodes` the addresses that would make it fail. A
    /// removed node does not count even while it answers, because its operator will stop it.
    pub(super) fn predict(&mut self, nodes: &Nodes, told: &MemberReports) {
        // In an outage, too few nodes say which of the silent addresses are members. That holds from
        // its first moment, when the silent nodes still count as healthy and are asked.
        let is_informed = told.is_majority(told.descriptions.len());
        let Some(id) = told.cluster.as_ref().filter(|_| is_informed) else { return };
        self.twins.retain(|(_, number)| number.is_none_or(|it| !told.has_left(it)));
        let all = nodes.all();
        let claim = |address: &NodeAddress| {
            let node = all.iter().find(|node| node.address() == address);
            let is_twin = node.is_none() && self.twins.iter().any(|(twin, _)| twin == address);
            match node.map(|node| node.lock_reported_cluster().clone()) {
                Some(claim @ ClusterClaim::Id(..)) => claim,
                _ if is_twin || told.has_member_at(address) => ClusterClaim::Id(id.clone()),
                _ => ClusterClaim::Nothing,
            }
        };
        let claims: Vec<_> = self.listed.iter().map(claim).collect();
        let confirmed = ServedCluster { id: id.clone(), is_confirmed: true };
        let would_fail = choose_cluster(&claims) != Some(confirmed);
        let outdated =
            self.listed.iter().zip(&claims).filter(|(_, it)| would_fail && it.id() != Some(id));
        nodes.set_outdated_addresses(outdated.map(|(address, _)| address.to_string()).collect());
    }
}
