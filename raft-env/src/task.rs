//! Blocking work for tokio's tasks, and tokio's channels for threads.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use tokio::sync::mpsc::error::{SendError, TryRecvError, TrySendError};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use crate::environment::current;

/// Like [`tokio::task::spawn_blocking`].
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let Some(environment) = current() else { return tokio::task::spawn_blocking(work) };
    let (done, outcome) = oneshot::channel();
    let work = move || drop(done.send(catch_unwind(AssertUnwindSafe(work))));
    // Only a process that is being killed starts no thread, and then nobody gets the result.
    let _ = environment.spawn("blocking".to_owned(), Box::new(work));
    tokio::spawn(async move {
        match outcome.await {
            Ok(outcome) => outcome.unwrap_or_else(|panic| resume_unwind(panic)),
            Err(_killed) => std::future::pending().await,
        }
    })
}

/// Like [`mpsc::Sender::blocking_send`].
///
/// # Errors
/// If the receiver is gone.
pub fn blocking_send<T>(sender: &mpsc::Sender<T>, value: T) -> Result<(), SendError<T>> {
    let Some(environment) = current() else { return sender.blocking_send(value) };
    let permit = environment.until(|| match sender.try_reserve() {
        Err(TrySendError::Full(())) => None,
        permit => Some(permit.ok()),
    });
    let Some(permit) = permit else { return Err(SendError(value)) };
    permit.send(value);
    Ok(())
}

/// Like [`mpsc::Receiver::blocking_recv`].
pub fn blocking_recv<T>(receiver: &mut mpsc::Receiver<T>) -> Option<T> {
    let Some(environment) = current() else { return receiver.blocking_recv() };
    environment.until(|| match receiver.try_recv() {
        Err(TryRecvError::Empty) => None,
        received => Some(received.ok()),
    })
}
