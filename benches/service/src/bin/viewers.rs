//! Many viewers follow one changing top 10 through one balancer, with default options.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, Instant};

use clap::Parser;
use futures_util::future::join_all;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use service_bench::load::{Failure, quantile};
use service_bench::ours::{self, Connection, Setup, connect};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{sleep, timeout};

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
    #[arg(long, default_value = "../../target/dist/leaderboard")]
    leaderboard: Vec<PathBuf>,
    /// So many connect, or fewer if one is refused
    #[arg(long, default_value_t = 15_000)]
    viewers: usize,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    let options = Options::parse();
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    let mut results = vec![Vec::new(); options.leaderboard.len()];
    for pass in 1..=options.passes {
        eprintln!("pass {pass} of {}", options.passes);
        for (program, passes) in options.leaderboard.iter().zip(&mut results) {
            passes.push(LocalSet::new().run_until(measure(program, options.viewers)).await?);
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

async fn measure(program: &Path, wanted: usize) -> Result<[f64; FIGURES.len()], Failure> {
    let dir = tempfile::tempdir()?;
    let (servers, endpoints) = ours::start(program, dir.path(), &Setup::default()).await?;
    ours::leader(endpoints.nodes[0]).await?;
    let mut writer = Connection::open(endpoints.balancer).await?;
    for player in 0..10 {
        writer.vote(&format!("starter-{player:08}"), 0).await?;
    }
    let balancer_kb = || servers.memory().last().map_or(0.0, |it| it.2 as f64 * 1048.576);
    let (before, scores, mut viewers) = (balancer_kb(), Rc::new(Scores::default()), 0);
    let mut is_full = false;
    while viewers < wanted && !is_full {
        let wave =
            (0..CONNECTING_MAX.min(wanted - viewers)).map(|_| open_stream(endpoints.balancer));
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
    let mut writes = Vec::new();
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
    for node in endpoints.nodes {
        let metrics = Connection::open(node).await?.get("/metrics").await?;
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

/// `None` if it is refused.
async fn open_stream(balancer: SocketAddr) -> Result<Option<BufReader<TcpStream>>, Failure> {
    let mut stream = BufReader::with_capacity(2048, connect(balancer).await?);
    stream.write_all(b"GET /v1/boards/default/stream?n=10 HTTP/1.1\r\nhost: bench\r\n\r\n").await?;
    let mut status = String::new();
    stream.read_line(&mut status).await?;
    Ok(status.starts_with("HTTP/1.1 200").then_some(stream))
}

async fn follow(mut stream: BufReader<TcpStream>, scores: Rc<Scores>) {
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
