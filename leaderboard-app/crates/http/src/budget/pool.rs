//! A pool of bytes that wait for their recipients.
//!
//! Bytes that exist always get a lease. Whoever is about to make more asks first whether the pool
//! has room, so an answer of any size can pass, and the pool is exceeded only by those being made.
//! When the pool is full, recipients that have stalled are cut off.
//!
//! The kernel takes bytes in bursts of up to a third of its buffer. With Linux's 4 MiB, a steady
//! client below about 1.3 MB/s can therefore look stalled.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use raft_env::sync::lock;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

/// A recipient has stalled if it has taken fewer than [`PROGRESS_BYTES`] in this time.
pub(super) const STALL: Duration = Duration::from_secs(1);
const PROGRESS_BYTES: usize = 64 << 10;

/// A search for stalled recipients looks at all leases, so there is a pause between two.
const SEARCH_PAUSE: Duration = Duration::from_millis(50);

/// The connection or stream for which bytes wait.
pub(crate) trait Recipient: Send + Sync {
    fn progress(&self) -> &RecipientProgress;

    /// How long it may make no progress.
    fn stall_timeout(&self) -> Duration {
        STALL
    }

    /// Gives up what waits for this recipient, and so drops its leases.
    fn cut_off(&self);
}

/// When a recipient last took [`PROGRESS_BYTES`], and what it has taken since.
#[derive(Debug, Default)]
pub(crate) struct RecipientProgress(Mutex<(Option<Instant>, usize)>);

impl RecipientProgress {
    pub(crate) fn record(&self, bytes: usize) {
        let (at, taken) = &mut *lock(&self.0);
        *taken += bytes;
        if *taken >= PROGRESS_BYTES {
            (*at, *taken) = (Some(Instant::now()), 0);
        }
    }
}

#[derive(Debug, Default)]
pub struct BytePool {
    leases: Mutex<Leases>,
    has_room_again: Notify,
}

#[derive(Debug, Default)]
struct Leases {
    bytes: usize,
    bytes_max: usize,
    last_number: u64,
    by_number: BTreeMap<u64, Entry>,
    next_search: Option<Instant>,
}

#[derive(Clone, Debug)]
struct Entry {
    bytes: usize,
    begun: Instant,
    recipient: Weak<dyn Recipient>,
}

/// Bytes that count until this is dropped.
#[derive(Debug)]
pub(crate) struct Lease {
    pool: Arc<BytePool>,
    number: u64,
}

impl BytePool {
    pub(super) fn resize(&self, bytes_max: usize) {
        lock(&self.leases).bytes_max = bytes_max;
    }

    /// Whether another answer may be made. The caller must hold no lock of a recipient.
    pub fn has_room(&self) -> bool {
        self.make_room();
        !lock(&self.leases).is_full()
    }

    pub async fn wait_for_room(&self) {
        loop {
            let freed = self.has_room_again.notified();
            if self.has_room() {
                return;
            }
            // Nothing announces that a recipient has stalled.
            let _ = timeout(SEARCH_PAUSE, freed).await;
        }
    }

    #[cfg(test)]
    pub(crate) fn bytes(&self) -> usize {
        lock(&self.leases).bytes
    }

    pub(crate) fn lease(self: &Arc<Self>, bytes: usize, recipient: Weak<dyn Recipient>) -> Lease {
        let mut leases = lock(&self.leases);
        leases.bytes += bytes;
        leases.last_number += 1;
        let number = leases.last_number;
        leases.by_number.insert(number, Entry { bytes, begun: Instant::now(), recipient });
        Lease { pool: Arc::clone(self), number }
    }

    /// If the pool is full, cuts off those that have stalled longest, until half of it is free. The
    /// others may be slow clients that will finish. The caller must hold no lock of a recipient.
    pub(super) fn make_room(&self) {
        let (now, entries, mut excess) = {
            let mut leases = lock(&self.leases);
            if !leases.is_full() || leases.next_search > Some(Instant::now()) {
                return;
            }
            let now = Instant::now();
            leases.next_search = Some(now + SEARCH_PAUSE);
            let entries = Vec::from_iter(leases.by_number.values().cloned());
            (now, entries, leases.bytes - leases.bytes_max / 2)
        };
        // Without the lock, because dropping a recipient drops its leases.
        let mut stalled = Vec::new();
        for Entry { bytes, begun, recipient } in entries {
            let Some(recipient) = recipient.upgrade() else { continue };
            let since = lock(&recipient.progress().0).0.map_or(begun, |at| at.max(begun));
            if since + recipient.stall_timeout() <= now {
                stalled.push((since, bytes, recipient));
            }
        }
        stalled.sort_by_key(|(since, ..)| *since);
        for (_, bytes, recipient) in stalled {
            if excess == 0 {
                break;
            }
            recipient.cut_off();
            excess = excess.saturating_sub(bytes);
        }
    }
}

impl Leases {
    fn is_full(&self) -> bool {
        self.bytes >= self.bytes_max
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut leases = lock(&self.pool.leases);
        let was_full = leases.is_full();
        leases.bytes -= leases.by_number.remove(&self.number).map_or(0, |entry| entry.bytes);
        let has_room = !leases.is_full();
        drop(leases);
        if was_full && has_room {
            self.pool.has_room_again.notify_waiters();
        }
    }
}
