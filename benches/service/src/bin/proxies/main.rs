//! The cost of a proxy: clients send the same requests to three nodes directly, through the
//! balancer and through HAProxy, in turn. A second balancer sends writes to all nodes in turn
//! instead of to the leader.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use load::{Client, Failure, Outcome, Work, run};
use ours::{Connection, Setup, leader};
use servers::{Servers, free_addresses, listens};
use service_bench::{load, ours, servers};

mod haproxy;

/// The balancer beside HAProxy, and beside none.
#[derive(Debug, Parser)]
struct Options {
    /// How often each way is taken with each work, in turn with the others
    #[arg(default_value_t = 5)]
    passes: usize,
    /// Seconds for each work, way and pass
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
    /// The program of the leaderboard
    #[arg(long, default_value = "../../target/release/leaderboard")]
    leaderboard: PathBuf,
    /// The program of HAProxy
    #[arg(long, default_value = "haproxy")]
    haproxy: PathBuf,
    /// Threads of HAProxy; as many as there are processors, unless set
    #[arg(long)]
    haproxy_threads: Option<usize>,
    /// Only this work, such as write,64: to look at it with a profiler
    #[arg(long)]
    only: Option<String>,
    /// Where the logs are; the target directory must lie on a real disk
    #[arg(long, default_value = "../target")]
    dir: PathBuf,
}

const WORKS: [(Work, usize); 4] =
    [(Work::Read, 1), (Work::Read, 64), (Work::Write, 1), (Work::Write, 64)];

/// The ways to the nodes, as in the table.
const WAYS: [&str; 4] = ["directly", "balancer", "… in turn", "HAProxy"];
const BALANCER: usize = 1;
const IN_TURN: usize = 2;
const HAPROXY: usize = 3;

/// Reads are local and short. Writes are the same as in `benches/service`.
struct BenchClient(Connection);

impl Client for BenchClient {
    async fn run_load(&mut self, work: Work, name: &str) -> Result<(), Failure> {
        match work {
            Work::Read => self.0.get("/top_n_scores?consistency=stale").await.map(drop),
            _ => self.0.run_load(work, name).await,
        }
    }
}

struct Testbed {
    nodes: Vec<SocketAddr>,
    leader: SocketAddr,
    /// The addresses by way. The first one is not used.
    proxies: [SocketAddr; 4],
    servers: Vec<Servers>,
}

impl Testbed {
    async fn start(options: &Options, dir: &std::path::Path) -> Result<Self, Failure> {
        haproxy::check_installed(&options.haproxy)?;
        let (servers, doors) = ours::start(&options.leaderboard, dir, &Setup::default()).await?;
        let leader = doors.nodes[leader(doors.nodes[0]).await? - 1];
        let addresses = free_addresses(2)?;
        let mut others = Servers::none();
        let nodes = doors.nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let arguments = [
            "balancer".to_owned(),
            format!("--listen={}", addresses[0]),
            format!("--nodes={nodes}"),
            "--writes=round-robin".to_owned(),
        ];
        others.start("balancer-in-turn", &options.leaderboard, &arguments, dir)?;
        let threads = options.haproxy_threads;
        let config = haproxy::configure(dir, addresses[1], &doors.nodes, leader, threads)?;
        let arguments = ["-db".to_owned(), "-f".to_owned(), config.display().to_string()];
        others.start("haproxy", &options.haproxy, &arguments, dir)?;
        for address in &addresses {
            listens(*address).await?;
        }
        let proxies = [leader, doors.balancer, addresses[0], addresses[1]];
        Ok(Self { nodes: doors.nodes, leader, proxies, servers: vec![servers, others] })
    }

    fn processor_time(&self) -> Duration {
        self.servers.iter().flat_map(Servers::processor_times).sum()
    }

    /// Runs this many clients, and also returns the processor time of all servers.
    async fn run_load(
        &self,
        way: usize,
        work: Work,
        count: usize,
        time: Duration,
    ) -> Result<(Outcome, Duration), Failure> {
        let mut clients = Vec::with_capacity(count);
        for client in 0..count {
            let to = match work {
                _ if way != 0 => self.proxies[way],
                Work::Write | Work::Batch | Work::Lift => self.leader,
                Work::Read | Work::Top => self.nodes[client % self.nodes.len()],
            };
            clients.push(BenchClient(Connection::open(to).await?));
        }
        let before = self.processor_time();
        let outcome = run(clients, work, time, usize::MAX).await;
        Ok((outcome, self.processor_time() - before))
    }
}

/// The results of one kind of work on one way, by pass.
#[derive(Default)]
struct Measured {
    per_second: Vec<f64>,
    p50: Vec<f64>,
    p99: Vec<f64>,
    micros_each: Vec<f64>,
    errors: u64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    let options = Options::parse();
    std::fs::create_dir_all(&options.dir)?;
    let dir = tempfile::tempdir_in(&options.dir)?;
    let place = Testbed::start(&options, dir.path()).await?;
    let time = Duration::from_secs_f64(options.seconds);
    // First create all names, and let the balancers find the leader and open their connections.
    for way in 0..WAYS.len() {
        for work in [Work::Write, Work::Read] {
            place.run_load(way, work, 16, Duration::from_secs(1)).await?;
        }
    }
    let mut measured: [[Measured; 4]; 4] = Default::default();
    for pass in 0..options.passes {
        for (at, (work, clients)) in WORKS.into_iter().enumerate() {
            let name = format!("{work:?},{clients}").to_lowercase();
            if options.only.as_ref().is_some_and(|only| *only != name) {
                continue;
            }
            // Each pass begins with another way.
            for way in (0..WAYS.len()).map(|way| (way + pass) % WAYS.len()) {
                let (outcome, spent) = place.run_load(way, work, clients, time).await?;
                let kept = &mut measured[at][way];
                kept.per_second.push(outcome.per_second());
                kept.p50.push(outcome.quantile(0.5));
                kept.p99.push(outcome.quantile(0.99));
                kept.micros_each.push(spent.as_secs_f64() * 1e6 / outcome.answers().max(1) as f64);
                kept.errors += outcome.errors();
            }
        }
        eprintln!("pass {} of {}", pass + 1, options.passes);
    }
    if place.nodes[leader(place.nodes[0]).await? - 1] != place.leader {
        return Err("another node leads now: what was measured is not what it says".into());
    }
    measure_and_print(&measured);
    Ok(())
}

fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    let mut sorted: Vec<f64> = values.into_iter().collect();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
}

/// The median of the ratios within each pass.
fn ratio(these: &[f64], those: &[f64]) -> f64 {
    median(these.iter().zip(those).map(|(this, that)| this / that))
}

fn measure_and_print(measured: &[[Measured; 4]; 4]) {
    println!(
        "{:10} {:10} {:>9} {:>8} {:>8} {:>8} {:>7}",
        "", "", "answers/s", "p50 ms", "p99 ms", "cpu µs", "errors"
    );
    for ((work, clients), ways) in WORKS.iter().zip(measured) {
        for (way, it) in WAYS.iter().zip(ways).filter(|(_, it)| !it.per_second.is_empty()) {
            println!(
                "{:10} {way:10} {:>9.0} {:>8.2} {:>8.2} {:>8.0} {:>7}",
                format!("{work:?}, {clients}"),
                median(it.per_second.iter().copied()),
                median(it.p50.iter().copied()),
                median(it.p99.iter().copied()),
                median(it.micros_each.iter().copied()),
                it.errors
            );
        }
    }
    println!("\nmedians of ratios within a pass:  answers/s   p50   p99   cpu");
    for (name, this, that) in
        [("balancer / HAProxy", BALANCER, HAPROXY), ("to the leader / in turn", BALANCER, IN_TURN)]
    {
        for ((work, clients), ways) in WORKS.iter().zip(measured) {
            let (this, that) = (&ways[this], &ways[that]);
            if !this.per_second.is_empty() {
                println!(
                    "{name:24} {:10} {:>7.2} {:>5.2} {:>5.2} {:>5.2}",
                    format!("{work:?}, {clients}"),
                    ratio(&this.per_second, &that.per_second),
                    ratio(&this.p50, &that.p50),
                    ratio(&this.p99, &that.p99),
                    ratio(&this.micros_each, &that.micros_each)
                );
            }
        }
    }
}
