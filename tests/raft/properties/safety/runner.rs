//! Runs the cases of a property, and turns a failure into a short golden script.

use std::cell::RefCell;

use proptest::test_runner::{Config, RngSeed, TestCaseError, TestError, TestRunner};
use raft_sim::campaign::{Broken, quietly};
use raft_sim::harness::memory::digest;

use super::history::History;
use super::steps::{Run, cases};
use crate::golden::script::Script;

const SEEDS: u64 = 32;
const CASES_PER_SEED: u32 = 24;

/// Enough for proptest to try the case without each of its steps.
const SHRINK_RUNS_MAX: u32 = 80;

type Property = fn(&History) -> bool;

/// Panics with a golden script if a case breaks the property, or an invariant of raft-sim.
pub(super) fn check(name: &str, property: Property) {
    test_size::run_seeds(test_size::share(SEEDS), |seed| {
        if let Some(script) = counterexample(name, property, chosen_cases(seed)) {
            panic!(
                "to replay this case, keep any PROPTEST_ variables, or save it in \
                 tests/raft/golden/scripts:\n\n{script}"
            );
        }
    });
}

/// The histories that the property with this name judges by default. Others may lack a rare event.
pub(super) fn default_histories(name: &str) -> Vec<History> {
    let histories = RefCell::new(Vec::new());
    for seed in 1..=test_size::share(SEEDS) {
        let outcome = runner(name, Cases::of(seed)).run(&cases(), |case| {
            let mut run = Run::default();
            // The property's own test reports a failure.
            _ = quietly(|| run.play(&case));
            histories.borrow_mut().push(run.history);
            Ok(())
        });
        outcome.unwrap();
    }
    histories.into_inner()
}

/// The cases that proptest draws for one seed.
#[derive(Clone, Copy)]
struct Cases {
    seed: u64,
    count: u32,
}

impl Cases {
    const fn of(seed: u64) -> Self {
        Self { seed, count: CASES_PER_SEED }
    }
}

/// `PROPTEST_RNG_SEED` and `PROPTEST_CASES` choose other cases, and more.
fn chosen_cases(seed: u64) -> Cases {
    let (config, mut cases) = (Config::default(), Cases::of(seed));
    if let RngSeed::Fixed(first) = config.rng_seed {
        cases.seed = first.wrapping_add(seed).wrapping_sub(1);
    }
    if std::env::var_os("PROPTEST_CASES").is_some() {
        cases.count = config.cases;
    }
    cases
}

fn runner(name: &str, Cases { seed, count }: Cases) -> TestRunner {
    TestRunner::new(Config {
        rng_seed: RngSeed::Fixed(seed ^ digest(name.as_bytes()) as u64),
        cases: count,
        max_shrink_iters: SHRINK_RUNS_MAX,
        // A golden script keeps a failure, and unlike a seed it survives a change of the steps.
        failure_persistence: None,
        ..Config::default()
    })
}

fn counterexample(name: &str, property: Property, drawn: Cases) -> Option<String> {
    let outcome = runner(name, drawn).run(&cases(), |case| {
        let failure = find_failure(name, property, |run| run.play(&case));
        failure.map_or(Ok(()), |failure| Err(TestCaseError::fail(failure.broken.message)))
    });
    let TestError::Fail(_, case) = outcome.err()? else { unreachable!("no case is rejected") };
    let failure = find_failure(name, property, |run| run.play(&case)).expect("a case replays");
    let Failure { commands, broken } = drop_needless_commands(name, property, failure);
    Some(format!(
        "# {}\n{}\n---\n",
        broken.message.lines().next().unwrap_or(name),
        commands.join("\n")
    ))
}

struct Failure {
    commands: Vec<String>,
    broken: Broken,
}

fn find_failure(name: &str, property: Property, play: impl FnOnce(&mut Run)) -> Option<Failure> {
    let mut run = Run::default();
    let outcome = quietly(|| {
        play(&mut run);
        assert!(property(&run.history), "broken: {name}");
    });
    outcome.err().map(|broken| Failure { commands: run.commands, broken })
}

/// proptest has shrunk the steps, but one step can be many commands.
fn drop_needless_commands(name: &str, property: Property, mut failure: Failure) -> Failure {
    let length = failure.commands.len();
    for place in (1..length).rev() {
        let others = failure.commands.iter().enumerate().filter(|(at, _)| *at != place);
        let shorter =
            find_failure(name, property, |run| others.for_each(|(_, it)| run.command(it)));
        // A failure elsewhere may only mean that a command has become impossible.
        if let Some(shorter) = shorter.filter(|it| it.broken.place == failure.broken.place) {
            failure = shorter;
        }
    }
    if failure.commands.len() < length {
        drop_needless_commands(name, property, failure)
    } else {
        failure
    }
}

#[test]
fn false_property_shrinks_to_script_that_replays() {
    let script =
        counterexample("No read is served", |history| history.reads.is_empty(), Cases::of(1))
            .unwrap();
    assert!(script.starts_with("# broken: No read is served\n"), "{script}");
    assert!(script.lines().count() <= 20, "{script}");
    let transcript = goldenscript::generate(&mut Script::default(), &script).unwrap();
    assert!(transcript.contains("serves read"), "{transcript}");
}
