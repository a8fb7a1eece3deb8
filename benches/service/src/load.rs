//! Closed-loop clients: each sends a request, waits for the answer, and sends the next one.

use std::rc::Rc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::Failure;

/// The kind of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// A durable write with a name of 16 bytes.
    Write,
    /// A linearizable read of one name.
    Read,
    /// A durable write of [`BATCH_SCORES`] scores in one request.
    Batch,
    /// A read of the best [`TOP_ROWS`] players, linearizable where the side has such reads.
    Top,
    /// A durable write of [`LIFT`] points to one of [`TOP_ROWS`] players: it changes the top list.
    Lift,
}

/// The scores in a batch, and the number of players among whom they are drawn.
pub const BATCH_SCORES: usize = 1000;
pub const BATCH_PLAYERS: u64 = 100_000;

/// The rows of the top list.
pub const TOP_ROWS: u64 = 100;

/// More points than a player collects by plain writes.
pub const LIFT: u64 = 1_000_000;

/// The number of names to write and read.
const NAMES: u64 = 1000;

/// A name of 16 bytes.
pub fn name(work: Work, dice: &mut fastrand::Rng) -> String {
    format!("player-{:09}", dice.u64(..if work == Work::Lift { TOP_ROWS } else { NAMES }))
}

/// A client with its connection.
pub trait Client {
    /// Sends a request and waits for the answer.
    fn run_load(&mut self, work: Work, name: &str) -> impl Future<Output = Result<(), Failure>>;
}

/// The result of a run.
#[derive(Debug, Default)]
pub struct Outcome {
    latencies: Vec<Duration>,
    errors: u64,
    /// The answers that came after the end. They count for latency, but not for the rate: the last
    /// writes to Valkey wait up to a second for a sign from its replicas.
    late: usize,
    took: Duration,
}

impl Outcome {
    pub fn per_second(&self) -> f64 {
        (self.answers() - self.late) as f64 / self.took.as_secs_f64()
    }

    pub fn answers(&self) -> usize {
        self.latencies.len()
    }

    pub fn errors(&self) -> u64 {
        self.errors
    }

    /// The latency in milliseconds that this part of all answers did not exceed.
    pub fn quantile(&self, part: f64) -> f64 {
        quantile(&self.latencies, part)
    }
}

/// The time in milliseconds that this part of the sorted times does not exceed.
pub fn quantile(sorted: &[Duration], part: f64) -> f64 {
    let at = (sorted.len().saturating_sub(1) as f64 * part).round() as usize;
    sorted.get(at).map_or(f64::NAN, |it| it.as_secs_f64() * 1e3)
}

/// Runs these clients for a time, or until there are this many answers.
pub async fn run<C: Client + 'static>(
    clients: Vec<C>,
    work: Work,
    time: Duration,
    answers_max: usize,
) -> Outcome {
    let begin = Instant::now();
    let left = Rc::new(std::cell::Cell::new(answers_max));
    let local = tokio::task::LocalSet::new();
    let together = local.run_until(async {
        let mut tasks = JoinSet::new();
        for (number, mut client) in clients.into_iter().enumerate() {
            let left = Rc::clone(&left);
            tasks.spawn_local(async move {
                let mut dice = fastrand::Rng::with_seed(number as u64);
                let mut seen = Outcome::default();
                while begin.elapsed() < time && left.get() > 0 {
                    let asked = Instant::now();
                    match client.run_load(work, &name(work, &mut dice)).await {
                        Ok(()) => {
                            seen.latencies.push(asked.elapsed());
                            seen.late += usize::from(begin.elapsed() > time);
                            left.set(left.get().saturating_sub(1));
                        }
                        Err(_) => {
                            seen.errors += 1;
                            tokio::time::sleep(Duration::from_millis(5)).await;
                        }
                    }
                }
                seen
            });
        }
        tasks.join_all().await
    });
    let mut all = Outcome::default();
    for mut seen in together.await {
        all.latencies.append(&mut seen.latencies);
        all.errors += seen.errors;
        all.late += seen.late;
    }
    all.took = begin.elapsed().min(time);
    all.latencies.sort_unstable();
    all
}
