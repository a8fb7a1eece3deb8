//! Measures the service with ten times as many clients as keep it busy.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::load::{Failure, Outcome, Work, run};
use crate::ours::{self, term};

/// The number of clients that keep the service busy.
const ENOUGH: usize = 256;
const TIMES: usize = 10;

/// The length of the short runs that test whether the service is as fast as before.
const RECOVERY_SLICE: Duration = Duration::from_millis(250);
const RECOVERY_MAX: Duration = Duration::from_secs(30);

/// Measures the peak, then ten times the clients for `time`, then the recovery, and prints the
/// results.
pub async fn measure_and_print(
    balancer: SocketAddr,
    nodes: &[SocketAddr],
    time: Duration,
) -> Result<(), Failure> {
    let peak = run_load(balancer, ENOUGH, time / 3).await?;
    let before = term(nodes[0]).await?;
    let flood = run_load(balancer, ENOUGH * TIMES, time).await?;
    let end = Instant::now();
    let usual = peak.quantile(0.5);
    let recovered = loop {
        let after = run_load(balancer, ENOUGH, RECOVERY_SLICE).await?;
        if after.errors() == 0 && after.quantile(0.5) < 1.5 * usual {
            break Some(end.elapsed());
        }
        if end.elapsed() > RECOVERY_MAX {
            break None;
        }
    };
    let elections = term(nodes[0]).await? - before;
    println!(
        "{:14} {:>10} {:>9} {:>9} {:>9} {:>12}",
        "clients", "writes/s", "p50 ms", "p99 ms", "refused", "refusal p99"
    );
    for (clients, outcome) in [(ENOUGH, &peak), (ENOUGH * TIMES, &flood)] {
        println!(
            "{clients:<14} {:>10.0} {:>9.1} {:>9.1} {:>9} {:>9.1} ms",
            outcome.per_second(),
            outcome.quantile(0.5),
            outcome.quantile(0.99),
            outcome.errors(),
            outcome.refusal_quantile(0.99),
        );
    }
    println!(
        "{:.0} % of the peak, {elections} elections",
        100.0 * flood.per_second() / peak.per_second()
    );
    match recovered {
        Some(after) => println!("as fast as before {:.1} s after the flood", after.as_secs_f64()),
        None => {
            println!("not as fast as before within {} s after the flood", RECOVERY_MAX.as_secs())
        }
    }
    Ok(())
}

async fn run_load(balancer: SocketAddr, count: usize, time: Duration) -> Result<Outcome, Failure> {
    let mut clients = Vec::with_capacity(count);
    for _ in 0..count {
        clients.push(ours::Connection::open(balancer).await?);
    }
    Ok(run(clients, Work::Write, time, usize::MAX).await)
}
