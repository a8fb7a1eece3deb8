//! The queue in which requests wait, wherever that is: a semaphore that serves them **in order while
//! it drains, and the newest first in a standing queue** (adaptive LIFO).
//!
//! In a standing queue, each request would get its permits in order just when its caller gives up.
//! No caller has to say when that is. `discipline.rs` decides what is a standing queue, as in CoDel.
//!
//! Two waits are outside this type: that of HTTP/2 for a stream's permit, which ends after 250 ms,
//! and that of a multiplexed connection, which is TCP's. The queues of Raft stay in order.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use raft_env::sim;
use raft_env::sync::lock;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use self::discipline::{Discipline, End, OVERDUE};
use crate::departure;

mod discipline;
#[cfg(test)]
mod tests;

/// The most time that a waiting request keeps for its work.
const WORK_TIME: Duration = Duration::from_secs(1);

/// When the request of a caller who has left stops waiting. It is overdue well before, or a queue of
/// very impatient callers would never count as standing.
const ABANDONED_WAIT: Duration = OVERDUE.saturating_mul(2);

/// When a request stops waiting: with less time left, its work would be for nobody.
pub fn wait_end(arrived: Instant, deadline: Instant) -> Instant {
    deadline - WORK_TIME.min(deadline.saturating_duration_since(arrived) / 2)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// Nothing has been spent on the request.
    New,
    /// It goes before all new ones, in order. Something else must bound how many there are.
    Begun,
}

/// A fixed number of permits, and the requests that wait for them. Clones share both.
#[derive(Clone, Debug)]
pub struct Queue(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    capacity: usize,
    free: usize,
    arrivals: u64,
    /// It is served next, and keeps freed permits from lighter requests until it has enough.
    chosen: Option<(u64, Waiter)>,
    begun: BTreeMap<u64, Waiter>,
    new: BTreeMap<u64, Waiter>,
    discipline: Discipline,
}

#[derive(Debug)]
struct Waiter {
    since: Instant,
    count: usize,
    grant: oneshot::Sender<Permit>,
}

/// One or more permits, until this is dropped.
#[derive(Debug)]
pub struct Permit {
    queue: Queue,
    count: usize,
}

/// A request in the queue, until this is dropped. It resolves to `None` if it is evicted.
#[derive(Debug)]
pub struct Ticket {
    queue: Queue,
    number: u64,
    since: Instant,
    grant: oneshot::Receiver<Permit>,
}

impl Queue {
    pub fn new(capacity: usize) -> Self {
        Self::with_oldest_share(capacity, 2)
    }

    /// While this is a standing queue that does not grow, one in so many served requests is the oldest.
    pub(crate) fn with_oldest_share(capacity: usize, oldest_share: u64) -> Self {
        Self(Arc::new(Mutex::new(State {
            capacity,
            free: capacity,
            arrivals: 0,
            chosen: None,
            begun: BTreeMap::new(),
            new: BTreeMap::new(),
            discipline: Discipline::new(oldest_share),
        })))
    }

    /// Takes so many permits, or all that there are, if they are free and no request waits.
    pub fn try_acquire(&self, count: usize) -> Option<Permit> {
        let mut state = lock(&self.0);
        let count = count.min(state.capacity);
        // While a request waits, a permit is free only if it is kept for the chosen one.
        state.free = state.free.checked_sub(count).filter(|_| state.chosen.is_none())?;
        Some(Permit { queue: self.clone(), count })
    }

    /// Waits for permits. `None` if there are none in time, or the request has waited long and its
    /// caller has left.
    pub async fn acquire(
        &self,
        count: usize,
        priority: Priority,
        until: Instant,
    ) -> Option<Permit> {
        if let Some(permit) = self.try_acquire(count) {
            return Some(permit);
        }
        let ticket = self.join(count, priority);
        // Boxed, so that the future of a request that need not wait stays small.
        Box::pin(async {
            let has_left = async {
                sleep(ABANDONED_WAIT).await;
                departure::wait().await;
                sim::probe("the caller of a waiting request has left");
            };
            tokio::select! {
                biased;
                () = has_left => None,
                granted = timeout_at(until, ticket) => granted.ok()?,
            }
        })
        .await
    }

    /// Waits for permits without a limit.
    pub fn join(&self, count: usize, priority: Priority) -> Ticket {
        let (sender, grant) = oneshot::channel();
        let mut state = lock(&self.0);
        state.arrivals += 1;
        let (number, count) = (state.arrivals, count.min(state.capacity));
        let since = Instant::now();
        let waiter = Waiter { since, count, grant: sender };
        if priority == Priority::Begun {
            state.begun.insert(number, waiter);
        } else {
            state.new.insert(number, waiter);
            state.discipline.record_arrival();
        }
        state.serve(self);
        Ticket { queue: self.clone(), number, since, grant }
    }

    /// In a standing queue, ends the wait of the oldest requests, until these have wanted so many
    /// permits. They are the least likely to be served, and hold connections and bodies meanwhile.
    /// Returns whether any has gone.
    pub fn evict(&self, count: usize) -> bool {
        let (mut state, mut evicted) = (lock(&self.0), 0);
        while evicted < count
            && state.discipline.is_standing()
            && let Some(oldest) = state.new.first_entry()
            && oldest.get().since.elapsed() > OVERDUE
        {
            sim::probe("a request is evicted from a standing queue");
            evicted += oldest.remove().count;
        }
        evicted > 0
    }

    /// Gives back permits that were [forgotten](Permit::forget).
    pub fn release(&self, count: usize) {
        let mut state = lock(&self.0);
        state.free += count;
        state.serve(self);
    }

    /// The number of permits in use.
    pub fn taken(&self) -> usize {
        let state = lock(&self.0);
        state.capacity - state.free
    }

    /// The number of requests that wait.
    pub fn waiting(&self) -> usize {
        let state = lock(&self.0);
        usize::from(state.chosen.is_some()) + state.begun.len() + state.new.len()
    }

    /// How long the oldest new request has waited.
    pub fn delay(&self) -> Duration {
        lock(&self.0).delay()
    }
}

impl State {
    fn delay(&self) -> Duration {
        self.new.values().next().map_or(Duration::ZERO, |oldest| oldest.since.elapsed())
    }

    fn serve(&mut self, queue: &Queue) {
        while self.free > 0 {
            let Some((number, waiter)) = self.chosen.take().or_else(|| self.choose()) else {
                return;
            };
            if waiter.count > self.free {
                self.chosen = Some((number, waiter));
                return;
            }
            self.free -= waiter.count;
            // This cannot fail: a ticket needs the lock to leave, and closes its channel afterwards.
            let _ = waiter.grant.send(Permit { queue: queue.clone(), count: waiter.count });
        }
    }

    fn choose(&mut self) -> Option<(u64, Waiter)> {
        if let Some(begun) = self.begun.pop_first() {
            return Some(begun);
        }
        let delay = self.delay();
        match self.discipline.choose(delay) {
            End::Oldest => self.new.pop_first(),
            End::Newest => self.new.pop_last(),
        }
    }
}

impl Permit {
    /// Gives back all permits beyond so many.
    pub fn shrink_to(&mut self, count: usize) {
        if count < self.count {
            self.queue.release(std::mem::replace(&mut self.count, count) - count);
        }
    }

    /// Keeps the permits in use, until they are [released](Queue::release).
    pub fn forget(mut self) {
        self.count = 0;
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if self.count > 0 {
            self.queue.release(self.count);
        }
    }
}

impl Ticket {
    pub(crate) fn is_overdue(&self) -> bool {
        self.since.elapsed() > OVERDUE
    }
}

impl Future for Ticket {
    type Output = Option<Permit>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.grant).poll(cx).map(Result::ok)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut state = lock(&self.queue.0);
        state.begun.remove(&self.number);
        state.new.remove(&self.number);
        if state.chosen.take_if(|(number, _)| *number == self.number).is_some() {
            state.serve(&self.queue);
        }
    }
}
