//! Compares the leaderboard with etcd: three processes each, durable logs on the same disk, and
//! closed-loop clients on the same processors, in turn.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use load::{Failure, Work};
use report::Pass;
use service_bench::{load, ours, servers};
use side::Side;

mod etcd;
mod overload;
mod report;
mod side;

/// The leaderboard beside etcd.
#[derive(Debug, Parser)]
struct Options {
    /// How often each side is asked everything, in turn with the other
    #[arg(default_value_t = 5)]
    passes: usize,
    /// Seconds for each question and pass
    #[arg(long, default_value_t = 4)]
    seconds: u64,
    /// The program of the leaderboard; give it several times to compare builds
    #[arg(long, default_value = "../../target/release/leaderboard")]
    leaderboard: Vec<PathBuf>,
    /// The program of etcd
    #[arg(long, default_value = "etcd")]
    etcd: PathBuf,
    /// Ask only this, such as write,64 or batch,4; may be given several times
    #[arg(long)]
    only: Vec<String>,
    /// Start nothing, and ask what answers `POST /add_vote` there
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "overload")]
    at: Option<SocketAddr>,
    /// Without etcd
    #[arg(long)]
    alone: bool,
    /// Where the logs are; the target directory must lie on a real disk
    #[arg(long, default_value = "../target")]
    dir: PathBuf,
    /// Only this: ten times as many clients as are enough, for 30 seconds
    #[arg(long)]
    overload: bool,
    /// How many writes a new cluster gets before its memory is measured; 0 skips that
    #[arg(long, default_value_t = 1_000_000)]
    writes: usize,
}

/// The kinds of requests, with the numbers of clients.
const WORKS: [(Work, usize); 6] = [
    (Work::Write, 1),
    (Work::Write, 64),
    (Work::Write, 256),
    (Work::Read, 1),
    (Work::Read, 64),
    (Work::Batch, 4),
];

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    let options = Options::parse();
    if options.overload {
        let dir = tempfile::tempdir_in(&options.dir)?;
        let (_servers, doors) = ours::start(&options.leaderboard[0], dir.path()).await?;
        return overload::measure_and_print(doors.balancer, &doors.nodes, Duration::from_secs(30))
            .await;
    }
    compare_speed(&options).await?;
    if options.writes > 0 && options.at.is_none() {
        compare_memory(&options).await?;
    }
    Ok(())
}

/// Starts all clusters. Ratios refer to the last one.
async fn start(options: &Options) -> Result<Vec<Side>, Failure> {
    if let Some(address) = options.at {
        return Ok(vec![Side::running_at(address)]);
    }
    let mut sides = Vec::new();
    for program in &options.leaderboard {
        sides.push(Side::leaderboard(program, &options.dir).await?);
    }
    if !options.alone {
        sides.push(Side::etcd(&options.etcd, &options.dir).await?);
    }
    Ok(sides)
}

async fn compare_speed(options: &Options) -> Result<(), Failure> {
    let name = |(work, clients)| format!("{work:?},{clients}").to_lowercase();
    let names = WORKS.map(name);
    if let Some(unknown) = options.only.iter().find(|only| !names.contains(only)) {
        return Err(format!("--only {unknown}: choose from {}", names.join(" ")).into());
    }
    let sides = start(options).await?;
    // Waits until each has a leader, and creates all names.
    for side in &sides {
        side.load(Work::Write, 16, Duration::from_secs(2), usize::MAX).await?;
    }
    report::print_head();
    for ((work, clients), name) in WORKS.into_iter().zip(names) {
        if !options.only.is_empty() && !options.only.contains(&name) {
            continue;
        }
        let able = sides.iter().filter(|side| side.supports(work));
        let mut measured: Vec<(&Side, Vec<Pass>)> = able.map(|side| (side, Vec::new())).collect();
        let (count, time) = (measured.len(), Duration::from_secs(options.seconds));
        for pass in 0..options.passes {
            // The sides alternate in going first.
            for turn in 0..count {
                let (side, passes) = &mut measured[(pass + turn) % count];
                passes.push(Pass::measure(side, work, clients, time).await?);
            }
        }
        report::print(&name, &measured);
    }
    Ok(())
}

/// Uses new clusters, so that a faster one has had no more writes than the others.
async fn compare_memory(options: &Options) -> Result<(), Failure> {
    println!("\nresident memory in MiB after {} writes (and its peak):", options.writes);
    for side in start(options).await? {
        let mut left = options.writes;
        while left > 0 {
            let outcome = side.load(Work::Write, 256, Duration::from_secs(10), left).await?;
            if outcome.answers() == 0 {
                return Err(format!("{} answers no writes", side.name).into());
            }
            left = left.saturating_sub(outcome.answers());
        }
        let memory = side.servers.memory().into_iter();
        let memory: Vec<_> =
            memory.map(|(name, now, peak)| format!("{name} {now} ({peak})")).collect();
        println!("  {}: {}", side.name, memory.join(", "));
    }
    Ok(())
}
