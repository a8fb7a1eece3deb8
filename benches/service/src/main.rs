//! Compares the leaderboard with etcd and Valkey: three processes each, durable logs on the same
//! disk, and clients on the same processors, in turn.

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use service_bench::Failure;
use service_bench::load::Work;

use report::{Pass, Row, in_turn};
use side::Side;

mod empty_proxy;
mod etcd;
mod open_loop;
mod overload;
mod report;
mod side;
mod tail;
mod valkey;

/// The leaderboard beside etcd and Valkey.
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
    /// The program of Valkey
    #[arg(long, default_value = "valkey-server")]
    valkey: PathBuf,
    /// Also measure an empty proxy, made of this program of nginx
    #[arg(long, value_name = "PROGRAM")]
    nginx: Option<PathBuf>,
    /// Only this, such as write,64, top,64,changing or tail; may be given several times
    #[arg(long, conflicts_with = "overload")]
    only: Vec<String>,
    /// Without etcd and Valkey
    #[arg(long)]
    alone: bool,
    /// Where the logs are; the target directory must lie on a real disk
    #[arg(long, default_value = "../../target/benches")]
    dir: PathBuf,
    /// Only this: freezes, outages and more calls than the service can answer, beside HAProxy
    #[arg(long)]
    overload: bool,
    /// Writes a second for `tail` [default: half of etcd's peak]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Seconds for each side and pass of `tail`
    #[arg(long, default_value_t = 120)]
    tail_seconds: u64,
    #[command(flatten)]
    trials: overload::Options,
}

impl Options {
    fn asks(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|only| only == name)
    }
}

const ROWS: [Row; 8] = [
    Row { work: Work::Write, clients: 1, changing: false },
    Row { work: Work::Write, clients: 64, changing: false },
    Row { work: Work::Write, clients: 256, changing: false },
    Row { work: Work::Read, clients: 1, changing: false },
    Row { work: Work::Read, clients: 64, changing: false },
    Row { work: Work::Top, clients: 64, changing: false },
    Row { work: Work::Top, clients: 64, changing: true },
    // Last, because it adds players that the rivals do not have.
    Row { work: Work::Batch, clients: 4, changing: false },
];

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    let options = Options::parse();
    let names = [&ROWS.map(Row::name)[..], &["tail".into()]].concat();
    if let Some(unknown) = options.only.iter().find(|only| !names.contains(only)) {
        return Err(format!("--only {unknown}: choose from {}", names.join(" ")).into());
    }
    std::fs::create_dir_all(&options.dir)?;
    if options.overload {
        return overload::compare(&options).await;
    }
    compare_speed(&options).await?;
    if options.asks("tail") {
        tail::compare(&options).await?;
    }
    Ok(())
}

/// Starts all clusters.
async fn start(options: &Options) -> Result<Vec<Side>, Failure> {
    let mut sides = Vec::new();
    for program in &options.leaderboard {
        sides.push(Side::leaderboard(program, &options.dir, &[]).await?);
    }
    if !options.alone {
        sides.insert(0, Side::leader_only(&options.leaderboard[0], &options.dir).await?);
        sides.push(Side::etcd(&options.etcd, &options.dir, &[]).await?);
        sides.push(Side::valkey(&options.valkey, &options.dir).await?);
    }
    if let Some(nginx) = &options.nginx {
        sides.push(Side::empty_proxy(nginx, &options.dir).await?);
    }
    Ok(sides)
}

async fn compare_speed(options: &Options) -> Result<(), Failure> {
    let rows: Vec<Row> = ROWS.into_iter().filter(|row| options.asks(&row.name())).collect();
    if rows.is_empty() {
        return Ok(());
    }
    let sides = start(options).await?;
    for side in &sides {
        side.warm_up().await?;
    }
    report::print_head();
    let time = Duration::from_secs(options.seconds);
    for row in rows {
        let is_lone_writer =
            |side: &&Side| side.name == side::VALKEY && (row.work, row.clients) == (Work::Write, 1);
        let (unable, able): (Vec<_>, Vec<_>) =
            sides.iter().filter(|side| side.supports(row.work)).partition(is_lone_writer);
        let measure = async |at: usize| Pass::measure(able[at], row, time).await;
        let passes = in_turn(options.passes, able.len(), measure).await?;
        report::print(&row.name(), &able.into_iter().zip(passes).collect::<Vec<_>>());
        for side in unable {
            println!("{}  {}: {}", row.name(), side.name, valkey::LONE_WRITER);
        }
    }
    Ok(())
}
