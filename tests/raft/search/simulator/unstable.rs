//! A run that is not deterministic is reported as such, and not shrunk.

use std::sync::atomic::{AtomicU64, Ordering};

use raft_sim::campaign::{Broken, Campaign};
use raft_sim::machine::Workload;
use raft_sim::machine::{Bytes, LogPosition, Operation, RestoreError, StateMachine, Timestamp};
use raft_sim::shrink::{Shrinking, shrink};
use raft_sim::simulation::{Plan, Report, Watch, simulate};

/// Global state, which does not depend on the seed.
static APPLIED: AtomicU64 = AtomicU64::new(0);

/// A state machine that answers with the number of commands ever applied in this process.
struct GlobalCounter;

impl StateMachine for GlobalCounter {
    fn apply(&mut self, _at: LogPosition, _time: Timestamp, _command: &Bytes) -> Bytes {
        APPLIED.fetch_add(1, Ordering::Relaxed).to_string().into()
    }
    fn query(&self, _query: &Bytes) -> Bytes {
        Bytes::new()
    }
    fn snapshot(&self) -> Bytes {
        Bytes::new()
    }
    fn restore(&mut self, _snapshot: &[u8]) -> Result<(), RestoreError> {
        Ok(())
    }
}

struct WriteWorkload;

impl Workload for WriteWorkload {
    type Machine = GlobalCounter;
    fn machine(&self) -> GlobalCounter {
        GlobalCounter
    }
    fn next(&self, _client: u64, _number: u64, _random: &mut fastrand::Rng) -> Operation {
        Operation::Write { command: Bytes::from_static(b"more"), repeatable: false }
    }
    fn decides(&self, _command: &Bytes, _response: &Bytes) -> bool {
        true
    }
}

#[test]
fn nondeterministic_state_machine_is_detected() {
    let run = |plan: &Plan, watch| simulate(plan, WriteWorkload, watch);
    let outcome = Campaign { stop_at_first: true, ..Campaign::new(1, 100, 2_000) }.run(run, |_| {});
    let failure = outcome.failures.first().expect("no two machines answer the same");
    let plan = Plan::new(failure.seed, 2_000);
    for told in [Some(&failure.broken), None] {
        let shrinking = shrink(&run, &plan, told, 50);
        let Shrinking::Nondeterministic(unstable) = &shrinking else { panic!("{shrinking}") };
        assert_eq!(unstable.endings.len(), 2);
        assert_ne!(unstable.endings[0], unstable.endings[1]);
        if let Some(told) = told {
            assert_eq!(unstable.endings[0].as_ref(), Some(told), "what the campaign said");
        }
        let text = shrinking.to_string();
        assert!(text.contains("NOT DETERMINISTIC") && text.contains("HashMap"), "{text}");
    }
}

#[test]
fn one_off_failure_is_reported_as_nondeterministic() {
    let runs = AtomicU64::new(0);
    let run = |_: &Plan, _: Watch| {
        assert_ne!(runs.fetch_add(1, Ordering::Relaxed), 0, "the first time only");
        Report::default()
    };
    let shrinking = shrink(&run, &Plan::new(1, 1), None, 50);
    let Shrinking::Nondeterministic(unstable) = &shrinking else { panic!("{shrinking}") };
    assert!(unstable.endings[0].is_some() && unstable.endings[1].is_none());
}

/// The run fails in the same way while it is shrunk, and in another way when its story is
/// recorded.
#[test]
fn different_failure_on_rerun_is_reported_as_nondeterministic() {
    let runs = AtomicU64::new(0);
    let run = |_: &Plan, mut watch: Watch| {
        if let Some(tell) = &mut watch.lines {
            let run = runs.fetch_add(1, Ordering::Relaxed);
            tell(format!("run {run}"));
            panic!("another reason, in run {run}");
        }
        panic!("always the same");
    };
    let shrinking = shrink(&run, &Plan::new(1, 1), None, 50);
    let Shrinking::Nondeterministic(unstable) = &shrinking else { panic!("{shrinking}") };
    let said = |ending: &Option<Broken>| ending.as_ref().map(|it| it.message.clone());
    let said: Vec<_> = unstable.endings.iter().filter_map(said).collect();
    assert_eq!(said, ["always the same", "another reason, in run 0"]);
    let divergence = unstable.divergence.as_ref().expect("each run tells its own number");
    assert_eq!(divergence.one.as_deref(), Some("run 1"));
    assert_eq!(divergence.other.as_deref(), Some("run 2"));
}
