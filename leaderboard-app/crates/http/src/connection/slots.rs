//! The limit on connections. If all slots are taken, the longest idle connections are closed.
//!
//! An idle connection costs a client next to nothing, so it must not keep others out. A connection
//! is idle when it has no complete request: before the first one, between two, or in the middle of
//! one that does not end. Requests in progress are never cut off for this.

use std::any::Any;
use std::collections::HashMap;
use std::future::Future;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use super::discard_rate::DiscardRate;
use super::exchange::Exchange;

/// How long a connection may stay idle at least, after it was accepted or its last answer was sent.
const GRACE: Duration = Duration::from_secs(1);

/// How often to look for an idle connection when all slots are taken.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// A search for idle connections looks at all of them, so it closes one in so many. An accept then
/// costs the same at any limit.
const EVICTED_SHARE: usize = 100;

/// The slots of a server.
#[derive(Debug)]
pub(crate) struct ConnectionLimit {
    free: Arc<Semaphore>,
    grace: Duration,
    began: Instant,
    arrivals: AtomicU64,
    /// The next search for idle connections is due at this time, or at this number of arrivals.
    next_search: Mutex<(Instant, u64)>,
    taken: Mutex<HashMap<u64, Arc<Connection>>>,
    discard_rate: DiscardRate,
}

/// The connection in a slot.
#[derive(Debug)]
struct Connection {
    /// Requests without a complete answer, and answers that wait for the client to read on.
    busy: AtomicUsize,
    /// A connection is not busy while its client still has to send the rest of a request.
    exchange: Exchange,
    /// Milliseconds since the limit was created.
    idle_since: AtomicU64,
    leave: Notify,
}

/// The slot of one connection, until it is dropped.
#[derive(Debug)]
pub struct ConnectionSlot {
    number: u64,
    connection: Arc<Connection>,
    limit: Arc<ConnectionLimit>,
    _free: OwnedSemaphorePermit,
    _held: Box<dyn Any + Send + Sync>,
    /// Counts the connection for the last player who has used it.
    player: Mutex<Option<Box<dyn Any + Send>>>,
}

impl ConnectionLimit {
    pub(crate) fn discard_rate(&self) -> &DiscardRate {
        &self.discard_rate
    }

    pub(crate) fn new(count: usize) -> Arc<Self> {
        Self::with_grace(count, GRACE)
    }

    fn with_grace(count: usize, grace: Duration) -> Arc<Self> {
        Arc::new(Self {
            free: Arc::new(Semaphore::new(count.min(Semaphore::MAX_PERMITS))),
            grace,
            began: Instant::now(),
            arrivals: AtomicU64::new(0),
            next_search: Mutex::new((Instant::now(), 0)),
            taken: Mutex::default(),
            discard_rate: DiscardRate::new(),
        })
    }

    /// Waits for a slot for an accepted connection. The slot keeps `held` until it is dropped.
    pub(crate) async fn acquire(
        self: &Arc<Self>,
        held: impl Any + Send + Sync,
    ) -> Arc<ConnectionSlot> {
        let free = loop {
            let free = Arc::clone(&self.free);
            if let Ok(free) = free.try_acquire_owned() {
                break free;
            }
            self.evict_idlest();
            let free = Arc::clone(&self.free).acquire_owned();
            if let Ok(free) = timeout(LOOK_INTERVAL, free).await {
                break free.expect("the semaphore is never closed");
            }
        };
        let number = self.arrivals.fetch_add(1, Ordering::Relaxed);
        let connection = Arc::new(Connection {
            busy: AtomicUsize::new(0),
            exchange: Exchange::default(),
            idle_since: AtomicU64::new(self.elapsed_ms()),
            leave: Notify::new(),
        });
        self.lock_slots().insert(number, Arc::clone(&connection));
        Arc::new(ConnectionSlot {
            number,
            connection,
            limit: Arc::clone(self),
            _free: free,
            _held: Box::new(held),
            player: Mutex::default(),
        })
    }

    /// Asks the longest idle connections to close, unless they were busy a moment ago.
    fn evict_idlest(&self) {
        let grace = u64::try_from(self.grace.as_millis()).unwrap_or(u64::MAX);
        let Some(latest) = self.elapsed_ms().checked_sub(grace) else { return };
        let taken = self.lock_slots();
        let count = (taken.len() / EVICTED_SHARE).max(1);
        let (now, arrivals) = (Instant::now(), self.arrivals.load(Ordering::Relaxed));
        let (due_at, due_arrivals) = &mut *raft_env::sync::lock(&self.next_search);
        if now < *due_at && arrivals < *due_arrivals {
            return; // The last search has found too few, or those are still closing.
        }
        (*due_at, *due_arrivals) = (now + LOOK_INTERVAL, arrivals + count as u64);
        let idle = taken.iter().filter(|(_, connection)| connection.is_idle());
        let mut idle: Vec<_> = idle
            .map(|(number, connection)| (connection.idle_since.load(Ordering::Relaxed), number))
            .filter(|(since, _)| *since <= latest)
            .collect();
        if count < idle.len() {
            idle.select_nth_unstable(count);
            idle.truncate(count);
        }
        idle.sort_unstable(); // No seed determines the order of a hash map.
        for (_, number) in idle {
            taken[number].leave.notify_one();
        }
    }

    fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn lock_slots(&self) -> MutexGuard<'_, HashMap<u64, Arc<Connection>>> {
        // No code panics between two related changes.
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Connection {
    fn is_idle(&self) -> bool {
        self.busy.load(Ordering::Relaxed) <= self.exchange.unfinished_streams()
            || self.exchange.has_unread_request()
    }
}

impl ConnectionSlot {
    /// The progress of the client's request.
    pub fn exchange(&self) -> &Exchange {
        &self.connection.exchange
    }

    /// Serves the connection until it ends, or until it is idle and another one needs its slot.
    pub async fn serve(self: Arc<Self>, connection: impl Future<Output = ()>) {
        tokio::select! {
            // The connection comes first: bytes that have arrived by now make it busy.
            biased;
            () = connection => {}
            () = self.wait_evicted() => tracing::debug!("an idle connection makes room for another one"),
        }
    }

    async fn wait_evicted(&self) {
        loop {
            self.connection.leave.notified().await;
            if self.connection.is_idle() {
                return;
            }
        }
    }

    pub(super) fn discard_rate(&self) -> &DiscardRate {
        &self.limit.discard_rate
    }

    /// Whether the next bytes begin a request or a handshake. HTTP/2 has other frames too.
    pub(crate) fn awaits_request(&self) -> bool {
        self.connection.busy.load(Ordering::Relaxed) == 0 && !self.exchange().is_upgraded()
    }

    /// For how long no request has been in progress.
    pub(crate) fn idle_time(&self) -> Duration {
        let Connection { busy, idle_since, .. } = &*self.connection;
        match busy.load(Ordering::Relaxed) {
            0 => Duration::from_millis(
                self.limit.elapsed_ms().saturating_sub(idle_since.load(Ordering::Relaxed)),
            ),
            _ => Duration::ZERO,
        }
    }

    /// The connection is busy until the returned value is dropped.
    pub(crate) fn mark_busy(self: &Arc<Self>) -> BusyGuard {
        self.connection.idle_since.store(self.limit.elapsed_ms(), Ordering::Relaxed);
        self.connection.busy.fetch_add(1, Ordering::Relaxed);
        BusyGuard(Arc::clone(self))
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.limit.lock_slots().remove(&self.number);
    }
}

/// Keeps a connection busy until dropped.
#[derive(Debug)]
pub struct BusyGuard(Arc<ConnectionSlot>);

impl BusyGuard {
    /// Counts the connection by this permit from now on. False if there is none.
    pub(crate) fn replace_permit<P: Any + Send>(
        &self,
        acquire: impl FnOnce() -> Option<P>,
    ) -> bool {
        let mut permit = raft_env::sync::lock(&self.0.player);
        *permit = None; // First, or the connection would count twice.
        *permit = acquire().map(|it| Box::new(it) as _);
        permit.is_some()
    }
}

impl Drop for BusyGuard {
    fn drop(&mut self) {
        let ConnectionSlot { connection, limit, .. } = &*self.0;
        connection.idle_since.store(limit.elapsed_ms(), Ordering::Relaxed);
        connection.busy.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
pub(crate) mod testing {
    use super::*;

    /// A slot for which no other connection waits.
    pub(crate) async fn uncontended_slot() -> Arc<ConnectionSlot> {
        ConnectionLimit::new(1).acquire(()).await
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures_util::FutureExt as _;

    use super::*;

    const TEST_TIMEOUT: Duration = Duration::from_secs(20);

    async fn acquire_slot(limit: &Arc<ConnectionLimit>) -> Arc<ConnectionSlot> {
        timeout(TEST_TIMEOUT, limit.acquire(())).await.expect("a slot")
    }

    #[tokio::test]
    async fn eviction_picks_longest_idle_and_skips_busy() {
        let limit = ConnectionLimit::with_grace(3, Duration::ZERO);
        let (busy, second, third) =
            (acquire_slot(&limit).await, acquire_slot(&limit).await, acquire_slot(&limit).await);
        let request = busy.mark_busy();
        // The second one was answered only now.
        let until_later = second.mark_busy();
        while limit.elapsed_ms() == third.connection.idle_since.load(Ordering::Relaxed) {
            tokio::task::yield_now().await;
        }
        drop(until_later);
        let serve = |slot: Arc<ConnectionSlot>| tokio::spawn(slot.serve(pending()));
        let [busy, second, third] = [busy, second, third].map(serve);
        // Nobody serves the new ones, so they must not be asked to leave.
        let _fourth = acquire_slot(&limit).await.mark_busy();
        assert!(third.await.is_ok());
        assert!(!busy.is_finished() && !second.is_finished());
        let _fifth = acquire_slot(&limit).await.mark_busy();
        assert!(second.await.is_ok());
        drop(request);
        let _sixth = acquire_slot(&limit).await;
        assert!(busy.await.is_ok(), "it is idle now");
        assert_eq!(limit.lock_slots().len(), 3, "who has left is forgotten");
    }

    #[tokio::test(start_paused = true)]
    async fn one_search_makes_room_for_a_share_of_the_limit() {
        let (limit, mut slots) = (ConnectionLimit::with_grace(300, Duration::ZERO), Vec::new());
        for _ in 0..300 {
            slots.push(acquire_slot(&limit).await);
        }
        limit.evict_idlest();
        let _busy = [0, 1, 2].map(|at| slots[at].mark_busy());
        limit.evict_idlest();
        slots.retain(|slot| slot.connection.leave.notified().now_or_never().is_some());
        assert_eq!(slots.iter().map(|slot| slot.number).collect::<Vec<_>>(), [0, 1, 2]);
    }

    #[tokio::test]
    async fn new_connection_is_not_evicted_during_grace() {
        let limit = ConnectionLimit::with_grace(1, TEST_TIMEOUT * 2);
        let first = acquire_slot(&limit).await;
        limit.evict_idlest();
        assert!(timeout(Duration::ZERO, first.connection.leave.notified()).await.is_err());
        drop(first);
        acquire_slot(&limit).await;
    }
}
