//! Receipts: the receiver of a stream tells the sender that bytes still arrive. So the sender can
//! tell a slow connection, on which one message takes seconds, from a *stalled* one, on which
//! nothing gets through. An idle connection gets receipts too, because its keepalive pings are
//! bytes that arrive.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tonic::Status;

use crate::links::wire;
use crate::links::wire::peer_reply::Content;

/// The metadata key with which a caller asks for receipts, and the callee promises them. This node
/// always sends receipts, and ignores the key. It still sets the key, because a peer of protocol
/// version 2 refuses a stream without it.
pub(crate) const RECEIPTS: &str = "raft-receipts";

const INTERVAL: Duration = Duration::from_millis(200);

/// A connection is stalled if its last receipt is this much older than the last receipt of another
/// connection to the same peer.
const STALLED_AFTER: Duration = Duration::from_millis(2500);

/// The same limit for a peer behind a slow link. It must cover the three round trips that a new
/// connection takes until its first receipt.
const SLOW_STALLED_AFTER: Duration = Duration::from_secs(7);

/// Sends a receipt after each `INTERVAL` in which bytes have arrived, as the connection signals by
/// setting `has_read`. If the connection has no such flag, every interval gets a receipt.
pub(crate) async fn send_receipts(
    has_read: Option<&AtomicBool>,
    replies: &mpsc::Sender<Result<wire::PeerReply, Status>>,
) -> std::convert::Infallible {
    loop {
        sleep(INTERVAL).await;
        let is_due = match has_read {
            Some(has_read) => has_read.swap(false, Ordering::Relaxed),
            None => true,
        };
        if is_due {
            let content = Some(Content::Receipt(wire::Receipt {}));
            // If the queue is full, it already holds a receipt, which says the same.
            let _ = replies.try_send(Ok(wire::PeerReply { content }));
        }
    }
}

/// Since when a connection has waited for its next receipt. The timer is stopped, and holds `None`,
/// while the connection expects no receipts.
#[derive(Debug, Default)]
pub(crate) struct ReceiptTimer(Mutex<Option<Instant>>);

impl ReceiptTimer {
    /// Starts the timer, unless it runs.
    pub(crate) fn start(&self) {
        self.lock_start_time().get_or_insert_with(Instant::now);
    }

    /// Starts the timer anew, because the peer has answered.
    pub(crate) fn restart(&self) {
        *self.lock_start_time() = Some(Instant::now());
    }

    /// Stops the timer, because no receipt is expected.
    pub(crate) fn stop(&self) {
        *self.lock_start_time() = None;
    }

    /// Whether this connection is stalled while `other`, to the same peer, works. If the peer is
    /// gone, both connections lack receipts, and so neither counts as stalled. `is_slow` says
    /// whether the peer is behind a slow link.
    pub(crate) fn is_stalled_relative_to(&self, other: &Self, is_slow: bool) -> bool {
        let limit = if is_slow { SLOW_STALLED_AFTER } else { STALLED_AFTER };
        let (own_start, other_start) = (*self.lock_start_time(), *other.lock_start_time());
        match (own_start, other_start) {
            (Some(own_start), Some(other_start)) => other_start >= own_start + limit,
            _ => false,
        }
    }

    pub(crate) fn has_receipt_since(&self, moment: Instant) -> bool {
        self.lock_start_time().is_some_and(|last| last >= moment)
    }

    fn lock_start_time(&self) -> MutexGuard<'_, Option<Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
