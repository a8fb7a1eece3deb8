//! Tail latency: writes at a fixed rate beside etcd, on new clusters that take snapshots meanwhile.

use std::time::Duration;

use service_bench::Failure;
use service_bench::load::Work;
use service_bench::process::steal_time;

use crate::report::{in_turn, median};
use crate::side::{ETCD, Side};
use crate::{Options, open_loop};

/// The most requests in flight. Further ones wait, and their waiting counts.
const CLIENTS: usize = 512;

/// Both sides are set to take this many snapshots in a pass. Ours takes fewer once its snapshot is
/// larger than the threshold.
const SNAPSHOTS: u64 = 4;

/// About what a write adds to our log: etcd's threshold is in entries, and ours in bytes.
const WRITE_BYTES: u64 = 135;

struct Pass {
    outcome: open_loop::Outcome,
    /// The mean of the three nodes.
    snapshots: f64,
}

pub async fn compare(options: &Options) -> Result<(), Failure> {
    let rate = match options.rate {
        Some(rate) => rate,
        None if options.alone => {
            println!("\ntail: left out, because without etcd it needs --rate");
            return Ok(());
        }
        None => (etcd_peak(options).await? / 2.0) as u32,
    };
    let mut names: Vec<_> = options.leaderboard.iter().map(|it| it.display().to_string()).collect();
    names.extend((!options.alone).then(|| ETCD.to_owned()));
    println!("\n{rate} writes a second for {} s; ms from when each was due:", options.tail_seconds);
    let measured =
        in_turn(options.passes, names.len(), async |at| measure(options, at, rate).await).await?;
    println!(
        "{:>8} {:>8} {:>8} {:>8} {:>13} {:>13} {:>7} {:>9}",
        "p50", "p99", "p99.9", "max", "p99.9 / last", "p99.9 unsent", "errors", "snapshots"
    );
    for (name, passes) in names.iter().zip(&measured) {
        let [p50, p99, p999, max] = [0.5, 0.99, 0.999, 1.0]
            .map(|part| median(passes.iter().map(|it| it.outcome.quantile(part))));
        let pairs = passes.iter().zip(&measured[names.len() - 1]);
        let ratio =
            median(pairs.map(|(a, b)| a.outcome.quantile(0.999) / b.outcome.quantile(0.999)));
        let unsent = median(passes.iter().map(|it| it.outcome.wait_quantile(0.999)));
        let errors: u64 = passes.iter().map(|it| it.outcome.errors).sum();
        let snapshots = median(passes.iter().map(|it| it.snapshots));
        println!(
            "{p50:8.2} {p99:8.2} {p999:8.2} {max:8.2} {ratio:13.2} {unsent:13.2} {errors:7} \
             {snapshots:9.1}  {name}"
        );
    }
    Ok(())
}

/// The writes a second of 256 closed-loop clients.
async fn etcd_peak(options: &Options) -> Result<f64, Failure> {
    let side = Side::etcd(&options.etcd, &options.dir, &[]).await?;
    side.warm_up().await?;
    let (time, mut rates) = (Duration::from_secs(options.seconds), Vec::new());
    for _ in 0..options.passes {
        rates.push(side.load(Work::Write, 256, time, usize::MAX).await?.per_second());
    }
    Ok(median(rates.into_iter()))
}

/// Measures the leaderboard with this number; after the last one comes etcd.
async fn measure(options: &Options, at: usize, rate: u32) -> Result<Pass, Failure> {
    let writes = (u64::from(rate) * options.tail_seconds / SNAPSHOTS).max(100);
    let (side, log_line) = if let Some(program) = options.leaderboard.get(at) {
        let option = format!("--snapshot-after-bytes={}", writes * WRITE_BYTES);
        (Side::leaderboard(program, &options.dir, &[option]).await?, "took a snapshot")
    } else {
        let option = format!("--snapshot-count={writes}");
        (Side::etcd(&options.etcd, &options.dir, &[option]).await?, "\"saved snapshot\"")
    };
    side.warm_up().await?;
    let (clients, before) = (side.clients(CLIENTS).await?, side.logged(log_line)?);
    let time = Duration::from_secs(options.tail_seconds);
    let before_load = steal_time();
    let outcome = open_loop::run(clients, Work::Write, rate.into(), time).await;
    let stolen = steal_time().saturating_sub(before_load).div_duration_f64(time);
    let [p99, p999] = [0.99, 0.999].map(|part| outcome.quantile(part));
    println!("  p99 {p99:6.2}, p99.9 {p999:6.2}, steal {stolen:.3} processors  {}", side.name);
    Ok(Pass { outcome, snapshots: (side.logged(log_line)? - before) as f64 / 3.0 })
}
