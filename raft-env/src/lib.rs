#![doc = include_str!("../README.md")]

use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

mod disk;
#[cfg(unix)]
#[doc(hidden)]
pub mod durable;
#[doc(hidden)]
pub mod duration;
mod environment;
#[cfg(feature = "tokio")]
pub mod net;
#[cfg(feature = "tokio")]
mod network;
pub mod pool;
#[cfg(feature = "tokio")]
pub mod reload;
#[cfg(feature = "tokio")]
pub mod resolver;
pub mod sim;
pub mod simulator;
pub mod sync;
#[cfg(feature = "tokio")]
pub mod task;
pub mod thread;

pub use disk::{Disk, DiskFile};
use environment::current;

/// Whether an [`Environment`](simulator::Environment) replaces the operating system on this thread. Only for what has no
/// meaning in a simulation, such as the memory of the process.
#[inline]
#[must_use]
pub fn is_simulated() -> bool {
    current().is_some()
}

/// The monotonic clock. [`Instant::elapsed`] reads the system's clock: subtract from this instead.
#[must_use]
pub fn now() -> Instant {
    current().map_or_else(Instant::now, |environment| environment.now())
}

/// The wall clock.
#[must_use]
pub fn wall_clock() -> SystemTime {
    current().map_or_else(SystemTime::now, |environment| environment.wall_clock())
}

/// How long a simulated machine has been suspended, which [`now`] does not count. `None` on a real
/// one.
#[must_use]
pub fn suspended() -> Option<Duration> {
    current().map(|environment| environment.suspended())
}

/// A random number that others cannot guess: the standard library seeds its hash maps from the
/// system.
#[must_use]
pub fn random() -> u64 {
    current().map_or_else(|| RandomState::new().hash_one(0), |environment| environment.random())
}

/// The simulated disk that stands for this directory. `None` on a real machine.
#[must_use]
pub fn disk(dir: &Path) -> Option<Arc<dyn Disk>> {
    current().map(|environment| environment.disk(dir))
}
