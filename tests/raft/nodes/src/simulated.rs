//! Clusters in a simulated world, of counters or of typed state machines.
//!
//! A test is a coroutine, so it reads like a script: each call that waits lets virtual time pass.

mod cluster;
mod host;
mod node;
mod typed;

use std::cell::RefCell;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::FutureExt as _;
use generator::Gn;
use raft_grpc::NodeConfig;
use raft_testkit::{Machine, Task, World};

pub use crate::counter::{Counter, decode_number, id, number_command};
pub use cluster::{Cluster, machine_name};
pub use host::RunningHost;
pub use node::Node;
pub use typed::TypedNode;

pub const SECOND: Duration = Duration::from_secs(1);

/// The limit of virtual time for anything in a test.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(30);

/// As much as `std` gives a thread, in words.
const STACK_WORDS: usize = (2 << 20) / size_of::<usize>();

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
}

/// Runs a test in a new world.
pub fn simulate(test: impl FnOnce() + Send + 'static) {
    simulate_seed(test_size::replayed_seed().unwrap_or(1), test);
}

/// Runs a test in the world of this seed.
pub fn simulate_seed(seed: u64, test: impl FnOnce() + Send + 'static) {
    struct WorldGuard;
    impl Drop for WorldGuard {
        fn drop(&mut self) {
            WORLD.take();
        }
    }
    World::run(seed, async |world| {
        WORLD.set(Some(world.clone()));
        let _leave = WorldGuard;
        let sleeps = Gn::<()>::new_opt(STACK_WORDS, || {
            test();
            Duration::ZERO
        });
        for time in sleeps {
            world.sleep(time).await;
        }
    });
}

/// For a test that waits for long, and not for an election: heartbeats are most of its cost.
pub fn send_few_heartbeats(config: &mut NodeConfig) {
    config.heartbeat_interval = Duration::from_millis(250);
    config.election_timeout = Duration::from_secs(1);
}

pub fn world() -> World {
    WORLD.with_borrow(Clone::clone).expect("the test is in `simulate`")
}

/// Lets time pass until `look` returns a value.
#[track_caller]
pub fn wait_for<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let deadline = world().now() + 2 * TEST_TIMEOUT;
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(world().now() < deadline, "waited too long for {what}");
        advance_time(Duration::from_millis(2));
    }
}

/// Lets time pass until the condition holds.
#[track_caller]
pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    wait_for(what, || holds().then_some(()));
}

/// Lets this much virtual time pass.
pub fn advance_time(time: Duration) {
    #[expect(deprecated, reason = "the scoped form cannot yield from a nested call")]
    generator::yield_with(time);
}

/// The result of a task.
#[track_caller]
pub fn block_on<T>(mut task: Task<T>) -> T {
    wait_for("a task", || (&mut task).now_or_never()).expect("it neither panics nor is killed")
}

/// The address of a new machine.
pub fn unused_address() -> SocketAddr {
    SocketAddr::new(world().unused_address(), 7000)
}

/// The number of log lines that contain all of these parts.
pub fn count_lines_with(parts: &[&str]) -> usize {
    world().trace().lines().filter(|line| parts.iter().all(|part| line.contains(part))).count()
}

/// The names of the segments of a node's log, in order.
pub fn segment_names(machine: &Machine) -> Vec<String> {
    let mut names = machine.disk().names();
    names.retain(|name| name.starts_with("segment-") && !name.ends_with(".broken"));
    names
}
