//! State machines that sync their state instead of copying it into each snapshot.

use std::os::unix::fs::FileExt as _;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use node_tests::real::{Cluster, RunningNode, wait_for};
use raft_grpc::{
    AppliedEntry, Capture, Consistency, DirectoryId, Inspector, LocalCluster, LogIndex,
    LogPosition, NodeConfig, NodeId, NodeStatus, RaftHandle, RestoreError, StateMachine, SyncState,
    Term, rescue_backup,
};

const MINUTE: Duration = Duration::from_mins(1);
const COPY_BYTES: usize = 8 << 20;

/// The files on the disk of a node, and what was done with them.
#[derive(Clone, Copy, Default)]
struct Files {
    saved: LogPosition,
    cluster: Option<DirectoryId>,
    sum: u64,
    copies: usize,
    restores: usize,
    /// How many of the next copies fail.
    failures: usize,
}

/// A sum of numbers.
#[derive(Clone, Default)]
struct Sum {
    files: Arc<Mutex<Files>>,
    batch: u64,
}

impl Sum {
    fn files(&self) -> Files {
        *self.files.lock().expect("nobody panics with it")
    }
}

impl StateMachine for Sum {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        self.batch += u64::from(entry.command[0]);
        Bytes::new()
    }

    fn end_batch(&mut self, applied: LogPosition) -> std::io::Result<()> {
        let mut files = self.files.lock().expect("nobody panics with it");
        files.sum += std::mem::take(&mut self.batch);
        files.saved = applied;
        Ok(())
    }

    fn saved(&self) -> LogPosition {
        self.files().saved
    }

    fn save_cluster(&mut self, cluster: DirectoryId) -> std::io::Result<()> {
        self.files.lock().expect("nobody panics with it").cluster = Some(cluster);
        Ok(())
    }

    fn saved_cluster(&self) -> std::io::Result<Option<DirectoryId>> {
        Ok(self.files().cluster)
    }

    fn sync(&self) -> Option<SyncState> {
        let saved = self.saved();
        Some(Box::new(move || Ok(saved)))
    }

    fn snapshot(&self) -> Capture {
        let (files, captured) = (Arc::clone(&self.files), self.files());
        Capture::new(move |to| {
            let mut files = files.lock().expect("nobody panics with it");
            if let Some(left) = files.failures.checked_sub(1) {
                files.failures = left;
                return Err(std::io::Error::other("as asked"));
            }
            files.copies += 1;
            drop(files);
            let Files { saved: LogPosition { term, index }, sum, .. } = captured;
            to.write_all(&[term.0, index.0, sum].map(u64::to_be_bytes).concat())?;
            // Takes some time to fetch.
            to.write_all(&vec![0; COPY_BYTES])
        })
    }

    fn restore(&self, snapshot: &mut dyn std::io::Read) -> Result<Self, RestoreError> {
        let mut number = || {
            let mut bytes = [0; 8];
            snapshot.read_exact(&mut bytes).map(|()| u64::from_be_bytes(bytes))
        };
        let saved = LogPosition::new(Term(number()?), LogIndex(number()?));
        let sum = number()?;
        std::io::copy(snapshot, &mut std::io::sink())?;
        let mut files = self.files.lock().expect("nobody panics with it");
        *files = Files { saved, sum, cluster: None, restores: files.restores + 1, ..*files };
        Ok(Self { files: Arc::clone(&self.files), batch: 0 })
    }
}

/// Adds 100 and writes 100 KiB to the log.
async fn add_100(node: &RaftHandle<Sum>) {
    let commands = (0..100).map(|_| Bytes::from(vec![1; 1024]));
    assert!(node.propose_all(commands).await.iter().all(Result::is_ok));
}

fn configure_snapshots(config: &mut NodeConfig) {
    (config.snapshot_after_bytes, config.trailing_bytes_max) = (32 << 10, 1 << 10);
    config.request_timeout = MINUTE;
    // The tests expect one leader. Filling large segments with zeros can stall a busy machine.
    (config.segment_bytes, config.election_timeout) = (2 << 20, Duration::from_secs(1));
}

/// Three nodes, with the states on their disks: the leader, and the number of a follower.
struct ThreeNodes {
    _directory: tempfile::TempDir,
    cluster: LocalCluster<Sum>,
    sums: Vec<Sum>,
    leader: RaftHandle<Sum>,
    away: NodeId,
}

impl ThreeNodes {
    async fn start(configure: impl FnMut(&mut NodeConfig)) -> Self {
        node_tests::logs::capture();
        let directory = tempfile::tempdir().expect("there is room");
        let sums: Vec<Sum> = (0..3).map(|_| Sum::default()).collect();
        let machine = |id: NodeId| sums[id.get() as usize - 1].clone();
        let cluster = LocalCluster::start_with(directory.path(), 3, machine, configure).await;
        let cluster = cluster.expect("it starts");
        let leader = cluster.leader(MINUTE).await.expect("there is a majority");
        let away = NodeId::new(if leader.status().raft.id.get() == 3 { 2 } else { 3 });
        Self { _directory: directory, cluster, sums, leader, away: away.expect("not zero") }
    }

    fn machine_of(&self, id: NodeId) -> Sum {
        self.sums[id.get() as usize - 1].clone()
    }

    /// Until the leader notices the stop, it queues entries. They could arrive after the restart, and
    /// spare the follower its copy.
    async fn stop_follower(&mut self) {
        self.cluster.stop(self.away).await.expect("it runs");
        let has_noticed =
            |status: &NodeStatus| status.peers.iter().any(|it| it.id == self.away && !it.connected);
        assert!(self.leader.watch_status().wait_for(has_noticed).await.is_ok());
    }

    /// Afterwards no running node has the entries that the stopped one needs.
    async fn compact_logs(&self) {
        let read = self.leader.read_within(Consistency::Linearizable, MINUTE).await;
        let last = read.expect("there is a majority").applied().index;
        for node in self.cluster.nodes() {
            let mut status = node.watch_status();
            // A log is compacted only as far as its node knows it to be applied and durable.
            let has_all = |it: &NodeStatus| it.raft.applied.min(it.raft.durable) >= last;
            assert!(status.wait_for(has_all).await.is_ok());
            node.snapshot(MINUTE).await.expect("there is room");
        }
    }

    async fn restart_follower(&mut self) {
        let restarted = self.cluster.restart(self.away, self.machine_of(self.away)).await;
        restarted.expect("nothing is broken");
    }

    fn copy_count(&self) -> usize {
        self.sums.iter().map(|sum| sum.files().copies).sum()
    }
}

/// The state is copied only for the node that was away. Nothing is written between the last snapshot
/// without content and the copy, so both are of the same entry.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn on_disk_state_is_copied_only_for_lagging_peer() {
    let mut three = ThreeNodes::start(configure_snapshots).await;
    // A follower that lags at a snapshot would need a copy too.
    for _ in 0..50 {
        let applied = three.leader.propose(Bytes::from(vec![10; 10 << 10])).await.unwrap();
        for node in three.cluster.nodes() {
            node.read_within(Consistency::AtLeast(applied.position.index), MINUTE).await.unwrap();
        }
    }
    three.leader.snapshot(MINUTE).await.unwrap();
    let is_compacted = |status: &NodeStatus| status.raft.base.index > LogIndex(40);
    assert!(three.leader.watch_status().wait_for(is_compacted).await.is_ok());
    assert_eq!(three.copy_count(), 0);

    three.stop_follower().await;
    add_100(&three.leader).await;
    three.compact_logs().await;
    three.restart_follower().await;
    let node = three.cluster.node(three.away);
    let seen = node.query(Consistency::Linearizable, Sum::files).await.unwrap();
    assert_eq!((seen.sum, seen.restores, seen.copies), (600, 1, 0));
    assert_eq!(three.copy_count(), 1);
    let restored = three.machine_of(three.away);
    assert_eq!(
        wait_for("the id", || restored.files().cluster),
        three.leader.status().cluster_id.unwrap()
    );
    three.cluster.shutdown().await.unwrap();
}

/// The log grows by more than a snapshot allows while the node fetches the copy, and again. The copy must
/// stay until it is fetched, with the log after it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn peer_fetches_state_copy_during_writes() {
    let slow = |it: &mut NodeConfig| {
        configure_snapshots(it);
        it.snapshot_bytes_per_second_max = COPY_BYTES as u64;
    };
    let mut three = ThreeNodes::start(slow).await;
    three.stop_follower().await;
    for _ in 0..3 {
        add_100(&three.leader).await;
    }
    three.compact_logs().await;
    three.restart_follower().await;
    let begin = Instant::now();
    while three.machine_of(three.away).files().restores == 0 {
        assert!(begin.elapsed() < MINUTE, "{:?}", three.leader.status().raft);
        add_100(&three.leader).await;
    }
    assert_eq!(three.copy_count(), 1);
    three.cluster.shutdown().await.unwrap();
}

/// A copy that fails is tried again, later. Meanwhile the log is compacted as before.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn failed_state_copy_does_not_block_compaction() {
    let mut three = ThreeNodes::start(configure_snapshots).await;
    three.stop_follower().await;
    add_100(&three.leader).await;
    three.compact_logs().await;
    // Either of the running nodes may lead by now.
    for node in three.cluster.nodes() {
        three.machine_of(node.status().raft.id).files.lock().unwrap().failures = 1;
    }
    three.restart_follower().await;
    let begin = Instant::now();
    while three.sums.iter().map(|sum| sum.files().failures).sum::<usize>() == 2 {
        assert!(begin.elapsed() < MINUTE);
        tokio::task::yield_now().await;
    }
    let last = three.leader.status().raft.last.index;
    add_100(&three.leader).await;
    three.leader.snapshot(MINUTE).await.unwrap();
    let is_compacted = |status: &NodeStatus| status.raft.base.index > last;
    assert!(three.leader.watch_status().wait_for(is_compacted).await.is_ok());
    assert_eq!(three.copy_count(), 0);
    let node = three.cluster.node(three.away);
    let sum = node.read_within(Consistency::Linearizable, MINUTE).await.unwrap().files().sum;
    assert_eq!(sum, 200);
    three.cluster.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn start_without_state_files_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let sum = Sum::default();
    let machine = |_| sum.clone();
    let mut cluster =
        LocalCluster::start_with(directory.path(), 1, machine, configure_snapshots).await.unwrap();
    let n1 = NodeId::new(1).unwrap();
    add_100(&cluster.node(n1)).await;
    cluster.node(n1).snapshot(MINUTE).await.unwrap();
    cluster.stop(n1).await.unwrap();
    let error = cluster.restart(n1, Sum::default()).await.unwrap_err();
    assert!(
        error.is_safety_refusal() && error.to_string().contains("where the log begins"),
        "{error}"
    );
    cluster.restart(n1, sum.clone()).await.unwrap();
    add_100(&cluster.node(n1)).await;
    assert_eq!((sum.files().sum, sum.files().restores), (200, 0));
    cluster.shutdown().await.unwrap();
}

/// A stopped only voter, whose log begins with a marker, and its files after the marker and at the end.
fn stopped_sole_voter() -> (Cluster, [Files; 2]) {
    let cluster = Cluster::new(1);
    let sum = Sum::default();
    let node = RunningNode::start(cluster.configs[0].clone(), sum.clone()).expect("it starts");
    cluster.block_on(add_100(&node.handle));
    cluster.block_on(node.handle.snapshot(MINUTE)).expect("there is room");
    let at_marker = sum.files();
    for _ in 0..3 {
        cluster.block_on(add_100(&node.handle));
    }
    cluster.block_on(node.handle.shutdown());
    (cluster, [at_marker, sum.files()])
}

impl From<Files> for Sum {
    fn from(files: Files) -> Self {
        Self { files: Arc::new(Mutex::new(files)), batch: 0 }
    }
}

#[test]
fn offline_backup_of_on_disk_state_applies_commands_once() {
    let (cluster, files) = stopped_sole_voter();
    let directory = || Inspector::open(&cluster.configs[0].data_dir).unwrap();
    for found in files {
        let backup = rescue_backup(directory(), Sum::from(found)).unwrap();
        assert_eq!(backup.position, files[1].saved);
        let mut bytes = Vec::new();
        backup.state.write(&mut bytes).unwrap();
        assert_eq!(Sum::default().restore(&mut &bytes[..]).unwrap().files().sum, 400);
    }
    let error = rescue_backup(directory(), Sum::default()).unwrap_err();
    assert!(error.to_string().contains("where the log begins"), "{error}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn sole_voter_with_state_ahead_of_log_needs_data_loss_flag() {
    let (mut cluster, [_, whole]) = stopped_sole_voter();
    let segment = super::segments::segment_paths(&cluster, 1).pop().unwrap();
    let segment = std::fs::OpenOptions::new().write(true).open(segment).unwrap();
    // After the marker, which is at a quarter of the commands.
    segment.write_all_at(&[0x55; 4], 250 << 10).unwrap();
    let sum = Sum::from(whole);
    RunningNode::start(cluster.configs[0].clone(), sum.clone()).map(drop).unwrap_err();

    // A start without the files repairs the log, and gets no further.
    cluster.configs[0].accept_data_loss = true;
    RunningNode::start(cluster.configs[0].clone(), Sum::default()).map(drop).unwrap_err();
    cluster.configs[0].accept_data_loss = false;
    let error = RunningNode::start(cluster.configs[0].clone(), sum.clone()).map(drop).unwrap_err();
    assert!(error.is_safety_refusal() && error.to_string().contains("ahead of the log"), "{error}");

    for (accepts, expected) in [(true, 500), (false, 600)] {
        cluster.configs[0].accept_data_loss = accepts;
        let node = RunningNode::start(cluster.configs[0].clone(), sum.clone()).unwrap();
        cluster.block_on(add_100(&node.handle));
        assert_eq!((sum.files().sum, sum.files().copies), (expected, 0));
        cluster.block_on(node.handle.shutdown());
    }
}

/// The intact part of the log says that the node is alone.
#[test]
#[ignore = "slow: left to the gate"]
fn node_that_lost_membership_entries_stays_degraded() {
    let mut cluster = Cluster::new(2);
    let second = cluster.configs[1].id;
    let there = cluster.configs[0].peers.remove(&second).unwrap();
    cluster.configs[1].join = true;
    let sums = [Sum::default(), Sum::default()];
    let start = |cluster: &Cluster, n: usize| {
        RunningNode::start(cluster.configs[n].clone(), sums[n].clone()).unwrap()
    };
    let alone = start(&cluster, 0);
    cluster.block_on(add_100(&alone.handle));
    cluster.block_on(alone.handle.shutdown());
    drop(alone);
    cluster.configs[0].peers.insert(second, there.clone());
    let nodes = [start(&cluster, 0), start(&cluster, 1)];
    let first = &nodes[0].handle;
    cluster.block_on(first.add_member(second, &there, MINUTE)).unwrap();
    cluster.block_on(first.promote(second, MINUTE)).unwrap();
    cluster.block_on(add_100(first));
    nodes.iter().for_each(|node| cluster.block_on(node.handle.shutdown()));
    drop(nodes);
    let segment = super::segments::segment_paths(&cluster, 1).pop().unwrap();
    let segment = std::fs::OpenOptions::new().write(true).open(segment).unwrap();
    segment.write_all_at(&[0x55; 8 << 10], 32 << 10).unwrap();
    cluster.configs[0].accept_data_loss = true;
    let nodes = [start(&cluster, 0)];
    let status = nodes[0].handle.status();
    assert!(status.log.degraded_until.is_some(), "{status:?}");
    assert_eq!(status.raft.membership.voters(), [status.raft.id]);
}

/// Starts a node with each of these files, adds 100, and stops them when all have the sum and an id.
fn run_cluster_on_state_files(cluster: &Cluster, files: &[Files]) -> Vec<Files> {
    let sums: Vec<Sum> = files.iter().copied().map(Sum::from).collect();
    let start =
        |(config, sum): (&NodeConfig, &Sum)| RunningNode::start(config.clone(), sum.clone());
    let nodes: Result<Vec<_>, _> = cluster.configs.iter().zip(&sums).map(start).collect();
    let nodes = nodes.expect("they start");
    cluster.block_on(add_100(&nodes[0].handle));
    for node in &nodes {
        let has_id = |sum: &Sum| sum.files().cluster;
        let read = || cluster.block_on(node.handle.query(Consistency::Linearizable, has_id));
        wait_for("the id", || read().ok().flatten());
    }
    nodes.iter().for_each(|node| cluster.block_on(node.handle.shutdown()));
    sums.iter().map(Sum::files).collect()
}

#[test]
#[ignore = "slow: left to the gate"]
fn start_with_files_of_another_cluster_is_refused() {
    for size in [1, 3] {
        let [ours, theirs] = [(); 2].map(|()| Cluster::new(size));
        let empty = vec![Files::default(); size];
        let (mut own, foreign) = (
            run_cluster_on_state_files(&ours, &empty),
            run_cluster_on_state_files(&theirs, &empty)[0],
        );
        let sum = Sum::from(foreign);
        let error = RunningNode::start(ours.configs[0].clone(), sum.clone()).map(drop).unwrap_err();
        assert!(
            error.is_safety_refusal() && error.to_string().contains("another cluster"),
            "{error}"
        );
        assert_eq!((sum.files().saved, sum.files().cluster), (foreign.saved, foreign.cluster));
        if size > 1 {
            let directory = Inspector::open(&ours.configs[0].data_dir).unwrap();
            let error = rescue_backup(directory, sum).unwrap_err();
            assert!(error.to_string().contains("another cluster"), "{error}");
        }

        // The files of another node of the cluster will do, and files without an id adopt it.
        let id = own[0].cluster;
        own.rotate_left(1);
        own[size - 1].cluster = None;
        for files in run_cluster_on_state_files(&ours, &own) {
            assert_eq!((files.sum, files.cluster), (200, id));
        }
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn foreign_state_files_stop_node_after_log_repair() {
    let cluster = Cluster::new(3);
    let mut files = run_cluster_on_state_files(&cluster, &[Files::default(); 3]);
    files[0].cluster = DirectoryId::new(7);
    super::segments::corrupt_segment(super::segments::segment_paths(&cluster, 1).last().unwrap());
    let sums: Vec<Sum> = files.into_iter().map(Sum::from).collect();
    let start =
        |(config, sum): (&NodeConfig, &Sum)| RunningNode::start(config.clone(), sum.clone());
    let nodes: Vec<_> = cluster.configs.iter().zip(&sums).map(|it| start(it).unwrap()).collect();
    let end = cluster.block_on(nodes[0].wait_for_exit());
    assert!(format!("{end:?}").contains("another cluster"), "{end:?}");
}

#[tokio::test]
async fn start_with_files_of_another_group_is_refused() {
    let (dir, id) = (tempfile::tempdir().unwrap(), NodeId::new(1).unwrap());
    let peers = [(id, "127.0.0.1:1".to_owned())].into();
    let config = NodeConfig::new("test", id, dir.path(), ([127, 0, 0, 1], 0).into(), peers);
    let host = raft_grpc::Host::start(config).await.unwrap();
    let sums = [Sum::default(), Sum::default(), Sum::default()];
    for (group, sum) in (0..).map(raft_grpc::GroupId).zip(&sums) {
        let (node, _task) = host.start_group(group, sum.clone()).await.unwrap();
        add_100(&node).await;
        node.shutdown().await;
    }
    for (group, of_files) in [(2, 1), (2, 0), (0, 1)] {
        let started = host.start_group(raft_grpc::GroupId(group), sums[of_files].clone()).await;
        let error = started.map(drop).unwrap_err();
        assert!(error.to_string().contains("another cluster"), "{error}");
    }
    host.shutdown().await;
}
