//! Typed nodes on simulated machines. Each start names its type, so a cluster can mix releases.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use node_tests::simulated::{
    self, RunningHost, TEST_TIMEOUT, advance_time, block_on, count_lines_with, id, wait_for,
    wait_until, world,
};
use raft_grpc::typed::{CallError, Comparison, Replicated, Typed, decode_call};
use raft_grpc::{
    BackupReader, CommandId, Consistency, Fatal, GroupConfig, GroupId, HoldReason, LogIndex,
    NodeConfig, NodeId, NodeStatus, OrderError, Payload, RaftHandle, RoleKind, StartError,
    restore_backup,
};
use raft_testkit::{Machine, Task};

pub(super) const SECOND: Duration = Duration::from_secs(1);

// Parts of the log lines of the two alarms, and of the notice.
pub(super) const DIVERGED: &str = "this node's state differs from that of";
pub(super) const UNENCODABLE: &str = "snapshots and backups will fail";
pub(super) const REORDERED: &str = "has a list in another order";

/// Lets the round pass that the leader begins 10 to 15 s after a change of its state.
pub(super) fn wait_for_round() {
    advance_time(17 * SECOND);
}

/// The same if a follower has to begin it. Even that is well within the promised minute.
pub(super) fn wait_for_round_of_follower() {
    advance_time(29 * SECOND);
}

#[track_caller]
pub(super) fn assert_no_alarm_logged() {
    assert_eq!([DIVERGED, UNENCODABLE].map(|line| count_lines_with(&[line])), [0, 0]);
}

/// Asserts that each of these nodes has found all the others equal, and has no alarm.
#[track_caller]
pub(super) fn assert_all_equal<A: Replicated>(nodes: &[Node<A>]) {
    for node in nodes {
        let others = nodes.iter().map(Node::id).filter(|&id| id != node.id());
        let comparison = node.comparison();
        assert_eq!(comparison.equal, others.collect(), "at {}: {comparison:?}", node.id());
        assert!(comparison.index.is_some() && !comparison.is_alarm(), "{comparison:?}");
    }
}

pub(super) fn numbers(members: &BTreeSet<NodeId>) -> Vec<u64> {
    members.iter().map(|id| id.get()).collect()
}

/// Three machines. Their nodes take snapshots only when asked, and then keep few entries.
pub(super) struct Cluster {
    pub(super) machines: simulated::Cluster,
    is_on_hosts: bool,
}

impl Cluster {
    pub(super) fn new() -> Self {
        Self::with_config(|_| {})
    }

    pub(super) fn with_config(change: impl FnMut(&mut NodeConfig)) -> Self {
        // Heartbeats and idle steps are most of the cost of waiting for a round.
        world().set_idle_interval(SECOND / 10);
        let machines = simulated::Cluster::new(3).with_config(|config| {
            (config.heartbeat_interval, config.election_timeout) = (SECOND / 2, 2 * SECOND);
            (config.segment_bytes, config.trailing_bytes_max) = (32 << 10, 0);
        });
        Self { machines: machines.with_config(change), is_on_hosts: false }
    }

    /// The same, but each node is a group of a host.
    pub(super) fn on_hosts(self) -> Self {
        Self { is_on_hosts: true, ..self }
    }

    /// Stops all nodes, and starts this release on the first three machines. Node 1 then leads.
    pub(super) fn start_all<A: Replicated>(&self) -> [Node<A>; 3] {
        self.kill_all();
        let nodes = [1, 2, 3].map(|number| self.start(number));
        nodes[0].lead();
        nodes
    }

    pub(super) fn start<A: Replicated>(&self, number: usize) -> Node<A> {
        self.try_start(number).expect("the node starts")
    }

    /// Kills the process of a machine, if it has one, and starts this release there.
    pub(super) fn try_start<A: Replicated>(&self, number: usize) -> Result<Node<A>, StartError> {
        self.kill(number);
        // All machines share this thread, but a node registers its metrics while it starts.
        let recorder = PrometheusBuilder::new().build_recorder();
        let _recording = metrics::set_default_local_recorder(&recorder);
        let machine = self.machines.machine(number).clone();
        let host = self.is_on_hosts.then(|| RunningHost::start(&self.machines, number));
        let group =
            if number <= 3 { GroupConfig::found([1, 2, 3].map(id)) } else { GroupConfig::join() };
        let (handle, task) = match &host {
            Some(host) => host.call(async |host| {
                host.start_group_with(GroupId(1), group, Typed::default()).await
            }),
            None => {
                let config = self.machines.configs[number - 1].clone();
                block_on(machine.spawn(raft_grpc::start(config, Typed::default())))
            }
        }?;
        let end = Rc::new(OnceCell::new());
        let ended = Rc::clone(&end);
        machine.spawn(async move { ended.set(task.wait().await) });
        Ok(Node { machine, handle, end, metrics: recorder.handle(), _host: host })
    }

    /// Sets the `version_max` of a machine, for its next start.
    pub(super) fn hold(&mut self, number: usize, version_max: Option<u32>) {
        self.machines.configs[number - 1].version_max = version_max;
    }

    pub(super) fn kill(&self, number: usize) {
        self.machines.machine(number).kill();
    }

    pub(super) fn kill_all(&self) {
        (1..=self.machines.configs.len()).for_each(|number| self.kill(number));
    }

    /// Starts a node on a new machine, and makes it a learner.
    pub(super) fn add_learner<A: Replicated>(&mut self, at: &Node<A>) -> Node<A> {
        let number = self.machines.add_joining(self.machines.configs.len() + 1);
        let (node, address) = (self.start(number), self.machines.address(number));
        at.run(async move |at| at.add_member(id(number), &address, TEST_TIMEOUT).await).unwrap();
        node
    }

    /// The same, and then a voter.
    pub(super) fn add_voter<A: Replicated>(&mut self, at: &Node<A>) -> Node<A> {
        let node = self.add_learner(at);
        let learner = node.id();
        at.run(async move |at| at.promote(learner, TEST_TIMEOUT).await).unwrap();
        node
    }

    /// Stops all nodes, and gives each a new disk with this backup.
    pub(super) fn restore(&mut self, file: &[u8]) {
        self.kill_all();
        for number in 1..=3 {
            self.machines.configs[number - 1].cluster = "restored".into();
            let (config, file) = (self.machines.configs[number - 1].clone(), file.to_vec());
            let restore = move || {
                let mut backup = BackupReader::new(&file[..]).unwrap();
                restore_backup(&config, backup.position, backup.timestamp, &mut backup).unwrap();
            };
            let machine = self.machines.machine(number);
            machine.wipe();
            block_on(machine.spawn(async { raft_env::task::spawn_blocking(restore).await }))
                .unwrap();
        }
    }
}

/// One start of a node. Its calls run in its process.
pub(super) struct Node<A: Replicated> {
    pub(super) machine: Machine,
    handle: RaftHandle<Typed<A>>,
    end: Rc<OnceCell<Result<(), Fatal>>>,
    metrics: PrometheusHandle,
    _host: Option<RunningHost>,
}

impl<A: Replicated> Node<A> {
    pub(super) fn spawn<T: 'static>(
        &self,
        work: impl AsyncFnOnce(RaftHandle<Typed<A>>) -> T + 'static,
    ) -> Task<T> {
        let handle = self.handle.clone();
        self.machine.spawn(async move { work(handle).await })
    }

    pub(super) fn run<T: 'static>(
        &self,
        work: impl AsyncFnOnce(RaftHandle<Typed<A>>) -> T + 'static,
    ) -> T {
        block_on(self.spawn(work))
    }

    pub(super) fn call(&self, command: A::Command) -> Result<A::Response, CallError> {
        self.run(async |node| node.call(command).await)
    }

    pub(super) fn call_with_id(
        &self,
        id: CommandId,
        command: A::Command,
    ) -> Result<A::Response, CallError> {
        self.run(async move |node| node.call_with_id(id, command).await)
    }

    pub(super) fn new_id(&self) -> CommandId {
        self.run(async |node| node.new_command_id().await.unwrap())
    }

    /// A copy of the state, from a linearizable read.
    pub(super) fn state(&self) -> A {
        self.run(async |node| {
            A::clone(&node.read_within(Consistency::Linearizable, TEST_TIMEOUT).await.unwrap())
        })
    }

    pub(super) fn id(&self) -> NodeId {
        self.status().raft.id
    }

    pub(super) fn status(&self) -> NodeStatus {
        self.handle.status()
    }

    pub(super) fn last_index(&self) -> LogIndex {
        advance_time(SECOND / 5); // The status is a little late.
        self.status().raft.last.index
    }

    pub(super) fn comparison(&self) -> Comparison {
        self.handle.comparison()
    }

    /// The value of a metric since this start.
    #[track_caller]
    pub(super) fn metric(&self, name: &str) -> u64 {
        let text = self.metrics.render();
        let line = text.lines().find(|line| line.split([' ', '{']).next() == Some(name));
        let value = line.unwrap_or_else(|| panic!("no {name} in {text}")).rsplit(' ').next();
        value.unwrap().parse().unwrap()
    }

    /// Makes this node the leader.
    pub(super) fn lead(&self) {
        let id = self.id();
        wait_until("a transfer of leadership", || {
            let transferred =
                self.run(async move |node| node.transfer_leadership(Some(id), 10 * SECOND).await);
            transferred == Ok(id) && self.status().raft.role == RoleKind::Leader
        });
    }

    /// Takes a snapshot that has all acknowledged calls.
    pub(super) fn snapshot(&self) -> Result<(), OrderError> {
        self.state();
        self.run(async |node| node.snapshot(TEST_TIMEOUT).await.map(drop))
    }

    /// The file of a backup.
    pub(super) fn backup(&self) -> io::Result<Vec<u8>> {
        let (backup, mut file) = (self.run(async |node| node.backup().await.unwrap()), Vec::new());
        backup.write_to(&mut file).map(|()| file)
    }

    /// The committed commands after this index.
    pub(super) fn commands_after(&self, index: LogIndex) -> Vec<Bytes> {
        self.state();
        let log = self.run(async move |node| node.committed_entries(index, u64::MAX).await);
        let command = |payload| if let Payload::Command(it) = payload { Some(it) } else { None };
        log.unwrap().entries.into_iter().filter_map(|entry| command(entry.payload)).collect()
    }

    /// The attempts of calls among them.
    pub(super) fn calls_after(&self, index: LogIndex) -> Vec<(CommandId, A::Command)> {
        self.commands_after(index).iter().filter_map(|it| decode_call::<A>(it).unwrap()).collect()
    }

    /// Stops it gracefully.
    pub(super) fn shutdown(&self) {
        self.run(async |node| node.shutdown().await);
    }

    pub(super) fn version(&self) -> u32 {
        self.handle.version()
    }

    pub(super) fn version_holders(&self) -> Vec<(u64, HoldReason)> {
        self.handle.version_holders().into_iter().map(|(id, reason)| (id.get(), reason)).collect()
    }

    /// The error with which it has stopped.
    pub(super) fn failure(&self) -> Option<&Fatal> {
        self.end.get()?.as_ref().err()
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.end.get().is_some()
    }

    /// Waits until the node stops with an error.
    #[track_caller]
    pub(super) fn wait_for_failure(&self) -> &Fatal {
        wait_for("a node to stop", || self.end.get()).as_ref().expect_err("it was not shut down")
    }
}
