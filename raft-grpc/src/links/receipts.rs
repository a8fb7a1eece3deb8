//! Receipts: the receiver of a stream tells the sender that bytes still arrive. So the sender can
//! tell a slow connection, on which one message takes seconds, from one that is stuck.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tonic::Status;

use crate::links::wire;
use crate::links::wire::peer_reply::Content;

/// The metadata key with which a caller asks for receipts, and the callee promises them. This node
/// does not look for it, but a peer of protocol version 2 refuses a stream without it.
pub(crate) const RECEIPTS: &str = "raft-receipts";

const INTERVAL: Duration = Duration::from_millis(200);

/// A connection whose last receipt is this much older than that of another one to the same peer is
/// stalled. An idle one has keepalive pings.
const STALLED_AFTER: Duration = Duration::from_millis(2500);

/// The same on a slow link, where a new connection takes three round trips until its first receipt.
const SLOW_STALLED_AFTER: Duration = Duration::from_secs(7);

/// Sends a receipt for each interval in which `has_read` was set, or for all if nobody sets it.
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
            let _ = replies.try_send(Ok(wire::PeerReply { content })); // A queued one says the same.
        }
    }
}

/// Since when a connection waits for a receipt, if it expects any.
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

    /// Whether this connection is stalled while `other` works. A peer that is gone stalls neither.
    pub(crate) fn is_stalled_relative_to(&self, other: &Self, is_slow: bool) -> bool {
        let limit = if is_slow { SLOW_STALLED_AFTER } else { STALLED_AFTER };
        let (own, other) = (*self.lock_start_time(), *other.lock_start_time());
        match (own, other) {
            (Some(own), Some(other)) => other >= own + limit,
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
