//! Snapshots that keep failing: the report, the backoff, the cost, and the recovery.

use std::assert_matches;
use std::io::{self, Read};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use raft_env::sync::lock;
use raft_grpc::{
    AppliedEntry, Capture, Consistency, GroupConfig, GroupId, Host, LogIndex, NoRoom, NodeConfig,
    NotApplied, ProposeError, RaftHandle, RestoreError, SnapshotFailure, StateMachine, Unfit,
};
use raft_testkit::{PlantedFailure, SimCluster, SimHosts, World};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);
const BUDGET: u64 = 64 << 10;

/// Eleven pauses from 100 ms on take 205 s, and the twelfth as long again.
const CAPTURES_IN_SIX_MINUTES: usize = 12;

type Fault = fn(&mut dyn io::Write) -> io::Result<()>;

const PLANTED: Fault = |_| Err(io::Error::other(PlantedFailure));

/// Counts commands. Its clones share their fault and their count of captures.
#[derive(Clone, Default)]
struct Counter {
    commands: u64,
    fault: Arc<Mutex<Option<Fault>>>,
    captures: Arc<Mutex<usize>>,
}

impl Counter {
    fn with_fault(fault: Fault) -> Self {
        Self { fault: Arc::new(Mutex::new(Some(fault))), ..Self::default() }
    }

    fn captures(&self) -> usize {
        *lock(&self.captures)
    }

    fn fix(&self) {
        *lock(&self.fault) = None;
    }
}

impl StateMachine for Counter {
    fn apply(&mut self, _: &AppliedEntry) -> Bytes {
        self.commands += 1;
        Bytes::new()
    }

    fn snapshot(&self) -> Capture {
        *lock(&self.captures) += 1;
        let whole = || self.commands.to_be_bytes().to_vec().into();
        lock(&self.fault).map_or_else(whole, Capture::new)
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        let mut commands = [0; 8];
        snapshot.read_exact(&mut commands)?;
        Ok(Self { commands: u64::from_be_bytes(commands), ..self.clone() })
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn size_trigger_backs_off_and_fixed_release_has_all_commands() {
    World::run(1, async |world| {
        let counter = Counter::with_fault(PLANTED);
        let shared = counter.clone();
        let configure = |config: &mut NodeConfig| config.snapshot_after_bytes = 1 << 10;
        let cluster = SimCluster::start_with(&world, 1, move |_| shared.clone(), configure);
        let id = cluster.leader().await;
        // Each command is beyond the threshold.
        for _ in 0..120 {
            cluster.propose(id, vec![0; 2 << 10]).await.unwrap();
            world.sleep(3 * SECOND).await;
        }
        assert!(
            (8..=CAPTURES_IN_SIX_MINUTES).contains(&counter.captures()),
            "{}",
            counter.captures()
        );
        let status = cluster.status(id).unwrap();
        assert_matches!(status.snapshot_failure, Some(SnapshotFailure::StateMachine { .. }));
        assert_eq!((status.raft.base.index, status.unfit), (LogIndex(0), None));

        counter.fix();
        // The first start replays the log, and the second restores a snapshot.
        for _ in 0..2 {
            cluster.restart(id);
            world.sleep(5 * SECOND).await;
            let status = cluster.status(id).unwrap();
            assert!(status.snapshot_failure.is_none() && status.raft.snapshot.is_some());
            assert_eq!(
                cluster.query(id, Consistency::Linearizable, |it| it.commands).await,
                Ok(120)
            );
        }
    });
}

/// One host whose groups the test starts itself, because `SimHosts` takes a failed snapshot for a bug.
/// Group 1 has the counter, and group 2 a sound one.
struct OneHost(SimHosts<Counter>);

impl OneHost {
    async fn start(world: &World, counter: &Counter) -> Self {
        let configure = |config: &mut NodeConfig| {
            (config.log_bytes_max, config.segment_bytes) = (BUDGET, BUDGET);
            config.snapshot_after_bytes = 64 << 20;
        };
        let hosts = SimHosts::start_with(world, 1, |_, _| Counter::default(), configure);
        world.sleep(SECOND).await;
        for (group, state) in [(1, counter.clone()), (2, Counter::default())] {
            let config = GroupConfig::found(hosts.hosts());
            let start = async move |host: &Host| {
                host.start_group_with(GroupId(group), config, state).await.map(drop)
            };
            hosts.call(hosts.hosts()[0], start).await.unwrap().unwrap();
        }
        Self(hosts)
    }

    async fn call<T: 'static>(
        &self,
        group: u64,
        work: impl AsyncFnOnce(RaftHandle<Counter>) -> T + 'static,
    ) -> T {
        let work = async move |host: &Host| work(host.group(GroupId(group)).unwrap()).await;
        self.0.call(self.0.hosts()[0], work).await.unwrap()
    }

    async fn write(&self, group: u64) -> Result<(), ProposeError> {
        self.call(group, async |node| node.propose(vec![0; 4 << 10].into()).await.map(drop)).await
    }

    async fn failure(&self) -> Option<SnapshotFailure> {
        self.call(1, async |node| node.status().snapshot_failure).await
    }

    /// Writes to both groups for so long, and returns how many commands group 1 has taken.
    async fn write_for(&self, world: &World, time: Duration) -> u64 {
        let (end, mut taken) = (world.now() + time, 0);
        while world.now() < end {
            let outcome = self.write(1).await;
            assert!(outcome.as_ref().err().is_none_or(ProposeError::is_retry_safe), "{outcome:?}");
            taken += u64::from(outcome.is_ok());
            self.write(2).await.unwrap();
            world.sleep(if outcome.is_ok() { SECOND / 10 } else { 5 * SECOND }).await;
        }
        taken
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn trim_backs_off_and_holds_back_only_its_group_until_fixed() {
    World::run(1, async |world| {
        let counter = Counter::with_fault(PLANTED);
        let host = OneHost::start(&world, &counter).await;
        let taken = host.write_for(&world, 6 * MINUTE).await;
        assert_eq!(counter.captures(), CAPTURES_IN_SIX_MINUTES);
        assert!((BUDGET..=2 * BUDGET).contains(&(taken * (4 << 10))), "{taken}");
        assert_eq!(host.write(1).await, Err(NotApplied::Busy.into()));
        assert_eq!(host.call(1, async |node| node.status().unfit).await, Some(Unfit::LogBudget));

        counter.fix();
        world.sleep(5 * MINUTE).await;
        assert_eq!((host.failure().await, host.write(1).await), (None, Ok(())));
        let count = async |node: RaftHandle<Counter>| node.read_stale().commands;
        assert_eq!(host.call(1, count).await, taken + 1);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn idle_group_reports_failure_and_retries_due_snapshot_without_input() {
    World::run(1, async |world| {
        let counter = Counter::with_fault(PLANTED);
        let host = OneHost::start(&world, &counter).await;
        host.write(1).await.unwrap();
        // The backoff then lasts 51 s.
        for _ in 0..10 {
            host.call(1, async |node| node.snapshot(SECOND).await).await.unwrap_err();
        }
        // Beyond the budget, but not held back.
        for _ in 0..20 {
            host.write(1).await.unwrap();
            world.sleep(SECOND / 10).await;
        }
        counter.fix();
        world.sleep(45 * SECOND).await;
        assert_eq!((counter.captures(), host.failure().await.is_some()), (10, true));
        world.sleep(5 * SECOND).await;
        assert_eq!((counter.captures(), host.failure().await), (11, None));
        assert!(host.call(1, async |node| node.status().raft.base.index).await > LogIndex(10));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn trim_after_long_lack_of_room_succeeds_within_half_a_minute() {
    World::run(1, async |world| {
        let counter = Counter::with_fault(|_| Err(NoRoom::default().into()));
        let host = OneHost::start(&world, &counter).await;
        host.write_for(&world, 4 * MINUTE).await;
        assert_matches!(host.failure().await, Some(SnapshotFailure::Disk { .. }));
        counter.fix();
        world.sleep(31 * SECOND).await;
        assert_eq!((host.failure().await, host.write(1).await), (None, Ok(())));
    });
}

#[test]
fn failed_snapshot_names_its_cause_in_error_and_status() {
    let marker: Fault =
        |to| to.write_all(b"raft-grpc: the state is on the disk of the state machine\n");
    let verbose: Fault = |_| Err(io::Error::other("€".repeat(1000)));
    let large: Fault = |to| to.write_all(&vec![0; 4 << 20]);
    for (fault, said, reported) in [
        (PLANTED, "state machine", "the state machine cannot write a snapshot: a planted failure"),
        (
            marker,
            "state machine",
            "the state machine cannot write a snapshot: the state machine wrote",
        ),
        (verbose, "state machine", "the state machine cannot write a snapshot: €"),
        (large, "no room on the disk", "the disk cannot take a snapshot: "),
    ] {
        World::run(1, async |world| {
            let counter = Counter::with_fault(fault);
            let host = OneHost::start(&world, &counter).await;
            host.0.machine(host.0.hosts()[0]).disk().set_capacity(Some(2 << 20));
            host.write(1).await.unwrap();
            let snapshot = async |node: RaftHandle<Counter>| node.snapshot(SECOND).await;
            let error = host.call(1, snapshot).await.unwrap_err().to_string();
            assert!(error.contains(said), "{error}");
            let failure = host.failure().await.unwrap().to_string();
            assert!(failure.starts_with(reported) && failure.len() < 1100, "{failure}");
            counter.fix();
            host.call(1, snapshot).await.unwrap();
            assert_eq!(host.failure().await, None);
        });
    }
}
