//! Counts the instructions in user space that a request costs each process, with callgrind, and fails
//! if they exceed the record in `instructions.txt`.
//!
//! The count depends on the size of batches, and so on timing. To fix that size, the clients send in
//! waves: the balancer is stopped until all requests of a wave are in its sockets. Timers cost by the
//! second, so the instructions of an idle cluster in the same time are subtracted.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use clap::Parser;
use futures_util::future::{join, join_all, try_join_all};
use rustix::process::Signal;
use service_bench::Failure;
use service_bench::cluster::{Cluster, Setup};
use service_bench::load::{self, Client as _, Work};
use service_bench::ours::Caller;
use service_bench::process::Process;

const RECORD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/instructions.txt");

/// By how much a count may exceed its record, because runs differ.
const TOLERANCE: f64 = 0.02;

/// Few enough that no request counts as slow under callgrind, which would make the balancer poll.
/// A multiple of three, so that each node gets the same number of reads.
const CLIENTS: usize = 24;
const WAVES: usize = 50;

const IDLE_TIME: Duration = Duration::from_secs(5);

/// Each count is the median of so many.
const PASSES: usize = 5;

const WORKS: [(&str, Work); 3] =
    [("write", Work::Write), ("rank", Work::Read), ("top-100", Work::Top)];
const PROCESSES: [&str; 4] = ["balancer", "leader", "follower-1", "follower-2"];

/// Instructions for each request and process. Needs valgrind, and an idle machine.
#[derive(Parser)]
struct Options {
    /// The program, built with `--profile dist`
    #[arg(default_value = "../../target/dist/leaderboard")]
    leaderboard: PathBuf,
    /// Make the counts the new record
    #[arg(long)]
    record: bool,
    /// Where the profiles go, for `callgrind_annotate`
    #[arg(long, default_value = "../../target/callgrind")]
    profiles: PathBuf,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    let options = Options::parse();
    let table = measure(&options).await?;
    if options.record {
        return Ok(fs::write(RECORD, table)?);
    }
    let record = fs::read_to_string(RECORD)?;
    let mut is_within = true;
    for (name, _) in WORKS {
        let ratio = total(&table, name)? / total(&record, name)?;
        println!("{name}: {ratio:.3} of the record");
        is_within &= ratio <= 1.0 + TOLERANCE;
    }
    let advice = "above the record: see the profiles, or accept the cost with --record";
    if is_within { Ok(()) } else { Err(advice.into()) }
}

fn total(table: &str, name: &str) -> Result<f64, Failure> {
    let last = table.lines().find_map(|line| line.strip_prefix(name)?.split(' ').next_back());
    Ok(last.ok_or(format!("there is no count for {name}"))?.parse()?)
}

/// Prints the table line by line, and returns it.
async fn measure(options: &Options) -> Result<String, Failure> {
    fs::metadata(&options.leaderboard)
        .map_err(|why| format!("{}: {why}", options.leaderboard.display()))?;
    fs::create_dir_all(&options.profiles)?;
    let dir = tempfile::tempdir_in(&options.profiles)?;
    let output = format!("--callgrind-out-file={}/%p", dir.path().display());
    let setup = Setup {
        threads: Some(1),
        wrapper: ["valgrind", "--tool=callgrind", "--trace-children=yes", &output]
            .map(String::from)
            .into(),
        // Heartbeats cost by the second, not by the request.
        node_options: ["--election-timeout=4s", "--heartbeat-interval=1s"].map(String::from).into(),
        ..Setup::default()
    };
    let cluster = Cluster::start(&options.leaderboard, dir.path(), &setup).await?;
    let (leader, all) = (cluster.leader().await?, cluster.processes());
    let processes = [3, leader, (leader + 1) % 3, (leader + 2) % 3].map(|at| all[at].clone());
    let clients = try_join_all((0..CLIENTS).map(|_| Caller::open(&cluster.proxies[0]))).await?;
    let mut profiler = Profiler {
        processes,
        clients,
        dice: fastrand::Rng::with_seed(0),
        dumps: 0,
        dir: dir.path(),
    };
    // Creates the players, and outlasts the slow start of the nodes.
    profiler.send_waves(Work::Write, 5 * WAVES).await?;
    tokio::time::sleep(IDLE_TIME).await; // Until their metrics are summed up.

    let idle = profiler
        .profile(async |_| {
            tokio::time::sleep(IDLE_TIME).await;
            Ok(())
        })
        .await?;
    let mut table = print_row("", PROCESSES.into_iter().chain(["all"]));
    for (name, work) in WORKS {
        profiler.send_waves(work, 5).await?;
        let mut passes = Vec::new();
        for _ in 0..PASSES {
            let busy = profiler.profile(async |it| it.send_waves(work, WAVES).await).await?;
            passes.push(Vec::from_iter(
                busy.into_iter().zip(&idle).map(|(it, idle)| (it.per_request(idle), it.file)),
            ));
        }
        passes.sort_by_key(|pass| pass.iter().map(|it| it.0).sum::<usize>());
        let median = &passes[PASSES / 2];
        for (process, (_, profile)) in PROCESSES.iter().zip(median) {
            fs::rename(profile, options.profiles.join(format!("{name}.{process}")))?;
        }
        let counts = median.iter().map(|it| it.0);
        table += &print_row(name, counts.clone().chain([counts.sum()]));
    }
    Ok(table)
}

fn print_row(name: &str, cells: impl Iterator<Item = impl std::fmt::Display>) -> String {
    let mut row = format!("{name:8}");
    for cell in cells {
        let _ = write!(row, "{cell:>12}");
    }
    println!("{row}");
    row + "\n"
}

/// Sends requests, and takes the profiles of the processes meanwhile.
struct Profiler<'a> {
    /// In the order of [`PROCESSES`].
    processes: [Process; 4],
    clients: Vec<Caller>,
    dice: fastrand::Rng,
    dumps: usize,
    dir: &'a Path,
}

impl Profiler<'_> {
    async fn send_waves(&mut self, work: Work, waves: usize) -> Result<(), Failure> {
        let balancer = &self.processes[0];
        for _ in 0..waves {
            balancer.signal(Signal::STOP)?;
            while !balancer.is_stopped()? {
                std::thread::yield_now();
            }
            let requests = self.clients.iter_mut().map(|client| {
                let name = load::name(work, &mut self.dice);
                async move { client.run_load(work, &name).await }
            });
            let (answers, resumed) =
                join(join_all(requests), async { balancer.signal(Signal::CONT) }).await;
            resumed?;
            answers.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(())
    }

    /// The profile of each process during this activity.
    async fn profile(
        &mut self,
        activity: impl AsyncFnOnce(&mut Self) -> Result<(), Failure>,
    ) -> Result<Vec<Profile>, Failure> {
        let ids = self.processes.each_ref().map(|process| process.id);
        let starts = ids.map(|id| tell_callgrind(id, "zero"));
        activity(self).await?;
        let ends = ids.map(|id| tell_callgrind(id, "dump"));
        self.dumps += 1;
        let mut profiles = Vec::new();
        for ((id, start), end) in ids.into_iter().zip(starts).zip(ends) {
            let (time, file) = (end? - start?, self.dir.join(format!("{id}.{}", self.dumps)));
            let text = fs::read_to_string(&file)?;
            let total = text.lines().rev().find_map(|line| line.strip_prefix("totals: "));
            profiles.push(Profile {
                instructions: total.ok_or("a profile has no total")?.parse()?,
                time,
                file,
            });
        }
        Ok(profiles)
    }
}

struct Profile {
    instructions: f64,
    time: Duration,
    file: PathBuf,
}

impl Profile {
    fn per_request(&self, idle: &Self) -> usize {
        let of_timers = idle.instructions * self.time.div_duration_f64(idle.time);
        (self.instructions - of_timers) as usize / (WAVES * CLIENTS)
    }
}

/// Returns when the order was given.
fn tell_callgrind(id: u32, order: &str) -> Result<Instant, Failure> {
    let now = Instant::now();
    let output = Command::new("vgdb")
        .args([&format!("--pid={id}"), "--max-invoke-ms=10", order])
        .output()?;
    if output.status.success() {
        Ok(now)
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into())
    }
}
