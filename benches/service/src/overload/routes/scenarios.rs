//! Loads that no single route shows: a mixture of routes, and a wave of bans.

use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use futures_util::future::{join, join_all};
use leaderboard_app_ledger::Ledger;
use service_bench::Failure;
use service_bench::client::connection::{Connection, Request};
use service_bench::client::credentials::Sender;
use service_bench::cluster::Cluster;
use tokio::time::{sleep, timeout};

use super::data::{self, CHEAP_BOARD};
use super::list::{Data, ROWS};
use super::requests::Requests;
use super::watch::Watch;
use crate::overload::call::{Play, Work};
use crate::overload::load::{Callers, Load, Pace};
use crate::overload::viewers::Viewers;
use crate::overload::{name, scores, start_cluster};

const SECOND: Duration = Duration::from_secs(1);
const CALLER_TIMEOUT: Duration = Duration::from_secs(10);

const VIEWERS: usize = 2000;

/// The row by route, or single scores and neighbours; the share of its own capacity that is offered;
/// the connections that measure this capacity, and those of the overload.
const MIXTURE: [(&str, f64, usize, usize); 5] = [
    ("play", 1.0, 256, 8000),
    ("scores", 0.7, 64, 1000),
    ("ranks-600", 0.7, 64, 3000),
    ("export", 0.3, 8, 100),
    ("import", 0.3, 1, 50),
];

const LEAGUES: usize = 19_990;
const BANS: usize = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// Five routes that together get three times the capacity, beside 2,000 viewers
    Mixture,
    /// 500 bans at once, with 19,990 boards
    BanWave,
}

/// One route of the mixture, on a board of its own.
struct Part {
    name: &'static str,
    board: &'static str,
    work: Arc<dyn Work>,
    capacity: f64,
    offered: f64,
    connections: usize,
    ledger: Ledger,
}

/// Prints a line for each scenario, number of threads, pass and system.
pub async fn compare(options: &crate::Options, scenarios: &[Scenario]) -> Result<(), Failure> {
    for scenario in scenarios {
        for &threads in &options.trials.threads {
            for system in (0..options.passes).flat_map(|_| options.trials.systems()) {
                let limit = if *scenario == Scenario::Mixture { "256MiB" } else { "2GiB" };
                let flags = [format!("--memory-max={limit}")];
                let cluster = start_cluster(options, system, threads, &flags).await?;
                println!("{}, {}, --threads {threads}", name(scenario), name(&system));
                match scenario {
                    Scenario::Mixture => mixture(cluster).await?,
                    Scenario::BanWave => ban_wave(cluster).await?,
                }
            }
        }
    }
    Ok(())
}

async fn mixture(mut cluster: Cluster) -> Result<(), Failure> {
    let mut parts = Vec::new();
    for entry in MIXTURE {
        parts.push(Part::prepare(&cluster, entry).await?);
    }
    let _viewers = Viewers::start(&cluster.proxies, VIEWERS).await?;
    let mut loads = Vec::new();
    for part in &mut parts {
        loads.push(part.start(&cluster, part.connections, Pace::PerSecond(part.offered))?);
    }
    let watch = Watch::start(&cluster).await?;
    let measure =
        async |seconds| join_all(loads.iter().map(|it| it.measure(SECOND * seconds))).await;
    measure(3).await;
    let served = measure(9).await;
    loads.iter().zip(&parts).for_each(|(load, part)| load.set_rate(part.offered / 9.0));
    measure(5).await;
    let calm = measure(5).await;
    let elections = watch.finish(Instant::now()).await.0.elections;
    let mut total = 0.0;
    for (at, (load, part)) in loads.into_iter().zip(&mut parts).enumerate() {
        let counts;
        (counts, part.ledger) = load.stop();
        let (share, back) = (served[at] / part.capacity, calm[at] / (part.offered / 9.0));
        total += share;
        println!(
            "  {:10} capacity {:7.1}, served {share:.2}; afterwards {back:.2} of its rate; errors {:?}",
            part.name, part.capacity, counts.errors
        );
    }
    println!("  served {total:.2} of the capacity; elections {elections:?}");
    cluster.restart().await?; // Abandoned exports may still hold their slots.
    for part in parts.iter().filter(|part| !part.ledger.is_empty()) {
        scores::check(&cluster, &part.ledger, part.board).await?;
    }
    Ok(())
}

impl Part {
    /// Fills its board, and measures its capacity.
    async fn prepare(
        cluster: &Cluster,
        (name, share, few_connections, connections): (&'static str, f64, usize, usize),
    ) -> Result<Self, Failure> {
        let (board, work): (_, Arc<dyn Work>) = match ROWS.iter().find(|row| row.name == name) {
            Some(row) => {
                row.data.fill_board(&cluster.nodes[0], name).await?;
                (name, Arc::new(Requests::new(row).on_board(name)))
            }
            None => ("default", Arc::new(Play { board: "default" })),
        };
        let ledger = Ledger::default();
        let mut part = Self { name, board, work, capacity: 0.0, offered: 0.0, connections, ledger };
        let load = part.start(cluster, few_connections, Pace::ClosedLoop)?;
        load.measure(SECOND).await;
        part.capacity = load.measure(3 * SECOND).await;
        (part.offered, part.ledger) = (share * part.capacity, load.stop().1);
        if part.capacity == 0.0 {
            Err(format!("no call of {name} succeeds").into())
        } else {
            Ok(part)
        }
    }

    fn start(
        &mut self,
        cluster: &Cluster,
        connections: usize,
        pace: Pace,
    ) -> Result<Load, Failure> {
        let work = Arc::clone(&self.work);
        let callers =
            Callers { work, connections, attempt_timeout: CALLER_TIMEOUT, reconnect: false };
        Load::start(&cluster.proxies, callers, pace, mem::take(&mut self.ledger))
    }
}

async fn ban_wave(mut cluster: Cluster) -> Result<(), Failure> {
    let (node, proxies) = (cluster.nodes[0].clone(), cluster.proxies.clone());
    Data::Nothing.fill(&node).await?;
    data::fill_leagues(&node, LEAGUES).await?;
    let mut watch = Watch::start(&cluster).await?;
    watch.start_cheap_calls(&proxies, Ledger::default())?;
    let ban = async |number: usize| {
        let target = format!("/v1/bans/{}", data::league_player(number, 0));
        let request = Request::get(Sender::Operator, target).with_method("PUT");
        let mut connection = Connection::default();
        let answer = timeout(2 * CALLER_TIMEOUT, connection.send(&proxies[0], request)).await;
        answer.is_ok_and(|it| it.is_ok_and(|it| it.error.is_none()))
    };
    let (answers, ()) = join(join_all((0..BANS).map(ban)), sleep(CALLER_TIMEOUT)).await;
    let end = Instant::now();
    sleep(2 * SECOND).await; // The last calls get time to succeed.
    let (harm, ledger) = watch.finish(end).await;
    println!(
        "  cheap calls: {} of {} succeed, median wait {} ms, longest {} ms; {} bans succeed; elections {:?}",
        harm.cheap.successes,
        harm.cheap.calls,
        harm.cheap.median.as_millis(),
        harm.cheap.worst.as_millis(),
        answers.iter().filter(|it| **it).count(),
        harm.elections
    );
    cluster.restart().await?;
    scores::check(&cluster, &ledger, CHEAP_BOARD).await
}
