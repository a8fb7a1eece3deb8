//! Proposals and reads at any node, while nodes crash and return.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use node_tests::simulated::{Cluster, block_on, number_command, simulate, world};
use raft_grpc::{Consistency, LogIndex, NotApplied, ReadError};

#[test]
fn acknowledged_commands_survive_crash_of_leader_and_of_all() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        let first = cluster.leader();
        assert_eq!(cluster.propose(first, 1), Ok(1));
        cluster.kill(first);
        cluster.wait_for_new_leader(first);
        assert_eq!(cluster.propose(cluster.follower(), 2), Ok(3));
        cluster.start(first);
        assert_eq!(cluster.wait_for_convergence(), (3, 2));
        assert_eq!(cluster.propose(first, 3), Ok(6));

        (1..=3).for_each(|number| cluster.kill(number));
        (1..=3).for_each(|number| cluster.start(number));
        assert_eq!(cluster.wait_for_convergence(), (6, 3));
    });
}

#[test]
fn linearizable_read_on_any_node_sees_acknowledged_write() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        let (leader, follower) = (cluster.leader(), cluster.follower());
        for round in 1..=test_size::quick_or_full(8, 100) {
            let writer = if round % 2 == 0 { leader } else { follower };
            let reader = if round % 4 < 2 { leader } else { follower };
            assert_eq!(cluster.propose(writer, 1), Ok(round));
            let read = cluster.node(reader).read(Consistency::Linearizable);
            assert_eq!(read, Ok(round), "node {reader} after a write through {writer}");
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn thousands_of_concurrent_linearizable_reads_succeed() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        assert_eq!(cluster.propose(1, 5), Ok(5));
        let readers = [1, 2, 3].map(|number| {
            cluster.node(number).spawn(async |node| {
                let read = |_| node.query(Consistency::Linearizable, |counter| counter.sum);
                join_all((0..1000).map(read)).await
            })
        });
        assert!(readers.into_iter().flat_map(block_on).all(|sum| sum == Ok(5)));
    });
}

#[test]
fn read_at_least_waits_for_index() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        let follower = cluster.node(cluster.follower());
        let applied = cluster.leader_node().call(async |node, timeout| {
            node.propose_within(number_command(7), timeout).await.expect("nothing is broken")
        });
        assert_eq!(follower.read(Consistency::AtLeast(applied.position.index)), Ok(7));
        let never = Consistency::AtLeast(LogIndex(u64::MAX));
        let hasty = follower.with_timeout(Duration::from_millis(50));
        assert_eq!(hasty.read(never), Err(ReadError::Timeout));
    });
}

#[test]
fn new_command_id_at_lagging_node_is_fresh() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        let (leader, follower) = (cluster.leader_node(), cluster.follower());
        cluster.wait_for_convergence();
        cluster.isolate(follower);
        let missed = leader.call(async |node, _| node.propose(number_command(1)).await.unwrap());
        world().heal();
        let follower = cluster.node(follower);
        assert!(follower.status().raft.applied < missed.position.index);
        let id = follower.call(async |node, _| node.new_command_id().await.unwrap());
        assert!(id.after() >= missed.position.index, "{id}");
    });
}

#[test]
fn command_size_limit_is_exact_on_follower() {
    const MAX: usize = 1 << 20;
    simulate(|| {
        let cluster = Cluster::start_new(3);
        let follower = cluster.node(cluster.follower());
        let refused = block_on(follower.submit(Bytes::from(vec![0; MAX + 1])));
        let (bytes, max) = (MAX as u64 + 1, MAX as u64);
        assert_eq!(refused, Err(NotApplied::TooLarge { bytes, max }.into()));
        let largest = Bytes::from(vec![0; MAX]);
        let proposals = (0..test_size::share(8)).map(|_| follower.submit(largest.clone()));
        for proposal in Vec::from_iter(proposals) {
            assert_eq!(block_on(proposal).expect("it fits"), "not a number");
        }
        assert_eq!(cluster.wait_for_convergence(), (0, 0));
    });
}
