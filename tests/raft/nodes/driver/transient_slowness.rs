//! Slowness that comes and goes costs no election, and leaves no long timeouts behind.

use std::time::Duration;

use node_tests::simulated::{Cluster, advance_time, id, simulate, wait_until, world};
use raft_grpc::{Consistency, Term};
use raft_testkit::{Link, Work};

const SECOND: Duration = Duration::from_secs(1);
const WRITE_INTERVAL: Duration = Duration::from_millis(100);

/// Returns its leader too.
fn settled_cluster() -> (Cluster, usize) {
    let cluster = Cluster::start_new(3);
    cluster.wait_for_cluster_id();
    let leader = cluster.leader();
    (cluster, leader)
}

fn term(cluster: &Cluster) -> Option<Term> {
    cluster.running_nodes().into_iter().map(|it| cluster.node(it).status().raft.term).max()
}

/// Writes and reads for this time, and returns the longest wait for both.
fn use_for(cluster: &Cluster, at: usize, time: Duration) -> Duration {
    let (end, mut longest) = (world().now() + time, Duration::ZERO);
    while world().now() < end {
        let begin = world().now();
        wait_until("a write", || cluster.propose(at, 1).is_ok());
        wait_until("a read", || cluster.node(at).read(Consistency::Linearizable).is_ok());
        longest = longest.max(world().now() - begin);
        advance_time(WRITE_INTERVAL);
    }
    longest
}

#[test]
#[ignore = "slow: left to the gate"]
fn leader_with_single_syncs_under_two_seconds_stays() {
    simulate(|| {
        let (cluster, leader) = settled_cluster();
        let before = term(&cluster);
        for stall in [500, 1990, 1000].map(Duration::from_millis) {
            cluster.machine(leader).slow_down(Work::Sync, stall..=stall);
            assert!(use_for(&cluster, leader, stall) < WRITE_INTERVAL);
            cluster.machine(leader).end_slowness();
            use_for(&cluster, leader, 2 * WRITE_INTERVAL);
            assert_eq!(term(&cluster), before, "after {stall:?}");
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn leader_with_hung_or_steadily_slow_disk_gives_way_without_pause() {
    for sync in [SECOND, 3600 * SECOND] {
        simulate(move || {
            let (cluster, leader) = settled_cluster();
            cluster.machine(leader).slow_down(Work::Sync, sync..=sync);
            assert!(use_for(&cluster, cluster.follower(), 3 * SECOND) < SECOND / 4);
            assert_ne!(cluster.leader(), leader, "with {sync:?}");
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn handover_that_fails_after_end_of_slowness_pauses_writes_briefly() {
    simulate(|| {
        let (mut cluster, leader) = settled_cluster();
        (1..=3).for_each(|it| cluster.machine(it).slow_down(Work::Sync, 4 * SECOND..=4 * SECOND));
        use_for(&cluster, leader, 12 * SECOND);
        (1..=3).for_each(|it| cluster.machine(it).end_slowness());
        assert!(use_for(&cluster, leader, WRITE_INTERVAL) < WRITE_INTERVAL);

        // The voters store their votes slowly enough for the target to fail before it has them.
        let (target, sync) = (cluster.follower(), Duration::from_millis(100));
        (1..=3).for_each(|it| cluster.machine(it).slow_down(Work::Sync, sync..=sync));
        let (node, before) = (cluster.node(leader), term(&cluster));
        let _transfer =
            node.spawn(async move |it| it.transfer_leadership(Some(id(target)), SECOND).await);
        wait_until("the vote", || Some(node.status().raft.term) > before);
        cluster.machine(target).power_off();
        cluster.take_node(target);
        (1..=3).for_each(|it| cluster.machine(it).end_slowness());
        let pause = use_for(&cluster, leader, WRITE_INTERVAL);
        assert!(pause < 2 * SECOND, "{pause:?}");
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn spikes_of_latency_cost_no_term() {
    simulate(|| {
        let (cluster, leader) = settled_cluster();
        let before = term(&cluster);
        for _ in 0..4 {
            cluster.set_links(Link::delayed(SECOND / 4), |_, _| true);
            use_for(&cluster, leader, SECOND);
            world().heal();
            use_for(&cluster, leader, SECOND);
        }
        assert_eq!(term(&cluster), before);
    });
}
