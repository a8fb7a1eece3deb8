//! How long a shutdown waits.

use std::time::Duration;

use node_tests::simulated::{Cluster, block_on, number_command, simulate, wait_until, world};
use raft_grpc::{NotApplied, Unknown};

#[test]
fn idle_shutdown_is_immediate() {
    simulate(|| {
        let node = Cluster::start_new(1).node(1);
        assert_eq!(node.propose(1), Ok(1));
        let begin = world().now();
        node.shutdown();
        assert!(world().now() - begin < Duration::from_secs(1), "nothing is in flight");
        assert_eq!(node.propose(1), Err(NotApplied::ShuttingDown.into()));
        assert!(node.wait_for_exit().is_ok());
    });
}

#[test]
fn proposal_outlasting_shutdown_grace_has_unknown_outcome() {
    simulate(|| {
        let cluster =
            Cluster::new(1).with_config(|it| it.shutdown_grace = Duration::from_millis(100));
        let node = cluster.start_all().node(1);
        node.propose(2).expect("nothing is broken");
        let blocks_apply = node.block_apply();
        let waiting = node.with_timeout(Duration::from_millis(500)).submit(number_command(2));
        wait_until("the commit", || node.status().raft.commit.0 == 3);
        let stopping = node.spawn(async |node| node.shutdown().await);
        // The blocked state machine has the entry, so only the caller's timeout ends the wait.
        assert_eq!(block_on(waiting), Err(Unknown::Timeout.into()));
        drop(blocks_apply);
        block_on(stopping);
    });
}
