//! The guide's code under faults, and the guide's text against that code.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod database;
mod exactly_once;
mod groups;
mod guide;
mod leases;
mod operations;
mod released;

use std::time::Duration;

use raft_grpc::NodeId;
use raft_testkit::World;

/// How long a random run injects faults.
const FAULTS: Duration = Duration::from_secs(4);

/// `RECIPE_SEEDS` sets how many.
fn for_each_seed(test: impl AsyncFn(&World) + Copy) {
    let seeds = std::env::var("RECIPE_SEEDS").map_or(test_size::share(3), |it| it.parse().unwrap());
    for seed in 1..=seeds {
        World::run(seed, async |world| test(&world).await);
    }
}

fn n(number: u64) -> NodeId {
    NodeId::new(number).unwrap()
}

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}
