//! One node behind the balancer: whether it answers, and the requests that it is handling.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_http::connector::Connector;
use leaderboard_app_http::headers::{RAFT_LEADER, RAFT_NODE};
use leaderboard_app_http::mux::Trunk;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tracing::{info, warn};

use super::cluster::{self, Claim};
use super::counters::Counted;
use super::ejection::{Availability, EjectionState, FIRST_SHARE, Transition};
use super::rotation;
use crate::mux_slot::TrunkSlot;

/// The log target of everything about nodes.
const LOG: &str = "leaderboard_app::balancer::nodes";

/// The number in a header.
pub(crate) fn number(headers: &HeaderMap, name: &HeaderName) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

/// One node: its address, its state and its counters.
#[derive(Debug)]
pub(crate) struct Node {
    address: NodeAddress,
    /// The node's number in the cluster; 0 until it has answered.
    id: AtomicU64,
    claim: Mutex<Claim>,
    /// The node answers, but knows no leader.
    has_no_leader: AtomicBool,
    /// The node is no longer in use. It may still have requests.
    has_left: watch::Sender<bool>,
    trunk_slot: TrunkSlot,
    ejection: Mutex<EjectionState>,
    /// Wakes the prober when a request has found the node down.
    went_down: Notify,
    /// Whether the last probe got no answer at all.
    silent: watch::Sender<bool>,
    /// Tries whose answer has not begun.
    waiting: AtomicUsize,
    in_flight: AtomicUsize,
    tries: AtomicU64,
    failures: AtomicU64,
}

impl Node {
    /// A node with this number, if it is known already.
    pub(crate) fn new(address: NodeAddress, connector: &Connector, id: Option<u64>) -> Self {
        Self {
            address,
            id: AtomicU64::new(id.unwrap_or(0)),
            claim: Mutex::default(),
            has_no_leader: AtomicBool::new(false),
            has_left: watch::Sender::new(false),
            trunk_slot: TrunkSlot::new(connector.clone()),
            ejection: Mutex::new(EjectionState::new(Instant::now())),
            went_down: Notify::new(),
            silent: watch::Sender::new(false),
            waiting: AtomicUsize::new(0),
            in_flight: AtomicUsize::new(0),
            tries: AtomicU64::new(0),
            failures: AtomicU64::new(0),
        }
    }

    pub(crate) fn address(&self) -> &NodeAddress {
        &self.address
    }

    /// The node's number in the cluster, if it has told it.
    pub(crate) fn id(&self) -> Option<u64> {
        Some(self.id.load(Ordering::Relaxed)).filter(|id| *id != 0)
    }

    /// Whether the node has answered the last probe without naming a leader.
    pub(crate) fn has_no_leader(&self) -> bool {
        self.has_no_leader.load(Ordering::Relaxed)
    }

    /// The id of the node's cluster, if it has told it.
    pub(crate) fn cluster_id(&self) -> Option<String> {
        self.claim().id().map(cluster::text)
    }

    pub(crate) fn claim(&self) -> MutexGuard<'_, Claim> {
        // A claim is always replaced as a whole.
        self.claim.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends the streams that clients follow at this node, because it is no longer in use.
    pub(crate) fn leave(&self) {
        self.has_left.send_replace(true);
    }

    /// Whether the node is no longer in use, and has answered all its requests.
    pub(crate) fn is_done(&self) -> bool {
        *self.has_left.borrow() && self.in_flight.load(Ordering::Relaxed) == 0
    }

    /// The trunk to this node, if it is open. If not, begins to open one with this key.
    pub(crate) fn trunk(&self, key: Option<&HeaderValue>) -> Option<Arc<Trunk>> {
        self.trunk_slot.trunk(&self.address, key)
    }

    pub(crate) fn is_healthy(&self) -> bool {
        self.ejection().availability == Availability::In
    }

    pub(crate) fn is_down(&self) -> bool {
        self.ejection().availability == Availability::Down
    }

    pub(crate) fn look(&self, now: Instant, slow_start: Duration) -> (Availability, u32) {
        let ejection = self.ejection();
        match ejection.availability {
            Availability::In => (Availability::In, ejection.share(now, slow_start)),
            out => (out, FIRST_SHARE),
        }
    }

    /// A node that was out gets one request at a time until it has answered one: probes show little
    /// about a node that hangs.
    pub(crate) fn is_on_trial(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0 && self.ejection().is_half_open
    }

    /// Records that a probe failed, and why.
    pub(crate) fn mark_down(&self, error: &str) {
        let is_news = self.ejection().probe_failed(Instant::now(), error);
        self.is_out(is_news, error);
    }

    fn is_out(&self, is_news: bool, error: &str) {
        // A connection can be dead while new ones work, and TCP takes long to notice.
        self.trunk_slot.give_up();
        if is_news {
            warn!(target: LOG, node = %self.address, error, "node is down");
            self.went_down.notify_one();
        }
    }

    /// Counts an answer that reports an error of the node itself. Its request began at `begun`.
    fn troubled(&self, begun: Instant, error: &str) {
        self.failures.fetch_add(1, Ordering::Relaxed);
        let is_too_many = self.ejection().count_error();
        if is_too_many {
            self.take_out(begun, error);
        }
    }

    /// Takes the node out because a request that began at `begun` failed.
    fn take_out(&self, begun: Instant, error: &str) {
        let mut ejection = self.ejection();
        ejection.consecutive_errors = 0;
        if ejection.is_back_since(begun) {
            return; // The node has returned since then, on new connections.
        }
        let is_news = ejection.request_failed(Instant::now(), error);
        drop(ejection);
        self.is_out(is_news, error);
    }

    /// Records that the node answered a probe.
    pub(crate) fn mark_healthy(&self) {
        let change = self.ejection().probe_answered(Instant::now());
        match change {
            Transition::Nothing => {}
            Transition::Back(down_for) => {
                info!(target: LOG, node = %self.address, ?down_for, "node answers again");
            }
            Transition::Rests(rest) => {
                warn!(target: LOG, node = %self.address, ?rest, "node answers probes, but requests to it \
                    fail: not using it for a while");
            }
        }
    }

    /// Records the node's number from one of its answers.
    pub(crate) fn hear_id(&self, headers: &HeaderMap) {
        if let Some(id) = number(headers, &RAFT_NODE) {
            self.id.store(id, Ordering::Relaxed);
        }
    }

    /// Records the node's number, and whether it knows a leader, from its answer to a probe.
    pub(crate) fn hear_probed(&self, headers: &HeaderMap) {
        self.hear_id(headers);
        let has_no_leader = headers.contains_key(RAFT_NODE) && !headers.contains_key(RAFT_LEADER);
        self.has_no_leader.store(has_no_leader, Ordering::Relaxed);
    }

    /// Records that the node has lost its leadership, which it may not know yet.
    pub(crate) fn mark_deposed(&self) {
        self.has_no_leader.store(true, Ordering::Relaxed);
    }

    /// Records that the node sent no answer at all to a probe.
    pub(crate) fn mark_silent(&self, error: &str) {
        self.mark_down(error);
        self.silent.send_if_modified(|silent| !std::mem::replace(silent, true));
    }

    /// Records that the node answered a probe, even if it is not ready.
    pub(crate) fn mark_not_silent(&self) {
        self.silent.send_if_modified(|silent| std::mem::replace(silent, false));
    }

    /// Resolves when the node stops answering probes.
    pub(crate) async fn falls_silent(&self) {
        let mut silent = self.silent.subscribe();
        while silent.changed().await.is_ok() {
            if *silent.borrow_and_update() {
                return;
            }
        }
        std::future::pending::<()>().await;
    }

    /// Resolves when the node is marked down, at once if that happened since the last call.
    pub(crate) async fn went_down(&self) {
        self.went_down.notified().await;
    }

    /// Counts one try until the returned value is dropped.
    pub(crate) fn start_try(self: &Arc<Self>) -> Try {
        self.tries.fetch_add(1, Ordering::Relaxed);
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        Try { node: Arc::clone(self), begun: Instant::now() }
    }

    /// Counts one request that waits for its answer to begin, until the returned value is dropped.
    pub(crate) fn wait(&self) -> Counted<'_> {
        Counted::new(&self.waiting)
    }

    /// A copy of everything, for status.
    pub(crate) fn snapshot(&self, slow_start: Duration) -> NodeSnapshot {
        let (ejection, now) = (self.ejection().clone(), Instant::now());
        let share = if ejection.availability == Availability::In {
            ejection.share(now, slow_start)
        } else {
            0
        };
        NodeSnapshot {
            share: f64::from(share) / f64::from(rotation::WHOLE),
            since: ejection.since.elapsed(),
            ejection,
            in_flight: self.in_flight.load(Ordering::Relaxed),
            tries: self.tries.load(Ordering::Relaxed),
            failures: self.failures.load(Ordering::Relaxed),
        }
    }

    fn ejection(&self) -> MutexGuard<'_, EjectionState> {
        // Nothing is done under the lock that could leave the record half written.
        self.ejection.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A node's counters at one moment.
#[derive(Debug)]
pub(crate) struct NodeSnapshot {
    pub(crate) ejection: EjectionState,
    /// Relative to a full share; 0 while the node is out.
    pub(crate) share: f64,
    /// How long the node has been in or out.
    pub(crate) since: Duration,
    /// Tries that are not finished, answers still streaming included.
    pub(crate) in_flight: usize,
    pub(crate) tries: u64,
    pub(crate) failures: u64,
}

impl NodeSnapshot {
    pub(crate) fn is_healthy(&self) -> bool {
        self.ejection.availability == Availability::In
    }
}

/// A try that a node has not answered in time.
#[derive(Debug)]
pub(crate) struct Late {
    node: Arc<Node>,
    begun: Instant,
}

impl Late {
    /// Counts the late try as an error of its node, because `other` has answered the same request.
    pub(crate) fn was_slower_than(self, other: &Arc<Node>) {
        if !Arc::ptr_eq(&self.node, other) {
            self.node.troubled(
                self.begun,
                "timed out repeatedly on requests that other nodes could \
                    answer",
            );
        }
    }
}

/// A request that a node is handling, until dropped.
#[derive(Debug)]
pub(crate) struct Try {
    node: Arc<Node>,
    begun: Instant,
}

impl Try {
    /// Resolves when the node stops answering probes, or is no longer in use.
    pub(crate) fn ends(&self) -> impl Future<Output = ()> + Send + use<> {
        let node = Arc::clone(&self.node);
        async move {
            let mut has_left = node.has_left.subscribe();
            tokio::select! {
                () = node.falls_silent() => {}
                _ = has_left.wait_for(|left| *left) => {}
            }
        }
    }

    /// Records that the node broke the connection or did not answer.
    pub(crate) fn failed(&self, error: &str) {
        self.node.failures.fetch_add(1, Ordering::Relaxed);
        self.node.take_out(self.begun, error);
    }

    /// Records that the node's answer reports an error of the node itself.
    pub(crate) fn troubled(&self, error: &str) {
        self.node.troubled(self.begun, error);
    }

    /// Ends a try without an answer in time. It is an error only if another node answers.
    pub(crate) fn late(&self) -> Late {
        Late { node: Arc::clone(&self.node), begun: self.begun }
    }

    /// Records that the node answered as it should.
    pub(crate) fn answered(&self) {
        self.node.ejection().request_answered();
    }
}

impl Drop for Try {
    fn drop(&mut self) {
        self.node.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}
