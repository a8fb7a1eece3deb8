//! Tests of clusters in one process: requests of clients and operators, and failures.

mod damage;
mod failing_state;
mod groups;
#[path = "../harness/mod.rs"]
mod harness;
mod missing_log;
mod released;
mod rescue;
mod saved_state;
mod shutdown;
mod snapshots;
mod synced_state;
mod synced_storm;
mod three_nodes;
mod tools;
