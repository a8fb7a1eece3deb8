//! Campaigns: many seeds of one random run, on all processors.

use std::panic::catch_unwind;
use std::sync::atomic::{AtomicU64, Ordering};

use raft_testkit::World;

/// Prints the whole trace when it is dropped.
pub struct PrintTrace(World);

impl PrintTrace {
    pub fn of_single_seed(world: &World) -> Option<Self> {
        variable("SEED").map(|_| Self(world.clone()))
    }
}

impl Drop for PrintTrace {
    fn drop(&mut self) {
        println!("{}", self.0.trace());
    }
}

pub fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().expect("it is a number"))
}

/// Runs the seeds from `FIRST_SEED` or 1 to `last`, or only the one in `SEED`.
pub fn run_seeds(last: u64, run: fn(u64)) {
    if let Some(seed) = variable("SEED") {
        return run(seed);
    }
    let next = AtomicU64::new(variable("FIRST_SEED").unwrap_or(1));
    let seeds = || {
        std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed)).take_while(|&it| it <= last)
    };
    let fails = |&seed: &u64| {
        if seed.is_multiple_of(100) {
            eprintln!("seed {seed} of {last}");
        }
        catch_unwind(|| run(seed)).is_err()
    };
    let failed_seeds = || seeds().filter(fails).collect::<Vec<_>>();
    let failed: Vec<u64> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..std::thread::available_parallelism().map_or(1, usize::from))
            .map(|_| scope.spawn(failed_seeds))
            .collect();
        threads
            .into_iter()
            .flat_map(|thread| thread.join().expect("its panics are caught"))
            .collect()
    });
    assert!(failed.is_empty(), "replay these with SEED=: {failed:?}");
}
