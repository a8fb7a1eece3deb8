//! Drills of a follower that catches up under load.

use std::time::Duration;

use node_tests::drill::{CatchUp, Drill};
use node_tests::eligibility::Group;
use node_tests::seeds::PrintTrace;
use node_tests::simulated::Counter;
use raft_grpc::{GroupId, NodeConfig};
use raft_testkit::{SimCluster, SimHosts, Work, World};
use test_size::run_seeds;

const SECOND: Duration = Duration::from_secs(1);

fn state(case: CatchUp) -> Counter {
    Counter { padding: case.state_bytes as usize, ..Counter::default() }
}

async fn start(
    world: &World,
    case: CatchUp,
    change: impl Fn(&mut NodeConfig) + 'static,
) -> SimCluster<Counter> {
    CatchUp::lower_limits(world);
    let configure = move |config: &mut NodeConfig| {
        case.configure(config);
        change(config);
    };
    let cluster = SimCluster::start_with(world, 3, move |_| state(case), configure);
    cluster.leader().await;
    world.sleep(SECOND).await;
    cluster
}

async fn drill_one_group(world: &World, case: CatchUp) {
    let _print = PrintTrace::of_single_seed(world);
    let cluster = start(world, case, |_| {}).await;
    Drill::new(world, &Group::Alone(&cluster), None).catch_up(case).await;
    assert!(!world.trace().contains("cannot catch up"), "a false alarm");
}

#[test]
#[ignore = "slow: left to the gate"]
fn distant_follower_under_load_catches_up() {
    let round_trip = Duration::from_millis(280);
    let case = CatchUp { state_bytes: 300 << 10, round_trip, ..CatchUp::default() };
    World::run(1, async |world| drill_one_group(&world, case).await);
}

#[test]
#[ignore = "slow: left to the gate"]
fn follower_with_slow_restore_under_load_catches_up() {
    let case = CatchUp { restore: 10 * SECOND, ..CatchUp::default() };
    World::run(1, async |world| drill_one_group(&world, case).await);
}

/// How often a follower refuses entries while it fetches several segments of log.
fn refusals_with_room_for_deferred(bytes: u64) -> usize {
    World::run(1, async |world| {
        world.set_knob("bytes that wait for a segment", bytes);
        let configure = |config: &mut NodeConfig| {
            (config.segment_bytes, config.snapshot_after_bytes) = (128 << 10, 64 << 20);
        };
        let cluster = SimCluster::start_with(&world, 3, |_| Counter::default(), configure);
        let leader = cluster.leader().await;
        world.sleep(SECOND).await;
        let follower = cluster.members().into_iter().find(|&id| id != leader).unwrap();
        cluster.machine(follower).slow_down(Work::Sync, SECOND / 20..=SECOND / 20);
        world.trace_verbosely();
        for _ in 0..50 {
            cluster.propose(leader, vec![0; 8000]).await.unwrap();
        }
        let last = |id| cluster.status(id).unwrap().raft.last;
        world.until(|| last(follower) == last(leader)).await;
        world.trace().matches("AppendRefused").count()
    })
}

#[test]
#[ignore = "slow: left to the gate"]
fn entries_that_outrun_next_segment_are_sent_again_only_beyond_limit() {
    assert_eq!(refusals_with_room_for_deferred(1 << 20), 0);
    assert!(refusals_with_room_for_deferred(16 << 10) > 0);
}

#[test]
fn long_batches_get_allocated_segments_unless_turned_off() {
    for is_on in [true, false] {
        World::run(1, async |world| {
            world.set_knob("bytes of a long batch of the log", 1000);
            let configure = move |it: &mut NodeConfig| it.allocate_segments = is_on;
            let cluster = SimCluster::start_with(&world, 1, |_| Counter::default(), configure);
            let node = cluster.leader().await;
            for _ in 0..20 {
                cluster.propose(node, vec![0; 4000]).await.unwrap();
            }
            assert_eq!(cluster.machine(node).disk().stats().allocations > 0, is_on);
        });
    }
}

fn count_warnings(world: &World, setting: &str) -> usize {
    let is_warning = |line: &&str| line.contains("cannot catch up") && line.contains(setting);
    world.trace().lines().filter(is_warning).count()
}

#[test]
#[ignore = "slow: left to the gate"]
fn follower_with_hung_restore_stops_at_limit_names_it_and_recovers() {
    World::run(1, async |world| {
        let case = CatchUp { restore: 6 * SECOND, ..CatchUp::default() };
        let cluster = start(&world, case, |it| it.restore_backlog_bytes_max = 16 << 10).await;
        let group = Group::Alone(&cluster);
        let follower = Drill::new(&world, &group, None).lag_for(case, 4 * SECOND).await;
        let log = cluster.status(follower).unwrap().raft;
        // The limit has eight commands, and a message four.
        assert!((8..=12).contains(&(log.last.index.0 - log.base.index.0)), "{log:?}");
        assert_eq!(count_warnings(&world, "restore_backlog_bytes_max"), 1);
        cluster.heal();
        cluster.assert_agreement(|it| it.digest).await;
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn follower_under_too_low_cap_names_setting_that_helps() {
    for (snapshot_after_bytes, warnings) in [(64 << 10, 1), (512 << 10, 0)] {
        World::run(1, async |world| {
            let case = CatchUp { state_bytes: 100 << 10, ..CatchUp::default() };
            let change = move |config: &mut NodeConfig| {
                config.snapshot_bytes_per_second_max = 8 << 10;
                config.snapshot_after_bytes = snapshot_after_bytes;
            };
            let cluster = start(&world, case, change).await;
            Drill::new(&world, &Group::Alone(&cluster), None).lag_for(case, 40 * SECOND).await;
            assert_eq!(count_warnings(&world, "snapshot_after_bytes"), warnings);
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn follower_of_one_group_with_any_limits_catches_up() {
    run_seeds(test_size::share(12), |seed| {
        World::run(seed, async |world| drill_one_group(&world, CatchUp::draw(&world)).await);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn follower_on_hosts_with_any_limits_catches_up() {
    run_seeds(test_size::share(12), |seed| {
        World::run(seed, async |world| {
            let _print = PrintTrace::of_single_seed(&world);
            CatchUp::lower_limits(&world);
            let case = CatchUp::draw(&world);
            let configure = move |config: &mut NodeConfig| {
                case.configure(config);
                if seed.is_multiple_of(2) {
                    // Only the budget causes snapshots. It has room for the writes of the longest restore.
                    (config.snapshot_after_bytes, config.log_bytes_max) = (64 << 20, 256 << 10);
                }
            };
            let hosts = SimHosts::start_with(&world, 3, move |_, _| state(case), configure);
            hosts.found(GroupId(1), &hosts.hosts()).await;
            world.sleep(SECOND).await;
            Drill::new(&world, &Group::OnHosts(&hosts, GroupId(1)), None).catch_up(case).await;
        });
    });
}
