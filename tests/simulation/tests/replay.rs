//! The command, as its users run it.

use std::process::{Command, Stdio};

#[test]
fn same_seed_gives_same_trace_across_processes() {
    let start = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_simulate-service"));
        command.args(["--replay", "3"]).stdout(Stdio::piped()).spawn().unwrap()
    };
    let [first, second] = [start(), start()].map(|child| child.wait_with_output().unwrap());
    let trace = String::from_utf8_lossy(&first.stdout);
    assert!(trace.ends_with("seed 3: all promises hold\n"), "{trace}");
    assert!(first.stdout == second.stdout || !raft_testkit::World::IS_DETERMINISTIC);
}
