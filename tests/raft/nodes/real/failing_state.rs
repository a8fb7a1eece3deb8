//! State machines whose database fails, panics or runs out of room.

use std::assert_matches;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use metrics_exporter_prometheus::PrometheusBuilder;
use node_tests::real::{TEST_TIMEOUT, configure_for_test, id};
use raft_grpc::{
    AppliedEntry, Capture, Consistency, DirectoryId, Inspector, LocalCluster, LogPosition, NoRoom,
    NodeConfig, NotApplied, ReadError, RestoreError, SnapshotFailure, StateMachine, SyncState,
    rescue_backup, restore_backup,
};

const SOON: Duration = Duration::from_millis(100);

/// The planted fault, and its method.
type Fault = Arc<Mutex<(&'static str, &'static str)>>;

/// Counts commands.
#[derive(Default)]
struct Database {
    saved: u8,
    batch: u8,
    fault: Fault,
}

impl Database {
    fn with_fault(fault: &Fault) -> Self {
        Self { fault: Arc::clone(fault), ..Self::default() }
    }

    fn maybe_fail(&self, method: &str) -> io::Result<()> {
        let (fault, place) = *self.fault.lock().expect("nobody panics with it");
        match fault {
            _ if place != method => Ok(()),
            "full" => Err(NoRoom::default().into()),
            "panic" => panic!("boom"),
            _ => Err(io::ErrorKind::StorageFull.into()),
        }
    }
}

impl StateMachine for Database {
    fn apply(&mut self, _: &AppliedEntry) -> Bytes {
        unreachable!("the node calls try_apply")
    }

    fn try_apply(&mut self, _: &AppliedEntry) -> io::Result<Bytes> {
        self.maybe_fail("apply").inspect_err(|_| self.batch = 0)?;
        self.batch += 1;
        Ok(vec![self.saved + self.batch].into())
    }

    fn end_batch(&mut self, _: LogPosition) -> io::Result<()> {
        let batch = std::mem::take(&mut self.batch);
        self.maybe_fail("end_batch").map(|()| self.saved += batch)
    }

    fn try_saved(&self) -> io::Result<LogPosition> {
        self.maybe_fail("saved").map(|()| LogPosition::ZERO)
    }

    fn saved_cluster(&self) -> io::Result<Option<DirectoryId>> {
        self.maybe_fail("saved_cluster").map(|()| None)
    }

    fn sync(&self) -> Option<SyncState> {
        let this = Self::with_fault(&self.fault);
        Some(Box::new(move || this.maybe_fail("sync").map(|()| LogPosition::ZERO)))
    }

    fn snapshot(&self) -> Capture {
        self.maybe_fail("snapshot").expect("it can only panic");
        let (this, saved) = (Self::with_fault(&self.fault), self.saved);
        Capture::new(move |to| this.maybe_fail("its capture").and_then(|()| to.write_all(&[saved])))
    }

    fn restore(&self, snapshot: &mut dyn io::Read) -> Result<Self, RestoreError> {
        self.maybe_fail("restore")?;
        let mut saved = [0];
        snapshot.read_exact(&mut saved)?;
        Ok(Self { saved: saved[0], ..Self::with_fault(&self.fault) })
    }
}

fn set_fault(fault: &Fault, what: &'static str, place: &'static str) {
    *fault.lock().expect("nobody panics with it") = (what, place);
}

/// A single node that has applied one command.
async fn single_node() -> (LocalCluster<Database>, Fault, tempfile::TempDir) {
    let (dir, fault) = (tempfile::tempdir().expect("a directory"), Fault::default());
    let cluster = LocalCluster::start_with(
        dir.path(),
        1,
        |_| Database::with_fault(&fault),
        configure_for_test,
    )
    .await;
    let cluster = cluster.expect("nothing is broken");
    cluster
        .node(id(1))
        .propose_within(Bytes::new(), TEST_TIMEOUT)
        .await
        .expect("nothing is broken");
    (cluster, fault, dir)
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn full_state_machine_disk_rejects_writes_until_freed() {
    for place in ["apply", "end_batch"] {
        let (cluster, fault, _dir) = single_node().await;
        let node = cluster.node(id(1));
        set_fault(&fault, "full", place);
        let mut in_log = 0;
        while node.propose_within(Bytes::new(), SOON).await != Err(NotApplied::DiskFull.into()) {
            in_log += 1;
            assert!(in_log < 200, "it refuses");
        }
        let status = node.watch_status().wait_for(|it| it.raft.last.index.0 > 2).await.map(drop);
        assert_eq!(
            (status.is_ok(), node.query(Consistency::Stale, |it| it.saved).await),
            (true, Ok(1))
        );
        set_fault(&fault, "", "");
        let applied = loop {
            match node.propose_within(Bytes::new(), TEST_TIMEOUT).await {
                Err(error) => assert_eq!(error, NotApplied::DiskFull.into()),
                Ok(applied) => break applied,
            }
        };
        assert!((3..=in_log + 2).contains(&applied.response[0]), "{applied:?} after {in_log}");
        set_fault(&fault, "full", place);
        node.propose_within(Bytes::new(), SOON).await.unwrap_err();
        cluster.shutdown().await.unwrap();
    }
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn leader_with_full_state_disk_transfers_leadership() {
    let (dir, faults) = (tempfile::tempdir().unwrap(), <[Fault; 4]>::default());
    let machine = |id: raft_grpc::NodeId| Database::with_fault(&faults[id.get() as usize]);
    let cluster =
        LocalCluster::start_with(dir.path(), 3, machine, configure_for_test).await.unwrap();
    let node = cluster.leader(TEST_TIMEOUT).await.unwrap();
    let own = node.status().raft.id;
    set_fault(&faults[own.get() as usize], "full", "apply");
    let _ = node.propose_within(Bytes::new(), SOON * 10).await;
    let mut status = node.watch_status();
    let moved = status.wait_for(|it| it.raft.leader.is_some_and(|leader| leader != own));
    drop(tokio::time::timeout(TEST_TIMEOUT, moved).await.unwrap());
    let count = node.propose_within(Bytes::new(), TEST_TIMEOUT).await.unwrap().response[0];
    set_fault(&faults[own.get() as usize], "", "");
    assert_eq!(
        node.read_within(Consistency::Linearizable, TEST_TIMEOUT).await.unwrap().saved,
        count
    );
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
async fn snapshot_fails_on_full_disk_and_succeeds_later() {
    let (cluster, fault, _dir) = single_node().await;
    set_fault(&fault, "full", "sync");
    cluster.node(id(1)).snapshot(TEST_TIMEOUT).await.unwrap_err();
    set_fault(&fault, "", "");
    cluster.node(id(1)).snapshot(TEST_TIMEOUT).await.unwrap();
    cluster.shutdown().await.unwrap();
}

/// The recorder is that of this thread, on which the whole runtime runs.
#[tokio::test]
async fn full_disk_of_state_machine_shows_in_status_and_metrics_until_next_snapshot() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let assert_metrics = |failed: usize, failing: u8| {
        let text = recorder.handle().render();
        assert!(text.contains(&format!("\nraft_snapshots_failed_total {failed}\n")), "{text}");
        assert!(text.contains(&format!("\nraft_snapshot_failing {failing}\n")), "{text}");
    };
    let (cluster, fault, _dir) = single_node().await;
    let node = cluster.node(id(1));
    assert_metrics(0, 0);
    let faults = [("full", "sync"), ("full", "its capture"), ("error", "its capture")];
    for (failed, (what, place)) in (1..).zip(faults) {
        set_fault(&fault, what, place);
        let said = node.snapshot(TEST_TIMEOUT).await.unwrap_err().to_string();
        assert_eq!(said, "no snapshot was taken: there is no room on the disk");
        assert_matches!(node.status().snapshot_failure, Some(SnapshotFailure::Disk { .. }));
        assert_metrics(failed, 1);
        set_fault(&fault, "", "");
        node.snapshot(TEST_TIMEOUT).await.unwrap();
        assert_eq!(node.status().snapshot_failure, None);
        assert_metrics(failed, 0);
    }
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn rescue_returns_panic_of_state_machine_as_error() {
    // Only the log of several nodes names the cluster.
    let (dir, fault) = (tempfile::tempdir().unwrap(), Fault::default());
    let cluster =
        LocalCluster::start_with(dir.path(), 2, |_| Database::default(), configure_for_test);
    let cluster = cluster.await.unwrap();
    let node = cluster.node(id(1));
    node.watch_status().wait_for(|it| it.raft.membership.cluster().is_some()).await.unwrap();
    let first = node.propose_within(Bytes::new(), TEST_TIMEOUT).await.unwrap().position;
    // A follower can have the leader's response before it applies the entry, which the snapshot must have.
    node.read_within(Consistency::AtLeast(first.index), TEST_TIMEOUT).await.unwrap();
    node.snapshot(TEST_TIMEOUT).await.unwrap();
    let last = node.propose_within(Bytes::new(), TEST_TIMEOUT).await.unwrap().position;
    node.watch_status().wait_for(|it| it.raft.durable >= last.index).await.unwrap();
    cluster.shutdown().await.unwrap();
    for place in
        ["saved_cluster", "saved", "restore", "apply", "end_batch", "snapshot", "its capture"]
    {
        set_fault(&fault, "panic", place);
        let directory = Inspector::open(dir.path().join(id(1).to_string())).unwrap();
        let words = match rescue_backup(directory, Database::with_fault(&fault)) {
            Ok(backup) => backup.write_to(&mut Vec::new()).unwrap_err().to_string(),
            Err(error) => error.to_string(),
        };
        let cause = if place == "apply" {
            format!(" at entry {last}: boom")
        } else {
            format!(" in {place}: boom")
        };
        assert!(words.starts_with(&format!("the state machine panicked{cause}")), "{words}");
    }
}

#[tokio::test]
async fn failed_batch_is_neither_acknowledged_nor_readable() {
    for (what, place) in [("error", "apply"), ("error", "end_batch"), ("panic", "end_batch")] {
        let (cluster, fault, _dir) = single_node().await;
        let node = cluster.node(id(1));
        set_fault(&fault, what, place);
        assert!(
            !node.propose_within(Bytes::new(), TEST_TIMEOUT).await.unwrap_err().is_retry_safe()
        );
        assert_eq!(node.read(Consistency::Stale).await.err(), Some(ReadError::ShuttingDown));
        let end = node.watch_status().wait_for(|_| false).await.map(drop);
        let words = cluster.shutdown().await.unwrap_err().to_string();
        let cause = if what == "panic" { "in end_batch: boom" } else { "own files" };
        assert!(end.is_err() && words.contains(cause), "{words}");
    }
}

#[tokio::test]
#[expect(clippy::await_holding_lock, reason = "it stalls the apply thread")]
async fn failure_during_shutdown_is_reported() {
    let (dir, fault) = (tempfile::tempdir().unwrap(), Fault::default());
    let no_grace = |config: &mut NodeConfig| config.shutdown_grace = Duration::ZERO;
    let cluster =
        LocalCluster::start_with(dir.path(), 1, |_| Database::with_fault(&fault), no_grace);
    let cluster = cluster.await.unwrap();
    let node = cluster.node(id(1)).clone();
    let before = node.propose_within(Bytes::new(), TEST_TIMEOUT).await.unwrap().position.index;
    let mut planted = fault.lock().unwrap();
    *planted = ("error", "apply");
    let fail_once_stopping = async {
        node.watch_status().wait_for(|status| status.raft.commit > before).await.unwrap();
        // The read waits for the stalled command, until the node gives up on it.
        let read = async {
            assert!(node.read(Consistency::Linearizable).await.is_err());
            drop(planted);
        };
        tokio::join!(biased; read, cluster.shutdown()).1
    };
    let (_, end) =
        tokio::join!(node.propose_within(Bytes::new(), TEST_TIMEOUT), fail_once_stopping);
    assert!(end.unwrap_err().to_string().contains("own files"));
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn panic_outside_apply_is_named_in_fatal_error() {
    for place in ["snapshot", "sync", "its capture", "saved", "restore"] {
        let (mut cluster, fault, _dir) = single_node().await;
        let node = cluster.node(id(1));
        node.snapshot(TEST_TIMEOUT).await.unwrap();
        node.propose(Bytes::new()).await.unwrap();
        set_fault(&fault, "panic", place);
        let _ = node.snapshot(TEST_TIMEOUT).await;
        let words = match cluster.stop(id(1)).await {
            Ok(()) => {
                cluster.restart(id(1), Database::with_fault(&fault)).await.unwrap_err().to_string()
            }
            Err(fatal) => fatal.to_string(),
        };
        assert_eq!(words, format!("the state machine panicked in {place}: boom"));
    }
}

#[tokio::test]
async fn online_backup_restores_into_new_cluster() {
    let (old, _, dir) = single_node().await;
    let node = old.node(id(1));
    let before = node.time();
    let last = node.propose(Bytes::new()).await.unwrap().position;
    let (backup, mut bytes) = (node.backup().await.unwrap(), Vec::new());
    assert!(backup.position >= last && backup.timestamp >= before);
    backup.state.write(&mut bytes).unwrap();
    old.shutdown().await.unwrap();
    let restore = |config: &mut NodeConfig| {
        restore_backup(config, backup.position, backup.timestamp, &mut &bytes[..]).unwrap();
    };
    let new = LocalCluster::start_with(dir.path().join("new"), 1, |_| Database::default(), restore);
    let new = new.await.unwrap();
    assert_eq!(new.node(id(1)).propose(Bytes::new()).await.unwrap().response[0], 3);
    new.shutdown().await.unwrap();
}

#[tokio::test]
async fn take_state_removes_state_from_all_handles() {
    let (cluster, fault, _dir) = single_node().await;
    let node = cluster.node(id(1));
    assert_eq!(node.take_state().await.map(|state| state.saved), Some(1));
    assert_eq!(Arc::strong_count(&fault), 1);
    assert_eq!(node.read(Consistency::Stale).await.err(), Some(ReadError::ShuttingDown));
    assert!(node.take_state().await.is_none());
    cluster.shutdown().await.unwrap();
}
