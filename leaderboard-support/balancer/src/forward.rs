//! Forwarding of a request: tries nodes until one answers, or gives up.
//!
//! Which requests are sent again, when, and whether a retry takes from the
//! [`budget`](super::budget):
//!
//! | what happened                        | certain?             | then                         | counts  |
//! |--------------------------------------|----------------------|------------------------------|---------|
//! | no connection to the node            | it has not seen it   | next node                    | no      |
//! | 421: not a node of this cluster      | it has not acted     | next node                    | no      |
//! | connection broke, or no answer       | it may have acted    | next node, under the same key| yes     |
//! | no answer, and the leader changed    | it may have acted    | new leader, under that key   | no      |
//! | 503 or 504 with `retry: safe`        | it has not acted     | next node                    | yes (*) |
//! | 503 or 504, `retry: same_key_only`   | it may have acted    | next node, under the same key| yes     |
//! | the first copy's key has expired     | it has not acted     | same node, with a later index| no      |
//! | any other answer                     | that is the answer   | it is handed on              |         |
//!
//! (*) Not for a 503 with a temporary cause, such as an election. A write that an overloaded leader
//! has refused goes to no other node.
//!
//! `not_applied` is final. So once a node may have acted on a write, the client gets a success, a
//! refusal that is recorded under the key, or the outcome `unknown`.
//!
//! A copy that a node has not answered may take effect much later. So each write carries a log index
//! from before its first such copy, `Idempotency-Since`, and the cluster refuses it once it has
//! dropped keys from after that index.
//!
//! An operator's request has no idempotency key: once a node may have acted on it, it is not
//! retried.
//!
//! A request may be the reason why a node stalls. So it leaves only as many stalled nodes as may
//! fail in a cluster of this size, and then waits where it is. An upload leaves none.
//!
//! When all nodes of a round have refused, there is a pause: an election is likely under way.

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
    IDEMPOTENCY_KEY, IDEMPOTENCY_SINCE, RAFT_CLUSTER, REQUEST_TIMEOUT,
};
use leaderboard_app_http::mux::{MuxError, RequestHead};
use raft_env::sim;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

use super::budget::RetryBudgets;
use super::client::{NodeClient, error_chain};
use super::cluster::{ClusterClaim, FOREIGN, NO_CLUSTER};
use super::config::{BalancerConfig, WritesTo};
use super::failover::{Failover, SLOW};
use super::node::Node;
use super::nodes::Nodes;
use super::problem::{Outcome, wrong_cluster};
use super::reply::ReplyBody;
use super::request::ClientRequest;
use crate::attempt::{AttemptResult, classify_response, is_final_for_all_attempts};
use crate::coalesce::{Coalescer, Flight, Turn};
use crate::retry_state::RetryState;

/// Log filters depend on this name.
const LOG_TARGET: &str = "leaderboard_app::balancer::forward";

/// The balancer starts no retry with less time left than this.
const RETRY_MIN: Duration = Duration::from_millis(10);

/// A request with a longer body uses a separate connection, so that it does not hold up others.
const SHARED_BODY_BYTES_MAX: usize = 16 << 10;

/// A longer answer is streamed, and not shared.
const PAGE_BYTES_MAX: u64 = 1 << 20;

/// How often a write gets a later `Idempotency-Since`. Once is enough, unless the cluster drops keys
/// within a round trip.
const RENEWALS_MAX: u32 = 8;

const SILENT: &str = "the node fell silent";

/// Retries since the start, by cause.
#[derive(Debug, Default)]
pub(crate) struct RetryCounters {
    pub(crate) unreachable: AtomicU64,
    pub(crate) broken: AtomicU64,
    pub(crate) refused: AtomicU64,
}

/// Sends requests to the nodes until one answers.
#[derive(Debug)]
pub(crate) struct Forwarder {
    nodes: Arc<Nodes>,
    client: NodeClient,
    try_timeout: Duration,
    writes: WritesTo,
    retries: RetryCounters,
    budgets: RetryBudgets,
    failover: Failover,
    coalescer: Coalescer,
}

impl Forwarder {
    pub(crate) fn new(nodes: Arc<Nodes>, client: NodeClient, config: &BalancerConfig) -> Self {
        Self {
            nodes,
            client,
            // There must be time for a second attempt.
            try_timeout: config.try_timeout.min(config.request_timeout / 2),
            writes: config.writes,
            retries: RetryCounters::default(),
            budgets: RetryBudgets::new(config.retry_budget_percent, Instant::now()),
            failover: Failover::default(),
            coalescer: Coalescer::default(),
        }
    }

    /// Looks for a new leader whenever a request is slow. Runs for ever.
    pub(crate) async fn watch_leader(&self, probe_timeout: Duration) {
        self.failover.run_leader_polling(&self.nodes, &self.client, probe_timeout).await;
    }

    pub(crate) fn nodes(&self) -> &Nodes {
        &self.nodes
    }

    pub(crate) fn client(&self) -> &NodeClient {
        &self.client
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
        let turn = match request.coalescing_key().filter(|_| self.nodes.allow_coalescing()) {
            Some(key) => self.coalescer.wait_for_turn(key, request.deadline).await,
            None => Turn::Alone,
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
        let no_key_helps = request.is_write() && !request.is_idempotent();
        let mut attempts = RetryState { no_key_helps, ..RetryState::default() };
        let mut round = self.nodes.attempt_order_from(self.preferred_node(request));
        let (mut has_cluster, mut successor_id) = (false, None);
        loop {
            let Some(node) = round.next() else {
                if !attempts.try_next_round() {
                    return attempts.final_error();
                }
                sleep(attempts.backoff().min(request.time_left())).await;
                round = self.nodes.attempt_order_from(None);
                continue;
            };
            let left = request.time_left();
            if left < RETRY_MIN && attempts.count > 0 {
                attempts.deadline_passed = true;
                return attempts.final_error();
            }
            let budget = self.budgets.for_request(request.is_write());
            if std::mem::take(&mut attempts.next_counts)
                && (!budget.try_acquire_retry(Instant::now())
                    || sim::buggify("the budget for retries is spent", 3))
            {
                attempts.budget_is_spent = true;
                return attempts.final_error();
            }
            attempts.count += 1;
            // Only the cluster that may have applied a write knows its key.
            if !(attempts.may_be_applied && has_cluster) {
                let choice = self.nodes.served_cluster();
                attempts.is_unconfirmed = choice.as_ref().is_some_and(|it| !it.is_confirmed);
                has_cluster = choice.is_some() && !attempts.is_unconfirmed;
                request.pin_to_cluster(choice);
            }
            attempts.stays = request.is_upload()
                || !attempts.may_leave_if_stalled(&node, self.nodes.tolerated_failures());
            // A request that is not sent again gets all the remaining time.
            let has_all = no_key_helps || attempts.stays;
            let limit = if has_all { left } else { left.min(self.try_timeout) };
            let tried = self.attempt_with_since(&node, request, limit, &mut attempts).await;
            if matches!(&tried, AttemptResult::Answered(answer) if !answer.status().is_server_error())
            {
                // This node could answer in time, so the late ones have a problem.
                attempts.late.drain(..).for_each(|late| late.count_as_node_error(&node));
            }
            if tried.leaves_stalled() {
                attempts.record_stall(&node);
            }
            // Once for each leader, or the rounds would never end.
            if let AttemptResult::LeaderChanged(successor) = &tried
                && successor_id.replace(successor.leader.id()) != Some(successor.leader.id())
            {
                round = self.nodes.attempt_order_from(Some(Arc::clone(&successor.leader)));
            }
            // Any other node would forward the write into the same queue.
            let is_shed = matches!(&tried, AttemptResult::Refused(refused) if refused.is_overload())
                && request.is_write()
                && !request.is_upload()
                && node.id() == Some(self.nodes.last_leader());
            if let Some(answer) = self.record_attempt(tried, &mut attempts, request) {
                return answer;
            }
            let is_over = if attempts.may_be_applied { !request.is_idempotent() } else { is_shed };
            if is_over {
                return attempts.final_error();
            }
        }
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

    /// Evaluates how an attempt ended; returns the answer if there is one for the client.
    fn record_attempt(
        &self,
        tried: AttemptResult,
        attempts: &mut RetryState,
        request: &ClientRequest,
    ) -> Option<Response<ReplyBody>> {
        attempts.next_counts = tried.costs_retry_budget();
        let reason = match tried {
            // The node's word that this is the only copy does not hold for the client.
            AttemptResult::Answered(mut answer)
                if attempts.may_be_applied && is_expired(&answer) =>
            {
                sim::probe("the key of a retry has expired");
                answer.headers_mut().remove(IDEMPOTENCY_SINCE);
                return Some(answer);
            }
            // An earlier attempt may have been applied, and this answer leaves that open.
            AttemptResult::Answered(answer)
                if attempts.may_be_applied && !is_final_for_all_attempts(&answer) =>
            {
                sim::probe("a retry is refused, and that settles nothing");
                let status = answer.status();
                attempts.last_error =
                    Some(format!("one was refused with {status}, but an earlier one may count"));
                return Some(std::mem::take(attempts).final_error());
            }
            AttemptResult::Answered(answer) => return Some(answer),
            AttemptResult::Refused(refused) => {
                attempts.may_be_applied |=
                    request.is_write() && refused.outcome != Outcome::NotApplied;
                attempts.hope_this_round |= refused.is_transient();
                attempts.last_refusal = Some(refused);
                &self.retries.refused
            }
            AttemptResult::Misdirected(ClusterClaim::Id(id, _))
                if request.names_cluster
                    && !attempts.may_be_applied
                    && self.nodes.cluster_id().as_ref() == Some(&id) =>
            {
                return Some(wrong_cluster(id).map(ReplyBody::from));
            }
            AttemptResult::Misdirected(_) => {
                sim::probe("a request reaches another cluster");
                let error = "the node does not belong to the cluster that most nodes name";
                attempts.last_error.get_or_insert_with(|| error.to_owned());
                &self.retries.refused
            }
            AttemptResult::Unreachable(error) => {
                attempts.last_error = Some(error);
                &self.retries.unreachable
            }
            AttemptResult::Broken(error) => {
                attempts.record_no_response(request, error);
                &self.retries.broken
            }
            AttemptResult::Stalled => {
                sim::probe("a request leaves a silent node");
                attempts.record_no_response(request, SILENT.to_owned());
                &self.retries.broken
            }
            AttemptResult::LeaderChanged(_) => {
                sim::probe("a request follows a new leader");
                attempts.record_no_response(request, "the leader changed".to_owned());
                &self.retries.broken
            }
        };
        reason.fetch_add(1, Ordering::Relaxed);
        None
    }

    /// Runs an attempt. While no copy of a write can have counted, it gets the latest index.
    async fn attempt_with_since(
        &self,
        node: &Arc<Node>,
        request: &mut ClientRequest,
        mut limit: Duration,
        attempts: &mut RetryState,
    ) -> AttemptResult {
        let sets_since = request.needs_since && !attempts.may_be_applied;
        loop {
            if sets_since {
                request.headers.insert(IDEMPOTENCY_SINCE, self.nodes.index().into());
            }
            let tried = self.run_attempt(node, request, limit, attempts).await;
            let AttemptResult::Answered(answer) = &tried else { return tried };
            let named = request.headers.get(RAFT_CLUSTER);
            if named.is_some_and(|id| self.nodes.serves(id)) || is_expired(answer) {
                self.nodes.record_index(answer.headers());
            }
            limit = limit.min(request.time_left());
            if !(sets_since && is_expired(answer))
                || attempts.renewals == RENEWALS_MAX
                || limit < RETRY_MIN
            {
                return tried;
            }
            attempts.renewals += 1;
        }
    }

    async fn run_attempt(
        &self,
        node: &Arc<Node>,
        request: &ClientRequest,
        limit: Duration,
        attempts: &mut RetryState,
    ) -> AttemptResult {
        // It would refuse the request, but should not see the client's API key either.
        if self.nodes.is_in_other_cluster(node) {
            return AttemptResult::Unreachable(format!("{}: {FOREIGN}", node.address()));
        }
        let attempt = node.start_attempt();
        let waiting = node.track_pending();
        let led_by = self.nodes.last_leader();
        let tried = self.send_and_wait(node, request, limit, led_by, attempts.stays).await;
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
            AttemptResult::LeaderChanged(successor) => {
                self.nodes.record_leader_change(&successor.leader, led_by);
            }
            AttemptResult::Misdirected(claim) => {
                self.nodes.record_reported_cluster(node, claim.clone());
                if self.nodes.is_in_other_cluster(node) {
                    node.mark_down(FOREIGN);
                }
            }
            AttemptResult::Answered(_) | AttemptResult::Refused(_) => match tried
                .node_fault_status()
            {
                Some(StatusCode::GATEWAY_TIMEOUT) if had_its_time => {
                    attempts.late.push(attempt.to_timed_out());
                }
                Some(StatusCode::GATEWAY_TIMEOUT) | None => attempt.record_success(),
                Some(status) => {
                    attempt.record_server_error(&format!("answered again and again with {status}"));
                }
            },
        }
        match tried {
            AttemptResult::Answered(answer) => {
                self.nodes.record_node_id_and_leader(node, answer.headers());
                AttemptResult::Answered(answer.map(|body| body.with_attempt(attempt)))
            }
            tried => tried,
        }
    }

    /// Waits for the answer until `limit`, until the node stalls (unless the request `stays`), or
    /// until the request should go to the successor of the leader `led_by`.
    async fn send_and_wait(
        &self,
        node: &Arc<Node>,
        request: &ClientRequest,
        limit: Duration,
        led_by: u64,
        stays: bool,
    ) -> Result<AttemptResult, Elapsed> {
        // A process that hangs still accepts connections. Only its silence reveals it, and a
        // probe notices that sooner than this request would.
        let stall = node.wait_unresponsive();
        let mut sending = pin!(self.send(node, request, limit));
        if let Ok(tried) = timeout(limit.min(SLOW), &mut sending).await {
            return Ok(tried);
        }
        let may_move = request.is_idempotent() && !request.is_upload();
        let slow = async {
            let successor = self.failover.wait_for_new_leader(node, led_by, !stays);
            tokio::select! {
                biased;
                tried = sending => tried,
                successor = successor, if may_move => AttemptResult::LeaderChanged(successor),
                () = stall, if !stays => AttemptResult::Stalled,
            }
        };
        // Boxed, so that the future of a quick request stays small.
        Box::pin(timeout(limit.saturating_sub(SLOW), slow)).await
    }

    async fn send(&self, node: &Node, request: &ClientRequest, limit: Duration) -> AttemptResult {
        let tried = match send_multiplexed(node, request, limit).await {
            Ok(answer) => classify_response(answer.map(Body::Full), request).await,
            Err(MuxError::Broken(error)) => AttemptResult::Broken(error),
            // Boxed, so that the future of a multiplexed request stays small.
            Err(MuxError::UseSeparate) => Box::pin(self.send_pooled(node, request, limit)).await,
        };
        if request.is_write() && sim::buggify("the answer to a write is lost", 8) {
            return AttemptResult::Broken("the connection has closed".to_owned());
        }
        let tried = tried.require_node_header(request.is_write() && node.id().is_some());
        if let AttemptResult::Unreachable(error) | AttemptResult::Broken(error) = &tried {
            debug!(target: LOG_TARGET, node = %node.address(), method = %request.method, error, "a try failed");
        }
        tried
    }

    /// Sends a request on a separate connection.
    async fn send_pooled(
        &self,
        node: &Node,
        request: &ClientRequest,
        limit: Duration,
    ) -> AttemptResult {
        let message = upstream_request(request, limit);
        let sent = self.client.send(node.address(), request.target.clone(), message).await;
        match sent {
            Ok(answer) => classify_response(answer.map(Body::new), request).await,
            Err(error) if error.is_connect() => AttemptResult::Unreachable(error_chain(&error)),
            Err(error) => AttemptResult::Broken(error_chain(&error)),
        }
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
