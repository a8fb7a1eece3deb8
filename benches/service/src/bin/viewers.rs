//! Many viewers follow one changing top 10 through one balancer, with default options.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Parser;
use futures_util::future::join_all;
use service_bench::load::{Failure, quantile};
use service_bench::ours::{self, Connection, Setup, connect};
use service_bench::servers::raise_file_limit;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWriteExt as _, BufReader};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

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
    let dir = tempfile::tempdir()?;
    let (wanted, mut setup) = (options.viewers, Setup::default());
    let tls = options.http2.then(|| set_up_tls(program, dir.path(), &mut setup)).transpose()?;
    let (servers, endpoints) = ours::start(program, dir.path(), &setup).await?;
    let leader = endpoints.nodes[ours::leader(endpoints.nodes[0]).await? - 1];
    let write_to = if options.http2 { leader } else { endpoints.balancer };
    let mut writer = Connection::open(write_to).await?;
    for player in 0..10 {
        writer.vote(&format!("starter-{player:08}"), 0).await?;
    }
    let balancer_kb = || servers.memory().last().map_or(0.0, |it| it.2 as f64 * 1048.576);
    let (before, scores, mut viewers) = (balancer_kb(), Rc::new(Scores::default()), 0);
    let mut is_full = false;
    while viewers < wanted && !is_full {
        let wave = (0..CONNECTING_MAX.min(wanted - viewers))
            .map(|_| open_stream(endpoints.balancer, tls.as_ref()));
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
    let (mut writer, mut writes) = (Connection::open(write_to).await?, Vec::new());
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

/// Gives the balancer a certificate, and returns a client that trusts it.
fn set_up_tls(program: &Path, dir: &Path, setup: &mut Setup) -> Result<TlsConnector, Failure> {
    Command::new(program)
        .args(["certs", "--http", "localhost", "--out"])
        .arg(dir.join("certs"))
        .output()?;
    let file = |name| dir.join("certs").join(name).display().to_string();
    setup.balancer_options = vec![
        format!("--http-tls-cert={}", file("http.pem")),
        format!("--http-tls-key={}", file("http.key")),
    ];
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(file("ca.pem"))?)?;
    #[allow(deprecated, reason = "`ring` is not post-quantum, but quick to build")]
    let provider = tokio_rustls::rustls::crypto::ring::default_provider();
    let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config).into())
}

type Events = BufReader<Box<dyn AsyncRead + Unpin>>;

/// `None` if it is refused.
async fn open_stream(
    balancer: SocketAddr,
    tls: Option<&TlsConnector>,
) -> Result<Option<Events>, Failure> {
    let mut socket = connect(balancer).await?;
    if let Some(tls) = tls {
        let stream = tls.connect("localhost".try_into()?, socket).await?;
        let (mut sender, connection) = h2::client::handshake(stream).await?;
        spawn_local(connection);
        let request = http::Request::get(format!("https://localhost{TARGET}")).body(())?;
        let (head, mut body) = sender.send_request(request, true)?.0.await?.into_parts();
        let (events, mut pipe) = tokio::io::duplex(4096);
        spawn_local(async move {
            while let Some(Ok(data)) = body.data().await
                && body.flow_control().release_capacity(data.len()).is_ok()
                && pipe.write_all(&data).await.is_ok()
            {}
            pipe.shutdown().await
        });
        return Ok(head.status.is_success().then(|| Events::with_capacity(2048, Box::new(events))));
    }
    socket
        .write_all(format!("GET {TARGET} HTTP/1.1\r\nhost: localhost\r\n\r\n").as_bytes())
        .await?;
    let (mut stream, mut status) = (Events::with_capacity(2048, Box::new(socket)), String::new());
    stream.read_line(&mut status).await?;
    Ok(status.starts_with("HTTP/1.1 200").then_some(stream))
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
