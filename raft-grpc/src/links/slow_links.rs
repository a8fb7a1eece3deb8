//! Which peers are behind slow links, and so get longer timeouts.
//!
//! A short timeout for connecting lets a partition heal quickly, but no connection over a slow link
//! meets it. So a timeout is followed by a *scout*: a patient attempt beside the usual ones. Only its
//! late success lengthens the timeouts, and silence never does.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use raft_core::NodeId;
use raft_env::sync::lock;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Enough for the two round trips of TCP and TLS, if each takes two seconds.
pub(crate) const SLOW_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection that opens within this time shows that the usual timeouts suffice.
const QUICK_CONNECT_MAX: Duration = Duration::from_millis(700);

/// The speed of each peer, for as long as its link holds it.
#[derive(Debug, Default)]
pub(crate) struct SlowLinks {
    all: Mutex<BTreeMap<NodeId, Weak<LinkSpeed>>>,
    /// Ends the scouts.
    pub(crate) stop: CancellationToken,
}

impl SlowLinks {
    pub(crate) fn of(&self, peer: NodeId) -> Arc<LinkSpeed> {
        let mut all = lock(&self.all);
        all.retain(|_, speed| speed.strong_count() > 0);
        let speed = all.get(&peer).and_then(Weak::upgrade).unwrap_or_default();
        all.insert(peer, Arc::downgrade(&speed));
        speed
    }

    pub(crate) fn is_any_slow(&self) -> bool {
        lock(&self.all).values().filter_map(Weak::upgrade).any(|speed| speed.is_slow())
    }
}

#[derive(Debug, Default)]
pub(crate) struct LinkSpeed {
    is_slow: AtomicBool,
    scouted_at: Mutex<Option<Instant>>,
    last_success_begun_at: Mutex<Option<Instant>>,
}

impl LinkSpeed {
    pub(crate) fn is_slow(&self) -> bool {
        self.is_slow.load(Ordering::Relaxed)
    }

    /// The timeout for this peer in place of the usual one.
    pub(crate) fn timeout(&self, usual: Duration) -> Duration {
        if self.is_slow() { SLOW_TIMEOUT } else { usual }
    }

    /// The attempt that began last counts, because an earlier one may have waited for a partition
    /// to end.
    pub(crate) fn record_success(&self, begun: Instant) {
        let mut latest = lock(&self.last_success_begun_at);
        if latest.is_none_or(|latest| latest <= begun) {
            *latest = Some(begun);
            self.is_slow.store(begun.elapsed() > QUICK_CONNECT_MAX, Ordering::Relaxed);
        }
    }

    /// Returns whether a scout is due.
    pub(crate) fn record_timeout(&self, timeout: Duration) -> bool {
        if timeout >= SLOW_TIMEOUT {
            self.is_slow.store(false, Ordering::Relaxed);
            return false;
        }
        let mut scouted_at = lock(&self.scouted_at);
        let is_due = scouted_at.is_none_or(|at| at.elapsed() >= SLOW_TIMEOUT);
        if is_due {
            *scouted_at = Some(Instant::now());
        }
        is_due
    }
}
