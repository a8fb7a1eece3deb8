//! Typed nodes. Each start names its type, so a cluster can mix releases.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

use std::io;

use bytes::Bytes;
use metrics_exporter_prometheus::PrometheusBuilder;
use raft_grpc::typed::{CallError, Comparison, Replicated, Typed, decode_call};
use raft_grpc::{
    BackupReader, CommandId, Consistency, GroupConfig, GroupId, HoldReason, LogIndex, OrderError,
    Payload, StartError, restore_backup,
};

use super::{Cluster, Node, RunningHost, SECOND, TEST_TIMEOUT, advance_time, block_on, id, world};

pub type TypedNode<A> = Node<Typed<A>>;

impl Cluster {
    /// Three machines for typed nodes, which take snapshots only when asked, and then keep few entries.
    pub fn typed() -> Self {
        // Heartbeats and idle steps are most of the cost of waiting for a round of comparisons.
        world().set_idle_interval(SECOND / 10);
        Self::new(3).with_config(|config| {
            (config.heartbeat_interval, config.election_timeout) = (SECOND / 2, 2 * SECOND);
            (config.segment_bytes, config.trailing_bytes_max) = (32 << 10, 0);
        })
    }

    /// Makes each typed node a group of a host.
    pub fn on_hosts(mut self) -> Self {
        self.is_on_hosts = true;
        self
    }

    /// Stops all nodes, and starts this release on the first three machines. Node 1 then leads.
    pub fn start_all_typed<A: Replicated>(&self) -> [TypedNode<A>; 3] {
        self.kill_all();
        let nodes = [1, 2, 3].map(|number| self.start_typed(number));
        nodes[0].lead();
        nodes
    }

    pub fn start_typed<A: Replicated>(&self, number: usize) -> TypedNode<A> {
        self.try_start_typed(number).expect("the node starts")
    }

    /// Kills the process of a machine, if it has one, and starts this release there.
    pub fn try_start_typed<A: Replicated>(
        &self,
        number: usize,
    ) -> Result<TypedNode<A>, StartError> {
        let (machine, config) = (self.machine(number), self.configs[number - 1].clone());
        machine.kill();
        // All machines share this thread, but a node registers its metrics while it starts.
        let recorder = PrometheusBuilder::new().build_recorder();
        let _recording = metrics::set_default_local_recorder(&recorder);
        let started = if self.is_on_hosts {
            let group = if number <= 3 {
                GroupConfig::found([1, 2, 3].map(id))
            } else {
                GroupConfig::join()
            };
            RunningHost::start(self, number)
                .call(async |host| host.start_group_with(GroupId(1), group, Typed::default()).await)
        } else {
            block_on(machine.spawn(raft_grpc::start(config, Typed::default())))
        };
        let mut node = Node::new(machine, started?);
        node.metrics = Some(recorder.handle());
        Ok(node)
    }

    /// Sets the `version_max` of a machine, for its next start.
    pub fn hold(&mut self, number: usize, version_max: Option<u32>) {
        self.configs[number - 1].version_max = version_max;
    }

    /// Kills the typed nodes.
    pub fn kill_all(&self) {
        (1..=self.configs.len()).for_each(|number| self.machine(number).kill());
    }

    /// Starts a node on a new machine, and makes it a learner.
    pub fn add_learner<A: Replicated>(&mut self, at: &TypedNode<A>) -> TypedNode<A> {
        let number = self.add_joining(self.configs.len() + 1);
        let (node, address) = (self.start_typed(number), self.address(number));
        at.run(async move |at| at.add_member(id(number), &address, TEST_TIMEOUT).await).unwrap();
        node
    }

    /// The same, and then a voter.
    pub fn add_voter<A: Replicated>(&mut self, at: &TypedNode<A>) -> TypedNode<A> {
        let node = self.add_learner(at);
        let learner = node.id();
        at.run(async move |at| at.promote(learner, TEST_TIMEOUT).await).unwrap();
        node
    }

    /// Stops all nodes, and gives each a new disk with this backup.
    pub fn restore(&mut self, file: &[u8]) {
        self.kill_all();
        for number in 1..=3 {
            self.configs[number - 1].cluster = "restored".into();
            let (config, file) = (self.configs[number - 1].clone(), file.to_vec());
            let restore = move || {
                let mut backup = BackupReader::new(&file[..]).unwrap();
                restore_backup(&config, backup.position, backup.timestamp, &mut backup).unwrap();
            };
            let machine = self.machine(number);
            machine.wipe();
            block_on(machine.spawn(async { raft_env::task::spawn_blocking(restore).await }))
                .unwrap();
        }
    }
}

impl<A: Replicated> TypedNode<A> {
    pub fn call(&self, command: A::Command) -> Result<A::Response, CallError> {
        self.run(async |node| node.call(command).await)
    }

    pub fn call_with_id(
        &self,
        id: CommandId,
        command: A::Command,
    ) -> Result<A::Response, CallError> {
        self.run(async move |node| node.call_with_id(id, command).await)
    }

    pub fn new_id(&self) -> CommandId {
        self.run(async |node| node.new_command_id().await.unwrap())
    }

    /// A copy of the state, from a linearizable read.
    pub fn state(&self) -> A {
        self.run(async |node| {
            A::clone(&node.read_within(Consistency::Linearizable, TEST_TIMEOUT).await.unwrap())
        })
    }

    pub fn last_index(&self) -> LogIndex {
        advance_time(SECOND / 5); // The status is a little late.
        self.status().raft.last.index
    }

    pub fn comparison(&self) -> Comparison {
        self.handle.comparison()
    }

    /// The value of a metric since this start.
    #[track_caller]
    pub fn metric(&self, name: &str) -> u64 {
        let text = self.metrics.as_ref().expect("each typed start has a recorder").render();
        let line = text.lines().find(|line| line.split([' ', '{']).next() == Some(name));
        let value = line.unwrap_or_else(|| panic!("no {name} in {text}")).rsplit(' ').next();
        value.unwrap().parse().unwrap()
    }

    /// Takes a snapshot that has all acknowledged calls.
    pub fn snapshot(&self) -> Result<(), OrderError> {
        self.state();
        self.run(async |node| node.snapshot(TEST_TIMEOUT).await.map(drop))
    }

    /// The file of a backup.
    pub fn backup(&self) -> io::Result<Vec<u8>> {
        let (backup, mut file) = (self.run(async |node| node.backup().await.unwrap()), Vec::new());
        backup.write_to(&mut file).map(|()| file)
    }

    /// The committed commands after this index.
    pub fn commands_after(&self, index: LogIndex) -> Vec<Bytes> {
        self.state();
        let log = self.run(async move |node| node.committed_entries(index, u64::MAX).await);
        let command = |payload| if let Payload::Command(it) = payload { Some(it) } else { None };
        log.unwrap().entries.into_iter().filter_map(|entry| command(entry.payload)).collect()
    }

    /// The attempts of calls among them.
    pub fn calls_after(&self, index: LogIndex) -> Vec<(CommandId, A::Command)> {
        self.commands_after(index).iter().filter_map(|it| decode_call::<A>(it).unwrap()).collect()
    }

    pub fn version(&self) -> u32 {
        self.handle.version()
    }

    pub fn version_holders(&self) -> Vec<(u64, HoldReason)> {
        self.handle.version_holders().into_iter().map(|(id, reason)| (id.get(), reason)).collect()
    }
}
