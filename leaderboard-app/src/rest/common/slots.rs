//! Slots for long-lived answers. Their holders learn when a request finds none, so that a client that
//! has left or stalled does not keep its slot from others.

use std::sync::Arc;

use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

pub(crate) struct Slots {
    count: usize,
    free: Arc<Semaphore>,
    wanted: Notify,
}

impl Slots {
    pub(crate) fn new(count: usize) -> Arc<Self> {
        Arc::new(Self { count, free: Arc::new(Semaphore::new(count)), wanted: Notify::new() })
    }

    pub(crate) fn taken(&self) -> usize {
        self.count - self.free.available_permits()
    }

    pub(crate) fn try_acquire(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.free).try_acquire_owned().ok()
    }

    /// Tells the holders that a request was refused.
    pub(crate) fn announce_want(&self) {
        self.wanted.notify_waiters();
    }

    pub(crate) async fn wait_until_wanted(&self) {
        self.wanted.notified().await;
    }
}
