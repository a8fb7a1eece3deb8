//! Probes: the one place that sends them, and turns each into an observation.
//!
//! Far is not down. A node gets only the probe timeout while another node shows that a quick answer is
//! possible. If all are late, the cause may be the way to them, or the balancer's own load.
//!
//! By default, a node is thus down if it needs over half a second, plus about three round trips of
//! a quicker node, to accept a connection or to answer. Without a quicker node, each round trip may
//! take [`ROUND_TRIP_MAX`].

use std::time::Duration;

use http::header::{CONNECTION, VIA};
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue, Request, StatusCode};
use http_body_util::Full;
use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_http::body::Response;
use leaderboard_app_http::first_probe::PROBE_TARGET;
use leaderboard_app_http::headers::{RAFT_LEADER, REQUEST_TIMEOUT, has_passed_balancer};
use raft_env::resolver::Resolver;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::config::ROUND_TRIP_MAX;
use crate::loops::OwnVia;
use crate::nodes::health::Observation;
use crate::nodes::node::Node;
use crate::nodes::pool::Connection;

/// Sends probes.
#[derive(Clone, Debug)]
pub(crate) struct Prober {
    resolver: Resolver,
    via: OwnVia,
    timeout: Duration,
    last_pass: watch::Sender<Option<Pass>>,
    last_late: watch::Sender<Option<NodeAddress>>,
}

/// A plain probe that a node in use has passed.
#[derive(Debug)]
struct Pass {
    node: NodeAddress,
    round_trip: Duration,
    has_leader: bool,
}

/// The result of a probe.
pub(crate) struct Probed {
    pub(crate) observation: Observation,
    /// Those of the answer, if a node or a balancer has given one.
    pub(crate) headers: Option<HeaderMap>,
}

impl Prober {
    pub(crate) fn new(resolver: Resolver, via: OwnVia, timeout: Duration) -> Self {
        let (last_pass, last_late) = Default::default();
        Self { resolver, via, timeout, last_pass, last_late }
    }

    pub(crate) fn resolver(&self) -> &Resolver {
        &self.resolver
    }

    /// Sends the plain probe. Its time limit begins when the address is known. Unless it
    /// `keeps_connection`, the next one connects anew.
    pub(crate) async fn probe(&self, node: &Node, keeps_connection: bool) -> Probed {
        let host = node.address().authority().host();
        if let Err(error) = self.resolver.prefetch(host).await {
            return interpret(Err(error.to_string()));
        }
        let answer = self.send_in_time(node, keeps_connection).await;
        interpret(answer.map_err(|error| match self.resolver.last_error(host) {
            Some(dns) => format!("{dns}, and at its last known address: {error}"),
            None => error,
        }))
    }

    /// Sends a probe for which the caller has a time limit.
    pub(crate) async fn probe_untimed(&self, node: &Node, target: &'static str) -> Probed {
        interpret(match connect(node).await {
            Ok(connection) => self.send(node, connection, target, true).await,
            Err(error) => Err(error),
        })
    }

    /// Resolves when another node is late, so that a probe of this one is needed.
    pub(crate) async fn wait_comparison_needed(&self, node: &Node) {
        let mut late = self.last_late.subscribe();
        while late.changed().await.is_ok() && late.borrow().as_ref() == Some(node.address()) {}
    }

    /// Resolves after the probe timeout, but only once another node has passed a probe meanwhile.
    pub(crate) async fn wait_outpaced(&self, node: &Node) {
        let half = self.timeout / 2;
        sleep(half).await;
        // A near node that is cut off must not keep a far majority out.
        let may_be_far = node.is_down() || node.lock_round_trips().latest() > half;
        let counts =
            |pass: &&Pass| pass.node != *node.address() && (pass.has_leader || !may_be_far);
        let mut passes = self.last_pass.subscribe();
        self.last_late.send_replace(Some(node.address().clone()));
        let round_trip = loop {
            // This cannot fail, because `self` holds the sender.
            let _ = passes.changed().await;
            if let Some(pass) = passes.borrow_and_update().as_ref().filter(counts) {
                break pass.round_trip;
            }
        };
        // The other half comes last: after a stall of all nodes, one of them has to be the first.
        sleep(half + 2 * round_trip).await;
    }

    async fn send_in_time(&self, node: &Node, keeps_connection: bool) -> Result<Response, String> {
        let connection = self.limit(node, 2, connect(node)).await?;
        let sent = Instant::now();
        let sending = self.send(node, connection, PROBE_TARGET, keeps_connection);
        let answer = self.limit(node, 1, sending).await?;
        if answer.status() == StatusCode::OK && node.is_healthy() {
            self.last_pass.send_replace(Some(Pass {
                node: node.address().clone(),
                round_trip: sent.elapsed(),
                has_leader: answer.headers().contains_key(RAFT_LEADER),
            }));
        }
        Ok(answer)
    }

    /// Limits the time for one step, with so many round trips, of a probe.
    async fn limit<T>(
        &self,
        node: &Node,
        round_trips: u32,
        step: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        let longest = round_trips * ROUND_TRIP_MAX;
        let limit = tokio::select! {
            biased;
            result = step => return result,
            () = sleep(longest) => longest,
            () = self.wait_outpaced(node) => self.timeout,
        };
        Err(format!("no answer to a probe within {limit:?}"))
    }

    async fn send(
        &self,
        node: &Node,
        connection: Connection,
        target: &'static str,
        keeps_connection: bool,
    ) -> Result<Response, String> {
        let mut request = Request::new(Full::default());
        *request.uri_mut() = PathAndQuery::from_static(target).into();
        request.headers_mut().insert(VIA, self.via.value());
        if target != PROBE_TARGET {
            // Longer than the balancer waits: a node that gave up would look worse than a slow one.
            request.headers_mut().insert(REQUEST_TIMEOUT, HeaderValue::from_static("10s"));
        }
        if !keeps_connection {
            request.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        let answer = connection.send(request).await.map_err(|error| error.to_string())?;
        node.set_balancer(has_passed_balancer(answer.headers()));
        Ok(answer)
    }
}

/// Needs no permit: each of the three schedules of probes has one at a time.
async fn connect(node: &Node) -> Result<Connection, String> {
    node.probe_pool().checkout(None).await.map_err(|error| error.to_string())
}

/// Turns a probe into an observation.
fn interpret(answer: Result<Response, String>) -> Probed {
    let (head, _) = match answer {
        Ok(answer) => answer.into_parts(),
        Err(error) => return Probed { observation: Observation::Silent(error), headers: None },
    };
    let observation = match head.status {
        StatusCode::OK => Observation::Ready { has_leader: head.headers.contains_key(RAFT_LEADER) },
        StatusCode::BAD_REQUEST => Observation::NotReady(
            "it refuses the probe as malformed; if it uses TLS, name it as https://HOST:PORT"
                .to_owned(),
        ),
        _ if has_passed_balancer(&head.headers) => Observation::NotReady(
            "it is this balancer itself, or another one that has no ready node".to_owned(),
        ),
        status => Observation::NotReady(format!("a probe was answered with {status}")),
    };
    Probed { observation, headers: Some(head.headers) }
}
