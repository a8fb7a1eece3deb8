//! Compiles and runs a program that uses the interface of the first release: every name that
//! `raft-grpc` exported at commit `381b53b`, and every function of its handle. Change it only if an
//! incompatible release is meant.

use std::collections::BTreeMap;
use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use node_tests::real::configure_for_test;
use raft_grpc::{
    Applied, AppliedEntry, Capture, ConfigError, Consistency, Event, Events, Fatal, GroupId, Host,
    Incarnation, Lag, LocalCluster, LogIndex, LogPosition, LogStatus, Membership, NodeConfig,
    NodeEvent, NodeId, NodeStatus, NodeTask, NotApplied, OpenError, OrderError, PeerLink, PeerPace,
    PeerSecurity, PeerStatus, ProposeError, QueueDepths, RESPONSE_BYTES_MAX, RaftHandle, ReadError,
    ReadGuard, RestoreError, RoleKind, SharedDiskStats, SnapshotId, Space, StartError,
    StateMachine, Status, Term, Timestamp, TlsError, TlsFiles, TransferRefusal, Unknown, WalError,
    WalStats, restore_backup, start, start_on,
};

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Counter {
    count: u64,
}

impl StateMachine for Counter {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        let AppliedEntry { position: LogPosition { .. }, timestamp: Timestamp(_), command, .. } =
            entry;
        let step = command.as_ref().try_into().map_or(0, u64::from_be_bytes);
        self.count = self.count.wrapping_add(step);
        Bytes::copy_from_slice(&self.count.to_be_bytes())
    }

    fn snapshot(&self) -> Capture {
        let count = self.count;
        Capture::new(move |to| to.write_all(&count.to_be_bytes()))
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        let mut count = [0; 8];
        snapshot.read_exact(&mut count)?;
        Ok(Self { count: u64::from_be_bytes(count) })
    }
}

fn add_command(step: u64) -> Bytes {
    Bytes::copy_from_slice(&step.to_be_bytes())
}

fn config(dir: &Path) -> NodeConfig {
    let id = NodeId::new(1).expect("not zero");
    let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let peers = BTreeMap::from([(id, "127.0.0.1:1".to_owned())]);
    let mut config = NodeConfig::new("released", id, dir, listen, peers);
    config.join = false;
    config.advertise = None;
    config.note = "http://localhost:1".to_owned();
    config.security = PeerSecurity::PlaintextOnLoopback;
    config.election_timeout = Duration::from_millis(300);
    config.heartbeat_interval = Duration::from_millis(50);
    config.lease_clock_drift_ppm = Some(1000);
    config.request_timeout = MINUTE;
    config.shutdown_grace = Duration::from_secs(1);
    config.command_bytes_max = 1 << 20;
    config.segment_bytes = 16 << 20;
    config.snapshot_after_bytes = 32 << 20;
    config.trailing_bytes_max = 32 << 20;
    config.snapshot_bytes_per_second_max = 64 << 20;
    config.scrub_interval = MINUTE;
    config.accept_data_loss = false;
    config.validate().expect("a valid configuration");
    config
}

#[tokio::test]
async fn first_release_node_api_still_works() {
    let dir = tempfile::tempdir().unwrap();
    // Only its signature is checked, because its default timeouts are too short for a busy machine.
    let _unstarted = LocalCluster::start(dir.path(), 3, |_| Counter::default());
    let cluster =
        LocalCluster::start_with(dir.path(), 3, |_| Counter::default(), configure_for_test);
    let mut cluster = cluster.await.unwrap();
    let leader: RaftHandle<Counter> = cluster.leader(MINUTE).await.unwrap();
    let leader = leader.status().raft.id;
    for node in cluster.nodes() {
        let Applied { position, response } = node.propose(add_command(7)).await.unwrap();
        assert!(position > LogPosition::ZERO && response.len() <= RESPONSE_BYTES_MAX);
        node.propose_within(add_command(7), MINUTE).await.unwrap();
    }
    cluster.stop(leader).await.unwrap();
    cluster.restart(leader, Counter::default()).await.unwrap();
    let node = cluster.node(leader);
    for consistency in [Consistency::Linearizable, Consistency::Lease] {
        let guard: ReadGuard<'_, Counter> = node.read_within(consistency, MINUTE).await.unwrap();
        assert_eq!(guard.count, 42);
    }
    let applied = node.read(Consistency::AtLeast(LogIndex(1))).await.unwrap().applied();
    assert!(node.read_stale().applied() >= applied);
    assert!(*node.watch_applied().borrow() >= applied.index);
    let status: NodeStatus = node.watch_status().borrow().clone();
    let _: (LogStatus, QueueDepths, Vec<PeerLink>) = (status.log, status.queues, status.peers);
    let _: (Vec<PeerStatus>, RoleKind, Term) =
        (status.raft.peers, status.raft.role, status.raft.term);
    let _: Events = node.events();
    let events: Vec<NodeEvent> = node.recent_events();
    let _: Option<(u64, SystemTime, &Event)> =
        events.first().map(|event| (event.number, event.at, &event.event));

    let other = cluster.nodes().into_iter().find(|it| Some(it.status().raft.id) != node.leader());
    let other = other.unwrap().status().raft.id;
    assert_eq!(node.transfer_leadership(Some(other), MINUTE).await.unwrap(), other);
    let _: SnapshotId = node.snapshot(MINUTE).await.unwrap();
    let gone = [1, 2, 3].into_iter().filter_map(NodeId::new).find(|id| *id != other).unwrap();
    cluster.node(other).remove_member(gone, MINUTE).await.unwrap();
    let new = NodeId::new(4).unwrap();
    let nowhere = "127.0.0.1:1";
    cluster.node(other).add_member(new, nowhere, MINUTE).await.unwrap();
    assert_eq!(cluster.node(other).addresses()[&new].0, nowhere);
    cluster.node(other).remove_member(new, MINUTE).await.unwrap();
    cluster.node(other).add_member_with_note(new, nowhere, "later", MINUTE).await.unwrap();
    let early = cluster.node(other).promote(new, Duration::from_millis(1)).await;
    let _: OrderError = early.unwrap_err();
    assert!(cluster.node(other).local_addr().ip().is_loopback());
}

#[tokio::test]
async fn first_release_host_api_still_works() {
    let dir = tempfile::tempdir().unwrap();
    let host = Host::start(config(dir.path())).await.unwrap();
    let (handle, task) = host.start_group(GroupId(3), Counter::default()).await.unwrap();
    handle.propose(add_command(5)).await.unwrap();
    host.stop_group(GroupId(3)).await;
    task.wait().await.unwrap();
    let _: SharedDiskStats = host.disk_stats();
    assert_ne!(host.local_addr().port(), 0);
    host.shutdown().await;
}

#[tokio::test]
async fn first_release_backup_api_still_works() {
    let dir = tempfile::tempdir().unwrap();
    let config = config(dir.path());
    let position = LogPosition::new(Term(2), LogIndex(9));
    let mut snapshot = &7_u64.to_be_bytes()[..];
    restore_backup(&config, position, Timestamp(1), &mut snapshot).unwrap();
    let (handle, task): (RaftHandle<Counter>, NodeTask) =
        start(config, Counter::default()).await.unwrap();
    assert_eq!(handle.read(Consistency::Linearizable).await.unwrap().count, 7);
    handle.shutdown().await;
    task.wait().await.unwrap();
}

/// The errors and their variants that a program may have matched.
#[test]
fn first_release_error_variants_still_exist() {
    let _ = start_on::<Counter>;
    let names = |files: TlsFiles| (files.ca, files.certificate, files.key);
    let _ = (names, TlsFiles::node_name, TlsFiles::check, PeerSecurity::Tls);
    let _ = |error: ProposeError| match error {
        ProposeError::NotApplied(
            NotApplied::NoLeader
            | NotApplied::Busy
            | NotApplied::DiskFull
            | NotApplied::Superseded
            | NotApplied::TooLarge { .. }
            | NotApplied::UnknownCommand
            | NotApplied::ShuttingDown
            | NotApplied::Timeout,
        )
        | ProposeError::Unknown(
            Unknown::Timeout
            | Unknown::ConnectionLost
            | Unknown::LeadershipLost
            | Unknown::ShuttingDown
            | Unknown::ResponseTooLarge { .. },
        ) => error.is_retry_safe(),
        _ => false,
    };
    let _ = |error: &ReadError| {
        matches!(
            error,
            ReadError::NoLeader | ReadError::Busy | ReadError::Timeout | ReadError::ShuttingDown
        )
    };
    let _ = |error: &StartError| match error {
        StartError::Config(ConfigError { field, value: _, rule: _ }) => Some(*field),
        StartError::Tls(TlsError::Read { .. } | TlsError::Unusable { .. })
        | StartError::Log(OpenError::UnsupportedVersion { .. })
        | StartError::Restored(_)
        | StartError::Snapshot(Fatal::Restore { .. })
        | StartError::Listen { .. }
        | StartError::Backup(_)
        | StartError::GroupRuns(_)
        | StartError::Thread(_) => Some("none"),
        other => (other.is_safety_refusal() || other.is_disk_failure()).then_some(""),
    };
    let _ = |error: &Fatal| match error {
        Fatal::Disk(WalError::Refused { .. }) => 0,
        Fatal::DiskHangs | Fatal::StateMachinePanicked | Fatal::Bug => 1,
        Fatal::LostDirectory { .. } | Fatal::UnknownCommand { .. } | Fatal::Thread(_) => 2,
        _ => 3,
    };
    let _: fn(Lag, Incarnation, Membership, PeerPace, Space, Status, TransferRefusal, WalStats) =
        |_, _, _, _, _, _, _, _| {};
}
