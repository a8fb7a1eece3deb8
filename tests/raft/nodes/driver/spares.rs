//! A write that waits for the log's next segment goes on as soon as that is there.

use std::time::Duration;

use node_tests::simulated::{Counter, id};
use raft_grpc::{GroupId, NodeConfig};
use raft_testkit::{Machine, SimCluster, SimHosts, Work, World};

const SEGMENT_BYTES: usize = 256 << 10;
const SYNC_TIME: Duration = Duration::from_millis(10);

fn configure(config: &mut NodeConfig) {
    config.segment_bytes = SEGMENT_BYTES as u64;
    // A heartbeat, or the end of a snapshot, would give the driver a turn too.
    (config.heartbeat_interval, config.election_timeout) = (30 * SYNC_TIME, 200 * SYNC_TIME);
    (config.snapshot_after_bytes, config.snapshot_after_bytes_max) = (1 << 30, 1 << 30);
}

/// Each write leaves too little of its segment for another one.
async fn assert_writes_wait_only_for_syncs(
    world: &World,
    machine: Machine,
    write: impl AsyncFn(Vec<u8>),
) {
    machine.slow_down(Work::Sync, SYNC_TIME..=SYNC_TIME);
    world.sleep(Duration::from_secs(1)).await;
    for number in 0..8 {
        let begun = world.now();
        write(vec![0; SEGMENT_BYTES * 4 / 5]).await;
        let took = world.now().saturating_sub(begun);
        assert!(took < 10 * SYNC_TIME, "write {number} took {took:?}");
    }
}

#[test]
fn write_without_room_at_node_needs_no_timer() {
    World::run(1, async |world| {
        let cluster = SimCluster::start_with(&world, 1, |_| Counter::default(), configure);
        let leader = cluster.leader().await;
        let write = async |command: Vec<u8>| drop(cluster.propose(leader, command).await.unwrap());
        assert_writes_wait_only_for_syncs(&world, cluster.machine(leader), write).await;
    });
}

#[test]
fn write_without_room_at_host_needs_no_timer() {
    World::run(1, async |world| {
        let hosts = SimHosts::start_with(&world, 1, |_, _| Counter::default(), configure);
        hosts.found(GroupId(1), &[id(1)]).await;
        let write =
            async |command: Vec<u8>| drop(hosts.propose(id(1), GroupId(1), command).await.unwrap());
        assert_writes_wait_only_for_syncs(&world, hosts.machine(id(1)), write).await;
    });
}
