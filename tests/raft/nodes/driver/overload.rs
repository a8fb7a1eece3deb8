//! More proposals than links or state machines can take within the clients' timeouts, and slowness
//! that only looks like that. `SHEDDING_SEEDS` sets the number of random runs.

use std::time::Duration;

use node_tests::seeds::{run_seeds, variable};
use node_tests::simulated::{
    Cluster, advance_time, block_on, send_few_heartbeats, simulate, simulate_seed, world,
};
use raft_grpc::{NotApplied, ProposeError};
use raft_testkit::{Link, Task, Work};
use tokio::time::{Instant, sleep};

const COMMAND_BYTES: usize = 20_000;
const TIMEOUT: Duration = Duration::from_secs(2);
/// The first wave of clients meets a queue that nobody has measured yet.
const WARM_UP: Duration = Duration::from_secs(15);
const MEASURED: Duration = Duration::from_secs(10);

/// A simulated connection carries 64 KiB in a round trip, and a write of a [`Load`] takes 150 bytes.
const WRITES_PER_ROUND_TRIP: u32 = (64 << 10) / 150;

/// The proposals after the warm-up that are applied, and those with an unknown outcome.
fn overload(cluster: &Cluster, clients: usize) -> (usize, usize) {
    let client = |number: usize| {
        cluster.node(1 + number % 3).spawn(async |node| {
            let (begun, mut counts) = (Instant::now(), (0, 0));
            while begun.elapsed() < WARM_UP + MEASURED {
                let command = vec![0; COMMAND_BYTES].into();
                let outcome = node.propose_within(command, TIMEOUT).await;
                let counts_now =
                    usize::from((WARM_UP..WARM_UP + MEASURED).contains(&begun.elapsed()));
                match outcome {
                    Ok(_) => counts.0 += counts_now,
                    Err(ProposeError::Unknown(_)) => counts.1 += counts_now,
                    Err(_) => sleep(Duration::from_millis(100)).await,
                }
            }
            counts
        })
    };
    let clients: Vec<_> = (0..clients).map(client).collect();
    clients.into_iter().map(block_on).fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1))
}

#[test]
#[ignore = "slow: left to the gate"]
fn overload_of_slow_links_keeps_goodput_and_certain_outcomes() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        assert_eq!(cluster.propose(1, 1), Ok(1));
        cluster.set_links(Link::throttled(400_000), |_, _| true);
        let (peak, _) = overload(&cluster, 9);
        let (applied, unknown) = overload(&cluster, 96);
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
        // A link carries 100 commands in the measured time.
        cluster.set_links(Link::throttled(200_000), |_, _| true);
        let (applied, _) = overload(&cluster, 96);
        assert!(applied >= 50, "{applied} applied");
    });
}

#[test]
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

type Write = Task<Result<bytes::Bytes, ProposeError>>;

/// An open loop: small writes come at their rate, whatever the answers are.
#[derive(Clone, Copy, Debug)]
struct Load {
    node: usize,
    per_second: u64,
    timeout: Duration,
}

impl Load {
    fn offer(self, cluster: &Cluster, seconds: u64) -> Vec<Write> {
        let node = cluster.node(self.node).with_timeout(self.timeout);
        let write = |number: u64| {
            // In ten bursts a second, because each round of messages is costly to simulate.
            if number.is_multiple_of(self.per_second / 10) {
                advance_time(Duration::from_millis(100));
            }
            node.submit(vec![0; 100].into())
        };
        (0..seconds * self.per_second).map(write).collect()
    }

    /// Offers the load while the other nodes are down.
    fn offer_in_outage(self, cluster: &mut Cluster, seconds: u64) -> Vec<Write> {
        let others = || (1..=3).filter(|&it| it != self.node);
        for it in others() {
            cluster.kill(it);
        }
        let writes = self.offer(cluster, seconds);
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
fn writes_that_have_waited_through_outage_are_not_shed() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        // More than one batch waits.
        let load = Load { node: cluster.leader(), per_second: 400, timeout: TIMEOUT };
        assert_eq!(cluster.propose(load.node, 1), Ok(1));
        let mut writes = load.offer_in_outage(&mut cluster, 3);
        writes.extend(load.offer(&cluster, 1));
        assert_eq!(count_outcomes(writes).shed, 0);
    });
}

/// Slowness is no overload: below half of what the majority can carry, at most 1 % is shed.
#[test]
fn random_slowness_and_outages_below_half_of_capacity_are_not_shed() {
    run_seeds(variable("SHEDDING_SEEDS").unwrap_or(test_size::share(16)), |seed| {
        simulate_seed(seed, move || {
            let draw = |end: u64| world().random() % end;
            // One segment holds the run: a new one would take several syncs more.
            let mut cluster =
                Cluster::new(3).with_config(|it| it.segment_bytes = 4 << 20).start_all();
            assert_eq!(cluster.propose(1, 1), Ok(1));
            let timeout = Duration::from_secs(3 + draw(8));
            let load = Load { node: 1 + draw(3) as usize, per_second: 20 << draw(5), timeout };
            let (mut writes, mut history) = (load.offer(&cluster, 1), Vec::new());
            for _ in 0..3 {
                // A write takes up to three syncs or round trips.
                let slow = timeout / 500 * (50 + draw(51) as u32);
                // After an outage, the replay of the log would overload a slow state machine.
                let kinds = if history.iter().any(|&(it, _, _)| it == "outage") { 3 } else { 4 };
                let fault = ["sync", "link", "outage", "apply"][draw(kinds) as usize];
                let seconds = 2 + draw(10);
                // The backlog of one fault is load in the next: up to the writes of one timeout.
                let per_second = load.per_second * if history.is_empty() { 1 } else { 2 };
                let half_busy = Duration::from_micros(500_000 / per_second);
                let round_trip = slow.min(half_busy * WRITES_PER_ROUND_TRIP);
                history.push((fault, slow, seconds));
                let time_of = |kind, time| if kind == fault { time } else { Duration::ZERO };
                slow_down_all(&cluster, Work::Sync, time_of("sync", slow));
                slow_down_all(&cluster, Work::Apply, time_of("apply", half_busy));
                cluster.set_links(Link::delayed(time_of("link", round_trip / 2)), |_, _| true);
                writes.extend(match fault {
                    "outage" => load.offer_in_outage(&mut cluster, seconds),
                    _ => load.offer(&cluster, seconds),
                });
            }
            // On slow links, an election can outlast the faults. The load goes on meanwhile.
            let deadline = world().now() + Duration::from_secs(30);
            while cluster.node(load.node).status().raft.leader.is_none() {
                assert!(world().now() < deadline, "seed {seed}: no leader after {history:?}");
                writes.extend(load.offer(&cluster, 1));
            }
            writes.extend(load.offer(&cluster, 2));
            let seen = count_outcomes(writes);
            assert!(seen.applied >= load.per_second as usize * 2, "seed {seed}: {seen:?}");
            assert!(100 * seen.shed <= seen.offered, "seed {seed}: {seen:?} {load:?} {history:?}");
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
            let load = Load { node, per_second: 60, timeout: TIMEOUT };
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
        let load = Load { node: cluster.leader(), per_second: 150, timeout: TIMEOUT };
        let seen = count_outcomes(load.offer(&cluster, 40));
        assert!(seen.applied >= seen.offered / 10, "{seen:?}");
    });
}
