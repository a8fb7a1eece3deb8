//! Many viewers follow one changing top 10 through one balancer, with default options.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, Instant};

use clap::Parser;
use futures_util::future::join_all;
use service_bench::Failure;
use service_bench::client::connection::Request;
use service_bench::client::credentials::Sender;
use service_bench::client::events::{Events, subscribe};
use service_bench::cluster::{Cluster, Protocol, Setup};
use service_bench::load::quantile;
use service_bench::ours::Caller;
use service_bench::process::raise_file_limit;
use tokio::io::AsyncBufReadExt as _;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{sleep, timeout};

const TARGET: &str = "/v1/boards/default/stream?n=10";

/// Score number `n` goes to a new player, and is `n` points, so it leads the list.
const SCORES: usize = 100;
const SCORE_PAUSE: Duration = Duration::from_millis(50);
const CONNECTING_MAX: usize = 100;
const TIMEOUT: Duration = Duration::from_secs(30);

const FIGURES: [&str; 7] = [
    "viewers",
    "streams at the nodes",
    "kB of the balancer for each viewer",
    "ms from sending a score to its arrival, p50",
    "the same, p99",
    "ms for a write, p50",
    "the same, p99",
];

/// How many viewers a balancer takes, what they cost, and how soon they see a score.
#[derive(Parser)]
struct Options {
    /// Each figure is the median of so many passes
    #[arg(default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
    passes: u8,
    /// The program; give it several times to compare builds
    #[arg(long, default_value = "../../target/release/leaderboard")]
    leaderboard: Vec<PathBuf>,
    /// So many connect, or fewer if one is refused
    #[arg(long, default_value_t = 15_000)]
    viewers: usize,
    /// Viewers use TLS and HTTP/2, as browsers do. The scores then go straight to a node
    #[arg(long)]
    http2: bool,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    let options = Options::parse();
    raise_file_limit()?;
    let mut results = vec![Vec::new(); options.leaderboard.len()];
    for pass in 1..=options.passes {
        eprintln!("pass {pass} of {}", options.passes);
        for (program, passes) in options.leaderboard.iter().zip(&mut results) {
            passes.push(LocalSet::new().run_until(measure(program, &options)).await?);
        }
    }
    for (program, mut passes) in options.leaderboard.iter().zip(results) {
        println!("{}", program.display());
        for (at, name) in FIGURES.iter().enumerate() {
            passes.sort_by(|one, other| one[at].total_cmp(&other[at]));
            println!("{:8.0}  {name}", passes[passes.len() / 2][at]);
        }
    }
    Ok(())
}

#[derive(Default)]
struct Scores {
    sent: RefCell<Vec<Instant>>,
    /// For each viewer and score, the time until its list had that score or a later one.
    arrivals: RefCell<Vec<Duration>>,
    ended: Cell<usize>,
}

async fn measure(program: &Path, options: &Options) -> Result<[f64; FIGURES.len()], Failure> {
    let protocol = if options.http2 { Protocol::Http2WithTls } else { Protocol::Http1 };
    let setup = Setup { protocol, ..Setup::default() };
    let cluster = Cluster::start(program, &std::env::temp_dir(), &setup).await?;
    let (wanted, balancer) = (options.viewers, &cluster.proxies[0]);
    let write_to = if options.http2 { &cluster.nodes[cluster.leader().await?] } else { balancer };
    let mut writer = Caller::open(write_to).await?;
    for player in 0..10 {
        writer.vote(&format!("starter-{player:08}"), 0).await?;
    }
    let process = cluster.processes().pop().ok_or("there is no balancer")?;
    let balancer_kb = || process.memory().map_or(0.0, |it| it.peak_mib as f64 * 1048.576);
    let (before, scores, mut viewers) = (balancer_kb(), Rc::new(Scores::default()), 0);
    let mut is_full = false;
    while viewers < wanted && !is_full {
        let wave = (0..CONNECTING_MAX.min(wanted - viewers))
            .map(|_| subscribe(balancer, Request::get(Sender::Visitor, TARGET.into())));
        for stream in timeout(TIMEOUT, join_all(wave)).await? {
            match stream? {
                Some(stream) => {
                    spawn_local(follow(stream, Rc::clone(&scores)));
                    viewers += 1;
                }
                None => is_full = true,
            }
        }
    }
    // The first connection may have timed out meanwhile.
    let (mut writer, mut writes) = (Caller::open(write_to).await?, Vec::new());
    for score in 1..=SCORES {
        let sent = Instant::now();
        scores.sent.borrow_mut().push(sent);
        writer.vote(&format!("player-{score:09}"), score as u64).await?;
        writes.push(sent.elapsed());
        sleep(SCORE_PAUSE.saturating_sub(sent.elapsed())).await;
    }
    let deadline = Instant::now() + TIMEOUT;
    while scores.arrivals.borrow().len() < viewers * SCORES {
        if Instant::now() > deadline {
            return Err(
                format!("scores are missing; {} streams have ended", scores.ended.get()).into()
            );
        }
        sleep(SCORE_PAUSE).await;
    }
    let mut streams = 0.0;
    for node in &cluster.nodes {
        let metrics = node.get("/metrics").await?;
        let count = metrics.lines().find_map(|line| line.strip_prefix("sse_clients "));
        streams += count.ok_or("a node does not count its streams")?.parse::<f64>()?;
    }
    let [arrivals, writes] = [scores.arrivals.take(), writes].map(|mut times| {
        times.sort_unstable();
        [0.5, 0.99].map(|part| quantile(&times, part))
    });
    let each = (balancer_kb() - before) / viewers as f64;
    Ok([viewers as f64, streams, each, arrivals[0], arrivals[1], writes[0], writes[1]])
}

async fn follow(mut stream: Events, scores: Rc<Scores>) {
    let (mut line, mut seen) = (String::new(), 0);
    while let Ok(1..) = stream.read_line(&mut line).await {
        let best = line.split_once(":\"player-").and_then(|(_, rest)| rest.get(..9)?.parse().ok());
        if let Some(best) = best.filter(|best| *best > seen) {
            let now = Instant::now();
            let sent = &scores.sent.borrow()[seen..best];
            scores.arrivals.borrow_mut().extend(sent.iter().map(|sent| now - *sent));
            seen = best;
        }
        line.clear();
    }
    scores.ended.set(scores.ended.get() + 1);
}
