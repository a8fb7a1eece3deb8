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
            AttemptResult::Answered(_)
            | AttemptResult::NoPermit
            | AttemptResult::Diverted { .. } => return,
            AttemptResult::Unreachable(_) | AttemptResult::Withdrawn(_) => &self.unreachable,
            AttemptResult::Refused(_) | AttemptResult::Misdirected(_) => &self.refused,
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
            ReadStep::Shared(response) if is_as_good_as_own(&response, request) => {
                sim::probe("a read shares the answer to another");
                response.map(ReplyBody::from)
            }
            ReadStep::Send(flight) if flight.is_shared() => {
                // Boxed, so that the future of other requests stays small.
                Box::pin(self.forward_and_share(request, flight)).await
            }
            // The request goes for itself. The binding keeps a flight, if there is one, until the
            // answer arrives: dropping the flight tells the next batch to go.
            _flight => self.admit_and_forward(request).await,
        };

        // The client has sent no idempotency key, so the balancer has made one.
        if let Some(key) = &request.given_key {
            // After an unknown outcome, the client can repeat the request with this key.
            response.headers_mut().insert(IDEMPOTENCY_KEY, key.clone());
        }

        // An answer of an unconfirmed cluster may come from the wrong log. Tell the client so, and
        // keep that log's index out of its session. A 421 keeps its header, which names the node's
        // cluster.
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
        let Ok(Ok(body)) = timeout(limit, body.collect()).await.map(|it| it.map_err(drop)) else {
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
        // If `next_node` is set, it goes before the rest of the round.
        let mut next_node = round.next();
        // If too many requests wait at the first choice, the round begins at another node, which
        // relieves it.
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
                let Some((next, pause)) = state.next_round() else { break AttemptLimit::Policy };
                sleep(pause.min(request.time_left())).await;
                state = next;
                round = self.nodes.attempt_order_from(None);
                continue;
            };

            // This request comes from a balancer, and the node is a balancer too. Balancers can
            // form a circle, so an unhealthy one may itself be waiting for this balancer.
            if request.is_relayed && node.is_balancer() && !node.is_healthy() {
                continue;
            }
            if let Some(step) = last_step
                && let Err(limit) = self.admit_retry(request, step)
            {
                break limit;
            }

            let result = self.attempt(&node, request, lane, state, &mut failures).await;
            let (next, step) = state.next_step(self.event_of(&result, &node, request));
            state = next;
            last_step = Some(step);

            match (step, result) {
                (RetryStep::HandOn, AttemptResult::Answered(answer)) => return answer,
                (RetryStep::HandOnWithoutRenewal, AttemptResult::Answered(mut answer)) => {
                    sim::probe("the key of a retry has expired");
                    // The refusal offers a later index, with which the write could count twice.
                    answer.headers_mut().remove(IDEMPOTENCY_SINCE);
                    return answer;
                }
                (RetryStep::RefuseCluster, AttemptResult::Misdirected(ClusterClaim::Id(id))) => {
                    return wrong_cluster(id).map(ReplyBody::from);
                }
                // The write has expired, and no time is left to send it with a later index.
                (RetryStep::SameNode, AttemptResult::Answered(answer))
                    if request.time_left() < RETRY_MIN =>
                {
                    return answer;
                }
                (RetryStep::SameNode, _) => round = self.nodes.attempt_order_from(Some(node)),
                // All other steps follow a failed attempt.
                (_, result) => {
                    if step == RetryStep::FollowLeader
                        && let AttemptResult::LeaderChanged(new) = &result
                    {
                        round = self.nodes.attempt_order_from(Some(Arc::clone(&new.leader)));
                    }
                    report_to_simulation(&result, request, state);
                    self.retries.record(&result);
                    failures.record(&node, result);
                    if step == RetryStep::Resend {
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

    /// Checks that there is time for the retry that `step` asks for. If the retry is charged, this
    /// also takes it from the retry budget.
    fn admit_retry(&self, request: &ClientRequest, step: RetryStep) -> Result<(), AttemptLimit> {
        if request.time_left() < RETRY_MIN {
            return Err(AttemptLimit::Deadline);
        }
        if step == (RetryStep::NextNode { is_charged: true }) {
            let budget = self.budgets.for_request(request.is_write());
            let is_granted = budget.try_acquire_retry(Instant::now());
            if !is_granted || sim::buggify("the budget for retries is spent", 3) {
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
    fn event_of(&self, result: &AttemptResult, node: &Node, request: &ClientRequest) -> AttemptEnd {
        match result {
            AttemptResult::Answered(answer) if is_expired(answer) => AttemptEnd::KeyExpired,
            AttemptResult::Answered(answer) => {
                AttemptEnd::Answered { is_final: is_final_for_all_attempts(answer) }
            }
            AttemptResult::Refused(refused) => {
                // If the leader sheds a write, it is useless to send the write through a follower.
                let is_shed = refused.is_overload()
                    && request.is_write()
                    && !request.is_upload()
                    && node.id() == Some(self.nodes.last_leader());
                let cause = if is_shed { Cause::Shed } else { refused.cause() };
                AttemptEnd::Refused(refused.outcome, cause)
            }
            // The node belongs to the served cluster, and the client has named another one.
            AttemptResult::Misdirected(ClusterClaim::Id(id))
                if request.names_cluster && self.nodes.cluster_id().as_ref() == Some(id) =>
            {
                AttemptEnd::WrongCluster
            }
            // The node belongs to the confirmed cluster, which the request did not name.
            AttemptResult::Misdirected(ClusterClaim::Id(id))
                if self.nodes.served_cluster().is_some_and(|it| it.is_confirmed && it.id == id) =>
            {
                AttemptEnd::OutdatedCluster
            }
            AttemptResult::Misdirected(_)
            | AttemptResult::Unreachable(_)
            | AttemptResult::NoPermit => AttemptEnd::NotDelivered,
            AttemptResult::Withdrawn(_) => AttemptEnd::Withdrawn,
            AttemptResult::Diverted { was_sent } => AttemptEnd::Diverted { was_sent: *was_sent },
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
            // Keep the answer's log index for the `Idempotency-Since` of later attempts. An index
            // has a meaning only in the served cluster's log. The refusal of an expired write
            // brings the index for its next copy.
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
                for late in failures.late.drain(..) {
                    late.count_as_node_error(node);
                }
            }
        }
        result
    }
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
fn is_as_good_as_own(shared: &Response<Bytes>, request: &ClientRequest) -> bool {
    match shared.status() {
        StatusCode::OK | StatusCode::NOT_MODIFIED => true,
        status => status.is_server_error() && request.time_left() < RETRY_MIN,
    }
}
