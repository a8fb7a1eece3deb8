//! Tests of snapshots: how they arrive and are taken, what they replace, and what is removed
//! because of them.

mod installs;
mod maybe_not_durable;
mod snapshot_store;
