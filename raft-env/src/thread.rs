//! Threads. In a simulation they block only through this crate: see [`sync`](crate::sync).

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use crate::environment::current;

/// Starts a thread with this name.
///
/// # Errors
/// If the system starts no thread. `work` is dropped then.
pub fn spawn<T: Send + 'static>(
    name: impl Into<String>,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    let Some(environment) = current() else {
        return Ok(JoinHandle(HandleKind::Real(
            thread::Builder::new().name(name.into()).spawn(work)?,
        )));
    };
    let (done, outcome) = mpsc::channel();
    let work = move || drop(done.send(catch_unwind(AssertUnwindSafe(work))));
    environment.spawn(name.into(), Box::new(work))?;
    Ok(JoinHandle(HandleKind::Simulated(outcome.into())))
}

/// A thread that can be waited for. Dropping it detaches the thread.
#[derive(Debug)]
pub struct JoinHandle<T>(HandleKind<T>);

#[derive(Debug)]
enum HandleKind<T> {
    Real(thread::JoinHandle<T>),
    /// In a mutex, so that the handle is `Sync` like that of `std`.
    Simulated(std::sync::Mutex<mpsc::Receiver<thread::Result<T>>>),
}

impl<T> JoinHandle<T> {
    /// Waits for the end of the thread.
    ///
    /// # Errors
    /// The payload of its panic.
    pub fn join(self) -> thread::Result<T> {
        match self.0 {
            HandleKind::Real(thread) => thread.join(),
            HandleKind::Simulated(outcome) => crate::sync::recv(&crate::sync::lock(&outcome))
                .unwrap_or_else(|| Err(Box::new("the process was killed"))),
        }
    }
}

/// Blocks the current thread for this long.
pub fn sleep(duration: Duration) {
    match current() {
        None => thread::sleep(duration),
        Some(environment) => environment.block(Some(duration), &mut || false),
    }
}
