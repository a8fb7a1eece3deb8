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
//! | any other answer                     | that is the answer   | it is handed on              |         |
//!
//! (*) Not for a 503 with a temporary cause, such as an election.
//!
//! `not_applied` is final. So once a node may have acted on a write, the client gets a success, a
//! refusal that is recorded under the key, or the outcome `unknown`.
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
use http::header::AUTHORIZATION;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::Full;
use leaderboard_app_http::headers::{IDEMPOTENCY_KEY, RAFT_CLUSTER, REQUEST_TIMEOUT};
use leaderboard_app_http::mux::{AskError, RequestHead};
use tokio::time::error::Elapsed;
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

use super::budget::RetryBudgets;
use super::client::{NodeClient, describe};
use super::cluster::{Claim, FOREIGN, NO_CLUSTER};
use super::config::{BalancerConfig, WritesTo};
use super::failover::{Failover, SLOW};
use super::node::Node;
use super::nodes::Nodes;
use super::problem::{Outcome, wrong_cluster};
use super::reply::ReplyBody;
use super::request::ClientRequest;
use super::tried::{Tried, speaks_for_all_tries, understand};
use super::tries::Tries;

/// Log filters depend on this name.
const LOG_TARGET: &str = "leaderboard_app::balancer::forward";

/// The balancer starts no retry with less time left than this.
const RETRY_MIN: Duration = Duration::from_millis(10);

/// A request with a longer body uses a separate connection, so that it does not hold up others.
const SHARED_BODY_BYTES_MAX: usize = 16 << 10;

const SILENT: &str = "the node fell silent";

/// Retries since the start, by cause.
#[derive(Debug, Default)]
pub(crate) struct Retries {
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
    retries: Retries,
    budgets: RetryBudgets,
    failover: Failover,
}

impl Forwarder {
    pub(crate) fn new(nodes: Arc<Nodes>, client: NodeClient, config: &BalancerConfig) -> Self {
        Self {
            nodes,
            client,
            // There must be time for a second try.
            try_timeout: config.try_timeout.min(config.request_timeout / 2),
            writes: config.writes,
            retries: Retries::default(),
            budgets: RetryBudgets::new(config.retry_budget_percent, Instant::now()),
            failover: Failover::default(),
        }
    }

    /// Looks for a new leader whenever a request is slow. Runs for ever.
    pub(crate) async fn watch_leader(&self, probe_timeout: Duration) {
        self.failover.poll(&self.nodes, &self.client, probe_timeout).await;
    }

    pub(crate) fn nodes(&self) -> &Nodes {
        &self.nodes
    }

    pub(crate) fn client(&self) -> &NodeClient {
        &self.client
    }

    pub(crate) fn retries(&self) -> &Retries {
        &self.retries
    }

    pub(crate) fn budgets(&self) -> &RetryBudgets {
        &self.budgets
    }

    /// Returns a node's answer, or a problem if there is none.
    pub(crate) async fn forward(&self, request: &mut ClientRequest) -> Response<ReplyBody> {
        self.budgets.of(request.is_write()).count_request(Instant::now());
        let mut response = self.try_until_answered(request).await;
        if let Some(key) = &request.given_key {
            // After an unknown outcome, the client can repeat the request with this key.
            response.headers_mut().insert(IDEMPOTENCY_KEY, key.clone());
        }
        if request.is_unconfirmed() && response.status() != StatusCode::MISDIRECTED_REQUEST {
            response.headers_mut().insert(RAFT_CLUSTER, NO_CLUSTER);
        } else if let Some(session) = &request.session {
            session.remember(request.is_write(), response.headers_mut());
        }
        response
    }

    async fn try_until_answered(&self, request: &mut ClientRequest) -> Response<ReplyBody> {
        let no_key_helps = request.is_write() && !request.may_be_sent_twice();
        let mut tries = Tries { no_key_helps, ..Tries::default() };
        let mut round = self.nodes.round_from(self.preferred(request));
        let (mut has_cluster, mut successor_id) = (false, None);
        loop {
            let Some(node) = round.next() else {
                if !tries.another_round_may_help() {
                    return tries.last_word();
                }
                sleep(tries.pause().min(request.time_left())).await;
                round = self.nodes.round_from(None);
                continue;
            };
            let left = request.time_left();
            if left < RETRY_MIN && tries.count > 0 {
                tries.deadline_passed = true;
                return tries.last_word();
            }
            let budget = self.budgets.of(request.is_write());
            if std::mem::take(&mut tries.next_counts) && !budget.take_retry(Instant::now()) {
                tries.budget_is_spent = true;
                return tries.last_word();
            }
            tries.count += 1;
            // Only the cluster that may have applied a write knows its key.
            if !(tries.may_be_applied && has_cluster) {
                let choice = self.nodes.choice();
                tries.is_unconfirmed = choice.as_ref().is_some_and(|it| !it.is_confirmed);
                has_cluster = choice.is_some() && !tries.is_unconfirmed;
                request.aim_at(choice);
            }
            tries.stays = request.brings_file()
                || tries.stalled > 0 && tries.stalled >= self.nodes.minority() && !node.is_down();
            // A request that is not sent again gets all the remaining time.
            let has_all = no_key_helps || tries.stays;
            let limit = if has_all { left } else { left.min(self.try_timeout) };
            let tried = self.try_node(&node, request, limit, &mut tries).await;
            if matches!(&tried, Tried::Answered(answer) if !answer.status().is_server_error()) {
                // This node could answer in time, so the late ones have a problem.
                tries.late.drain(..).for_each(|late| late.was_slower_than(&node));
            }
            // Once for each leader, or the rounds would never end.
            if let Tried::Overtaken(successor) = &tried
                && successor_id.replace(successor.leader.id()) != Some(successor.leader.id())
            {
                round = self.nodes.round_from(Some(Arc::clone(&successor.leader)));
            }
            if let Some(answer) = self.learn(tried, &mut tries, request) {
                return answer;
            }
            if tries.may_be_applied && !request.may_be_sent_twice() {
                return tries.last_word();
            }
        }
    }

    /// The leader, if the request should go there first, which saves forwarding.
    fn preferred(&self, request: &ClientRequest) -> Option<Arc<Node>> {
        let from_leader = match self.writes {
            WritesTo::Leader => request.is_for_leader(),
            WritesTo::RoundRobin => request.is_for_leader() && !request.is_write(),
        };
        if from_leader { self.nodes.leader() } else { None }
    }

    /// Evaluates how a try ended; returns the answer if there is one for the client.
    fn learn(
        &self,
        tried: Tried,
        tries: &mut Tries,
        request: &ClientRequest,
    ) -> Option<Response<ReplyBody>> {
        tries.next_counts = tried.may_have_cost_work();
        let reason = match tried {
            // An earlier try may have been applied, and this answer leaves that open.
            Tried::Answered(answer) if tries.may_be_applied && !speaks_for_all_tries(&answer) => {
                let status = answer.status();
                tries.last_error =
                    Some(format!("one was refused with {status}, but an earlier one may count"));
                return Some(std::mem::take(tries).last_word());
            }
            Tried::Answered(answer) => return Some(answer),
            Tried::Refused(refused) => {
                tries.may_be_applied |=
                    request.is_write() && refused.outcome != Outcome::NotApplied;
                tries.hope_this_round |= refused.is_passing();
                tries.last_refusal = Some(refused);
                &self.retries.refused
            }
            Tried::Misdirected(Claim::Id(id))
                if request.names_cluster
                    && !tries.may_be_applied
                    && self.nodes.cluster().as_ref() == Some(&id) =>
            {
                return Some(wrong_cluster(id).map(ReplyBody::from));
            }
            Tried::Misdirected(_) => {
                let error = "the node does not belong to the cluster that most nodes name";
                tries.last_error.get_or_insert_with(|| error.to_owned());
                &self.retries.refused
            }
            Tried::Unreachable(error) => {
                tries.last_error = Some(error);
                &self.retries.unreachable
            }
            Tried::Broken(error) => {
                tries.lost(request, error, false);
                &self.retries.broken
            }
            Tried::Stalled => {
                tries.lost(request, SILENT.to_owned(), true);
                &self.retries.broken
            }
            Tried::Overtaken(successor) => {
                tries.lost(request, "the leader changed".to_owned(), successor.leaves_stalled);
                &self.retries.broken
            }
        };
        reason.fetch_add(1, Ordering::Relaxed);
        None
    }

    async fn try_node(
        &self,
        node: &Arc<Node>,
        request: &ClientRequest,
        limit: Duration,
        tries: &mut Tries,
    ) -> Tried {
        // It would refuse the request, but should not see the client's API key either.
        if self.nodes.is_foreign(node) {
            return Tried::Unreachable(format!("{}: {FOREIGN}", node.address()));
        }
        let attempt = node.start_try();
        let waiting = node.wait();
        let led_by = self.nodes.last_leader();
        let tried = self.send_and_wait(node, request, limit, led_by, tries.stays).await;
        drop(waiting);
        // If the client has set a shorter time limit, a timeout says nothing about the node.
        let had_its_time = limit >= self.try_timeout;
        let failed = |error: &str| {
            attempt.failed(error);
            self.nodes.hear_claim(node, Claim::Nothing);
        };
        let Ok(tried) = tried else {
            let error = format!("no answer within {limit:?}");
            if had_its_time {
                failed(&error);
            }
            return Tried::Broken(error);
        };
        match &tried {
            Tried::Unreachable(error) | Tried::Broken(error) => failed(error),
            Tried::Stalled => failed(SILENT),
            Tried::Overtaken(successor) => self.nodes.hear_successor(&successor.leader, led_by),
            Tried::Misdirected(claim) => {
                self.nodes.hear_claim(node, claim.clone());
                if self.nodes.is_foreign(node) {
                    node.mark_down(FOREIGN);
                }
            }
            Tried::Answered(_) | Tried::Refused(_) => match tried.trouble() {
                Some(StatusCode::GATEWAY_TIMEOUT) if had_its_time => {
                    tries.late.push(attempt.late());
                }
                Some(StatusCode::GATEWAY_TIMEOUT) | None => attempt.answered(),
                Some(status) => {
                    attempt.troubled(&format!("answered again and again with {status}"));
                }
            },
        }
        match tried {
            Tried::Answered(answer) => {
                self.nodes.hear(node, answer.headers());
                Tried::Answered(answer.map(|body| body.of(attempt)))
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
    ) -> Result<Tried, Elapsed> {
        let answer = async {
            let mut sending = pin!(self.send(node, request, limit));
            if let Ok(tried) = timeout(limit.min(SLOW), &mut sending).await {
                return Ok(tried);
            }
            let may_move = request.may_be_sent_twice() && !request.brings_file();
            let slow = async {
                let successor = self.failover.successor(node, led_by, !stays);
                tokio::select! {
                    biased;
                    tried = sending => tried,
                    successor = successor, if may_move => Tried::Overtaken(successor),
                }
            };
            // Boxed, so that the future of a quick request stays small.
            Box::pin(timeout(limit.saturating_sub(SLOW), slow)).await
        };
        tokio::select! {
            biased;
            tried = answer => tried,
            // A process that hangs still accepts connections. Only its silence reveals it, and a
            // probe notices that sooner than this request would.
            () = node.falls_silent(), if !stays => Ok(Tried::Stalled),
        }
    }

    async fn send(&self, node: &Node, request: &ClientRequest, limit: Duration) -> Tried {
        let tried = match send_with_others(node, request, limit).await {
            Ok(answer) => understand(answer.map(Full::new), request).await,
            Err(AskError::Broken(error)) => Tried::Broken(error),
            // Boxed, so that the future of a request on a trunk stays small.
            Err(AskError::NotHere) => Box::pin(self.send_alone(node, request, limit)).await,
        };
        let tried = tried.unless_from_another_server(request.is_write() && node.id().is_some());
        if let Tried::Unreachable(error) | Tried::Broken(error) = &tried {
            debug!(target: LOG_TARGET, node = %node.address(), method = %request.method, error, "a try failed");
        }
        tried
    }

    /// Sends a request on a separate connection.
    async fn send_alone(&self, node: &Node, request: &ClientRequest, limit: Duration) -> Tried {
        let message = message(request, limit);
        let sent = self.client.send(node.address(), request.target.clone(), message).await;
        match sent {
            Ok(answer) => understand(answer, request).await,
            Err(error) if error.is_connect() => Tried::Unreachable(describe(&error)),
            Err(error) => Tried::Broken(describe(&error)),
        }
    }
}

/// Sends a request over the trunk, the connection that it shares with other requests.
async fn send_with_others(
    node: &Node,
    request: &ClientRequest,
    limit: Duration,
) -> Result<Response<Bytes>, AskError> {
    // A request that cannot be repeated must not fail because of other requests.
    let alone = request.is_write() && !request.may_be_sent_twice();
    // A trunk carries only complete answers.
    if alone || request.body.len() > SHARED_BODY_BYTES_MAX || request.wants_stream() {
        return Err(AskError::NotHere);
    }
    let trunk = node.trunk(request.headers.get(AUTHORIZATION)).ok_or(AskError::NotHere)?;
    let ClientRequest { method, target, headers, .. } = request;
    let instead = announced_timeout(request, limit).map(|value| (REQUEST_TIMEOUT, value));
    trunk.ask(&RequestHead { method, target, headers, instead }, &request.body).await
}

/// The request that is sent to a node.
fn message(request: &ClientRequest, limit: Duration) -> Request<Full<Bytes>> {
    let mut message = Request::new(Full::new(request.body.clone()));
    *message.method_mut() = request.method.clone();
    *message.headers_mut() = request.headers.clone();
    if let Some(value) = announced_timeout(request, limit) {
        message.headers_mut().insert(REQUEST_TIMEOUT, value);
    }
    message
}

/// The time limit that is sent to the node.
fn announced_timeout(request: &ClientRequest, limit: Duration) -> Option<HeaderValue> {
    request.announces_timeout.then(|| {
        // A little less than the balancer waits, so that the node's response to a timeout arrives.
        let margin = (limit / 10).min(Duration::from_millis(100));
        let value = format!("{}ms", (limit - margin).as_millis().max(1));
        HeaderValue::from_maybe_shared(Bytes::from(value)).expect("digits and a unit")
    })
}
