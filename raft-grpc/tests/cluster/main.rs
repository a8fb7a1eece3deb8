//! Tests of clusters in one process: requests of clients and operators, and failures.

mod damage;
mod failing_state;
mod groups;
#[path = "../harness/mod.rs"]
mod harness;
mod health_and_reflection;
mod missing_log;
mod released;
mod rescue;
mod saved_state;
mod shutdown;
mod snapshots;
mod synced_state;
mod synced_state_faults;
mod three_nodes;
