//! The lock of the state machine. Tasks wait for it without blocking their thread, which may also
//! carry heartbeats.
//!
//! An asynchronous lock would not do: it reserves itself for a woken task, so a future that is no
//! longer polled would stop the apply thread for ever.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, mpsc};
use std::time::Duration;

use raft_env::sync::{self, unless_locked};
use tokio::sync::Notify;
use tokio::time::Instant;

/// How long the writer may go on from batch to batch before the waiting readers get the lock.
const WRITE_PHASE: Duration = Duration::from_millis(10);

/// How long the writer waits for woken readers to take the lock.
const READ_PHASE_MAX: Duration = Duration::from_millis(100);

/// A readers-writer lock for a single writer, in which neither side starves.
pub(crate) struct StateLock<T> {
    /// `None` once it is taken.
    value: RwLock<Option<T>>,
    /// The writer has left the value half changed.
    is_broken: AtomicBool,
    released: Notify,
    fairness: Mutex<Fairness>,
}

#[derive(Default)]
struct Fairness {
    /// Each waiting reader holds a sender, so the channel closes when all have had the lock.
    waiting: Option<(mpsc::Sender<()>, mpsc::Receiver<()>)>,
    writer_since: Option<Instant>,
}

const TAKEN: &str = "the state machine must not be used after `take_state`";

/// Read access.
pub(crate) struct StateReadGuard<'a, T>(RwLockReadGuard<'a, Option<T>>);

impl<T> Deref for StateReadGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_ref().expect(TAKEN)
    }
}

/// Write access. Wakes the waiting readers when it is dropped, also by a panic.
pub(crate) struct StateWriteGuard<'a, T> {
    value: RwLockWriteGuard<'a, Option<T>>,
    /// After `value`, so that the lock is free when they wake.
    _wake: WakeOnDrop<'a>,
    is_broken: &'a AtomicBool,
}

impl<T> StateWriteGuard<'_, T> {
    /// Notes that the value is half changed.
    pub(crate) fn poison(self) {
        self.is_broken.store(true, Ordering::Relaxed);
    }
}

struct WakeOnDrop<'a>(&'a Notify);

impl Drop for WakeOnDrop<'_> {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

impl<T> Deref for StateWriteGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.value.as_ref().expect(TAKEN)
    }
}

impl<T> DerefMut for StateWriteGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        self.value.as_mut().expect(TAKEN)
    }
}

impl<T> StateLock<T> {
    pub(crate) fn new(value: T) -> Self {
        Self {
            value: RwLock::new(Some(value)),
            is_broken: AtomicBool::new(false),
            released: Notify::new(),
            fairness: Mutex::default(),
        }
    }

    pub(crate) fn into_inner(self) -> T {
        self.take().expect(TAKEN)
    }

    /// Takes the value for good. Blocks.
    pub(crate) fn take(&self) -> Option<T> {
        self.blocking_write().value.take()
    }

    /// Whether the value is still there, and no writer has panicked or failed.
    pub(crate) fn is_intact(&self, value: &StateReadGuard<'_, T>) -> bool {
        value.0.is_some() && !self.value.is_poisoned() && !self.is_broken.load(Ordering::Relaxed)
    }

    /// Waits until no writer has the lock or waits for it.
    pub(crate) async fn read(&self) -> StateReadGuard<'_, T> {
        loop {
            let released = self.released.notified();
            let _place = self.lock_fairness().waiting.get_or_insert_with(mpsc::channel).0.clone();
            if let Some(value) = self.try_read() {
                return value;
            }
            released.await;
            if let Some(value) = self.try_read() {
                return value;
            }
        }
    }

    pub(crate) fn try_read(&self) -> Option<StateReadGuard<'_, T>> {
        unless_locked(self.value.try_read()).map(StateReadGuard)
    }

    pub(crate) fn blocking_read(&self) -> StateReadGuard<'_, T> {
        StateReadGuard(sync::read(&self.value))
    }

    pub(crate) fn try_write(&self) -> Option<StateWriteGuard<'_, T>> {
        let value = unless_locked(self.value.try_write())?;
        Some(StateWriteGuard {
            value,
            _wake: WakeOnDrop(&self.released),
            is_broken: &self.is_broken,
        })
    }

    pub(crate) fn blocking_write(&self) -> StateWriteGuard<'_, T> {
        self.yield_to_readers();
        let value = sync::write(&self.value);
        StateWriteGuard { value, _wake: WakeOnDrop(&self.released), is_broken: &self.is_broken }
    }

    /// A writer with a backlog takes the lock again long before a woken task runs.
    fn yield_to_readers(&self) {
        let mut fairness = self.lock_fairness();
        let is_due = fairness.writer_since.is_none_or(|since| since.elapsed() >= WRITE_PHASE);
        let Some((own, readers)) = fairness.waiting.take_if(|_| is_due) else { return };
        drop((fairness, own));
        let _ = sync::recv_timeout(&readers, READ_PHASE_MAX);
        self.lock_fairness().writer_since = Some(Instant::now());
    }

    fn lock_fairness(&self) -> MutexGuard<'_, Fairness> {
        self.fairness.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;

    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn unpolled_reader_does_not_block_writer() {
        let lock = StateLock::new(0);
        let writing = lock.blocking_write();
        let mut read = pin!(lock.read());
        assert!(read.as_mut().now_or_never().is_none());
        drop(writing);
        *lock.blocking_write() = 1;
        assert_eq!(read.now_or_never().as_deref(), Some(&1));
    }

    #[tokio::test]
    async fn busy_writer_does_not_starve_reader() {
        let lock = Arc::new(StateLock::new(0_u64));
        let backlog = Arc::downgrade(&lock);
        let writer = std::thread::spawn(move || {
            while let Some(lock) = backlog.upgrade() {
                let (mut value, begin) = (lock.blocking_write(), Instant::now());
                while begin.elapsed() < WRITE_PHASE {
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
