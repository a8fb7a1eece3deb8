//! Strangers are refused with a line in the log, and the cluster continues.

use node_tests::simulated::{
    Cluster, block_on, count_lines_with, id, simulate, unused_address, wait_until, world,
};
use raft_grpc::NodeConfig;
use tokio::io::AsyncReadExt as _;

/// Starts a node with the settings of node 3 on another machine, after a change that makes it a
/// stranger, and waits until both sides have logged the refusal.
fn assert_refused(reason: &'static str, change: fn(&mut NodeConfig)) {
    simulate(move || {
        let mut cluster = Cluster::start_new(3);
        cluster.wait_for_cluster_id();
        let term = cluster.node(1).status().raft.term;
        let mut config = cluster.configs[2].clone();
        config.listen = unused_address();
        change(&mut config);
        config.peers.insert(config.id, config.listen.to_string());
        let stranger = cluster.add(config);
        cluster.start(stranger);
        wait_until("the refusal", || count_lines_with(&["refused a peer", reason]) > 0);
        wait_until("the stranger's own line", || count_lines_with(&[" refused", reason]) > 1);
        let links = cluster.node(stranger).status().peers;
        assert!(links.iter().all(|link| !link.connected), "{links:?}");
        cluster.kill(stranger);
        assert_eq!(cluster.node(1).status().raft.term, term, "it has changed nothing");
        assert_eq!(cluster.propose(1, 1), Ok(1));
    });
}

#[test]
fn node_of_another_cluster_is_refused() {
    assert_refused("cluster \"another\"", |config| config.cluster = "another".into());
}

#[test]
fn non_member_is_refused() {
    assert_refused("n9 is not one of the other members", |config| config.id = id(9));
}

#[test]
#[ignore = "slow: left to the gate"]
fn node_with_swapped_peer_addresses_is_refused() {
    assert_refused("the address is that of n1, not of n2", |config| {
        let [first, second] = [1, 2].map(|number| config.peers[&id(number)].clone());
        config.peers.extend([(id(1), second), (id(2), first)]);
    });
}

#[test]
fn member_id_with_another_directory_is_refused() {
    assert_refused("n3 is a member, and came back", |_| {});
}

#[test]
fn silent_connection_is_closed() {
    simulate(|| {
        let address = Cluster::start_new(1).configs[0].listen;
        let read = block_on(world().machine("client").spawn(async move {
            let network = raft_env::net::network().expect("it is simulated");
            network.connect(address).await?.read_to_end(&mut Vec::new()).await
        }));
        assert!(read.is_ok(), "closed, not reset: {read:?}");
        assert!(count_lines_with(&["refused a connection", "it says nothing"]) > 0);
    });
}
