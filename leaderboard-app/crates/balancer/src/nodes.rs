//! The balancer's nodes: which of them answer, and which one is next.

pub(crate) mod cluster;
pub(crate) mod dialer;
pub(crate) mod health;
pub(crate) mod members;
mod monitor;
pub(crate) mod mux;
pub(crate) mod node;
pub(crate) mod outliers;
pub(crate) mod pool;
pub(crate) mod probe;
pub(crate) mod proximity;
mod rotation;
pub(crate) mod view;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use http::{HeaderMap, HeaderValue};
use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_http::connector::Connector;
use leaderboard_app_http::headers::{IDEMPOTENCY_SINCE, RAFT_INDEX, RAFT_LEADER};
use leaderboard_app_http::protection::is_local_key;
use tokio::time::Instant;

use self::cluster::{ClusterClaim, ServedCluster};
use self::health::Observation;
use self::health::circuit_breaker::Availability;
use self::node::{Node, header_u64};
use crate::lane::Lane;

/// The nodes in use: first those of the configuration, then those that [`members`](crate::nodes::members)
/// has found.
#[derive(Debug)]
pub(crate) struct Nodes {
    all: RwLock<Arc<[Arc<Node>]>>,
    /// Counts rounds; its remainder selects the first node.
    rounds: AtomicUsize,
    /// The number of the leader, as the nodes report it; 0 while none is known.
    leader: AtomicU64,
    /// The last such number other than 0.
    last_leader: AtomicU64,
    /// The highest log index that the served cluster is known to have committed.
    index: AtomicU64,
    /// The cluster that the balancer serves, once it is known.
    cluster: RwLock<Option<ServedCluster>>,
    /// The addresses of the configuration that would keep the next start from confirming that cluster.
    outdated: RwLock<Vec<String>>,
    /// Slow start: how long a node's share of the requests grows after its return.
    slow_start: Duration,
}

impl Nodes {
    pub(crate) fn new(
        addresses: &[NodeAddress],
        connector: &Connector,
        slow_start: Duration,
    ) -> Self {
        let node = |address: &NodeAddress| Arc::new(Node::new(address.clone(), connector, None));
        let all = addresses.iter().map(node).collect();
        Self {
            all: RwLock::new(all),
            rounds: AtomicUsize::new(0),
            leader: AtomicU64::new(0),
            last_leader: AtomicU64::new(0),
            index: AtomicU64::new(0),
            cluster: RwLock::default(),
            outdated: RwLock::default(),
            slow_start,
        }
    }

    /// The nodes in use at this moment.
    pub(crate) fn all(&self) -> Arc<[Arc<Node>]> {
        // The list is always replaced as a whole.
        Arc::clone(&self.all.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Whether a client's `Authorization` may go to the nodes. Commands and pages send the local admin
    /// key unasked, and it must not leave this machine.
    pub(crate) fn may_receive(&self, authorization: &HeaderValue) -> bool {
        !is_local_key(authorization) || self.all().iter().all(|it| it.address().is_loopback())
    }

    /// How many nodes may fail while a majority is left.
    pub(crate) fn tolerated_failures(&self) -> usize {
        self.all().len().saturating_sub(1) / 2
    }

    /// Ends all rests if most nodes are out. The trouble is then the whole cluster's or the
    /// balancer's own, and the few others would have to carry the whole load.
    pub(crate) fn forget_shared_relapses(&self) {
        let all = self.all();
        if 2 * all.iter().filter(|node| node.is_healthy()).count() < all.len() {
            for node in all.iter() {
                node.observe(Observation::MostAreOut);
            }
        }
    }

    /// Uses these nodes from now on.
    pub(crate) fn replace(&self, all: Vec<Arc<Node>>) {
        *self.all.write().unwrap_or_else(PoisonError::into_inner) = all.into();
    }

    /// Records the node's number and the leader from the headers of its answer.
    pub(crate) fn record_node_id_and_leader(&self, node: &Node, headers: &HeaderMap) {
        node.record_node_id(headers);
        self.record_leader(header_u64(headers, &RAFT_LEADER).unwrap_or(0));
    }

    /// A log index that the served cluster has reached; 0 before any is known.
    pub(crate) fn index(&self) -> u64 {
        self.index.load(Ordering::Relaxed)
    }

    /// Records the log index in an answer of the served cluster.
    pub(crate) fn record_index(&self, headers: &HeaderMap) {
        if let Some(index) = header_u64(headers, &IDEMPOTENCY_SINCE) {
            // It replaces a higher one too: that would be of another log.
            self.index.store(index, Ordering::Relaxed);
        } else if let Some(index) = header_u64(headers, &RAFT_INDEX) {
            self.index.fetch_max(index, Ordering::Relaxed);
        }
    }

    /// Records the leader that a node names; 0 if it knows none.
    pub(crate) fn record_leader(&self, leader: u64) {
        self.leader.store(leader, Ordering::Relaxed);
        if leader != 0 {
            self.last_leader.store(leader, Ordering::Relaxed);
        }
    }

    /// The number of the last leader that a node has named; 0 if none has.
    pub(crate) fn last_leader(&self) -> u64 {
        self.last_leader.load(Ordering::Relaxed)
    }

    /// Whether the node leads, as far as the balancer knows.
    pub(crate) fn is_leader(&self, node: &Node) -> bool {
        node.id() == Some(self.last_leader()) && !node.has_no_leader()
    }

    /// Records that `leader` has replaced the node with the number `former`.
    pub(crate) fn record_leader_change(&self, leader: &Node, former: u64) {
        self.record_leader(leader.id().unwrap_or(0));
        let is_deposed = |node: &&Arc<Node>| node.id() == Some(former) && node.id() != leader.id();
        for node in self.all().iter().filter(is_deposed) {
            node.observe(Observation::Deposed);
        }
    }

    /// The cluster that the balancer serves, if it is known.
    pub(crate) fn served_cluster(&self) -> Option<ServedCluster> {
        self.cluster.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The id of that cluster.
    pub(crate) fn cluster_id(&self) -> Option<HeaderValue> {
        self.served_cluster().map(|choice| choice.id)
    }

    /// Whether that cluster has this id.
    pub(crate) fn serves(&self, id: &HeaderValue) -> bool {
        let served = self.cluster.read().unwrap_or_else(PoisonError::into_inner);
        served.as_ref().is_some_and(|served| served.id == id)
    }

    /// The outdated addresses in `--nodes`; none while the next start would confirm the cluster.
    pub(crate) fn outdated_addresses(&self) -> Vec<String> {
        if self.is_cluster_replaced() {
            return Vec::new();
        }
        self.outdated.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_outdated_addresses(&self, addresses: Vec<String>) {
        *self.outdated.write().unwrap_or_else(PoisonError::into_inner) = addresses;
    }

    /// Records what a node says about its cluster, and elects the cluster to serve.
    pub(crate) fn record_reported_cluster(&self, node: &Node, claim: ClusterClaim) {
        node.set_claim(claim);
        self.update_served_cluster(|node| node.lock_reported_cluster().clone());
    }

    /// Elects the cluster again, counting the silent nodes that `id` names as its members for it.
    pub(crate) fn choose_cluster_from_members(
        &self,
        id: &HeaderValue,
        is_member: impl Fn(&NodeAddress) -> bool,
    ) {
        self.update_served_cluster(|node| match node.lock_reported_cluster().clone() {
            ClusterClaim::Nothing if is_member(node.address()) => ClusterClaim::Id(id.clone()),
            claim => claim,
        });
    }

    fn update_served_cluster(&self, claim_of: impl Fn(&Node) -> ClusterClaim) {
        let mut served = self.cluster.write().unwrap_or_else(PoisonError::into_inner);
        if served.as_ref().is_some_and(|choice| choice.is_confirmed) {
            return;
        }
        let claims: Vec<_> = self.all().iter().map(|node| claim_of(node)).collect();
        let Some(choice) = cluster::choose_cluster(&claims) else { return };
        if served.as_ref().is_none_or(|before| before.id != choice.id) {
            self.index.store(0, Ordering::Relaxed);
        }
        *served = Some(choice);
    }

    /// Whether more nodes answer for other clusters than for the confirmed one, as after its restore.
    pub(crate) fn is_cluster_replaced(&self) -> bool {
        let Some(served) = self.served_cluster().filter(|it| it.is_confirmed) else { return false };
        let all = self.all();
        let is_own =
            |node: &Arc<Node>| node.lock_reported_cluster().id().map(|id| *id == served.id);
        let count = |own| all.iter().filter(|node| is_own(node) == Some(own)).count();
        count(false) > count(true)
    }

    /// Whether the node has named another cluster than the one that the balancer serves.
    pub(crate) fn is_in_other_cluster(&self, node: &Node) -> bool {
        let served = self.cluster.read().unwrap_or_else(PoisonError::into_inner);
        node.lock_reported_cluster()
            .id()
            .zip(served.as_ref())
            .is_some_and(|(its, served)| *its != served.id)
    }

    /// Whether every node that is up lets identical reads share a request.
    pub(crate) fn allow_coalescing(&self) -> bool {
        self.all().iter().all(|node| node.allows_coalescing() || node.is_down())
    }

    /// The next of the nearest healthy nodes, if others are far.
    pub(crate) fn near_node(&self) -> Option<Arc<Node>> {
        let round_trip = |node: &Arc<Node>| node.lock_round_trips().shortest();
        let all = self.all();
        if !all.iter().any(|node| proximity::is_far(round_trip(node), Some(Duration::ZERO))) {
            return None; // As in one region.
        }
        let nearest = all.iter().filter(|node| node.can_serve()).filter_map(round_trip).min();
        let is_far = |node: &Arc<Node>| proximity::is_far(round_trip(node), nearest);
        if !all.iter().any(is_far) {
            return None;
        }
        let near: Vec<_> = all.iter().filter(|node| node.can_serve() && !is_far(node)).collect();
        let now = Instant::now();
        let share = |node: &&Arc<Node>| node.availability_and_weight(now, self.slow_start).1;
        let mut shares: Vec<u32> = near.iter().map(share).collect();
        // During a slow start, the rest of a share goes round all nodes.
        shares.extend(rotation::WHOLE.checked_sub(shares.iter().sum()).filter(|rest| *rest > 0));
        let sequence = self.rounds.fetch_add(1, Ordering::Relaxed);
        near.get(rotation::pick_weighted(sequence, &shares)).copied().cloned()
    }

    /// If the node is crowded: one that is not, and no farther away.
    pub(crate) fn relief_for(&self, node: &Node, lane: Lane) -> Option<Arc<Node>> {
        // An operator's request is meant for the leader.
        if lane == Lane::Operation || !node.is_crowded(lane) {
            return None;
        }
        let round_trip = node.lock_round_trips().shortest();
        self.attempt_order().into_iter().find(|other| {
            other.can_serve()
                && !other.is_crowded(lane)
                && !proximity::is_far(other.lock_round_trips().shortest(), round_trip)
        })
    }

    /// The leader, if it is known and healthy.
    pub(crate) fn leader(&self) -> Option<Arc<Node>> {
        let leader = self.leader.load(Ordering::Relaxed);
        let leads = |node: &&Arc<Node>| {
            node.id() == Some(leader)
                && !node.is_balancer()
                && node.is_healthy()
                && !node.is_half_open_and_busy()
        };
        self.all().iter().find(leads).cloned()
    }

    /// Like [`Self::attempt_order`], but begins with `first`. The order of the others is decided only if
    /// they are needed.
    pub(crate) fn attempt_order_from(
        &self,
        first: Option<Arc<Node>>,
    ) -> impl Iterator<Item = Arc<Node>> + Send {
        let tried = first.clone();
        let is_other =
            move |node: &Arc<Node>| tried.as_ref().is_none_or(|it| !Arc::ptr_eq(it, node));
        first
            .into_iter()
            .chain(std::iter::once_with(|| self.attempt_order()).flatten().filter(is_other))
    }

    /// Every node once, in the order in which one request should try them: first the healthy ones,
    /// starting with the next in rotation, then those that rest. Nodes without a leader come later,
    /// because most requests would wait there for an election. Nodes that are down come last, but
    /// are not left out: the balancer may be wrong about them, and a wrong guess must cost time,
    /// not an answer.
    pub(crate) fn attempt_order(&self) -> VecDeque<Arc<Node>> {
        self.attempt_order_at(Instant::now())
    }

    fn attempt_order_at(&self, now: Instant) -> VecDeque<Arc<Node>> {
        let sequence = self.rounds.fetch_add(1, Ordering::Relaxed);
        let all = self.all();
        let is_well = |node: &Arc<Node>| {
            node.availability_and_weight(now, self.slow_start)
                == (Availability::In, rotation::WHOLE)
                && !node.has_no_leader()
                && !node.is_half_open_and_busy()
        };
        if all.iter().all(is_well) {
            let (before, from) = all.split_at(sequence % all.len().max(1));
            return from.iter().chain(before).cloned().collect();
        }
        let (mut round, mut shares) = (VecDeque::with_capacity(all.len()), Vec::new());
        let [mut resting, mut leaderless, mut down] = <[VecDeque<Arc<Node>>; 3]>::default();
        for node in all.iter() {
            let (availability, share) = node.availability_and_weight(now, self.slow_start);
            let group = match availability {
                Availability::Down => &mut down,
                Availability::Resting => &mut resting,
                Availability::In if node.is_half_open_and_busy() => &mut resting,
                Availability::In if node.has_no_leader() => &mut leaderless,
                Availability::In => {
                    shares.push(share);
                    &mut round
                }
            };
            group.push_back(Arc::clone(node));
        }
        round.rotate_left(rotation::pick_weighted(sequence, &shares));
        for mut others in [resting, leaderless, down] {
            let first = sequence % others.len().max(1);
            others.rotate_left(first);
            round.append(&mut others);
        }
        round
    }
}

#[cfg(test)]
mod tests {
    use leaderboard_app_http::headers::RAFT_NODE;

    use super::health::circuit_breaker::CONSECUTIVE_ERRORS_MAX;
    use super::*;

    fn test_nodes(count: u16) -> Nodes {
        let address = |port: u16| format!("127.0.0.1:{}", 9000 + port).parse().unwrap();
        let connector = Connector::new(Duration::ZERO, None);
        Nodes::new(&(0..count).map(address).collect::<Vec<_>>(), &connector, Duration::ZERO)
    }

    #[test]
    fn confirmed_cluster_stays_when_another_has_all_addresses() {
        let nodes = test_nodes(3);
        let report = |at: usize, id| {
            let claim = ClusterClaim::Id(HeaderValue::from_static(id));
            nodes.record_reported_cluster(&nodes.all()[at], claim);
            nodes.is_cluster_replaced()
        };
        assert_eq!([0, 1, 2].map(|at| report(at, "own")), [false; 3]);
        assert_eq!([0, 1, 2].map(|at| report(at, "other")), [false, true, true]);
        assert_eq!(nodes.cluster_id().unwrap(), "own");
        assert_eq!([0, 1].map(|at| report(at, "own")), [true, false]);
    }

    fn first_node_per_request(nodes: &Nodes, rounds: usize) -> Vec<String> {
        (0..rounds).map(|_| nodes.attempt_order()[0].address().to_string()).collect()
    }

    #[test]
    fn reads_are_spread_over_nearest_healthy_nodes() {
        let chosen = |round_trips_ms: [u64; 3], down: Option<usize>| {
            let nodes = test_nodes(3);
            for (node, ms) in nodes.all().iter().zip(round_trips_ms) {
                for queueing in [30, 0, 9] {
                    node.lock_round_trips().record(Duration::from_millis(ms + queueing));
                }
            }
            down.inspect(|&at| nodes.all()[at].observe(Observation::Silent("refused".into())));
            let place = |near| nodes.all().iter().position(|node| Arc::ptr_eq(node, &near));
            [(); 4].map(|()| nodes.near_node().and_then(place))
        };
        assert_eq!(chosen([1, 2, 4], None), [None; 4]);
        assert_eq!(chosen([40, 1, 80], None), [Some(1); 4]);
        assert_eq!(chosen([40, 1, 80], Some(1)), [Some(0); 4]);
        assert_eq!(chosen([2, 80, 1], None), [0, 2, 0, 2].map(Some));
    }

    #[test]
    fn round_robin_stays_even_with_one_node_down() {
        let nodes = test_nodes(3);
        let choices = first_node_per_request(&nodes, 300);
        for node in nodes.all().iter() {
            assert_eq!(choices.iter().filter(|c| *c == node.address().as_str()).count(), 100);
        }
        nodes.all()[1].observe(Observation::Silent("refused".into()));
        let choices = first_node_per_request(&nodes, 300);
        assert_eq!(choices.iter().filter(|c| c.ends_with("9001")).count(), 0);
        assert_eq!(choices.iter().filter(|c| c.ends_with("9002")).count(), 150);
    }

    #[test]
    fn writes_go_to_leader_first_while_healthy() {
        let nodes = test_nodes(3);
        let says = |node: usize, id: &'static str, leader: Option<&'static str>| {
            let mut headers = HeaderMap::new();
            headers.insert(RAFT_NODE, id.parse().unwrap());
            leader.map(|leader| headers.insert(RAFT_LEADER, leader.parse().unwrap()));
            nodes.record_node_id_and_leader(&nodes.all()[node], &headers);
        };
        let writes_begin_at = || {
            let begins: Vec<_> = (0..6)
                .map(|_| {
                    let round: Vec<_> = nodes.attempt_order_from(nodes.leader()).collect();
                    assert_eq!(round.len(), 3);
                    round[0].address().to_string()
                })
                .collect();
            begins.iter().all(|begin| *begin == begins[0]).then(|| begins[0].clone())
        };
        assert_eq!(writes_begin_at(), None, "nobody is known to lead: they go round");
        says(0, "1", Some("2"));
        assert_eq!(writes_begin_at(), None, "who is node 2?");
        says(1, "2", Some("2"));
        assert_eq!(writes_begin_at().as_deref(), Some("127.0.0.1:9001"));
        let reads = first_node_per_request(&nodes, 300);
        assert_eq!(reads.iter().filter(|read| read.ends_with("9001")).count(), 100);
        nodes.all()[1].observe(Observation::Silent("refused".into()));
        assert!(nodes.leader().is_none());
        says(0, "1", None);
        assert_eq!(writes_begin_at(), None, "nobody leads");
    }

    #[test]
    fn leaderless_node_is_ordered_before_down_nodes() {
        let nodes = test_nodes(4);
        nodes.all()[1].observe(Observation::Ready { has_leader: false });
        nodes.all()[2].observe(Observation::Silent("refused".into()));
        let choices = first_node_per_request(&nodes, 100);
        for node in [0, 3] {
            let address = nodes.all()[node].address().to_string();
            assert_eq!(choices.iter().filter(|choice| **choice == address).count(), 50);
        }
        let round = nodes.attempt_order();
        assert_eq!(round[2].address(), nodes.all()[1].address());
        assert_eq!(round[3].address(), nodes.all()[2].address());
        nodes.all()[1].observe(Observation::Ready { has_leader: true });
        assert!(first_node_per_request(&nodes, 3).contains(&nodes.all()[1].address().to_string()));
    }

    #[tokio::test]
    async fn node_with_half_of_the_reads_or_no_connection_is_relieved() {
        let nodes = test_nodes(2);
        let (node, other) = (&nodes.all()[0], &nodes.all()[1]);
        let is_relieved = |lane| nodes.relief_for(node, lane).is_some();
        for lane in [Lane::Read, Lane::Write] {
            let _pending: Vec<_> =
                (0..lane.capacity() / 2).map(|_| node.track_pending(lane)).collect();
            assert!(!is_relieved(lane));
            let _more = node.track_pending(lane);
            assert_eq!(is_relieved(lane), lane == Lane::Read);
        }
        for _ in 0..Lane::Write.connections_per_node() {
            node.connections(Lane::Write).try_acquire(1).unwrap().forget();
        }
        assert!(is_relieved(Lane::Write));
        other.observe(Observation::Late);
        assert!(!is_relieved(Lane::Write));
    }

    #[test]
    fn down_node_is_tried_last() {
        let nodes = test_nodes(3);
        nodes.all()[0].observe(Observation::Silent("refused".into()));
        for _ in 0..6 {
            let round = nodes.attempt_order();
            assert_eq!(round.len(), 3);
            assert_eq!(round[2].address(), nodes.all()[0].address());
        }
        nodes.all()[0].observe(Observation::Ready { has_leader: true });
        let snapshot = nodes.all()[0].status_report(Duration::ZERO);
        assert!(snapshot.is_healthy());
        assert_eq!(snapshot.ejection.last_error.as_deref(), Some("refused"));
    }

    /// Lets a node answer probes and fail requests until it has to rest.
    fn fail_until_ejected(node: &Arc<Node>) {
        while node.status_report(Duration::ZERO).ejection.availability != Availability::Resting {
            node.start_attempt().record_failure("no answer");
            node.observe(Observation::Ready { has_leader: true });
        }
    }

    #[test]
    fn ejected_node_is_used_only_as_fallback() {
        let nodes = test_nodes(3);
        fail_until_ejected(&nodes.all()[0]);
        let begins_there =
            || (0..300).filter(|_| Arc::ptr_eq(&nodes.attempt_order()[0], &nodes.all()[0])).count();
        assert_eq!(begins_there(), 0);
        assert!(Arc::ptr_eq(&nodes.attempt_order()[2], &nodes.all()[0]));
        nodes.all()[1].observe(Observation::Silent("refused".into()));
        assert!(
            Arc::ptr_eq(&nodes.attempt_order()[2], &nodes.all()[1]),
            "who is down comes after it"
        );
        nodes.all()[2].observe(Observation::Silent("refused".into()));
        assert_eq!(begins_there(), 300, "nobody else is left");
    }

    #[test]
    fn rest_ends_when_most_nodes_are_out() {
        let nodes = test_nodes(3);
        let returns = || {
            nodes.forget_shared_relapses();
            nodes.all()[0].observe(Observation::Ready { has_leader: true });
            nodes.all()[0].is_healthy()
        };
        for _ in 0..8 {
            nodes.all()[0].observe(Observation::Ready { has_leader: true });
            nodes.all()[0].observe(Observation::Silent("refused".into()));
        }
        assert!(!returns());
        nodes.all()[1].start_attempt().record_failure("no answer");
        assert!(returns());
    }

    #[test]
    fn half_open_node_gets_one_request_at_a_time() {
        let nodes = test_nodes(2);
        nodes.all()[0].observe(Observation::Silent("refused".into()));
        nodes.all()[0].observe(Observation::Ready { has_leader: true });
        let may_begin_there =
            || (0..2).any(|_| Arc::ptr_eq(&nodes.attempt_order()[0], &nodes.all()[0]));
        assert!(may_begin_there());
        let node = Arc::clone(&nodes.all()[0]);
        let (first, waiting) = (node.start_attempt(), node.track_pending(Lane::Read));
        assert!(!may_begin_there());
        first.record_success();
        assert!(may_begin_there());
        drop(waiting);
    }

    #[test]
    fn consecutive_server_errors_open_breaker() {
        let nodes = test_nodes(1);
        let node = &nodes.all()[0];
        for _ in 0..3 {
            (1..CONSECUTIVE_ERRORS_MAX)
                .for_each(|_| node.start_attempt().record_server_error("500"));
            assert!(node.is_healthy());
            node.start_attempt().record_success();
        }
        (0..CONSECUTIVE_ERRORS_MAX).for_each(|_| node.start_attempt().record_server_error("500"));
        assert!(!node.is_healthy());
        assert_eq!(node.status_report(Duration::ZERO).failures, 17);
    }
}
