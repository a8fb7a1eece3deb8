//! Simulates the whole cluster in one thread under virtual time, and checks every invariant after
//! every step. The full suite has 2,000 seeds.
//!
//! The first seed that fails is shrunk, and its story is printed in the notation of the golden
//! scripts. A replay prints the whole story of its seed.

use std::io::Write as _;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use raft_sim::campaign::{Broken, quietly};
use raft_sim::shrink::{Shrinking, shrink};
use raft_sim::simulation::{Listener, Plan, Report, Watch, simulate};
use search_tests::workload::VotingWorkload;

const SEEDS: u64 = 2_000;
const EVENTS: u64 = 5_000;
/// The maximum number of runs to shrink a failing one.
const SHRINK_RUNS_MAX: usize = 400;
/// How many lines of its story are printed; a file has all of it.
const LINES_SHOWN: usize = 80;

fn run(plan: &Plan, watch: Watch) -> Report {
    simulate(plan, VotingWorkload::from_seed(plan.seed), watch)
}

#[test]
fn every_invariant_holds_under_every_seed() {
    let (total, has_failed) = (Mutex::new(Report::default()), AtomicBool::new(false));
    test_size::run_seeds(test_size::quick_or_full(8, SEEDS), |seed| {
        let plan = Plan::new(seed, EVENTS);
        if test_size::replayed_seed().is_some() {
            return replay(&plan);
        }
        match quietly(|| run(&plan, Watch::default())) {
            Ok(report) => total.lock().unwrap().add(&report),
            Err(broken) => {
                if !has_failed.swap(true, Ordering::Relaxed) {
                    shrink_and_print(&plan, &broken);
                }
                panic!("seed {seed}: {broken}");
            }
        }
    });
    let total = total.into_inner().unwrap();
    if test_size::replayed_seed().is_none() {
        println!("{total:#?}");
    }
    if test_size::is_full() && test_size::has_default_seeds() {
        check_fault_coverage(&total);
    }
}

fn replay(plan: &Plan) {
    // A closed pipe, as with `head`, is not a failure of the seed.
    let lines: Listener = Box::new(|line| drop(writeln!(std::io::stdout(), "{line}")));
    let report = run(plan, Watch { lines: Some(lines), ..Watch::default() });
    let _nobody_reads_it =
        writeln!(std::io::stdout(), "{report:#?}\ndigest {:032x}", report.digest);
}

#[test]
#[ignore = "slow: left to the gate"]
fn replay_prints_story_of_same_run() {
    let output = Command::new(std::env::current_exe().expect("a test knows its program"))
        .env_clear()
        .env("SEED", "3")
        .args(["every_invariant", "--nocapture"])
        .output()
        .expect("this program starts again");
    let text = String::from_utf8(output.stdout).expect("a story is text");
    let digest = run(&Plan::new(3, EVENTS), Watch::default()).digest;
    assert!(output.status.success() && text.contains("chaos ends"), "{text}");
    assert!(text.contains(&format!("digest {digest:032x}")), "another run:\n{text}");
}

/// Shrinks a failing run, and prints its story.
fn shrink_and_print(plan: &Plan, told: &Broken) {
    let shrinking = shrink(&run, plan, Some(told), SHRINK_RUNS_MAX);
    let Shrinking::Small(story) = shrinking else {
        return println!("{shrinking}");
    };
    println!("made small: {}", story.summary());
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
fn check_fault_coverage(total: &Report) {
    for (what, count) in total.counts() {
        let rare = RARE.iter().find(|(name, _)| *name == what);
        let least = rare.map_or(50, |(_, least)| *least);
        assert!(count >= least, "only {count} {what} in {SEEDS} seeds");
    }
    // Of a hundred damaged disks 39 are refused, and 17 start degraded. There would be more if a
    // node refused where it could start degraded, or did so after any damage.
    let disks = &total.disks;
    let (damaged, refusals, degraded) = (disks.disks_damaged, disks.refusals, disks.degraded);
    assert!(refusals <= damaged / 2, "{refusals} refusals of {damaged} damaged disks");
    assert!(degraded <= damaged / 4, "{degraded} degraded starts of {damaged} damaged disks");
    // About three runs in two thousand lose too many disks to continue. More such runs mean a defect in
    // the nodes or in this excuse.
    let hopeless = total.hopeless;
    assert!(hopeless <= SEEDS / 200, "too much was lost in {hopeless} runs of {SEEDS}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn same_seed_gives_same_report() {
    test_size::run_seeds(test_size::share(20), |seed| {
        let plan = Plan::new(seed, EVENTS);
        assert_eq!(run(&plan, Watch::default()), run(&plan, Watch::default()));
    });
}
