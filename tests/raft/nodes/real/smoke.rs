//! What the simulation cannot show of requests: threads that really run at once, the locks of the
//! system, and runtimes that end.

use std::time::Duration;

use node_tests::real::{Cluster, TEST_TIMEOUT, number_command, wait_for};
use raft_grpc::{Consistency, LogIndex, ReadError};

#[test]
#[ignore = "slow: left to the gate"]
fn concurrent_proposals_apply_once_and_survive_crash_of_all() {
    let mut cluster = Cluster::start_new(3);
    let rounds = test_size::quick_or_full(10, 50);
    let clients = (0..48).map(|client| {
        let handle = cluster.handle(1 + client % 3);
        async move {
            for _ in 0..rounds {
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
    (1..=3).for_each(|number| cluster.kill(number));
    (1..=3).for_each(|number| cluster.start(number));
    assert_eq!(cluster.wait_for_convergence(), (48 * rounds, 48 * rounds));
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
#[ignore = "slow: left to the gate"]
fn forwarding_outlives_runtime_of_first_caller() {
    let cluster = Cluster::start_new(3);
    let handle = cluster.handle(cluster.follower());
    for _ in 0..3 {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let write = handle.propose_within(number_command(1), Duration::from_secs(20));
        runtime.expect("a runtime").block_on(write).expect("nothing is broken");
    }
}
