//! Counts the allocations of raft-core.
//!
//! The allocator of this test is `allocation-counter` because it counts per thread, so other tests
//! and the test harness do not affect the counts.

use allocation_counter::measure;
use bytes::Bytes;
use raft_core::{Membership, NodeId, SMALL_CLUSTER};
use raft_tests::commit_loop::CommitLoop;

/// The allocations of one round on all three nodes together, from the proposal to the application,
/// for any number of entries. The leader allocates the run of entries; its log, its messages, all
/// disks and all state machines share it.
const ALLOCATIONS_PER_ROUND: u64 = 1;

#[test]
fn allocations_per_round_are_independent_of_batch_size() {
    for batch in [1, 16, 64, 256] {
        let usual = median_allocations(batch);
        assert_eq!(usual, ALLOCATIONS_PER_ROUND, "in a round of {batch} entries");
    }
}

#[test]
fn log_growth_is_only_extra_allocation() {
    let rounds = 1_000;
    let mut cluster = warmed_up_cluster(64);
    let count: u64 = (0..rounds).map(|_| count_round_allocations(&mut cluster, 64)).sum();
    let growth = count - rounds * ALLOCATIONS_PER_ROUND;
    // Three logs, the byte sums of each, and three disks double their capacity a few times each.
    assert!(growth < 50, "{growth} allocations for the growth of the logs");
    assert!(count < rounds * 64 / 8, "{count} allocations for {} entries", rounds * 64);
}

/// The allocations of most rounds. The median ignores the few in which a log doubles its capacity.
fn median_allocations(batch: usize) -> u64 {
    let mut cluster = warmed_up_cluster(batch);
    let mut counts: Vec<u64> =
        (0..101).map(|_| count_round_allocations(&mut cluster, batch)).collect();
    counts.sort_unstable();
    assert_eq!(cluster.applied().count, (WARM_UP + 101) * batch as u64);
    counts[counts.len() / 2]
}

/// After this many rounds all buffers have the capacity that they need.
const WARM_UP: u64 = 16;

fn warmed_up_cluster(batch: usize) -> CommitLoop {
    let mut cluster = CommitLoop::new();
    for _ in 0..WARM_UP {
        cluster.commit(commands(batch));
    }
    cluster
}

/// The allocations of one round, without the client's list of commands.
fn count_round_allocations(cluster: &mut CommitLoop, batch: usize) -> u64 {
    let commands = commands(batch);
    measure(|| cluster.commit(commands)).count_total
}

/// Commands that share their bytes.
fn commands(count: usize) -> Vec<Bytes> {
    let command = Bytes::from(vec![0x5a; 16]);
    // Cloned, because the first clone of `Bytes` allocates its reference count.
    (0..count).map(|_| command.clone()).collect()
}

#[test]
fn quorum_value_of_small_cluster_allocates_nothing() {
    let voters = Membership::new((1..).filter_map(NodeId::new).take(SMALL_CLUSTER)).unwrap();
    let counted = measure(|| assert_eq!(voters.quorum_value(|_| 1), 1));
    assert_eq!(counted.count_total, 0);
}
