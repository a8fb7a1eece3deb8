//! Forwarding of a request: tries nodes until one answers, or the [policy](crate::forward::retry), the
//! deadline or the budget ends that.

mod attempt;
pub(crate) mod budget;
mod coalesce;
mod failover;
mod failures;
mod poison;
pub(crate) mod reply;
mod retry;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Body as _;
use leaderboard_app_http::body::Body;
use leaderboard_app_http::headers::{
    IDEMPOTENCY_KEY, IDEMPOTENCY_SINCE, RAFT_CLUSTER, REQUEST_ID, REQUEST_TIMEOUT,
};
use leaderboard_app_http::mux::{MuxError, RequestHead};
use raft_env::sim;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

use self::attempt::{AttemptResult, classify_response, is_final_for_all_attempts};
use self::budget::RetryBudgets;
use self::coalesce::{Coalescer, Flight, Turn};
use self::failover::{Failover, SLOW};
use self::failures::{Failures, Limit, SILENT};
use self::poison::StalledNodes;
use self::reply::ReplyBody;
use self::retry::{Cause, Event, RetryState, Step};
use crate::config::{BalancerConfig, WritesTo};
use crate::nodes::Nodes;
use crate::nodes::cluster::{ClusterClaim, FOREIGN, NO_CLUSTER};
use crate::nodes::health::{LATE, Observation};
use crate::nodes::node::Node;
use crate::nodes::outliers::OutlierDetection;
use crate::nodes::pool_slot::AnswerTimer;
use crate::nodes::probe::{Prober, error_chain};
use crate::problem::wrong_cluster;
use crate::request::ClientRequest;

/// Log filters depend on this name.
const LOG_TARGET: &str = "leaderboard_app::balancer::forward";

/// The balancer starts no retry with less time left than this.
const RETRY_MIN: Duration = Duration::from_millis(10);

/// A request with a longer body uses a separate connection, so that it does not hold up others.
const SHARED_BODY_BYTES_MAX: usize = 16 << 10;

/// A longer answer is streamed, and not shared.
const PAGE_BYTES_MAX: u64 = 1 << 20;

/// For a simulation: the balancer believes that no copy of a write can
/// have counted so far.
#[derive(Debug)]
#[non_exhaustive]
pub struct NothingApplied {
    /// The `X-Request-Id` of all its copies.
    pub request_id: HeaderValue,
}

/// Retries since the start, by cause.
#[derive(Debug, Default)]
pub(crate) struct RetryCounters {
    pub(crate) unreachable: AtomicU64,
    pub(crate) broken: AtomicU64,
    pub(crate) refused: AtomicU64,
}

impl RetryCounters {
    fn record(&self, result: &AttemptResult) {
        let counter = match result {
            AttemptResult::Answered(_) => return,
            AttemptResult::Unreachable(_) => &self.unreachable,
            AttemptResult::Refused(_) | AttemptResult::Misdirected(_) => &self.refused,
            AttemptResult::Broken(_)
            | AttemptResult::Stalled
            | AttemptResult::Overtaken
            | AttemptResult::Unpinned
            | AttemptResult::LeaderChanged(_) => &self.broken,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }
}

/// Sends requests to the nodes until one answers.
#[derive(Debug)]
pub(crate) struct Forwarder {
    nodes: Arc<Nodes>,
    prober: Prober,
    try_timeout: Duration,
    writes: WritesTo,
    retries: RetryCounters,
    budgets: RetryBudgets,
    failover: Failover,
    outliers: OutlierDetection,
    coalescer: Coalescer,
}

impl Forwarder {
    pub(crate) fn new(nodes: Arc<Nodes>, prober: Prober, config: &BalancerConfig) -> Self {
        Self {
            nodes,
            prober,
            // There must be time for a second attempt.
            try_timeout: config.try_timeout.min(config.request_timeout / 2),
            writes: config.writes,
            retries: RetryCounters::default(),
            budgets: RetryBudgets::new(config.retry_budget_percent, Instant::now()),
            failover: Failover::default(),
            outliers: OutlierDetection::default(),
            coalescer: Coalescer::default(),
        }
    }

    /// Looks for the causes of slow requests: a new leader, or an outlier. Runs for ever.
    pub(crate) async fn watch_nodes(&self, config: &BalancerConfig) {
        tokio::join!(
            self.failover.run_leader_polling(&self.nodes, &self.prober),
            self.outliers.run(&self.nodes, &self.prober, config),
        );
    }

    pub(crate) fn nodes(&self) -> &Nodes {
        &self.nodes
    }

    pub(crate) fn retry_counters(&self) -> &RetryCounters {
        &self.retries
    }

    pub(crate) fn budgets(&self) -> &RetryBudgets {
        &self.budgets
    }

    /// Returns a node's answer, or a problem if there is none.
    pub(crate) async fn forward(&self, request: &mut ClientRequest) -> Response<ReplyBody> {
        self.budgets.for_request(request.is_write()).record_request(Instant::now());
        let turn = match request.coalescing_key() {
            Some(key) if self.nodes.allow_coalescing() => {
                self.coalescer.wait_for_turn(key, request.deadline).await
            }
            _ => Turn::Alone,
        };
        let mut response = match turn {
            Turn::Shared(response) if is_as_good_as_own(&response, request) => {
                sim::probe("a read shares the answer to another");
                response.map(ReplyBody::from)
            }
            Turn::Send(flight) if flight.is_shared() => {
                // Boxed, so that the future of other requests stays small.
                Box::pin(self.forward_and_share(request, flight)).await
            }
            _flight => self.forward_with_retries(request).await,
        };
        if let Some(key) = &request.given_key {
            // After an unknown outcome, the client can repeat the request with this key.
            response.headers_mut().insert(IDEMPOTENCY_KEY, key.clone());
        }
        if request.targets_unconfirmed_cluster()
            && response.status() != StatusCode::MISDIRECTED_REQUEST
        {
            response.headers_mut().insert(RAFT_CLUSTER, NO_CLUSTER);
        } else if let Some(session) = &request.session {
            session.set_cookies(request.is_write(), response.headers_mut());
        }
        response
    }

    /// Forwards a read, and gives a copy of the answer to the others in its batch.
    async fn forward_and_share(
        &self,
        request: &mut ClientRequest,
        flight: Flight<'_>,
    ) -> Response<ReplyBody> {
        let response = self.forward_with_retries(request).await;
        let is_small = response.body().size_hint().upper().is_some_and(|it| it <= PAGE_BYTES_MAX);
        if !is_small || request.targets_unconfirmed_cluster() {
            return response;
        }
        let (head, body) = response.into_parts();
        let limit = request.time_left().min(self.try_timeout);
        let Ok(Ok(body)) = timeout(limit, body.collect()).await.map(|it| it.map_err(drop)) else {
            drop(flight);
            return self.forward_with_retries(request).await;
        };
        let response = Response::from_parts(head, body.to_bytes());
        flight.share(&response);
        response.map(ReplyBody::from)
    }

    async fn forward_with_retries(&self, request: &mut ClientRequest) -> Response<ReplyBody> {
        let (mut state, mut failures) =
            (RetryState::new(request.retry_kind()), Failures::default());
        let mut round = self.nodes.attempt_order_from(self.preferred_node(request));
        let mut last_step = None;
        let limit = loop {
            let Some(node) = round.next() else {
                let Some((next, pause)) = state.next_round() else { break Limit::Policy };
                sleep(pause.min(request.time_left())).await;
                (state, round) = (next, self.nodes.attempt_order_from(None));
                continue;
            };
            if request.is_relayed && node.is_balancer() && !node.is_healthy() {
                continue; // It may be waiting for this balancer: see `loops`.
            }
            if last_step.is_some() && request.time_left() < RETRY_MIN {
                break Limit::Deadline;
            }
            if last_step == Some(Step::NextNode { is_charged: true }) && !self.charge_retry(request)
            {
                break Limit::Budget;
            }
            let result = self.attempt(&node, request, state, &mut failures).await;
            let (next, step) = state.next_step(self.event_of(&result, &node, request));
            (state, last_step) = (next, Some(step));
            match (step, result) {
                (Step::HandOn, AttemptResult::Answered(answer)) => return answer,
                (Step::HandOnWithoutRenewal, AttemptResult::Answered(mut answer)) => {
                    sim::probe("the key of a retry has expired");
                    answer.headers_mut().remove(IDEMPOTENCY_SINCE);
                    return answer;
                }
                (Step::RefuseCluster, AttemptResult::Misdirected(ClusterClaim::Id(id, _))) => {
                    return wrong_cluster(id).map(ReplyBody::from);
                }
                (Step::SameNode, AttemptResult::Answered(answer))
                    if request.time_left() < RETRY_MIN =>
                {
                    return answer;
                }
                (Step::SameNode, _) => round = self.nodes.attempt_order_from(Some(node)),
                (_, result) => {
                    if let (Step::FollowLeader, AttemptResult::LeaderChanged(new)) = (step, &result)
                    {
                        round = self.nodes.attempt_order_from(Some(Arc::clone(&new.leader)));
                    }
                    report_to_simulation(&result, request, state);
                    self.retries.record(&result);
                    failures.record(&node, result);
                }
            }
            if step == Step::GiveUp {
                break Limit::Policy;
            }
        };
        failures.into_response(request, state, limit)
    }

    fn charge_retry(&self, request: &ClientRequest) -> bool {
        self.budgets.for_request(request.is_write()).try_acquire_retry(Instant::now())
            && !sim::buggify("the budget for retries is spent", 3)
    }

    /// The leader, if the request should go there first, which saves forwarding; for other reads a
    /// near node.
    fn preferred_node(&self, request: &ClientRequest) -> Option<Arc<Node>> {
        let from_leader = match self.writes {
            WritesTo::Leader => request.prefers_leader(),
            WritesTo::RoundRobin => request.prefers_leader() && !request.is_write(),
        };
        match from_leader {
            true => self.nodes.leader(),
            false if request.is_write() => None,
            false => self.nodes.near_node(),
        }
    }

    /// The row of the policy for this result.
    fn event_of(&self, result: &AttemptResult, node: &Node, request: &ClientRequest) -> Event {
        match result {
            AttemptResult::Answered(answer) if is_expired(answer) => Event::KeyExpired,
            AttemptResult::Answered(answer) => {
                Event::Answered { is_final: is_final_for_all_attempts(answer) }
            }
            AttemptResult::Refused(refused) => {
                let is_shed = refused.is_overload()
                    && request.is_write()
                    && !request.is_upload()
                    && node.id() == Some(self.nodes.last_leader());
                Event::Refused(refused.outcome, if is_shed { Cause::Shed } else { refused.cause() })
            }
            AttemptResult::Misdirected(ClusterClaim::Id(id, _))
                if request.names_cluster && self.nodes.cluster_id().as_ref() == Some(id) =>
            {
                Event::WrongCluster
            }
            AttemptResult::Misdirected(ClusterClaim::Id(id, _))
                if self.nodes.served_cluster().is_some_and(|it| it.is_confirmed && it.id == id) =>
            {
                Event::OutdatedCluster
            }
            AttemptResult::Misdirected(_) | AttemptResult::Unreachable(_) => Event::NotDelivered,
            AttemptResult::Broken(_)
            | AttemptResult::Stalled
            | AttemptResult::Overtaken
            | AttemptResult::Unpinned => Event::NoAnswer,
            AttemptResult::LeaderChanged(new) => Event::NewLeader(new.leader.id().unwrap_or(0)),
        }
    }

    /// Gives the request the cluster and the index of this attempt, and sends it.
    async fn attempt(
        &self,
        node: &Arc<Node>,
        request: &mut ClientRequest,
        state: RetryState,
        failures: &mut Failures,
    ) -> AttemptResult {
        // Only the cluster that may have applied a write knows its key.
        if !(state.is_in_doubt() && failures.is_cluster_confirmed == Some(true)) {
            let cluster = self.nodes.served_cluster();
            failures.is_cluster_confirmed = cluster.as_ref().map(|it| it.is_confirmed);
            request.pin_to_cluster(cluster);
        }
        if state.takes_latest_index() {
            request.headers.insert(IDEMPOTENCY_SINCE, self.nodes.index().into());
        }
        let result = self.send_and_judge_node(node, request, failures).await;
        if let AttemptResult::Answered(answer) = &result {
            let named = request.headers.get(RAFT_CLUSTER);
            if named.is_some_and(|id| self.nodes.serves(id)) || is_expired(answer) {
                self.nodes.record_index(answer.headers());
            }
            if !answer.status().is_server_error() {
                // This node could answer in time, so the late ones have a problem.
                failures.late.drain(..).for_each(|late| late.count_as_node_error(node));
            }
        }
        result
    }

    async fn send_and_judge_node(
        &self,
        node: &Arc<Node>,
        request: &ClientRequest,
        failures: &mut Failures,
    ) -> AttemptResult {
        // It would refuse the request, but should not see the client's API key either.
        if self.nodes.is_in_other_cluster(node) {
            return AttemptResult::Unreachable(format!("{}: {FOREIGN}", node.address()));
        }
        // One file could stall all nodes.
        let stays = request.is_upload() || failures.stalled.pins_to(node, &self.nodes);
        // A request that may never be sent again gets all the remaining time.
        let limit = match stays || !request.is_idempotent() {
            true => request.time_left(),
            false => request.time_left().min(self.try_timeout),
        };
        let attempt = node.start_attempt();
        let waiting = node.track_pending();
        let led_by = self.nodes.last_leader();
        let tried =
            self.send_and_wait(node, request, limit, led_by, stays, &failures.stalled).await;
        drop(waiting);
        // If the client has set a shorter time limit, a timeout says nothing about the node.
        let had_its_time = limit >= self.try_timeout;
        let failed = |error: &str| {
            attempt.record_failure(error);
            self.nodes.record_reported_cluster(node, ClusterClaim::Nothing);
        };
        let Ok(tried) = tried else {
            let error = format!("no answer within {limit:?}");
            if had_its_time {
                failed(&error);
            }
            return AttemptResult::Broken(error);
        };
        match &tried {
            AttemptResult::Unreachable(error) | AttemptResult::Broken(error) => failed(error),
            AttemptResult::Stalled => failed(SILENT),
            AttemptResult::Overtaken => attempt.record_failure(LATE),
            // The node was told a later deadline, and may be waiting for a leader. Probes judge it.
            AttemptResult::Unpinned => {}
            AttemptResult::LeaderChanged(successor) => {
                self.nodes.record_leader_change(&successor.leader, led_by);
            }
            AttemptResult::Misdirected(claim) => {
                self.nodes.record_reported_cluster(node, claim.clone());
                if self.nodes.is_in_other_cluster(node) {
                    node.observe(Observation::NotReady(FOREIGN.to_owned()));
                }
            }
            AttemptResult::Answered(_) | AttemptResult::Refused(_) => {
                match tried.node_fault_status() {
                    Some(StatusCode::GATEWAY_TIMEOUT) if had_its_time => {
                        failures.late.push(attempt.to_timed_out());
                    }
                    Some(StatusCode::GATEWAY_TIMEOUT) | None => attempt.record_success(),
                    Some(status) => {
                        attempt.record_server_error(&format!("answered requests with {status}"));
                    }
                }
            }
        }
        match tried {
            AttemptResult::Answered(answer) => {
                self.nodes.record_node_id_and_leader(node, answer.headers());
                AttemptResult::Answered(answer.map(|body| body.with_attempt(attempt)))
            }
            tried => tried,
        }
    }

    /// Waits for the answer until `limit`, until the node stalls or is overtaken (if the request
    /// `stays`: until its pin ends), or until it should go to the successor of the leader `led_by`.
    async fn send_and_wait(
        &self,
        node: &Arc<Node>,
        request: &ClientRequest,
        limit: Duration,
        led_by: u64,
        stays: bool,
        stalled: &StalledNodes,
    ) -> Result<AttemptResult, Elapsed> {
        // A process that hangs still accepts connections. Only its silence reveals it, and a
        // probe notices that sooner than this request would.
        let stall = node.wait_unresponsive();
        let overtaken = node.wait_overtaken();
        let timer = AnswerTimer::default();
        let mut sending = pin!(send(node, request, limit, &timer));
        if let Ok(tried) = timeout(limit.min(SLOW), &mut sending).await {
            return Ok(tried);
        }
        self.outliers.hurry();
        let may_move = request.is_idempotent() && !request.is_upload();
        let slow = async {
            let successor = self.failover.wait_for_new_leader(node, led_by, !stays);
            // A late answer is better than none.
            let can_leave = async {
                overtaken.await;
                self.budgets.for_request(request.is_write()).has_room(Instant::now())
            };
            let unpinned = stalled.wait_unpinned(node, &self.nodes, self.try_timeout);
            tokio::select! {
                biased;
                tried = sending => tried,
                successor = successor, if may_move => AttemptResult::LeaderChanged(successor),
                () = stall, if !stays => AttemptResult::Stalled,
                true = can_leave, if may_move && !stays => AttemptResult::Overtaken,
                () = unpinned, if may_move && stays => AttemptResult::Unpinned,
            }
        };
        // Boxed, so that the future of a quick request stays small.
        Box::pin(timer.timeout(limit.saturating_sub(SLOW), (limit, request.deadline), slow)).await
    }
}

async fn send(
    node: &Node,
    request: &ClientRequest,
    limit: Duration,
    timer: &AnswerTimer,
) -> AttemptResult {
    let mut tried = match send_multiplexed(node, request, limit).await {
        Ok(answer) => classify_response(answer.map(Body::Full), request).await,
        Err(MuxError::Broken(error)) => AttemptResult::Broken(error),
        // Boxed, so that the future of a multiplexed request stays small.
        Err(MuxError::UseSeparate) => Box::pin(send_pooled(node, request, limit, timer)).await,
    };
    if request.is_write() && sim::buggify("the answer to a write is lost", 8) {
        return AttemptResult::Broken("the connection has closed".to_owned());
    }
    if matches!(&tried, AttemptResult::Refused(refusal) if refusal.is_dead_end()) {
        node.set_balancer(true);
        tried = AttemptResult::Unreachable("it is a balancer that reaches no node".to_owned());
    }
    if let AttemptResult::Unreachable(error) | AttemptResult::Broken(error) = &tried {
        debug!(target: LOG_TARGET, node = %node.address(), method = %request.method, error, "a try failed");
    }
    tried
}

/// Sends a request on a separate connection.
async fn send_pooled(
    node: &Node,
    request: &ClientRequest,
    limit: Duration,
    timer: &AnswerTimer,
) -> AttemptResult {
    let message = upstream_request(request, limit);
    match node.send_pooled(request.target.clone(), message, timer).await {
        Ok(answer) => classify_response(answer.map(Body::new), request).await,
        Err(error) if error.is_connect() => AttemptResult::Unreachable(error_chain(&error)),
        Err(error) => AttemptResult::Broken(error_chain(&error)),
    }
}

fn report_to_simulation(failed: &AttemptResult, request: &ClientRequest, state: RetryState) {
    if !raft_env::is_simulated() {
        return;
    }
    match failed {
        AttemptResult::Answered(_) => sim::probe("a retry is refused, and that settles nothing"),
        AttemptResult::Misdirected(_) => sim::probe("a request reaches another cluster"),
        AttemptResult::Stalled => sim::probe("a request leaves a silent node"),
        AttemptResult::Overtaken => sim::probe("a request leaves an outlier"),
        AttemptResult::LeaderChanged(_) => sim::probe("a request follows a new leader"),
        _ => {}
    }
    // A request that names its cluster may come from another balancer, which has taken this address
    // for a node's. Only that balancer knows of the earlier copies.
    if request.is_write()
        && !request.names_cluster
        && !state.is_in_doubt()
        && let Some(id) = request.headers.get(REQUEST_ID)
    {
        sim::observe(&NothingApplied { request_id: id.clone() });
    }
}

/// Whether this is the refusal `idempotency_key_expired`, of a copy that has had no effect.
fn is_expired<B>(answer: &Response<B>) -> bool {
    !answer.status().is_success() && answer.headers().contains_key(IDEMPOTENCY_SINCE)
}

/// Whether a read takes the answer to another: a failure only if it has no time to try for itself.
fn is_as_good_as_own(shared: &Response<Bytes>, request: &ClientRequest) -> bool {
    matches!(shared.status(), StatusCode::OK | StatusCode::NOT_MODIFIED)
        || shared.status().is_server_error() && request.time_left() < RETRY_MIN
}

/// Sends a request over the multiplexed connection, which it shares with other requests.
async fn send_multiplexed(
    node: &Node,
    request: &ClientRequest,
    limit: Duration,
) -> Result<Response<Bytes>, MuxError> {
    // A request that cannot be repeated must not fail because of other requests.
    let alone = request.is_write() && !request.is_idempotent();
    let bytes_max = sim::knob("bytes of a multiplexed body", SHARED_BODY_BYTES_MAX, 16);
    // A multiplexed connection carries only complete answers.
    if alone || request.body.len() > bytes_max || request.wants_stream() {
        return Err(MuxError::UseSeparate);
    }
    let mux = node.get_or_connect_mux(request.mux_key()).ok_or(MuxError::UseSeparate)?;
    let ClientRequest { method, target, headers, .. } = request;
    let instead = timeout_header(request, limit).map(|value| (REQUEST_TIMEOUT, value));
    mux.request(&RequestHead { method, target, headers, instead }, &request.body).await
}

/// The request that is sent to a node.
fn upstream_request(request: &ClientRequest, limit: Duration) -> Request<Full<Bytes>> {
    let mut message = Request::new(Full::new(request.body.clone()));
    *message.method_mut() = request.method.clone();
    *message.headers_mut() = request.headers.clone();
    if let Some(value) = timeout_header(request, limit) {
        message.headers_mut().insert(REQUEST_TIMEOUT, value);
    }
    message
}

/// The time limit that is sent to the node.
fn timeout_header(request: &ClientRequest, limit: Duration) -> Option<HeaderValue> {
    request.announces_timeout.then(|| {
        // A little less than the balancer waits, so that the node's response to a timeout arrives.
        let margin = (limit / 10).min(Duration::from_millis(100));
        let (mut digits, milliseconds) =
            (itoa::Buffer::new(), (limit - margin).as_millis().max(1) as u64);
        HeaderValue::try_from([digits.format(milliseconds), "ms"].concat())
            .expect("digits and a unit")
    })
}
