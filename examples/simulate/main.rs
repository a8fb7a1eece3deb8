//! Watch the shipping code survive a million faults.
//!
//! ```text
//! cargo simulate --seeds 10000
//! cargo simulate --seed 12 --trace
//! ```
//!
//! Every seed is a whole cluster with its clients, networks and disks, in one thread under virtual
//! time. The README of raft-sim lists the faults and the invariants. A failing seed is shrunk, and
//! its story printed.
//!
//! - `run`: runs one seed of the leaderboard in the simulator;
//! - `pieces`: runs a campaign in pieces, and saves each when it is done; `interrupt`: Ctrl-C;
//! - `screen`: progress, and the output at the end; `out`: how it is printed;
//! - `record`: results that accumulate in a file; `total`: the sum of all of them.

mod interrupt;
mod out;
mod pieces;
mod record;
mod run;
mod screen;
mod total;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use raft_sim::campaign::Campaign;

/// Runs many seeds of a simulated cluster, or tells the story of one.
#[derive(Debug, Parser)]
#[command(name = "simulate", version)]
struct Options {
    /// How many seeds to run
    #[arg(long, default_value_t = 1_000, value_parser = parse_seed_count)]
    seeds: u64,

    /// The first seed; the others follow it
    #[arg(long, default_value_t = 1)]
    first_seed: u64,

    /// Events in each run, before faults end and progress is demanded
    #[arg(long, default_value_t = 5_000)]
    events: u64,

    /// Runs at a time [default: one for each core]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1024))]
    threads: Option<u64>,

    /// Run this seed alone
    #[arg(long, conflicts_with_all = OF_A_CAMPAIGN)]
    seed: Option<u64>,

    /// Tell everything that happens to that one seed, in the notation of the golden scripts
    #[arg(long, requires = "seed", conflicts_with_all = OF_A_CAMPAIGN)]
    trace: bool,

    /// Begin no other seed once one has failed
    #[arg(long)]
    stop_at_first: bool,

    /// Append what was run to this file, a line of JSON at the end and every two minutes
    ///
    /// A campaign that is killed loses what it did since the last line; Ctrl-C loses nothing. A line names
    /// the commit of the directory that this was built from as it is at the start: build it, then start it.
    #[arg(long, value_name = "FILE")]
    append: Option<PathBuf>,

    /// Run nothing; add up all that was appended to this file
    ///
    /// Seeds that the same commit ran with as many events before count once, if all of a line were;
    /// if only some were, they count twice, and that is said. Lines of changed (`-dirty`) or unknown
    /// code are never taken for the same. It exits with 1 if any seed failed, of whatever code.
    #[arg(long, value_name = "FILE", exclusive = true)]
    total: Option<PathBuf>,

    /// Run nothing; explain what the table counts
    #[arg(long, exclusive = true)]
    kinds: bool,
}

/// Options of a campaign, which have no effect on a single seed.
const OF_A_CAMPAIGN: [&str; 5] = ["seeds", "first_seed", "threads", "stop_at_first", "append"];

fn parse_seed_count(text: &str) -> Result<u64, String> {
    match text.parse() {
        Ok(0) => Err("no seeds, no campaign: at least 1".to_owned()),
        Ok(count) => Ok(count),
        Err(error) => Err(error.to_string()),
    }
}

fn main() -> ExitCode {
    let ended = simulate(&Options::parse());
    let ended = ended.and_then(|code| out::flush_stdout().map(|()| code));
    ended.unwrap_or_else(|error| {
        out::eprint_line(format!("simulate: {error}"));
        ExitCode::FAILURE
    })
}

fn exit_code(survived: bool) -> ExitCode {
    if survived { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn simulate(options: &Options) -> Result<ExitCode, String> {
    if options.kinds {
        screen::print_counter_legend();
        return Ok(ExitCode::SUCCESS);
    }
    if let Some(file) = &options.total {
        return total::print_total(file).map(exit_code);
    }
    if let Some(seed) = options.seed {
        return Ok(exit_code(run::run_seed(seed, options.events, options.trace)));
    }
    if options.first_seed.checked_add(options.seeds - 1).is_none() {
        let left = (u64::MAX - options.first_seed).saturating_add(1);
        let (first, seeds) = (options.first_seed, options.seeds);
        return Err(format!(
            "--first-seed {first} --seeds {seeds}: the highest seed is {}, so there are only {left}",
            u64::MAX
        ));
    }
    let campaign = Campaign {
        stop_at_first: options.stop_at_first,
        ..Campaign::new(options.first_seed, options.seeds, options.events)
    };
    let threads = options.threads.and_then(|threads| usize::try_from(threads).ok());
    let campaign = Campaign { threads: threads.unwrap_or(campaign.threads), ..campaign };
    pieces::run(&campaign, options.append.as_deref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_replay_command_reproduces_run() {
        for (seed, events) in [(17, 5_000), (u64::MAX, 1)] {
            let command = screen::replay_command(seed, events);
            let arguments = command.strip_prefix("cargo simulate ").expect("our alias");
            let arguments = std::iter::once("simulate").chain(arguments.split(' '));
            let options = Options::try_parse_from(arguments).expect("arguments that we take");
            assert_eq!((options.seed, options.events, options.trace), (Some(seed), events, true));
        }
    }

    #[test]
    fn conflicting_options_are_named_in_error() {
        let refused = |arguments: &[&str]| {
            let arguments = std::iter::once(&"simulate").chain(arguments);
            Options::try_parse_from(arguments).expect_err("nonsense").to_string()
        };
        for (arguments, named) in [
            (&["--trace", "--seeds", "3"][..], "'--trace' cannot be used with '--seeds <SEEDS>'"),
            (&["--seed", "3", "--stop-at-first"], "'--seed <SEED>' cannot be used with"),
            (&["--total", "x", "--seeds", "3"], "'--total <FILE>' cannot be used with"),
            (&["--total", "x", "--events", "3"], "'--total <FILE>' cannot be used with"),
            (&["--kinds", "--seed", "3"], "'--kinds' cannot be used with"),
            (&["--trace"], "--seed <SEED>"),
            (&["--seeds", "0"], "no seeds, no campaign: at least 1"),
        ] {
            let told = refused(arguments);
            assert!(told.contains(named), "{arguments:?}: {told}");
        }
    }

    #[test]
    fn seed_range_overflow_is_rejected() {
        let arguments = ["simulate", "--first-seed", "18446744073709551615", "--seeds", "2"];
        let options = Options::try_parse_from(arguments).expect("numbers");
        assert!(simulate(&options).expect_err("there is only one").contains("only 1"));
    }
}
