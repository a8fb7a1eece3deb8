//! The state of a link, shared by the tasks of its connections.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use metrics::Counter;
use raft_core::{GroupId, NodeId, Term};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tonic::transport::Channel;

use super::HandshakeResult;
use crate::links::handshake::HandshakeRefusal;
use crate::links::receipts::ReceiptTimer;
use crate::links::slow_links::LinkSpeed;
use crate::links::wire::raft_client::RaftClient;
use crate::telemetry::meters::dropped_messages_counter;

/// How long a link counts as stalled after its stalled connection has ended.
const STALL_REMEMBERED: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct LinkState {
    pub(super) connected: watch::Sender<bool>,
    /// When the last handshake has succeeded.
    pub(super) connected_at: Mutex<Option<Instant>>,
    pub(super) dropped: AtomicU64,
    pub(super) dropped_meter: Counter,
    /// Whether the peer has sent something lately.
    pub(super) heard: AtomicBool,
    /// The reason why the peer refuses this node, as the peer words it.
    pub(super) refusal: Mutex<Option<HandshakeRefusal>>,
    pub(super) handshake_result: Mutex<HandshakeResult>,
    pub(super) error: Mutex<Option<String>>,
    /// The result of the [connection check](super::check).
    pub(super) new_connection_error: Mutex<Option<String>>,
    pub(super) is_check_due: Notify,
    /// Whether a stream for proposals is open.
    pub(super) is_forwarding: AtomicBool,
    /// The connection for entries, while it is open.
    pub(super) entry_connection: Mutex<Option<RaftClient<Channel>>>,
    speed: Arc<LinkSpeed>,
    /// Asks for a request that has no other purpose than its receipt.
    pub(super) is_ping_due: Notify,
    /// The timer of each channel.
    pub(super) urgent_timer: ReceiptTimer,
    pub(super) entries_timer: ReceiptTimer,
    pub(super) chunks_timer: ReceiptTimer,
    pub(super) stalled_at: Mutex<Option<Instant>>,
    pub(super) probes: Probes,
    /// Ends the pause before the next attempt, because that is now likely to succeed.
    pub(super) is_retry_due: Notify,
    /// Asks for a frame, with or without messages.
    pub(super) is_frame_due: Notify,
    /// The groups and terms whose leadership this node has given up. The next frame tells the peer.
    pub(super) resignations: Mutex<BTreeMap<GroupId, Term>>,
}

/// The [probes](super::probe) of one link.
#[derive(Debug, Default)]
pub(super) struct Probes {
    /// Spares the frames of a link that was never probed the lock.
    pub(super) is_used: AtomicBool,
    pub(super) state: Mutex<ProbeState>,
    pub(super) is_padding_due: Notify,
}

#[derive(Debug, Default)]
pub(super) struct ProbeState {
    pub(super) unreached_groups: BTreeSet<GroupId>,
    /// The length for the next report or request.
    pub(super) bytes: u32,
    pub(super) is_request_due: bool,
    pub(super) padded_at: Option<Instant>,
    pub(super) peer_stalled_at: Option<Instant>,
}

impl LinkState {
    pub(super) fn new(peer: NodeId, speed: Arc<LinkSpeed>) -> Self {
        Self {
            connected: watch::Sender::new(false),
            connected_at: Mutex::default(),
            dropped: AtomicU64::new(0),
            dropped_meter: dropped_messages_counter(peer),
            heard: AtomicBool::new(false),
            refusal: Mutex::default(),
            handshake_result: Mutex::default(),
            error: Mutex::default(),
            new_connection_error: Mutex::default(),
            is_check_due: Notify::new(),
            is_forwarding: AtomicBool::new(false),
            entry_connection: Mutex::default(),
            speed,
            is_ping_due: Notify::new(),
            urgent_timer: ReceiptTimer::default(),
            entries_timer: ReceiptTimer::default(),
            chunks_timer: ReceiptTimer::default(),
            stalled_at: Mutex::default(),
            probes: Probes::default(),
            is_retry_due: Notify::new(),
            is_frame_due: Notify::new(),
            resignations: Mutex::default(),
        }
    }

    pub(super) fn lock_refusal(&self) -> MutexGuard<'_, Option<HandshakeRefusal>> {
        self.refusal.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn lock_handshake_result(&self) -> MutexGuard<'_, HandshakeResult> {
        self.handshake_result.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn lock_error(&self) -> MutexGuard<'_, Option<String>> {
        self.error.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Releases the lock at once. A borrow in a larger expression would keep it, and a second one
    /// behind a waiting writer is a deadlock.
    pub(super) fn is_connected(&self) -> bool {
        *self.connected.borrow()
    }

    pub(super) fn are_entries_stalled(&self) -> bool {
        self.entries_timer.is_stalled_relative_to(&self.urgent_timer, self.speed.is_slow())
    }

    fn is_stalled(&self) -> bool {
        let is_stalled = |timer: &ReceiptTimer| {
            timer.is_stalled_relative_to(&self.urgent_timer, self.speed.is_slow())
        };
        self.is_connected() && (is_stalled(&self.entries_timer) || is_stalled(&self.chunks_timer))
    }

    /// Whether the link was stalled lately. The peer closes a stalled connection, and the next one
    /// takes a while to prove stalled too.
    pub(super) fn was_recently_stalled(&self) -> bool {
        let mut stalled_at = self.stalled_at.lock().unwrap_or_else(PoisonError::into_inner);
        if self.is_stalled() {
            let is_new_stall = stalled_at.is_none_or(|at| at.elapsed() >= STALL_REMEMBERED);
            if is_new_stall {
                self.is_check_due.notify_one(); // The check finds out whether the link is only slow.
            }
            *stalled_at = Some(Instant::now());
        }
        self.is_connected() && stalled_at.is_some_and(|at| at.elapsed() < STALL_REMEMBERED)
    }

    pub(super) fn count_dropped(&self) {
        self.dropped.fetch_add(1, Ordering::Relaxed);
        self.dropped_meter.increment(1);
    }
}
