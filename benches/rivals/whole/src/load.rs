//! The load of every side: callers that each add 1 to a counter, and wait for the answer.

use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::Outcome;

pub const CALLERS: [u64; 3] = [1, 64, 256];
const COUNTERS: u64 = 1000;
const WARM_UP: Duration = Duration::from_millis(300);
const PASS: Duration = Duration::from_millis(1500);

/// Replicated counters, as their leader serves them.
pub trait Counters: Clone + Send + 'static {
    fn increment(&self, name: String) -> impl Future<Output = Outcome> + Send;

    async fn get(&self, name: String) -> Outcome<u64>;
}

#[derive(Serialize, Deserialize)]
pub struct Figures {
    pub rate: f64,
    pub p99_ms: f64,
}

/// Returns the figures for each of [`CALLERS`]. Fails unless each write has counted once.
pub async fn measure(counters: impl Counters) -> Outcome<Vec<Figures>> {
    let (mut figures, mut acknowledged) = (Vec::new(), 0);
    for callers in CALLERS {
        let begin = Instant::now() + WARM_UP;
        let calls = (0..callers).map(|caller| call(counters.clone(), caller, begin));
        let mut latencies = Vec::new();
        for result in JoinSet::from_iter(calls).join_all().await {
            let (count, measured) = result?;
            acknowledged += count;
            latencies.extend(measured);
        }
        latencies.sort_unstable();
        let p99 = latencies.get(latencies.len() * 99 / 100).ok_or("no write was answered")?;
        let rate = latencies.len() as f64 / PASS.as_secs_f64();
        figures.push(Figures { rate, p99_ms: p99.as_secs_f64() * 1e3 });
    }
    let mut sum = 0;
    for number in 0..COUNTERS {
        sum += counters.get(name(number)).await?;
    }
    if sum != acknowledged {
        return Err(format!("{acknowledged} writes were acknowledged, and {sum} counted").into());
    }
    Ok(figures)
}

/// Returns the number of all its writes, and the latencies of those that ended within the pass.
async fn call(
    counters: impl Counters,
    caller: u64,
    begin: Instant,
) -> Outcome<(u64, Vec<Duration>)> {
    let (mut count, mut latencies) = (0, Vec::new());
    while begin.elapsed() < PASS {
        let sent = Instant::now();
        counters.increment(name(caller * 31 + count)).await?;
        count += 1;
        if (begin..begin + PASS).contains(&Instant::now()) {
            latencies.push(sent.elapsed());
        }
    }
    Ok((count, latencies))
}

fn name(number: u64) -> String {
    format!("player-{}", number % COUNTERS)
}
