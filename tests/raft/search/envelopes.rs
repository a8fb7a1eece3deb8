//! Fuzzes a node with arbitrary messages, requests, times and disk results. It must not panic, nor
//! break an invariant or a promise to its driver and its peers (`src/envelopes/driven.rs`).
//!
//! The fuzz target `envelopes` in `tests/fuzz` generates the same inputs from bytes that coverage
//! selects.

use proptest::test_runner::{Config, RngSeed, TestRunner};
use search_tests::envelopes::steps::any_scenario;

const CASES_PER_SEED: u32 = 100;

#[test]
#[ignore = "slow: left to the gate"]
fn arbitrary_inputs_keep_node_invariants() {
    test_size::run_seeds(test_size::share(100), |seed| {
        let config = Config {
            cases: CASES_PER_SEED,
            rng_seed: RngSeed::Fixed(seed),
            source_file: Some(file!()),
            ..Config::default()
        };
        let outcome = TestRunner::new(config).run(&any_scenario(), |scenario| {
            scenario.run();
            Ok(())
        });
        outcome.unwrap_or_else(|error| panic!("{error}"));
    });
}
