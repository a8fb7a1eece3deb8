//! The state of the link to one peer, shared by the link's tasks.
//!
//! A link has three connections: for urgent messages, for log entries and for snapshot chunks. On
//! each of them the peer sends *receipts* while bytes arrive. A connection is *stalled* if it gets
//! no receipts although the urgent connection does, as when the network loses large packets.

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
    /// Whether the peer has accepted the urgent connection, and that connection is still open.
    pub(super) connected: watch::Sender<bool>,
    /// When the last handshake has succeeded.
    pub(super) connected_at: Mutex<Option<Instant>>,
    /// The number of messages that were dropped instead of sent.
    pub(super) dropped: AtomicU64,
    pub(super) dropped_meter: Counter,
    /// Whether the peer has sent a frame since the last search for links that have expired.
    pub(super) heard: AtomicBool,
    /// The reason why the peer refuses this node, as the peer words it.
    pub(super) refusal: Mutex<Option<HandshakeRefusal>>,
    pub(super) handshake_result: Mutex<HandshakeResult>,
    /// Why the urgent connection is down.
    pub(super) error: Mutex<Option<String>>,
    /// Why new connections to the peer fail although the link is connected. The [connection
    /// check](super::check) finds that out.
    pub(super) new_connection_error: Mutex<Option<String>>,
    /// Asks for a connection check before its regular time.
    pub(super) is_check_due: Notify,
    /// Whether a stream that forwards proposals to the peer is open.
    pub(super) is_forwarding: AtomicBool,
    /// The connection for entries, while it is open.
    pub(super) entry_connection: Mutex<Option<RaftClient<Channel>>>,
    speed: Arc<LinkSpeed>,
    /// Asks the urgent connection for a ping: a request whose only purpose is to cause a receipt.
    pub(super) is_ping_due: Notify,
    /// Since when each of the three connections has waited for a receipt.
    pub(super) urgent_timer: ReceiptTimer,
    pub(super) entries_timer: ReceiptTimer,
    pub(super) chunks_timer: ReceiptTimer,
    /// When a connection was last seen to be stalled.
    pub(super) stalled_at: Mutex<Option<Instant>>,
    pub(super) probes: Probes,
    /// Ends the pause before the next attempt to connect, because that attempt is likely to
    /// succeed.
    pub(super) is_retry_due: Notify,
    /// Asks the urgent connection for a frame, even if no message waits.
    pub(super) is_frame_due: Notify,
    /// The groups and terms whose leadership this node has given up. The next frame tells the peer.
    pub(super) resignations: Mutex<BTreeMap<GroupId, Term>>,
}

/// The [probes](super::probe) of one link. They test whether large packets get through: one node
/// requests *padding*, which is filler bytes, and the other sends it on its connection for entries.
#[derive(Debug, Default)]
pub(super) struct Probes {
    /// False until the first probe, so that the frames of most links need not lock `state`.
    pub(super) is_used: AtomicBool,
    pub(super) state: Mutex<ProbeState>,
    /// Asks the connection for entries to send padding.
    pub(super) is_padding_due: Notify,
}

#[derive(Debug, Default)]
pub(super) struct ProbeState {
    /// The groups whose forwarded proposals have not reached the peer. The next frames report them.
    pub(super) unreached_groups: BTreeSet<GroupId>,
    /// The length to test: that of the lost proposals, and so that of the padding.
    pub(super) bytes: u32,
    /// Whether the next frame is to request padding from the peer.
    pub(super) is_request_due: bool,
    /// When this node last granted the peer's request for padding.
    pub(super) padded_at: Option<Instant>,
    /// When the peer last reported that its own link to this node is stalled.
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

    /// Use this instead of `connected.borrow()`, which holds a read lock to the end of its
    /// statement. A second borrow in that statement deadlocks if a writer has begun to wait in
    /// between.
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

    /// Whether the link is stalled, or was within `STALL_REMEMBERED`. A stall is remembered because
    /// the peer closes a stalled connection, and the next connection takes a while to stall too.
    /// This call is also what records a stall.
    pub(super) fn was_recently_stalled(&self) -> bool {
        let mut stalled_at = self.stalled_at.lock().unwrap_or_else(PoisonError::into_inner);
        if self.is_stalled() {
            let is_new_stall = stalled_at.is_none_or(|at| at.elapsed() >= STALL_REMEMBERED);
            if is_new_stall {
                // The link may only be slow. The check measures that, and a slow link may wait
                // longer for its receipts.
                self.is_check_due.notify_one();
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
