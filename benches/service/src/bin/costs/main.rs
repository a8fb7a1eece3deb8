//! Whether the cost of a job follows its work, and not the size of the cluster. Each row does a job, and
//! compares it with a simpler one, or with the same job in an empty cluster.

use std::path::PathBuf;

use clap::{Parser, ValueEnum};
use service_bench::Failure;

use leader::{Cost, Leader};

mod leader;
mod rows;

/// What moderation, imports and reads of many boards cost the leader.
#[derive(Parser)]
struct Options {
    /// The program of the leaderboard
    #[arg(long, default_value = "../../target/release/leaderboard")]
    leaderboard: PathBuf,
    /// Divide the sizes by this, such as 10 for a tenth
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1000))]
    divide: u16,
    /// Only these rows
    #[arg(long, value_delimiter = ',')]
    only: Vec<Row>,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Row {
    Correct,
    Overwrite,
    Standings,
    Names,
    Seal,
    Restore,
}

/// A job, and the one with which it is compared.
struct Comparison {
    job: (String, Cost),
    baseline: (&'static str, Cost),
}

impl Comparison {
    const HEAD: &str = "\
| job | ms | leader's CPU, ms | of that in `apply` | compared with | ms | CPU, ms | multiple of time | of CPU |
|---|--:|--:|--:|---|--:|--:|--:|--:|";

    fn print(&self) {
        let Self { job: (job_words, job), baseline: (baseline_words, baseline) } = self;
        println!(
            "| {job_words} | {:.2} | {:.2} | {:.2} | {baseline_words} | {:.2} | {:.2} | {:.1} | {:.1} |",
            job.elapsed_ms,
            job.processor_ms,
            job.apply_ms,
            baseline.elapsed_ms,
            baseline.processor_ms,
            job.elapsed_ms / baseline.elapsed_ms,
            job.processor_ms / baseline.processor_ms,
        );
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    let options = Options::parse();
    let rows = if options.only.is_empty() { Row::value_variants() } else { &options.only };
    let size = |full: usize| full.div_ceil(options.divide.into());

    println!("{}", Comparison::HEAD);
    for row in rows {
        let leader = Leader::start(&options.leaderboard).await?;
        let comparison = match row {
            Row::Correct => rows::correct(&leader, size(2000)).await?,
            Row::Overwrite => rows::overwrite(&leader, size(50_000)).await?,
            Row::Standings => rows::standings(&leader, size(10_000)).await?,
            Row::Names => rows::names(&leader, size(200_000)).await?,
            Row::Seal => rows::seal(&leader, size(1_000_000)).await?,
            Row::Restore => rows::restore(&leader, size(100_000)).await?,
        };
        comparison.print();
    }
    Ok(())
}
