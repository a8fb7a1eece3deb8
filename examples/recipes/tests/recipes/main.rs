//! The guide's code under faults, and the guide's text against that code.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod admin;
mod command_line;
mod config;
mod database;
mod exactly_once;
mod faults;
mod groups;
mod guide;
mod holds;
mod large_state;
mod leases;
mod operations;
mod registry;
mod released;
mod released_typed;
mod typed;
#[path = "../../src/upgrade_test.rs"]
mod upgrade_test;

use std::time::Duration;

use bytes::Bytes;
use raft_grpc::NodeId;
use raft_testkit::World;
use serde::{Serialize, de::DeserializeOwned};

/// How long a random run injects faults.
const FAULTS: Duration = Duration::from_secs(4);

fn for_each_seed(test: impl AsyncFn(&World) + Sync) {
    test_size::run_seeds(test_size::share(3), |seed| {
        World::run(seed, async |world| test(&world).await);
    });
}

fn encode<T: Serialize + DeserializeOwned + PartialEq>(value: &T) -> Bytes {
    recipes::versions::encode(value).unwrap()
}

fn n(number: u64) -> NodeId {
    NodeId::new(number).unwrap()
}

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}
