//! A cluster of real nodes in a simulated world.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use leaderboard_app::balancer::NodeAddress;
use leaderboard_app::node::{Node, NodeSettings};
use leaderboard_app::protection::Access;
use raft_grpc::{NodeConfig, NodeId, PeerSecurity};
use raft_testkit::{Machine, World};
use service_tests::access::node_settings;
use service_tests::worlds::{run_on, seed};

/// Three real nodes on simulated machines.
pub(crate) struct Cluster {
    pub(crate) world: World,
    pub(crate) machines: [Machine; 3],
    /// The machine of the test, and of its balancers.
    pub(crate) front: Machine,
    pub(crate) leader: usize,
    pub(crate) nodes: Vec<NodeAddress>,
    /// A node that is not the leader.
    pub(crate) follower: usize,
}

impl Cluster {
    /// Runs a test on a fourth machine, once the cluster has its leader and its id.
    pub(crate) fn simulate(test: impl AsyncFnOnce(Self) + 'static) {
        Self::simulate_with(|_| (), test);
    }

    /// Like [`Self::simulate`], with changed settings of each node.
    pub(crate) fn simulate_with(
        change: fn(&mut NodeSettings),
        test: impl AsyncFnOnce(Self) + 'static,
    ) {
        World::run(seed(), async |world| {
            let machines = ["n1", "n2", "n3"].map(|name| world.machine(name));
            let at = |port| machines.each_ref().map(|it| SocketAddr::new(it.ip(), port));
            let ids = [1, 2, 3].map(|id| NodeId::new(id).unwrap());
            let peers = BTreeMap::from_iter(ids.into_iter().zip(at(7000).map(|it| it.to_string())));
            let mut started = Vec::new();
            for (n, machine) in machines.iter().enumerate() {
                let mut raft = NodeConfig::new("test", ids[n], "data", at(7000)[n], peers.clone());
                (raft.security, raft.segment_bytes) = (PeerSecurity::Plaintext, 256 << 10);
                let mut settings = node_settings(raft, at(80)[n]);
                settings.protection.access = Access::Open;
                change(&mut settings);
                started.push(machine.spawn(Node::start(settings)).await.unwrap().unwrap());
            }
            let leader = |node: &Node| node.raft().status().cluster_id.and(node.raft().leader());
            world.until(|| started.iter().all(|node| leader(node).is_some())).await;
            let leader = ids.iter().position(|id| leader(&started[0]) == Some(*id)).unwrap();
            let follower = usize::from(leader == 0);
            let nodes = at(80).map(NodeAddress::from).into();
            let front = world.machine("front");
            let cluster = Self {
                world: world.clone(),
                machines,
                front: front.clone(),
                leader,
                nodes,
                follower,
            };
            run_on(&world, &front, async { test(cluster).await }).await;
        });
    }

    /// Cuts the follower off from the other nodes, but not from the balancer.
    pub(crate) fn partition_follower(&self) {
        let follower = &self.machines[self.follower];
        self.machines.iter().for_each(|other| self.world.cut(follower, other));
    }
}
