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
    let begin = report.trace.lines().next().and_then(|line| printed.find(line)).unwrap_or(0);
    let mut others = printed[begin..].lines();
    for line in report.trace.lines().filter(|_| raft_testkit::World::IS_DETERMINISTIC) {
        assert_eq!(Some(line), others.next());
    }
}
