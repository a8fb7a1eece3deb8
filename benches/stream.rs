//! Measures how long it takes until all followers of a board have an acknowledged score.
//!
//! `cargo bench --bench stream` starts three nodes and a balancer as real processes. 1,000 clients
//! follow the first 100 lines through the balancer (`-- 300` for another number, `-- one-node` for
//! all at a single node). It adds one score after the other, with pauses, and prints the time until
//! the last client has each. Then it repeats this while other scores arrive all the time: nodes
//! send changes at most ten times a second, so a score may have to wait.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::rc::Rc;
use std::time::Duration;

use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::Cluster;
use service_tests::votes::{Outcome, Vote};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep, timeout};

const FOLLOWERS: usize = 1000;
const ROUNDS: i64 = 50;
/// The pause between two scores, in which all clients become idle.
const PAUSE: Duration = Duration::from_millis(300);
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of clients that vote all the time.
const VOTERS: usize = 8;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let at_one_node = arguments.iter().any(|word| word == "one-node");
    let count = arguments.iter().find_map(|text| text.parse().ok()).unwrap_or(FOLLOWERS);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let measured = runtime.map_err(Into::into).and_then(|runtime| {
        LocalSet::new().block_on(&runtime, measure_fan_out(count, at_one_node))
    });
    match measured {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// The events that the clients have received.
#[derive(Default)]
struct ReceivedEvents {
    /// The player whose score all clients wait for.
    awaited: RefCell<String>,
    /// The times at which clients received it.
    at: RefCell<Vec<Instant>>,
    following: Cell<usize>,
    news: Notify,
}

impl ReceivedEvents {
    /// Waits until `number` reaches `count`.
    async fn wait_for_count(
        &self,
        what: &str,
        count: usize,
        number: impl Fn() -> usize,
    ) -> Result<()> {
        let all = async {
            while number() < count {
                self.news.notified().await;
            }
        };
        let late = |_| format!("{} of {count} {what} after {WAIT_TIMEOUT:?}", number());
        Ok(timeout(WAIT_TIMEOUT, all).await.map_err(late)?)
    }
}

async fn measure_fan_out(count: usize, at_one_node: bool) -> Result<()> {
    let logs = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("stream");
    std::fs::create_dir_all(&logs)?;
    let cluster = Cluster::start_with_arguments(&logs, &["--connections-max=8192"]).await?;
    let (http, balancer) = (Client::new(), cluster.balancer_address());
    for number in 0..200 {
        add_score(&http, balancer, &format!("player {number}"), number).await?;
    }
    let at = if at_one_node { cluster.address_of(1) } else { balancer };
    let told = Rc::new(ReceivedEvents::default());
    for _ in 0..count {
        tokio::task::spawn_local(subscribe(at, Rc::clone(&told)));
    }
    told.wait_for_count("follow the board", count, || told.following.get()).await?;
    measure_rounds("one score after the other", count, balancer, &told, 0).await?;
    for voter in 0..VOTERS {
        tokio::task::spawn_local(run_writer(balancer, voter));
    }
    measure_rounds("while others come all the time", count, balancer, &told, ROUNDS).await
}

async fn measure_rounds(
    what: &str,
    count: usize,
    balancer: SocketAddr,
    told: &ReceivedEvents,
    first: i64,
) -> Result<()> {
    let http = Client::new();
    let (mut half, mut all) = (Vec::new(), Vec::new());
    for round in first..first + ROUNDS {
        sleep(PAUSE).await;
        let player = format!("round {round}");
        told.at.borrow_mut().clear();
        told.awaited.replace(format!("\"player\":\"{player}\""));
        add_score(&http, balancer, &player, 1_000_000_000 + round).await?;
        let acknowledged = Instant::now();
        told.wait_for_count("have the score", count, || told.at.borrow().len()).await?;
        let mut at = told.at.borrow_mut();
        at.sort_unstable();
        half.push(at[count / 2].saturating_duration_since(acknowledged));
        all.push(at[count - 1].saturating_duration_since(acknowledged));
    }
    println!("{count} clients, {what}, after the acknowledgement:");
    print_latencies("half of them have it", half);
    print_latencies("all of them have it", all);
    Ok(())
}

fn print_latencies(what: &str, mut times: Vec<Duration>) {
    times.sort_unstable();
    let at = |share: f64| times[((times.len() - 1) as f64 * share).round() as usize];
    let [median, p90, longest] = [0.5, 0.9, 1.0].map(|share| at(share).as_secs_f64() * 1e3);
    println!("  {what}: median {median:.1} ms, p90 {p90:.1} ms, longest {longest:.1} ms");
}

async fn add_score(http: &Client, at: SocketAddr, player: &str, score: i64) -> Result<()> {
    let vote = Vote { player: player.to_owned(), score, key: None };
    match http.add_score(at, &vote).await? {
        Outcome::Acknowledged => Ok(()),
        outcome => Err(format!("{vote:?}: {outcome:?}").into()),
    }
}

/// Votes continuously. Each vote changes the first lines.
async fn run_writer(balancer: SocketAddr, voter: usize) -> Result<()> {
    let http = Client::new();
    for number in 0_usize.. {
        add_score(&http, balancer, &format!("player {}", 150 + (voter + number) % 50), 1).await?;
    }
    Ok(())
}

async fn subscribe(at: SocketAddr, told: Rc<ReceivedEvents>) -> Result<()> {
    let mut stream = TcpStream::connect(at).await?;
    let request = format!("GET /v1/boards/default/stream HTTP/1.1\r\nhost: {at}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let (mut lines, mut line) = (BufReader::new(stream), String::new());
    while lines.read_line(&mut line).await? > 0 {
        if line.starts_with("event: snapshot") {
            told.following.set(told.following.get() + 1);
            told.news.notify_one();
        }
        if line.starts_with("data: ") && line.contains(&*told.awaited.borrow()) {
            told.at.borrow_mut().push(Instant::now());
            told.news.notify_one();
        }
        line.clear();
    }
    Err("a stream has ended".into())
}
