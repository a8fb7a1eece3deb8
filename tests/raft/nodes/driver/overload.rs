//! More proposals than links or disks can take within the clients' timeouts.

use std::time::Duration;

use node_tests::simulated::{Cluster, advance_time, block_on, simulate};
use raft_grpc::{NotApplied, ProposeError};
use raft_testkit::Link;
use tokio::time::{Instant, sleep};

const COMMAND_BYTES: usize = 20_000;
const TIMEOUT: Duration = Duration::from_secs(2);
/// The first wave of clients meets a queue that nobody has measured yet.
const WARM_UP: Duration = Duration::from_secs(15);
const MEASURED: Duration = Duration::from_secs(10);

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
