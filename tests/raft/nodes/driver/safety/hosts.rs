//! Hosts whose ports are open before their groups have read their logs.

use node_tests::simulated::{
    Cluster, Node, RunningHost, count_lines_with, id, simulate, wait_until, world,
};
use raft_grpc::Consistency;

/// Three hosts with the sum 10, whose logs name all directories.
fn three_hosts() -> (Cluster, [RunningHost; 3], [Node; 3]) {
    let cluster = Cluster::new(3);
    let hosts = [1, 2, 3].map(|number| RunningHost::start(&cluster, number));
    let groups = hosts.each_ref().map(|host| host.start_group(0));
    groups[0].increment(10);
    for group in &groups {
        wait_until("all directories to be in the log", || {
            let status = group.status().raft;
            let is_named = |number| status.membership.directory(id(number)).is_some();
            (1..=3).all(is_named) && status.durable >= status.membership_index
        });
    }
    (cluster, hosts, groups)
}

/// Starts the first host, and its group only after another node has reached its port. Returns when
/// the group's log has refused that node.
fn start_host_delaying_group(cluster: &Cluster) -> (RunningHost, Node) {
    let there = format!("n1 at {}", cluster.configs[0].listen);
    let answers =
        || count_lines_with(&["connected to", &there]) + count_lines_with(&["refused: ", &there]);
    let refusals = || count_lines_with(&["refused: ", &there, "another"]);
    let before = (answers(), refusals());
    let host = RunningHost::start(cluster, 1);
    wait_until("a node to reach the port", || answers() > before.0);
    let group = host.start_group(0);
    wait_until("the log to refuse it", || refusals() > before.1);
    (host, group)
}

/// All hosts bootstrap again on empty disks. Then one returns with the only copy of the old log.
#[test]
fn late_starting_group_rejects_entries_of_other_cluster() {
    simulate(|| {
        let (cluster, hosts, groups) = three_hosts();
        let last = groups[0].status().raft.last;
        hosts.into_iter().for_each(RunningHost::kill);
        let old = world().machine("old");
        super::copy_disk(cluster.machine(1), &old);
        let anew = [1, 2, 3].map(|number| {
            cluster.machine(number).wipe();
            RunningHost::start(&cluster, number)
        });
        let groups = anew.each_ref().map(|host| host.start_group(0));
        groups[1].increment(40);
        super::copy_disk(&old, cluster.machine(1));
        let (_survivor, group) = start_host_delaying_group(&cluster);
        let status = group.status().raft;
        assert!(status.last.index.0 < last.index.0 + 20, "the logs are spliced: {status:?}");
        assert_eq!(status.leader, None);
    });
}

/// After a power cut one host has lost its disk, and another one `ADDRESSES`.
#[test]
#[ignore = "slow: left to the gate"]
fn wiped_peer_is_refused_even_without_address_file() {
    simulate(|| {
        let (cluster, [one, two, three], groups) = three_hosts();
        one.kill();
        assert_eq!(groups[1].read(Consistency::Linearizable), Ok(10));
        groups[1].increment(20);
        [two, three].into_iter().for_each(RunningHost::kill);
        cluster.machine(3).wipe();
        assert!(cluster.machine(1).disk().delete("ADDRESSES"));
        let three = RunningHost::start(&cluster, 3);
        let _wiped = three.start_group(0);
        let (_one, group) = start_host_delaying_group(&cluster);
        let two = RunningHost::start(&cluster, 2);
        let _complete = two.start_group(0);
        assert_eq!(group.read(Consistency::Linearizable), Ok(30));
    });
}
