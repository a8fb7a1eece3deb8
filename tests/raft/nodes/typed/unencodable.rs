//! Values that the format would change, or that are too deep.

use std::assert_matches;

use node_tests::simulated::{
    Cluster, SECOND, TypedNode, advance_time, count_lines_with, simulate, wait_until,
};
use raft_grpc::typed::CallError;
use raft_grpc::{NodeConfig, OrderError, SnapshotFailure};
use serde_json::Value;

use super::alarms::{UNENCODABLE, assert_all_equal, wait_for_round};
use super::board::{Add as _, Board, Command, Next, NextCommand, nest};

/// Beyond the limit of a state.
const TOO_DEEP: usize = 124;

fn snapshot_often(config: &mut NodeConfig) {
    (config.snapshot_after_bytes, config.snapshot_after_bytes_max) = (256, 256);
}

/// `Some(None)` in a command is among the tests of values.
#[test]
fn too_deep_command_is_refused_before_log() {
    simulate(|| {
        let [leader, follower, _] = Cluster::typed().start_all_typed::<Board>();
        leader.call(Command::SetTree(nest(Value::Null, 60))).unwrap();
        let last = leader.last_index();
        for node in [&leader, &follower] {
            let error = node.call(Command::SetTree(nest(Value::Null, 70))).unwrap_err();
            assert_matches!(error, CallError::Unencodable(_));
            assert!(error.to_string().contains("board::Command`"), "{error}");
            assert!(!error.may_have_effect() && !error.is_transient());
        }
        assert_eq!(leader.last_index(), last);
    });
}

#[track_caller]
fn assert_alarm(node: &TypedNode<Board>) {
    let comparison = node.comparison();
    assert!(comparison.is_alarm() && comparison.different.is_empty(), "{comparison:?}");
    assert!(comparison.unencodable.unwrap().to_string().contains("board::Board`"));
    let names = ["raft_state_unencodable", "raft_state_alarms_total", "raft_state_diverged"];
    assert_eq!(names.map(|name| node.metric(name)), [1, 1, 0]);
}

#[track_caller]
fn assert_no_snapshot_or_backup(node: &TypedNode<Board>) {
    assert_matches!(node.snapshot(), Err(OrderError::NoSnapshot(why)) if !why.contains("disk"));
    let failure = node.status().snapshot_failure;
    let Some(SnapshotFailure::StateMachine { error, .. }) = failure else { panic!("{failure:?}") };
    assert!(error.contains("board::Board`"), "{error}");
    assert!(node.backup().unwrap_err().to_string().contains("board::Board`"));
}

/// Lets `command` spoil the state, and returns the state that the fixed release has in the end.
fn spoil_and_fix(cluster: &Cluster, command: Command) -> Next {
    let nodes = cluster.start_all_typed::<Board>();
    nodes[0].call(Command::Nest(2)).unwrap();
    nodes.iter().for_each(|node| node.snapshot().unwrap());
    let spoiled_after = nodes[0].last_index();
    nodes[0].call(command).unwrap();
    wait_for_round();
    nodes.iter().for_each(assert_alarm);
    assert_eq!(count_lines_with(&["ERROR", UNENCODABLE, "board::Board`"]), 3);

    (1..=12).for_each(|total| assert_eq!(nodes[1].add(1), total, "writes go on"));
    nodes.iter().for_each(assert_no_snapshot_or_backup);
    for node in cluster.start_all_typed::<Board>() {
        assert_eq!(node.state().total, 12);
        assert_eq!(node.calls_after(spoiled_after).len(), 13, "the log is kept");
    }

    let nodes = cluster.start_all_typed::<Next>();
    nodes[0].call(NextCommand::add(1)).unwrap();
    for node in &nodes {
        node.snapshot().unwrap();
        node.backup().unwrap();
        assert_eq!(node.status().snapshot_failure, None);
    }
    let nodes = cluster.start_all_typed::<Next>();
    wait_for_round();
    assert_all_equal(&nodes);
    assert!(nodes[0].status().raft.snapshot.unwrap().position.index > spoiled_after);
    nodes[0].state()
}

#[test]
#[ignore = "slow: left to the gate"]
fn state_that_would_change_keeps_log_until_release_is_fixed() {
    simulate(|| {
        let state =
            spoil_and_fix(&Cluster::typed().with_config(snapshot_often), Command::SetLimit(None));
        assert_eq!((state.total, state.limit), (13, Some(None)));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn too_deep_state_on_host_keeps_log_until_release_is_fixed() {
    simulate(|| {
        let cluster = Cluster::typed().with_config(snapshot_often).on_hosts();
        let state = spoil_and_fix(&cluster, Command::Nest(TOO_DEEP - 2));
        assert_eq!((state.total, state.tree), (13, nest(Value::Null, TOO_DEEP)));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn failed_snapshots_back_off_and_alarm_clears_when_value_goes() {
    simulate(|| {
        let [node, _second, _third] =
            Cluster::typed().with_config(snapshot_often).start_all_typed::<Board>();
        node.call(Command::SetLimit(None)).unwrap();
        let failures = [(); 2].map(|()| {
            let before = node.metric("raft_snapshots_failed_total");
            // Enough bytes for about twenty snapshots.
            for _ in 0..8 {
                node.call(Command::SetTree("x".repeat(600).into())).unwrap();
                (0..2).for_each(|_| _ = node.add(1));
                advance_time(SECOND);
            }
            node.metric("raft_snapshots_failed_total") - before
        });
        assert!(failures[0] >= 4 && failures[1] <= 2, "{failures:?}");
        assert_alarm(&node);

        node.call(Command::ClearLimit).unwrap();
        wait_for_round();
        assert_eq!(node.comparison().unencodable, None);
        assert_eq!(node.metric("raft_state_unencodable"), 0);
        assert_eq!(count_lines_with(&["INFO", "the state reads back again"]), 3);
        wait_until("a retry that nobody has asked for", || node.status().raft.snapshot.is_some());
        assert_eq!(node.status().snapshot_failure, None);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn unencodable_group_beyond_budget_of_host_takes_no_writes_until_release_is_fixed() {
    const BUDGET: u64 = 8 << 10;
    simulate(|| {
        let cluster =
            Cluster::typed().with_config(|config| config.log_bytes_max = BUDGET).on_hosts();
        let nodes = cluster.start_all_typed::<Board>();
        nodes[0].call(Command::SetLimit(None)).unwrap();
        let (mut acknowledged, ballast) = (0, Value::from(vec![u64::MAX; 200]));
        let error = loop {
            acknowledged = match nodes[0].call(Command::Add { amount: 1 }) {
                Ok(receipt) => receipt.total,
                Err(error) => break error,
            };
            if let Err(error) = nodes[0].call(Command::SetTree(ballast.clone())) {
                break error;
            }
            assert!(acknowledged < 20, "the log has four budgets");
            advance_time(SECOND / 5);
        };
        assert!(error.is_transient() && acknowledged >= 8, "{error}, after {acknowledged}");
        let total = nodes[1].state().total;
        assert!(total - acknowledged <= u64::from(error.may_have_effect()), "reads go on");

        let nodes = cluster.start_all_typed::<Next>();
        let receipt = nodes[1].call(NextCommand::add(100)).unwrap();
        assert!(receipt.total - 100 - acknowledged <= u64::from(error.may_have_effect()));
        assert!(nodes.iter().all(|node| node.state().limit == Some(None)));
    });
}
