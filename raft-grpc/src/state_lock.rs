//! The lock of the state machine. Tasks wait for it without blocking their thread, which may also
//! carry heartbeats.
//!
//! An asynchronous lock would not do: it reserves itself for a woken task, so a future that is no
//! longer polled would stop the apply thread for ever.

use std::ops::{Deref, DerefMut};
use std::sync::{
    Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, TryLockError,
    TryLockResult, mpsc,
};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

/// How long the writer may go on from batch to batch before the waiting readers get their turn.
const WRITERS_TURN: Duration = Duration::from_millis(10);

/// How long the writer waits for woken readers to take the lock.
const READERS_TURN_MAX: Duration = Duration::from_millis(100);

/// A readers-writer lock for a single writer, in which neither side starves.
pub(crate) struct StateLock<T> {
    value: RwLock<T>,
    released: Notify,
    turns: Mutex<Turns>,
}

#[derive(Default)]
struct Turns {
    /// Each waiting reader holds a sender, so the channel closes when all have had their turn.
    waiting: Option<(mpsc::Sender<()>, mpsc::Receiver<()>)>,
    writer_since: Option<Instant>,
}

/// Write access. Wakes the waiting readers when it is dropped, also by a panic.
pub(crate) struct Writing<'a, T> {
    value: RwLockWriteGuard<'a, T>,
    /// After `value`, so that the lock is free when they wake.
    _wake: Wake<'a>,
}

struct Wake<'a>(&'a Notify);

impl Drop for Wake<'_> {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

impl<T> Deref for Writing<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for Writing<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}

impl<T> StateLock<T> {
    pub(crate) fn new(value: T) -> Self {
        Self { value: RwLock::new(value), released: Notify::new(), turns: Mutex::default() }
    }

    pub(crate) fn into_inner(self) -> T {
        self.value.into_inner().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the writer has panicked.
    pub(crate) fn is_poisoned(&self) -> bool {
        self.value.is_poisoned()
    }

    /// Waits until no writer has the lock or waits for it.
    pub(crate) async fn read(&self) -> RwLockReadGuard<'_, T> {
        loop {
            let released = self.released.notified();
            let _place = self.turns().waiting.get_or_insert_with(mpsc::channel).0.clone();
            if let Some(value) = self.try_read() {
                return value;
            }
            released.await;
            if let Some(value) = self.try_read() {
                return value;
            }
        }
    }

    pub(crate) fn try_read(&self) -> Option<RwLockReadGuard<'_, T>> {
        unless_taken(self.value.try_read())
    }

    pub(crate) fn blocking_read(&self) -> RwLockReadGuard<'_, T> {
        self.value.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn try_write(&self) -> Option<Writing<'_, T>> {
        let value = unless_taken(self.value.try_write())?;
        Some(Writing { value, _wake: Wake(&self.released) })
    }

    pub(crate) fn blocking_write(&self) -> Writing<'_, T> {
        self.let_readers_in();
        let value = self.value.write().unwrap_or_else(PoisonError::into_inner);
        Writing { value, _wake: Wake(&self.released) }
    }

    /// A writer with a backlog takes the lock again long before a woken task runs.
    fn let_readers_in(&self) {
        let mut turns = self.turns();
        let is_due = turns.writer_since.is_none_or(|since| since.elapsed() >= WRITERS_TURN);
        let Some((own, readers)) = turns.waiting.take_if(|_| is_due) else { return };
        drop((turns, own));
        let _ = readers.recv_timeout(READERS_TURN_MAX);
        self.turns().writer_since = Some(Instant::now());
    }

    fn turns(&self) -> MutexGuard<'_, Turns> {
        self.turns.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn unless_taken<G>(attempt: TryLockResult<G>) -> Option<G> {
    match attempt {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;

    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn reader_that_is_no_longer_polled_does_not_stop_the_writer() {
        let lock = StateLock::new(0);
        let writing = lock.blocking_write();
        let mut read = pin!(lock.read());
        assert!(read.as_mut().now_or_never().is_none());
        drop(writing);
        *lock.blocking_write() = 1;
        assert_eq!(read.now_or_never().as_deref(), Some(&1));
    }

    #[tokio::test]
    async fn reader_behind_a_writer_with_an_endless_backlog_gets_its_turn() {
        let lock = Arc::new(StateLock::new(0_u64));
        let backlog = Arc::downgrade(&lock);
        let writer = std::thread::spawn(move || {
            while let Some(lock) = backlog.upgrade() {
                let (mut value, begin) = (lock.blocking_write(), Instant::now());
                while begin.elapsed() < WRITERS_TURN {
                    *value += 1;
                }
            }
        });
        let mut seen = 0;
        for _ in 0..10 {
            while *lock.read().await == seen {}
            seen = *lock.read().await;
        }
        drop(lock);
        writer.join().unwrap();
    }
}
