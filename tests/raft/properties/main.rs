//! The property-based suite: parts of the protocol against simple models, with random input.
//!
//! `cargo test --test properties` runs all of it, `cargo test --test properties quorum::` one module.
//! A failure prints the smallest input that shows it.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod allocations;
mod determinism;
mod example_driver;
mod front_page;
mod linearizability;
mod log;
mod promises;
mod quorum;
mod random_cluster;
mod regressions;
mod replay;
mod serialization;
mod timeless;
