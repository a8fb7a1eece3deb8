//! Typed nodes on the kernel's sockets and files.

use std::fs;
use std::io::Cursor;

use bytes::Bytes;
use node_tests::real::{TEST_TIMEOUT, configs, configure_for_test, id};
use raft_grpc::typed::Typed;
use raft_grpc::{
    BackupReader, Consistency, GroupConfig, GroupId, Host, Inspector, LocalCluster, LogIndex,
    Payload, RaftHandle, StateMachine as _, rescue_backup,
};

use super::board::{Board, Command, Counting};

async fn add(node: &RaftHandle<Typed<Board>>, amount: u64) -> u64 {
    node.call(Command::Add { amount }).await.unwrap().total
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn local_cluster_serves_calls_restarts_and_is_rescued() {
    let dir = tempfile::tempdir().unwrap();
    let start = LocalCluster::start_with(dir.path(), 3, |_| Typed::default(), configure_for_test);
    let mut cluster = start.await.unwrap();
    for (total, node) in (1..).zip(cluster.nodes()) {
        assert_eq!(add(&node, 1).await, total);
    }
    cluster.node(id(3)).snapshot(TEST_TIMEOUT).await.unwrap();
    cluster.stop(id(3)).await.unwrap();
    cluster.restart(id(3), Typed::default()).await.unwrap();
    let node = cluster.node(id(3));
    assert_eq!(add(&node, 1).await, 4);
    assert_eq!(node.read(Consistency::Linearizable).await.unwrap().total, 4);

    assert_eq!(node.take_state().await.unwrap().total, 4);
    let mut comparison = node.watch_comparison();
    let ended = tokio::time::timeout(TEST_TIMEOUT, comparison.wait_for(|_| false)).await;
    assert!(matches!(ended, Ok(Err(_))), "the background task ends with its node");
    cluster.shutdown().await.unwrap();

    let directory = Inspector::open(dir.path().join(id(3).to_string())).unwrap();
    let (rescued, mut bytes) = (rescue_backup(directory, Typed::<Board>::default()), Vec::new());
    rescued.unwrap().state.write(&mut bytes).unwrap();
    assert_eq!(Typed::<Board>::default().restore(&mut &bytes[..]).unwrap().total, 4);
}

#[tokio::test]
async fn host_serves_calls_and_restores_backup_as_another_group() {
    let dir = tempfile::tempdir().unwrap();
    let [config] = configs(dir.path());
    let host = Host::start(config).await.unwrap();
    let started = host.start_group_with(GroupId(1), GroupConfig::found([id(1)]), Typed::default());
    let (first, _task) = started.await.unwrap();
    assert_eq!(add(&first, 5).await, 5);

    let mut file = Vec::new();
    first.backup().await.unwrap().write_to(&mut file).unwrap();
    let backup = BackupReader::new(Cursor::new(file)).unwrap();
    let (position, timestamp) = (backup.position, backup.timestamp);
    host.restore_group(GroupId(2), [id(1)], position, timestamp, backup).await.unwrap();
    let (second, _task) = host.start_group(GroupId(2), Typed::default()).await.unwrap();
    assert_eq!([add(&second, 10).await, add(&first, 1).await], [15, 6]);
    assert_eq!(add(&host.group(GroupId(2)).unwrap(), 1).await, 16);
    host.shutdown().await;
}

/// Begins rounds until one has put a digest into the log.
async fn log_digest(node: &RaftHandle<Typed<Board>>) {
    let is_report =
        |payload: &Payload| matches!(payload, Payload::Command(it) if it.starts_with(&[0xf1, 2]));
    loop {
        node.propose(Bytes::from_static(&[0xf1, 1])).await.unwrap();
        let log = node.committed_entries(LogIndex(0), 1 << 20).await.unwrap().entries;
        if log.iter().any(|entry| is_report(&entry.payload)) {
            return;
        }
    }
}

#[tokio::test]
async fn rescue_with_new_effect_tells_that_replay_differs() {
    let (dir, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let start = LocalCluster::start_with(dir.path(), 1, |_| Typed::default(), configure_for_test);
    let cluster = start.await.unwrap();
    let node = cluster.node(id(1));
    add(&node, 1).await;
    tokio::time::timeout(TEST_TIMEOUT, log_digest(&node)).await.unwrap();
    // The files as a crash would leave them.
    for file in fs::read_dir(dir.path().join(id(1).to_string())).unwrap().flatten() {
        let _ = fs::copy(file.path(), copy.path().join(file.file_name()));
    }
    cluster.shutdown().await.unwrap();

    let open = || Inspector::open(copy.path()).unwrap();
    assert_eq!(rescue_backup(open(), Typed::<Board>::default()).unwrap().replay_differs, None);
    assert!(rescue_backup(open(), Typed::<Counting>::default()).unwrap().replay_differs.is_some());
}
