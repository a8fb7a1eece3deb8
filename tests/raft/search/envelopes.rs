//! Fuzzes a node with arbitrary messages, requests, times and disk results. It must not panic, nor
//! break an invariant or a promise to its driver and its peers (`src/envelopes/driven.rs`).
//!
//! The fuzz target `envelopes` in `tests/fuzz` generates the same inputs from bytes that coverage
//! selects.

use proptest::prelude::*;
use search_tests::envelopes::steps::any_scenario;

/// `ENVELOPES=1000000 cargo test --release --test search envelopes::` runs a long campaign.
fn case_count() -> u32 {
    let Ok(cases) = std::env::var("ENVELOPES") else { return test_size::share(10_000) };
    cases.parse().unwrap_or_else(|_| panic!("ENVELOPES={cases} is not a number"))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(case_count()))]

    #[test]
    fn arbitrary_inputs_keep_node_invariants(life in any_scenario()) {
        life.run();
    }
}
