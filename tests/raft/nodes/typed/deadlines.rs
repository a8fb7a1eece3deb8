//! Deadlines fire without a caller.

use node_tests::simulated::{Cluster, SECOND, TypedNode, advance_time, count_lines_with, simulate};
use raft_grpc::Timestamp;
use raft_grpc::typed::{Context, Replicated};
use serde::{Deserialize, Serialize};

use super::leases::{Change, Old, OldCommand};

const STILL_DUE: &str = "has left a deadline that is due";

/// Looks at the log first, because a read would wake an idle group.
#[track_caller]
fn assert_expired_within(node: &TypedNode<Old>, late_ms_max: u64) {
    let last = node.last_index();
    let history = node.state().history;
    let [_, (index, Change::Expired { late_ms, .. })] = history[..] else { panic!("{history:?}") };
    assert!(index <= last && late_ms <= late_ms_max, "{history:?}, in a log up to {last}");
}

#[test]
fn deadline_of_idle_group_costs_one_entry() {
    simulate(|| {
        let nodes = Cluster::typed().on_hosts().start_all_typed::<Old>();
        advance_time(2 * SECOND); // Until the leader has logged the directories of its members.
        let taken = nodes[1].call(OldCommand::Take { millis: 5000 }).unwrap();
        advance_time(4 * SECOND);
        assert_eq!(nodes[0].last_index(), taken);
        advance_time(4 * SECOND);
        assert_eq!(nodes[0].last_index(), taken.next());
        nodes.iter().for_each(|node| assert_expired_within(node, 200));
        assert_eq!(count_lines_with(&[STILL_DUE]), 0);
    });
}

#[test]
fn deadline_that_does_not_move_warns_once_at_each_node() {
    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Alarm(Option<Timestamp>);

    impl Replicated for Alarm {
        type Command = ();
        type Response = ();

        fn apply(&mut self, (): (), context: Context) {
            self.0 = Some(context.timestamp);
        }

        fn next_deadline(&self) -> Option<Timestamp> {
            self.0
        }
    }

    simulate(|| {
        let nodes = Cluster::typed().start_all_typed::<Alarm>();
        nodes[0].call(()).unwrap();
        advance_time(3 * SECOND);
        assert_eq!(count_lines_with(&[STILL_DUE]), 3);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn deadline_of_idle_group_fires_after_failover() {
    simulate(|| {
        let cluster = Cluster::typed().on_hosts();
        let nodes = cluster.start_all_typed::<Old>();
        nodes[1].call(OldCommand::Take { millis: 5000 }).unwrap();
        advance_time(4 * SECOND);
        cluster.isolate(1);
        advance_time(14 * SECOND);
        assert_expired_within(&nodes[2], 10_000);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn deadline_fires_after_restore_of_backup() {
    simulate(|| {
        let mut cluster = Cluster::typed();
        let [node, ..] = &cluster.start_all_typed::<Old>();
        node.call(OldCommand::Take { millis: 3000 }).unwrap();
        cluster.restore(&node.backup().unwrap());
        let nodes = [1, 2, 3].map(|number| cluster.start_typed::<Old>(number));
        advance_time(9 * SECOND);
        assert_expired_within(&nodes[0], 5000);
    });
}
