//! The table of results: medians over the passes.

use std::time::Duration;

use crate::load::{BATCH_SCORES, Failure, Work};
use crate::side::Side;

/// The figures of one pass. Rate and processor time of batches are for each score.
pub struct Pass {
    per_second: f64,
    p50: f64,
    p99: f64,
    /// Processor time in µs: the three nodes, the busiest one first, and the balancer.
    micros: [f64; 4],
    errors: u64,
}

impl Pass {
    pub async fn measure(
        side: &Side,
        work: Work,
        clients: usize,
        time: Duration,
    ) -> Result<Self, Failure> {
        let before = side.servers.processor_times();
        let outcome = side.load(work, clients, time, usize::MAX).await?;
        let after = side.servers.processor_times();
        let each = if work == Work::Batch { BATCH_SCORES } else { 1 };
        let done = (outcome.answers() * each).max(1) as f64;
        let mut micros = [0.0; 4];
        for (micros, (after, before)) in micros.iter_mut().zip(after.into_iter().zip(before)) {
            *micros = after.saturating_sub(before).as_secs_f64() * 1e6 / done;
        }
        micros[..3].sort_by(|a, b| b.total_cmp(a));
        let (p50, p99) = (outcome.quantile(0.5), outcome.quantile(0.99));
        Ok(Self {
            per_second: outcome.per_second() * each as f64,
            p50,
            p99,
            micros,
            errors: outcome.errors(),
        })
    }
}

pub fn print_head() {
    println!(
        "{:10} {:>8} {:>6} {:>7} {:>7} {:>7} = {:^20} + {:>8} {:>6}",
        "", "a second", "ratio", "p50 ms", "p99 ms", "cpu µs", "nodes", "balancer", "errors"
    );
}

/// Prints a row for each side. Its ratio is the median of those to the last side in the same pass.
pub fn print(work: &str, measured: &[(&Side, Vec<Pass>)]) {
    let Some((_, last)) = measured.last() else { return };
    for (side, passes) in measured {
        let of = |figure: fn(&Pass) -> f64| median(passes.iter().map(figure));
        let (rate, p50, p99) = (of(|it| it.per_second), of(|it| it.p50), of(|it| it.p99));
        let ratio = median(passes.iter().zip(last).map(|(a, b)| a.per_second / b.per_second));
        let all = of(|it| it.micros.iter().sum());
        let [a, b, c, balancer] =
            [0, 1, 2, 3].map(|at| median(passes.iter().map(|it| it.micros[at])));
        let errors: u64 = passes.iter().map(|it| it.errors).sum();
        println!(
            "{work:10} {rate:8.0} {ratio:6.2} {p50:7.2} {p99:7.2} {all:7.1}   \
             {a:6.1} {b:6.1} {c:6.1}   {balancer:8.1} {errors:6}  {}",
            side.name
        );
    }
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut sorted: Vec<f64> = values.collect();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
}
