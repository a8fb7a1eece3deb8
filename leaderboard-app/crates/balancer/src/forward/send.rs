//! The second half of an *attempt* at one node: sending the request over the connection that
//! `connect.rs` has found, and waiting for the answer for as long as that makes sense.
//!
//! An attempt normally waits for the *try timeout*. It leaves its node sooner if:
//!
//! - the cluster has a new leader,
//! - the node has *stalled*: it has stopped answering the balancer's health probes, or
//! - the node is *overtaken*: it answers probes much later than the other nodes.
//!
//! A write at the leader waits longer, for as long as that node leads. A *pinned* request stays
//! even at a stalled node: it has left so many stalled nodes that it may be the cause.
//!
//! A *mux* is the multiplexed connection that most requests to a node share. A *stranger* is a
//! server at a node's address whose answer is not in the format of this service. The results
//! `Broken` and `Abandoned` both mean that no answer of a node came, but only `Broken` counts
//! against the node.

use std::fmt::NumBuffer;
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Request, StatusCode};
use http_body_util::Full;
use leaderboard_app_http::body::Body;
use leaderboard_app_http::headers::REQUEST_TIMEOUT;
use leaderboard_app_http::mux::{MuxError, RequestHead};
use leaderboard_app_http::node_answer::{self, Stranger};
use raft_env::sim;
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

use super::Forwarder;
use super::attempt::{AttemptResult, classify_response};
use super::connect::Channel;
use super::failover::SLOW;
use super::failures::{Failures, SILENT};
use super::poison::StalledNodes;
use crate::lane::Lane;
use crate::nodes::cluster::{ClusterClaim, FOREIGN};
use crate::nodes::health::{LATE as MUCH_SLOWER, Observation};
use crate::nodes::mux::MuxConnection;
use crate::nodes::node::{Attempt, Node};
use crate::nodes::pool::{Connection, SendError};
use crate::request::ClientRequest;

/// The round trips that an attempt gets for the network. On a new mux, TCP's slow start needs
/// several of them for all the requests that have waited for the mux.
const TRANSIT_ROUND_TRIPS: u32 = 4;

/// How often a slow write checks that its node still leads.
const LEADER_CHECK_PAUSE: Duration = Duration::from_millis(250);

impl Forwarder {
    /// Makes one attempt, and records what it shows about the node's health and cluster, and about
    /// the leader.
    pub(super) async fn send_and_judge_node(
        &self,
        node: &Arc<Node>,
        request: &ClientRequest,
        lane: Lane,
        failures: &mut Failures,
    ) -> AttemptResult {
        // A node of another cluster would refuse the request, and should not see its API key.
        if self.nodes.is_in_other_cluster(node) {
            return AttemptResult::Unreachable(format!("{}: {FOREIGN}", node.address()));
        }

        // Both guards count the request at the node: `attempt` until the body of the answer ends,
        // and `waiting` until the answer begins.
        let attempt = node.start_attempt();
        let waiting = node.track_pending(lane);
        let channel = self.connect(node, request, lane, failures).await;
        let leader_before = self.nodes.last_leader();
        let time_left = request.time_left();
        let result = match channel {
            Ok(channel) => {
                self.send_and_wait(
                    node,
                    channel,
                    request,
                    time_left,
                    leader_before,
                    &failures.stalled,
                )
                .await
            }
            Err(unsent) => unsent,
        };
        drop(waiting);

        let blame_node = |error: &str| {
            debug!(node = %node.address(), method = %request.method, error, "a try failed");
            attempt.record_failure(error);
            // The balancer forgets which cluster a failing node has reported.
            self.nodes.record_reported_cluster(node, ClusterClaim::Nothing);
        };
        match &result {
            AttemptResult::Unreachable(error) | AttemptResult::Broken(error) => blame_node(error),
            AttemptResult::Stalled => blame_node(SILENT),
            // An overtaken node still answers probes, so the cluster that it has reported stays.
            AttemptResult::Overtaken => attempt.record_failure(MUCH_SLOWER),
            // The request has got no suitable connection, or has stopped waiting for a reason that
            // need not be the node's fault. Only probes judge the node then.
            AttemptResult::NoPermit
            | AttemptResult::Withdrawn(_)
            | AttemptResult::Diverted { .. }
            | AttemptResult::Abandoned(_)
            | AttemptResult::Unpinned => {}
            AttemptResult::LeaderChanged(successor) => {
                self.nodes.record_leader_change(&successor.leader, leader_before);
            }
            // The node has refused the request's cluster, and `claim` is the node's own cluster.
            AttemptResult::Misdirected(claim) => {
                self.nodes.record_reported_cluster(node, claim.clone());
                if self.nodes.is_in_other_cluster(node) {
                    node.observe(Observation::NotReady(FOREIGN.to_owned()));
                }
            }
            AttemptResult::Answered(_) | AttemptResult::Refused(_) => {
                self.judge_answer(&result, &attempt, time_left, failures);
            }
        }

        match result {
            AttemptResult::Answered(answer) => {
                self.nodes.record_node_id_and_leader(node, answer.headers());
                AttemptResult::Answered(answer.map(|body| body.with_attempt(attempt)))
            }
            result => result,
        }
    }

    /// Records whether the status of an answer or refusal shows a fault of the node. `time_left` is
    /// what the request had when it was sent.
    fn judge_answer(
        &self,
        answered: &AttemptResult,
        attempt: &Attempt,
        time_left: Duration,
        failures: &mut Failures,
    ) {
        match answered.node_fault_status() {
            // The node had enough time, but the request may be too slow for any node. The timeout
            // counts against this node only if another node answers.
            Some(StatusCode::GATEWAY_TIMEOUT) if time_left >= self.try_timeout => {
                failures.timed_out.push(attempt.to_timed_out());
            }
            // The node had too little time, or the status shows no fault at all.
            Some(StatusCode::GATEWAY_TIMEOUT) | None => attempt.record_success(),
            Some(status) => {
                attempt.record_server_error(&format!("answered requests with {status}"));
            }
        }
    }

    /// Sends the request, and waits for the answer or for a reason to leave the node.
    ///
    /// `leader_before` is the id of the leader at the time of sending. `stalled` has the nodes that
    /// have stalled during earlier attempts of this request.
    async fn send_and_wait(
        &self,
        node: &Arc<Node>,
        channel: Channel,
        request: &ClientRequest,
        time_left: Duration,
        leader_before: u64,
        stalled: &StalledNodes,
    ) -> AttemptResult {
        // An upload stays with its node like a pinned request, because one file could otherwise
        // stall all nodes in turn.
        let must_stay = request.is_upload() || stalled.pins_to(node, &self.nodes);
        // A request that is safe to repeat may go to a new leader. That holds even for a pinned
        // request, if its node shows that it has not stalled.
        let may_resend = request.is_idempotent() && !request.is_upload();
        let may_leave_slow_node = may_resend && !must_stay;
        // A write at the leader gets all its time, unless the operator has set the try timeout. Any
        // other node would only put a second copy at the end of the same log.
        let awaits_leader =
            !self.is_try_timeout_exact && request.is_write() && self.acts_as_leader(node, request);
        let limit = if may_leave_slow_node && !awaits_leader {
            time_left.min(self.try_timeout)
        } else {
            time_left
        };

        // A process that hangs still accepts connections. Only its silence reveals it, and a probe
        // notices that sooner than this request would. These two futures see only what happens
        // after their creation, so they are created before the request is sent.
        let stall = node.wait_unresponsive();
        let overtaken = node.wait_overtaken();
        let mux = match &channel {
            Channel::Mux(mux) => Some(Arc::clone(mux)),
            Channel::Separate(_) => None,
        };
        let mut sending = pin!(send(node, channel, request, limit));
        if let Ok(result) = timeout(limit.min(SLOW), &mut sending).await {
            return result;
        }

        // The attempt is slow. Have the nodes compared soon, which may show this one as overtaken.
        self.outliers.hurry();
        let slow = async {
            let may_leave_stalled = !must_stay;
            let successor =
                self.failover.wait_for_new_leader(node, leader_before, may_leave_stalled);
            // Without room in the retry budget, no retry would follow. The request then stays,
            // because a late answer is better than none.
            let overtaken_with_budget = async {
                overtaken.await;
                self.budgets.for_request(request.is_write()).has_room(Instant::now())
            };
            let unpinned = stalled.wait_unpinned(node, &self.nodes, self.try_timeout);
            tokio::select! {
                biased;
                result = sending => result,
                successor = successor, if may_resend => AttemptResult::LeaderChanged(successor),
                () = stall, if may_leave_stalled => AttemptResult::Stalled,
                true = overtaken_with_budget, if may_leave_slow_node => AttemptResult::Overtaken,
                () = unpinned, if may_resend && must_stay => AttemptResult::Unpinned,
                lost = self.wait_leader_lost(node, request, mux),
                    if may_leave_slow_node && awaits_leader => lost,
                late = self.wait_timed_out(node, request, limit, time_left) => late,
            }
        };
        // Boxed, so that the future of a quick request stays small.
        Box::pin(slow).await
    }

    /// Resolves when the attempt has used up its `limit`, plus the time for the network. The caller
    /// has already waited for `SLOW`. `time_left` is what the request had when it was sent.
    async fn wait_timed_out(
        &self,
        node: &Node,
        request: &ClientRequest,
        limit: Duration,
        time_left: Duration,
    ) -> AttemptResult {
        sleep(limit.saturating_sub(SLOW)).await;
        let transit = self.transit_time(node);
        sleep(transit.min(request.time_left())).await;
        let error = format!("no answer within {limit:?}");
        // If the request had less time than a full attempt, a timeout says nothing about the node.
        if time_left >= self.try_timeout + transit {
            AttemptResult::Broken(error)
        } else {
            AttemptResult::Abandoned(error)
        }
    }

    /// The extra time that an attempt gets for the network, unless the operator has set the try
    /// timeout.
    fn transit_time(&self, node: &Node) -> Duration {
        if self.is_try_timeout_exact {
            Duration::ZERO
        } else {
            TRANSIT_ROUND_TRIPS * node.lock_round_trips().latest()
        }
    }

    /// Whether a write should wait at this node as it would at the leader. A request `has_relief`
    /// if it was sent to another node because its first choice was crowded. That node stands in
    /// for the leader, as long as it knows one.
    fn acts_as_leader(&self, node: &Node, request: &ClientRequest) -> bool {
        self.nodes.is_leader(node) || (request.has_relief && !node.has_no_leader())
    }

    /// Resolves when a write should stop waiting at the leader: the node is down or does not lead
    /// any more, or the mux that carries the write answers no ping. That takes at least a try
    /// timeout.
    async fn wait_leader_lost(
        &self,
        node: &Node,
        request: &ClientRequest,
        mux: Option<Arc<MuxConnection>>,
    ) -> AttemptResult {
        let deposed = async {
            sleep(self.try_timeout.saturating_sub(SLOW)).await;
            while self.acts_as_leader(node, request) && !node.is_down() {
                sim::probe("a write stays with a slow leader");
                sleep(LEADER_CHECK_PAUSE).await;
            }
        };
        let pings_lost = async {
            // A separate connection has no pings.
            let Some(mux) = mux else { return pending().await };
            loop {
                // The ping does not go at once: the write may be slow because the link is full, and
                // then the link has no room for a ping either.
                sleep(self.try_timeout / 2).await;
                let overdue = async {
                    // A node that stalls for two seconds is meant to keep its writes. Three
                    // quarters of the default try timeout are a little more than that.
                    sleep(self.try_timeout / 4 * 3).await;
                    sleep(self.transit_time(node)).await;
                };
                tokio::select! {
                    biased;
                    () = mux.ping() => {}
                    () = overdue => return,
                }
            }
        };
        tokio::select! {
            biased;
            () = deposed => AttemptResult::Abandoned("the node is down, or no longer leads".to_owned()),
            () = pings_lost => AttemptResult::Broken(format!("no answer within {:?}", self.try_timeout)),
        }
    }
}

/// Sends the request and classifies the answer. The node is told to answer within `limit`.
async fn send(
    node: &Node,
    channel: Channel,
    request: &ClientRequest,
    limit: Duration,
) -> AttemptResult {
    let result = match channel {
        Channel::Mux(mux) => send_multiplexed(node, &mux, request, limit).await,
        // Boxed, so that the future of a multiplexed request stays small.
        Channel::Separate(connection) => {
            Box::pin(send_separately(node, connection, request, limit)).await
        }
    };
    let one_in = 8;
    if request.is_write() && sim::buggify("the answer to a write is lost", one_in) {
        return AttemptResult::Broken("the connection has closed".to_owned());
    }
    // The address leads to another balancer, which could pass the request to no node.
    if matches!(&result, AttemptResult::Refused(refusal) if refusal.is_dead_end()) {
        node.set_balancer(true);
        return AttemptResult::Unreachable("it is a balancer that reaches no node".to_owned());
    }
    result
}

async fn send_multiplexed(
    node: &Node,
    mux: &MuxConnection,
    request: &ClientRequest,
    limit: Duration,
) -> AttemptResult {
    let ClientRequest { method, target, headers, body, .. } = request;
    let replaced_header = timeout_header(request, limit).map(|value| (REQUEST_TIMEOUT, value));
    let head = RequestHead { method, target, headers, instead: replaced_header };
    let mut answer = match mux.client.exchange(&head, body).await {
        Ok(answer) => answer.map(Body::Full),
        Err(MuxError::Broken(error)) => return AttemptResult::Broken(error),
        Err(MuxError::UseSeparate) => return AttemptResult::Diverted { was_sent: false },
    };
    match node_answer::check(&mut answer, method).await {
        Ok(()) => classify_response(answer, request).await,
        // This is no stranger, although the answer lacks a node's headers. A node sends such a bare
        // 421 if the mux cannot carry the request or its answer.
        Err(Stranger { status: StatusCode::MISDIRECTED_REQUEST }) => {
            AttemptResult::Diverted { was_sent: true }
        }
        Err(stranger) => {
            node.mux().invalidate();
            on_answer_of_stranger(node, stranger)
        }
    }
}

async fn send_separately(
    node: &Node,
    connection: Connection,
    request: &ClientRequest,
    limit: Duration,
) -> AttemptResult {
    match connection.send(upstream_request(request, limit)).await {
        Ok(answer) => classify_response(answer, request).await,
        Err(SendError::Unsent(error)) => AttemptResult::Unreachable(error.to_string()),
        Err(SendError::Foreign(stranger)) => on_answer_of_stranger(node, stranger),
        Err(error) => AttemptResult::Broken(error.to_string()),
    }
}

/// The result for a stranger's answer. The stranger may be a proxy in front of the node, so the
/// request may have reached the node.
fn on_answer_of_stranger(node: &Node, stranger: Stranger) -> AttemptResult {
    if !stranger.status.is_client_error() {
        return AttemptResult::Broken(stranger.to_string());
    }
    // With a 4xx status, a proxy in front of a healthy node may have refused just this request. So
    // the attempt does not count against the node, and a probe judges the node.
    node.hurry_probe();
    AttemptResult::Abandoned(stranger.to_string())
}

/// The request that is sent to a node.
fn upstream_request(request: &ClientRequest, limit: Duration) -> Request<Full<Bytes>> {
    let mut message = Request::new(Full::new(request.body.clone()));
    *message.method_mut() = request.method.clone();
    *message.uri_mut() = request.target.clone().into();
    *message.headers_mut() = request.headers.clone();
    if let Some(value) = timeout_header(request, limit) {
        message.headers_mut().insert(REQUEST_TIMEOUT, value);
    }
    message
}

/// The `Request-Timeout` for the node. It is `None` if the client's own header is malformed: that
/// header then goes to the node, which refuses it.
fn timeout_header(request: &ClientRequest, limit: Duration) -> Option<HeaderValue> {
    if !request.announces_timeout {
        return None;
    }
    // A little less than the balancer waits, so that the node's response to a timeout arrives.
    let margin = (limit / 10).min(Duration::from_millis(100));
    let milliseconds = (limit - margin).as_millis().max(1) as u64;
    let text = [milliseconds.format_into(&mut NumBuffer::new()), "ms"].concat();
    Some(HeaderValue::try_from(text).expect("digits and a unit"))
}
