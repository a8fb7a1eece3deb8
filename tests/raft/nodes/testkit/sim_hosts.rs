//! Hosts with many groups under random faults. `SEED=7` runs one seed with its whole trace.
//!
//! A host is excused if it does not start on a full or failing disk, because a start must write.

use std::io::{self, Read};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::select;
use node_tests::drill::Drill;
use node_tests::eligibility::{Group, assert_highest_leads};
use node_tests::seeds::PrintTrace;
use node_tests::simulated::{Counter, number_command};
use raft_env::sync::lock;
use raft_grpc::{
    AppliedEntry, Capture, Consistency, GroupId, NodeConfig, NodeId, RestoreError, StateMachine,
};
use raft_testkit::{Boot, GroupClient, PlantedFailure, SimHosts, World};

const RUN_TIME: Duration = Duration::from_secs(15);
const QUICK_RUN_TIME: Duration = Duration::from_secs(1);

/// The size and the rate of a group.
#[derive(Clone, Copy)]
struct Load {
    /// Some thousands take several chunks.
    state_bytes: usize,
    command_padding: usize,
    /// The requests of one session. Without any, only one session in four has a request.
    requests: u64,
}

impl Load {
    fn of(seed: u64, GroupId(group): GroupId) -> Self {
        // Fibonacci hashing: the highest bits are well mixed.
        let bits = seed.wrapping_mul(1009).wrapping_add(group).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let draw = |place: u32| (bits >> (62 - 2 * place)) as usize % 4;
        Self {
            state_bytes: [0, 5000, 5000, 20_000][draw(0)],
            command_padding: [0, 0, 60, 600][draw(1)],
            requests: [0, 1, 1, 4][draw(2)],
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Snapshots {
    Slow,
    Hung,
    Failing,
}

/// The replicas whose snapshots have a fault now.
type Troubles = Arc<Mutex<Vec<(GroupId, NodeId, Snapshots)>>>;

#[derive(Clone)]
struct Replica {
    name: (GroupId, NodeId),
    troubles: Troubles,
}

impl Replica {
    fn trouble(&self) -> Option<Snapshots> {
        lock(&self.troubles).iter().find(|it| (it.0, it.1) == self.name).map(|it| it.2)
    }
}

/// A counter whose commands have padding before their number, and whose snapshots can have faults.
struct Tenant {
    counter: Counter,
    replica: Replica,
}

impl StateMachine for Tenant {
    fn is_quick(command: &[u8]) -> bool {
        Counter::is_quick(command)
    }

    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        let mut entry = entry.clone();
        entry.command = entry.command.slice(entry.command.len().saturating_sub(8)..);
        self.counter.apply(&entry)
    }

    fn snapshot(&self) -> Capture {
        let (capture, replica) = (self.counter.snapshot(), self.replica.clone());
        Capture::new(move |to| {
            while replica.trouble() == Some(Snapshots::Hung) {
                raft_env::thread::sleep(Duration::from_millis(100));
            }
            match replica.trouble() {
                Some(Snapshots::Failing) => return Err(io::Error::other(PlantedFailure)),
                Some(Snapshots::Slow) => raft_env::thread::sleep(Duration::from_millis(700)),
                Some(Snapshots::Hung) | None => {}
            }
            capture.write(to)
        })
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        Ok(Self { counter: self.counter.restore(snapshot)?, replica: self.replica.clone() })
    }
}

/// Gives the snapshots of some groups a fault, on all hosts or on one. Each fault ends within
/// seconds, because the checks of the run wait for every group.
async fn trouble_snapshots(world: &World, hosts: &SimHosts<Tenant>, troubles: &Troubles) {
    let random = |count: usize| world.random() as usize % count;
    loop {
        world.sleep(Duration::from_millis(world.random() % 2000)).await;
        for group in hosts.groups().into_iter().filter(|_| random(2) == 0) {
            let kind = [Snapshots::Slow, Snapshots::Hung, Snapshots::Failing][random(3)];
            let mut victims = hosts.voters(group);
            if random(2) == 0 {
                victims = vec![victims[random(victims.len())]];
            }
            tracing::info!("the snapshots of {group} are {kind:?} on {victims:?}");
            lock(troubles).extend(victims.into_iter().map(|id| (group, id, kind)));
        }
        world.sleep(Duration::from_millis(500 + world.random() % 3000)).await;
        tracing::info!("the faults of snapshots end");
        lock(troubles).clear();
    }
}

async fn session(seed: u64, client: &GroupClient<'_, Tenant>) {
    let load = Load::of(seed, client.group());
    for _ in 0..load.requests.max(u64::from(client.random(0..4) == 0)) {
        match client.random(0..4) {
            0 => drop(client.query(Consistency::Linearizable, |_| ()).await),
            1 => drop(client.query(Consistency::Lease, |_| ()).await),
            _ => {
                let mut command = vec![7; load.command_padding];
                command.extend(number_command(client.random(0..100)));
                drop(client.propose(command).await);
            }
        }
    }
}

/// Counts the runs in which two leaders overlap while the older one gets admin calls.
fn run(seed: u64, overlaps: &AtomicU64) {
    let time = test_size::quick_or_full(QUICK_RUN_TIME, RUN_TIME);
    World::run(seed, async |world| {
        if seed.is_multiple_of(2) {
            world.lower_knobs();
            world.set_buggify(true);
        }
        let has_leases = seed.is_multiple_of(3);
        let budget = (seed % 4 == 1).then_some(2 << 10);
        let configure = |it: &mut NodeConfig| {
            it.lease_clock_drift_ppm = has_leases.then_some(10_000);
            if let Some(budget) = budget {
                (it.log_bytes_max, it.snapshot_after_bytes) = (budget, 1 << 20);
            }
            it.segment_bytes = 64 << 10;
            if seed % 7 < 4 {
                it.leader_priority = (world.random() % 3) as u8;
            }
            // In two of five runs, each host knows only itself and some others.
            let own = it.id;
            it.peers.retain(|id, _| *id == own || seed % 5 > 1 || world.random().is_multiple_of(3));
        };
        let troubles = Troubles::default();
        let shared = Arc::clone(&troubles);
        let make = move |group, boot: &Boot| Tenant {
            counter: Counter { padding: Load::of(seed, group).state_bytes, ..Counter::default() },
            replica: Replica { name: (group, boot.id), troubles: Arc::clone(&shared) },
        };
        let hosts = SimHosts::start_with(&world, 4 + seed / 6 % 2, make, configure);
        let _print = PrintTrace::of_single_seed(&world);
        let view =
            |Tenant { counter, .. }: &Tenant| (counter.sum, counter.commands, counter.digest);
        let faults = hosts.run_with_faults(time, view, async |it| session(seed, it).await);
        select(pin!(faults), pin!(trouble_snapshots(&world, &hosts, &troubles))).await;
        if !test_size::is_full() {
            return;
        }
        let has_overlap = world.trace().contains("is asked before it knows");
        overlaps.fetch_add(has_overlap.into(), Ordering::Relaxed);
        lock(&troubles).clear();
        world.set_buggify(false);
        let groups = hosts.groups().into_iter().map(|group| Group::OnHosts(&hosts, group));
        assert_highest_leads(&world, &Vec::from_iter(groups)).await;
        if let Some(group) = hosts.groups().into_iter().find(|&it| hosts.voters(it).len() > 2) {
            Drill::new(&world, &Group::OnHosts(&hosts, group), budget).run_at_one_node().await;
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn groups_agree_with_reference_under_random_faults() {
    let overlaps = AtomicU64::new(0);
    test_size::run_seeds(test_size::share(32), |seed| run(seed, &overlaps));
    if test_size::is_full() && test_size::has_default_seeds() {
        let overlaps = overlaps.into_inner();
        assert!(overlaps >= 8, "only {overlaps} runs have asked a replaced leader in time");
    }
}
