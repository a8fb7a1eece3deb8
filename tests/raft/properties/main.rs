//! The property-based suite. `safety` states Election Safety, Leader Append-Only, Log Matching,
//! Leader Completeness, State Machine Safety and linearizable reads for clusters under faults.
//! `tests/README.md` lists the other modules.
//!
//! `cargo test --test properties` runs all of it, `cargo test --test properties safety::` one module.
//! A property of proptest shrinks its failing input; the other random tests have fixed seeds.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod allocations;
mod determinism;
mod example_driver;
mod front_page;
mod linearizability;
mod log;
mod promises;
mod quorum;
mod random_run;
mod regressions;
mod replay;
mod safety;
mod serialization;
mod timeless;

/// The interpreter of golden scripts, in which `safety` runs its cases.
#[allow(unreachable_pub, reason = "a module of a test is nobody's library")]
#[path = "../golden"]
mod golden {
    pub mod script;
}
