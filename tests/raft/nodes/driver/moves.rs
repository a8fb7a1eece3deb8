//! Nodes that start at another address: members that have moved, and copies of members.

use std::time::Duration;

use node_tests::simulated::{Cluster, Counter, advance_time, block_on, id, simulate};
use raft_grpc::StartError;

/// Three nodes that advertise their addresses, and have applied one command.
fn advertising_cluster() -> Cluster {
    let cluster =
        Cluster::new(3).with_config(|it| it.advertise = Some(it.listen.to_string())).start_all();
    cluster.node(1).increment(1);
    cluster.wait_for_cluster_id();
    cluster.wait_for_convergence();
    cluster
}

/// Stops a node, and gives it another address. Its peers stay as they are.
fn move_node(cluster: &mut Cluster, number: usize) {
    cluster.kill(number);
    let listen = cluster.change_port(number);
    cluster.configs[number - 1].advertise = Some(listen.to_string());
}

/// Gives a node the present addresses of these nodes as its peers.
fn set_peers(cluster: &mut Cluster, number: usize, peers: &[usize]) {
    let peers = peers.iter().map(|&it| (id(it), cluster.address(it))).collect();
    cluster.configs[number - 1].peers = peers;
}

/// The original is down, so the cluster would give its seat to the copy.
#[test]
fn copy_with_only_new_addresses_never_calls_original_cluster() {
    for peers in test_size::sample([&[1, 2, 3][..], &[1, 3]]) {
        simulate(move || {
            let mut cluster = advertising_cluster();
            let (original, staging) = (cluster.address(3), Cluster::new(3));
            move_node(&mut cluster, 3);
            set_peers(&mut cluster, 3, &[3]);
            let others = peers.iter().filter(|&&it| it != 3);
            cluster.configs[2].peers.extend(others.map(|&it| (id(it), staging.address(it))));
            for _start in 0..2 {
                cluster.start(3);
                advance_time(Duration::from_secs(20));
                let known = cluster.node(3).handle.addresses();
                assert!(known.values().all(|it| (1..=2).all(|n| it.0 != cluster.address(n))));
                assert_eq!(cluster.node(1).handle.addresses()[&id(3)].0, original);
                cluster.kill(3);
            }
        });
    }
}

#[test]
fn copy_with_only_itself_as_peer_does_not_start() {
    simulate(|| {
        let mut cluster = advertising_cluster();
        let original = cluster.address(3);
        move_node(&mut cluster, 3);
        set_peers(&mut cluster, 3, &[3]);
        let start = raft_grpc::start(cluster.configs[2].clone(), Counter::default());
        let error = block_on(cluster.machine(3).spawn(start)).map(drop).unwrap_err();
        assert!(matches!(error, StartError::OnlyInitialMember(_)), "{error}");
        advance_time(Duration::from_secs(20));
        assert_eq!(cluster.node(1).handle.addresses()[&id(3)].0, original);
    });
}

/// For the last node, every peer's address differs from the one that it remembers.
#[test]
#[ignore = "slow: left to the gate"]
fn nodes_that_move_in_turn_with_outdated_peers_stay_connected() {
    simulate(|| {
        let mut cluster = advertising_cluster();
        for number in 1..=3 {
            move_node(&mut cluster, number);
            let address = cluster.address(number);
            cluster.configs[number - 1].peers.insert(id(number), address);
            cluster.start(number);
            cluster.node(number).increment(1);
            assert_eq!(cluster.wait_for_convergence().0, 1 + number as u64);
        }
    });
}

/// The last node's list changes as a whole, but names the addresses that the node remembers.
#[test]
#[ignore = "slow: left to the gate"]
fn nodes_that_move_in_turn_with_current_peers_stay_connected() {
    simulate(|| {
        let mut cluster = advertising_cluster();
        for number in 1..=3 {
            move_node(&mut cluster, number);
            set_peers(&mut cluster, number, &[1, 2, 3]);
            cluster.start(number);
            cluster.node(number).increment(1);
            assert_eq!(cluster.wait_for_convergence().0, 1 + number as u64);
        }
    });
}

#[test]
fn cluster_that_moves_at_once_finds_member_that_no_other_lists() {
    simulate(|| {
        let mut cluster = advertising_cluster();
        (1..=3).for_each(|number| move_node(&mut cluster, number));
        for (number, peers) in [(1, &[1, 2][..]), (2, &[1, 2]), (3, &[1, 3])] {
            set_peers(&mut cluster, number, peers);
            cluster.start(number);
        }
        cluster.node(3).increment(1);
        assert_eq!(cluster.wait_for_convergence().0, 2);
    });
}
