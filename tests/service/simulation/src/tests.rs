use std::process::{Command, Stdio};

use crate::run;

/// One of the shorter runs with three nodes.
const SEED: u64 = 4;

/// The gate runs 100 seeds with `simulate-service`. The next test reads the trace of this one.
#[test]
fn one_seed_keeps_all_promises() {
    let report = run(SEED, false);
    print!("{}", report.trace);
    assert_eq!(report.violation, None, "seed {SEED}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn same_seed_gives_same_trace_across_processes() {
    let mut other = Command::new(std::env::current_exe().unwrap());
    other.args(["--exact", "tests::one_seed_keeps_all_promises", "--nocapture"]);
    let other = other.stdout(Stdio::piped()).spawn().unwrap();
    let report = run(SEED, false);
    let printed = String::from_utf8(other.wait_with_output().unwrap().stdout).unwrap();
    assert_eq!(report.violation, None, "{}", report.trace);
    let begin = report.trace.lines().next().and_then(|line| printed.find(line)).unwrap_or(0);
    let mut others = printed[begin..].lines();
    for line in report.trace.lines().filter(|_| raft_testkit::World::IS_DETERMINISTIC) {
        assert_eq!(Some(line), others.next());
    }
}
