//! Shrinking removes the faults that a failure does not need.

use std::assert_matches;

use raft_sim::campaign::quietly;
use raft_sim::registers::Registers;
use raft_sim::shrink::{Shrinking, shrink};
use raft_sim::simulation::{Options, Plan, Report, Watch, simulate};

/// A run that fails if anything ever paused and a partition came as well.
fn fail_on_pause_and_partition(plan: &Plan, watch: Watch) -> Report {
    let report = simulate(plan, Registers, watch);
    assert!(report.pauses == 0 || report.partitions == 0, "a pause and a partition");
    report
}

/// The test has no faults at chosen moments: they may need all events that led to the moment.
#[test]
#[ignore = "slow: left to the gate"]
fn shrinking_removes_irrelevant_faults() {
    let plan = |seed| {
        let options = Options { fault_probability: 0.0, ..Options::of_seed(seed) };
        Plan { options: Some(options), ..Plan::new(seed, 300) }
    };
    let mut left = Vec::new();
    for plan in (1..1_000).map(plan) {
        let Err(told) = quietly(|| fail_on_pause_and_partition(&plan, Watch::default())) else {
            continue;
        };
        let shrinking = shrink(&fail_on_pause_and_partition, &plan, Some(&told), 2_000);
        let Shrinking::Small(shrunk) = shrinking else { panic!("{shrinking}") };
        assert!(shrunk.before >= shrunk.after && !shrunk.lines.is_empty());
        let again = quietly(|| fail_on_pause_and_partition(&shrunk.plan, Watch::default()));
        assert_eq!(again.err(), Some(shrunk.broken), "it can be replayed");
        left.push((shrunk.after, shrunk.before));
        if left.len() == 3 {
            break;
        }
    }
    left.sort_unstable();
    // The pause, the partition, and perhaps one more intervention that leads to them.
    assert!(left.len() == 3 && left[1].0 <= 3, "so many interventions are left: {left:?}");
}

#[test]
fn passing_run_is_not_shrunk() {
    let run = |plan: &Plan, watch: Watch| simulate(plan, Registers, watch);
    assert_matches!(shrink(&run, &Plan::new(1, 100), None, 10), Shrinking::Passes);
}
