//! Nodes whose states differ say so, until the states agree.

use node_tests::simulated::{
    Cluster, SECOND, TEST_TIMEOUT, TypedNode, advance_time, count_lines_with, id, simulate, world,
};

use super::alarms::{
    DIVERGED, assert_all_equal, assert_no_alarm_logged, numbers, wait_for_round,
    wait_for_round_of_follower,
};
use super::board::{Add as _, Board, Command, Counting, DAY_MS};

/// A cluster whose node 3 has just got another state, from a wrong clock. Node 1 leads.
fn split(cluster: &Cluster) -> [TypedNode<Board>; 3] {
    let nodes = cluster.start_all_typed::<Board>();
    nodes[2].machine.set_clock_offset_ms(DAY_MS);
    nodes[0].call(Command::StampDay).unwrap();
    nodes[2].snapshot().unwrap();
    nodes[2].machine.set_clock_offset_ms(0);
    nodes
}

#[track_caller]
fn assert_third_is_minority(nodes: &[TypedNode<Board>; 3]) {
    let sets = |node: &TypedNode<Board>| {
        (numbers(&node.comparison().equal), numbers(&node.comparison().different))
    };
    let expected = [(vec![2], vec![3]), (vec![1], vec![3]), (vec![], vec![1, 2])];
    assert_eq!(nodes.each_ref().map(sets), expected);
    assert!(nodes.iter().all(|node| node.comparison().is_alarm()));
}

fn remove_third(at: &TypedNode<Board>) {
    at.run(async |node| node.remove_member(id(3), TEST_TIMEOUT).await).unwrap();
}

fn assert_reported_once_and_stops_nothing(cluster: &Cluster) {
    let nodes = split(cluster);
    wait_for_round();
    assert_third_is_minority(&nodes);
    assert_eq!(nodes.each_ref().map(|node| node.add(1)), [1, 2, 3]);
    wait_for_round();
    assert_third_is_minority(&nodes);
    for (node, others) in nodes.iter().zip([1, 1, 2]) {
        let names = ["raft_state_diverged", "raft_state_alarms_total", "raft_state_unencodable"];
        assert_eq!(names.map(|name| node.metric(name)), [1, others, 0]);
        assert!(count_lines_with(&["ERROR", DIVERGED, &format!("node={}", node.id())]) > 0);
        assert_eq!(node.state().total, 3);
        node.snapshot().unwrap();
    }
}

#[test]
fn difference_after_last_write_is_reported_by_every_node_and_stops_nothing() {
    simulate(|| assert_reported_once_and_stops_nothing(&Cluster::typed()));
}

#[test]
#[ignore = "slow: left to the gate"]
fn difference_on_hosts_is_reported_by_every_node_and_stops_nothing() {
    simulate(|| assert_reported_once_and_stops_nothing(&Cluster::typed().on_hosts()));
}

#[test]
#[ignore = "slow: left to the gate"]
fn difference_is_found_while_writes_go_on() {
    simulate(|| {
        let nodes = split(&Cluster::typed());
        for _ in 0..17 {
            nodes[1].add(1);
            advance_time(SECOND);
        }
        assert_third_is_minority(&nodes);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn difference_is_found_after_death_of_node_that_took_calls() {
    simulate(|| {
        let [first, second, third] = split(&Cluster::typed());
        first.machine.power_off();
        wait_for_round_of_follower();
        assert_eq!([&second, &third].map(|it| numbers(&it.comparison().different)), [[3], [2]]);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn difference_is_found_again_after_restart_of_odd_follower() {
    simulate(|| {
        let cluster = Cluster::typed();
        let mut nodes = split(&cluster);
        wait_for_round();
        nodes[2].snapshot().unwrap();
        nodes[2] = cluster.start_typed(3);
        wait_for_round_of_follower();
        assert_third_is_minority(&nodes);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn alarm_clears_when_odd_node_is_removed_and_then_replaced() {
    simulate(|| {
        let mut cluster = Cluster::typed();
        let [first, second, _] = split(&cluster);
        wait_for_round();
        remove_third(&first);
        cluster.machine(3).kill();
        let fourth = cluster.add_voter(&first);
        wait_for_round_of_follower();
        assert_all_equal(&[first, second, fourth]);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn alarm_clears_when_odd_node_is_removed_long_after_its_successor_was_added() {
    simulate(|| {
        let mut cluster = Cluster::typed();
        let [first, second, _third] = split(&cluster);
        first.snapshot().unwrap();
        let fourth = cluster.add_voter(&first);
        wait_for_round_of_follower();
        assert_eq!(numbers(&fourth.comparison().different), [3]);
        remove_third(&first);
        wait_for_round();
        let nodes = [first, second, fourth];
        assert_all_equal(&nodes);
        assert!(nodes.iter().all(|node| node.metric("raft_state_diverged") == 0));
        assert_eq!(count_lines_with(&["INFO", "the states agree again"]), 3);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn alarm_of_rolling_upgrade_clears_when_upgrade_ends() {
    simulate(|| {
        let cluster = Cluster::typed();
        let [first, second, third] = cluster.start_all_typed::<Board>();
        first.call(Command::Nest(1)).unwrap();
        wait_for_round();
        third.shutdown();
        let third = cluster.start_typed::<Counting>(3);
        wait_for_round_of_follower();
        assert_eq!(numbers(&third.comparison().different), [1, 2], "it writes one more field");

        second.shutdown();
        let second = cluster.start_typed::<Counting>(2);
        second.state();
        first.shutdown();
        let nodes = [cluster.start_typed::<Counting>(1), second, third];
        wait_for_round_of_follower();
        assert_all_equal(&nodes);
        let names = ["raft_state_diverged", "raft_state_alarms_total"];
        assert_eq!(names.map(|name| nodes[2].metric(name)), [0, 2], "one for each old node");
    });
}

/// A cluster whose log has a round of the first release, and that runs a release with one more field.
fn upgrade_after_round(cluster: &Cluster) -> [TypedNode<Counting>; 3] {
    let nodes = cluster.start_all_typed::<Board>();
    nodes[0].call(Command::Nest(1)).unwrap();
    wait_for_round();
    assert_all_equal(&nodes);
    nodes.iter().for_each(TypedNode::shutdown);
    let nodes = cluster.start_all_typed::<Counting>();
    wait_for_round();
    nodes
}

#[test]
#[ignore = "slow: left to the gate"]
fn upgrade_after_rounds_of_old_release_raises_no_alarm() {
    simulate(|| {
        assert_all_equal(&upgrade_after_round(&Cluster::typed()));
        assert_no_alarm_logged();
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn new_member_that_replays_rounds_of_old_release_raises_no_alarm() {
    simulate(|| {
        let mut cluster = Cluster::typed();
        let [first, second, third] = upgrade_after_round(&cluster);
        let fourth = cluster.add_voter(&first);
        wait_for_round_of_follower();
        assert_all_equal(&[first, second, third, fourth]);
        assert_no_alarm_logged();
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn new_member_that_differs_after_replaying_rounds_is_reported_by_every_node() {
    simulate(|| {
        let mut cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<Board>();
        nodes[0].call(Command::StampDay).unwrap();
        wait_for_round();
        let nodes = cluster.start_all_typed::<Board>();
        wait_for_round();
        world().set_epoch(1_800_000_000 * SECOND); // The new node replays on another day.
        let fourth = cluster.add_voter(&nodes[0]);
        wait_for_round_of_follower();
        assert_eq!(numbers(&fourth.comparison().different), [1, 2, 3]);
        assert_eq!(nodes.each_ref().map(|it| numbers(&it.comparison().different)), [[4]; 3]);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn follower_that_catches_up_with_two_rounds_is_reported_by_every_node() {
    simulate(|| {
        let cluster = Cluster::typed();
        let mut nodes = cluster.start_all_typed::<Board>();
        nodes[0].call(Command::Nest(1)).unwrap();
        wait_for_round();
        nodes[2].machine.pause();
        nodes[0].call(Command::StampDay).unwrap();
        wait_for_round();
        nodes[1] = cluster.start_typed(2);
        wait_for_round_of_follower();
        nodes[2].machine.set_clock_offset_ms(DAY_MS);
        nodes[2].machine.resume();
        wait_for_round_of_follower();
        assert_third_is_minority(&nodes);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn restoring_backup_of_one_node_ends_alarm() {
    simulate(|| {
        let mut cluster = Cluster::typed();
        let nodes = split(&cluster);
        let counted = nodes[0].new_id();
        nodes[0].call_with_id(counted, Command::Add { amount: 5 }).unwrap();
        wait_for_round();
        assert_third_is_minority(&nodes);
        let chosen = nodes[2].state();
        cluster.restore(&nodes[2].backup().unwrap());

        let nodes = cluster.start_all_typed::<Board>();
        assert!(nodes.iter().all(|node| node.state() == chosen));
        wait_for_round();
        assert_all_equal(&nodes);
        let retried = nodes[1].call_with_id(counted, Command::Add { amount: 5 });
        assert_eq!([retried.unwrap().total, nodes[1].add(1)], [5, 6], "the backup has the ids");
    });
}
