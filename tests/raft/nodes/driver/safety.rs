//! Safety under operations and network faults: replaced members, edited lists, changed addresses,
//! slow links.

mod bootstrap;
mod hosts;
mod links;
mod only_initial_member;
mod replacement;
mod restarts;
mod rollback;
mod stored_commit;

use node_tests::simulated::{Cluster, count_lines_with, id, machine_name, wait_until};
use raft_grpc::{Consistency, NodeConfig, OrderError};
use raft_testkit::Machine;

/// Transfers leadership to a node. One that is still connecting to the others may lose an election.
fn make_leader(cluster: &Cluster, number: usize) {
    wait_until("a node to take over", || {
        let end = cluster.leader_node().transfer_leadership(id(number));
        assert_ne!(end, Err(OrderError::Timeout));
        end == Ok(id(number))
    });
}

/// Removes a node, and adds one with the same id and an empty directory.
fn replace_node(cluster: &mut Cluster, number: usize) {
    if cluster.running_nodes().contains(&number) {
        cluster.kill(number);
    }
    cluster.leader_node().remove_member(id(number)).expect("a majority runs");
    cluster.machine(number).wipe();
    cluster.configs[number - 1].join = true;
    cluster.start(number);
    add_voter(cluster, number, number);
}

/// Waits until a node knows the highest commit index of all running nodes.
fn wait_for_catch_up(cluster: &Cluster, number: usize) {
    wait_until("a node to catch up", || {
        let commit = |number| cluster.node(number).status().raft.commit;
        let most = cluster.running_nodes().into_iter().map(commit).max();
        Some(commit(number)) == most
    });
}

/// The sum that a linearizable read returns.
fn read_sum(cluster: &Cluster, at: usize) -> u64 {
    cluster.node(at).read(Consistency::Linearizable).expect("a majority runs")
}

/// Starts a new machine as node `number`, and makes it a voter. Returns its place in the cluster.
fn join_new_voter(cluster: &mut Cluster, number: usize) -> usize {
    let place = cluster.add_joining(number);
    if cluster.configs[0].bootstraps_alone() {
        restart_with_peer(cluster, place);
    }
    cluster.start(place);
    add_voter(cluster, number, place);
    place
}

/// Restarts node 1, once it has begun its cluster, with the node at this place in its `peers`.
fn restart_with_peer(cluster: &mut Cluster, place: usize) {
    read_sum(cluster, 1);
    cluster.kill(1);
    let id = cluster.configs[place - 1].id;
    let address = cluster.address(place);
    cluster.configs[0].peers.insert(id, address);
    cluster.start(1);
}

/// Whether the first node has logged that the second refuses it.
fn was_refused(caller: &NodeConfig, by: &NodeConfig) -> bool {
    let link = format!("no connection to {} at {}: refused: ", by.id, by.listen);
    count_lines_with(&[&link, &machine_name(caller)]) > 0
}

/// Makes the running node at this place a voter with this number.
fn add_voter(cluster: &Cluster, number: usize, place: usize) {
    let there = cluster.address(place);
    cluster.leader_node().add_member(id(number), &there).expect("a majority runs");
    cluster.leader_node().promote(id(number)).expect("a majority runs");
}

/// Replaces the files of one machine with those of another.
fn copy_disk(from: &Machine, to: &Machine) {
    to.wipe();
    for name in from.disk().names() {
        to.disk().put(&name, from.disk().read(&name).expect("it is listed"));
    }
}

/// A cluster with the sum 10 that has grown from one node to three. The next start of node 1 has
/// its first settings again, as after an operator's mistake.
fn cluster_grown_from_one_node() -> Cluster {
    let mut cluster = Cluster::start_new(1);
    cluster.node(1).increment(10);
    join_new_voter(&mut cluster, 2);
    join_new_voter(&mut cluster, 3);
    cluster.wait_for_convergence();
    cluster.configs[0].peers.retain(|&peer, _| peer == id(1));
    cluster
}
