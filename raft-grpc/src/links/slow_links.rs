//! Which peers are behind slow links, and so get longer timeouts.
//!
//! A short timeout for connecting lets a partition heal quickly, but no connection over a slow link
//! opens in that time. So an attempt that times out is followed by a *scout*: an attempt with a
//! long timeout, which runs beside the usual attempts. If the scout succeeds late, the peer counts
//! as slow. A peer that does not answer at all never does.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use raft_core::NodeId;
use raft_env::sync::lock;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The timeout for a scout, and for a slow peer. It is enough for the two round trips of TCP and
/// TLS, if each takes two seconds.
pub(crate) const SLOW_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection that opens within this time shows that the usual timeouts suffice.
const QUICK_CONNECT_MAX: Duration = Duration::from_millis(700);

/// The speed of each peer. The link to a peer owns the `LinkSpeed`, so the speed is forgotten when
/// the link ends.
#[derive(Debug, Default)]
pub(crate) struct SlowLinks {
    all: Mutex<BTreeMap<NodeId, Weak<LinkSpeed>>>,
    /// Ends the scouts.
    pub(crate) stop: CancellationToken,
}

impl SlowLinks {
    /// The speed of this peer. An unknown peer begins as not slow.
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
    /// When the last scout began.
    scouted_at: Mutex<Option<Instant>>,
    /// The latest start of an attempt that has succeeded.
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

    /// Records that an attempt to connect, which started at `begun`, has succeeded. Its duration
    /// decides whether the peer is slow, unless an attempt with a later start has succeeded
    /// already. The earlier attempt may only have waited for a partition to end.
    pub(crate) fn record_success(&self, begun: Instant) {
        let mut latest = lock(&self.last_success_begun_at);
        if latest.is_none_or(|latest| latest <= begun) {
            *latest = Some(begun);
            self.is_slow.store(begun.elapsed() > QUICK_CONNECT_MAX, Ordering::Relaxed);
        }
    }

    /// Records that an attempt to connect has failed after `timeout`. Returns whether the caller is
    /// to start a scout.
    pub(crate) fn record_timeout(&self, timeout: Duration) -> bool {
        if timeout >= SLOW_TIMEOUT {
            // Even the long timeout has passed, so the peer is unreachable rather than slow.
            self.is_slow.store(false, Ordering::Relaxed);
            return false;
        }
        let mut scouted_at = lock(&self.scouted_at);
        // One scout runs at a time.
        let is_due = scouted_at.is_none_or(|at| at.elapsed() >= SLOW_TIMEOUT);
        if is_due {
            *scouted_at = Some(Instant::now());
        }
        is_due
    }
}
