//! Hosts whose ports are open before their groups have read their logs.

use raft_grpc::{Consistency, GroupId, Host, NodeConfig, RaftHandle};
use tokio::runtime::Runtime;

use crate::harness::{Cluster, Counter, PATIENCE, id, logs, number_command, wait_for};

/// A host on its own runtime.
struct Hosted {
    host: Host,
    runtime: Runtime,
}

impl Hosted {
    fn start(config: &NodeConfig) -> Self {
        let mut threads = tokio::runtime::Builder::new_multi_thread();
        let runtime = threads.worker_threads(2).enable_all().build().expect("a runtime");
        let host = runtime.block_on(Host::start(config.clone())).expect("the host starts");
        Self { host, runtime }
    }

    fn run(&self) -> RaftHandle<Counter> {
        let started = self.runtime.block_on(self.host.start_group(GroupId(0), Counter::default()));
        started.expect("the group starts").0
    }

    fn kill(self) {
        self.runtime.shutdown_timeout(PATIENCE);
    }
}

fn count(cluster: &Cluster, group: &RaftHandle<Counter>, times: u64) {
    for _ in 0..times {
        cluster.block_on(group.propose(number_command(1))).expect("a majority runs");
    }
}

fn sum(cluster: &Cluster, group: &RaftHandle<Counter>) -> u64 {
    let read = group.query(Consistency::Linearizable, |counter| counter.sum);
    cluster.block_on(read).expect("a majority runs")
}

/// Three hosts with the sum 10, whose logs name all directories.
fn three_hosts() -> (Cluster, [Hosted; 3], [RaftHandle<Counter>; 3]) {
    let cluster = Cluster::new(3);
    let hosts = [0, 1, 2].map(|n| Hosted::start(&cluster.configs[n]));
    let groups = hosts.each_ref().map(Hosted::run);
    count(&cluster, &groups[0], 10);
    for group in &groups {
        wait_for("all directories to be in the log", || {
            let status = group.status().raft;
            let is_named = |number| status.membership.directory(id(number)).is_some();
            ((1..=3).all(is_named) && status.durable >= status.membership_index).then_some(())
        });
    }
    (cluster, hosts, groups)
}

/// Starts the first host, and its group only after another node has reached its port. Returns when
/// the group's log has refused that node.
fn start_late(cluster: &Cluster) -> (Hosted, RaftHandle<Counter>) {
    let there = format!("n1 at {}", cluster.configs[0].listen);
    let answers =
        || logs::lines_with(&["connected to", &there]) + logs::lines_with(&["refused: ", &there]);
    let refusals = || logs::lines_with(&["refused: ", &there, "another"]);
    let before = (answers(), refusals());
    let host = Hosted::start(&cluster.configs[0]);
    wait_for("a node to reach the port", || (answers() > before.0).then_some(()));
    let group = host.run();
    wait_for("the log to refuse it", || (refusals() > before.1).then_some(()));
    (host, group)
}

/// Two hosts lose their disks and bootstrap again. The third has the only copy of the old log.
#[test]
fn host_with_late_group_takes_nothing_from_another_cluster() {
    let (cluster, hosts, groups) = three_hosts();
    let last = groups[0].status().raft.last;
    hosts.into_iter().for_each(Hosted::kill);
    drop(groups);
    let anew = [1, 2].map(|n| {
        std::fs::remove_dir_all(&cluster.configs[n].data_dir).expect("it is there");
        Hosted::start(&cluster.configs[n])
    });
    let groups = anew.each_ref().map(Hosted::run);
    count(&cluster, &groups[0], 40);
    let (_survivor, group) = start_late(&cluster);
    let status = group.status().raft;
    assert!(status.last.index.0 < last.index.0 + 20, "the logs are spliced: {status:?}");
    assert_eq!(status.leader, None);
}

/// After a power cut one host has lost its disk, and another one `ADDRESSES`, which is not synced.
#[test]
fn host_with_late_group_refuses_a_wiped_node_by_its_log_alone() {
    let (cluster, [one, two, three], groups) = three_hosts();
    one.kill();
    assert_eq!(sum(&cluster, &groups[1]), 10);
    count(&cluster, &groups[1], 20);
    [two, three].into_iter().for_each(Hosted::kill);
    drop(groups);
    std::fs::remove_dir_all(&cluster.configs[2].data_dir).expect("it is there");
    std::fs::remove_file(cluster.configs[0].data_dir.join("ADDRESSES")).expect("it is there");
    let three = Hosted::start(&cluster.configs[2]);
    let _wiped = three.run();
    let (_one, group) = start_late(&cluster);
    let two = Hosted::start(&cluster.configs[1]);
    let _complete = two.run();
    assert_eq!(sum(&cluster, &group), 30);
}
