//! A state with a `Some` around a null is saved, also one that release 0.3.0 could not save.

use node_tests::simulated::{Cluster, TypedNode, count_lines_with, simulate};
use raft_grpc::typed::{Context, Replicated};
use raft_testkit::Recording;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::alarms::{DIVERGED, assert_all_equal, assert_no_alarm_logged, wait_for_round};
use super::board::{Add as _, Board, Command, Receipt};

/// [`Board`], with nothing that hides a `Some`. Both have the same CBOR, and so the same digests.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Derived {
    total: u64,
    day: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    limit: Option<Option<u64>>,
    tree: Value,
}

impl Replicated for Derived {
    type Command = Command;
    type Response = Receipt;

    fn apply(&mut self, command: Command, context: Context) -> Receipt {
        let Self { total, day, limit, tree } = std::mem::take(self);
        let mut board = Board { total, day, limit, tree };
        let receipt = board.apply(command, context);

        let Board { total, day, limit, tree } = board;
        *self = Self { total, day, limit, tree };
        receipt
    }
}

#[track_caller]
fn assert_state(nodes: &[TypedNode<Derived>], total: u64) {
    for node in nodes {
        assert_eq!(node.state(), Derived { total, limit: Some(None), ..Derived::default() });
    }
}

#[test]
fn some_around_null_survives_snapshot_transfer_restart_and_backup() {
    simulate(|| {
        let mut cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<Derived>();
        nodes[0].call(Command::SetLimit(None)).unwrap();
        nodes[0].add(1);
        nodes.iter().for_each(|node| node.snapshot().unwrap());

        let learner = cluster.add_learner(&nodes[0]);
        assert_state(std::slice::from_ref(&learner), 1);
        assert!(
            learner.status().raft.snapshot.is_some(),
            "the learner got the state by a snapshot"
        );

        let nodes = cluster.start_all_typed::<Derived>();
        assert_state(&nodes, 1);

        cluster.restore(&nodes[1].backup().unwrap());
        assert_state(&cluster.start_all_typed(), 1);
        assert_no_alarm_logged();
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn cluster_that_cannot_save_its_state_upgrades_node_by_node() {
    simulate(|| {
        let cluster = Cluster::typed();
        let old = cluster.start_all_typed::<Board>();
        old[0].add(1);
        old.iter().for_each(|node| node.snapshot().unwrap());
        old[0].call(Command::SetLimit(None)).unwrap();
        wait_for_round();
        for node in &old {
            assert!(node.comparison().unencodable.is_some() && node.backup().is_err());
        }

        // An upgraded node checks its replay against the digest that it has reported before, and
        // then compares its state with those of the old nodes.
        let mut new = Vec::new();
        for number in [3, 2, 1] {
            let node = cluster.start_typed::<Derived>(number);
            node.add(1);
            wait_for_round();
            node.snapshot().unwrap();
            node.backup().unwrap();
            new.push(node);
        }
        wait_for_round();
        assert_all_equal(&new);
        assert_eq!(count_lines_with(&[DIVERGED]), 0);

        assert_state(&cluster.start_all_typed(), 4);
    });
}

#[test]
fn recording_with_some_around_null_replays() {
    let commands = [Command::SetLimit(None), Command::Add { amount: 1 }];
    let recording = Recording::record_typed::<Derived>(commands).unwrap();
    recording.replay_typed::<Derived>().unwrap();
    recording.check_rolling_upgrade::<Derived>().unwrap();
}
