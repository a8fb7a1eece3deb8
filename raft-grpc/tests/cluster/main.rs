//! Tests of clusters in one process: requests of clients and operators, and failures.

mod damage;
mod failing_state;
mod groups;
#[path = "../harness/mod.rs"]
mod harness;
mod loading;
mod members;
mod missing_log;
mod network;
mod released;
mod removal;
mod rescue;
mod safety;
mod saved_state;
mod shutdown;
mod snapshots;
mod stalls;
mod synced_state;
mod synced_storm;
mod three_nodes;
mod tools;
