//! Lasting overload on slow links between the nodes: clients send batches directly to all nodes.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use crate::Options;
use crate::load::{Client, Failure, Work, run};
use crate::ours::{self, Connection, Setup};
use crate::relay::Link;
use crate::report::{in_turn, median};

const BYTES_PER_SECOND: u32 = 600_000;

/// The clients that just fill the links, and those that overload them.
const FEW: usize = 6;
const MANY: usize = 96;

/// The pause of a client after a refusal.
const PAUSE: Duration = Duration::from_millis(100);

/// The requests that ended within the measured time, per second.
#[derive(Default)]
struct Rates {
    acknowledged: f64,
    /// Answered with `not_applied`.
    refused: f64,
    /// Any other error, also a broken connection.
    unknown: f64,
}

struct Pass {
    peak: f64,
    flood: Rates,
    elections: u64,
}

pub async fn compare(options: &Options) -> Result<(), Failure> {
    println!(
        "\nbatches a second from {MANY} clients, on links of {} kB/s:",
        BYTES_PER_SECOND / 1000
    );
    let programs = &options.leaderboard;
    let measured =
        in_turn(options.passes, programs.len(), async |at| measure(options, &programs[at]).await)
            .await?;
    println!(
        "{:>6} {:>12} {:>7} {:>8} {:>17} {:>17} {:>9}",
        "peak",
        "acknowledged",
        "/ peak",
        "refused",
        "unknown: % of all",
        "% of not refused",
        "elections"
    );
    for (program, passes) in programs.iter().zip(measured) {
        let of = |figure: fn(&Rates) -> f64| median(passes.iter().map(|it| figure(&it.flood)));
        let peak = median(passes.iter().map(|it| it.peak));
        let part = median(passes.iter().map(|it| it.flood.acknowledged / it.peak));
        let (acknowledged, refused) = (of(|it| it.acknowledged), of(|it| it.refused));
        let of_all = of(|it| 100.0 * it.unknown / (it.unknown + it.acknowledged + it.refused));
        let of_admitted = of(|it| 100.0 * it.unknown / (it.unknown + it.acknowledged));
        let elections: u64 = passes.iter().map(|it| it.elections).sum();
        println!(
            "{peak:6.1} {acknowledged:12.1} {part:7.2} {refused:8.1} {of_all:17.1} \
             {of_admitted:17.1} {elections:9}  {}",
            program.display()
        );
    }
    Ok(())
}

/// Uses a new cluster, which has no backlog from an earlier pass.
async fn measure(options: &Options, program: &Path) -> Result<Pass, Failure> {
    let dir = tempfile::tempdir_in(&options.dir)?;
    let setup =
        Setup { between_nodes: Some(Link::BytesPerSecond(BYTES_PER_SECOND)), ..Setup::default() };
    let (_servers, doors) = ours::start(program, dir.path(), &setup).await?;
    for &node in &doors.nodes {
        ours::leader(node).await?;
    }
    let (time, term) =
        (Duration::from_secs(options.flood_seconds), ours::term(doors.nodes[0]).await?);
    let peak = run_load(&doors.nodes, FEW, Duration::from_secs(1), time / 2).await?.acknowledged;
    let flood = run_load(&doors.nodes, MANY, time / 2, time).await?;
    Ok(Pass { peak, flood, elections: ours::term(doors.nodes[0]).await? - term })
}

async fn run_load(
    nodes: &[SocketAddr],
    count: usize,
    warm_up: Duration,
    time: Duration,
) -> Result<Rates, Failure> {
    let begin = Instant::now() + warm_up;
    let (rates, mut clients) = (Rc::new(RefCell::default()), Vec::new());
    for &node in nodes.iter().cycle().take(count) {
        let connection = Connection::open(node).await?;
        clients.push(CountingClient {
            connection,
            measured: begin..begin + time,
            rates: Rc::clone(&rates),
        });
    }
    run(clients, Work::Batch, warm_up + time, usize::MAX).await;
    Ok(rates.take())
}

struct CountingClient {
    connection: Connection,
    measured: Range<Instant>,
    rates: Rc<RefCell<Rates>>,
}

impl Client for CountingClient {
    async fn run_load(&mut self, work: Work, name: &str) -> Result<(), Failure> {
        let result = self.connection.run_load(work, name).await;
        let is_refused = result.is_err() && self.connection.was_refused();
        if self.measured.contains(&Instant::now()) {
            let one = 1.0 / (self.measured.end - self.measured.start).as_secs_f64();
            let mut rates = self.rates.borrow_mut();
            match result {
                Ok(()) => rates.acknowledged += one,
                Err(_) if is_refused => rates.refused += one,
                Err(_) => rates.unknown += one,
            }
        }
        if is_refused {
            tokio::time::sleep(PAUSE).await;
        }
        result
    }
}
