//! The removal of a member that was never committed must not exclude the member.

use std::time::Duration;

use crate::harness::{Cluster, id, simulate, until, world};

/// A network partition begins just when an operator removes a node. The leader that gets the
/// request is in the minority; the majority does not know of the request, and elects the node that
/// was to be removed. Then the partition ends.
#[test]
fn a_member_whose_removal_was_never_committed_is_heard_by_all() {
    simulate(|| {
        let mut cluster = Cluster::started(3);
        cluster.propose(1, 1).expect("nothing is broken");
        cluster.until_named();
        let (old, removed) = (cluster.leader(), cluster.follower());
        cluster.isolate(old);
        let order = cluster.node(old).within(Duration::from_millis(100)).remove_member(id(removed));
        assert!(order.is_err(), "nobody else knows of it");
        assert!(!cluster.node(old).status().raft.membership.contains(id(removed)));
        let [old_id, removed_id] = [old, removed].map(id);
        let rest = 6 - old - removed;
        if cluster.successor(old) != removed {
            cluster.node(rest).transfer_leadership(removed_id).expect("two of three run");
        }
        cluster.propose(removed, 1).expect("they are a majority");
        until("the connections to be given up", || {
            let links = cluster.node(removed).status().peers;
            links.iter().any(|link| link.id == old_id && !link.connected)
        });
        world().heal();
        until("the old leader to follow", || {
            cluster.node(old).status().raft.leader == Some(removed_id)
        });
        cluster.kill(rest);
        cluster.propose(removed, 1).expect("two of three run");
    });
}
