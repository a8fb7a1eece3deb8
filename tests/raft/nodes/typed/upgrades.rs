//! Releases with new variants, new fields and longer responses.

use std::assert_matches;

use node_tests::simulated::{Cluster, TypedNode, simulate};
use raft_grpc::typed::{CallError, Replicated};
use raft_grpc::{Fatal, NotApplied, StartError};

use super::alarms::{assert_all_equal, assert_no_alarm_logged, numbers, wait_for_round};
use super::board::{Add as _, Board, Command, Counting, Next, NextCommand};

/// The new variant and the new field, each with its name and with the total that it makes of 30.
const NOVELTIES: [(NextCommand, &str, u64); 2] = [
    (NextCommand::Reset, "Reset", 0),
    (NextCommand::Add { amount: 1, bonus: Some(5) }, "Add.bonus", 36),
];

/// Makes the leader drop the entries that a stopped follower lacks.
fn compact_beyond<A: Replicated>(
    leader: &TypedNode<A>,
    follower: &TypedNode<Board>,
    command: impl Fn() -> A::Command,
) {
    for _ in 0..2 {
        (0..3).for_each(|_| _ = leader.call(command()).unwrap());
        leader.snapshot().unwrap();
    }
    leader.last_index();
    assert!(leader.status().raft.base.index > follower.status().raft.last.index);
}

#[test]
#[ignore = "slow: left to the gate"]
fn rolling_upgrade_works_with_new_leader_and_lagging_old_follower() {
    simulate(|| {
        let cluster = Cluster::typed();
        let [_, second, third] = cluster.start_all_typed::<Board>();
        second.add(10);
        let first = cluster.start_typed::<Next>(1);
        first.lead();
        cluster.machine(3).kill();
        compact_beyond(&first, &third, || NextCommand::add(1));
        first.call(NextCommand::add(4)).unwrap();

        let third = cluster.start_typed::<Board>(3);
        assert_eq!([second.add(5), third.add(5)], [25, 30]);
        wait_for_round();
        assert_eq!(numbers(&first.comparison().equal), [2, 3], "across releases");

        let nodes = [first, cluster.start_typed(2), cluster.start_typed(3)];
        let (bonus, _, total) = NOVELTIES[1].clone();
        assert_eq!(nodes[1].call(bonus).unwrap().total, total);
        nodes[2].call(NextCommand::Reset).unwrap();
        nodes[1].snapshot().unwrap();
        let nodes = cluster.start_all_typed::<Next>();
        assert_eq!(nodes[0].call(NextCommand::add(2)).unwrap().total, 2);
        wait_for_round();
        assert_all_equal(&nodes);
        assert_no_alarm_logged();
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn early_novelty_is_refused_by_old_leader() {
    simulate(|| {
        let cluster = Cluster::typed();
        let [first, second, _] = cluster.start_all_typed::<Board>();
        first.add(30);
        let third = cluster.start_typed::<Next>(3);
        for (command, ..) in NOVELTIES {
            let error = third.call(command).unwrap_err();
            assert_eq!(error, CallError::NotApplied(NotApplied::UnknownCommand));
            assert!(!error.may_have_effect() && !error.is_transient());
        }
        assert_eq!([first.state().total, second.state().total, third.state().total], [30; 3]);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn early_novelty_of_new_leader_stops_old_nodes_until_they_are_upgraded() {
    for (command, name, total) in NOVELTIES {
        simulate(move || {
            let cluster = Cluster::typed();
            let [_, second, third] = cluster.start_all_typed::<Board>();
            second.add(30);
            third.snapshot().unwrap();
            let first = cluster.start_typed::<Next>(1);
            first.lead();
            assert_eq!(first.call(command).unwrap().total, total);
            for old in [second, third] {
                let failure = old.wait_for_failure();
                assert_matches!(failure, Fatal::UnreadableCommand { .. });
                let text = failure.to_string();
                assert!(text.contains("board::Command`") && text.contains(name), "{text}");
            }
            let nodes = [first, cluster.start_typed(2), cluster.start_typed(3)];
            assert_eq!(nodes.each_ref().map(|node| node.state().total), [total; 3]);
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn new_field_that_is_always_written_stops_lagging_old_follower_until_it_is_upgraded() {
    simulate(|| {
        let cluster = Cluster::typed();
        let [_, _second, third] = cluster.start_all_typed::<Board>();
        let first = cluster.start_typed::<Counting>(1);
        first.lead();
        cluster.machine(3).kill();
        compact_beyond(&first, &third, || Command::Nest(1));

        let third = cluster.start_typed::<Board>(3);
        let failure = third.wait_for_failure();
        assert_matches!(failure, Fatal::Restore { .. });
        let text = failure.to_string();
        assert!(text.contains("board::Board`") && text.contains("`votes`"), "{text}");
        assert_eq!(cluster.start_typed::<Counting>(3).state(), first.state());
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn way_back_ends_with_first_use_of_novelty() {
    simulate(|| {
        let cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<Next>();
        nodes[0].call(NextCommand::add(1)).unwrap();
        nodes[0].snapshot().unwrap();
        assert_eq!(cluster.start_all_typed::<Board>()[1].add(1), 2);

        let nodes = cluster.start_all_typed::<Next>();
        nodes[0].call(NextCommand::CountVotes).unwrap();
        nodes[1].snapshot().unwrap();
        let refused =
            cluster.try_start_typed::<Board>(2).err().expect("its snapshot has the novelty");
        assert_matches!(refused, StartError::Snapshot(Fatal::Restore { .. }));
        let old = cluster.start_typed::<Board>(3);
        assert_matches!(old.wait_for_failure(), Fatal::UnreadableCommand { .. });
    });
}

/// Six votes, of which each node has another number in its snapshot.
fn vote_with_staggered_snapshots(cluster: &Cluster) {
    for node in &cluster.start_all_typed::<Board>() {
        node.add(1);
        node.snapshot().unwrap();
        node.add(1);
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn old_command_with_new_effect_raises_alarm_without_any_write() {
    simulate(|| {
        let cluster = Cluster::typed();
        vote_with_staggered_snapshots(&cluster);
        let nodes = cluster.start_all_typed::<Counting>();
        assert_eq!(nodes.each_ref().map(|node| node.state().votes), [5, 3, 1]);
        wait_for_round();
        let different = nodes.each_ref().map(|node| numbers(&node.comparison().different));
        assert_eq!(different, [[2, 3], [1, 3], [1, 2]]);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn new_effect_that_new_command_switches_on_keeps_nodes_equal() {
    simulate(|| {
        let cluster = Cluster::typed();
        vote_with_staggered_snapshots(&cluster);
        let nodes = cluster.start_all_typed::<Next>();
        nodes[0].call(NextCommand::CountVotes).unwrap();
        for node in &nodes {
            node.call(NextCommand::add(1)).unwrap();
            node.snapshot().unwrap();
        }
        let nodes = cluster.start_all_typed::<Next>();
        assert_eq!(nodes.each_ref().map(|node| node.state().votes), [Some(3); 3]);
        wait_for_round();
        assert_all_equal(&nodes);
        assert_no_alarm_logged();
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn length_of_responses_does_not_decide_whether_command_acts() {
    /// In the new release, twenty responses to this are more than a node keeps.
    const AMOUNT: u64 = 1_000_000;
    simulate(|| {
        let cluster = Cluster::typed();
        let [short, second, _] = cluster.start_all_typed::<Board>();
        let long = cluster.start_typed::<Next>(3);
        let [retried, late, later] = [(); 3].map(|()| short.new_id());
        let add = |amount| Command::Add { amount };
        assert_eq!(short.call_with_id(retried, add(1)).unwrap().total, 1);
        (0..20).for_each(|_| _ = short.add(AMOUNT));
        let total = 1 + 20 * AMOUNT;

        assert_eq!(short.call_with_id(retried, add(1)).unwrap().total, 1);
        assert_eq!(short.call_with_id(late, add(2)).unwrap().total, total + 2);
        long.snapshot().unwrap();
        let long = cluster.start_typed::<Next>(3);
        long.lead();
        let lost = short.call_with_id(retried, add(1));
        assert_matches!(lost, Err(CallError::ResponseLost(_)));
        assert_eq!(short.call_with_id(later, add(4)).unwrap().total, total + 6);
        for id in [late, later] {
            let again = long.call_with_id(id, NextCommand::add(8));
            assert_matches!(again, Ok(_) | Err(CallError::ResponseLost(_)));
        }

        assert_eq!([short.state().total, second.state().total, long.state().total], [total + 6; 3]);
        wait_for_round();
        assert_eq!(numbers(&long.comparison().equal), [1, 2]);
        assert_no_alarm_logged();
    });
}
