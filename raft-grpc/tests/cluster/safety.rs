//! Safety under operations and network faults: replaced members, edited lists, changed addresses,
//! slow links.

mod founding;
mod hosts;
mod links;
mod replacement;
mod restarts;
mod rollback;
mod wire;

use raft_grpc::{Consistency, NodeConfig, OrderError, RaftHandle};

use crate::harness::{Cluster, Counter, PATIENCE, address, id, logs, wait_for};
use crate::snapshots::count;

/// Sends an operator request to the leader, and repeats it if the leader changes.
fn order<T>(
    cluster: &Cluster,
    give: impl AsyncFn(RaftHandle<Counter>) -> Result<T, OrderError>,
) -> T {
    loop {
        match cluster.block_on(give(cluster.handle(cluster.leader()))) {
            Err(OrderError::NotLeader { .. } | OrderError::Superseded | OrderError::Unknown) => {}
            end => return end.unwrap_or_else(|why| panic!("{why}")),
        }
    }
}

/// Transfers leadership to a node. One that is still connecting to the others may lose an election.
fn make_leader(cluster: &Cluster, number: usize) {
    wait_for("a node to take over", || {
        let leader = cluster.handle(cluster.leader());
        let end = cluster.block_on(leader.transfer_leadership(Some(id(number)), PATIENCE));
        assert_ne!(end, Err(OrderError::Timeout));
        (end == Ok(id(number))).then_some(())
    });
}

/// Removes a node, and adds one with the same id and an empty directory.
fn replace(cluster: &mut Cluster, number: usize) {
    if cluster.running().contains(&number) {
        cluster.kill(number);
    }
    order(cluster, async |leader| leader.remove_member(id(number), PATIENCE).await);
    std::fs::remove_dir_all(&cluster.configs[number - 1].data_dir).expect("it is there");
    cluster.configs[number - 1].join = true;
    cluster.start(number);
    add(cluster, number, number);
}

/// Waits until a node knows the highest commit index of all running nodes.
fn catches_up(cluster: &Cluster, number: usize) {
    wait_for("a node to catch up", || {
        let commit = |number| cluster.handle(number).status().raft.commit;
        let most = cluster.running().into_iter().map(commit).max();
        (Some(commit(number)) == most).then_some(())
    });
}

/// The sum that a linearizable read returns.
fn sum(cluster: &Cluster, at: usize) -> u64 {
    let handle = cluster.handle(at);
    cluster.block_on(async {
        let read = handle.read_within(Consistency::Linearizable, PATIENCE).await;
        read.expect("a majority runs").sum
    })
}

/// Starts a new machine as node `number`, and makes it a voter. Returns its place in the cluster.
fn join(cluster: &mut Cluster, number: usize) -> usize {
    let (place, listen) = (cluster.configs.len() + 1, address());
    let mut config = cluster.configs[0].clone();
    config.peers.remove(&id(number));
    (config.id, config.listen, config.join) = (id(number), listen, true);
    config.advertise = None;
    config.data_dir = cluster.dir.path().join(format!("n{place}"));
    cluster.add(config);
    cluster.start(place);
    add(cluster, number, place);
    place
}

/// Whether the first node has logged that the second refuses it.
fn was_refused(caller: &NodeConfig, by: &NodeConfig) -> bool {
    let link = format!("no connection to {} at {}: refused: ", by.id, by.listen);
    logs::lines_with(&[&link, &format!("node={}", caller.id)]) > 0
}

/// Makes the running node at this place a voter with this number.
fn add(cluster: &Cluster, number: usize, place: usize) {
    let there = cluster.configs[place - 1].listen.to_string();
    order(cluster, async |leader| leader.add_member(id(number), &there, PATIENCE).await);
    order(cluster, async |leader| leader.promote(id(number), PATIENCE).await);
}

/// A cluster with the sum 10 that has grown from one node to three.
fn grown() -> Cluster {
    let mut cluster = Cluster::started(1);
    count(&cluster, 1, 10);
    join(&mut cluster, 2);
    join(&mut cluster, 3);
    cluster.agreed_state();
    cluster
}
