use std::process::{Command, Stdio};

use crate::run;

#[test]
#[ignore = "the next test runs it in another process"]
fn print_trace() {
    print!("{}", run(3, false).trace);
}

#[test]
fn same_seed_gives_same_trace_across_processes() {
    let mut other = Command::new(std::env::current_exe().unwrap());
    other.args(["--exact", "tests::print_trace", "--ignored", "--nocapture"]);
    let other = other.stdout(Stdio::piped()).spawn().unwrap();
    let report = run(3, false);
    let printed = String::from_utf8(other.wait_with_output().unwrap().stdout).unwrap();
    assert_eq!(report.violation, None, "{}", report.trace);
    assert!(printed.contains(&report.trace) || !raft_testkit::World::IS_DETERMINISTIC);
}
