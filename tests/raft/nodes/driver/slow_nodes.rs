//! Nodes that are slow, but not down: they give way to better ones, and say why.

use std::time::Duration;

use node_tests::simulated::{
    Cluster, advance_time, block_on, count_lines_with, simulate, wait_until, world,
};
use raft_grpc::Unfit;
use raft_testkit::Work;

const SECOND: Duration = Duration::from_secs(1);

/// Returns its leader and a follower too.
fn settled_cluster() -> (Cluster, usize, usize) {
    let cluster = Cluster::start_new(3);
    cluster.wait_for_cluster_id();
    let (leader, follower) = (cluster.leader(), cluster.follower());
    (cluster, leader, follower)
}

/// Five commands a second that are not quick. It does not wait for their answers.
fn write_for(cluster: &Cluster, at: usize, seconds: u32) {
    for _ in 0..5 * seconds {
        drop(cluster.node(at).submit(vec![0; 2000].into()));
        advance_time(SECOND / 5);
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn leader_with_slow_state_machine_hands_over_and_says_why() {
    simulate(|| {
        let (cluster, slow, follower) = settled_cluster();
        cluster.machine(slow).slow_down(Work::Apply, SECOND..=SECOND);
        write_for(&cluster, follower, 5);
        assert_ne!(cluster.leader(), slow);
        assert_eq!(cluster.node(slow).status().unfit, Some(Unfit::StateMachine));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn overtaken_follower_is_ineligible_and_lets_other_lead() {
    for (work, reason) in [(Work::Apply, Unfit::StateMachine), (Work::Sync, Unfit::SlowDisk)] {
        simulate(move || {
            let (mut cluster, leader, slow) = settled_cluster();
            cluster.machine(slow).slow_down(work, SECOND..=SECOND);
            write_for(&cluster, leader, 4);
            assert_eq!(cluster.node(slow).status().unfit, Some(reason));
            cluster.kill(leader);
            assert_ne!(cluster.wait_for_new_leader(leader), slow);
            cluster.machine(slow).end_slowness();
            wait_until("its eligibility", || cluster.node(slow).status().unfit.is_none());
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn election_on_very_slow_disks_is_logged_and_ends() {
    simulate(|| {
        let (mut cluster, leader, _) = settled_cluster();
        for number in 1..=3 {
            cluster.machine(number).slow_down(Work::Sync, 3 * SECOND..=3 * SECOND);
        }
        cluster.kill(leader);
        let killed = world().now();
        let next = cluster.wait_for_new_leader(leader);
        assert!(world().now() - killed < 20 * SECOND);
        block_on(cluster.node(next).submit(vec![0; 2000].into())).expect("it is only slow");
        assert!(count_lines_with(&["still finds no leader", "Check the disks"]) > 0);
    });
}
