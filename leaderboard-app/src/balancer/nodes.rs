//! The balancer's nodes: which of them answer, and which one is next.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::{Duration, Instant};

use http::{HeaderMap, HeaderName, HeaderValue};
use tokio::sync::{Notify, watch};
use tracing::{info, warn};

use super::cluster::{self, Claim};
use super::counters::Counted;
use super::ejection::{Availability, EjectionState, FIRST_SHARE, Transition};
use super::rotation;
use super::trunk_slot::TrunkSlot;
use crate::edge::address::NodeAddress;
use crate::edge::connector::Connector;
use crate::edge::headers::{RAFT_LEADER, RAFT_NODE};
use crate::edge::trunk::Trunk;

/// Errors in a row after which a node is taken out. A single one may be the fault of a request.
const TROUBLES_MAX: u32 = 5;

/// The nodes in use: first those of the configuration, then those that [`members`](super::members)
/// has found.
#[derive(Debug)]
pub(super) struct Nodes {
    all: RwLock<Arc<[Arc<Node>]>>,
    /// Counts rounds; its remainder selects the first node.
    turn: AtomicUsize,
    /// The number of the leader, as the nodes report it; 0 while none is known.
    leader: AtomicU64,
    /// The id of the cluster that the balancer serves, once it is known.
    cluster: RwLock<Option<HeaderValue>>,
    /// Slow start: how long a node's share of the requests grows after its return.
    slow_start: Duration,
}

impl Nodes {
    pub(super) fn new(
        addresses: &[NodeAddress],
        connector: &Connector,
        slow_start: Duration,
    ) -> Self {
        let node = |address: &NodeAddress| Arc::new(Node::new(address.clone(), connector, None));
        let all = addresses.iter().map(node).collect();
        Self {
            all: RwLock::new(all),
            turn: AtomicUsize::new(0),
            leader: AtomicU64::new(0),
            cluster: RwLock::default(),
            slow_start,
        }
    }

    /// The nodes in use at this moment.
    pub(super) fn all(&self) -> Arc<[Arc<Node>]> {
        // The list is always replaced as a whole.
        Arc::clone(&self.all.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Uses these nodes from now on.
    pub(super) fn replace(&self, all: Vec<Arc<Node>>) {
        *self.all.write().unwrap_or_else(PoisonError::into_inner) = all.into();
    }

    /// Records the node's number and the leader from the headers of its answer.
    pub(super) fn hear(&self, node: &Node, headers: &HeaderMap) {
        if let Some(id) = number(headers, &RAFT_NODE) {
            node.id.store(id, Ordering::Relaxed);
        }
        // 0 if the node knows no leader.
        self.leader.store(number(headers, &RAFT_LEADER).unwrap_or(0), Ordering::Relaxed);
    }

    /// The id of the cluster that the balancer serves, if it is known.
    pub(super) fn cluster(&self) -> Option<HeaderValue> {
        self.cluster.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Records what a node says about its cluster, and elects the cluster to serve.
    pub(super) fn hear_claim(&self, node: &Node, claim: Claim) {
        let mut served = self.cluster.write().unwrap_or_else(PoisonError::into_inner);
        *node.claim() = claim;
        let claims: Vec<_> = self.all().iter().map(|node| node.claim().clone()).collect();
        let Some(id) = cluster::elect(&claims, served.is_none()) else { return };
        let before = served.replace(id.clone());
        drop(served);
        if let Some(before) = before.filter(|before| before != id) {
            let (before, now) = (cluster::text(&before), cluster::text(id));
            warn!(before, now, "most nodes belong to another cluster now: serving that one");
        }
    }

    /// Whether the node has named another cluster than the one that the balancer serves.
    pub(super) fn is_foreign(&self, node: &Node) -> bool {
        let served = self.cluster.read().unwrap_or_else(PoisonError::into_inner);
        node.claim().id().zip(served.as_ref()).is_some_and(|(its, served)| its != served)
    }

    /// The leader, if it is known and healthy.
    pub(super) fn leader(&self) -> Option<Arc<Node>> {
        let leader = self.leader.load(Ordering::Relaxed);
        let leads = |node: &&Arc<Node>| {
            node.id() == Some(leader) && node.is_healthy() && !node.is_on_trial()
        };
        self.all().iter().find(leads).cloned()
    }

    /// Like [`Self::round`], but begins with `first`. The order of the others is decided only if
    /// they are needed.
    pub(super) fn round_from(
        &self,
        first: Option<Arc<Node>>,
    ) -> impl Iterator<Item = Arc<Node>> + Send {
        let tried = first.clone();
        let is_other =
            move |node: &Arc<Node>| tried.as_ref().is_none_or(|it| !Arc::ptr_eq(it, node));
        first.into_iter().chain(std::iter::once_with(|| self.round()).flatten().filter(is_other))
    }

    /// Every node once, in the order in which one request should try them: first the healthy ones,
    /// starting with the next in rotation, then those that rest. Nodes without a leader come later,
    /// because most requests would wait there for an election. Nodes that are down come last, but
    /// are not left out: the balancer may be wrong about them, and a wrong guess must cost time,
    /// not an answer.
    pub(super) fn round(&self) -> VecDeque<Arc<Node>> {
        self.round_at(Instant::now())
    }

    fn round_at(&self, now: Instant) -> VecDeque<Arc<Node>> {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let all = self.all();
        let seen: Vec<_> = all.iter().map(|node| node.look(now, self.slow_start)).collect();
        let are_in = seen.iter().filter(|(place, _)| *place == Availability::In).count();
        // If fewer than half of the nodes are in, resting nodes get requests too. Otherwise the few
        // others would have to carry the whole load, and might fail next.
        let are_too_few = 2 * are_in < all.len();
        let (mut round, mut shares) = (VecDeque::with_capacity(all.len()), Vec::new());
        let [mut resting, mut leaderless, mut down] = <[VecDeque<Arc<Node>>; 3]>::default();
        for (node, (place, share)) in all.iter().zip(seen) {
            let group = match place {
                Availability::Down => &mut down,
                _ if node.is_on_trial() => &mut resting,
                Availability::Resting if !are_too_few => &mut resting,
                Availability::In if node.has_no_leader.load(Ordering::Relaxed) => &mut leaderless,
                Availability::In | Availability::Resting => {
                    shares.push(share);
                    &mut round
                }
            };
            group.push_back(Arc::clone(node));
        }
        round.rotate_left(rotation::whose(turn, &shares));
        for mut others in [resting, leaderless, down] {
            let first = turn % others.len().max(1);
            others.rotate_left(first);
            round.append(&mut others);
        }
        round
    }
}

/// The number in a header.
fn number(headers: &HeaderMap, name: &HeaderName) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

/// One node: its address, its state and its counters.
#[derive(Debug)]
pub(super) struct Node {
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
    /// It has answered no request since it was taken out.
    is_unproven: AtomicBool,
    /// Answers in a row that reported an error of the node itself.
    troubles: AtomicU32,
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
    pub(super) fn new(address: NodeAddress, connector: &Connector, id: Option<u64>) -> Self {
        Self {
            address,
            id: AtomicU64::new(id.unwrap_or(0)),
            claim: Mutex::default(),
            has_no_leader: AtomicBool::new(false),
            has_left: watch::Sender::new(false),
            trunk_slot: TrunkSlot::new(connector.clone()),
            ejection: Mutex::new(EjectionState::new(Instant::now())),
            is_unproven: AtomicBool::new(false),
            troubles: AtomicU32::new(0),
            went_down: Notify::new(),
            silent: watch::Sender::new(false),
            waiting: AtomicUsize::new(0),
            in_flight: AtomicUsize::new(0),
            tries: AtomicU64::new(0),
            failures: AtomicU64::new(0),
        }
    }

    pub(super) fn address(&self) -> &NodeAddress {
        &self.address
    }

    /// The node's number in the cluster, if it has told it.
    pub(super) fn id(&self) -> Option<u64> {
        Some(self.id.load(Ordering::Relaxed)).filter(|id| *id != 0)
    }

    /// The id of the node's cluster, if it has told it.
    pub(super) fn cluster_id(&self) -> Option<String> {
        self.claim().id().map(cluster::text)
    }

    fn claim(&self) -> MutexGuard<'_, Claim> {
        // A claim is always replaced as a whole.
        self.claim.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends the streams that clients follow at this node, because it is no longer in use.
    pub(super) fn leave(&self) {
        self.has_left.send_replace(true);
    }

    /// Whether the node is no longer in use, and has answered all its requests.
    pub(super) fn is_done(&self) -> bool {
        *self.has_left.borrow() && self.in_flight.load(Ordering::Relaxed) == 0
    }

    /// The trunk to this node, if it is open. If not, begins to open one with this key.
    pub(super) fn trunk(&self, key: Option<&HeaderValue>) -> Option<Arc<Trunk>> {
        self.trunk_slot.trunk(&self.address, key)
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.ejection().place == Availability::In
    }

    pub(super) fn is_down(&self) -> bool {
        self.ejection().place == Availability::Down
    }

    fn look(&self, now: Instant, slow_start: Duration) -> (Availability, u32) {
        let ejection = self.ejection();
        match ejection.place {
            Availability::In => (Availability::In, ejection.share(now, slow_start)),
            place => (place, FIRST_SHARE),
        }
    }

    /// A node that was out gets one request at a time until it has answered one: probes show little
    /// about a node that hangs.
    fn is_on_trial(&self) -> bool {
        self.is_unproven.load(Ordering::Relaxed) && self.waiting.load(Ordering::Relaxed) > 0
    }

    /// Records that a probe failed, and why.
    pub(super) fn mark_down(&self, error: &str) {
        let is_news = self.ejection().probe_failed(Instant::now(), error);
        self.is_out(is_news, error);
    }

    fn is_out(&self, is_news: bool, error: &str) {
        // A connection can be dead while new ones work, and TCP takes long to notice.
        self.trunk_slot.give_up();
        if is_news {
            self.is_unproven.store(true, Ordering::Relaxed);
            warn!(node = %self.address, error, "node is down");
            self.went_down.notify_one();
        }
    }

    /// Counts an answer that reports an error of the node itself. Its request began at `begun`.
    fn troubled(&self, begun: Instant, error: &str) {
        self.failures.fetch_add(1, Ordering::Relaxed);
        if self.troubles.fetch_add(1, Ordering::Relaxed) + 1 >= TROUBLES_MAX {
            self.take_out(begun, error);
        }
    }

    /// Takes the node out because a request that began at `begun` failed.
    fn take_out(&self, begun: Instant, error: &str) {
        self.troubles.store(0, Ordering::Relaxed);
        let mut ejection = self.ejection();
        if ejection.is_back_since(begun) {
            return; // The node has returned since then, on new connections.
        }
        let is_news = ejection.request_failed(Instant::now(), error);
        drop(ejection);
        self.is_out(is_news, error);
    }

    /// Records that the node answered a probe.
    pub(super) fn mark_healthy(&self) {
        let change = self.ejection().probe_answered(Instant::now());
        match change {
            Transition::Nothing => {}
            Transition::Back(down_for) => {
                info!(node = %self.address, ?down_for, "node answers again");
            }
            Transition::Rests(rest) => {
                warn!(node = %self.address, ?rest, "node answers probes, but requests to it \
                    fail: not using it for a while");
            }
        }
    }

    /// Records the node's number, and whether it knows a leader, from its answer to a probe.
    pub(super) fn hear_probed(&self, headers: &HeaderMap) {
        if let Some(id) = number(headers, &RAFT_NODE) {
            self.id.store(id, Ordering::Relaxed);
        }
        let has_no_leader = headers.contains_key(RAFT_NODE) && !headers.contains_key(RAFT_LEADER);
        self.has_no_leader.store(has_no_leader, Ordering::Relaxed);
    }

    /// Records that the node sent no answer at all to a probe.
    pub(super) fn mark_silent(&self, error: &str) {
        self.mark_down(error);
        self.silent.send_if_modified(|silent| !std::mem::replace(silent, true));
    }

    /// Records that the node answered a probe, even if it is not ready.
    pub(super) fn mark_not_silent(&self) {
        self.silent.send_if_modified(|silent| std::mem::replace(silent, false));
    }

    /// Resolves when the node stops answering probes.
    pub(super) async fn falls_silent(&self) {
        let mut silent = self.silent.subscribe();
        while silent.changed().await.is_ok() {
            if *silent.borrow_and_update() {
                return;
            }
        }
        std::future::pending::<()>().await;
    }

    /// Resolves when the node is marked down, at once if that happened since the last call.
    pub(super) async fn went_down(&self) {
        self.went_down.notified().await;
    }

    /// Counts one try until the returned value is dropped.
    pub(super) fn start_try(self: &Arc<Self>) -> Try {
        self.tries.fetch_add(1, Ordering::Relaxed);
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        Try { node: Arc::clone(self), begun: Instant::now() }
    }

    /// Counts one request that waits for its answer to begin, until the returned value is dropped.
    pub(super) fn wait(&self) -> Counted<'_> {
        Counted::new(&self.waiting)
    }

    /// A copy of everything, for status.
    pub(super) fn snapshot(&self, slow_start: Duration) -> NodeSnapshot {
        let (ejection, now) = (self.ejection().clone(), Instant::now());
        let share =
            if ejection.place == Availability::In { ejection.share(now, slow_start) } else { 0 };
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
pub(super) struct NodeSnapshot {
    pub(super) ejection: EjectionState,
    /// Relative to a full share; 0 while the node is out.
    pub(super) share: f64,
    /// How long the node has been in or out.
    pub(super) since: Duration,
    /// Tries that are not finished, answers still streaming included.
    pub(super) in_flight: usize,
    pub(super) tries: u64,
    pub(super) failures: u64,
}

impl NodeSnapshot {
    pub(super) fn is_healthy(&self) -> bool {
        self.ejection.place == Availability::In
    }
}

/// A try that a node has not answered in time.
#[derive(Debug)]
pub(super) struct Late {
    node: Arc<Node>,
    begun: Instant,
}

impl Late {
    /// Counts the late try as an error of its node, because `other` has answered the same request.
    pub(super) fn was_slower_than(self, other: &Arc<Node>) {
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
pub(super) struct Try {
    node: Arc<Node>,
    begun: Instant,
}

impl Try {
    /// Resolves when the node stops answering probes, or is no longer in use.
    pub(super) fn ends(&self) -> impl Future<Output = ()> + Send + use<> {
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
    pub(super) fn failed(&self, error: &str) {
        self.node.failures.fetch_add(1, Ordering::Relaxed);
        self.node.take_out(self.begun, error);
    }

    /// Records that the node's answer reports an error of the node itself.
    pub(super) fn troubled(&self, error: &str) {
        self.node.troubled(self.begun, error);
    }

    /// Ends a try without an answer in time. It is an error only if another node answers.
    pub(super) fn late(&self) -> Late {
        Late { node: Arc::clone(&self.node), begun: self.begun }
    }

    /// Records that the node answered as it should.
    pub(super) fn answered(&self) {
        // Usually nothing changes, and a store would make other processors fetch the value again.
        if self.node.troubles.load(Ordering::Relaxed) != 0 {
            self.node.troubles.store(0, Ordering::Relaxed);
        }
        if self.node.is_unproven.load(Ordering::Relaxed) {
            self.node.is_unproven.store(false, Ordering::Relaxed);
        }
    }
}

impl Drop for Try {
    fn drop(&mut self) {
        self.node.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(count: u16) -> Nodes {
        let address = |port: u16| format!("127.0.0.1:{}", 9000 + port).parse().unwrap();
        let connector = Connector::new(Duration::ZERO, None);
        Nodes::new(&(0..count).map(address).collect::<Vec<_>>(), &connector, Duration::ZERO)
    }

    fn first_choices(nodes: &Nodes, rounds: usize) -> Vec<String> {
        (0..rounds).map(|_| nodes.round()[0].address().to_string()).collect()
    }

    #[test]
    fn turns_are_even_also_when_one_is_down() {
        let nodes = nodes(3);
        let choices = first_choices(&nodes, 300);
        for node in nodes.all().iter() {
            assert_eq!(choices.iter().filter(|c| *c == node.address().as_str()).count(), 100);
        }
        nodes.all()[1].mark_down("refused");
        let choices = first_choices(&nodes, 300);
        assert_eq!(choices.iter().filter(|c| c.ends_with("9001")).count(), 0);
        assert_eq!(choices.iter().filter(|c| c.ends_with("9002")).count(), 150);
    }

    #[test]
    fn writes_begin_at_the_leader_as_long_as_it_answers() {
        let nodes = nodes(3);
        let says = |node: usize, id: &'static str, leader: Option<&'static str>| {
            let mut headers = HeaderMap::new();
            headers.insert(RAFT_NODE, id.parse().unwrap());
            leader.map(|leader| headers.insert(RAFT_LEADER, leader.parse().unwrap()));
            nodes.hear(&nodes.all()[node], &headers);
        };
        let writes_begin_at = || {
            let begins: Vec<_> = (0..6)
                .map(|_| {
                    let round: Vec<_> = nodes.round_from(nodes.leader()).collect();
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
        let reads = first_choices(&nodes, 300);
        assert_eq!(reads.iter().filter(|read| read.ends_with("9001")).count(), 100);
        nodes.all()[1].mark_down("refused");
        assert!(nodes.leader().is_none());
        says(0, "1", None);
        assert_eq!(writes_begin_at(), None, "nobody leads");
    }

    #[test]
    fn a_node_without_a_leader_comes_before_those_that_are_down() {
        let nodes = nodes(4);
        let mut headers = HeaderMap::new();
        headers.insert(RAFT_NODE, 2.into());
        nodes.all()[1].hear_probed(&headers);
        nodes.all()[2].mark_down("refused");
        let choices = first_choices(&nodes, 100);
        for node in [0, 3] {
            let address = nodes.all()[node].address().to_string();
            assert_eq!(choices.iter().filter(|choice| **choice == address).count(), 50);
        }
        let round = nodes.round();
        assert_eq!(round[2].address(), nodes.all()[1].address());
        assert_eq!(round[3].address(), nodes.all()[2].address());
        headers.insert(RAFT_LEADER, 1.into());
        nodes.all()[1].hear_probed(&headers);
        assert!(first_choices(&nodes, 3).contains(&nodes.all()[1].address().to_string()));
    }

    #[test]
    fn a_node_that_is_down_comes_last_and_not_never() {
        let nodes = nodes(3);
        nodes.all()[0].mark_down("refused");
        for _ in 0..6 {
            let round = nodes.round();
            assert_eq!(round.len(), 3);
            assert_eq!(round[2].address(), nodes.all()[0].address());
        }
        nodes.all()[0].mark_healthy();
        let snapshot = nodes.all()[0].snapshot(Duration::ZERO);
        assert!(snapshot.is_healthy());
        assert_eq!(snapshot.ejection.last_error.as_deref(), Some("refused"));
    }

    /// Lets a node answer probes and fail requests until it has to rest.
    fn until_it_rests(node: &Arc<Node>) {
        while node.ejection().place != Availability::Resting {
            node.start_try().failed("no answer");
            node.mark_healthy();
        }
    }

    #[test]
    fn who_rests_is_asked_when_others_have_failed_or_are_too_few() {
        let nodes = nodes(3);
        until_it_rests(&nodes.all()[0]);
        let begins_there =
            || (0..300).filter(|_| Arc::ptr_eq(&nodes.round()[0], &nodes.all()[0])).count();
        assert_eq!(begins_there(), 0);
        assert!(Arc::ptr_eq(&nodes.round()[2], &nodes.all()[0]));
        nodes.all()[1].mark_down("refused");
        assert!(Arc::ptr_eq(&nodes.round()[2], &nodes.all()[1]), "who is down comes after it");
        let share = begins_there();
        assert!((20..40).contains(&share), "one in eleven is 27: {share}");
        nodes.all()[2].mark_down("refused");
        assert_eq!(begins_there(), 300, "nobody else is left");
    }

    #[test]
    fn who_comes_back_gets_one_request_at_a_time_until_it_has_answered() {
        let nodes = nodes(2);
        nodes.all()[0].mark_down("refused");
        nodes.all()[0].mark_healthy();
        let may_begin_there = || (0..2).any(|_| Arc::ptr_eq(&nodes.round()[0], &nodes.all()[0]));
        assert!(may_begin_there());
        let node = Arc::clone(&nodes.all()[0]);
        let (first, waiting) = (node.start_try(), node.wait());
        assert!(!may_begin_there());
        first.answered();
        assert!(may_begin_there());
        drop(waiting);
    }

    #[test]
    fn troubles_in_a_row_take_a_node_out() {
        let nodes = nodes(1);
        let node = &nodes.all()[0];
        for _ in 0..3 {
            (1..TROUBLES_MAX).for_each(|_| node.start_try().troubled("500"));
            assert!(node.is_healthy());
            node.start_try().answered();
        }
        (0..TROUBLES_MAX).for_each(|_| node.start_try().troubled("500"));
        assert!(!node.is_healthy());
        assert_eq!(node.snapshot(Duration::ZERO).failures, 17);
    }
}
