//! The interface that a simulator implements.

use std::any::Any;
use std::cell::RefCell;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use crate::disk::Disk;

/// A replacement for the operating system of one process. All threads of that process run on the
/// thread where it is [installed](install), one at a time.
pub trait Environment {
    /// The monotonic clock, the same as tokio's.
    fn now(&self) -> Instant;

    /// The wall clock.
    fn wall_clock(&self) -> SystemTime;

    /// How long the machine has been suspended.
    fn suspended(&self) -> Duration {
        Duration::ZERO
    }

    /// The next random number.
    fn random(&self) -> u64;

    /// The disk that stands for this directory.
    fn disk(&self, dir: &Path) -> Arc<dyn Disk>;

    /// The network; `None` for that of the system.
    #[cfg(feature = "tokio")]
    fn network(&self) -> Option<Arc<dyn crate::network::Network>> {
        None
    }

    /// The receiver of the calls to [`sim`](crate::sim); `None` ignores them.
    fn hooks(&self) -> Option<&dyn Hooks> {
        None
    }

    /// Starts a thread.
    ///
    /// # Errors
    /// If the process can have no more threads.
    fn spawn(&self, name: String, work: Box<dyn FnOnce() + Send>) -> io::Result<()>;

    /// Lets other threads and tasks run until `ready` returns true or the timeout has passed.
    /// `ready` is called at least once, and never again after it has returned true.
    fn block(&self, timeout: Option<Duration>, ready: &mut dyn FnMut() -> bool);
}

/// The simulator's side of [`sim`](crate::sim).
pub trait Hooks {
    /// See [`probe`](crate::sim::probe).
    fn probe(&self, name: &'static str);

    /// See [`buggify`](crate::sim::buggify).
    fn buggify(&self, name: &'static str, one_in: u32) -> bool;

    /// A value from `min` to `default`: see [`knob`](crate::sim::knob), and
    /// [`cluster_knob`](crate::sim::cluster_knob) if it `is_shared`.
    fn knob(&self, name: &'static str, default: u64, min: u64, is_shared: bool) -> u64;

    /// See [`observe`](crate::sim::observe).
    fn observe(&self, fact: &dyn Any);
}

/// Spares a program that never simulates the access to [`CURRENT`].
static WAS_INSTALLED: AtomicBool = AtomicBool::new(false);

thread_local! {
    static CURRENT: RefCell<Option<Rc<dyn Environment>>> = const { RefCell::new(None) };
}

/// Makes this the environment of the current thread, until the guard is dropped.
pub fn install(environment: Rc<dyn Environment>) -> Installed {
    WAS_INSTALLED.store(true, Ordering::Relaxed);
    Installed { previous: CURRENT.replace(Some(environment)) }
}

/// The guard of [`install`]. Dropping it puts the previous environment back.
#[must_use = "the environment is removed when this is dropped"]
pub struct Installed {
    previous: Option<Rc<dyn Environment>>,
}

impl Drop for Installed {
    fn drop(&mut self) {
        drop(CURRENT.replace(self.previous.take()));
    }
}

#[inline]
pub(crate) fn current() -> Option<Rc<dyn Environment>> {
    if !WAS_INSTALLED.load(Ordering::Relaxed) {
        return None;
    }
    // The variable is gone while a thread ends.
    CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
}

impl dyn Environment {
    /// Blocks until `attempt` succeeds; `None` after the timeout.
    pub(crate) fn retry<T>(
        &self,
        timeout: Option<Duration>,
        mut attempt: impl FnMut() -> Option<T>,
    ) -> Option<T> {
        let mut result = None;
        self.block(timeout, &mut || {
            result = attempt();
            result.is_some()
        });
        result
    }

    /// Blocks until `attempt` succeeds.
    pub(crate) fn until<T>(&self, attempt: impl FnMut() -> Option<T>) -> T {
        self.retry(None, attempt).expect("only a timeout ends a wait early")
    }
}
