//! The limit of what a caller can make this node buffer before it has passed the handshake.
//!
//! A server's HTTP/2 windows are the same for all callers, and a peer needs wide windows. So each
//! connection has an *allowance* of bytes until its caller has proved to be a peer. A connection
//! that exceeds its allowance is closed.
//!
//! A health checker never begins the handshake, and may stay connected for months. So an allowance
//! is *renewed* from time to time: its count returns to zero. That happens only while the
//! connection has no open request, because the body of a request may hold unread bytes.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_env::sync::lock;
use tokio::time::Instant;

/// The shortest time between two renewals. A request counts as open only once it has reached its
/// handler, which is a moment after its first bytes. Those bytes must not be forgotten at once.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// What one accepted connection may still send.
#[derive(Debug)]
pub(crate) struct Allowance {
    bytes_max: usize,
    is_lifted: AtomicBool,
    open_requests: AtomicUsize,
    spent: Mutex<Spent>,
}

/// The bytes that have arrived since the last renewal.
#[derive(Debug)]
struct Spent {
    bytes: usize,
    since: Instant,
}

/// A guard for a request whose body may have unread bytes. It prevents renewals until it is
/// dropped.
#[derive(Debug)]
pub(crate) struct OpenRequest(Arc<Allowance>);

impl Allowance {
    pub(crate) fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            bytes_max,
            is_lifted: AtomicBool::new(false),
            open_requests: AtomicUsize::new(0),
            spent: Mutex::new(Spent { bytes: 0, since: Instant::now() }),
        })
    }

    /// Removes the limit, because the caller has passed the handshake.
    pub(crate) fn lift(&self) {
        self.is_lifted.store(true, Relaxed);
    }

    pub(crate) fn open_request(self: Arc<Self>) -> OpenRequest {
        self.open_requests.fetch_add(1, Relaxed);
        OpenRequest(self)
    }

    /// Counts bytes that have arrived. Returns false if they are too many.
    pub(crate) fn try_spend(&self, bytes: usize) -> bool {
        if self.is_lifted.load(Relaxed) {
            return true;
        }
        let mut spent = lock(&self.spent);
        if self.open_requests.load(Relaxed) == 0 && spent.since.elapsed() >= RENEWAL_INTERVAL {
            *spent = Spent { bytes: 0, since: Instant::now() };
        }
        spent.bytes += bytes;
        spent.bytes <= self.bytes_max
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        self.0.open_requests.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn allowance_is_renewed_only_without_open_requests_and_ends_with_handshake() {
        let allowance = Allowance::new(100);
        assert!(allowance.try_spend(100) && !allowance.try_spend(1));
        let request = Arc::clone(&allowance).open_request();
        tokio::time::advance(RENEWAL_INTERVAL).await;
        assert!(!allowance.try_spend(1));
        drop(request);
        assert!(allowance.try_spend(100));
        allowance.lift();
        assert!(allowance.try_spend(100));
    }
}
