//! Slow disks delay each write, but that is no overload.

use std::time::Duration;

use node_tests::simulated::{Cluster, advance_time, block_on, simulate};
use raft_testkit::Work;

#[test]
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
