//! The fixed times of links and admin requests, with round trips of up to two seconds.

use std::assert_matches;
use std::time::Duration;

use node_tests::simulated::{Cluster, advance_time, id, simulate, wait_until, world};
use raft_testkit::Link;

const SECOND: Duration = Duration::from_secs(1);

#[test]
#[ignore = "slow: left to the gate"]
fn restarted_node_behind_slow_links_connects_and_is_not_stalled() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        cluster.wait_for_cluster_id();
        let (leader, far) = (cluster.leader(), cluster.follower());
        cluster.kill(far);
        cluster.set_links(Link::delayed(SECOND), |from, to| from == far || to == far);
        cluster.start(far);
        assert_eq!(cluster.propose(leader, 1), Ok(1));
        let (begin, status) = (world().now(), |number| cluster.node(number).status());
        wait_until("the entry to arrive", || {
            assert!(status(leader).peers.iter().all(|link| !link.stalled));
            assert!(world().now() < begin + 20 * SECOND, "it does not connect");
            status(far).raft.commit == status(leader).raft.commit
        });
        assert_eq!(cluster.propose(far, 1), Ok(2));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn admin_request_over_slow_link_gets_leaders_reason_in_time() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        cluster.wait_for_cluster_id();
        let (leader, far) = (cluster.leader_node(), cluster.follower());
        let absent = cluster.add_joining(4);
        leader.add_member(id(absent), &cluster.address(absent)).unwrap();
        cluster.set_links(Link::delayed(SECOND), |from, to| from == far || to == far);
        advance_time(3 * SECOND);
        let refusal = cluster.node(far).with_timeout(15 * SECOND).promote(id(absent));
        assert_matches!(refusal, Err(raft_grpc::OrderError::NotCaughtUp { .. }));
    });
}
