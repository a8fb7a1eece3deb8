//! Snapshots and time: slow commands make one due, and writing it yields only to requests.

use std::io::{self, Read};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use node_tests::simulated::{Cluster, block_on, simulate};
use raft_env::sync::lock;
use raft_env::thread::sleep;
use raft_grpc::{
    AppliedEntry, Capture, Consistency, GroupConfig, GroupId, Host, NodeConfig, NodeId, RaftHandle,
    RestoreError, StateMachine,
};
use raft_testkit::{SimCluster, SimHosts, World};
use tokio::time::Instant;

const SECOND: Duration = Duration::from_secs(1);
const TENTH: Duration = Duration::from_millis(100);

/// As much as the buffer before a snapshot's file takes.
const PIECE_BYTES: usize = 256 << 10;

/// Each byte of a command takes a tenth of a second, and so does each piece of a snapshot.
#[derive(Clone, Default)]
struct Slow {
    pieces: usize,
    /// How long each snapshot has taken to write. Clones share it.
    snapshots: Arc<Mutex<Vec<Duration>>>,
}

impl Slow {
    fn with_pieces(pieces: usize) -> Self {
        Self { pieces, ..Self::default() }
    }

    fn snapshots(&self) -> Vec<Duration> {
        lock(&self.snapshots).clone()
    }

    fn start(&self, world: &World, size: u64) -> SimCluster<Self> {
        let state = self.clone();
        SimCluster::start_with(world, size, move |_| state.clone(), never_by_size)
    }
}

impl StateMachine for Slow {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        entry.command.iter().for_each(|_| sleep(TENTH));
        Bytes::new()
    }

    fn snapshot(&self) -> Capture {
        let Self { pieces, snapshots } = self.clone();
        Capture::new(move |to| {
            let begin = Instant::now();
            for _ in 0..pieces {
                sleep(TENTH);
                to.write_all(&vec![0; PIECE_BYTES])?;
            }
            lock(&snapshots).push(begin.elapsed());
            Ok(())
        })
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        io::copy(snapshot, &mut io::sink())?;
        Ok(self.clone())
    }
}

fn never_by_size(config: &mut NodeConfig) {
    config.snapshot_after_bytes = 64 << 20;
    config.snapshot_bytes_per_second_max = 64 << 10;
}

/// Keeps the state machines busy for so many seconds, and waits until a snapshot could have ended.
async fn apply_for(world: &World, cluster: &SimCluster<Slow>, seconds: u32) {
    for _ in 0..5 * seconds {
        cluster.propose(cluster.leader().await, vec![0; 2]).await.unwrap();
    }
    world.sleep(3 * SECOND).await;
}

fn has_snapshot(cluster: &SimCluster<Slow>, id: NodeId) -> bool {
    cluster.status(id).unwrap().raft.snapshot.is_some()
}

#[test]
fn slow_commands_make_snapshot_due_at_all_nodes() {
    World::run(1, async |world| {
        let state = Slow::default();
        let cluster = state.start(&world, 3);
        apply_for(&world, &cluster, 4).await;
        assert_eq!(state.snapshots().len(), 0);
        apply_for(&world, &cluster, 2).await;
        assert_eq!(state.snapshots().len(), 3);
        assert!(cluster.members().into_iter().all(|id| has_snapshot(&cluster, id)));
    });
}

#[test]
fn slow_snapshot_delays_next_one_by_four_times_its_time() {
    World::run(1, async |world| {
        let state = Slow::with_pieces(20);
        let cluster = state.start(&world, 1);
        let mut counts = Vec::new();
        for seconds in [5, 7, 4] {
            apply_for(&world, &cluster, seconds).await;
            counts.push(state.snapshots().len());
        }
        assert_eq!(counts, [1, 1, 2]);
    });
}

#[test]
fn replay_at_start_counts_toward_snapshot() {
    World::run(1, async |world| {
        let cluster = Slow::default().start(&world, 1);
        let id = cluster.leader().await;
        apply_for(&world, &cluster, 4).await;
        cluster.restart(id);
        world.sleep(6 * SECOND).await;
        assert!(!has_snapshot(&cluster, id));
        apply_for(&world, &cluster, 2).await;
        assert!(has_snapshot(&cluster, id));
    });
}

#[test]
fn wait_for_reader_makes_no_snapshot_due() {
    World::run(1, async |world| {
        let cluster = Slow::default().start(&world, 1);
        let id = cluster.leader().await;
        let block = async |node: RaftHandle<Slow>| {
            let guard = node.read(Consistency::Linearizable).await.unwrap();
            node.propose_within(Bytes::new(), 7 * SECOND).await.unwrap_err();
            drop(guard);
        };
        cluster.with_handle(id, block).await.unwrap();
        apply_for(&world, &cluster, 1).await;
        assert!(!has_snapshot(&cluster, id));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn leader_takes_no_snapshot_by_time_while_follower_fetches_one() {
    World::run(1, async |world| {
        let cluster = Slow::with_pieces(8).start(&world, 3);
        let leader = cluster.leader().await;
        let away = cluster.members().into_iter().find(|id| *id != leader).unwrap();
        cluster.crash(away);
        apply_for(&world, &cluster, 6).await;
        let newest = || cluster.status(leader).unwrap().raft.snapshot.unwrap();
        let fetched = newest();
        cluster.restart(away);
        world.sleep(SECOND).await;
        apply_for(&world, &cluster, 10).await;
        assert_eq!((newest(), has_snapshot(&cluster, away)), (fetched, false));
        world.sleep(40 * SECOND).await;
        assert_ne!(newest(), fetched);
    });
}

/// Takes a snapshot of the first group, while the second, if any, gets empty commands.
async fn take_snapshot(node: RaftHandle<Slow>, busy: Option<RaftHandle<Slow>>) {
    node.propose(Bytes::new()).await.unwrap();
    let write = async {
        while let Some(busy) = &busy {
            busy.propose(Bytes::new()).await.unwrap();
            tokio::time::sleep(TENTH / 2).await;
        }
        std::future::pending::<()>().await;
    };
    tokio::select! {
        biased;
        taken = node.snapshot(10 * SECOND) => assert!(taken.is_ok(), "{taken:?}"),
        () = write => {}
    }
}

#[track_caller]
fn assert_only_second_snapshot_has_paused(state: &Slow) {
    let [idle, busy] = state.snapshots()[..] else { panic!("{:?}", state.snapshots()) };
    assert!(idle < 12 * TENTH && busy > 18 * TENTH, "{idle:?} and {busy:?}");
}

/// Not in a `SimCluster`, whose captures write to memory first.
#[test]
fn snapshot_pauses_only_while_requests_arrive() {
    simulate(|| {
        let (cluster, state) = (Cluster::new(1), Slow::with_pieces(10));
        let start = raft_grpc::start(cluster.configs[0].clone(), state.clone());
        block_on(cluster.machine(1).spawn(async {
            let (node, _task) = start.await.unwrap();
            take_snapshot(node.clone(), None).await;
            take_snapshot(node.clone(), Some(node)).await;
        }));
        assert_only_second_snapshot_has_paused(&state);
    });
}

#[test]
fn snapshot_of_group_pauses_for_requests_of_other_group() {
    World::run(1, async |world| {
        let hosts = SimHosts::start_with(&world, 1, |_, _| Slow::default(), never_by_size);
        world.sleep(SECOND / 4).await;
        let (state, id) = (Slow::with_pieces(10), hosts.hosts()[0]);
        let shared = state.clone();
        let take_both = async move |host: &Host| {
            let start = async |group, state| {
                let config = GroupConfig::found([id]);
                host.start_group_with(GroupId(group), config, state).await.unwrap().0
            };
            let (node, other) = (start(1, shared).await, start(2, Slow::default()).await);
            other.propose(Bytes::new()).await.unwrap();
            take_snapshot(node.clone(), None).await;
            take_snapshot(node, Some(other)).await;
        };
        hosts.call(id, take_both).await.unwrap();
        assert_only_second_snapshot_has_paused(&state);
    });
}
