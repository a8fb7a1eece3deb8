//! Forwarding of a client's request: the balancer tries nodes until one answers, or until the
//! [retry policy](crate::forward::retry), the deadline or the retry budget stops it.
//!
//! A request passes these functions in turn:
//!
//! 1. `forward` lets identical reads share one request to a node.
//! 2. `admit_and_forward` waits for a permit in the request's *lane*. A lane is a kind of request
//!    with a limit of its own, such as writes or stale reads.
//! 3. `forward_with_retries` tries the nodes in *rounds*: a round goes through all nodes.
//! 4. `attempt` sends one *copy* of the request to one node.
//!
//! A write is *in doubt* once a node may have acted on one of its copies. Two headers keep it from
//! counting twice. The cluster recognizes a copy by its `Idempotency-Key`. `Idempotency-Since` is a
//! log index from before the first unanswered copy: the cluster refuses the write as *expired* if
//! it has dropped keys from after that index.
//!
//! A node of another cluster may answer at a node's address. So each request names the cluster that
//! the balancer *serves*, and other nodes refuse it with status 421. That cluster is *confirmed*
//! once at least half of the addresses have belonged to it. Until then it may be the wrong one.

mod attempt;
pub(crate) mod budget;
mod coalesce;
mod connect;
mod failover;
mod failures;
pub(crate) mod lane_limits;
mod poison;
pub(crate) mod reply;
mod retry;
mod send;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Method, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use leaderboard_app_http::budget::{AnswerBudget, BodyBudget};
use leaderboard_app_http::headers::{IDEMPOTENCY_KEY, IDEMPOTENCY_SINCE, RAFT_CLUSTER, REQUEST_ID};
use leaderboard_app_http::weight::AnswerSizes;
use raft_env::sim;
use tokio::time::{Instant, sleep, timeout};

use self::attempt::{AttemptResult, is_final_for_all_attempts};
use self::budget::RetryBudgets;
use self::coalesce::{Coalescer, Flight, ReadStep};
use self::failover::{Failover, NO_LEADER};
use self::failures::{AttemptLimit, Failures};
use self::lane_limits::LaneLimits;
use self::reply::ReplyBody;
use self::retry::{AttemptEnd, Cause, RetryState, RetryStep};
use crate::config::{BalancerConfig, TRY_TIMEOUT, WritesTo};
use crate::lane::Lane;
use crate::nodes::Nodes;
use crate::nodes::cluster::{ClusterClaim, NO_CLUSTER};
use crate::nodes::node::Node;
use crate::nodes::outliers::OutlierDetection;
use crate::nodes::probe::Prober;
use crate::problem::{Code, Problem, wrong_cluster};
use crate::request::ClientRequest;

/// The balancer starts no retry with less time left than this.
const RETRY_MIN: Duration = Duration::from_millis(10);

/// The longest answer that identical reads share. A longer answer is streamed to one client.
const PAGE_BYTES_MAX: u64 = 1 << 20;

/// Each connection that the balancer allows adds this much to the memory budget for long answers
/// that wait to be sent.
const ANSWER_BYTES_PER_CLIENT: usize = 16 << 10;

/// For a simulation: the balancer believes that no copy of a write can have counted so far.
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
            // An answer is not counted, and neither is a lack or a change of connections.
            AttemptResult::Answered(_)
            | AttemptResult::NoPermit
            | AttemptResult::Diverted { .. } => return,
            // No node has seen the request.
            AttemptResult::Unreachable(_) | AttemptResult::Withdrawn(_) => &self.unreachable,
            // The node has refused the request, or belongs to another cluster.
            AttemptResult::Refused(_) | AttemptResult::Misdirected(_) => &self.refused,
            // The request was sent. Then the connection broke, or the balancer stopped waiting.
            AttemptResult::Broken(_)
            | AttemptResult::Abandoned(_)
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
    /// How long one attempt normally waits for its answer.
    try_timeout: Duration,
    /// The operator has set `--try-timeout`. Otherwise some attempts get more than `try_timeout`.
    is_try_timeout_exact: bool,
    writes: WritesTo,
    lane_limits: LaneLimits,
    /// The memory for the bodies of requests.
    bodies: Arc<BodyBudget>,
    /// The memory for long answers that wait to be sent.
    answers: AnswerBudget,
    /// The sizes of earlier answers, which predict the cost of similar reads.
    sizes: AnswerSizes,
    retries: RetryCounters,
    budgets: RetryBudgets,
    failover: Failover,
    outliers: OutlierDetection,
    coalescer: Coalescer,
}

impl Forwarder {
    pub(crate) fn new(nodes: Arc<Nodes>, prober: Prober, config: &BalancerConfig) -> Self {
        let bodies = BodyBudget::new(config.bodies_bytes_max);
        let answers = AnswerBudget::default();
        answers.resize((config.connections_max as usize).saturating_mul(ANSWER_BYTES_PER_CLIENT));
        Self {
            nodes,
            prober,
            // There must be time for a second attempt.
            try_timeout: config.try_timeout.unwrap_or(TRY_TIMEOUT).min(config.request_timeout / 2),
            is_try_timeout_exact: config.try_timeout.is_some(),
            writes: config.writes,
            lane_limits: LaneLimits::new(config.connections_max as usize, Arc::clone(&bodies)),
            bodies,
            answers,
            sizes: AnswerSizes::default(),
            retries: RetryCounters::default(),
            budgets: RetryBudgets::new(config.retry_budget_percent, Instant::now()),
            failover: Failover::default(),
            outliers: OutlierDetection::default(),
            coalescer: Coalescer::default(),
        }
    }

    /// Looks for the causes of slow requests: a new leader, or an *outlier*, which is a node that
    /// is much slower than the others. Runs for ever.
    pub(crate) async fn watch_nodes(&self, config: &BalancerConfig) {
        tokio::join!(
            self.failover.run_leader_polling(&self.nodes, &self.prober),
            self.outliers.run(&self.nodes, &self.prober, config),
        );
    }

    pub(crate) fn nodes(&self) -> &Nodes {
        &self.nodes
    }

    pub(crate) fn lane_limits(&self) -> &LaneLimits {
        &self.lane_limits
    }

    pub(crate) fn bodies(&self) -> &Arc<BodyBudget> {
        &self.bodies
    }

    pub(crate) fn answers(&self) -> &AnswerBudget {
        &self.answers
    }

    pub(crate) fn retry_counters(&self) -> &RetryCounters {
        &self.retries
    }

    pub(crate) fn budgets(&self) -> &RetryBudgets {
        &self.budgets
    }

    /// Returns a node's answer, or a problem if there is none.
    pub(crate) async fn forward(&self, request: &mut ClientRequest) -> Response<ReplyBody> {
        self.budgets.for_request(request.is_write()).record_request(request.arrived);
        let _request = self.lane_limits.track_request();

        // Identical reads form a batch. One of them sends the request, the *flight*, for all.
        let step = match request.coalescing_key(|| self.nodes.allow_coalescing()) {
            Some(key) => self.coalescer.next_step(key, request.deadline).await,
            None => ReadStep::Alone,
        };
        let mut response = match step {
            ReadStep::Shared(response) if accepts_shared_answer(&response, request) => {
                sim::probe("a read shares the answer to another");
                response.map(ReplyBody::from)
            }
            ReadStep::Send(flight) if flight.is_shared() => {
                // Boxed, so that the future of other requests stays small.
                Box::pin(self.forward_and_share(request, flight)).await
            }
            // The request shares nothing, but it may still have a flight. Dropping a flight tells
            // the next batch to go, so the binding keeps the flight until the answer has arrived.
            _flight => self.admit_and_forward(request).await,
        };

        // A write that came without an idempotency key was given one by the balancer. Return that
        // key, so that the client can repeat the write after an unknown outcome.
        if let Some(generated_key) = &request.given_key {
            response.headers_mut().insert(IDEMPOTENCY_KEY, generated_key.clone());
        }

        // An answer of an unconfirmed cluster may come from the wrong log. `NO_CLUSTER` tells the
        // client so, and the session's cookies do not get that log's index. A 421 is not marked,
        // because its `Raft-Cluster` must name the node's cluster.
        if request.targets_unconfirmed_cluster()
            && response.status() != StatusCode::MISDIRECTED_REQUEST
        {
            response.headers_mut().insert(RAFT_CLUSTER, NO_CLUSTER);
        } else if let Some(session) = &request.session {
            session.set_cookies(request.is_write(), response.headers_mut());
        }
        response
    }

    /// Forwards a read, and shares the answer with the other reads of its batch. If `flight` is
    /// dropped without an answer, each of those reads sends a request of its own.
    async fn forward_and_share(
        &self,
        request: &mut ClientRequest,
        flight: Flight<'_>,
    ) -> Response<ReplyBody> {
        let response = self.admit_and_forward(request).await;
        let is_small = response.body().size_hint().upper().is_some_and(|len| len <= PAGE_BYTES_MAX);
        if !is_small || request.targets_unconfirmed_cluster() {
            return response;
        }

        let (head, body) = response.into_parts();
        let limit = request.time_left().min(self.try_timeout);
        let whole_body = match timeout(limit, body.collect()).await {
            Ok(collected) => collected.ok(),
            Err(_elapsed) => None,
        };
        let Some(body) = whole_body else {
            // The body broke off or came too late. Release the other reads, and read again.
            drop(flight);
            return self.admit_and_forward(request).await;
        };
        let response = Response::from_parts(head, body.to_bytes());
        flight.share(&response);
        response.map(ReplyBody::from)
    }

    /// Waits for permits in the request's lane, and holds them during all attempts.
    async fn admit_and_forward(&self, request: &mut ClientRequest) -> Response<ReplyBody> {
        let lane = request.lane(self.nodes.index());
        // The weight is the estimated cost. A light request weighs 1, and a heavy request more.
        let weight = request.cost.expected_weight(&self.sizes);
        let permit = self.lane_limits.enter(lane, weight, request.arrived, request.deadline);
        let Some(_permit) = permit.await else {
            return self.lane_limits.drop_request(lane).response().map(ReplyBody::from);
        };

        // A heavy write may get a long answer, which needs memory. Once a write has run, its answer
        // is never refused. So the memory is checked before the first attempt.
        let is_heavy_write = request.is_write() && weight > 1;
        if is_heavy_write && !self.answers.admits_heavy_write() {
            let refusal = Problem::new(Code::Overloaded, AnswerBudget::FULL);
            return refusal.response().map(ReplyBody::from);
        }
        self.forward_with_retries(request, lane).await
    }

    /// Makes attempts, and takes the step that the retry policy chooses after each.
    async fn forward_with_retries(
        &self,
        request: &mut ClientRequest,
        lane: Lane,
    ) -> Response<ReplyBody> {
        let mut state = RetryState::new(request.retry_kind());
        let mut failures = Failures::default();
        let mut last_step = None;

        let mut round = self.nodes.attempt_order_from(self.preferred_node(request));
        // If `next_node` is set, it is tried before the rest of `round`.
        let mut next_node = round.next();
        // If the first choice is crowded, the round begins at a *relief* node that is not.
        if let Some(first_choice) = &next_node
            && let Some(relief) = self.nodes.relief_for(first_choice, lane)
        {
            request.has_relief = true;
            next_node = None;
            round = self.nodes.attempt_order_from(Some(relief));
        }

        let limit = loop {
            let Some(node) = next_node.take().or_else(|| round.next()) else {
                // All nodes of this round have failed.
                let Some((new_state, pause)) = state.next_round() else {
                    break AttemptLimit::Policy;
                };
                sleep(pause.min(request.time_left())).await;
                state = new_state;
                // The new round prefers no node.
                round = self.nodes.attempt_order_from(None);
                continue;
            };

            if may_form_circle(request, &node) {
                continue;
            }
            if let Some(step) = last_step
                && let Err(limit) = self.admit_retry(request, step)
            {
                break limit;
            }

            let result = self.attempt(&node, request, lane, state, &mut failures).await;
            let (new_state, step) =
                state.next_step(self.classify_for_policy(&result, &node, request));
            state = new_state;
            last_step = Some(step);

            match (step, result) {
                (RetryStep::HandOn, AttemptResult::Answered(answer)) => return answer,
                (RetryStep::HandOnWithoutRenewal, AttemptResult::Answered(mut answer)) => {
                    sim::probe("the key of a retry has expired");
                    // The write has expired while in doubt. The refusal offers a later index, but
                    // with that index the write could count twice.
                    answer.headers_mut().remove(IDEMPOTENCY_SINCE);
                    return answer;
                }
                (RetryStep::RefuseCluster, AttemptResult::Misdirected(ClusterClaim::Id(id))) => {
                    return wrong_cluster(id).map(ReplyBody::from);
                }
                // The write has expired, and is not in doubt. It goes to the same node again with a
                // later index. If no time is left for that, the client gets the refusal.
                (RetryStep::Renew, AttemptResult::Answered(answer))
                    if request.time_left() < RETRY_MIN =>
                {
                    return answer;
                }
                (RetryStep::Renew, _) => round = self.nodes.attempt_order_from(Some(node)),
                // All other steps follow a failed attempt.
                (_, result) => {
                    if step == RetryStep::FollowLeader
                        && let AttemptResult::LeaderChanged(new) = &result
                    {
                        round = self.nodes.attempt_order_from(Some(Arc::clone(&new.leader)));
                    }
                    self.record_failure(&node, result, request, state, &mut failures);
                    if step == RetryStep::Resend {
                        // The same node gets the request again, on a separate connection.
                        next_node = Some(node);
                    }
                }
            }
            if step == RetryStep::GiveUp {
                break AttemptLimit::Policy;
            }
        };
        self.give_up(request, lane, state, failures, limit)
    }

    /// Records a failed attempt for a simulation, in the counters, and in the request's `failures`.
    fn record_failure(
        &self,
        node: &Arc<Node>,
        result: AttemptResult,
        request: &ClientRequest,
        state: RetryState,
        failures: &mut Failures,
    ) {
        report_to_simulation(&result, request, state);
        self.retries.record(&result);
        failures.record(node, result);
    }

    /// The answer to a request for which `limit` allows no further attempt.
    fn give_up(
        &self,
        request: &ClientRequest,
        lane: Lane,
        state: RetryState,
        mut failures: Failures,
        limit: AttemptLimit,
    ) -> Response<ReplyBody> {
        // The request has only waited for busy connections, so the balancer itself is overloaded.
        if failures.lacked_only_a_permit() && !state.is_in_doubt() {
            return self.lane_limits.drop_request(lane).response().map(ReplyBody::from);
        }
        failures.is_cluster_replaced = self.nodes.is_cluster_replaced();
        failures.into_response(request, state, limit)
    }

    /// Checks that there is time for the retry that `step` asks for. A *charged* retry must also be
    /// granted by the retry budget, which limits the load that retries add.
    fn admit_retry(&self, request: &ClientRequest, step: RetryStep) -> Result<(), AttemptLimit> {
        if request.time_left() < RETRY_MIN {
            return Err(AttemptLimit::Deadline);
        }
        if step == (RetryStep::NextNode { is_charged: true }) {
            let budget = self.budgets.for_request(request.is_write());
            let is_granted = budget.try_acquire_retry(Instant::now());
            let one_in = 3;
            if !is_granted || sim::buggify("the budget for retries is spent", one_in) {
                return Err(AttemptLimit::Budget);
            }
        }
        Ok(())
    }

    /// The node to try first, or `None` for the next one in the rotation. Writes and reads at the
    /// level `leader` prefer the leader, which saves a follower the forwarding. Other reads prefer
    /// a near node.
    fn preferred_node(&self, request: &ClientRequest) -> Option<Arc<Node>> {
        let prefers_leader = match self.writes {
            WritesTo::Leader => request.prefers_leader(),
            WritesTo::RoundRobin => request.prefers_leader() && !request.is_write(),
        };
        if prefers_leader {
            self.nodes.leader()
        } else if request.is_write() {
            None
        } else {
            self.nodes.near_node()
        }
    }

    /// Translates the result of an attempt into the input of the retry policy.
    fn classify_for_policy(
        &self,
        result: &AttemptResult,
        node: &Node,
        request: &ClientRequest,
    ) -> AttemptEnd {
        match result {
            AttemptResult::Answered(answer) if is_expired(answer) => AttemptEnd::KeyExpired,
            AttemptResult::Answered(answer) => {
                AttemptEnd::Answered { is_final: is_final_for_all_attempts(answer) }
            }
            AttemptResult::Refused(refused) => {
                // An overloaded leader *sheds* writes. Another node would only forward the write to
                // that same leader.
                let is_shed = refused.is_overload()
                    && request.is_write()
                    && !request.is_upload()
                    && node.id() == Some(self.nodes.last_leader());
                let cause = if is_shed { Cause::Shed } else { refused.cause() };
                AttemptEnd::Refused(refused.outcome, cause)
            }
            // A 421 has the `id` of the node's cluster. Here that is the served cluster, and the
            // client itself has named another one.
            AttemptResult::Misdirected(ClusterClaim::Id(id))
                if request.names_cluster && self.nodes.cluster_id().as_ref() == Some(id) =>
            {
                AttemptEnd::WrongCluster
            }
            // The node's cluster is the confirmed one, so the balancer has named an outdated one.
            AttemptResult::Misdirected(ClusterClaim::Id(id))
                if self.nodes.served_cluster().is_some_and(|it| it.is_confirmed && it.id == id) =>
            {
                AttemptEnd::OutdatedCluster
            }
            // The node is in a foreign cluster, is unreachable, or has only busy connections.
            AttemptResult::Misdirected(_)
            | AttemptResult::Unreachable(_)
            | AttemptResult::NoPermit => AttemptEnd::NotDelivered,
            // The balancer has stopped waiting for a connection.
            AttemptResult::Withdrawn(_) => AttemptEnd::Withdrawn,
            // The request needs a separate connection, in place of the multiplexed one.
            AttemptResult::Diverted { was_sent } => AttemptEnd::Diverted { was_sent: *was_sent },
            // The request was sent. The connection broke or the wait timed out (`Broken`,
            // `Abandoned`), the node fell silent (`Stalled`) or is an outlier (`Overtaken`), or a
            // request that had to stay with its node may leave again (`Unpinned`).
            AttemptResult::Broken(_)
            | AttemptResult::Abandoned(_)
            | AttemptResult::Stalled
            | AttemptResult::Overtaken
            | AttemptResult::Unpinned => AttemptEnd::NoAnswer,
            AttemptResult::LeaderChanged(new) => {
                AttemptEnd::NewLeader(new.leader.id().unwrap_or(NO_LEADER))
            }
        }
    }

    /// Sets the request's cluster and `Idempotency-Since` for this attempt, sends the request, and
    /// learns from the answer.
    async fn attempt(
        &self,
        node: &Arc<Node>,
        request: &mut ClientRequest,
        lane: Lane,
        state: RetryState,
        failures: &mut Failures,
    ) -> AttemptResult {
        // Only the cluster that may have applied a write knows its idempotency key. So a write in
        // doubt keeps naming the confirmed cluster of its earlier attempt.
        let keeps_cluster = state.is_in_doubt() && failures.is_cluster_confirmed == Some(true);
        if !keeps_cluster {
            let cluster = self.nodes.served_cluster();
            failures.is_cluster_confirmed = cluster.as_ref().map(|it| it.is_confirmed);
            request.pin_to_cluster(cluster);
        }
        if state.takes_latest_index() {
            request.headers.insert(IDEMPOTENCY_SINCE, self.nodes.index().into());
        }

        let result = self.send_and_judge_node(node, request, lane, failures).await;
        if let AttemptResult::Answered(answer) = &result {
            // The balancer keeps the answer's log index for later `Idempotency-Since` headers, if
            // the index is from the served cluster's log. It also keeps the index from the refusal
            // of an expired write, because the write's next copy needs that index.
            let named_cluster = request.headers.get(RAFT_CLUSTER);
            let is_from_served_cluster = named_cluster.is_some_and(|id| self.nodes.serves(id));
            if is_from_served_cluster || is_expired(answer) {
                self.nodes.record_index(answer.headers());
            }
            if answer.status() == StatusCode::OK && request.method != Method::HEAD {
                request.cost.record_answer(&self.sizes, answer.body().length());
            }
            if !answer.status().is_server_error() {
                // This node could answer the request in time. So the nodes at which earlier
                // attempts timed out were at fault, and not the request.
                for timed_out in failures.timed_out.drain(..) {
                    timed_out.count_as_node_error(node);
                }
            }
        }
        result
    }
}

/// Whether the request comes from a balancer, and the supposed node is an unhealthy balancer.
/// Balancers can form a circle, so that node may itself be waiting for this balancer.
fn may_form_circle(request: &ClientRequest, node: &Node) -> bool {
    request.is_relayed && node.is_balancer() && !node.is_healthy()
}

/// Tells a simulation which rare cases it has reached, and what the balancer believes of a write.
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
    // A request that names its cluster may come from another balancer, which has this balancer
    // among its nodes. Only that other balancer knows whether it has sent earlier copies.
    if request.is_write()
        && !request.names_cluster
        && !state.is_in_doubt()
        && let Some(id) = request.headers.get(REQUEST_ID)
    {
        sim::observe(&NothingApplied { request_id: id.clone() });
    }
}

/// Whether this is the refusal `idempotency_key_expired`, which offers a later `Idempotency-Since`.
/// The refused copy has had no effect.
fn is_expired<B>(answer: &Response<B>) -> bool {
    !answer.status().is_success() && answer.headers().contains_key(IDEMPOTENCY_SINCE)
}

/// Whether a read accepts the answer that another read of its batch has got. It accepts a server
/// error only if it has no time left for an attempt of its own.
fn accepts_shared_answer(shared: &Response<Bytes>, request: &ClientRequest) -> bool {
    match shared.status() {
        StatusCode::OK | StatusCode::NOT_MODIFIED => true,
        status => status.is_server_error() && request.time_left() < RETRY_MIN,
    }
}
