//! Links that are slower than the load.

use std::time::Duration;

use node_tests::simulated::{
    Cluster, Counter, TEST_TIMEOUT, block_on, simulate, wait_until, world,
};
use raft_grpc::LogIndex;
use raft_testkit::Link;

/// Writes commands of `command` bytes over slow links for a while, from all nodes. Returns the
/// number of applied commands and the number of elections.
fn run_load(bytes_per_second: u32, clients: usize, command: usize, time: Duration) -> (usize, u64) {
    let cluster = Cluster::start_new(3);
    let term = cluster.leader_node().status().raft.term.0;
    cluster.set_links(Link::throttled(bytes_per_second), |_, _| true);
    let write = async move |node: raft_grpc::RaftHandle<Counter>| {
        let (end, mut applied) = (raft_env::now() + time, 0);
        while raft_env::now() < end {
            applied += usize::from(
                node.propose_within(vec![1; command].into(), TEST_TIMEOUT / 2).await.is_ok(),
            );
        }
        applied
    };
    let clients: Vec<_> = (0..clients).map(|it| cluster.node(1 + it % 3).spawn(write)).collect();
    let applied = clients.into_iter().map(block_on).sum();
    (applied, cluster.leader_node().status().raft.term.0 - term)
}

#[test]
#[ignore = "slow: left to the gate"]
fn saturated_links_cause_no_election() {
    simulate(|| {
        let (applied, elections) = run_load(2_500_000, 48, 50_000, Duration::from_secs(3));
        assert_eq!(elections, 0, "{applied} applied");
        assert!(applied > 50, "{applied}");
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn large_command_on_slow_link_causes_no_election() {
    simulate(|| {
        let (applied, elections) = run_load(600_000, 2, 1_000_000, Duration::from_secs(4));
        assert_eq!(elections, 0, "{applied} applied");
        assert!(applied > 0);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn snapshot_transfer_uses_full_link_bandwidth() {
    simulate(|| {
        const BYTES: u32 = 3 << 20;
        const BYTES_PER_SECOND: u32 = 1 << 20;
        let mut cluster = Cluster::with_frequent_snapshots(3);
        cluster.padding = BYTES as usize;
        let mut cluster = cluster.start_all();
        cluster.set_links(Link::throttled(BYTES_PER_SECOND), |_, _| true);
        let (leader, away) = (cluster.leader(), cluster.follower());
        cluster.kill(away);
        cluster.node(leader).increment(500);
        wait_until("the leader to let go of what is missed", || {
            cluster.log_base(leader) > LogIndex(100)
        });
        cluster.start(away);
        wait_until("the leader to reach it", || cluster.node(away).status().raft.leader.is_some());
        let begin = world().now();
        wait_until("the snapshot", || cluster.log_base(away) > LogIndex(0));
        let (took, least) =
            (world().now() - begin, Duration::from_secs(BYTES.into()) / BYTES_PER_SECOND);
        assert!(took < least * 5 / 4, "{took:?}");
    });
}
