//! Tests of whole nodes. `cargo test --test nodes driver::` runs one module.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod driver;
mod real;
mod typed;

/// Tests of the simulator itself.
mod testkit {
    mod availability;
    mod catch_up;
    mod own_io;
    mod real_clock;
    mod sim_cluster;
    mod sim_hosts;
    mod slowness;
    mod world;
}
