//! Snapshots keep the log short.

use std::path::Path;

use crate::harness::{Cluster, number_command, wait_for};
use raft_grpc::{Consistency, LogIndex};

/// A cluster whose nodes take snapshots often and keep few of the entries that these contain.
fn compacting_cluster(size: usize) -> Cluster {
    let mut cluster = Cluster::new(size);
    for config in &mut cluster.configs {
        config.segment_bytes = 64 << 10;
        config.snapshot_after_bytes = 32 << 10;
        config.trailing_bytes_max = 8 << 10;
    }
    for number in 1..=size {
        cluster.start(number);
    }
    cluster
}

/// Adds 1 `times` times, with a hundred clients.
fn increment(cluster: &Cluster, at: usize, times: u64) {
    cluster.block_on(async {
        let mut tasks = tokio::task::JoinSet::new();
        for client in 0..100 {
            let handle = cluster.handle(at);
            tasks.spawn(async move {
                for _ in (client..times).step_by(100) {
                    // On a busy machine the leader may change.
                    while let Err(why) = handle.propose(number_command(1)).await {
                        assert_eq!(why, raft_grpc::NotApplied::Superseded.into());
                    }
                }
            });
        }
        tasks.join_all().await;
    });
}

fn log_base(cluster: &Cluster, number: usize) -> LogIndex {
    cluster.handle(number).status().raft.base.index
}

fn segment_count(dir: &Path) -> usize {
    let files = std::fs::read_dir(dir).expect("a data directory");
    let names = files.map(|file| file.expect("a file").file_name());
    names.filter(|name| name.to_string_lossy().starts_with("segment-")).count()
}

/// Checks that all nodes have the same state, which reflects `commands` commands.
fn assert_states_equal(cluster: &Cluster, commands: u64) {
    let mut digests = Vec::new();
    for number in cluster.running_nodes() {
        let handle = cluster.handle(number);
        let state = cluster.block_on(async {
            let state = handle.read(Consistency::Linearizable).await.expect("it can be read");
            (state.commands, state.sum, state.digest)
        });
        assert_eq!((state.0, state.1), (commands, commands), "node {number}");
        digests.push(state.2);
    }
    assert!(digests.windows(2).all(|two| two[0] == two[1]), "{digests:?}");
}

#[test]
fn log_is_compacted_and_restart_begins_at_snapshot() {
    let mut cluster = compacting_cluster(3);
    increment(&cluster, 1, 5_000);
    wait_for("all to let go of most of the log", || {
        (1..=3).all(|number| log_base(&cluster, number) > LogIndex(3_000)).then_some(())
    });
    for number in 1..=3 {
        let dir = cluster.dir.path().join(format!("n{number}"));
        // A segment is deleted once two later snapshots exist.
        wait_for("segments to be dropped", || (segment_count(&dir) <= 6).then_some(()));
    }
    assert_states_equal(&cluster, 5_000);
    for number in 1..=3 {
        cluster.kill(number);
    }
    for number in 1..=3 {
        cluster.start(number);
        let machine = cluster.handle(number).read_stale().applied();
        assert!(machine.index > LogIndex(3_000), "it starts with the snapshot: {machine}");
    }
    increment(&cluster, 2, 10);
    assert_states_equal(&cluster, 5_010);
}
