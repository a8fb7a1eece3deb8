//! The same seed does the same: in another process, and in another build.
//!
//! `different_seeds_print_distinct_digests` prints them; the gate compares what two builds print.

use std::process::Command;

use raft_sim::registers::Registers;
use raft_sim::simulation::{Plan, Watch, simulate};

const EVENTS: u64 = 3_000;

/// It takes two seeds to see that they differ.
fn seed_count() -> u64 {
    test_size::share(20).max(2)
}

/// A line for each run: its seed, and the digest of all that happened in it.
fn run_digests() -> Vec<String> {
    let run = |seed| simulate(&Plan::new(seed, EVENTS), Registers, Watch::default());
    (1..=seed_count()).map(|seed| format!("digest {seed} {:032x}", run(seed).digest)).collect()
}

#[test]
fn different_seeds_print_distinct_digests() {
    let digests = run_digests();
    println!("\n{}", digests.join("\n"));
    let different: std::collections::BTreeSet<_> =
        digests.iter().filter_map(|line| line.split(' ').nth(2)).collect();
    assert_eq!(different.len() as u64, seed_count(), "seeds that do not matter");
}

#[test]
#[ignore = "slow: left to the gate"]
fn digests_match_across_processes() {
    let this = std::env::current_exe().expect("a test knows its program");
    let output = Command::new(this)
        .args(["--exact", "replay::different_seeds_print_distinct_digests", "--nocapture"])
        .args(test_size::is_full().then_some("--include-ignored"))
        .output()
        .expect("this program starts again");
    let text = String::from_utf8(output.stdout).expect("a test prints text");
    let theirs: Vec<&str> = text.lines().filter(|line| line.starts_with("digest ")).collect();
    assert_eq!(theirs, run_digests());
}
