//! Tests of the log on simulated disks. `cargo test --test wal damage::` runs one module.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod arbitrary;
mod damage;
mod format;
mod history;
mod shared;
mod sim_disk;
mod snapshots;
mod sweep;
mod tally;
