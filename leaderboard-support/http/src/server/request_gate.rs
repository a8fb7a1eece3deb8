//! The request gate of a server: work in progress goes before new work.
//!
//! The scheduler runs tasks in the order in which they are woken. Under overload, each answer and
//! each probe would wait behind thousands of new requests, until their callers have left. So a new
//! request, and each step of a TLS handshake, needs a **turn**. Spent turns come back only after the
//! tasks that are ready have run. A turn is not held while a request waits for anything, so blocked
//! requests cannot use them up.
//!
//! While requests queue for turns, new connections stay in the kernel's backlog, where they cost nothing.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::mem::take;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::task::ready;
use std::time::Duration;

use raft_env::sim;
use raft_env::sync::lock;
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use super::busy_time::BusyTime;
use crate::connection::slots::ConnectionSlot;

/// Fewer turns make the batches to the nodes smaller, and more let work in progress wait longer.
const TURNS: usize = 256;

/// Beyond this delay the newest requests go first (adaptive LIFO). In order of arrival, all of them
/// might get their turn only when their callers have given up.
const LIFO_DELAY: Duration = Duration::from_millis(250);

/// Even then the oldest request gets one of so many turns, so that none starves.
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
    queue: Mutex<Queue>,
    /// Half of the turns, so that the other half can be used while these come back.
    refill_at: usize,
    needs_refill: Notify,
}

#[derive(Debug)]
struct Queue {
    /// If a turn is free, nothing waits.
    free: usize,
    spent: usize,
    arrivals: u64,
    departures: u64,
    /// At most one for each connection, or each stream of HTTP/2.
    waiting: BTreeMap<u64, (Instant, oneshot::Sender<()>)>,
    busy_time: BusyTime,
}

/// A place in the queue. Dropping it leaves the queue, or spends the turn that it has got.
struct Ticket<'a> {
    gate: &'a RequestGate,
    number: u64,
    turn: oneshot::Receiver<()>,
}

impl RequestGate {
    pub(super) fn new() -> Arc<Self> {
        let turns = sim::knob("turns of the gate", TURNS, 2);
        let queue = Mutex::new(Queue {
            free: turns,
            spent: 0,
            arrivals: 0,
            departures: 0,
            waiting: BTreeMap::new(),
            busy_time: BusyTime::new("requests"),
        });
        Arc::new(Self { queue, refill_at: turns / 2, needs_refill: Notify::new() })
    }

    /// Brings spent turns back. Runs for ever, and needs a task of its own.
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
            lock(&self.queue).refill();
        }
    }

    pub(super) async fn take_turn(&self) {
        if let Some(mut ticket) = self.take_turn_or_ticket() {
            let _ = (&mut ticket.turn).await;
        }
    }

    /// Drives a connection, which needs a turn whenever it wakes between two requests.
    pub(super) async fn pace(
        self: Arc<Self>,
        slot: Arc<ConnectionSlot>,
        connection: impl Future<Output = ()>,
    ) {
        let (mut connection, mut ticket) = (pin!(connection), None);
        poll_fn(|cx| {
            if ticket.is_none() && slot.awaits_request() {
                ticket = self.take_turn_or_ticket();
            }
            if let Some(Ticket { turn, .. }) = &mut ticket {
                let _ = ready!(Pin::new(turn).poll(cx));
                ticket = None;
            }
            connection.as_mut().poll(cx)
        })
        .await;
    }

    /// Pauses for as long as requests wait for their turns.
    pub(super) async fn pause_accepting(&self) {
        yield_now().await;
        let delay = lock(&self.queue).delay();
        if delay >= ACCEPT_PAUSE_MIN {
            sleep(delay.min(ACCEPT_PAUSE_MAX)).await;
        }
    }

    fn take_turn_or_ticket(&self) -> Option<Ticket<'_>> {
        let mut queue = lock(&self.queue);
        if queue.free > 0 {
            queue.free -= 1;
            self.spend_turn(&mut queue);
            return None;
        }
        if queue.waiting.is_empty() {
            queue.busy_time.record_idle();
        }
        queue.arrivals += 1;
        let (number, (sender, turn)) = (queue.arrivals, oneshot::channel());
        queue.waiting.insert(number, (Instant::now(), sender));
        Some(Ticket { gate: self, number, turn })
    }

    fn spend_turn(&self, queue: &mut Queue) {
        queue.spent += 1;
        if queue.spent == self.refill_at {
            self.needs_refill.notify_one();
        }
    }
}

impl Queue {
    /// How long the oldest request has waited.
    fn delay(&self) -> Duration {
        self.waiting.values().next().map_or(Duration::ZERO, |(since, _)| since.elapsed())
    }

    fn refill(&mut self) {
        if !self.waiting.is_empty() {
            self.busy_time.record_busy();
        }
        self.free += take(&mut self.spent);
        let is_lifo = self.delay() > LIFO_DELAY;
        while self.free > 0 {
            let next = match is_lifo && !self.departures.is_multiple_of(OLDEST_SHARE) {
                true => self.waiting.pop_last(),
                false => self.waiting.pop_first(),
            };
            let Some((_, (_, turn))) = next else { return };
            self.free -= 1;
            self.departures += 1;
            let _ = turn.send(());
        }
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let mut queue = lock(&self.gate.queue);
        if queue.waiting.remove(&self.number).is_none() {
            self.gate.spend_turn(&mut queue);
        }
    }
}

#[cfg(test)]
mod tests;
