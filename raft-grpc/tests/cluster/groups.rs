//! Two groups on the same three nodes, which share connections and disks but have their own
//! leaders: under load, after restarts, and without one node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::harness::{Counter, PATIENCE, address, id, number_command, number_in, wait_for};
use bytes::Bytes;
use raft_grpc::{
    AppliedEntry, Capture, Consistency, GroupId, Host, NodeConfig, NodeId, NotApplied,
    ProposeError, RaftHandle, RestoreError, StartError, StateMachine, Unknown,
};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

const GROUPS: [GroupId; 2] = [GroupId(1), GroupId(2)];

fn runtime() -> Runtime {
    let mut threads = tokio::runtime::Builder::new_multi_thread();
    threads.worker_threads(2).enable_all().build().expect("a runtime")
}

/// A node that runs both groups.
struct Node {
    runtime: Runtime,
    host: Host,
    groups: [RaftHandle<Counter>; 2],
}

impl Node {
    fn start(config: NodeConfig) -> Self {
        let runtime = runtime();
        let (host, groups) = runtime.block_on(async {
            let host = Host::start(config).await.expect("the node starts");
            let mut groups = Vec::new();
            for group in GROUPS {
                let started = host.start_group(group, Counter::default()).await;
                groups.push(started.expect("the group starts").0);
            }
            (host, groups.try_into().expect("two groups"))
        });
        Self { runtime, host, groups }
    }

    fn stop(self) {
        self.runtime.block_on(self.host.shutdown());
        self.runtime.shutdown_timeout(PATIENCE);
    }

    /// Stops the node abruptly, without a shutdown.
    fn kill(self) {
        let Self { runtime, host, groups } = self;
        runtime.shutdown_timeout(PATIENCE);
        drop((host, groups));
    }

    /// The syncs of the shared disk, the syncs that the groups requested, and the batches that they
    /// wrote.
    fn syncs(&self) -> [u64; 3] {
        let batches = self.groups.iter().map(|group| group.status().log.stats.batches).sum();
        let stats = self.host.disk_stats();
        [stats.syncs, stats.requests, batches]
    }
}

struct Cluster {
    _dir: TempDir,
    configs: Vec<NodeConfig>,
    nodes: Vec<Option<Node>>,
    /// A runtime that belongs to no node.
    runtime: Runtime,
}

impl Cluster {
    fn start() -> Self {
        // On a real disk, because the default temporary directory may be in memory, where a sync
        // does nothing.
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
        let addresses: Vec<SocketAddr> = (0..3).map(|_| address()).collect();
        let peers = (1..).zip(&addresses).map(|(number, it)| (id(number), it.to_string()));
        let peers: BTreeMap<NodeId, String> = peers.collect();
        let config = |(number, &address): (usize, &SocketAddr)| {
            let data_dir = dir.path().join(format!("n{number}"));
            NodeConfig::new("test", id(number), data_dir, address, peers.clone())
        };
        let configs: Vec<NodeConfig> = (1..).zip(&addresses).map(config).collect();
        let nodes = configs.iter().cloned().map(Node::start).map(Some).collect();
        let runtime = runtime();
        Self { _dir: dir, configs, nodes, runtime }
    }

    fn restart(&mut self, number: usize) {
        self.nodes[number - 1] = Some(Node::start(self.configs[number - 1].clone()));
    }

    fn take(&mut self, number: usize) -> Node {
        self.nodes[number - 1].take().expect("it runs")
    }

    fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().flatten()
    }

    fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        let within = async { tokio::time::timeout(PATIENCE, future).await };
        self.runtime.block_on(within).expect("it ends in time")
    }

    /// Makes these nodes the leaders of the first and the second group.
    fn lead(&self, leaders: [usize; 2]) {
        for (group, leader) in leaders.into_iter().enumerate() {
            let to = id(leader);
            wait_for("a leader of choice", || {
                let handle = &self.running().next()?.groups[group];
                let order = handle.transfer_leadership(Some(to), Duration::from_secs(5));
                // Refused during an election, or while the target lags.
                self.block_on(order).ok().filter(|leader| *leader == to)
            });
        }
    }

    /// The leader of each group, as far as the last node knows.
    fn leaders(&self) -> [Option<NodeId>; 2] {
        let last = self.running().last().expect("one runs");
        last.groups.each_ref().map(|group| group.status().raft.leader)
    }

    /// Writes to both groups with many clients at all nodes; each client adds 1 `times` times.
    fn write_to_both(&self, clients: usize, times: usize) {
        let mut tasks = JoinSet::new();
        let nodes: Vec<&Node> = self.running().collect();
        for client in 0..clients {
            for group in 0..2 {
                let handle = nodes[client % nodes.len()].groups[group].clone();
                let work = async move {
                    for _ in 0..times {
                        handle.propose(number_command(1)).await.expect("nothing is broken");
                    }
                };
                tasks.spawn_on(work, self.runtime.handle());
            }
        }
        self.block_on(tasks.join_all());
    }

    fn add(&self, node: usize, group: usize, addend: u64) -> u64 {
        let handle = &self.nodes[node - 1].as_ref().expect("it runs").groups[group];
        let applied = self.block_on(handle.propose(number_command(addend)));
        number_in(&applied.expect("it is written").response)
    }

    /// The sum of each group, which must be the same on all running nodes.
    fn sums(&self) -> [u64; 2] {
        [0, 1].map(|group| {
            let sums: Vec<u64> = self
                .running()
                .map(|node| {
                    let read = node.groups[group].read(Consistency::Linearizable);
                    self.block_on(async { read.await.expect("it serves reads").sum })
                })
                .collect();
            assert!(sums.windows(2).all(|pair| pair[0] == pair[1]), "group {group}: {sums:?}");
            sums[0]
        })
    }
}

#[test]
fn two_groups_with_leaders_of_their_own_share_connections_and_syncs() {
    let cluster = Cluster::start();
    let mut written = 0;
    wait_for("syncs that are shared", || {
        cluster.lead([1, 2]);
        let before: Vec<_> = cluster.running().map(Node::syncs).collect();
        cluster.write_to_both(24, 50);
        written += 24 * 50;
        assert_eq!(cluster.sums(), [written; 2]);
        let mut are_shared = false;
        for (node, before) in cluster.running().zip(before) {
            let after = node.syncs();
            let [syncs, wanted, batches] = std::array::from_fn(|at| after[at] - before[at]);
            println!("{syncs} syncs for {wanted} that were wanted, and {batches} batches");
            // The number of batches is a published copy, and slightly old.
            assert!(wanted > batches / 2, "batches go past the disk that all groups share");
            // How many requests share a sync depends on the disk's speed, and on other load on the
            // machine.
            are_shared |= syncs < wanted;
        }
        // On a busy machine another node may have been elected meanwhile.
        (are_shared && cluster.leaders() == [Some(id(1)), Some(id(2))]).then_some(())
    });
    for node in cluster.running() {
        let peers = node.groups[0].status().peers;
        assert_eq!(peers.len(), 2, "one link to each other node, for all groups");
    }
}

#[test]
fn both_groups_come_back_and_go_on_without_a_node() {
    let mut cluster = Cluster::start();
    cluster.lead([1, 2]);
    cluster.write_to_both(4, 25);
    for number in [3, 1] {
        cluster.take(number).stop();
        assert_eq!(cluster.add(2, 0, 1), if number == 3 { 101 } else { 102 });
        cluster.restart(number);
    }
    assert_eq!(cluster.sums(), [102, 100]);

    // Kills the leader of both groups.
    cluster.lead([2, 2]);
    cluster.take(2).kill();
    assert_eq!([cluster.add(1, 0, 3), cluster.add(3, 1, 5)], [105, 105]);
    cluster.restart(2);
    assert_eq!(cluster.sums(), [105, 105]);

    // Kills all nodes at once.
    for number in 1..=3 {
        cluster.take(number).kill();
    }
    (1..=3).for_each(|number| cluster.restart(number));
    assert_eq!([cluster.add(2, 0, 1), cluster.add(2, 1, 1)], [106, 106]);
}

#[test]
fn a_group_that_runs_nowhere_else_harms_nobody_and_runs_once() {
    let cluster = Cluster::start();
    let first = cluster.nodes[0].as_ref().expect("it runs");
    let lonely = first.runtime.block_on(async {
        let again = first.host.start_group(GROUPS[0], Counter::default()).await;
        assert!(matches!(again, Err(StartError::GroupRuns(group)) if group == GROUPS[0]));
        first.host.start_group(GroupId(9), Counter::default()).await.expect("it starts").0
    });
    cluster.write_to_both(3, 20);
    let short = Duration::from_millis(300);
    let refused = cluster.block_on(lonely.propose_within(number_command(1), short));
    assert!(refused.expect_err("nobody votes for it").is_retry_safe());
    assert_eq!(cluster.sums(), [60, 60]);

    // A group can be stopped alone and started again.
    cluster.block_on(lonely.shutdown());
    let again = first.host.start_group(GroupId(9), Counter::default());
    let (_again, _task) = first.runtime.block_on(again).expect("it starts again");
    assert_eq!(cluster.add(1, 0, 1), 61);
}

/// A state machine that blocks until the gate is opened.
struct Stuck(Arc<Mutex<()>>);

impl StateMachine for Stuck {
    fn apply(&mut self, _: &AppliedEntry) -> Bytes {
        drop(self.0.lock());
        Bytes::new()
    }

    fn snapshot(&self) -> Capture {
        unreachable!("nothing here is that long")
    }

    fn restore(&self, _: &mut dyn std::io::Read) -> Result<Self, RestoreError> {
        unreachable!("nothing here has a snapshot")
    }
}

/// All groups share one stream for the proposals forwarded to a node.
#[test]
fn a_group_that_answers_nobody_leaves_the_others_their_share_of_the_way_to_the_leader() {
    const STUCK: GroupId = GroupId(7);
    let cluster = Cluster::start();
    cluster.lead([2, 2]);
    let gate = Arc::new(Mutex::new(()));
    let start = |node: &Node| {
        let machine = Stuck(Arc::clone(&gate));
        node.runtime.block_on(node.host.start_group(STUCK, machine)).expect("it starts").0
    };
    let stuck: Vec<_> = cluster.running().map(start).collect();
    wait_for("a leader of choice", || {
        let order = stuck[0].transfer_leadership(Some(id(2)), Duration::from_secs(5));
        cluster.block_on(order).ok().filter(|leader| *leader == id(2))
    });
    wait_for("who leads", || (stuck[0].leader() == Some(id(2))).then_some(()));
    let closed = gate.lock().expect("nobody panicked");
    let mut waiting = JoinSet::new();
    for _ in 0..20_000 {
        let handle = stuck[0].clone();
        let propose = async move { handle.propose_within(Bytes::new(), PATIENCE).await };
        waiting.spawn_on(propose, cluster.runtime.handle());
    }
    // Once a proposal is refused, the group has used its whole share.
    let first = cluster.block_on(waiting.join_next()).expect("there are more").expect("no panic");
    assert_eq!(first, Err(NotApplied::Busy.into()));
    for _ in 0..20 {
        cluster.add(1, 0, 1);
    }
    drop(closed);
    let outcomes = cluster.block_on(waiting.join_all());
    // On a busy machine the leader may change. Nobody may wait until the deadline.
    let fair: [ProposeError; 4] = [
        NotApplied::Busy.into(),
        NotApplied::Superseded.into(),
        Unknown::LeadershipLost.into(),
        Unknown::ConnectionLost.into(),
    ];
    let errors = outcomes.into_iter().filter_map(Result::err);
    assert_eq!(errors.filter(|error| !fair.contains(error)).collect::<Vec<_>>(), []);
}

/// A node can change from one group to several, but not back.
#[test]
fn a_directory_with_one_log_becomes_that_of_group_0() {
    let dir = tempfile::tempdir().expect("a directory");
    let address = address();
    let peers = BTreeMap::from([(id(1), address.to_string())]);
    let config = NodeConfig::new("test", id(1), dir.path().join("n1"), address, peers);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let (node, task) = raft_grpc::start(config.clone(), Counter::default()).await.unwrap();
        node.propose(number_command(5)).await.expect("it is written");
        let incarnation = node.status().incarnation;
        node.shutdown().await;
        task.wait().await.expect("it stops in order");

        let host = Host::start(config.clone()).await.expect("it starts");
        let (node, _) = host.start_group(GroupId(0), Counter::default()).await.unwrap();
        let applied = node.propose(number_command(2)).await.expect("it is written");
        assert_eq!(number_in(&applied.response), 7);
        assert_eq!(node.status().incarnation, incarnation, "the others know it by that");
        host.shutdown().await;

        let refused = raft_grpc::start(config, Counter::default()).await.map(drop).unwrap_err();
        assert!(refused.is_safety_refusal(), "{refused}");
        assert!(refused.to_string().contains("several groups"), "{refused}");
    });
}
