//! On a host, a group's trouble stays its own: random sizes, rates and troubles under one small
//! budget.

use std::io::{self, Read};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all};
use raft_env::sync::lock;
use raft_grpc::{
    AppliedEntry, Capture, Consistency, GroupConfig, GroupId, Host, NodeConfig, NodeId, NodeStatus,
    RaftHandle, RestoreError, StateMachine, Unfit,
};
use raft_testkit::{Link, SimHosts, World};
use test_size::run_seeds;

const SECOND: Duration = Duration::from_secs(1);
const BUDGET: u64 = 128 << 10;
const SEGMENT: u64 = BUDGET / 2;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Snapshots {
    #[default]
    Quick,
    Slow,
    Hung,
    Failing,
}

/// A state of a fixed size. Its clones share their trouble and their counts of snapshots.
#[derive(Clone, Default)]
struct Ballast {
    bytes: usize,
    /// Modulo 256.
    commands: u8,
    snapshots: Arc<Mutex<Snapshots>>,
    taken: Arc<AtomicU64>,
    restored: Arc<AtomicU64>,
}

impl StateMachine for Ballast {
    fn apply(&mut self, _: &AppliedEntry) -> Bytes {
        self.commands = self.commands.wrapping_add(1);
        Bytes::new()
    }

    fn snapshot(&self) -> Capture {
        let this = self.clone();
        Capture::new(move |to| {
            this.taken.fetch_add(1, Relaxed);
            let kind = || *lock(&this.snapshots);
            while kind() == Snapshots::Hung {
                raft_env::thread::sleep(SECOND / 4);
            }
            match kind() {
                Snapshots::Failing => return Err(io::Error::other("planted")),
                Snapshots::Slow => raft_env::thread::sleep(SECOND),
                Snapshots::Quick | Snapshots::Hung => {}
            }
            to.write_all(&vec![this.commands; 1 + this.bytes])
        })
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        let mut commands = [0];
        snapshot.read_exact(&mut commands)?;
        io::copy(snapshot, &mut io::sink())?;
        self.restored.fetch_add(1, Relaxed);
        Ok(Self { commands: commands[0], ..self.clone() })
    }
}

/// Hosts whose groups the test starts itself, because `SimHosts` takes a failed snapshot for a bug.
struct Hosts(SimHosts<Ballast>);

impl Hosts {
    async fn start(world: &World, count: u64, budget: u64) -> Self {
        let configure = |config: &mut NodeConfig| {
            config.log_bytes_max = budget;
            config.segment_bytes = budget / 2;
            config.snapshot_after_bytes = 64 << 20;
            config.snapshot_bytes_per_second_max = 2 * BUDGET;
        };
        let hosts = SimHosts::start_with(world, count, |_, _| Ballast::default(), configure);
        world.sleep(SECOND / 4).await;
        Self(hosts)
    }

    async fn start_group(&self, id: NodeId, group: u64, state: Ballast) {
        let config = GroupConfig::found(self.0.hosts());
        let start = async move |host: &Host| {
            host.start_group_with(GroupId(group), config, state).await.map(drop)
        };
        self.0.call(id, start).await.unwrap().unwrap();
    }

    async fn call<T: 'static>(
        &self,
        id: NodeId,
        group: u64,
        work: impl AsyncFnOnce(RaftHandle<Ballast>) -> T + 'static,
    ) -> T {
        self.0
            .call(id, async move |host| work(host.group(GroupId(group)).unwrap()).await)
            .await
            .unwrap()
    }

    async fn write(&self, group: u64, bytes: u64) -> bool {
        let command = Bytes::from(vec![7; bytes as usize]);
        self.call(self.0.hosts()[0], group, async |node| node.propose(command).await.is_ok()).await
    }

    async fn status(&self, id: NodeId, group: u64) -> NodeStatus {
        self.call(id, group, async |node| node.status()).await
    }
}

/// Group 0 stays within its share. The others get commands of their own size, as fast as they may.
async fn run_tenants(world: World) {
    let hosts = Hosts::start(&world, [1, 1, 3][world.random() as usize % 3], BUDGET).await;
    let kinds = [Snapshots::Quick, Snapshots::Slow, Snapshots::Hung, Snapshots::Failing];
    let mut groups = Vec::new();
    for group in 0..2 + world.random() % 4 {
        let (state, kind) = (Ballast::default(), kinds[world.random() as usize % 4]);
        *lock(&state.snapshots) = kind;
        for id in hosts.0.hosts() {
            hosts.start_group(id, group, state.clone()).await;
        }
        assert!(hosts.write(group, 8).await);
        let bytes = if group == 0 { 64 } else { 1000 << (world.random() % 5) };
        groups.push((group, state, kind, bytes));
    }
    let (first, end) = (hosts.0.hosts()[0], world.now() + 8 * SECOND);
    let modest = async {
        while world.now() < end {
            let write = world.timeout(SECOND / 4, hosts.write(0, 64));
            assert_eq!(write.await, Some(true), "a group within its share is held back");
            let mut total = 0;
            for &(group, _, _, bytes) in &groups {
                let log = hosts.status(first, group).await.raft;
                total += (log.last.index.0 - log.base.index.0).saturating_sub(4) * bytes;
            }
            assert!(total <= 4 * BUDGET, "the logs have {total} bytes");
            assert!(hosts.0.machine(first).disk().used_bytes() <= 12 * BUDGET + 3 * SEGMENT);
            world.sleep(SECOND / 5).await;
        }
    };
    let greedy = async |group, kind, bytes| {
        let mut last_write = world.now();
        while world.now() < end {
            if hosts.write(group, bytes).await {
                last_write = world.now();
            } else if world.now() > last_write + 3 * SECOND {
                assert_ne!(kind, Snapshots::Quick, "group {group} could shrink");
                let mut reasons = Vec::new();
                for id in hosts.0.hosts() {
                    reasons.extend(hosts.status(id, group).await.unfit);
                }
                assert!(
                    kind == Snapshots::Slow || reasons.contains(&Unfit::LogBudget),
                    "group {group} does not say why"
                );
            }
            world.sleep(Duration::from_millis(50 + world.random() % 50)).await;
        }
    };
    let others = groups[1..].iter().map(|&(group, _, kind, bytes)| greedy(group, kind, bytes));
    join(modest, join_all(others)).await;
    assert_eq!(groups[0].1.taken.load(Relaxed), 0, "a group within its share is trimmed");

    let deadline = world.now() + 40 * SECOND;
    for (group, state, _, bytes) in &groups {
        *lock(&state.snapshots) = Snapshots::Quick;
        while !hosts.write(*group, *bytes).await {
            assert!(world.now() < deadline, "group {group} does not recover");
            world.sleep(SECOND).await;
        }
    }
}

#[test]
fn group_within_share_is_left_alone_beside_any_trouble() {
    run_seeds(test_size::share(32), |seed| {
        World::run(seed, run_tenants);
    });
}

/// The state has many times the size of the budget, and the peer fetches it four times as fast as
/// the group takes commands.
async fn run_catch_up(world: World) {
    let hosts = Hosts::start(&world, 3, BUDGET).await;
    let state =
        Ballast { bytes: ((10 + world.random() % 8) * BUDGET) as usize, ..Ballast::default() };
    let [first, _, away] = hosts.0.hosts()[..] else { panic!("three hosts") };
    for id in hosts.0.hosts() {
        hosts.start_group(id, 1, state.clone()).await;
    }
    assert!(hosts.write(1, 8).await);
    world.sleep(SECOND / 2).await;
    hosts.0.call(away, async |host| host.stop_group(GroupId(1)).await).await;
    let write = async || {
        assert_eq!(world.timeout(SECOND, hosts.write(1, BUDGET / 16)).await, Some(true));
        world.sleep(SECOND / 8).await;
    };
    for _ in 0..40 + world.random() % 16 {
        write().await;
    }
    hosts.start_group(away, 1, state).await;
    let deadline = world.now() + 25 * SECOND;
    while hosts.status(away, 1).await.raft.applied < hosts.status(first, 1).await.raft.applied {
        assert!(world.now() < deadline, "the peer does not catch up");
        write().await;
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn peer_with_large_state_catches_up_under_budget() {
    run_seeds(4, |seed| World::run(seed, run_catch_up));
}

impl Hosts {
    async fn start_led_by_first(
        world: &World,
        count: u64,
        budget: u64,
        groups: u64,
        snapshots: Snapshots,
    ) -> Self {
        let hosts = Self::start(world, count, budget).await;
        let first = hosts.0.hosts()[0];
        for group in 0..groups {
            let state = Ballast::default();
            *lock(&state.snapshots) = snapshots;
            for id in hosts.0.hosts() {
                hosts.start_group(id, group, state.clone()).await;
            }
            let lead = hosts.call(first, group, async move |node| {
                node.transfer_leadership(Some(first), 9 * SECOND).await
            });
            lead.await.unwrap();
        }
        hosts
    }

    /// Writes commands of this size that count as `total` bytes.
    async fn write_many(&self, group: u64, bytes: u64, total: u64) -> bool {
        let batch = vec![Bytes::from(vec![7; bytes as usize]); (total / (bytes + 48)) as usize];
        let write = self.call(self.0.hosts()[0], group, async |node| node.propose_all(batch).await);
        write.await.iter().all(Result::is_ok)
    }

    async fn most_entries(&self, group: u64) -> u64 {
        let mut most = 0;
        for id in self.0.hosts() {
            let log = self.status(id, group).await.raft;
            most = most.max(log.last.index.0 - log.base.index.0);
        }
        most
    }

    fn most_disk(&self) -> u64 {
        let used = |id| self.0.machine(id).disk().used_bytes();
        self.0.hosts().into_iter().map(used).max().unwrap()
    }

    /// Ends the hosts: all that a process has is freed with it, and its simulated disk stays.
    fn into_most_heap(self) -> u64 {
        let freed = |id| allocation_counter::measure(|| self.0.machine(id).kill()).bytes_current;
        self.0.hosts().into_iter().map(|id| freed(id).unsigned_abs()).max().unwrap()
    }
}

struct Usage {
    final_heap: u64,
    peak_disk: u64,
    /// The round after which the busy group had the most entries.
    fullest_round: u64,
}

/// A busy group gets commands of this size, and a quiet one gets 4 KiB in the same frames.
fn usage_after_writes(budget: u64, bytes: u64, rounds: u64) -> Usage {
    World::run(1, async |world| {
        let hosts = Hosts::start_led_by_first(&world, 2, budget, 2, Snapshots::Quick).await;
        let (mut peak_disk, mut fullest) = (0, (0, 0));
        for round in 1..=rounds {
            let written = join(hosts.write_many(1, bytes, budget / 20), hosts.write(0, 4096));
            assert_eq!(written.await, (true, true));
            fullest = fullest.max((hosts.most_entries(1).await, round));
            peak_disk = peak_disk.max(hosts.most_disk());
            if round < rounds {
                world.sleep(SECOND / 20).await;
            }
        }
        Usage { final_heap: hosts.into_most_heap(), peak_disk, fullest_round: fullest.1 }
    })
}

#[test]
#[ignore = "slow: left to the gate"]
fn heap_and_disk_with_any_mix_of_sizes_stay_within_figures_of_guide() {
    let budget = 4 << 20;
    for (bytes, rounds) in [(200_000, 90), (4096, 90), (64, 24)] {
        let whole = usage_after_writes(budget, bytes, rounds);
        // Measuring the heap ends a run, so a replay stops at the peak, just before a trim.
        let peak = usage_after_writes(budget, bytes, whole.fullest_round);
        let (heap, disk) = (peak.final_heap.max(whole.final_heap), whole.peak_disk);
        println!("commands of {bytes} bytes: heap {heap}, disk {disk}, budget {budget}");
        assert!(heap <= 3 * budget && disk <= 3 * budget + 3 * (budget / 2));
    }
}

/// One group after the other takes all that it may, which gives the largest sum. No log shrinks, so
/// the heap has its peak at the end.
#[test]
#[ignore = "slow: left to the gate"]
fn heap_and_disk_of_groups_that_cannot_shrink_stay_within_figures_of_guide() {
    let (budget, groups) = (2 << 20, 16);
    for bytes in [4096, 64] {
        World::run(1, async |world| {
            let hosts =
                Hosts::start_led_by_first(&world, 2, budget, groups, Snapshots::Failing).await;
            let (mut entries, mut disk) = (0, 0);
            for group in 0..groups {
                let write =
                    || world.timeout(SECOND / 2, hosts.write_many(group, bytes, budget / 100));
                while write().await == Some(true) {
                    disk = disk.max(hosts.most_disk());
                    world.sleep(SECOND / 16).await;
                }
                entries += hosts.most_entries(group).await * (bytes + 48);
            }
            let heap = hosts.into_most_heap();
            println!("commands of {bytes} bytes: entries {entries}, heap {heap}, disk {disk}");
            assert!((7 * budget / 2..=4 * budget).contains(&entries));
            assert!(heap <= 12 * budget && disk <= 12 * budget + 3 * (budget / 2));
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn host_with_smaller_budget_joins_group_with_long_log() {
    World::run(1, async |world| {
        let configure = |config: &mut NodeConfig| {
            config.log_bytes_max = if config.id.get() == 1 { 64 << 20 } else { BUDGET };
            config.segment_bytes = 8 << 20;
            config.snapshot_after_bytes = 64 << 20;
        };
        let hosts = SimHosts::start_with(&world, 2, |_, _| Ballast::default(), configure);
        let all = hosts.hosts();
        hosts.found(GroupId(1), &all[..1]).await;
        for _ in 0..4 {
            hosts.propose(all[0], GroupId(1), vec![7; 700_000]).await.unwrap();
        }
        hosts.move_group(GroupId(1), &all).await;
        assert!(hosts.status(all[1], GroupId(1)).unwrap().raft.membership.is_voter(all[1]));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn trim_beside_follower_with_hung_disk_pauses_no_write() {
    World::run(1, async |world| {
        let hosts = Hosts::start(&world, 3, BUDGET).await;
        let state = Ballast::default();
        *lock(&state.snapshots) = Snapshots::Slow;
        for id in hosts.0.hosts() {
            hosts.start_group(id, 1, state.clone()).await;
        }
        assert!(hosts.write(1, 8).await);
        let [first, second, third] = hosts.0.hosts()[..] else { panic!("three hosts") };
        let is_third_leader = hosts.status(first, 1).await.raft.leader == Some(third);
        let stuck = if is_third_leader { second } else { third };
        hosts.0.machine(stuck).set_sync_time(Some(1_000_000 * SECOND));
        for _ in 0..40 {
            assert_eq!(world.timeout(SECOND / 2, hosts.write(1, BUDGET / 16)).await, Some(true));
            world.sleep(SECOND / 8).await;
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn follower_with_hung_snapshots_follows_by_those_of_leader() {
    World::run(1, async |world| {
        let hosts = Hosts::start(&world, 3, BUDGET).await;
        let [first, second, third] = hosts.0.hosts()[..] else { panic!("three hosts") };
        let (leader, follower) = (Ballast::default(), Ballast::default());
        hosts.start_group(first, 1, leader.clone()).await;
        hosts.start_group(second, 1, Ballast::default()).await;
        hosts.start_group(third, 1, follower.clone()).await;
        let lead = hosts.call(first, 1, async move |node| {
            node.transfer_leadership(Some(first), 9 * SECOND).await
        });
        lead.await.unwrap();
        let restores_during_writes = async || {
            for _ in 0..40 {
                assert_eq!(world.timeout(SECOND / 2, hosts.write(1, BUDGET / 4)).await, Some(true));
                world.sleep(SECOND / 8).await;
                assert_eq!(hosts.status(third, 1).await.unfit, None);
                assert!(hosts.most_entries(1).await <= 12, "three budgets");
            }
            follower.restored.swap(0, Relaxed)
        };
        let commands_at_follower = || {
            hosts.call(third, 1, async |node| {
                node.read(Consistency::Linearizable).await.unwrap().commands
            })
        };

        *lock(&follower.snapshots) = Snapshots::Hung;
        let restores = restores_during_writes().await;
        assert!((2..=leader.taken.load(Relaxed)).contains(&restores), "{restores}");

        // Its own snapshot ends now, and is older than those that it has installed.
        *lock(&follower.snapshots) = Snapshots::Quick;
        world.sleep(2 * SECOND).await;
        assert_eq!(commands_at_follower().await, 40);
        hosts.0.restart(third);
        world.sleep(SECOND).await;
        hosts.start_group(third, 1, follower.clone()).await;
        assert_eq!(commands_at_follower().await, 40);

        follower.restored.store(0, Relaxed);
        assert_eq!(restores_during_writes().await, 0);
        assert_eq!(commands_at_follower().await, 80);
    });
}

#[test]
fn trim_with_failing_snapshots_backs_off() {
    World::run(1, async |world| {
        let hosts = Hosts::start(&world, 1, BUDGET).await;
        let state = Ballast::default();
        *lock(&state.snapshots) = Snapshots::Failing;
        hosts.start_group(hosts.0.hosts()[0], 1, state.clone()).await;
        assert!(hosts.write(1, 3 * BUDGET).await);
        world.sleep(SECOND / 10).await;
        world.timeout(SECOND / 10, hosts.write(1, 8)).await;
        world.sleep(10 * SECOND).await;
        // Pauses of 0.1, 0.2, … 3.2 seconds.
        assert_eq!(state.taken.load(Relaxed), 7);
    });
}

/// The idle group has last seen the shared log with plenty of room.
#[test]
#[ignore = "slow: left to the gate"]
fn idle_group_after_neighbour_has_filled_segment_waits_for_room() {
    World::run(1, async |world| {
        let hosts = Hosts::start_led_by_first(&world, 1, BUDGET, 2, Snapshots::Quick).await;
        hosts.0.machine(hosts.0.hosts()[0]).set_sync_time(Some(SECOND / 20));
        for bytes in (SEGMENT / 2..SEGMENT).step_by(2048) {
            world.sleep(SECOND).await;
            assert!(hosts.write(0, 8).await);
            world.sleep(SECOND).await;
            assert!(hosts.write(1, bytes).await);
            assert!(hosts.write(0, 4096).await, "refused after {bytes} bytes of its neighbour");
        }
    });
}

impl Hosts {
    /// Has this leader of group 0 held back by a command that it cannot commit.
    async fn overfill(&self, id: NodeId) {
        let command = Bytes::from(vec![7; 3 * BUDGET as usize]);
        assert!(self.call(id, 0, async |node| node.propose(command).await).await.is_err());
        assert_eq!(self.status(id, 0).await.unfit, Some(Unfit::LogBudget));
    }

    fn isolate(&self, world: &World, id: NodeId) {
        for other in self.0.hosts().into_iter().filter(|&other| other != id) {
            world.cut(&self.0.machine(id), &self.0.machine(other));
        }
    }

    async fn writes_within(&self, world: &World, time: Duration) -> bool {
        let write = async {
            while !self.write(0, 8).await {
                world.sleep(SECOND / 10).await;
            }
        };
        world.timeout(time, write).await.is_some()
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn trim_after_long_wait_for_commit_has_no_backoff() {
    World::run(1, async |world| {
        let hosts = Hosts::start_led_by_first(&world, 2, BUDGET, 1, Snapshots::Quick).await;
        let first = hosts.0.hosts()[0];
        assert!(hosts.write(0, 8).await);
        world.sleep(SECOND / 10).await;
        hosts.isolate(&world, first);
        hosts.overfill(first).await;
        world.sleep((28 * SECOND).saturating_sub(world.now())).await;
        world.heal();
        assert!(hosts.writes_within(&world, 10 * SECOND).await);
    });
}

/// As in Figure 8 of the paper, the entry that replaces them is a command of an earlier term.
#[test]
#[ignore = "slow: left to the gate"]
fn held_back_log_with_conflicting_entries_takes_their_replacement() {
    World::run(1, async |world| {
        let hosts = Hosts::start_led_by_first(&world, 3, BUDGET, 1, Snapshots::Quick).await;
        let [first, mut rival, mut voter] = hosts.0.hosts()[..] else { panic!("three hosts") };
        assert!(hosts.write(0, 8).await);
        world.sleep(SECOND / 10).await;
        hosts.isolate(&world, first);
        for (from, to) in [(rival, voter), (voter, rival)] {
            let link = Link::delayed(SECOND / 10);
            world.set_link(&hosts.0.machine(from), &hosts.0.machine(to), link);
        }
        assert_eq!(world.timeout(SECOND / 10, hosts.write(0, 8)).await, None);
        while hosts.status(rival, 0).await.raft.leader != Some(rival) {
            std::mem::swap(&mut rival, &mut voter);
            world.sleep(SECOND / 500).await;
        }
        hosts.0.machine(voter).kill();
        hosts.overfill(rival).await;

        world.heal();
        hosts.isolate(&world, rival);
        hosts.0.restart(voter);
        world.sleep(SECOND / 4).await;
        hosts.start_group(voter, 0, Ballast::default()).await;
        assert!(hosts.writes_within(&world, 10 * SECOND).await);
        assert_eq!(hosts.status(first, 0).await.raft.leader, Some(first));
        world.heal();
        world.sleep(3 * SECOND).await;
        hosts.0.machine(voter).kill();
        assert!(hosts.writes_within(&world, 10 * SECOND).await);
    });
}
