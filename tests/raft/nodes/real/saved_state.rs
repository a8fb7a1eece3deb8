//! State machines that keep their state on a disk of their own.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use node_tests::real::configure_for_test;
use raft_grpc::{
    AppliedEntry, Capture, Consistency, LocalCluster, LogIndex, LogPosition, NodeId, RestoreError,
    StateMachine, Term,
};

const MINUTE: Duration = Duration::from_mins(1);

/// The files on the disk.
#[derive(Clone, Default)]
struct Files {
    saved: LogPosition,
    /// The index of each command that was applied, in order.
    commands: Vec<u64>,
    restores: usize,
}

/// A state machine that writes its commands to the disk at the end of each batch.
struct DiskMachine {
    disk: Arc<Mutex<Files>>,
    batch: Vec<u64>,
}

impl DiskMachine {
    fn open(disk: &Arc<Mutex<Files>>) -> Self {
        Self { disk: Arc::clone(disk), batch: Vec::new() }
    }
}

impl StateMachine for DiskMachine {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        self.batch.push(entry.position.index.0);
        Bytes::new()
    }

    fn end_batch(&mut self, applied: LogPosition) -> std::io::Result<()> {
        let mut disk = self.disk.lock().expect("nobody panics with it");
        disk.commands.append(&mut self.batch);
        disk.saved = applied;
        Ok(())
    }

    fn saved(&self) -> LogPosition {
        self.disk.lock().expect("nobody panics with it").saved
    }

    fn snapshot(&self) -> Capture {
        Bytes::new().into()
    }

    fn restore(&self, _: &mut dyn std::io::Read) -> Result<Self, RestoreError> {
        self.disk.lock().expect("nobody panics with it").restores += 1;
        Ok(Self::open(&self.disk))
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn on_disk_state_skips_restore_and_replay_at_restart() {
    let directory = tempfile::tempdir().unwrap();
    let disk = Arc::<Mutex<Files>>::default();
    let n1 = NodeId::new(1).unwrap();
    let start = |_| DiskMachine::open(&disk);
    let mut cluster =
        LocalCluster::start_with(directory.path(), 1, start, configure_for_test).await.unwrap();
    let commands = || (0..20).map(|_| Bytes::new());
    let all = cluster.node(n1).propose_all(commands()).await;
    assert!(all.iter().all(Result::is_ok) && all.len() == 20);
    cluster.node(n1).snapshot(MINUTE).await.unwrap();
    let half = disk.lock().unwrap().clone();
    cluster.node(n1).propose_all(commands()).await;

    // First all of it is on the disk, then the state as of the snapshot, then nothing.
    let whole = disk.lock().unwrap().clone();
    for (files, restores) in [(whole.clone(), 0), (half, 0), (Files::default(), 1)] {
        cluster.stop(n1).await.unwrap();
        let begins_empty = files.commands.is_empty();
        *disk.lock().unwrap() = files;
        cluster.restart(n1, DiskMachine::open(&disk)).await.unwrap();
        let count = |state: &DiskMachine| state.disk.lock().unwrap().commands.len();
        let count = cluster.node(n1).query(Consistency::Linearizable, count).await.unwrap();
        assert_eq!(count, if begins_empty { 20 } else { 40 }, "after the snapshot, or all");
        let now = disk.lock().unwrap().clone();
        assert_eq!(now.restores, restores);
        assert!(whole.commands.ends_with(&now.commands), "{:?}", now.commands);
    }
    cluster.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn on_disk_state_not_matching_log_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let disk = Arc::<Mutex<Files>>::default();
    let elsewhere = LogPosition::new(Term(99), LogIndex(3));
    disk.lock().unwrap().saved = elsewhere;
    let n1 = NodeId::new(1).unwrap();
    let start = |_| DiskMachine::open(&disk);
    let refused = LocalCluster::start_with(directory.path(), 1, start, configure_for_test)
        .await
        .unwrap_err()
        .to_string();
    assert!(refused.contains("another log"), "{refused}");

    *disk.lock().unwrap() = Files::default();
    let directory = tempfile::tempdir().unwrap();
    let mut cluster =
        LocalCluster::start_with(directory.path(), 1, start, configure_for_test).await.unwrap();
    cluster.node(n1).propose_all((0..5).map(|_| Bytes::new())).await;
    cluster.stop(n1).await.unwrap();
    disk.lock().unwrap().saved = elsewhere;
    cluster.restart(n1, DiskMachine::open(&disk)).await.unwrap();
    cluster.node(n1).propose(Bytes::new()).await.unwrap_err();
    let end = cluster.shutdown().await.unwrap_err().to_string();
    assert!(end.contains("another log"), "{end}");
}
