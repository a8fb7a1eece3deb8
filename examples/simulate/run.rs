//! Runs one seed of the leaderboard in the simulator.

use raft_sim::campaign::{Broken, quietly};
use raft_sim::shrink::shrink;
use raft_sim::simulation::{Listener, Plan, Report, Watch, simulate};
use search_tests::workload::VotingWorkload;

use crate::{out, screen};

/// The maximum number of runs to shrink a failing one.
const SHRINK_RUNS_MAX: usize = 1_000;

/// Runs a plan; panics if an invariant breaks.
pub(crate) fn run(plan: &Plan, watch: Watch) -> Report {
    simulate(plan, VotingWorkload::from_seed(plan.seed), watch)
}

/// Runs one seed, with or without its story. Returns whether it survived.
pub(crate) fn run_seed(seed: u64, events: u64, trace: bool) -> bool {
    let lines: Option<Listener> = trace.then(|| Box::new(out::print_line) as Listener);
    let watch = Watch { lines, ..Watch::default() };
    let ended = quietly(|| run(&Plan::new(seed, events), watch));
    if trace {
        out::print_line("");
    }
    match ended {
        Ok(report) => {
            screen::print_report(seed, &report);
            true
        }
        Err(broken) => {
            out::print_line(format!("seed {seed} FAILED: {broken}"));
            if !trace {
                print_shrunk_trace(seed, events, Some(&broken));
            }
            false
        }
    }
}

/// Shrinks a failing seed, and prints its story.
pub(crate) fn print_shrunk_trace(seed: u64, events: u64, told: Option<&Broken>) {
    out::eprint_line(format!("making seed {seed} small, in at most {SHRINK_RUNS_MAX} runs …"));
    let shrinking = shrink(&run, &Plan::new(seed, events), told, SHRINK_RUNS_MAX);
    out::print_line(format!("\nseed {seed}, as small as it gets:\n"));
    out::print_line(shrinking.to_string());
}
