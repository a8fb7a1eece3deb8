//! Blocking on the locks and channels of `std`.
//!
//! A simulation has one real thread, so a real wait would never end. Use these functions for every
//! channel, and for every lock whose holder may block. The locks ignore poisoning.

use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError};
use std::sync::{
    Condvar, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard,
    TryLockError, TryLockResult,
};
use std::time::Duration;

use crate::environment::current;

/// The next value of a channel; `None` if all senders are gone.
pub fn recv<T>(receiver: &Receiver<T>) -> Option<T> {
    match current() {
        None => receiver.recv().ok(),
        Some(environment) => environment.until(|| try_recv(receiver)),
    }
}

/// Like [`Receiver::recv_timeout`].
///
/// # Errors
/// If the time has passed, or all senders are gone.
pub fn recv_timeout<T>(receiver: &Receiver<T>, timeout: Duration) -> Result<T, RecvTimeoutError> {
    let Some(environment) = current() else { return receiver.recv_timeout(timeout) };
    let received = environment.retry(Some(timeout), || try_recv(receiver));
    received.ok_or(RecvTimeoutError::Timeout)?.ok_or(RecvTimeoutError::Disconnected)
}

/// All values of a channel, until its senders are gone.
pub fn iter<T>(receiver: &Receiver<T>) -> impl Iterator<Item = T> {
    std::iter::from_fn(|| recv(receiver))
}

fn try_recv<T>(receiver: &Receiver<T>) -> Option<Option<T>> {
    match receiver.try_recv() {
        Err(TryRecvError::Empty) => None,
        received => Some(received.ok()),
    }
}

/// Locks a mutex.
pub fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    unless_locked(mutex.try_lock()).unwrap_or_else(|| match current() {
        None => mutex.lock().unwrap_or_else(PoisonError::into_inner),
        Some(environment) => environment.until(|| unless_locked(mutex.try_lock())),
    })
}

/// Locks for reading.
pub fn read<T>(lock: &RwLock<T>) -> RwLockReadGuard<'_, T> {
    match current() {
        None => lock.read().unwrap_or_else(PoisonError::into_inner),
        Some(environment) => environment.until(|| unless_locked(lock.try_read())),
    }
}

/// Locks for writing.
pub fn write<T>(lock: &RwLock<T>) -> RwLockWriteGuard<'_, T> {
    match current() {
        None => lock.write().unwrap_or_else(PoisonError::into_inner),
        Some(environment) => environment.until(|| unless_locked(lock.try_write())),
    }
}

/// The guard of a `try_lock`, poisoned or not; `None` if another thread has the lock.
pub fn unless_locked<G>(attempt: TryLockResult<G>) -> Option<G> {
    match attempt {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

/// Locks the mutex and waits on `changed` while `condition` holds, at most for the timeout.
pub fn wait_while<'a, T>(
    changed: &Condvar,
    mutex: &'a Mutex<T>,
    timeout: Option<Duration>,
    mut condition: impl FnMut(&mut T) -> bool,
) -> MutexGuard<'a, T> {
    if let Some(environment) = current() {
        // The lock is not kept, because the thread may be preempted before it goes on.
        let mut is_over =
            || unless_locked(mutex.try_lock()).is_some_and(|mut it| !condition(&mut it));
        environment.block(timeout, &mut is_over);
        while timeout.is_none() && !is_over() {
            environment.block(None, &mut is_over);
        }
        return lock(mutex);
    }
    match timeout {
        None => changed.wait_while(lock(mutex), condition).unwrap_or_else(PoisonError::into_inner),
        Some(timeout) => {
            let woken = changed.wait_timeout_while(lock(mutex), timeout, condition);
            woken.unwrap_or_else(PoisonError::into_inner).0
        }
    }
}
