//! Compares the durable writes of whole libraries: `cargo run --release [passes]`.
//!
//! Each side has three nodes in one process, with logs on disk and connections on loopback. The
//! sides take turns, and each ratio is taken within a pass.

mod hiqlite;
mod load;
mod raft_grpc;

use std::error::Error;
use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, process};

use ::hiqlite::LogSync;
use load::{CALLERS, Figures};

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

const PASSES: usize = 5;
const OURS: &str = "raft-grpc, typed";
const DURABLE: &str = "hiqlite, sync before the answer";
const DEFAULT: &str = "hiqlite, sync every 200 ms";
const SIDES: [&str; 3] = [OURS, DURABLE, DEFAULT];

fn main() -> Outcome {
    match &Vec::from_iter(env::args().skip(1))[..] {
        [] => compare(PASSES),
        [passes] => compare(passes.parse::<std::num::NonZero<usize>>()?.get()),
        [side, directory] => run(side, Path::new(directory)),
        _ => Err("usage: whole-rivals [PASSES]".into()),
    }
}

fn compare(passes: usize) -> Outcome {
    let mut results: [Vec<Vec<Figures>>; SIDES.len()] = Default::default();
    for pass in 1..=passes {
        eprintln!("pass {pass} of {passes}");
        for (side, results) in SIDES.iter().zip(&mut results) {
            results.push(run_in_process_of_its_own(side)?);
        }
    }
    println!("| callers | library | writes a second | p99, ms | our rate over this one |");
    println!("|--:|---|--:|--:|--:|");
    for (at, callers) in CALLERS.iter().enumerate() {
        for (side, passes) in SIDES.iter().zip(&results) {
            let rate = median(passes.iter().map(|pass| pass[at].rate));
            let p99 = median(passes.iter().map(|pass| pass[at].p99_ms));
            let pairs = results[0].iter().zip(passes);
            let ratio = median(pairs.map(|(ours, theirs)| ours[at].rate / theirs[at].rate));
            println!("| {callers} | {side} | {rate:.0} | {p99:.1} | {ratio:.2} |");
        }
    }
    Ok(())
}

/// So that no side inherits the threads or the memory of another.
fn run_in_process_of_its_own(side: &str) -> Outcome<Vec<Figures>> {
    let directory = tempfile::tempdir()?;
    let mut command = Command::new(env::current_exe()?);
    let output = command.arg(side).arg(directory.path()).stderr(Stdio::inherit()).output()?;
    if !output.status.success() {
        return Err(format!("{side}: {}", output.status).into());
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}

#[tokio::main]
async fn run(side: &str, directory: &Path) -> Outcome {
    let figures = match side {
        OURS => raft_grpc::measure(directory).await?,
        DURABLE => hiqlite::measure(directory, LogSync::Immediate).await?,
        DEFAULT => hiqlite::measure(directory, LogSync::IntervalMillis(200)).await?,
        _ => return Err(format!("there is no side {side:?}").into()),
    };
    println!("{}", serde_json::to_string(&figures)?);
    // The runtime would wait for the threads of nodes that still run.
    process::exit(0)
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values = Vec::from_iter(values);
    values.sort_unstable_by(f64::total_cmp);
    values[values.len() / 2]
}
