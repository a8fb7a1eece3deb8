//! The trace of a replayed seed.

use raft_testkit::World;

/// Prints the whole trace when it is dropped.
pub struct PrintTrace(World);

impl PrintTrace {
    pub fn of_single_seed(world: &World) -> Option<Self> {
        test_size::replayed_seed().map(|_| Self(world.clone()))
    }
}

impl Drop for PrintTrace {
    fn drop(&mut self) {
        println!("{}", self.0.trace());
    }
}
