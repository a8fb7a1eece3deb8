//! The table of results: medians over the passes.

use std::time::Duration;

use service_bench::Failure;
use service_bench::load::{BATCH_SCORES, Work, run};

use crate::open_loop;
use crate::side::{ETCD, Side, VALKEY};

/// The workload of a row of the table.
#[derive(Clone, Copy)]
pub struct Row {
    pub work: Work,
    pub clients: usize,
    /// Whether [`CHANGES_PER_SECOND`] writes change the top list meanwhile. Their processor time
    /// and errors count too.
    pub changing: bool,
}

const CHANGES_PER_SECOND: f64 = 1000.0;
const WRITERS: usize = 64;

impl Row {
    pub fn name(self) -> String {
        let changing = if self.changing { ",changing" } else { "" };
        format!("{:?},{}{changing}", self.work, self.clients).to_lowercase()
    }
}

/// The figures of one pass. Rate and processor time of batches are for each score.
pub struct Pass {
    per_second: f64,
    p50: f64,
    p99: f64,
    /// Processor time in µs: the three nodes, the busiest one first, and the balancer.
    micros: [f64; 4],
    errors: u64,
    /// The rate at which the top list was really changed.
    changes: Option<f64>,
}

impl Pass {
    pub async fn measure(side: &Side, row: Row, time: Duration) -> Result<Self, Failure> {
        let Row { work, clients, changing } = row;
        let clients = side.clients(clients).await?;
        let writers = if changing { Some(side.clients(WRITERS).await?) } else { None };
        let before = side.processor_times();
        let changes =
            async { Some(open_loop::run(writers?, Work::Lift, CHANGES_PER_SECOND, time).await) };
        let (outcome, changes) = tokio::join!(run(clients, work, time, usize::MAX), changes);
        let after = side.processor_times();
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
            errors: outcome.errors() + changes.as_ref().map_or(0, |it| it.errors),
            changes: changes.map(|it| it.per_second()),
        })
    }
}

/// Measures each of `count` sides once in each pass; they alternate in going first. Returns the
/// passes of each side.
pub async fn in_turn<T>(
    passes: usize,
    count: usize,
    measure: impl AsyncFn(usize) -> Result<T, Failure>,
) -> Result<Vec<Vec<T>>, Failure> {
    let mut measured: Vec<Vec<T>> = (0..count).map(|_| Vec::new()).collect();
    for pass in 0..passes {
        for side in (0..count).map(|offset| (pass + offset) % count) {
            measured[side].push(measure(side).await?);
        }
    }
    Ok(measured)
}

pub fn print_head() {
    println!(
        "{:15} {:>8} {:>7} {:>7} {:>8} {:>7} {:>7} {:>7} = {:^20} + {:>8} {:>6}",
        "",
        "a second",
        "/ last",
        "/ etcd",
        "/ Valkey",
        "p50 ms",
        "p99 ms",
        "cpu µs",
        "nodes",
        "balancer",
        "errors"
    );
}

/// Prints a row for each side, with the medians of its ratios within a pass: to the last
/// leaderboard, and to each rival.
pub fn print(work: &str, measured: &[(&Side, Vec<Pass>)]) {
    let rival = |name| measured.iter().find(|(side, _)| side.name == name);
    let last = measured.iter().rfind(|(side, _)| side.is_leaderboard());
    for (side, passes) in measured {
        let of = |figure: fn(&Pass) -> f64| median(passes.iter().map(figure));
        let (rate, p50, p99) = (of(|it| it.per_second), of(|it| it.p50), of(|it| it.p99));
        let [last, etcd, valkey] = [last, rival(ETCD), rival(VALKEY)].map(|other| {
            let Some((_, other)) = other else { return String::new() };
            format!(
                "{:.2}",
                median(passes.iter().zip(other).map(|(a, b)| a.per_second / b.per_second))
            )
        });
        let changes = median(passes.iter().filter_map(|it| it.changes));
        let changes =
            if changes.is_nan() { String::new() } else { format!(", {changes:.0} changes/s") };
        let all = of(|it| it.micros.iter().sum());
        let [a, b, c, balancer] =
            [0, 1, 2, 3].map(|at| median(passes.iter().map(|it| it.micros[at])));
        let errors: u64 = passes.iter().map(|it| it.errors).sum();
        println!(
            "{work:15} {rate:8.0} {last:>7} {etcd:>7} {valkey:>8} {p50:7.2} {p99:7.2} \
             {all:7.1}   {a:6.1} {b:6.1} {c:6.1}   {balancer:8.1} {errors:6}  {}{changes}",
            side.name
        );
    }
}

pub fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut sorted: Vec<f64> = values.collect();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
}
