//! More proposals than links or state machines can take within the clients' timeouts, and slowness
//! that only looks like that.

use std::time::Duration;

use bytes::Bytes;
use node_tests::simulated::{
    Cluster, Counter, Node, advance_time, block_on, send_few_heartbeats, simulate, simulate_seed,
    world,
};
use raft_grpc::{Applied, NotApplied, ProposeError, RaftHandle, RoleKind};
use raft_testkit::{Link, Task, Work};
use test_size::run_seeds;
use tokio::time::{Instant, sleep};

use super::shedding_limit::SheddingLimit;

const TIMEOUT: Duration = Duration::from_secs(2);
/// The first wave of clients meets a queue that nobody has measured yet.
const WARM_UP: Duration = Duration::from_secs(15);

/// The promises cover syncs and round trips of up to this time, and of up to 32 % of the timeout.
const SLOWNESS_MAX: Duration = Duration::from_secs(2);

/// A simulated connection carries 64 KiB in a round trip, and a write of a [`Load`] takes 150 bytes.
const WRITES_PER_ROUND_TRIP: u32 = (64 << 10) / 150;

/// A closed loop: each client sends its next command when it has an answer.
#[derive(Clone, Copy, Debug)]
struct Clients {
    count: u32,
    /// How many commands a client sends at once.
    batch: usize,
    command_bytes: usize,
    /// The time from the start of one client to that of the next.
    spacing: Duration,
    /// How much later the clients of the followers begin.
    follower_delay: Duration,
    measured: Duration,
}

impl Clients {
    const CROWD: Self = Self {
        count: 96,
        batch: 1,
        command_bytes: 20_000,
        spacing: Duration::ZERO,
        follower_delay: Duration::ZERO,
        measured: Duration::from_secs(10),
    };

    /// A batch has the timeout of its node.
    async fn send(self, node: &RaftHandle<Counter>) -> Vec<Result<Applied, ProposeError>> {
        let command = Bytes::from(vec![0; self.command_bytes]);
        match self.batch {
            1 => vec![node.propose_within(command, TIMEOUT).await],
            batch => node.propose_all(vec![command; batch]).await,
        }
    }

    /// The proposals after the warm-up that are applied, and those with an unknown outcome.
    fn overload(self, cluster: &Cluster) -> (usize, usize) {
        let leader = cluster.leader();
        let warm = self.spacing * self.count + self.follower_delay + WARM_UP;
        let client = |number: u32| {
            let at = 1 + number as usize % 3;
            let delay = self.spacing * number + self.follower_delay * u32::from(at != leader);
            cluster.node(at).spawn(async move |node| {
                let (begun, mut counts) = (Instant::now(), (0, 0));
                sleep(delay).await;
                while begun.elapsed() < warm + self.measured {
                    let outcomes = self.send(&node).await;
                    if (warm..warm + self.measured).contains(&begun.elapsed()) {
                        let is_unknown = |it: &&_| matches!(it, Err(ProposeError::Unknown(_)));
                        counts.0 += outcomes.iter().flatten().count();
                        counts.1 += outcomes.iter().filter(is_unknown).count();
                    }
                    if let Some(Err(ProposeError::NotApplied(_))) = outcomes.last() {
                        sleep(Duration::from_millis(100)).await;
                    }
                }
                counts
            })
        };
        let clients: Vec<_> = (0..self.count).map(client).collect();
        // The deadline of `block_on` may be shorter.
        advance_time(warm + self.measured);
        clients.into_iter().map(block_on).fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1))
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn overload_of_slow_links_keeps_goodput_and_certain_outcomes() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        assert_eq!(cluster.propose(1, 1), Ok(1));
        cluster.set_links(Link::throttled(400_000), |_, _| true);
        let (peak, _) = Clients { count: 9, ..Clients::CROWD }.overload(&cluster);
        let (applied, unknown) = Clients::CROWD.overload(&cluster);
        assert!(10 * applied >= 8 * peak, "{applied} of {peak}");
        assert!(50 * unknown <= applied, "{unknown} unknown, {applied} applied");
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn overload_that_causes_elections_does_not_collapse() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        assert_eq!(cluster.propose(1, 1), Ok(1));
        // A link carries 400 commands in the measured time, which outlasts a few elections.
        cluster.set_links(Link::throttled(200_000), |_, _| true);
        let (applied, _) =
            Clients { measured: Duration::from_secs(40), ..Clients::CROWD }.overload(&cluster);
        assert!(applied >= 200, "{applied} applied");
    });
}

/// Links or state machines take ten commands a second. The followers have never seen a quick answer.
fn check_late_overload(is_link: bool, spacing: Duration, follower_delay: Duration) {
    let cluster = Cluster::start_new(3);
    let measured = Duration::from_secs(30);
    let mut clients = Clients { spacing, follower_delay, measured, ..Clients::CROWD };
    if is_link {
        cluster.set_links(Link::throttled(200_000), |_, _| true);
    } else {
        slow_down_all(&cluster, Work::Apply, Duration::from_millis(100));
        clients.command_bytes = 100;
    }
    let (applied, _) = clients.overload(&cluster);
    assert!(applied >= 150, "{applied} of 300 applied: links {is_link}, {clients:?}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn overload_of_links_that_reaches_followers_late_does_not_collapse() {
    simulate(|| check_late_overload(true, Duration::from_millis(100), Duration::from_secs(15)));
}

#[test]
#[ignore = "slow: left to the gate"]
fn random_overload_that_reaches_followers_late_does_not_collapse() {
    run_seeds(4, |seed| {
        simulate_seed(seed, || {
            let draw = |end: u64| world().random() % end;
            let spacing = Duration::from_millis(draw(150));
            let delay = Duration::from_secs(5 + draw(15));
            check_late_overload(draw(2) == 0, spacing, delay);
        });
    });
}

/// Links or state machines take ten commands a second, so a whole batch may outlast the timeout.
#[test]
#[ignore = "slow: left to the gate"]
fn random_overload_by_batches_keeps_goodput_and_certain_outcomes() {
    run_seeds(4, |seed| {
        simulate_seed(seed, || {
            let draw = |end: u64| world().random() % end;
            let cluster =
                Cluster::new(3).with_config(|it| it.request_timeout = TIMEOUT).start_all();
            let batch = 4 << draw(4);
            let mut clients = Clients {
                count: Clients::CROWD.count / batch,
                batch: batch as usize,
                spacing: Duration::from_millis(draw(150)) * batch,
                measured: Duration::from_secs(30),
                ..Clients::CROWD
            };
            if draw(2) == 0 {
                cluster.set_links(Link::throttled(200_000), |_, _| true);
            } else {
                slow_down_all(&cluster, Work::Apply, Duration::from_millis(100));
                clients.command_bytes = 100;
            }

            let (applied, unknown) = clients.overload(&cluster);
            assert!(applied >= 150, "{applied} of 300 applied: {clients:?}");
            assert!(4 * unknown <= applied, "{unknown} unknown, {applied} applied: {clients:?}");
        });
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn burst_after_quiet_time_or_outage_is_not_shed() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        let node = cluster.leader_node().with_timeout(TIMEOUT);
        let burst = || {
            let all: Vec<_> = (0..100).map(|_| node.submit(vec![0; 1000].into())).collect();
            let is_shed = |it: &Result<_, _>| *it == Err(NotApplied::Busy.into());
            all.into_iter().map(block_on).filter(is_shed).count()
        };
        assert_eq!(node.propose(1), Ok(1));
        assert_eq!(burst(), 0);
        let disks = |time| (1..=3).for_each(|it| cluster.machine(it).set_sync_time(time));
        disks(Some(Duration::from_millis(900)));
        assert!(node.with_timeout(Duration::from_secs(30)).propose(1).is_ok());
        disks(None);
        advance_time(TIMEOUT);
        assert_eq!(burst(), 0);
    });
}

type Write = Task<Result<Bytes, ProposeError>>;

/// An open loop: small writes come at their rate, whatever the answers are.
#[derive(Clone, Copy, Debug)]
struct Load {
    node: usize,
    /// A node that gets every other write.
    second_node: Option<usize>,
    per_second: u64,
    timeout: Duration,
}

impl Load {
    fn new(node: usize, per_second: u64, timeout: Duration) -> Self {
        Self { node, second_node: None, per_second, timeout }
    }

    fn offer(self, cluster: &Cluster, seconds: u64) -> Vec<Write> {
        self.offer_through(cluster, seconds, Node::submit)
    }

    fn offer_through(
        self,
        cluster: &Cluster,
        seconds: u64,
        submit: impl Fn(&Node, Bytes) -> Write,
    ) -> Vec<Write> {
        let nodes = [self.node, self.second_node.unwrap_or(self.node)]
            .map(|it| cluster.node(it).with_timeout(self.timeout));
        let write = |number: u64| {
            // In ten bursts a second, because each round of messages is costly to simulate.
            if number.is_multiple_of(self.per_second / 10) {
                advance_time(Duration::from_millis(100));
            }
            submit(&nodes[number as usize % 2], vec![0; 100].into())
        };
        (0..seconds * self.per_second).map(write).collect()
    }

    /// The longest time for one write that leaves the state machine half idle. The backlog of an
    /// earlier latency reaches it at once, and must neither make it lag nor time out.
    fn apply_time(self, latency: Duration) -> Duration {
        let for_backlog = (self.timeout / 4).min(self.timeout.saturating_sub(latency));
        let busy_share = for_backlog.div_duration_f64(latency).min(0.5);
        let millis = Duration::from_secs(1).mul_f64(busy_share).as_millis() as u64;
        // The simulation would round a part of a millisecond up.
        Duration::from_millis((millis / self.per_second).max(1))
    }

    /// Calls `offer` while the other nodes are down.
    fn in_outage(
        self,
        cluster: &mut Cluster,
        offer: impl FnOnce(&Cluster) -> Vec<Write>,
    ) -> Vec<Write> {
        let others = || (1..=3).filter(|&it| it != self.node);
        for it in others() {
            cluster.kill(it);
        }
        let writes = offer(cluster);
        for it in others() {
            cluster.start(it);
        }
        writes
    }
}

#[derive(Debug, Default)]
struct Outcomes {
    offered: usize,
    applied: usize,
    shed: usize,
}

fn count_outcomes(writes: Vec<Write>) -> Outcomes {
    let mut counts = Outcomes { offered: writes.len(), ..Outcomes::default() };
    for outcome in writes.into_iter().map(block_on) {
        counts.applied += usize::from(outcome.is_ok());
        counts.shed += usize::from(outcome == Err(NotApplied::Busy.into()));
    }
    counts
}

fn slow_down_all(cluster: &Cluster, work: Work, time: Duration) {
    (1..=3).for_each(|it| cluster.machine(it).slow_down(work, time * 9 / 10..=time));
}

#[test]
#[ignore = "slow: left to the gate"]
fn writes_that_have_waited_through_outage_are_not_shed() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        // More than one batch waits.
        let load = Load::new(cluster.leader(), 400, TIMEOUT);
        assert_eq!(cluster.propose(load.node, 1), Ok(1));
        let mut writes = load.in_outage(&mut cluster, |it| load.offer(it, 3));
        writes.extend(load.offer(&cluster, 1));
        assert_eq!(count_outcomes(writes).shed, 0);
    });
}

/// One segment holds a run: a new one would take several syncs more.
fn start_with_large_segments() -> Cluster {
    Cluster::new(3).with_config(|it| it.segment_bytes = 4 << 20).start_all()
}

#[test]
#[ignore = "slow: left to the gate"]
fn writes_that_slow_disks_serve_in_time_are_not_shed() {
    simulate(|| {
        let cluster = start_with_large_segments();
        assert_eq!(cluster.propose(1, 1), Ok(1));
        // More than one batch waits.
        let load = Load::new(cluster.leader(), 500, Duration::from_secs(5));
        let mut writes = load.offer(&cluster, 1);
        slow_down_all(&cluster, Work::Sync, Duration::from_millis(1500));
        writes.extend(load.offer(&cluster, 20));
        let seen = count_outcomes(writes);
        assert_eq!(seen.applied, seen.offered, "{seen:?}");
    });
}

/// Slowness is no overload: below half of what the majority can carry, at most 1 % is shed,
/// beside the writes that fall under the promise's [limit](SheddingLimit).
#[test]
#[ignore = "slow: left to the gate"]
fn random_slowness_and_outages_below_half_of_capacity_are_not_shed() {
    run_seeds(test_size::share(16), |seed| {
        simulate_seed(seed, move || {
            let draw = |end: u64| world().random() % end;
            let mut cluster = start_with_large_segments();
            assert_eq!(cluster.propose(1, 1), Ok(1));
            let timeout = Duration::from_secs(3 + draw(8));
            let mut load = Load::new(1 + draw(3) as usize, 20 << draw(5), timeout);
            let limit = SheddingLimit::new(&cluster, timeout);
            let offer = |load: Load, cluster: &Cluster, seconds| {
                load.offer_through(cluster, seconds, |node, command| limit.submit(node, command))
            };
            let (mut writes, mut history) = (offer(load, &cluster, 1), Vec::new());
            let mut latency = Duration::ZERO;
            for _ in 0..3 {
                // Clients begin late at a follower, whose first writes may meet a fault.
                if load.second_node.is_none() && draw(4) == 0 {
                    let follows =
                        |&it: &usize| cluster.node(it).status().raft.role != RoleKind::Leader;
                    load.second_node = (1..=3).filter(|&it| it != load.node).find(follows);
                }
                // A write takes up to three syncs or round trips.
                let slow = (timeout / 100 * (10 + draw(28) as u32).min(32)).min(SLOWNESS_MAX);
                let had_outage = history.iter().any(|&(it, _, _)| it == "outage");
                let mut kinds = vec!["sync", "link"];
                // An outage would kill the clients of the second node.
                kinds.extend(load.second_node.is_none().then_some("outage"));
                // After an outage, the replay of the log would overload a slow state machine.
                kinds.extend((!had_outage).then_some("apply"));
                let fault = kinds[draw(kinds.len() as u64) as usize];
                let seconds = 2 + draw(10);
                // The backlog of an outage is load for the links: up to the writes of one timeout.
                let per_second = load.per_second * if had_outage { 2 } else { 1 };
                let half_busy = Duration::from_micros(500_000 / per_second);
                let round_trip = slow.min(half_busy * WRITES_PER_ROUND_TRIP);
                let apply = load.apply_time(latency);
                latency = if fault == "apply" { Duration::ZERO } else { slow * 3 };
                history.push((fault, slow, seconds));
                let time_of = |kind, time| if kind == fault { time } else { Duration::ZERO };
                slow_down_all(&cluster, Work::Sync, time_of("sync", slow));
                slow_down_all(&cluster, Work::Apply, time_of("apply", apply));
                cluster.set_links(Link::delayed(time_of("link", round_trip / 2)), |_, _| true);
                writes.extend(match fault {
                    "outage" => load.in_outage(&mut cluster, |it| offer(load, it, seconds)),
                    _ => offer(load, &cluster, seconds),
                });
            }
            // On slow links, an election can outlast the faults. The load goes on meanwhile.
            let deadline = world().now() + Duration::from_secs(30);
            while cluster.node(load.node).status().raft.leader.is_none() {
                assert!(world().now() < deadline, "seed {seed}: no leader after {history:?}");
                writes.extend(offer(load, &cluster, 1));
            }
            writes.extend(offer(load, &cluster, 2));
            let seen = count_outcomes(writes);
            assert!(seen.applied >= load.per_second as usize * 2, "seed {seed}: {seen:?}");
            let shed = seen.shed - limit.excused();
            assert!(100 * shed <= seen.offered, "seed {seed}: {seen:?} {load:?} {history:?}");
        });
    });
}

/// One batch of these writes takes many timeouts.
#[test]
#[ignore = "slow: left to the gate"]
fn overload_of_slow_state_machines_keeps_goodput() {
    for at_leader in [true, false] {
        simulate(move || {
            let cluster = Cluster::start_new(3);
            assert_eq!(cluster.propose(1, 1), Ok(1));
            slow_down_all(&cluster, Work::Apply, Duration::from_millis(50));
            let node = if at_leader { cluster.leader() } else { cluster.follower() };
            let load = Load::new(node, 60, TIMEOUT);
            let seen = count_outcomes(load.offer(&cluster, 30));
            assert!(seen.applied >= seen.offered / 4, "{seen:?}");
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn overload_of_links_too_narrow_for_one_batch_keeps_goodput() {
    simulate(|| {
        let cluster = Cluster::new(3).with_config(send_few_heartbeats).start_all();
        assert_eq!(cluster.propose(1, 1), Ok(1));
        cluster.set_links(Link::throttled(8000), |_, _| true);
        let load = Load::new(cluster.leader(), 150, TIMEOUT);
        let seen = count_outcomes(load.offer(&cluster, 40));
        assert!(seen.applied >= seen.offered / 10, "{seen:?}");
    });
}
