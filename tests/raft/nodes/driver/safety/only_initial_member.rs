//! A node that would bootstrap alone is in no cluster with another voter.

use std::assert_matches;
use std::time::Duration;

use node_tests::simulated::{Cluster, Counter, advance_time, block_on, id, simulate, wait_until};
use raft_grpc::{Fatal, Joining, OnlyInitialMember, OrderError, StartError};
use raft_testkit::{SimCluster, World};

use super::{add_voter, cluster_grown_from_one_node, join_new_voter, read_sum, restart_with_peer};

/// Asserts that the refusal tells node 1 to list these nodes, at their addresses.
fn assert_names_peers(refusal: &OnlyInitialMember, cluster: &Cluster, numbers: &[usize]) {
    let peers = numbers.iter().map(|&number| (id(number), cluster.address(number)));
    assert_eq!((refusal.id, &refusal.peers), (id(1), &peers.collect()));
}

/// A cluster of one with the sum 10, and a second node that waits to be added.
fn lone_node_and_newcomer() -> Cluster {
    let mut cluster = Cluster::start_new(1);
    cluster.node(1).increment(10);
    cluster.add_joining(2);
    cluster.start(2);
    cluster
}

#[test]
fn new_voter_is_refused_before_it_becomes_learner() {
    simulate(|| {
        let cluster = lone_node_and_newcomer();
        for replaces in [false, true] {
            let there = cluster.address(2);
            let end = cluster.node(1).call(async move |node, timeout| match replaces {
                true => node.replace_member(id(1), id(2), &there, timeout).await,
                false => node.add_voter(id(2), &there, timeout).await,
            });
            let Err(OrderError::OnlyInitialMember(refusal)) = &end else { panic!("{end:?}") };
            assert_names_peers(refusal, &cluster, &[1, 2]);
        }
        assert!(!cluster.node(1).status().raft.membership.contains(id(2)));
    });
}

#[test]
fn learner_becomes_voter_only_after_restart_with_longer_list() {
    simulate(|| {
        let mut cluster = lone_node_and_newcomer();
        cluster.node(1).add_member(id(2), &cluster.address(2)).expect("a learner is allowed");
        cluster.kill(1);
        cluster.start(1);
        assert_eq!(cluster.wait_for_convergence().0, 10);

        // The learner forwards its requests.
        for at in [1, 2].map(|number| cluster.node(number)) {
            let set_voters = |voters: Vec<_>| {
                at.call(async move |node, timeout| node.set_voters(&voters, timeout).await)
            };
            for end in [at.promote(id(2)), set_voters(vec![id(1), id(2)]), set_voters(vec![id(2)])]
            {
                let Err(OrderError::OnlyInitialMember(refusal)) = &end else { panic!("{end:?}") };
                assert_names_peers(refusal, &cluster, &[1, 2]);
            }
        }

        restart_with_peer(&mut cluster, 2);
        add_voter(&cluster, 2, 2);
        assert_eq!(cluster.node(1).status().raft.membership.voters(), [id(1), id(2)]);
    });
}

#[test]
fn start_beside_other_voters_is_refused_until_it_has_the_printed_list() {
    simulate(|| {
        let mut cluster = cluster_grown_from_one_node();
        cluster.kill(1);
        let start = raft_grpc::start(cluster.configs[0].clone(), Counter::default());
        let error = block_on(cluster.machine(1).spawn(start)).map(drop).unwrap_err();
        assert!(error.is_safety_refusal());
        let StartError::OnlyInitialMember(refusal) = error else { panic!("{error}") };
        assert_names_peers(&refusal, &cluster, &[1, 2, 3]);

        cluster.configs[0].peers = refusal.peers;
        cluster.start(1);
        assert_eq!(cluster.wait_for_convergence().0, 10);
    });
}

#[test]
fn first_node_of_shrunk_cluster_starts_alone_again() {
    simulate(|| {
        let mut cluster = cluster_grown_from_one_node();
        for number in [3, 2] {
            cluster.node(1).remove_member(id(number)).expect("a majority runs");
            cluster.kill(number);
        }
        cluster.kill(1);
        cluster.start(1);
        assert_eq!(read_sum(&cluster, 1), 10);
    });
}

#[test]
fn wiped_first_node_of_grown_cluster_takes_no_write() {
    simulate(|| {
        let mut cluster = Cluster::start_new(1);
        cluster.node(1).increment(10);
        join_new_voter(&mut cluster, 2);
        join_new_voter(&mut cluster, 3);
        cluster.wait_for_convergence();
        (1..=3).for_each(|number| cluster.kill(number));

        cluster.machine(1).wipe();
        cluster.start(1);
        advance_time(Duration::from_secs(2));
        let node = cluster.node(1).with_timeout(Duration::from_secs(1));
        assert!(node.propose(1).is_err_and(|why| why.is_retry_safe()));

        (2..=3).for_each(|number| cluster.start(number));
        cluster.wait_until_joining(1, Joining::Replacement);
        assert_eq!(read_sum(&cluster, 2), 10);
    });
}

/// The leader of another cluster reaches the empty node before that has elected itself. As its
/// learner, the node could get a vote without being asked.
#[test]
fn lone_node_that_another_leader_adds_stops_before_it_is_a_member() {
    simulate(|| {
        let mut cluster = Cluster::start_new(2);
        cluster.node(1).increment(10);
        let lone = cluster.add_joining(3);
        let there = cluster.address(lone);
        let config = &mut cluster.configs[lone - 1];
        config.join = false;
        config.peers = [(id(3), there.clone())].into();
        cluster.leader_node().add_member(id(3), &there).expect("a majority runs");
        cluster.start(lone);

        let node = cluster.take_node(lone);
        wait_until("it to stop", || node.exit_result().is_some());
        assert_matches!(
            node.wait_for_exit(),
            Err(Fatal::OnlyInitialMember(_) | Fatal::LostDirectory { .. })
        );
    });
}

#[test]
fn sim_cluster_of_one_node_grows() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 1, |_| Counter::default());
        let second = cluster.add_member().await;
        cluster.remove_member(id(1)).await;
        assert_eq!(cluster.leader().await, second);
    });
}
