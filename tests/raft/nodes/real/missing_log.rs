//! Data directories that go missing under running nodes.

use std::assert_matches;
use std::fs;

use node_tests::logs;
use node_tests::real::{Cluster, Counter, TEST_TIMEOUT, number_command, wait_for};
use raft_grpc::{
    Consistency, Fatal, GroupId, Host, NotApplied, RaftHandle, ReadError, RoleKind, WalError,
};

fn wait_for_missing_log(node: &RaftHandle<Counter>) {
    wait_for("the node to miss its log", || node.missing_log().map(drop));
}

fn move_data_dir(cluster: &Cluster, number: usize) {
    let dir = &cluster.configs[number - 1].data_dir;
    fs::rename(dir, dir.with_extension("old")).expect("it is there");
}

#[test]
#[ignore = "slow: left to the gate"]
fn leader_with_missing_log_rejects_requests_and_fails_over() {
    let mut cluster = Cluster::start_new(3);
    cluster.propose(1, 5).unwrap();
    let leader = cluster.leader();
    move_data_dir(&cluster, leader);
    let hit = cluster.take_node(leader);
    wait_for_missing_log(&hit.handle);
    let survivor = cluster.leader();
    assert_eq!(cluster.propose(survivor, 1), Ok(6));

    let refused = cluster.block_on(hit.handle.propose(number_command(1)));
    assert_eq!(refused, Err(NotApplied::LogMissing.into()));
    let read = |consistency| cluster.block_on(hit.handle.query(consistency, |it| it.sum));
    assert_eq!(read(Consistency::Linearizable), Err(ReadError::LogMissing));
    assert_eq!(read(Consistency::Stale), Ok(5));
    assert_eq!(hit.handle.status().raft.role, RoleKind::Follower);
    assert!(logs::count_lines_with(&["ERROR", "acknowledges nothing more", "is missing"]) > 0);

    cluster.block_on(hit.handle.shutdown());
    let end = cluster.block_on(hit.wait_for_exit());
    assert_matches!(*end, Err(Fatal::Disk(WalError::Missing { .. })));
}

#[test]
fn single_node_with_missing_log_survives_snapshot_request() {
    let cluster = Cluster::start_new(1);
    cluster.propose(1, 5).unwrap();
    move_data_dir(&cluster, 1);
    let node = cluster.handle(1);
    cluster.block_on(node.snapshot(TEST_TIMEOUT)).unwrap_err();
    wait_for_missing_log(&node);
    assert_eq!(node.read_stale().sum, 5);
}

#[test]
fn single_node_with_missing_log_keeps_unapplied_commands() {
    let cluster = Cluster::start_new(1);
    cluster.propose(1, 5).unwrap();
    move_data_dir(&cluster, 1);
    let error = cluster.propose(1, 2).unwrap_err();
    let node = cluster.handle(1);
    let applied = node.read_stale().applied();
    let commands = node.missing_log().unwrap().commands.iter();
    let rest: Vec<_> = commands.filter(|it| it.position > applied).map(|it| &it.command).collect();
    // The node may have missed its files before the command came.
    let expected = if error.is_retry_safe() { None } else { Some(number_command(2)) };
    assert_eq!(rest, Vec::from_iter(&expected));
}

#[test]
fn missing_data_directory_fails_writes_in_all_groups() {
    let cluster = Cluster::new(1);
    let config = &cluster.configs[0];
    cluster.block_on(async {
        let host = Host::start(config.clone()).await.unwrap();
        let mut groups = Vec::new();
        for group in [0, 1].map(GroupId) {
            let (node, task) = host.start_group(group, Counter::default()).await.unwrap();
            node.propose(number_command(5)).await.unwrap();
            groups.push((node, task));
        }
        fs::rename(&config.data_dir, config.data_dir.with_extension("old")).unwrap();
        for (node, _) in &groups {
            node.propose(number_command(1)).await.unwrap_err();
            assert!(node.missing_log().is_some());
            assert_eq!(node.read_stale().sum, 5);
        }
        host.shutdown().await;
        for (_, task) in groups {
            assert_matches!(task.wait().await, Err(Fatal::Disk(WalError::Missing { .. })));
        }
    });
}

#[test]
fn missing_log_ends_node_task_but_keeps_state_readable() {
    let mut cluster = Cluster::start_new(1);
    cluster.propose(1, 5).unwrap();
    move_data_dir(&cluster, 1);
    let hit = cluster.take_node(1);
    let end = cluster.block_on(hit.wait_for_exit());
    assert_matches!(*end, Err(Fatal::Disk(WalError::Missing { .. })));
    assert!(hit.handle.missing_log().is_some());
    assert_eq!(cluster.block_on(hit.handle.query(Consistency::Stale, |it| it.sum)), Ok(5));
}
