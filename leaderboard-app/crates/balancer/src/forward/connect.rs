//! The first half of an *attempt* at one node: getting a connection to it. Nothing is sent yet, so
//! the request can leave for another node at any time. Only a failed connect counts against the
//! node's health.
//!
//! Most requests share one multiplexed connection to the node, the *mux*, and wait while it opens.
//! These requests take a *separate* connection instead:
//!
//! - streams, an operator's requests, and requests with a long body,
//! - reads whose answer is expected to be long, because a similar read had a long answer,
//! - all requests while the mux cannot be opened, or is slow to open although the node is healthy.
//!
//! A separate connection needs a *permit*: each *lane*, or kind of request, has a limited number of
//! permits for each node. Unlike the mux, a separate connection has no pings. So if it dies
//! silently, a write that waits on it for the leader may wait until its deadline.

use std::sync::Arc;
use std::time::Duration;

use leaderboard_app_http::mux::ANSWER_BYTES_MAX;
use leaderboard_app_http::queue::Priority;
use raft_env::sim;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::Forwarder;
use super::attempt::AttemptResult;
use super::failover::SLOW;
use super::failures::{Failures, LEADER_CHANGED, SILENT};
use crate::lane::Lane;
use crate::nodes::health::LATE as MUCH_SLOWER;
use crate::nodes::mux::MuxConnection;
use crate::nodes::node::Node;
use crate::nodes::pool::Connection;
use crate::request::ClientRequest;

/// A request with a longer body uses a separate connection, so that it does not hold up others.
const SHARED_BODY_BYTES_MAX: usize = 16 << 10;

/// A simulation may lower [`SHARED_BODY_BYTES_MAX`] down to this.
const SIMULATED_BODY_BYTES_MIN: usize = 16;

const NO_CONNECTION: &str = "no connection in time";

/// The connection of an attempt.
pub(super) enum Channel {
    Mux(Arc<MuxConnection>),
    Separate(Connection),
}

#[expect(clippy::result_large_err, reason = "the caller returns this type also on success")]
impl Forwarder {
    /// Returns a connection for this attempt, or else the result with which the attempt ends.
    pub(super) async fn connect(
        &self,
        node: &Arc<Node>,
        request: &ClientRequest,
        lane: Lane,
        failures: &mut Failures,
    ) -> Result<Channel, AttemptResult> {
        // The mux carries no long answers. A node would notice the length only after rendering the
        // answer, and would have to render it again for a separate connection.
        let is_too_long = request.cost.expected_bytes(&self.sizes) > ANSWER_BYTES_MAX;
        let may_use_mux = !failures.needs_separate && !is_too_long && fits_mux(request);
        // An earlier attempt's demand for a separate connection holds for one attempt only.
        failures.needs_separate = false;
        if may_use_mux && let Some(mux) = node.mux().get() {
            return Ok(Channel::Mux(mux));
        }

        let had_no_permit = failures.had_no_permit;
        // Boxed, so that the future of a multiplexed request stays small.
        Box::pin(async {
            tokio::select! {
                biased;
                channel = self.wait_for_channel(node, request, lane, may_use_mux, had_no_permit) => channel,
                result = self.wait_for_better_node(node) => Err(result),
            }
        })
        .await
    }

    /// Waits for the mux if the request may use it, and otherwise for a separate connection.
    /// `had_no_permit` says that an earlier attempt has waited for a permit in vain.
    async fn wait_for_channel(
        &self,
        node: &Node,
        request: &ClientRequest,
        lane: Lane,
        may_use_mux: bool,
        had_no_permit: bool,
    ) -> Result<Channel, AttemptResult> {
        // The request waits for half of its time, which leaves time for another node. If it has
        // waited for a permit in vain before, it does not wait again at each node.
        let wait = if had_no_permit { Duration::ZERO } else { request.time_left() / 2 };
        let wait_end = Instant::now() + wait;

        if may_use_mux {
            // Opening a mux to a far node can take most of a request's time, while a separate
            // connection may be idle. So at a healthy node, this wait ends at `wait_end`. At an
            // unhealthy node, it goes on until connecting is overdue or the deadline has come.
            let is_healthy_at_wait_end = async {
                sleep_until(wait_end).await;
                node.is_healthy()
            };
            tokio::select! {
                biased;
                () = node.mux().try_open(request.mux_key()) => {}
                true = is_healthy_at_wait_end => {}
                _ = timeout_at(request.deadline, self.wait_connect_overdue(node)) => {
                    return Err(AttemptResult::Withdrawn(NO_CONNECTION));
                }
            }
        }

        let separate = async {
            let connections = node.connections(lane);
            if connections.taken() == lane.connections_per_node() {
                sim::probe("a request waits for a separate connection");
            }
            let permit_count = 1;
            let permit = connections.acquire(permit_count, Priority::New, wait_end).await;
            let Some(permit) = permit else { return Err(AttemptResult::NoPermit) };
            let overdue = self.wait_connect_overdue(node);
            tokio::select! {
                biased;
                opened = node.pool().checkout(Some(permit)) => match opened {
                    Ok(connection) => Ok(Channel::Separate(connection)),
                    Err(error) => Err(AttemptResult::Unreachable(error.to_string())),
                },
                () = overdue => Err(AttemptResult::Unreachable(NO_CONNECTION.to_owned())),
                () = sleep_until(request.deadline) => Err(AttemptResult::Withdrawn(NO_CONNECTION)),
            }
        };
        // If the mux is open, or opens before a separate connection is ready, the request takes it.
        tokio::select! {
            biased;
            mux = node.mux().wait_open(), if may_use_mux => Ok(Channel::Mux(mux)),
            separate = separate => separate,
        }
    }

    /// Resolves when connecting has taken too long, and another node has passed a probe meanwhile.
    /// Slowness that all nodes share is no reason to leave this one.
    async fn wait_connect_overdue(&self, node: &Node) {
        // A new connection needs a round trip each for TCP, for TLS and for a first probe.
        let round_trips = 3 * node.lock_round_trips().latest();
        sleep(self.try_timeout + round_trips).await;
        self.prober.wait_outpaced(node).await;
    }

    /// Resolves when there is evidence that the request waits at the wrong node: the node has
    /// stopped answering probes, it is much slower than the others, or the leader has changed.
    async fn wait_for_better_node(&self, node: &Arc<Node>) -> AttemptResult {
        let leader_before = self.nodes.last_leader();
        let successor = async {
            sleep(SLOW).await;
            // The request is slow, so the balancer should soon compare the speed of the nodes.
            self.outliers.hurry();
            // The node has not seen the request, so the request cannot be what has stalled it.
            let may_leave_stalled = true;
            self.failover.wait_for_new_leader(node, leader_before, may_leave_stalled).await
        };
        tokio::select! {
            biased;
            () = node.wait_unresponsive() => AttemptResult::Withdrawn(SILENT),
            () = node.wait_overtaken() => AttemptResult::Withdrawn(MUCH_SLOWER),
            successor = successor => {
                self.nodes.record_leader_change(&successor.leader, leader_before);
                AttemptResult::Withdrawn(LEADER_CHANGED)
            }
            // `wait_unresponsive` does not resolve for a node that is down already. The request
            // leaves such a node once another node has passed a probe.
            () = self.prober.wait_outpaced(node), if node.is_down() => {
                AttemptResult::Unreachable(NO_CONNECTION.to_owned())
            }
        }
    }
}

fn fits_mux(request: &ClientRequest) -> bool {
    let bytes_max =
        sim::knob("bytes of a multiplexed body", SHARED_BODY_BYTES_MAX, SIMULATED_BODY_BYTES_MIN);
    // Other requests can break the mux, so it carries only requests that are safe to repeat. It
    // carries no streams, because it has only complete answers.
    request.is_idempotent() && request.body.len() <= bytes_max && !request.wants_stream()
}
