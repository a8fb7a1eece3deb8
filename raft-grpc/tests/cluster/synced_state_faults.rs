//! State machines on disk under random kills, power cuts of their files, snapshots and transfers.
//! `SEED` repeats the faults of a run, though not their timing; `ROUNDS` makes it longer.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use raft_grpc::{
    AppliedEntry, Capture, Consistency, LogIndex, LogPosition, RaftHandle, RestoreError,
    StateMachine, SyncState, Term,
};

use crate::harness::{Cluster, RunningNode, TEST_TIMEOUT, id, wait_for};

const SECOND: Duration = Duration::from_secs(1);

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nobody panics with it")
}

#[derive(Clone, Copy, Debug, Default)]
struct State {
    at: LogPosition,
    count: u64,
    digest: u64,
}

/// The files of one run of a node. After a power cut they have the synced state, or any later one.
#[derive(Default)]
struct Files {
    synced: State,
    unsynced: Vec<State>,
}

/// The observations of the nodes and the clients.
#[derive(Default)]
struct Observations {
    /// The digest after each command.
    digests: Mutex<BTreeMap<LogIndex, u64>>,
    forks: AtomicU64,
    stale_reads: AtomicU64,
    tried: AtomicU64,
    refused: AtomicU64,
    acknowledged: AtomicU64,
    is_over: AtomicBool,
}

#[derive(Clone)]
struct Machine {
    state: State,
    files: Arc<Mutex<Files>>,
    seen: Arc<Observations>,
}

impl StateMachine for Machine {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        let number = u64::from_be_bytes(*entry.command.first_chunk().expect("it has a number"));
        let State { count, digest, .. } = &mut self.state;
        *count += 1;
        *digest = (digest.rotate_left(7) ^ number).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let first = *lock(&self.seen.digests).entry(entry.position.index).or_insert(*digest);
        self.seen.forks.fetch_add(u64::from(first != *digest), SeqCst);
        Bytes::new()
    }

    fn end_batch(&mut self, applied: LogPosition) -> io::Result<()> {
        self.state.at = applied;
        lock(&self.files).unsynced.push(self.state);
        Ok(())
    }

    fn saved(&self) -> LogPosition {
        self.state.at
    }

    fn sync(&self) -> Option<SyncState> {
        let files = Arc::clone(&self.files);
        Some(Box::new(move || {
            let mut files = lock(&files);
            files.synced = std::mem::take(&mut files.unsynced).pop().unwrap_or(files.synced);
            Ok(files.synced.at)
        }))
    }

    fn snapshot(&self) -> Capture {
        let State { at, count, digest } = self.state;
        [at.term.0, at.index.0, count, digest].map(u64::to_be_bytes).concat().into()
    }

    fn restore(&self, snapshot: &mut dyn io::Read) -> Result<Self, RestoreError> {
        let mut number = || {
            let mut bytes = [0; 8];
            snapshot.read_exact(&mut bytes).map(|()| u64::from_be_bytes(bytes))
        };
        let at = LogPosition::new(Term(number()?), LogIndex(number()?));
        let state = State { at, count: number()?, digest: number()? };
        lock(&self.files).unsynced.push(state);
        Ok(Self { state, ..self.clone() })
    }
}

/// Writes and reads at this node until it stops.
async fn run_client(node: RaftHandle<Machine>, seen: Arc<Observations>) {
    while !seen.is_over.load(SeqCst) && node.watch_status().has_changed().is_ok() {
        let mut command = seen.tried.fetch_add(1, SeqCst).to_be_bytes().to_vec();
        command.resize(2000, 0);
        match node.propose_within(command.into(), SECOND).await {
            Ok(_) => seen.acknowledged.fetch_add(1, SeqCst),
            Err(error) => seen.refused.fetch_add(u64::from(error.is_retry_safe()), SeqCst),
        };
        let least = seen.acknowledged.load(SeqCst);
        let read = node.read_within(Consistency::Linearizable, SECOND).await;
        let is_stale = read.is_ok_and(|machine| machine.state.count < least);
        seen.stale_reads.fetch_add(u64::from(is_stale), SeqCst);
    }
}

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

#[test]
fn on_disk_state_survives_kills_and_power_loss() {
    let seed = env_number("SEED").unwrap_or_else(|| fastrand::u64(..));
    println!("SEED={seed}");
    let mut random = fastrand::Rng::with_seed(seed);
    let mut cluster = Cluster::new(3);
    for config in &mut cluster.configs {
        (config.segment_bytes, config.snapshot_after_bytes) = (64 << 10, 8 << 10);
        (config.snapshot_after_bytes_max, config.trailing_bytes_max) = (32 << 10, 1 << 10);
    }
    let seen = Arc::<Observations>::default();
    let clients =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let clients = clients.unwrap();
    let start = |place: usize, state| {
        let files = Arc::new(Mutex::new(Files { synced: state, unsynced: Vec::new() }));
        let machine = Machine { state, files: Arc::clone(&files), seen: Arc::clone(&seen) };
        let node = RunningNode::start(cluster.configs[place].clone(), machine).unwrap();
        let client = clients.spawn(run_client(node.handle.clone(), Arc::clone(&seen)));
        (node, files, client)
    };
    let progress = || {
        let goal = seen.acknowledged.load(SeqCst) + 30;
        wait_for("writes", || (seen.acknowledged.load(SeqCst) >= goal).then_some(()));
    };
    let mut nodes: Vec<_> = (0..3).map(|place| start(place, State::default())).collect();
    for _ in 0..env_number("ROUNDS").unwrap_or(6) {
        progress();
        let place = random.usize(..3);
        let (node, other) = (nodes[random.usize(..3)].0.handle.clone(), id(random.usize(1..=3)));
        // Not awaited, so that the kill may come in the middle.
        match random.u8(..3) {
            0 => drop(clients.spawn(async move { node.snapshot(SECOND).await })),
            1 => drop(clients.spawn(async move { node.forget(SECOND).await })),
            _ => drop(
                clients.spawn(async move { node.transfer_leadership(Some(other), SECOND).await }),
            ),
        }
        let (node, files, _) = nodes.remove(place);
        assert!(node.handle.watch_status().has_changed().is_ok(), "a node has ended by itself");
        node.kill();
        if random.bool() {
            progress(); // It will need a copy of the state.
        }
        let Files { synced, unsynced } = std::mem::take(&mut *lock(&files));
        let kept = random.usize(..100) * (unsynced.len() + 1) / 100;
        nodes.insert(place, start(place, unsynced[..kept].last().copied().unwrap_or(synced)));
    }
    progress();
    seen.is_over.store(true, SeqCst);
    for (_, _, client) in &mut nodes {
        cluster.block_on(client).unwrap();
    }
    let possible =
        seen.acknowledged.load(SeqCst)..=seen.tried.load(SeqCst) - seen.refused.load(SeqCst);
    for (node, ..) in &nodes {
        let read =
            cluster.block_on(node.handle.read_within(Consistency::Linearizable, TEST_TIMEOUT));
        let count = read.unwrap().state.count;
        assert!(possible.contains(&count), "{count} is not in {possible:?}");
    }
    assert_eq!((seen.forks.load(SeqCst), seen.stale_reads.load(SeqCst)), (0, 0));
}
