//! Three nodes in one process: replication, and the loss and return of a node.

use std::time::Duration;

use crate::harness::{Cluster, TEST_TIMEOUT, number_command, wait_for};
use bytes::Bytes;
use raft_grpc::{Consistency, LogIndex, NotApplied, ReadError};

#[test]
fn proposal_at_any_node_is_replicated() {
    let cluster = Cluster::start_new(3);
    let mut sum = 0;
    for addend in 1..=30 {
        let number = 1 + addend as usize % 3;
        sum += addend;
        assert_eq!(cluster.propose(number, addend), Ok(sum), "asked node {number}");
    }
    assert_eq!(cluster.wait_for_convergence(), (sum, 30));
}

#[test]
fn concurrent_proposals_are_applied_exactly_once() {
    let cluster = Cluster::start_new(3);
    let clients = (0..48).map(|client| {
        let handle = cluster.handle(1 + client % 3);
        async move {
            for _ in 0..50 {
                handle.propose(number_command(1)).await.expect("nothing is broken");
            }
        }
    });
    cluster.block_on(async {
        let mut tasks = tokio::task::JoinSet::new();
        for client in clients {
            tasks.spawn(client);
        }
        tasks.join_all().await;
    });
    assert_eq!(cluster.wait_for_convergence(), (48 * 50, 48 * 50));
}

#[test]
fn cluster_survives_leader_crash_and_old_leader_rejoins() {
    let mut cluster = Cluster::start_new(3);
    let first = cluster.leader();
    assert_eq!(cluster.propose(first, 1), Ok(1));
    cluster.kill(first);
    let follower = cluster.running_nodes()[0];
    // No request is in flight, so even the first proposal succeeds: it waits for the election.
    assert_eq!(cluster.propose(follower, 2), Ok(3));
    cluster.start(first);
    assert_eq!(cluster.wait_for_convergence(), (3, 2));
    assert_eq!(cluster.propose(first, 3), Ok(6));
}

#[test]
fn cluster_recovers_from_logs_after_all_nodes_crash() {
    let mut cluster = Cluster::start_new(3);
    for addend in 1..=20 {
        cluster.propose(cluster.leader(), addend).expect("nothing is broken");
    }
    for number in 1..=3 {
        cluster.kill(number);
    }
    for number in 1..=3 {
        cluster.start(number);
    }
    assert_eq!(cluster.propose(2, 0), Ok(210));
    assert_eq!(cluster.wait_for_convergence(), (210, 21));
}

#[test]
fn linearizable_read_on_any_node_sees_acknowledged_write() {
    let cluster = Cluster::start_new(3);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    for round in 1..=100 {
        let writer = if round % 2 == 0 { leader } else { follower };
        let reader = if round % 4 < 2 { leader } else { follower };
        assert_eq!(cluster.propose(writer, 1), Ok(round));
        let handle = cluster.handle(reader);
        cluster.block_on(async {
            let read = handle.read(Consistency::Linearizable).await.expect("it serves reads");
            assert_eq!(read.sum, round, "node {reader} after a write through {writer}");
        });
    }
}

#[test]
fn thousands_of_concurrent_linearizable_reads_succeed() {
    let cluster = Cluster::start_new(3);
    cluster.propose(1, 5).expect("nothing is broken");
    cluster.block_on(async {
        let mut tasks = tokio::task::JoinSet::new();
        for client in 0..3000 {
            let handle = cluster.handle(1 + client % 3);
            tasks.spawn(async move {
                let read = handle.read(Consistency::Linearizable).await;
                read.expect("it serves reads").sum
            });
        }
        assert!(tasks.join_all().await.into_iter().all(|sum| sum == 5));
    });
}

#[test]
fn read_at_least_waits_for_index() {
    let cluster = Cluster::start_new(3);
    let leader = cluster.handle(cluster.leader());
    let follower = cluster.handle(cluster.follower());
    cluster.block_on(async {
        let applied = leader.propose(number_command(7)).await.expect("nothing is broken");
        let index = applied.position.index;
        let read = follower.read(Consistency::AtLeast(index)).await.expect("it catches up");
        assert_eq!((read.sum, read.applied() >= applied.position), (7, true));
        drop(read);
        let far = LogIndex(u64::MAX);
        let short = Duration::from_millis(50);
        let read = follower.read_within(Consistency::AtLeast(far), short).await;
        assert_eq!(read.err(), Some(ReadError::Timeout));
    });
    assert_eq!(leader.read_stale().sum, 7);
}

#[test]
fn command_size_limit_is_exact_on_follower() {
    let cluster = Cluster::start_new(3);
    let follower = cluster.handle(cluster.follower());
    cluster.block_on(async {
        let max = 1 << 20;
        let large = Bytes::from(vec![0; max + 1]);
        let (bytes, max) = (large.len() as u64, max as u64);
        let refused = follower.propose(large).await;
        assert_eq!(refused, Err(NotApplied::TooLarge { bytes, max }.into()));
        let largest = Bytes::from(vec![0; 1 << 20]);
        let mut tasks = tokio::task::JoinSet::new();
        for _ in 0..8 {
            let (follower, largest) = (follower.clone(), largest.clone());
            tasks.spawn(async move { follower.propose(largest).await });
        }
        for applied in tasks.join_all().await {
            assert_eq!(applied.expect("it fits").response, "not a number");
        }
    });
    assert_eq!(cluster.wait_for_convergence(), (0, 0));
}

/// The lock of the system keeps new readers behind a waiting writer; the simulated one does not.
#[test]
fn read_behind_blocked_apply_times_out() {
    let cluster = Cluster::start_new(1);
    assert_eq!(cluster.propose(1, 1), Ok(1));
    let handle = cluster.handle(1);
    let blocks_apply = handle.read_stale();
    let soon = Duration::from_millis(50);
    cluster.block_on(handle.propose_within(number_command(10), soon)).expect_err("it hangs");
    let read = |how, timeout| cluster.block_on(handle.read_within(how, timeout)).map(drop);
    wait_for("the batch", || read(Consistency::Stale, soon).err());
    let all = [Consistency::Stale, Consistency::AtLeast(LogIndex(1)), Consistency::Linearizable];
    assert_eq!(all.map(|how| read(how, soon)), [Err(ReadError::Timeout); 3]);
    drop(blocks_apply);
    assert_eq!(all.map(|how| read(how, TEST_TIMEOUT)), [Ok(()); 3]);
}

/// A program uses a follower from a short-lived runtime, such as that of a thread or a command-line
/// tool.
#[test]
fn forwarding_outlives_runtime_of_first_caller() {
    let cluster = Cluster::start_new(3);
    let handle = cluster.handle(cluster.follower());
    for _ in 0..3 {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let write = handle.propose_within(number_command(1), Duration::from_secs(20));
        runtime.expect("a runtime").block_on(write).expect("nothing is broken");
    }
}
