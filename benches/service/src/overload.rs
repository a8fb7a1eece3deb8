//! Whether a busy service comes back by itself, and what it serves under lasting overload.
//!
//! Each pass starts a cluster of each system, measures its capacity, and runs the `trials` in turn.
//! The `load` is an open loop of `call`s, each over a connection of its own. At the end, the `scores`
//! show how often each write has counted. `routes` has a second table, with a row for each route,
//! and the scenarios that mix them.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use service_bench::Failure;
use service_bench::cluster::{Access, Cluster, Protocol, Setup};
use service_bench::process::raise_file_limit;

use crate::report::{in_turn, median};
use trials::{Row, Trials};

mod call;
mod load;
mod routes;
mod scores;
mod trials;
mod viewers;

/// A proxy needs files for the load's connections, and for its own to the nodes.
const FILES_MIN: u64 = 20_000;

#[derive(Debug, Args)]
#[group(id = "trials", requires = "overload")]
#[command(next_help_heading = "With --overload")]
pub struct Options {
    /// The rows of the table [default: all]
    #[arg(long, value_delimiter = ',')]
    rows: Vec<Row>,
    /// A table by route instead, with these rows [default: all]
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', num_args = 0..=1, conflicts_with = "rows")]
    #[arg(value_parser = routes::names())]
    routes: Option<Vec<String>>,
    /// These scenarios instead
    #[arg(long, value_delimiter = ',', conflicts_with_all = ["rows", "routes"])]
    scenarios: Vec<routes::scenarios::Scenario>,
    /// With --routes, only these loads [default: all]
    #[arg(long, value_delimiter = ',', requires = "routes")]
    loads: Vec<routes::Trial>,
    /// With --routes, the seconds of overload. Callers wait for half as long, but at most 6 s
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u8).range(2..))]
    route_seconds: u8,
    /// The threads of each server; each number gives a table
    #[arg(long, value_delimiter = ',', default_value = "1,4")]
    threads: Vec<usize>,
    /// The columns of the table [default: ours, haproxy and any baseline]
    #[arg(long, value_delimiter = ',')]
    systems: Vec<System>,
    /// Variants of the setup, which all apply at once
    #[arg(long, value_delimiter = ',')]
    with: Vec<Variant>,
    /// Another build of the leaderboard, 0.3.0 or later
    #[arg(long, value_name = "PROGRAM", required_if_eq("systems", "baseline"))]
    baseline: Option<PathBuf>,
    /// The program of HAProxy
    #[arg(long, value_name = "PROGRAM", default_value = "haproxy")]
    haproxy: PathBuf,
    /// Seconds of lasting overload that are measured, after the queues have filled
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
    overload_seconds: u8,
    /// Also print the successes of each second
    #[arg(long)]
    each_second: bool,
    /// Keep the logs and data of each cluster below --dir
    #[arg(long)]
    keep_logs: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum System {
    /// The nodes and the balancer of --leaderboard
    Ours,
    /// The nodes and the balancer of --baseline
    Baseline,
    /// The nodes of --leaderboard behind HAProxy
    Haproxy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Variant {
    /// Callers say in `Request-Timeout` when they give up, as our clients do
    RequestTimeout,
    /// Callers use TLS, with a full handshake for each connection
    Tls,
    /// Callers use TLS and HTTP/2, and eight of them share a connection
    Http2,
    /// Callers spread over two balancers, and fail over between them
    TwoBalancers,
    /// 5,000 of the connections follow top lists. HAProxy has too few places for them
    Viewers,
    /// Callers have player tokens, or a game's key for what no token may do
    Tokens,
    /// Callers have player tokens, and the balancer has no key to open a multiplexed connection
    NoMultiplexing,
}

impl Options {
    fn has(&self, variant: Variant) -> bool {
        self.with.contains(&variant)
    }

    fn protocol(&self) -> Protocol {
        if self.has(Variant::Http2) {
            Protocol::Http2WithTls
        } else if self.has(Variant::Tls) {
            Protocol::Http1WithTls
        } else {
            Protocol::Http1
        }
    }

    fn access(&self) -> Access {
        if self.has(Variant::NoMultiplexing) {
            Access::TokensWithoutMultiplexing
        } else if self.has(Variant::Tokens) {
            Access::Tokens
        } else {
            Access::Open
        }
    }

    /// The capacity is always the first row.
    fn rows(&self) -> Vec<Row> {
        let is_chosen =
            |row: &Row| *row == Row::Capacity || self.rows.is_empty() || self.rows.contains(row);
        Row::value_variants().iter().copied().filter(is_chosen).collect()
    }

    fn systems(&self) -> Vec<System> {
        if !self.systems.is_empty() {
            return self.systems.clone();
        }
        let baseline = self.baseline.is_some().then_some(System::Baseline);
        let haproxy = (!self.has(Variant::Viewers)).then_some(System::Haproxy);
        [Some(System::Ours), baseline, haproxy].into_iter().flatten().collect()
    }
}

/// Prints each trial as it ends, and a table of medians for each number of threads.
pub async fn compare(options: &crate::Options) -> Result<(), Failure> {
    if raise_file_limit()? < FILES_MIN {
        return Err(format!("--overload needs `ulimit -Hn` of {FILES_MIN}").into());
    }
    if options.trials.routes.is_some() {
        return routes::compare(options).await;
    }
    if !options.trials.scenarios.is_empty() {
        return routes::scenarios::compare(options, &options.trials.scenarios).await;
    }
    let systems = options.trials.systems();
    for &threads in &options.trials.threads {
        let measure = async |at: usize| run_pass(options, systems[at], threads).await;
        let columns = in_turn(options.passes, systems.len(), measure).await?;
        println!("\nmedians of {}, --threads {threads}\n", options.passes);
        print_table(&options.trials.rows(), &systems, &columns);
    }
    Ok(())
}

/// A figure for each row.
type Pass = Vec<f64>;

async fn run_pass(
    options: &crate::Options,
    system: System,
    threads: usize,
) -> Result<Pass, Failure> {
    println!("{}, --threads {threads}", name(&system));
    let cluster = start_cluster(options, system, threads, &[]).await?;
    let mut trials = Trials::new(cluster, &options.trials).await?;
    let mut pass = Vec::new();
    for row in options.trials.rows() {
        pass.push(trials.run(row).await?);
    }
    trials.check_writes().await?;
    Ok(pass)
}

/// Starts a system, with the ledger's players.
async fn start_cluster(
    options: &crate::Options,
    system: System,
    threads: usize,
    node_options: &[String],
) -> Result<Cluster, Failure> {
    let trials = &options.trials;
    let setup = Setup {
        threads: Some(threads),
        node_options: node_options.to_vec(),
        wrapper: Vec::new(),
        protocol: trials.protocol(),
        access: trials.access(),
        gets_request_timeout: trials.has(Variant::RequestTimeout),
        has_two_proxies: trials.has(Variant::TwoBalancers),
        haproxy: (system == System::Haproxy).then(|| trials.haproxy.clone()),
        keeps_logs: trials.keep_logs,
    };
    let baseline = trials.baseline.as_ref().filter(|_| system == System::Baseline);
    let program = baseline.unwrap_or(&options.leaderboard[0]);
    let cluster = Cluster::start(program, &options.dir, &setup).await?;
    scores::import(&cluster).await?;
    Ok(cluster)
}

fn print_table(rows: &[Row], systems: &[System], columns: &[Vec<Pass>]) {
    println!("| | {} |", systems.iter().map(name).collect::<Vec<_>>().join(" | "));
    println!("|---|{}", "--:|".repeat(systems.len()));
    let print_row = |title: &str, cell: &dyn Fn(&Vec<Pass>) -> String| {
        println!("| {title} | {} |", columns.iter().map(cell).collect::<Vec<_>>().join(" | "));
    };
    for (at, row) in rows.iter().enumerate() {
        print_row(&row.title(), &|passes| row.format(median(passes.iter().map(|pass| pass[at]))));
    }
    if let Some(baseline) = systems.iter().position(|system| *system == System::Baseline) {
        print_row("capacity, as a ratio to the baseline's in the same pass", &|passes| {
            let pairs = passes.iter().zip(&columns[baseline]);
            format!("{:.2}", median(pairs.map(|(pass, baseline)| pass[0] / baseline[0])))
        });
    }
    println!();
}

/// The name of a value on the command line.
fn name(value: &impl ValueEnum) -> String {
    value.to_possible_value().expect("no value is hidden").get_name().to_owned()
}
