//! Measures how long no score is acknowledged after the leader is killed with SIGKILL or restarted
//! with SIGTERM.
//!
//! `cargo bench --bench failover` starts three nodes and a balancer as real processes, and eight
//! clients that add scores through the balancer, each one after the other. It kills the leader
//! twenty times (`-- 50` for fifty) and prints the distribution of the gaps: the longest time
//! between two acknowledgements in the three seconds after each kill. With `-- rolling 50` it
//! restarts each node in turn, fifty times, as in an upgrade. It counts the failed requests, of
//! which there should be none.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::rc::Rc;
use std::time::Duration;

use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::Cluster;
use service_tests::votes::{Outcome, Vote};
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep};

const CLIENTS: usize = 8;
const TIMES: usize = 20;
/// The time to measure after a kill.
const KILL_WINDOW: Duration = Duration::from_secs(3);
/// The time to measure after the end of a restarted node.
const RESTART_WINDOW: Duration = Duration::from_millis(500);
/// The timeout for a restarted node to follow the leader.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(30);

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let rolling = arguments.iter().any(|word| word == "rolling");
    let times = arguments.iter().find_map(|text| text.parse().ok()).unwrap_or(TIMES);
    let how = if rolling { Disruption::Restarted } else { Disruption::Killed };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime
        .map_err(Into::into)
        .and_then(|runtime| runtime.block_on(measure_failover(how, times)))
    {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// The disturbance of a node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Disruption {
    /// The leader is killed with SIGKILL.
    Killed,
    /// Each node in turn is restarted with SIGTERM.
    Restarted,
}

/// The answers to the clients.
#[derive(Default)]
struct ClientStats {
    acknowledged: Vec<Instant>,
    /// The number of answers other than an acknowledgement.
    failed: usize,
}

async fn measure_failover(how: Disruption, times: usize) -> Result<()> {
    let logs = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("failover");
    std::fs::create_dir_all(&logs)?;
    let mut cluster = Cluster::start(&logs).await?;
    let seen = Rc::new(RefCell::new(ClientStats::default()));
    let clients = LocalSet::new();
    for client in 0..CLIENTS {
        clients.spawn_local(run_client(cluster.balancer_address(), client, seen.clone()));
    }
    let gaps = clients.run_until(measure_disruptions(&mut cluster, how, times, &seen)).await?;
    let by_leaders = gaps.iter().filter(|(led, _)| *led).map(|(_, gap)| *gap);
    print_gaps(
        if how == Disruption::Killed { "kills" } else { "restarts of leaders" },
        by_leaders.collect(),
    );
    if how == Disruption::Restarted {
        let others = gaps.iter().filter(|(led, _)| !led).map(|(_, gap)| *gap);
        print_gaps("restarts of followers", others.collect());
        println!("{} requests failed", seen.borrow().failed);
    }
    Ok(())
}

/// For each disturbance: whether the node was the leader, and the longest time without an
/// acknowledgement.
async fn measure_disruptions(
    cluster: &mut Cluster,
    how: Disruption,
    times: usize,
    seen: &RefCell<ClientStats>,
) -> Result<Vec<(bool, Duration)>> {
    let mut gaps = Vec::new();
    let nodes = cluster.ids().count();
    let count = if how == Disruption::Killed { times } else { times * nodes };
    for time in 0..count {
        let leader = wait_for_stable_leader(cluster).await?;
        let node = if how == Disruption::Killed { leader } else { time % nodes + 1 };
        seen.borrow_mut().acknowledged.clear();
        sleep(Duration::from_millis(100)).await;
        if time == 0 {
            seen.borrow_mut().failed = 0; // The cluster's first election is no disruption.
        }
        let begun = Instant::now();
        let window = match how {
            Disruption::Killed => {
                cluster.kill(node).await?;
                KILL_WINDOW
            }
            Disruption::Restarted => {
                let code = cluster.stop(node).await?;
                if code != Some(0) {
                    return Err(format!("node {node} ended with {code:?}").into());
                }
                RESTART_WINDOW
            }
        };
        sleep(window).await;
        let gap = longest_gap(&seen.borrow().acknowledged, begun);
        let role = if node == leader { "which led" } else { "which followed" };
        println!("{:>3}: node {node}, {role}, {:>7.1} ms", time + 1, millis(gap));
        gaps.push((node == leader, gap));
        cluster.restart(node)?;
    }
    Ok(gaps)
}

fn millis(gap: Duration) -> f64 {
    gap.as_secs_f64() * 1e3
}

fn print_gaps(what: &str, mut gaps: Vec<Duration>) {
    let Some(last) = gaps.len().checked_sub(1) else { return };
    gaps.sort_unstable();
    let at = |share: f64| millis(gaps[(last as f64 * share).round() as usize]);
    println!(
        "{} {what}: shortest {:.0} ms, median {:.0} ms, p90 {:.0} ms, p99 {:.0} ms, longest {:.0} ms",
        gaps.len(),
        at(0.0),
        at(0.5),
        at(0.9),
        at(0.99),
        at(1.0),
    );
}

/// Adds scores one after the other, each with its own key, and repeats each until it is
/// acknowledged.
async fn run_client(balancer: SocketAddr, client: usize, seen: Rc<RefCell<ClientStats>>) {
    let (http, player) = (Client::new(), format!("player-{client}"));
    for number in 0..u64::MAX {
        let key = Some(format!("failover-{client}-{number}"));
        let vote = Vote { player: player.clone(), score: 1, key };
        while !matches!(http.add_score(balancer, &vote).await, Ok(Outcome::Acknowledged)) {
            seen.borrow_mut().failed += 1;
            sleep(Duration::from_millis(5)).await;
        }
        seen.borrow_mut().acknowledged.push(Instant::now());
    }
}

/// The longest time between two acknowledgements, beginning with the last one before the kill.
fn longest_gap(acknowledged: &[Instant], killed: Instant) -> Duration {
    let before = acknowledged.partition_point(|&at| at <= killed).saturating_sub(1);
    let mut last = acknowledged.get(before).copied().unwrap_or(killed);
    let mut longest = Duration::ZERO;
    for &at in acknowledged[before..].iter().chain([&Instant::now()]) {
        longest = longest.max(at - last);
        last = at;
    }
    longest
}

/// Waits until all nodes follow one leader and have its log. Returns its id.
async fn wait_for_stable_leader(cluster: &Cluster) -> Result<usize> {
    let (client, deadline) = (Client::new(), Instant::now() + REJOIN_TIMEOUT);
    while Instant::now() < deadline {
        let mut seen = Vec::new();
        for id in cluster.ids() {
            if let Ok(state) = client.get(cluster.address_of(id), "/v1/cluster").await {
                seen.push(state);
            }
        }
        let leader = seen.iter().find(|state| state["role"] == "leader");
        let settled = leader.filter(|leader| {
            let members = leader["members"].as_array();
            let close = |lag: &serde_json::Value| lag.as_u64().is_some_and(|lag| lag < 100);
            members.is_some_and(|all| all.iter().all(|member| close(&member["lag_entries"])))
                && seen.len() == cluster.ids().count()
                && seen.iter().all(|state| state["leader"] == leader["node"])
        });
        if let Some(id) = settled.and_then(|leader| leader["node"].as_u64()) {
            return Ok(usize::try_from(id)?);
        }
        sleep(Duration::from_millis(20)).await;
    }
    Err("the cluster does not settle".into())
}
