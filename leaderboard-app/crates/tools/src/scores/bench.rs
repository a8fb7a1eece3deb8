//! `leaderboard bench`: measures a cluster's throughput, and checks that every score counts.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use clap::Args;
use hdrhistogram::Histogram;
use http::{Method, StatusCode};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, sleep};

use super::requests::{from_json, new_idempotency_key};
use super::submit::Row;
use crate::client::Client;
use crate::client::args::EndpointArgs;
use crate::client::failover::RetryPolicy;
use crate::client::request_error::RequestError;
use crate::exit::{FAILED, Failure};
use crate::load::LoadGenerator;
use crate::output::progress::time_progress_bar;
use crate::output::table::format_table;
use crate::output::{Output, print_line, print_progress};

pub(crate) const BENCH_HELP: &str = "\
Adds scores of 1 for 1,000 players on a temporary board, then checks that every
acknowledged score counts exactly once, and deletes the board. Without --rate, each
connection sends its next request when the last one is answered. With --rate, requests
are sent on schedule, and time spent waiting for a connection counts as latency.
All of them are sent, so a cluster that is slower than the rate makes the run longer.

The requests go to the first of --endpoints that answers, preferably a balancer. The
benchmark uses processors too: run it on another machine to measure the cluster alone.

Examples:
  leaderboard bench
  leaderboard bench --connections 1 --seconds 5
  leaderboard bench --rate 2000 --reads 90 --endpoints 10.0.0.1:8080

Exit codes: 0 every acknowledged score was counted once; 1 a score was lost or counted
twice, or no request was answered; 2 bad usage.";

/// Number of players with scores. One answer contains all of them.
const PLAYERS: u64 = 1000;

/// Options of `leaderboard bench`.
#[derive(Clone, Debug, Args)]
pub(crate) struct BenchArgs {
    /// Number of concurrent connections
    #[arg(short, long, value_name = "N", default_value = "64", value_parser = clap::value_parser!(u16).range(1..=10_000))]
    connections: u16,
    /// Duration in seconds
    #[arg(short, long, value_name = "S", default_value = "10", value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Requests per second over all connections [default: as many as possible]
    #[arg(short, long, value_name = "R", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    rate: Option<u64>,
    /// Percentage of requests that read a player's rank instead of adding a score
    #[arg(long, value_name = "PERCENT", default_value = "0", value_parser = clap::value_parser!(u64).range(0..=100))]
    reads: u64,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    output: Output,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

/// The results of one kind of request.
struct Stats {
    /// In microseconds.
    answered: Histogram<u64>,
    failed: u64,
    /// Why the last one failed.
    why: Option<String>,
}

impl Default for Stats {
    fn default() -> Self {
        // Three digits for any time up to an hour.
        let answered = Histogram::new_with_max(3_600_000_000, 3).expect("these bounds are valid");
        Self { answered, failed: 0, why: None }
    }
}

impl Stats {
    fn record(&mut self, result: Result<Duration, String>) {
        match result {
            Ok(took) => {
                self.answered.saturating_record(took.as_micros().try_into().unwrap_or(u64::MAX));
            }
            Err(why) => (self.failed, self.why) = (self.failed + 1, Some(why)),
        }
    }

    /// The time in milliseconds within which this part of the requests was answered.
    fn quantile_ms(&self, part: f64) -> f64 {
        self.answered.value_at_quantile(part) as f64 / 1e3
    }
}

/// A board that exists only for this benchmark.
struct BenchBoard {
    client: Client,
    board: String,
    answers: AtomicU64,
}

pub(crate) async fn bench(args: &BenchArgs) -> Result<(), Failure> {
    let client = args.endpoints.client()?;
    let board = format!("bench-{}", &new_idempotency_key()[..12]);
    let path = format!("/v1/boards/{board}");
    let rules = json!({ "operator": "sum" });
    client.request(&Method::PUT, &path, Some(&rules), Some(&new_idempotency_key())).await?;
    let pooled = client.with_pool_size(args.connections.into());
    let arena = Arc::new(BenchBoard { client: pooled, board, answers: AtomicU64::new(0) });
    // As a task, it shares a thread with the requests. From here, each would wake another thread.
    let mut running = JoinSet::new();
    running.spawn(run(args.clone(), Arc::clone(&arena)));
    let measured = tokio::select! {
        measured = running.join_all() => measured.into_iter().next(),
        never = show_progress(args.seconds, &arena.answers) => match never {},
        _ = tokio::signal::ctrl_c() => None,
    };
    let found = match measured {
        Some(measured) => arena.total_score().await.map(|total| (measured, total)),
        None => Err(Failure { exit_code: FAILED, message: "interrupted".to_owned() }),
    };
    // Deletes the board before printing, because a closed output ends the program.
    if let Err(failure) =
        client.request(&Method::DELETE, &path, None, Some(&new_idempotency_key())).await
    {
        print_progress(&format!("the board {} is still there: {}", arena.board, failure.message));
    }
    let ((took, writes, reads), total) = found?;
    print_report(args, &client, total, took, &writes, &reads)
}

/// Returns how long it took, and the results of writes and reads.
async fn run(args: BenchArgs, arena: Arc<BenchBoard>) -> (Duration, Stats, Stats) {
    let begin = Instant::now();
    let mut load =
        LoadGenerator::new(args.connections.into(), args.rate, MissedTickBehavior::Burst);
    let mut stats = [Stats::default(), Stats::default()];
    for request in 0_u64.. {
        let due = load.next_due(|(kind, result): (usize, _)| stats[kind].record(result)).await;
        if due - begin >= Duration::from_secs(args.seconds) {
            break;
        }
        arena.answers.store(stats.iter().map(|it| it.answered.len()).sum(), Relaxed);
        let (arena, is_read) = (Arc::clone(&arena), request.wrapping_mul(37) % 100 < args.reads);
        load.send(async move {
            let result = arena.send_request(request, is_read).await.map(|()| due.elapsed());
            if result.is_err() {
                // A pause, so that a quick refusal does not cause a busy loop.
                sleep(Duration::from_millis(5)).await;
            }
            (usize::from(is_read), result)
        });
    }
    load.finish().await.into_iter().for_each(|(kind, result)| stats[kind].record(result));
    let [writes, reads] = stats;
    (begin.elapsed(), writes, reads)
}

impl BenchBoard {
    async fn send_request(&self, request: u64, is_read: bool) -> Result<(), String> {
        let Self { client, board, .. } = self;
        let player = format!("player-{:09}", request.wrapping_mul(7919) % PLAYERS);
        let (method, path, body) = if is_read {
            (Method::GET, format!("/v1/boards/{board}/players/{player}"), None)
        } else {
            let body = json!({ "player": player, "score": 1 });
            (Method::POST, format!("/v1/boards/{board}/scores"), Some(body))
        };
        // The measured writes have no key, so none may be sent twice.
        let asked = client.try_endpoints(RetryPolicy::Once, |endpoint, limit| {
            client.request_json(endpoint, &method, &path, body.as_ref(), None, limit)
        });
        match asked.await {
            // The player has no score yet.
            Err(RequestError::Refused(refusal))
                if is_read && refusal.status == StatusCode::NOT_FOUND =>
            {
                Ok(())
            }
            asked => asked.map(drop).map_err(RequestError::reason),
        }
    }

    /// The sum of all players' scores.
    async fn total_score(&self) -> Result<i64, Failure> {
        let path = format!("/v1/boards/{}/top?n={PLAYERS}", self.board);
        let mut said = self.client.request(&Method::GET, &path, None, None).await?;
        let rows: Vec<Row> = from_json(said["rows"].take())?;
        Ok(rows.iter().map(|row| row.score).sum())
    }
}

fn print_report(
    args: &BenchArgs,
    client: &Client,
    total: i64,
    took: Duration,
    writes: &Stats,
    reads: &Stats,
) -> Result<(), Failure> {
    let total = u64::try_from(total).unwrap_or_default();
    let acknowledged = writes.answered.len();
    // A failed write may have counted or not.
    let is_right = (acknowledged..=acknowledged + writes.failed).contains(&total);
    let kinds = [("writes", writes), ("reads", reads)];
    let kinds = kinds.into_iter().filter(|(_, seen)| seen.answered.len() + seen.failed > 0);
    let per_second = |seen: &Stats| seen.answered.len() as f64 / took.as_secs_f64();
    if args.output == Output::Json {
        let kinds = kinds.map(|(kind, seen)| {
            let object = json!({
                "per_second": per_second(seen), "answered": seen.answered.len(), "failed": seen.failed,
                "p50_ms": seen.quantile_ms(0.5), "p99_ms": seen.quantile_ms(0.99),
                "p999_ms": seen.quantile_ms(0.999), "longest_ms": seen.quantile_ms(1.0),
            });
            (kind.to_owned(), object)
        });
        let mut told = serde_json::Value::Object(kinds.collect());
        told["seconds"] = json!(took.as_secs_f64());
        told["acknowledged"] = json!(acknowledged);
        told["on_the_board"] = json!(total);
        print_line(&told.to_string());
    } else {
        let rows = kinds.map(|(kind, seen)| {
            let times =
                [0.5, 0.99, 0.999, 1.0].map(|part| format!("{:.1} ms", seen.quantile_ms(part)));
            let [p50, p99, p999, longest] = times;
            let rate = format!("{:.0}", per_second(seen));
            vec![kind.to_owned(), rate, p50, p99, p999, longest, seen.failed.to_string()]
        });
        let head = ["", "PER SECOND", "P50", "P99", "P99.9", "LONGEST", "FAILED"];
        print_line(&format_table(&head, &rows.collect::<Vec<_>>()));
        let more = match total.saturating_sub(acknowledged) {
            0 => String::new(),
            more => format!(" ({more} of those that failed have counted)"),
        };
        print_line(&format!("\n{acknowledged} scores acknowledged, {total} on the board{more}"));
    }
    if let Some(why) = writes.why.as_ref().or(reads.why.as_ref()) {
        print_progress(&format!("why the last of those failed: {why}"));
    }
    let failed = |message: String| Err(Failure { exit_code: FAILED, message });
    if !is_right {
        return failed(format!("{total} on the board is not what was acknowledged"));
    }
    if acknowledged + reads.answered.len() == 0 {
        return Err(RequestError::NotSent(writes.why.clone().unwrap_or_default())
            .into_failure(client.guessing));
    }
    Ok(())
}

/// Shows the progress each second, until it is dropped.
async fn show_progress(seconds: u64, answers: &AtomicU64) -> Infallible {
    let bar = time_progress_bar(seconds);
    loop {
        let before = answers.load(Relaxed);
        sleep(Duration::from_secs(1)).await;
        bar.set_message(format!("{} answers a second", answers.load(Relaxed) - before));
        bar.set_position(seconds.min(bar.position() + 1));
    }
}
