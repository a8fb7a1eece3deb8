//! An open loop: requests are due at a fixed rate, whatever became of earlier ones. Latency counts
//! from the time at which a request was due, which avoids coordinated omission.

use std::rc::Rc;
use std::thread;
use std::time::{Duration, Instant};

use service_bench::load::{Client, Work, name, quantile};
use tokio::sync::{Mutex, mpsc};
use tokio::task::{JoinSet, LocalSet};

/// A request that finds no free client for this long is an error.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The result of a run.
#[derive(Default)]
pub struct Outcome {
    /// Of all requests; `Duration::MAX` for an error.
    latencies: Vec<Duration>,
    /// The part of each latency that passed before the request was sent.
    waits: Vec<Duration>,
    pub errors: u64,
    in_time: usize,
    time: Duration,
}

impl Outcome {
    /// The rate of the answers that came before the end.
    pub fn per_second(&self) -> f64 {
        self.in_time as f64 / self.time.as_secs_f64()
    }

    /// The latency in milliseconds that this part of all requests did not exceed. An error is
    /// infinitely slow.
    pub fn quantile(&self, part: f64) -> f64 {
        let millis = quantile(&self.latencies, part);
        if millis >= Duration::MAX.as_secs_f64() { f64::INFINITY } else { millis }
    }

    /// The same for the time until a request was sent.
    pub fn wait_quantile(&self, part: f64) -> f64 {
        quantile(&self.waits, part)
    }
}

/// Gives each request to the client that has been free longest, and waits for all answers.
pub async fn run<C: Client + 'static>(
    clients: Vec<C>,
    work: Work,
    per_second: f64,
    time: Duration,
) -> Outcome {
    let begin = Instant::now();
    let (pacer, queue) = mpsc::unbounded_channel();
    // A thread, because tokio's timer would make each request up to a millisecond late.
    thread::spawn(move || {
        for number in 1..=(per_second * time.as_secs_f64()) as u64 {
            let due = begin + Duration::from_secs_f64(number as f64 / per_second);
            thread::sleep(due.saturating_duration_since(Instant::now()));
            let _ = pacer.send(due);
        }
    });
    let (queue, local, mut tasks) = (Rc::new(Mutex::new(queue)), LocalSet::new(), JoinSet::new());
    for (number, mut client) in clients.into_iter().enumerate() {
        let queue = Rc::clone(&queue);
        let task = async move {
            let (mut dice, mut seen) = (fastrand::Rng::with_seed(number as u64), Vec::new());
            loop {
                let Some(due) = queue.lock().await.recv().await else { return seen };
                let wait = due.elapsed();
                let is_done =
                    wait < WAIT_MAX && client.run_load(work, &name(work, &mut dice)).await.is_ok();
                seen.push((wait, is_done.then(|| due.elapsed()), begin.elapsed() <= time));
            }
        };
        tasks.spawn_local_on(task, &local);
    }
    let seen = local.run_until(tasks.join_all()).await;
    let mut all = Outcome { time, ..Outcome::default() };
    for (wait, latency, is_in_time) in seen.into_iter().flatten() {
        all.in_time += usize::from(is_in_time && latency.is_some());
        all.waits.push(wait);
        all.latencies.push(latency.unwrap_or(Duration::MAX));
        all.errors += u64::from(latency.is_none());
    }
    all.latencies.sort_unstable();
    all.waits.sort_unstable();
    all
}
