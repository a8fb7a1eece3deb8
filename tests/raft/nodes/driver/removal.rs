//! The removal of a member that was never committed must not exclude the member.

use std::time::Duration;

use node_tests::simulated::{Cluster, id, simulate, wait_until, world};

/// A network partition begins just when an operator removes a node. The leader that gets the
/// request is in the minority; the majority does not know of the request, and elects the node that
/// was to be removed. Then the partition ends.
#[test]
#[ignore = "slow: left to the gate"]
fn uncommitted_removal_does_not_stop_member_from_leading() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        cluster.propose(1, 1).expect("nothing is broken");
        cluster.wait_for_cluster_id();
        let (old, removed) = (cluster.leader(), cluster.follower());
        cluster.isolate(old);
        let order =
            cluster.node(old).with_timeout(Duration::from_millis(100)).remove_member(id(removed));
        assert!(order.is_err(), "nobody else knows of it");
        assert!(!cluster.node(old).status().raft.membership.contains(id(removed)));
        let [old_id, removed_id] = [old, removed].map(id);
        let rest = 6 - old - removed;
        if cluster.wait_for_new_leader(old) != removed {
            cluster.node(rest).transfer_leadership(removed_id).expect("two of three run");
        }
        cluster.propose(removed, 1).expect("they are a majority");
        wait_until("the connections to be given up", || {
            let links = cluster.node(removed).status().peers;
            links.iter().any(|link| link.id == old_id && !link.connected)
        });
        world().heal();
        wait_until("the old leader to follow", || {
            cluster.node(old).status().raft.leader == Some(removed_id)
        });
        cluster.kill(rest);
        cluster.propose(removed, 1).expect("two of three run");
    });
}
