//! Runs seeds of the simulation of the whole service.

use std::io::{ErrorKind, Write as _};
use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::time::Instant;

use clap::{Parser, value_parser};
use indicatif::{ProgressBar, ProgressStyle};
use service_simulation::campaign::{Campaign, replay_command};
use service_simulation::reach;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// How much of the trace of the first failure is shown.
const LINES_SHOWN: usize = 60;

/// The first seed and the number of seeds add up without overflow.
const SEED_MAX: u64 = u64::MAX / 2;

const CAMPAIGN_OPTIONS: [&str; 5] = ["seeds", "from", "threads", "keep_going", "check_reach"];

/// Runs the whole service in a simulation, under random faults, and checks its promises
#[derive(Parser)]
#[command(name = "simulate-service")]
struct Args {
    /// How many seeds to run
    #[arg(long, default_value_t = 200, value_parser = value_parser!(u64).range(1..=SEED_MAX))]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(..=SEED_MAX))]
    from: u64,
    /// How many seeds run at once [default: the number of processors]
    #[arg(long)]
    threads: Option<NonZeroUsize>,
    /// Go on after a seed has failed
    #[arg(long)]
    keep_going: bool,
    /// Also fail if a kind of fault or a rare branch of the product was never reached, or if most
    /// failovers of a kind were slow. Needs about 100 seeds
    #[arg(long, alias = "until-all-kinds")]
    check_reach: bool,
    /// Print the whole trace of this seed
    #[arg(long, value_name = "SEED", conflicts_with_all = CAMPAIGN_OPTIONS)]
    replay: Option<u64>,
    /// Add the debug messages to the trace
    #[arg(long, requires = "replay", conflicts_with_all = CAMPAIGN_OPTIONS)]
    verbose: bool,
}

fn main() -> ExitCode {
    let args = Args::parse();
    if !raft_testkit::World::IS_DETERMINISTIC {
        eprintln!("warning: seeds do not replay, because RUSTFLAGS lacks `--cfg tokio_unstable`");
    }
    let has_passed =
        args.replay.map_or_else(|| run_campaign(&args), |seed| replay(seed, args.verbose));
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn replay(seed: u64, is_verbose: bool) -> bool {
    let report = service_simulation::run(seed, is_verbose);
    let verdict = report.violation.as_deref().unwrap_or("all promises hold");
    print_line(&format!("{}seed {seed}: {verdict}", report.trace));
    report.violation.is_none()
}

fn run_campaign(args: &Args) -> bool {
    let threads = args.threads.or_else(|| std::thread::available_parallelism().ok());
    let (threads, begin) = (threads.map_or(1, NonZeroUsize::get), Instant::now());
    let threads = usize::try_from(args.seeds).map_or(threads, |seeds| threads.min(seeds));
    let style = ProgressStyle::with_template("{bar:40} {pos}/{len} seeds, {eta} left");
    let bar = ProgressBar::new(args.seeds).with_style(style.expect("the template is valid"));
    let is_over = |campaign: &Campaign| !args.keep_going && !campaign.failures.is_empty();
    let seeds = args.from..args.from + args.seeds;
    let campaign = Campaign::run(seeds, threads, is_over, |seed, report| {
        bar.inc(1);
        let Some(violation) = &report.violation else { return };
        let shown = if args.keep_going { 0 } else { LINES_SHOWN };
        let hidden = report.trace.lines().count().saturating_sub(shown);
        let end: String = report.trace.split_inclusive('\n').skip(hidden).collect();
        let replay = replay_command(seed);
        bar.suspend(|| {
            print_line(&format!("{end}seed {seed}: {violation}\nthe whole trace: {replay}\n"));
        });
    });
    bar.finish_and_clear();
    let (Campaign { seeds, time, kinds, operations, probes, failures, .. }, took) =
        (&campaign, begin.elapsed());
    print_line(&format!(
        "faults, procedures and checks: {kinds:?}\nrequests and answers: {operations:?}\n\
         rare branches: {probes:?}\nmedian outages: {:.2?}",
        campaign.median_outages()
    ));
    let speed = time.as_secs_f64() / took.as_secs_f64() / threads as f64;
    print_line(&format!(
        "{seeds} seeds, {} failed: {} simulated minutes in {took:.0?}, {speed:.0} times real time on each of {threads} threads",
        failures.len(),
        time.as_secs() / 60
    ));
    failures.is_empty() && (!args.check_reach || passes_as_a_whole(&campaign))
}

fn passes_as_a_whole(campaign: &Campaign) -> bool {
    let mut branches = match reach::marked_branches() {
        Ok(branches) => branches,
        Err(error) => {
            print_line(&format!("--check-reach needs the source of the product: {error}"));
            return false;
        }
    };
    branches.retain(|name| !campaign.probes.contains_key(name.as_str()));
    branches.extend(campaign.probes.iter().filter(|it| *it.1 == 0).map(|it| (*it.0).to_owned()));
    let kinds = campaign.uncovered_event_kinds();
    let has_all = kinds.is_empty() && branches.is_empty();
    if !has_all {
        print_line(&format!(
            "never reached: {kinds:?} {branches:?}; run more seeds, or aim at them"
        ));
    }
    let slow = campaign.slow_failovers();
    if !slow.is_empty() {
        print_line(&format!("failovers take longer than the manual says: {slow:?}"));
    }
    has_all && slow.is_empty()
}

fn print_line(text: &str) {
    // If the reader has closed the pipe, it has read enough.
    if let Err(error) = writeln!(std::io::stdout(), "{text}")
        && error.kind() != ErrorKind::BrokenPipe
    {
        eprintln!("cannot write the output: {error}");
        std::process::exit(1);
    }
}
