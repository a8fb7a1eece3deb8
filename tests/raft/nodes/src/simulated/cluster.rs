//! The machines of a cluster, and the links between them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use raft_grpc::{
    Consistency, Joining, LogIndex, NodeConfig, NodeStatus, PeerSecurity, ProposeError, RoleKind,
};
use raft_testkit::{Link, Machine};

use super::{Counter, Node, block_on, id, unused_address, wait_for, wait_until, world};
use crate::statuses::{agreed_leader, have_cluster_id};

/// The name of a node's machine in the trace.
pub fn machine_name(config: &NodeConfig) -> String {
    format!("{}@{}", config.id, config.listen)
}

/// Machines with the numbers from 1 on. Unless a test changes it, that is also the id of the node.
#[derive(Default)]
pub struct Cluster {
    pub configs: Vec<NodeConfig>,
    /// How many extra bytes the snapshots have, for nodes that start from now on.
    pub padding: usize,
    /// Blocks the restore of snapshots on all nodes while it is locked.
    pub gate: Arc<Mutex<()>>,
    pub(super) is_on_hosts: bool,
    machines: Vec<Machine>,
    /// The running counters. A test keeps its typed nodes itself.
    nodes: BTreeMap<usize, Node>,
}

impl Cluster {
    /// Creates the nodes 1 to `size` without starting them.
    pub fn new(size: usize) -> Self {
        let addresses: Vec<_> = (1..=size).map(|number| (id(number), unused_address())).collect();
        let peers: BTreeMap<_, _> =
            addresses.iter().map(|(id, at)| (*id, at.to_string())).collect();
        let mut cluster = Self::default();
        for (id, listen) in addresses {
            let mut config = NodeConfig::new("test", id, "data", listen, peers.clone());
            (config.security, config.segment_bytes) = (PeerSecurity::Plaintext, 256 << 10);
            cluster.add(config);
        }
        cluster
    }

    /// The same with nodes that take snapshots often, and keep few of the entries in them.
    pub fn with_frequent_snapshots(size: usize) -> Self {
        Self::new(size).with_config(|config| {
            config.segment_bytes = 64 << 10;
            config.snapshot_after_bytes = 8 << 10;
            config.trailing_bytes_max = 2 << 10;
        })
    }

    pub fn with_config(mut self, change: impl FnMut(&mut NodeConfig)) -> Self {
        self.configs.iter_mut().for_each(change);
        self
    }

    pub fn start_all(mut self) -> Self {
        (1..=self.configs.len()).for_each(|number| self.start(number));
        self
    }

    pub fn start_new(size: usize) -> Self {
        Self::new(size).start_all()
    }

    /// Adds a machine without starting its node, and returns its number.
    pub fn add(&mut self, config: NodeConfig) -> usize {
        let machine = world().machine_at(&machine_name(&config), config.listen.ip());
        // Turned on, so that it refuses connections.
        machine.spawn(async {});
        machine.kill();
        self.machines.push(machine);
        self.configs.push(config);
        self.configs.len()
    }

    /// Adds a machine for a node that joins with this id, and returns its number.
    pub fn add_joining(&mut self, id_number: usize) -> usize {
        let mut config = self.configs[0].clone();
        config.peers.remove(&id(id_number));
        (config.id, config.listen, config.join) = (id(id_number), unused_address(), true);
        config.advertise = None;
        self.add(config)
    }

    /// Gives a stopped node another port, and returns its new address.
    pub fn change_port(&mut self, number: usize) -> SocketAddr {
        let listen = &mut self.configs[number - 1].listen;
        listen.set_port(listen.port() + 1);
        *listen
    }

    pub fn address(&self, number: usize) -> String {
        self.configs[number - 1].listen.to_string()
    }

    pub fn start(&mut self, number: usize) {
        let (padding, gate) = (self.padding, Arc::clone(&self.gate));
        let counter = Counter { padding, gate, ..Counter::default() };
        let (machine, config) = (self.machine(number), self.configs[number - 1].clone());
        let started = block_on(machine.spawn(raft_grpc::start(config, counter)));
        self.nodes.insert(number, Node::new(machine, started.expect("the node starts")));
    }

    pub fn kill(&mut self, number: usize) {
        self.machine(number).kill();
        self.take_node(number);
    }

    /// Leaves a node out of [`Self::running_nodes`].
    pub fn take_node(&mut self, number: usize) -> Node {
        self.nodes.remove(&number).expect("it runs")
    }

    pub fn machine(&self, number: usize) -> &Machine {
        &self.machines[number - 1]
    }

    pub fn node(&self, number: usize) -> Node {
        self.nodes[&number].clone()
    }

    /// The numbers of the running nodes.
    pub fn running_nodes(&self) -> Vec<usize> {
        self.nodes.keys().copied().collect()
    }

    fn statuses(&self) -> Vec<NodeStatus> {
        self.nodes.values().map(Node::status).collect()
    }

    /// Sets the links that `which` chooses by their source and their destination.
    pub fn set_links(&self, link: Link, which: impl Fn(usize, usize) -> bool) {
        for (from, source) in (1..).zip(&self.machines) {
            for (_, destination) in (1..).zip(&self.machines).filter(|(to, _)| which(from, *to)) {
                world().set_link(source, destination, link);
            }
        }
    }

    /// Cuts all links of a node.
    pub fn isolate(&self, number: usize) {
        self.set_links(Link::CUT, |from, to| from == number || to == number);
    }

    pub fn propose(&self, number: usize, addend: u64) -> Result<u64, ProposeError> {
        self.node(number).propose(addend)
    }

    /// The index at which the log of a node begins.
    pub fn log_base(&self, number: usize) -> LogIndex {
        self.node(number).status().raft.base.index
    }

    /// Waits until all running members agree on a leader, and returns it.
    pub fn leader(&self) -> usize {
        wait_for("a leader that all agree on", || {
            agreed_leader(&self.statuses()).map(|at| self.running_nodes()[at])
        })
    }

    /// The node of [`Self::leader`].
    pub fn leader_node(&self) -> Node {
        self.node(self.leader())
    }

    /// A running node that does not lead.
    pub fn follower(&self) -> usize {
        let leader = self.leader();
        self.running_nodes()
            .into_iter()
            .find(|&number| number != leader)
            .expect("more than one runs")
    }

    /// Waits until another node than this one leads.
    pub fn wait_for_new_leader(&self, old: usize) -> usize {
        let leads = |&it: &usize| it != old && self.node(it).status().raft.role == RoleKind::Leader;
        wait_for("another leader", || self.running_nodes().into_iter().find(leads))
    }

    /// Waits until all running nodes can tell their cluster from another one of the same name.
    pub fn wait_for_cluster_id(&self) {
        wait_until("the cluster's id", || have_cluster_id(&self.statuses(), &self.running_nodes()));
    }

    /// Waits until an empty node waits to be added, for this reason.
    pub fn wait_until_joining(&self, number: usize, why: Joining) {
        wait_until("a node to wait for its addition", || {
            self.node(number).status().joining == Some(why)
        });
    }

    /// Waits until all running nodes have the same state, and returns its sum and its number of
    /// commands.
    pub fn wait_for_convergence(&self) -> (u64, u64) {
        let index = self.leader_node().query(Consistency::Linearizable, |it| it.applied().index);
        let fresh = Consistency::AtLeast(index.expect("the leader serves reads"));
        let state = |node: &Node| node.query(fresh, |it| (it.sum, it.commands, it.digest));
        let states = self.nodes.values().map(|node| state(node).expect("it catches up"));
        let states: Vec<_> = states.collect();
        assert!(states.windows(2).all(|pair| pair[0] == pair[1]), "they differ: {states:?}");
        (states[0].0, states[0].1)
    }
}
