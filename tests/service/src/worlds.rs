//! Where a test runs: on virtual time if it waits for timeouts, or else on the system's sockets.

use std::time::Duration;

use raft_testkit::{Machine, World};

/// Runs a test on the system.
pub fn run<T>(test: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(test)
}

/// Runs a test, with its nodes and balancers, on one simulated machine.
pub fn simulate(test: impl Future<Output = ()> + 'static) {
    World::run(seed(), async |world| run_in_simulation(&world, test).await);
}

/// `SEED=7` runs the tests in another world.
pub fn seed() -> u64 {
    test_size::replayed_seed().unwrap_or(1)
}

/// Runs a test on a new machine of this world.
pub async fn run_in_simulation(world: &World, test: impl Future<Output = ()> + 'static) {
    run_on(world, &world.machine("front"), test).await;
}

/// Runs a part of a test on this machine.
pub async fn run_on(world: &World, machine: &Machine, test: impl Future<Output = ()> + 'static) {
    let mut task = machine.spawn(test);
    let end = loop {
        // A long test mostly waits, and these steps would be much of its cost.
        let step = if world.now() < Duration::from_secs(1) { 1 } else { 4 };
        match world.timeout(Duration::from_millis(step), &mut task).await {
            Some(end) => break end,
            // A packet on the loopback interface does not wake its machine, but a new task does.
            None => drop(machine.spawn(async {})),
        }
    };
    assert!(end.is_some(), "{}", world.take_panics().concat());
}
