//! Simulates the whole cluster in one thread under virtual time, and checks every invariant after
//! every step. The full suite has 2,000 seeds.
//!
//! The test prints a failing seed with the command that replays it, then shrinks the run and prints
//! its story in the notation of the golden scripts.
//!
//! - `SEED=12 cargo test --test search every_invariant -- --nocapture` runs only that seed and
//!   prints its whole story; `EVENTS=…` sets the number of events.
//! - `SEEDS=100000 cargo test --release --test search every_invariant -- --nocapture` runs a
//!   longer campaign. `FIRST_SEED=…` runs other seeds, `EVENTS=…` sets the number of events in
//!   each, `STOP_AT_FIRST=1` stops at the first failure, `SHRINK=0` turns shrinking off. Without
//!   `--nocapture` the output appears only if a seed fails.

use std::io::Write as _;
use std::process::Command;

use raft_sim::campaign::{Broken, Campaign, Failure};
use raft_sim::shrink::{Shrinking, shrink};
use raft_sim::simulation::{Listener, Plan, Report, Watch, simulate};
use search_tests::workload::VotingWorkload;

const SEEDS: u64 = 2_000;
const EVENTS: u64 = 5_000;
/// The maximum number of runs to shrink a failing one.
const SHRINK_RUNS_MAX: usize = 400;
/// How many lines of its story are printed; a file has all of it.
const LINES_SHOWN: usize = 80;
/// How many failures are printed with their reason.
const FAILURES_SHOWN: usize = 20;

fn env_number(variable: &str) -> Option<u64> {
    let value = std::env::var(variable).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("{variable}={value} is not a number")))
}

fn run(plan: &Plan, watch: Watch) -> Report {
    simulate(plan, VotingWorkload::from_seed(plan.seed), watch)
}

#[test]
fn every_invariant_holds_under_every_seed() {
    let events = env_number("EVENTS").unwrap_or(EVENTS);
    if let Some(seed) = env_number("SEED") {
        // A closed pipe, as with `head`, is not a failure of the seed.
        let lines: Listener = Box::new(|line| drop(writeln!(std::io::stdout(), "{line}")));
        let watch = Watch { lines: Some(lines), ..Watch::default() };
        let report = run(&Plan::new(seed, events), watch);
        let _nobody_reads_it =
            writeln!(std::io::stdout(), "{report:#?}\ndigest {:032x}", report.digest);
        return;
    }
    let first = env_number("FIRST_SEED").unwrap_or(1);
    let seeds = env_number("SEEDS").unwrap_or(test_size::quick_or_full(8, SEEDS));
    let last = first.checked_add(seeds.saturating_sub(1));
    assert!(last.is_some(), "FIRST_SEED={first} SEEDS={seeds}: the highest seed is {}", u64::MAX);
    let stop_at_first = env_number("STOP_AT_FIRST").is_some_and(|it| it != 0);
    let campaign = Campaign { stop_at_first, ..Campaign::new(first, seeds, events) };
    let outcome = campaign.run(run, |_| {});
    let per_second = outcome.report.events as f64 / outcome.elapsed.as_secs_f64();
    println!("{} seeds, {per_second:.0} events/s: {:#?}", outcome.seeds, outcome.report);
    for Failure { seed, broken } in outcome.failures.iter().take(FAILURES_SHOWN) {
        println!("seed {seed}: {broken}");
        println!("  replay: {}", replay_command(*seed, events));
    }
    if let Some(failure) = outcome.failures.first()
        && env_number("SHRINK") != Some(0)
    {
        shrink_and_print(&Plan::new(failure.seed, events), &failure.broken);
    }
    let failed: Vec<u64> = outcome.failures.iter().map(|failure| failure.seed).collect();
    let named = &failed[..failed.len().min(FAILURES_SHOWN)];
    assert!(failed.is_empty(), "{} of {} seeds failed: {named:?} …", failed.len(), outcome.seeds);
    check_fault_coverage(&outcome.report, seeds);
}

/// The command that runs a single seed and prints its whole story.
fn replay_command(seed: u64, events: u64) -> String {
    format!("SEED={seed} EVENTS={events} cargo test --test search every_invariant -- --nocapture")
}

#[test]
fn printed_replay_command_reproduces_run() {
    let (seed, events) = (3, 700);
    let command = replay_command(seed, events);
    let (variables, rest) = command.split_once(" cargo test --test search ").expect("ours");
    let variables = variables.split(' ').map(|it| it.split_once('=').expect("NAME=VALUE"));
    // Cargo passes on the arguments before and after `--`.
    let output = Command::new(std::env::current_exe().expect("a test knows its program"))
        .envs(variables)
        .args(rest.split(' ').filter(|&argument| argument != "--"))
        .output()
        .expect("this program starts again");
    let text = String::from_utf8(output.stdout).expect("a story is text");
    let digest = run(&Plan::new(seed, events), Watch::default()).digest;
    assert!(output.status.success(), "{text}");
    assert!(text.contains(&format!("digest {digest:032x}")), "another run:\n{text}");
}

/// Shrinks a failing run, and prints its story.
fn shrink_and_print(plan: &Plan, told: &Broken) {
    let shrinking = shrink(&run, plan, Some(told), SHRINK_RUNS_MAX);
    let Shrinking::Small(story) = shrinking else {
        return println!("{shrinking}");
    };
    println!("made small: {}", story.in_short());
    let file = concat!(env!("CARGO_TARGET_TMPDIR"), "/shrunk.txt");
    let text = format!("{:?}\n\n{}\n", story.plan, Shrinking::Small(story.clone()));
    match std::fs::write(file, text) {
        Ok(()) => println!("its whole story, of {} lines: {file}", story.lines.len()),
        Err(error) => println!("its story cannot be written to {file}: {error}"),
    }
    for line in &story.lines[story.lines.len().saturating_sub(LINES_SHOWN)..] {
        println!("{line}");
    }
    println!("{}", story.broken);
}

/// Events that happen less than fifty times in a plain run, because they need a coincidence, and
/// their minimum counts.
const RARE: [(&str, u64); 12] = [
    ("nodes back under their number", 10),
    ("founders beside a cluster", 10),
    ("superseded", 10),
    ("unknown fates", 1),
    ("told unknown", 0),
    ("torn ends", 10),
    ("snapshots damaged", 10),
    ("identities repaired", 10),
    ("rewritten", 10),
    ("rewrites refused", 0),
    ("hopeless", 0),
    ("unwinnable", 0),
];

/// Fails if some event hardly happened: then the run proves nothing about it.
fn check_fault_coverage(total: &Report, seeds: u64) {
    if seeds < SEEDS {
        return;
    }
    for (what, count) in total.counts() {
        let rare = RARE.iter().find(|(name, _)| *name == what);
        let least = rare.map_or(50, |(_, least)| *least);
        assert!(count >= least, "only {count} {what} in {seeds} seeds");
    }
    // Of a hundred damaged disks 39 are refused, and 17 start limping. There would be more if a
    // node refused where it could limp, or limped after any damage.
    let disks = &total.disks;
    let (damaged, refusals, limping) = (disks.disks_damaged, disks.refusals, disks.limping);
    assert!(refusals <= damaged / 2, "{refusals} refusals of {damaged} damaged disks");
    assert!(limping <= damaged / 4, "{limping} starts that limp of {damaged} damaged disks");
    // About three runs in two thousand lose too many disks to continue. More such runs mean a defect in
    // the nodes or in this excuse.
    let hopeless = total.hopeless;
    assert!(hopeless <= seeds / 200, "too much was lost in {hopeless} runs of {seeds}");
}

#[test]
fn same_seed_gives_same_report() {
    for seed in 1..=test_size::share(20) {
        let plan = Plan::new(seed, EVENTS);
        assert_eq!(run(&plan, Watch::default()), run(&plan, Watch::default()), "seed {seed}");
    }
}
