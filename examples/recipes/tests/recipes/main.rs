//! The guide's code under faults, and the guide's text against that code.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod database;
mod exactly_once;
mod faults;
mod groups;
mod guide;
mod leases;
mod operations;
mod released;
mod typed;
#[path = "../../src/upgrade_test.rs"]
mod upgrade_test;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use bytes::Bytes;
use raft_grpc::NodeId;
use raft_testkit::World;
use serde::{Serialize, de::DeserializeOwned};

/// How long a random run injects faults.
const FAULTS: Duration = Duration::from_secs(4);

/// Runs the seeds from `FIRST_SEED` or 1 to `RECIPE_SEEDS`, or only the one in `SEED`.
fn for_each_seed(test: impl AsyncFn(&World) + Copy) {
    let variable = |name| std::env::var(name).ok().map(|it| it.parse().expect("it is a number"));
    let first = variable("SEED").or(variable("FIRST_SEED")).unwrap_or(1);
    let last = variable("SEED").or(variable("RECIPE_SEEDS")).unwrap_or(test_size::share(3));
    assert!(first <= last, "no seed would run: set RECIPE_SEEDS to {first} or more");
    // A long run goes on after a failure, so that it finds all failures at once.
    let mut failed = Vec::new();
    for seed in first..=last {
        let run = || World::run(seed, async |world| test(&world).await);
        if catch_unwind(AssertUnwindSafe(run)).is_err() {
            failed.push(seed);
        }
    }
    assert!(failed.is_empty(), "replay these with SEED=: {failed:?}");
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
