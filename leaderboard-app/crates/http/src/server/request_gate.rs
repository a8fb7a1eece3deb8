//! The request gate of a server: work in progress goes before new work.
//!
//! The scheduler runs tasks in the order in which they are woken. Under overload, each answer and
//! each probe would wait behind thousands of new requests, until their callers have left. So a new
//! request, and each step of a TLS handshake, needs a **permit**. Spent permits come back only after the
//! tasks that are ready have run. A permit is not held while a request waits for anything, so blocked
//! requests cannot use them up.
//!
//! While requests queue for permits, new connections stay in the kernel's backlog, where they cost nothing.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::task::ready;
use std::time::Duration;

use raft_env::sim;
use raft_env::sync::lock;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::sleep;

use super::busy_time::BusyTime;
use crate::connection::slots::ConnectionSlot;
use crate::queue::{Permit, Priority, Queue, Ticket};

/// Fewer permits make the batches to the nodes smaller, and more let work in progress wait longer.
const PERMITS: usize = 256;

/// Callers who leave stay in this queue until they are served, so a flood can look like a steady queue.
/// The oldest requests therefore get few permits.
const OLDEST_SHARE: u64 = 8;

/// So many connections are accepted between two pauses.
pub(super) const ACCEPT_BATCH: usize = 32;

/// A shorter pause is below the resolution of timers, and a longer one would starve new clients.
const ACCEPT_PAUSE_MIN: Duration = Duration::from_millis(1);
const ACCEPT_PAUSE_MAX: Duration = Duration::from_millis(250);

/// Other tasks may keep the scheduler busy for ever, and must not stop the gate.
const YIELDS_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct RequestGate {
    /// It has at most one request for each connection, or each stream of HTTP/2.
    queue: Queue,
    spent: AtomicUsize,
    /// Half of the permits, so that the other half can be used while these come back.
    refill_at: usize,
    needs_refill: Notify,
    busy_time: Mutex<BusyTime>,
}

impl RequestGate {
    pub(super) fn new() -> Arc<Self> {
        // A seed draws a knob's value by its name, so another name would change all recorded runs.
        let permits = sim::knob("turns of the gate", PERMITS, 2);
        Arc::new(Self {
            queue: Queue::with_oldest_share(permits, OLDEST_SHARE),
            spent: AtomicUsize::new(0),
            refill_at: permits / 2,
            needs_refill: Notify::new(),
            busy_time: Mutex::new(BusyTime::new("requests")),
        })
    }

    /// Brings spent permits back. Runs for ever, and needs a task of its own.
    pub(super) async fn run(self: Arc<Self>) {
        let scheduler = Handle::current().metrics();
        loop {
            self.needs_refill.notified().await;
            for _ in 0..YIELDS_MAX {
                yield_now().await;
                // A thread seldom looks at the queue that all share while its own has tasks.
                if scheduler.global_queue_depth() == 0 {
                    break;
                }
            }
            self.refill();
        }
    }

    pub(super) async fn acquire(&self) {
        if let Some(ticket) = self.acquire_or_join() {
            self.spend(ticket.await);
        }
    }

    /// Drives a connection, which needs a permit whenever it wakes between two requests.
    pub(super) async fn pace(
        self: Arc<Self>,
        slot: Arc<ConnectionSlot>,
        connection: impl Future<Output = ()>,
    ) {
        let (mut connection, mut ticket) = (pin!(connection), None);
        poll_fn(|cx| {
            if ticket.is_none() && slot.awaits_request() {
                ticket = self.acquire_or_join();
            }
            if let Some(waiting) = &mut ticket {
                self.spend(ready!(Pin::new(&mut *waiting).poll(cx)));
                if waiting.is_overdue() {
                    slot.exchange().mark_overdue();
                }
                ticket = None;
            }
            connection.as_mut().poll(cx)
        })
        .await;
    }

    /// Pauses for as long as requests wait for permits.
    pub(super) async fn pause_accepting(&self) {
        yield_now().await;
        let delay = self.queue.delay();
        if delay >= ACCEPT_PAUSE_MIN {
            sleep(delay.min(ACCEPT_PAUSE_MAX)).await;
        }
    }

    fn acquire_or_join(&self) -> Option<Ticket> {
        if let permit @ Some(_) = self.queue.try_acquire(1) {
            self.spend(permit);
            return None;
        }
        if self.queue.waiting() == 0 {
            lock(&self.busy_time).record_idle();
        }
        Some(self.queue.join(1, Priority::New))
    }

    fn spend(&self, permit: Option<Permit>) {
        permit.expect("the gate evicts nothing").forget();
        if self.spent.fetch_add(1, Relaxed) + 1 == self.refill_at {
            self.needs_refill.notify_one();
        }
    }

    fn refill(&self) {
        if self.queue.waiting() > 0 {
            lock(&self.busy_time).record_busy();
        }
        self.queue.release(self.spent.swap(0, Relaxed));
    }
}

#[cfg(test)]
mod tests;
