//! Real nodes in the process of the test: an [`EmbeddedCluster`], or a [`Server`] where one is enough.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use leaderboard_app::balancer::NodeAddress;
use leaderboard_app::node::{Node, NodeSettings};
use raft_grpc::{NodeConfig, NodeId, PeerSecurity};
use raft_testkit::{Machine, World};
use tempfile::TempDir;

use crate::access::open_protection;
use crate::client::Endpoint;
use crate::cluster::free_addresses;
use crate::polling::TEST_TIMEOUT;
use crate::program::SEGMENT_BYTES;
use crate::proxy::Proxy;
use crate::worlds::{run_on, seed};

/// Nodes with ids from 1, on the system's sockets or on simulated machines. Each keeps its addresses
/// and its directory when it restarts.
pub struct EmbeddedCluster {
    running: BTreeMap<usize, Node>,
    settings: Vec<NodeSettings>,
    links: BTreeMap<(usize, usize), Proxy>,
    /// Empty on the system.
    machines: Vec<Machine>,
    _directory: Option<TempDir>,
}

impl EmbeddedCluster {
    /// Starts this many voters, and waits until each is ready.
    pub async fn start(voters: usize) -> Self {
        let mut cluster = Self::new(voters);
        cluster.start_voters().await;
        for id in 1..=voters {
            cluster.endpoint(id).wait_until_ready().await;
        }
        cluster
    }

    /// This many voters and one node that joins, with long timeouts. None of them runs yet.
    pub fn new(voters: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let free = free_addresses(2 * (voters + 1)).unwrap();
        let mut cluster = Self::at(directory.path(), free.as_chunks().0, voters);
        cluster.configure(set_long_timeouts);
        Self { _directory: Some(directory), ..cluster }
    }

    /// Nodes at these Raft and HTTP addresses, with the product's timeouts. The first ones are the
    /// voters. None of them runs yet.
    pub fn at(directory: &Path, addresses: &[[SocketAddr; 2]], voters: usize) -> Self {
        let peers = Vec::from_iter(addresses[..voters].iter().map(|[raft, _]| *raft));
        let settings = addresses.iter().zip(1..).map(|(&own, id)| {
            node_settings(id, &directory.join(format!("node-{id}")), own, &peers)
        });
        Self {
            running: BTreeMap::new(),
            settings: settings.collect(),
            links: BTreeMap::new(),
            machines: Vec::new(),
            _directory: None,
        }
    }

    /// Runs a test beside three nodes on simulated machines, once they have a leader and a cluster
    /// id. The test gets the world, and its own machine.
    pub fn simulate(test: impl AsyncFnOnce(&Self, World, Machine) + 'static) {
        Self::simulate_with(|_| (), test);
    }

    /// Like [`Self::simulate`], with changed settings of each node.
    pub fn simulate_with(
        change: fn(&mut NodeSettings),
        test: impl AsyncFnOnce(&Self, World, Machine) + 'static,
    ) {
        World::run(seed(), async |world| {
            let machines = ["n1", "n2", "n3"].map(|name| world.machine(name));
            let addresses =
                machines.each_ref().map(|it| [7000, 80].map(|port| SocketAddr::new(it.ip(), port)));
            let mut cluster = Self::at(Path::new(""), &addresses, 3);
            cluster.machines = machines.into();
            cluster.configure(|it| {
                (it.raft.security, it.raft.segment_bytes) = (PeerSecurity::Plaintext, 256 << 10);
                change(it);
            });
            cluster.start_voters().await;
            let leader = |node: &Node| node.raft().status().cluster_id.and(node.raft().leader());
            world.until(|| cluster.running.values().all(|node| leader(node).is_some())).await;
            // The nodes outlive the test's task.
            let (cluster, front) = (Rc::new(cluster), world.machine("front"));
            let given = (Rc::clone(&cluster), world.clone(), front.clone());
            run_on(&world, &front, async move { test(&given.0, given.1, given.2).await }).await;
        });
    }

    /// Changes the settings of all nodes, from their next start on.
    pub fn configure(&mut self, change: impl FnMut(&mut NodeSettings)) {
        self.settings.iter_mut().for_each(change);
    }

    /// The settings with which a node starts next.
    pub fn settings_mut(&mut self, id: usize) -> &mut NodeSettings {
        &mut self.settings[id - 1]
    }

    /// Puts a proxy on each direction of each link between voters, before they start.
    pub async fn add_proxies(&mut self) {
        for from in self.voters() {
            for to in self.voters().filter(|to| *to != from) {
                let proxy = Proxy::start(self.raft_address_of(to)).await;
                self.settings_mut(from).raft.peers.insert(node_id(to), proxy.address.to_string());
                self.links.insert((from, to), proxy);
            }
        }
    }

    /// Starts a node, on its data if it has run before. It may not be ready yet.
    pub async fn start_node(&mut self, id: usize) {
        let starting = Node::start(self.settings[id - 1].clone());
        let started = match self.machines.get(id - 1) {
            Some(machine) => machine.spawn(starting).await.unwrap(),
            None => starting.await,
        };
        self.running.insert(id, started.unwrap());
    }

    /// Restarts the only initial member with the node that joins in its list, so that it may get a
    /// second voter.
    pub async fn allow_second_voter(&mut self) {
        self.endpoint(1).wait_until_ready().await;
        self.stop(1).await;
        let second = self.raft_address_of(2).to_string();
        self.settings_mut(1).raft.peers.insert(node_id(2), second);
        self.start_node(1).await;
        self.endpoint(1).wait_until_ready().await;
    }

    /// Starts the nodes that found the cluster.
    pub async fn start_voters(&mut self) {
        for id in self.voters() {
            self.start_node(id).await;
        }
    }

    /// Stops a node in order.
    pub async fn stop(&mut self, id: usize) {
        self.take(id).stop().await.unwrap();
    }

    /// Stops the running nodes, by ascending id.
    pub async fn stop_all(&mut self) {
        while let Some((_, node)) = self.running.pop_first() {
            node.stop().await.unwrap();
        }
    }

    /// Hands a running node over to a test that expects it to fail.
    pub fn take(&mut self, id: usize) -> Node {
        self.running.remove(&id).unwrap()
    }

    pub fn node(&self, id: usize) -> &Node {
        &self.running[&id]
    }

    pub fn running_nodes(&self) -> impl Iterator<Item = &Node> {
        self.running.values()
    }

    /// The HTTP address of a node.
    pub fn address_of(&self, id: usize) -> SocketAddr {
        self.settings[id - 1].http
    }

    pub fn endpoint(&self, id: usize) -> Endpoint {
        Endpoint(self.address_of(id))
    }

    /// The voters, for the configuration of a balancer.
    pub fn backends(&self) -> Vec<NodeAddress> {
        self.voters().map(|id| self.address_of(id).into()).collect()
    }

    pub fn raft_address_of(&self, id: usize) -> SocketAddr {
        self.settings[id - 1].raft.listen
    }

    pub fn directory_of(&self, id: usize) -> PathBuf {
        self.settings[id - 1].raft.data_dir.clone()
    }

    /// The machine of a node, in [`Self::simulate`].
    pub fn machine(&self, id: usize) -> &Machine {
        &self.machines[id - 1]
    }

    pub fn machines(&self) -> &[Machine] {
        &self.machines
    }

    /// The connections that one node opens to another, after [`Self::add_proxies`].
    pub fn link(&self, from: usize, to: usize) -> &Proxy {
        &self.links[&(from, to)]
    }

    /// The leader of three nodes, then its followers by ascending id.
    pub fn leader_and_followers(&self) -> [usize; 3] {
        let leader = self.running_nodes().find_map(|node| node.raft().leader()).expect("a leader");
        let mut ids = [1, 2, 3];
        ids.sort_by_key(|&id| node_id(id) != leader);
        ids
    }

    fn voters(&self) -> RangeInclusive<usize> {
        1..=self.settings[0].raft.peers.len()
    }
}

/// A node that is its whole cluster, with a directory that the test can keep.
pub struct Server {
    pub node: Node,
    pub directory: TempDir,
    pub client: Endpoint,
}

impl Server {
    pub async fn start() -> Self {
        Self::start_in(tempfile::tempdir().unwrap(), |_| {}).await
    }

    /// Starts a node with changed settings, in a directory that may already hold a log.
    pub async fn start_in(directory: TempDir, change: impl FnOnce(&mut NodeSettings)) -> Self {
        let mut settings = lone_settings(directory.path(), 1);
        change(&mut settings);
        let node = Node::start(settings).await.unwrap();
        let client = Endpoint(node.http_address());
        client.wait_until_ready().await;
        Self { node, directory, client }
    }

    /// Stops the node, and returns its directory.
    pub async fn stop(self) -> TempDir {
        self.node.stop().await.unwrap();
        self.directory
    }
}

/// The settings of node 1 in a cluster of `members` nodes, of which no other runs.
pub fn lone_settings(directory: &Path, members: usize) -> NodeSettings {
    // Port 0 asks the system for a free port. No program listens at port 1.
    let [any, nobody] = [0, 1].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
    let mut settings = node_settings(1, directory, [any; 2], &vec![nobody; members]);
    set_long_timeouts(&mut settings);
    settings.raft.election_timeout = Duration::from_millis(100);
    settings.raft.heartbeat_interval = Duration::from_millis(20);
    settings
}

/// With these, a node starts quickly, and a busy machine causes no election and no timeout.
pub fn set_long_timeouts(settings: &mut NodeSettings) {
    settings.raft.segment_bytes = SEGMENT_BYTES;
    settings.raft.election_timeout = Duration::from_secs(1);
    settings.raft.heartbeat_interval = Duration::from_millis(50);
    settings.raft.request_timeout = TEST_TIMEOUT / 2;
}

fn node_settings(
    id: usize,
    directory: &Path,
    [raft, http]: [SocketAddr; 2],
    voters: &[SocketAddr],
) -> NodeSettings {
    crate::raise_open_files_limit();
    let peers = voters.iter().zip(1..).map(|(address, id)| (node_id(id), address.to_string()));
    let mut config = NodeConfig::new("test", node_id(id), directory, raft, peers.collect());
    config.join = id > voters.len();
    NodeSettings { protection: open_protection(), ..NodeSettings::new(config, http) }
}

fn node_id(id: usize) -> NodeId {
    NodeId::new(id as u64).unwrap()
}
