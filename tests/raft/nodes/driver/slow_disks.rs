//! Slow disks delay each write, which is no overload. Their nodes report them.

use std::assert_matches;
use std::time::Duration;

use node_tests::simulated::{
    Cluster, advance_time, block_on, count_lines_with, send_few_heartbeats, simulate,
};
use raft_testkit::Work;

#[test]
#[ignore = "slow: left to the gate"]
fn light_load_on_slow_disks_is_not_shed() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        let leader = cluster.leader();
        assert_eq!(cluster.propose(leader, 1), Ok(1));
        let sync = Duration::from_millis(1100);
        for follower in (1..=3).filter(|&it| it != leader) {
            cluster.machine(follower).slow_down(Work::Sync, sync..=sync);
        }
        let node = cluster.node(leader).with_timeout(Duration::from_millis(2500));
        let write = |_| {
            advance_time(Duration::from_millis(50));
            node.submit(vec![0; 100].into())
        };
        let writes = Vec::from_iter((0..120).map(write));
        let errors = Vec::from_iter(writes.into_iter().filter_map(|it| block_on(it).err()));
        assert!(errors.is_empty(), "{} fail, the first with {:?}", errors.len(), errors[0]);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn light_load_on_disks_that_are_slow_after_hanging_is_soon_admitted_again() {
    simulate(|| {
        let cluster = Cluster::new(3).with_config(send_few_heartbeats).start_all();
        let leader = cluster.leader();
        assert_eq!(cluster.propose(leader, 1), Ok(1));
        let node = cluster.node(leader).with_timeout(Duration::from_secs(5));
        let write_for = |seconds: u32, sync_ms| {
            let sync = Duration::from_millis(sync_ms);
            for number in 1..=3 {
                cluster.machine(number).slow_down(Work::Sync, sync..=sync);
            }
            let write = |_| {
                advance_time(Duration::from_millis(100));
                node.submit(vec![0; 100].into())
            };
            Vec::from_iter((0..10 * seconds).map(write))
        };
        let _troubled = (write_for(7, 7500), write_for(12, 1600));
        let errors = write_for(5, 1600).into_iter().filter_map(|it| block_on(it).err());
        assert_eq!(Vec::from_iter(errors), []);
    });
}

#[test]
fn slow_syncs_are_published_while_recent_and_logged_once() {
    simulate(|| {
        let cluster = Cluster::start_new(1);
        let recent_after_write = || {
            cluster.propose(1, 1).expect("the disk works");
            advance_time(Duration::from_millis(100));
            cluster.node(1).status().log.recent_sync
        };
        recent_after_write();
        let sync = Duration::from_millis(1100);
        cluster.machine(1).slow_down(Work::Sync, sync..=sync);
        assert!(recent_after_write() < sync, "one sync makes no slow disk");
        assert!(recent_after_write() >= sync);
        assert_eq!(count_lines_with(&["disk is slow"]), 1);
        advance_time(Duration::from_secs(61));
        assert_eq!(cluster.node(1).status().log.recent_sync, Duration::ZERO);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn hanging_sync_of_follower_is_published_and_logged_while_it_runs() {
    simulate(|| {
        let cluster = Cluster::new(3).with_config(send_few_heartbeats).start_all();
        let (leader, follower) = (cluster.leader(), cluster.follower());
        let sync = Duration::from_secs(12);
        cluster.machine(follower).slow_down(Work::Sync, sync..=sync);
        assert_eq!(cluster.propose(leader, 1), Ok(1));
        advance_time(Duration::from_secs(10));
        let pending = |number| cluster.node(number).status().log.pending_sync.as_secs();
        assert_matches!([leader, follower].map(pending), [0, 9..=10]);
        assert_eq!(count_lines_with(&["its disk hangs"]), 1);
        cluster.machine(follower).slow_down(Work::Sync, Duration::ZERO..=Duration::ZERO);
        advance_time(2 * sync);
        assert_eq!(pending(follower), 0);
    });
}
