//! Restores that a power cut interrupts, at each change to the disk, and those under a number in use.

use std::assert_matches;
use std::io::Cursor;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use node_tests::simulated::{
    Cluster, Counter, RunningHost, advance_time, block_on, id, simulate, wait_for,
};
use raft_grpc::{GroupConfig, GroupId, Host, LogIndex, LogPosition, StartError, Term, Timestamp};
use raft_testkit::{Machine, Task};
use raft_wal::inspect::Inspector;

const GROUP: u64 = 7;
const POSITION: LogPosition = LogPosition { term: Term(3), index: LogIndex(9) };

/// A counter with the sum 5.
fn backup() -> Cursor<Vec<u8>> {
    Cursor::new([5_u64, 1, 0, 3, 9].map(u64::to_be_bytes).concat())
}

fn spawn_restore(cluster: &Cluster) -> Task<Result<(), StartError>> {
    let config = cluster.configs[0].clone();
    let restore = move || raft_grpc::restore_backup(&config, POSITION, Timestamp(0), &mut backup());
    cluster.machine(1).spawn(async { raft_env::task::spawn_blocking(restore).await.unwrap() })
}

/// Cuts the power after so many changes. Returns whether the restore had ended by then.
fn interrupt(
    machine: &Machine,
    changes: u32,
    spawn: impl FnOnce() -> Task<Result<(), StartError>>,
) -> bool {
    machine.power_off_after(changes);
    let mut restoring = spawn();
    let ended = wait_for("its end", || (&mut restoring).now_or_never());
    machine.power_off();
    ended.map(Result::unwrap).is_some()
}

fn assert_says_to_repeat(error: &StartError, changes: u32) {
    assert!(error.to_string().contains("repeat the restore"), "after {changes} changes: {error}");
}

/// Returns whether a node, and a host too, refuse the directory. Otherwise it has a log.
fn is_refused(cluster: &Cluster, changes: u32) -> bool {
    let (machine, config) = (cluster.machine(1), &cluster.configs[0]);
    let node = block_on(machine.spawn(raft_grpc::start(config.clone(), Counter::default())));
    if let Err(error) = &node {
        assert_says_to_repeat(error, changes);
        assert!(error.is_safety_refusal());
        let host = block_on(machine.spawn(Host::start(config.clone())));
        assert_says_to_repeat(&host.unwrap_err(), changes);
    }
    machine.kill();
    node.is_err()
}

#[test]
fn node_restore_cut_at_any_change_never_starts_empty_and_can_be_repeated() {
    simulate(|| {
        let mut cluster = Cluster::new(1);
        let machine = cluster.machine(1).clone();
        for changes in (0..).step_by(test_size::quick_or_full(5, 1)) {
            machine.wipe();
            let is_through = interrupt(&machine, changes, || spawn_restore(&cluster));
            if machine.disk().names().is_empty() {
                assert!(changes < 2, "the first sync leaves a trace");
                continue;
            }
            // The repetition is cut too, while it clears the disk or later.
            if is_refused(&cluster, changes) {
                interrupt(&machine, changes / 2, || spawn_restore(&cluster));
            }
            if is_refused(&cluster, changes) {
                block_on(spawn_restore(&cluster)).unwrap();
            }
            cluster.start(1);
            assert_eq!(cluster.propose(1, 0), Ok(5), "after {changes} changes");
            cluster.kill(1);
            if is_through {
                assert!(changes > 12);
                break;
            }
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn group_restore_cut_at_any_change_never_starts_empty_and_can_be_repeated() {
    let restore = async |host: &Host| {
        host.restore_group(GroupId(GROUP), [id(1)], POSITION, Timestamp(0), backup()).await
    };
    simulate(move || {
        let cluster = Cluster::new(1);
        let machine = cluster.machine(1);
        for changes in (0..).step_by(test_size::quick_or_full(5, 1)) {
            machine.wipe();
            let host = RunningHost::start(&cluster, 1);
            advance_time(Duration::from_secs(10)); // For the preallocated segments.
            let is_through = interrupt(machine, changes, || host.spawn(restore));
            let log = Inspector::on(Arc::new(machine.disk().fork(0)), "data").shared_log().unwrap();
            if log.is_none_or(|it| it.groups.is_empty() && it.deleted_groups.is_empty()) {
                assert!(changes < 4, "the first batch leaves a trace: the tombstone");
                continue;
            }
            let host = RunningHost::start(&cluster, 1);
            let started = host.try_start_group_with(GROUP, GroupConfig::found([id(1)]));
            let node = started.unwrap_or_else(|error| {
                assert_says_to_repeat(&error, changes);
                host.call(restore).unwrap();
                host.join(GROUP)
            });
            assert_eq!(node.propose(0), Ok(5), "after {changes} changes");
            if is_through {
                assert!(changes > 12);
                break;
            }
        }
    });
}

fn restore_on(host: &RunningHost, position: LogPosition) -> Result<(), StartError> {
    host.call(async move |host| {
        host.restore_group(GroupId(GROUP), [id(1), id(2)], position, Timestamp(0), backup()).await
    })
}

#[track_caller]
fn assert_taken_by(number: usize, outcome: &Result<(), StartError>) {
    let by = id(number);
    assert_matches!(outcome, Err(StartError::GroupNumberTaken { host, .. }) if *host == by);
}

#[test]
fn restore_under_number_in_use_is_refused_until_that_group_is_deleted() {
    simulate(|| {
        let cluster = Cluster::new(3);
        let [one, two, three] = [1, 2, 3].map(|number| RunningHost::start(&cluster, number));
        let old = three.found(GROUP, &[3]);
        old.propose(1).unwrap();
        assert_taken_by(3, &restore_on(&one, POSITION));
        old.shutdown();
        assert_taken_by(3, &restore_on(&one, POSITION));
        three.delete_group(GROUP);
        restore_on(&one, POSITION).unwrap();
        restore_on(&two, POSITION).unwrap();
        let nodes = [one.join(GROUP), two.join(GROUP)];
        assert_eq!(nodes[0].propose(1), Ok(6));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn restore_is_blocked_by_other_backup_but_not_by_same_one_or_unreachable_host() {
    for is_running in [false, true] {
        simulate(move || {
            let cluster = Cluster::new(3);
            cluster.machine(3).power_off();
            let [one, two] = [1, 2].map(|number| RunningHost::start(&cluster, number));
            restore_on(&one, POSITION).unwrap();
            let _first = is_running.then(|| one.join(GROUP));
            assert_taken_by(1, &restore_on(&two, LogPosition { index: LogIndex(8), ..POSITION }));
            restore_on(&two, POSITION).unwrap();
            let _first = (!is_running).then(|| one.join(GROUP));
            assert_eq!(two.join(GROUP).propose(1), Ok(6));
        });
    }
}
