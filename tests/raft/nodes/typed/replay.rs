//! An upgrade does not rewrite history. `Counting` gives an old command a new effect.

use node_tests::simulated::{TEST_TIMEOUT, advance_time, simulate};
use raft_grpc::{LogIndex, OrderError};

use super::board::{Board, Counting};
use super::cluster::{Cluster, Node, SECOND, wait_for_round, wait_for_round_of_follower};

fn assert_planned_upgrade_replays_nothing(cluster: &Cluster) {
    let nodes = cluster.start_all::<Board>();
    (0..3).for_each(|_| _ = nodes[0].add(1));
    nodes.iter().rev().for_each(Node::shutdown);
    let nodes = cluster.start_all::<Counting>();
    for node in &nodes {
        let Counting { board, votes } = node.state();
        assert_eq!((board.total, votes), (3, 0));
        assert_eq!(node.calls_after(LogIndex(0)).len(), 3, "the log is kept");
    }
    // The new release has changed nothing, so it leaves no snapshot in its new form.
    nodes.iter().for_each(Node::shutdown);
    assert_eq!(cluster.start_all::<Board>()[2].state().total, 3);
}

#[test]
fn upgrade_after_graceful_stop_replays_nothing() {
    simulate(|| assert_planned_upgrade_replays_nothing(&Cluster::new()));
}

#[test]
fn upgrade_after_graceful_stop_of_groups_replays_nothing() {
    simulate(|| assert_planned_upgrade_replays_nothing(&Cluster::new().on_hosts()));
}

fn upgrade_after_crash(cluster: &Cluster) -> [Node<Counting>; 3] {
    let nodes = cluster.start_all::<Board>();
    nodes[0].add(1);
    wait_for_round();
    cluster.start_all()
}

#[track_caller]
fn assert_alarm(node: &Node<Counting>) {
    assert!(matches!(node.snapshot(), Err(OrderError::NoSnapshot(_))));
    let comparison = node.comparison();
    assert!(comparison.replay_differs.is_some() && comparison.is_alarm(), "{comparison:?}");
    assert_eq!(node.metric("raft_state_replay_differs"), 1);
    let backup = node.run(async |node| node.backup().await.unwrap());
    assert_eq!(backup.replay_differs, comparison.replay_differs);
}

#[test]
fn replay_that_differs_keeps_alarm_and_log_until_old_release_returns() {
    simulate(|| {
        let cluster = Cluster::new();
        let nodes = upgrade_after_crash(&cluster);
        assert_eq!(nodes[1].add(1), 2, "no node stops");
        wait_for_round();
        nodes.iter().for_each(assert_alarm);
        nodes.iter().for_each(Node::shutdown);
        cluster.start_all::<Counting>().iter().for_each(assert_alarm);
        for node in &cluster.start_all::<Board>() {
            node.snapshot().unwrap();
            assert_eq!((node.state().total, node.comparison().is_alarm()), (2, false));
        }
    });
}

#[test]
fn accepted_replay_has_no_alarm_after_restart() {
    simulate(|| {
        let cluster = Cluster::new().on_hosts();
        for node in &upgrade_after_crash(&cluster) {
            assert_alarm(node);
            node.run(async |node| node.accept_replay(TEST_TIMEOUT).await).unwrap();
            assert!(!node.comparison().is_alarm());
        }
        for node in &cluster.start_all::<Counting>() {
            node.snapshot().unwrap();
            assert_eq!((node.state().votes, node.comparison().is_alarm()), (1, false));
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn new_form_without_replayed_command_raises_no_alarm() {
    simulate(|| {
        let cluster = Cluster::new();
        let nodes = cluster.start_all::<Board>();
        nodes[0].add(1);
        nodes.iter().for_each(|node| node.snapshot().unwrap());
        wait_for_round_of_follower();
        let nodes = cluster.start_all::<Counting>();
        advance_time(SECOND);
        assert!(nodes.iter().all(|node| node.snapshot().is_ok() && !node.comparison().is_alarm()));
    });
}
