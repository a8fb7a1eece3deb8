//! Random drills of nodes with default timeouts and limits.

use std::time::Duration;

use node_tests::drill::Drill;
use node_tests::eligibility::Group;
use node_tests::seeds::PrintTrace;
use node_tests::simulated::Counter;
use raft_grpc::{GroupId, NodeConfig};
use raft_testkit::{SimCluster, SimHosts, World};
use test_size::run_seeds;

/// The links are open, and the first entries are committed.
const START_TIME: Duration = Duration::from_secs(2);

/// Small enough for a drill to meet snapshots. With the testkit's own sizes, each of its commands
/// would cause one.
fn set_sizes(config: &mut NodeConfig, snapshot_after_bytes: u64) {
    (config.segment_bytes, config.trailing_bytes_max) = (1 << 20, 128 << 10);
    config.snapshot_after_bytes = snapshot_after_bytes;
    config.snapshot_after_bytes_max = snapshot_after_bytes;
}

#[test]
#[ignore = "slow: left to the gate"]
fn one_group_under_lasting_faults_keeps_promise() {
    run_seeds(test_size::share(12), |seed| {
        World::run(seed, async |world| {
            let _print = PrintTrace::of_single_seed(&world);
            let size = if seed.is_multiple_of(5) { 5 } else { 3 };
            let configure = |config: &mut NodeConfig| set_sizes(config, 32 << 10);
            let cluster = SimCluster::start_with(&world, size, |_| Counter::default(), configure);
            cluster.leader().await;
            world.sleep(START_TIME).await;
            Drill::new(&world, &Group::Alone(&cluster), None).run().await;
        });
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn hosts_under_lasting_faults_keep_promise() {
    run_seeds(test_size::share(12), |seed| {
        World::run(seed, async |world| {
            let _print = PrintTrace::of_single_seed(&world);
            let budget = seed.is_multiple_of(2).then_some(64 << 10);
            let configure = |config: &mut NodeConfig| {
                set_sizes(config, if budget.is_some() { 64 << 20 } else { 32 << 10 });
                config.log_bytes_max = budget.unwrap_or(config.log_bytes_max);
            };
            let hosts = SimHosts::start_with(&world, 3, |_, _| Counter::default(), configure);
            let groups = [GroupId(1), GroupId(2)];
            for group in groups {
                hosts.found(group, &hosts.hosts()).await;
            }
            world.sleep(START_TIME).await;
            let [busy, idle] = groups.map(|group| Group::OnHosts(&hosts, group));
            let mut drill = Drill::new(&world, &busy, budget);
            drill.run().await;
            drill.wake(&idle).await;
        });
    });
}
