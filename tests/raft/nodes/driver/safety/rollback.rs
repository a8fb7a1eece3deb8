//! A follower returns with fewer entries than it has acknowledged, and its disk shows no damage.

use node_tests::simulated::{Cluster, count_lines_with, id, simulate, wait_until, world};

use super::copy_disk;

#[test]
fn rolled_back_follower_is_reported_and_catches_up() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        let (leader, follower) = (cluster.leader(), cluster.follower());
        cluster.propose(leader, 1).expect("nothing is broken");
        cluster.wait_for_convergence();
        cluster.kill(follower);
        let old = world().machine("old");
        copy_disk(cluster.machine(follower), &old);
        cluster.start(follower);
        for _ in 0..20 {
            cluster.propose(leader, 1).expect("nothing is broken");
        }
        cluster.wait_for_convergence();
        wait_until("the follower's acknowledgement", || {
            let peers = cluster.node(leader).status().raft.peers;
            peers.iter().all(|peer| peer.match_index.0 > 20)
        });
        cluster.kill(follower);
        copy_disk(&old, cluster.machine(follower));
        cluster.start(follower);
        wait_until("the follower to be filled up", || {
            let last = |number| cluster.node(number).status().raft.last;
            last(follower) == last(leader)
        });
        assert_eq!(cluster.leader(), leader);
        assert_eq!(cluster.wait_for_convergence().0, 21);
        let peer = format!("{} lacks entries up to", id(follower));
        wait_until("a line in the log", || count_lines_with(&["ERROR", &peer]) == 1);
    });
}
