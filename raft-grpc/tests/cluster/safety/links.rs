//! Links that are slower than the load.

use std::time::{Duration, Instant};

use bytes::Bytes;

use super::wire::Wires;
use crate::harness::{Cluster, number_command, wait_for};

/// Writes commands of `command` bytes over slow links for a while, from all nodes. Returns the
/// number of applied commands and the number of elections.
fn load(bytes_per_second: u64, clients: usize, command: usize, time: Duration) -> (usize, u64) {
    let mut cluster = Cluster::new(3);
    Wires::between(&mut cluster, bytes_per_second);
    (1..=3).for_each(|number| cluster.start(number));
    let term = cluster.handle(cluster.leader()).status().raft.term.0;
    let applied = cluster.block_on(async {
        let until = Instant::now() + time;
        let mut tasks = tokio::task::JoinSet::new();
        for client in 0..clients {
            let handle = cluster.handle(1 + client % 3);
            tasks.spawn(async move {
                let mut applied = 0;
                while Instant::now() < until {
                    let outcome = handle.propose(Bytes::from(vec![1; command])).await;
                    applied += usize::from(outcome.is_ok());
                }
                applied
            });
        }
        tasks.join_all().await.into_iter().sum()
    });
    (applied, cluster.handle(cluster.leader()).status().raft.term.0 - term)
}

#[test]
fn links_that_carry_less_than_is_written_are_no_reason_to_elect() {
    let (applied, elections) = load(2_500_000, 48, 50_000, Duration::from_secs(5));
    assert_eq!(elections, 0, "{applied} applied");
    assert!(applied > 50, "{applied}");
}

#[test]
fn a_command_that_a_link_carries_in_seconds_is_no_reason_to_elect() {
    let (applied, elections) = load(600_000, 2, 1_000_000, Duration::from_secs(4));
    assert_eq!(elections, 0, "{applied} applied");
    assert!(applied > 0);
}

#[test]
fn a_snapshot_takes_as_long_as_its_bytes() {
    const BYTES: u64 = 3 << 20;
    const BYTES_PER_SECOND: u64 = 1 << 20;
    let mut cluster = Cluster::new(3);
    cluster.padding = BYTES as usize;
    for config in &mut cluster.configs {
        config.segment_bytes = 64 << 10;
        config.snapshot_after_bytes = 64 << 10;
        config.trailing_bytes_max = 1 << 10;
    }
    let wires = Wires::between(&mut cluster, BYTES_PER_SECOND);
    (1..=3).for_each(|number| cluster.start(number));
    let (leader, away) = (cluster.leader(), cluster.follower());
    cluster.kill(away);
    let handle = cluster.handle(leader);
    cluster.block_on(async {
        let mut tasks = tokio::task::JoinSet::new();
        for _ in 0..100 {
            let handle = handle.clone();
            tasks.spawn(async move {
                for _ in 0..20 {
                    handle.propose(number_command(1)).await.expect("nothing is broken");
                }
            });
        }
        tasks.join_all().await;
    });
    wait_for("the leader to let go of what is missed", || {
        (handle.status().raft.base.index.0 > 100).then_some(())
    });
    let (begin, before) = (Instant::now(), wires.carried());
    cluster.start(away);
    wait_for("the snapshot", || {
        (cluster.handle(away).status().raft.base.index.0 > 0).then_some(())
    });
    let (took, carried) = (begin.elapsed(), wires.carried() - before);
    assert!(carried < BYTES * 5 / 4, "{carried} bytes for {BYTES}");
    assert!(took < Duration::from_secs(2 * BYTES / BYTES_PER_SECOND), "{took:?}");
}
