//! Test clusters in one process. Every node has its own runtime, so that it can be killed abruptly,
//! and its own address, so that its port stays free while it is down.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use raft_env::net::reserve_port;
use raft_grpc::{
    Consistency, Fatal, NodeConfig, NodeId, NodeStatus, NodeTask, ProposeError, RaftHandle,
    StartError, StateMachine,
};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::sync::watch;

pub use crate::counter::{Counter, decode_number, id, number_command};
use crate::logs;
use crate::statuses::{agreed_leader, have_cluster_id};

/// The time limit for anything in a test.
pub const TEST_TIMEOUT: Duration = Duration::from_mins(1);

/// An address that no other program uses: on Linux the whole of 127/8 is this machine. Where only
/// 127.0.0.1 is, all nodes share it.
pub fn free_address() -> SocketAddr {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    raise_open_files_limit();
    let number = std::process::id().wrapping_mul(251) + COUNT.fetch_add(1, Ordering::Relaxed);
    let [_, a, b, c] = number.to_be_bytes();
    let reserved = reserve_port(Ipv4Addr::new(127, a.max(1), b, c.max(1)));
    reserved.or_else(|_| reserve_port(Ipv4Addr::LOCALHOST)).expect("an address of this machine")
}

/// The nodes of all tests that run at once need more than the 256 files of a terminal of macOS.
fn raise_open_files_limit() {
    const MACOS_MAX: u64 = 10_240;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.unwrap_or(MACOS_MAX).min(MACOS_MAX);
    if current.is_some_and(|it| it < wanted) {
        // The old limit may do for these tests.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum });
    }
}

/// Settings with which a node starts quickly, and a busy machine causes no election and no timeout.
pub fn configure_for_test(config: &mut NodeConfig) {
    raise_open_files_limit();
    // Each node fills its first segments with zeros, which takes longer than most tests.
    config.segment_bytes = 2 << 20;
    config.election_timeout = Duration::from_secs(1);
    config.request_timeout = TEST_TIMEOUT;
}

/// The settings of the nodes 1 to `N`, for a test that starts them or their hosts itself.
pub fn configs<const N: usize>(dir: &Path) -> [NodeConfig; N] {
    let all = configs_of(N, dir);
    std::array::from_fn(|at| all[at].clone())
}

fn configs_of(size: usize, dir: &Path) -> Vec<NodeConfig> {
    let addresses: Vec<_> = (1..=size).map(|number| (id(number), free_address())).collect();
    let peers: BTreeMap<_, _> = addresses.iter().map(|(id, at)| (*id, at.to_string())).collect();
    let config = |(id, listen): (NodeId, SocketAddr)| {
        let mut config =
            NodeConfig::new("test", id, dir.join(id.to_string()), listen, peers.clone());
        configure_for_test(&mut config);
        config
    };
    addresses.into_iter().map(config).collect()
}

/// A running node.
pub struct RunningNode<S: StateMachine> {
    runtime: Option<Runtime>,
    pub handle: RaftHandle<S>,
    boot: watch::Receiver<Option<Arc<Result<(), Fatal>>>>,
}

impl<S: StateMachine> RunningNode<S> {
    pub fn start(config: NodeConfig, machine: S) -> Result<Self, StartError> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .expect("a runtime");
        let started = runtime.block_on(raft_grpc::start(config, machine));
        let (handle, task): (_, NodeTask) = started?;
        let (ended, boot) = watch::channel(None);
        runtime.spawn(async move { ended.send(Some(Arc::new(task.wait().await))) });
        let runtime = Some(runtime);
        Ok(Self { runtime, handle, boot })
    }

    /// Waits until the node has ended, and returns the result.
    pub async fn wait_for_exit(&self) -> Arc<Result<(), Fatal>> {
        let mut boot = self.boot.clone();
        let ended = boot.wait_for(Option::is_some).await.expect("the runtime lives");
        ended.clone().expect("it was waited for")
    }

    /// Stops the node abruptly, without a shutdown.
    pub fn kill(mut self) {
        self.stop_runtime();
    }

    fn stop_runtime(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_timeout(TEST_TIMEOUT);
        }
    }
}

impl<S: StateMachine> Drop for RunningNode<S> {
    fn drop(&mut self) {
        self.stop_runtime();
    }
}

/// A cluster whose state machines are counters.
pub struct Cluster {
    pub dir: TempDir,
    pub configs: Vec<NodeConfig>,
    nodes: Vec<Option<RunningNode<Counter>>>,
    runtime: Runtime,
}

impl Cluster {
    /// Creates the nodes 1 to `size` without starting them.
    pub fn new(size: usize) -> Self {
        logs::capture();
        let dir = tempfile::tempdir().expect("a directory");
        let configs = configs_of(size, dir.path());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        Self {
            dir,
            configs,
            nodes: (0..size).map(|_| None).collect(),
            runtime: runtime.expect("a runtime"),
        }
    }

    /// Adds another node without starting it. It gets the next number.
    pub fn add(&mut self, config: NodeConfig) {
        self.configs.push(config);
        self.nodes.push(None);
    }

    pub fn start_new(size: usize) -> Self {
        let mut cluster = Self::new(size);
        for number in 1..=size {
            cluster.start(number);
        }
        cluster
    }

    pub fn start(&mut self, number: usize) {
        let config = self.configs[number - 1].clone();
        let node = RunningNode::start(config, Counter::default()).expect("the node starts");
        self.nodes[number - 1] = Some(node);
    }

    pub fn kill(&mut self, number: usize) {
        self.take_node(number).kill();
    }

    pub fn take_node(&mut self, number: usize) -> RunningNode<Counter> {
        self.nodes[number - 1].take().expect("it runs")
    }

    pub fn handle(&self, number: usize) -> RaftHandle<Counter> {
        self.nodes[number - 1].as_ref().expect("it runs").handle.clone()
    }

    /// The numbers of the running nodes.
    pub fn running_nodes(&self) -> Vec<usize> {
        let numbers = 1..=self.nodes.len();
        numbers.filter(|&number| self.nodes[number - 1].is_some()).collect()
    }

    /// Runs a future on a runtime that belongs to no node, with a timeout.
    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(async {
            let within = tokio::time::timeout(TEST_TIMEOUT, future).await;
            within.expect("it ends in time")
        })
    }

    pub fn propose(&self, number: usize, addend: u64) -> Result<u64, ProposeError> {
        let handle = self.handle(number);
        let applied = self.block_on(handle.propose(number_command(addend)))?;
        Ok(decode_number(&applied.response))
    }

    fn statuses(&self) -> Vec<NodeStatus> {
        self.nodes.iter().flatten().map(|node| node.handle.status()).collect()
    }

    /// Waits until all running members agree on a leader, and returns it.
    pub fn leader(&self) -> usize {
        let at = wait_for("a leader that all agree on", || agreed_leader(&self.statuses()));
        self.running_nodes()[at]
    }

    /// Waits until all running nodes can tell their cluster from another one of the same name.
    pub fn wait_for_cluster_id(&self) {
        let running = self.running_nodes();
        wait_for("the cluster's id", || have_cluster_id(&self.statuses(), &running).then_some(()));
    }

    /// A running node that does not lead.
    pub fn follower(&self) -> usize {
        let leader = self.leader();
        let mut followers = self.running_nodes().into_iter().filter(|&number| number != leader);
        followers.next().expect("more than one runs")
    }

    /// Waits until all running nodes have the same state, and returns its sum and its number of
    /// commands.
    pub fn wait_for_convergence(&self) -> (u64, u64) {
        let running = self.running_nodes();
        let leader = self.handle(self.leader());
        let index = self.block_on(async {
            let read = leader.read(Consistency::Linearizable).await;
            read.expect("the leader serves reads").applied().index
        });
        let states = running.iter().map(|&number| {
            let handle = self.handle(number);
            self.block_on(async {
                let read = handle.read(Consistency::AtLeast(index)).await.expect("it catches up");
                // No proposals are in progress. After `index` there may be the first entry of a new
                // leader's term, which does not change the state.
                (read.sum, read.commands, read.digest)
            })
        });
        let states: Vec<_> = states.collect();
        assert!(states.windows(2).all(|pair| pair[0] == pair[1]), "they differ: {states:?}");
        (states[0].0, states[0].1)
    }
}

/// Calls `look` until it returns a value.
pub fn wait_for<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(start.elapsed() < TEST_TIMEOUT, "waited too long for {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}
