//! Searches for a broken invariant: in every reachable state, in random runs, and with arbitrary
//! messages. `cargo test --test search model::` runs one module.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod envelopes;
mod model;
mod registers;
mod short_reigns;
mod simulation;
mod simulator;

/// The searches allocate all the time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
