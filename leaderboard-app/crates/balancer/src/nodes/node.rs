//! One node behind the balancer: whether it answers, and the requests that it is handling.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http::{HeaderMap, HeaderName};
use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_http::connector::Connector;
use leaderboard_app_http::headers::{COALESCE_BY, COALESCE_BY_VALUE, RAFT_NODE};
use leaderboard_app_http::queue::Queue;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tracing::{info, warn};

use crate::counters::GaugeGuard;
use crate::lane::Lane;
use crate::nodes::cluster::{self, ClusterClaim};
use crate::nodes::dialer::Dialer;
use crate::nodes::health::circuit_breaker::{Availability, CircuitBreaker};
use crate::nodes::health::{
    Connections, Health, HealthAlarm, HealthChange, HealthVerdict, Observation,
};
use crate::nodes::mux::MuxSlot;
use crate::nodes::pool::ConnectionPool;
use crate::nodes::proximity::RoundTrips;
use crate::nodes::rotation;

/// The number in a header.
pub(crate) fn header_u64(headers: &HeaderMap, name: &HeaderName) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

/// One node: its address, its state and its counters.
#[derive(Debug)]
pub(crate) struct Node {
    address: NodeAddress,
    /// The node's number in the cluster; 0 until it has answered.
    id: AtomicU64,
    claim: Mutex<ClusterClaim>,
    /// The node lets identical reads share a request.
    allows_coalescing: AtomicBool,
    /// The address leads to a balancer, which answers for any of its nodes.
    is_balancer: AtomicBool,
    round_trips: Mutex<RoundTrips>,
    /// The node is no longer in use. It may still have requests.
    has_left: watch::Sender<bool>,
    /// The node has refused `--nodes-key`.
    refuses_key: AtomicBool,
    dialer: Arc<Dialer>,
    mux: MuxSlot,
    pool: ConnectionPool,
    /// For the connections of `pool`.
    permits: [Queue; Lane::ALL.len()],
    /// These connections may lead to any server, so they carry nothing but probes.
    probe_pool: ConnectionPool,
    health: Mutex<Health>,
    /// Wakes the prober when a request has cast doubt on the node.
    needs_probe: Notify,
    /// Wakes the waiting requests when the node is much later than the others.
    was_overtaken: Notify,
    /// Wakes them when it stops answering probes.
    fell_silent: Notify,
    /// Attempts whose answer has not begun.
    waiting: [AtomicUsize; Lane::ALL.len()],
    in_flight: AtomicUsize,
    attempts: AtomicU64,
    failures: AtomicU64,
}

impl Node {
    /// A node with this number, if it is known already.
    pub(crate) fn new(address: NodeAddress, connector: &Connector, id: Option<u64>) -> Self {
        let probe_pool = ConnectionPool::new(Dialer::new(connector.clone(), address.clone()));
        // Only these connections carry keys and the requests of clients.
        let dialer = Dialer::new(connector.clone().with_first_probe(), address.clone());
        Self {
            address,
            id: AtomicU64::new(id.unwrap_or(0)),
            claim: Mutex::default(),
            allows_coalescing: AtomicBool::new(false),
            is_balancer: AtomicBool::new(false),
            round_trips: Mutex::default(),
            has_left: watch::Sender::new(false),
            refuses_key: AtomicBool::new(false),
            mux: MuxSlot::new(Arc::clone(&dialer)),
            pool: ConnectionPool::new(Arc::clone(&dialer)),
            dialer,
            permits: Lane::ALL.map(|lane| Queue::new(lane.connections_per_node())),
            probe_pool,
            health: Mutex::new(Health::new(Instant::now())),
            needs_probe: Notify::new(),
            was_overtaken: Notify::new(),
            fell_silent: Notify::new(),
            waiting: Default::default(),
            in_flight: AtomicUsize::new(0),
            attempts: AtomicU64::new(0),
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
        self.lock_health().has_no_leader()
    }

    /// The id of the node's cluster, if it has told it.
    pub(crate) fn cluster_id(&self) -> Option<String> {
        self.lock_reported_cluster().id().map(cluster::display_id)
    }

    pub(crate) fn set_claim(&self, claim: ClusterClaim) {
        *self.lock_reported_cluster() = claim;
    }

    pub(crate) fn lock_reported_cluster(&self) -> MutexGuard<'_, ClusterClaim> {
        // A claim is always replaced as a whole.
        self.claim.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends the streams that clients follow at this node, because it is no longer in use.
    pub(crate) fn mark_removed(&self) {
        self.has_left.send_replace(true);
    }

    /// Whether the node is no longer in use, and has answered all its requests.
    pub(crate) fn is_drained(&self) -> bool {
        *self.has_left.borrow() && self.in_flight.load(Ordering::Relaxed) == 0
    }

    pub(crate) fn refuses_key(&self) -> bool {
        self.refuses_key.load(Ordering::Relaxed)
    }

    pub(crate) fn set_refuses_key(&self, refuses: bool) {
        if !self.refuses_key.swap(refuses, Ordering::Relaxed) && refuses {
            warn!(node = %self.address, "node refuses --nodes-key: it needs a key with the scope `read`");
        }
    }

    /// The number of requests whose answer has not begun.
    pub(crate) fn pending_count(&self) -> usize {
        self.waiting.iter().map(|count| count.load(Ordering::Relaxed)).sum()
    }

    /// Whether the lane has no free connection here, or half of its reads are here. A node that has just
    /// frozen would otherwise get all permits before a probe notices it.
    pub(crate) fn is_crowded(&self, lane: Lane) -> bool {
        let pending = self.waiting[lane as usize].load(Ordering::Relaxed);
        self.connections(lane).taken() == lane.connections_per_node() && self.mux.get().is_none()
            || lane != Lane::Write && pending > lane.capacity() / 2
    }

    pub(crate) const fn mux(&self) -> &MuxSlot {
        &self.mux
    }

    pub(crate) const fn pool(&self) -> &ConnectionPool {
        &self.pool
    }

    pub(crate) const fn probe_pool(&self) -> &ConnectionPool {
        &self.probe_pool
    }

    /// The permits for this lane's connections of the pool.
    pub(crate) const fn connections(&self, lane: Lane) -> &Queue {
        &self.permits[lane as usize]
    }

    /// Lets later requests and probes connect anew, because the name leads to another machine.
    pub(crate) fn mark_moved(&self) {
        self.invalidate_connections();
        self.probe_pool.invalidate();
        self.dialer.restart_older_than(Duration::ZERO);
    }

    fn invalidate_connections(&self) {
        self.mux.invalidate();
        self.pool.invalidate();
    }

    pub(crate) fn is_balancer(&self) -> bool {
        self.is_balancer.load(Ordering::Relaxed)
    }

    pub(crate) fn set_balancer(&self, is_balancer: bool) {
        self.is_balancer.store(is_balancer, Ordering::Relaxed);
    }

    pub(crate) fn is_healthy(&self) -> bool {
        self.lock_health().breaker().availability == Availability::In
    }

    /// Whether the node is a good first choice for a request.
    pub(crate) fn can_serve(&self) -> bool {
        self.is_healthy() && !self.has_no_leader() && !self.is_half_open_and_busy()
    }

    pub(crate) fn is_down(&self) -> bool {
        self.lock_health().breaker().availability == Availability::Down
    }

    pub(crate) fn availability_and_weight(
        &self,
        now: Instant,
        slow_start: Duration,
    ) -> (Availability, u32) {
        let health = self.lock_health();
        let ejection = health.breaker();
        match ejection.availability {
            Availability::In => (Availability::In, ejection.traffic_share(now, slow_start)),
            out => (out, 0),
        }
    }

    /// A node that was out gets one request at a time until it has answered one: probes show little
    /// about a node that hangs.
    pub(crate) fn is_half_open_and_busy(&self) -> bool {
        self.lock_health().breaker().is_half_open && self.pending_count() > 0
    }

    /// Judges the node by this observation, and carries out the verdict.
    pub(crate) fn observe(&self, observation: Observation) {
        if matches!(observation, Observation::ServerError { .. } | Observation::Failed { .. }) {
            self.failures.fetch_add(1, Ordering::Relaxed);
        }
        let HealthVerdict { change, drops, alarm } =
            self.lock_health().observe(Instant::now(), observation);
        match drops {
            Some(Connections::All) => self.invalidate_connections(),
            Some(Connections::Mux) => self.mux.invalidate(),
            None => {}
        }
        match alarm {
            Some(HealthAlarm::Silent) => self.fell_silent.notify_waiters(),
            Some(HealthAlarm::Overtaken) => self.was_overtaken.notify_waiters(),
            None => {}
        }
        let node = &self.address;
        match change {
            Some(HealthChange::Down(error)) => {
                warn!(%node, error, "node is down");
                self.hurry_probe();
            }
            Some(HealthChange::Outlier(error)) => {
                warn!(%node, error, "node is behind the others: not using it");
            }
            Some(HealthChange::Rests(rest)) => {
                warn!(%node, ?rest, "node answers probes, but has failed repeatedly: \
                    not using it for a while");
            }
            Some(HealthChange::Returned { down_for }) => {
                info!(%node, ?down_for, "node answers again");
                // A connect takes up to three round trips.
                self.dialer.restart_older_than(4 * self.lock_round_trips().latest());
            }
            None => {}
        }
    }

    /// Resolves when the node is marked as overtaken after this call.
    pub(crate) fn wait_overtaken(&self) -> impl Future<Output = ()> {
        self.was_overtaken.notified()
    }

    /// Records the node's number from one of its answers.
    pub(crate) fn record_node_id(&self, headers: &HeaderMap) {
        if let Some(id) = header_u64(headers, &RAFT_NODE) {
            self.id.store(id, Ordering::Relaxed);
        }
    }

    pub(crate) fn allows_coalescing(&self) -> bool {
        self.allows_coalescing.load(Ordering::Relaxed)
    }

    pub(crate) fn lock_round_trips(&self) -> MutexGuard<'_, RoundTrips> {
        raft_env::sync::lock(&self.round_trips)
    }

    /// Records what the node says about itself in its answer to a probe.
    pub(crate) fn record_probe_headers(&self, headers: &HeaderMap) {
        self.record_node_id(headers);
        let allows = headers.get(COALESCE_BY) == Some(&COALESCE_BY_VALUE);
        self.allows_coalescing.store(allows, Ordering::Relaxed);
    }

    /// Resolves when the node has stopped answering probes after this call.
    pub(crate) fn wait_unresponsive(&self) -> impl Future<Output = ()> {
        self.fell_silent.notified()
    }

    pub(crate) fn hurry_probe(&self) {
        self.needs_probe.notify_one();
    }

    /// Resolves when a probe is needed soon, at once if that happened since the last call.
    pub(crate) async fn wait_probe_needed(&self) {
        self.needs_probe.notified().await;
    }

    /// Counts one attempt until the returned value is dropped.
    pub(crate) fn start_attempt(self: &Arc<Self>) -> Attempt {
        self.attempts.fetch_add(1, Ordering::Relaxed);
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        Attempt { node: Arc::clone(self), begun: Instant::now() }
    }

    /// Counts one request that waits for its answer to begin, until the returned value is dropped.
    pub(crate) fn track_pending(&self, lane: Lane) -> GaugeGuard<'_> {
        GaugeGuard::new(&self.waiting[lane as usize])
    }

    /// A copy of everything, for status.
    pub(crate) fn status_report(&self, slow_start: Duration) -> NodeSnapshot {
        let (ejection, now) = (self.lock_health().breaker().clone(), Instant::now());
        let share = if ejection.availability == Availability::In {
            ejection.traffic_share(now, slow_start)
        } else {
            0
        };
        NodeSnapshot {
            share: f64::from(share) / f64::from(rotation::WHOLE),
            since: ejection.since.elapsed(),
            ejection,
            in_flight: self.in_flight.load(Ordering::Relaxed),
            attempts: self.attempts.load(Ordering::Relaxed),
            failures: self.failures.load(Ordering::Relaxed),
        }
    }

    fn lock_health(&self) -> MutexGuard<'_, Health> {
        // Nothing is done under the lock that could leave the record half written.
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A node's counters at one moment.
#[derive(Debug)]
pub(crate) struct NodeSnapshot {
    pub(crate) ejection: CircuitBreaker,
    /// Relative to a full share; 0 while the node is out.
    pub(crate) share: f64,
    /// How long the node has been in or out.
    pub(crate) since: Duration,
    /// Attempts that are not finished, answers still streaming included.
    pub(crate) in_flight: usize,
    pub(crate) attempts: u64,
    pub(crate) failures: u64,
}

impl NodeSnapshot {
    pub(crate) fn is_healthy(&self) -> bool {
        self.ejection.availability == Availability::In
    }
}

/// An attempt that a node has not answered in time.
#[derive(Debug)]
pub(crate) struct TimedOutAttempt {
    node: Arc<Node>,
    begun: Instant,
}

impl TimedOutAttempt {
    /// Counts the late attempt as an error of its node, because `other` has answered the same
    /// request.
    pub(crate) fn count_as_node_error(self, other: &Arc<Node>) {
        if !Arc::ptr_eq(&self.node, other) {
            let error = "timed out on requests that other nodes could answer".to_owned();
            self.node.observe(Observation::ServerError { begun: self.begun, error });
        }
    }
}

/// A request that a node is handling, until dropped.
#[derive(Debug)]
pub(crate) struct Attempt {
    node: Arc<Node>,
    begun: Instant,
}

impl Attempt {
    /// Resolves when the node stops answering probes, or is no longer in use.
    pub(crate) fn wait_node_gone(&self) -> impl Future<Output = ()> + Send + use<> {
        let node = Arc::clone(&self.node);
        async move {
            let mut has_left = node.has_left.subscribe();
            tokio::select! {
                () = node.wait_unresponsive() => {}
                _ = has_left.wait_for(|left| *left) => {}
            }
        }
    }

    /// Records that the node broke the connection or did not answer.
    pub(crate) fn record_failure(&self, error: &str) {
        self.node.observe(Observation::Failed { begun: self.begun, error: error.to_owned() });
    }

    /// Records that the node's answer reports an error of the node itself.
    pub(crate) fn record_server_error(&self, error: &str) {
        self.node.observe(Observation::ServerError { begun: self.begun, error: error.to_owned() });
    }

    /// Ends an attempt without an answer in time. It is an error only if another node answers.
    pub(crate) fn to_timed_out(&self) -> TimedOutAttempt {
        TimedOutAttempt { node: Arc::clone(&self.node), begun: self.begun }
    }

    /// Records that the node answered as it should.
    pub(crate) fn record_success(&self) {
        self.node.observe(Observation::Answered);
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.node.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}
