//! Comparisons keep no idle group busy, and end with their node.

use std::cell::Cell;
use std::rc::Rc;

use node_tests::simulated::{Cluster, SECOND, TypedNode, advance_time, simulate, world};
use raft_grpc::{Fact, LogIndex};

use super::alarms::{assert_all_equal, wait_for_round, wait_for_round_of_follower};
use super::board::{Add as _, Board, Command, DAY_MS};

/// One mark, and a report of each node.
const ENTRIES_PER_ROUND: u64 = 4;

/// Asserts that the log ends here, now and after two minutes.
#[track_caller]
fn assert_log_rests_at(node: &TypedNode<Board>, last: LogIndex) {
    assert_eq!(node.last_index(), last);
    advance_time(120 * SECOND);
    assert_eq!(node.last_index(), last);
}

#[test]
#[ignore = "slow: left to the gate"]
fn idle_cluster_has_one_round_after_write_and_one_after_restart() {
    simulate(|| {
        let cluster = Cluster::typed();
        let mut nodes = cluster.start_all_typed::<Board>();
        wait_for_round_of_follower();
        assert!(nodes[0].commands_after(LogIndex(0)).is_empty(), "a new cluster has no round");
        for restarts in [false, true] {
            if restarts {
                nodes[2] = cluster.start_typed(3);
            } else {
                nodes[1].add(1);
            }
            let last = nodes[0].last_index();
            wait_for_round_of_follower();
            assert_all_equal(&nodes);
            assert_log_rests_at(&nodes[0], LogIndex(last.0 + ENTRIES_PER_ROUND));
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn rounds_end_after_two_followers_restart_at_once() {
    simulate(|| {
        let cluster = Cluster::typed();
        let [leader, ..] = cluster.start_all_typed::<Board>();
        leader.add(1);
        wait_for_round();
        let nodes = [leader, cluster.start_typed(2), cluster.start_typed(3)];
        advance_time(60 * SECOND);
        assert_all_equal(&nodes);
        assert_log_rests_at(&nodes[0], nodes[0].last_index());
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn idle_group_of_hosts_quiesces_also_after_restart_and_with_alarms() {
    simulate(|| {
        let sent = Rc::new(Cell::new(0));
        let count = Rc::clone(&sent);
        world().observe(move |_, fact| {
            count.update(|it| {
                it + u64::from(matches!(fact.downcast_ref(), Some(Fact::Sent { .. })))
            });
            Ok(())
        });
        let assert_quiet_after_round = |leader: &TypedNode<Board>| {
            wait_for_round_of_follower();
            sent.set(0);
            assert_log_rests_at(leader, leader.last_index());
            assert_eq!(sent.get(), 0);
        };
        let cluster = Cluster::typed().on_hosts();
        let mut nodes = cluster.start_all_typed::<Board>();
        nodes[1].call(Command::StampDay).unwrap();
        nodes[1].call(Command::SetLimit(None)).unwrap();
        assert_quiet_after_round(&nodes[0]);

        nodes[2].machine.set_clock_offset_ms(DAY_MS);
        nodes[2] = cluster.start_typed(3);
        assert_quiet_after_round(&nodes[0]);
        for comparison in nodes.each_ref().map(TypedNode::comparison) {
            assert!(!comparison.different.is_empty() && comparison.unencodable.is_some());
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn shutdown_ends_comparisons_and_their_alarm() {
    simulate(|| {
        let nodes = Cluster::typed().start_all_typed::<Board>();
        nodes[0].call(Command::SetLimit(None)).unwrap();
        wait_for_round();
        assert_eq!(nodes[1].metric("raft_state_unencodable"), 1);
        nodes[1].add(1);
        nodes[1].run(async |node| {
            let mut comparison = node.watch_comparison();
            comparison.mark_unchanged();
            node.shutdown().await;
            comparison.changed().await.expect_err("its task has ended");
        });
        assert_eq!(nodes[1].metric("raft_state_unencodable"), 0);
    });
}
