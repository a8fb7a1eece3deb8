//! Probes in the background: they bring a node back, and notice one that hangs before clients do.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::{Method, StatusCode};
use leaderboard_app_http::body::{Body, Response};
use leaderboard_app_http::greeting::PROBE_TARGET;
use leaderboard_app_http::headers::RAFT_LEADER;
use leaderboard_app_http::node_answer;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use crate::config::BalancerConfig;
use crate::loops::has_passed_balancer;
use crate::nodes::Nodes;
use crate::nodes::client::{ProbeClient, error_chain};
use crate::nodes::cluster::{ClusterClaim, FOREIGN};
use crate::nodes::node::{Node, header_u64};

/// Log filters depend on this name.
const LOG_TARGET: &str = "leaderboard_app::balancer::health";

/// The pause before the first probe of a node that is down. Often only one connection broke.
const BACK_OFF_MIN: Duration = Duration::from_millis(100);

/// The longest pause between probes of a node that is down, so that it is used soon after a
/// restart.
const BACK_OFF_MAX: Duration = Duration::from_secs(1);

/// Probes one node until it is no longer in use.
pub(crate) async fn run_probe_loop(
    node: Arc<Node>,
    nodes: Arc<Nodes>,
    client: ProbeClient,
    config: BalancerConfig,
) {
    let mut back_off = BACK_OFF_MIN;
    let mut was_foreign = false;
    let mut resolved = Vec::new();
    follow_name(&node, &client, &mut resolved).await;
    while !node.is_drained() {
        if node.is_healthy() {
            back_off = BACK_OFF_MIN;
            tokio::select! {
                () = sleep(config.probe_interval) => {}
                () = node.wait_down() => sleep(back_off).await,
            }
        } else {
            sleep(back_off).await;
            back_off = (back_off * 2).min(BACK_OFF_MAX);
        }
        // First, so that the probe shows at once to which cluster a new machine belongs.
        follow_name(&node, &client, &mut resolved).await;
        let probed = probe_once(&node, &nodes, &client, config.probe_timeout).await;
        let is_foreign = matches!(probed, ProbeResult::ForeignCluster);
        if is_foreign && !was_foreign {
            let its_cluster = node.cluster_id();
            warn!(target: LOG_TARGET, node = %node.address(), its_cluster, "not using a node of another cluster");
        }
        was_foreign = is_foreign;
        match probed {
            ProbeResult::Ready => {
                node.mark_responsive();
                nodes.forget_shared_relapses();
                node.mark_healthy();
            }
            ProbeResult::NotReady(error) => {
                node.mark_responsive();
                node.mark_down(&error);
            }
            ProbeResult::Unresponsive(error) => node.mark_unresponsive(&error),
            // This also ends the streams that clients follow there.
            ProbeResult::ForeignCluster => node.mark_unresponsive(FOREIGN),
        }
    }
}

/// Drops the connections if the name has lost all addresses that it `resolved` to. Another
/// member may answer there, so that they would never break.
async fn follow_name(node: &Node, client: &ProbeClient, resolved: &mut Vec<SocketAddr>) {
    let Ok(now) = client.resolver().resolve(node.address().authority().host()).await else {
        return;
    };
    if !resolved.is_empty() && resolved.iter().all(|address| !now.contains(address)) {
        node.mark_moved();
    }
    *resolved = now;
}

/// Checks once whether the node is ready.
pub(crate) async fn check_ready(
    node: &Node,
    nodes: &Nodes,
    client: &ProbeClient,
    limit: Duration,
) -> Result<(), String> {
    match probe_once(node, nodes, client, limit).await {
        ProbeResult::Ready => Ok(()),
        ProbeResult::NotReady(error) | ProbeResult::Unresponsive(error) => Err(error),
        ProbeResult::ForeignCluster => Err(FOREIGN.to_owned()),
    }
}

/// The result of a probe.
enum ProbeResult {
    Ready,
    /// The node answers, but should get no new requests, for example because it stops. It may
    /// finish those that it has.
    NotReady(String),
    /// The node will not finish the requests that it has.
    Unresponsive(String),
    /// The node belongs to another cluster.
    ForeignCluster,
}

/// Sends a probe, and returns a node's answer. The time limit begins when the address is known.
pub(crate) async fn send_probe(
    node: &Node,
    client: &ProbeClient,
    limit: Duration,
    keeps_connection: bool,
) -> Result<Response, String> {
    let host = node.address().authority().host();
    client.resolver().prefetch(host).await.map_err(|error| error.to_string())?;
    let probe = async {
        let answer = client.probe(node, PROBE_TARGET, keeps_connection).await;
        let mut answer = answer.map_err(|error| error_chain(&error))?.map(Body::new);
        node_answer::check(&mut answer, &Method::GET).await.map_err(|it| it.to_string())?;
        node.set_balancer(has_passed_balancer(answer.headers()));
        Ok(answer)
    };
    let error = match timeout(limit, probe).await {
        Ok(Ok(answer)) => return Ok(answer),
        Ok(Err(error)) => error,
        Err(_) => format!("no answer to a probe within {limit:?}"),
    };
    Err(match client.resolver().trouble(host) {
        Some(dns) => format!("{dns}, and at its last known address: {error}"),
        None => error,
    })
}

async fn probe_once(
    node: &Node,
    nodes: &Nodes,
    client: &ProbeClient,
    limit: Duration,
) -> ProbeResult {
    // An open connection would stay with a stranger or a removed node after the name has moved.
    let served = nodes.cluster_id();
    let is_own = node.lock_reported_cluster().id() == served.as_ref();
    let is_member = is_own && !node.is_down() && !node.has_no_leader();
    let begun = Instant::now();
    let answer = send_probe(node, client, limit, is_member).await;
    let claim = answer
        .as_ref()
        .map_or(ClusterClaim::Nothing, |answer| ClusterClaim::from_headers(answer.headers()));
    let its_cluster = claim.id().cloned();
    nodes.record_reported_cluster(node, claim);
    match answer {
        _ if nodes.is_in_other_cluster(node) => ProbeResult::ForeignCluster,
        Err(error) => ProbeResult::Unresponsive(error),
        Ok(response) if response.status() == StatusCode::OK => {
            node.record_probe_headers(response.headers());
            if its_cluster.is_some_and(|id| nodes.serves(&id)) {
                nodes.record_index(response.headers());
            }
            node.lock_round_trips().record(begun.elapsed());
            if let Some(leader) = header_u64(response.headers(), &RAFT_LEADER) {
                nodes.record_leader(leader);
            }
            ProbeResult::Ready
        }
        Ok(response) if response.status() == StatusCode::BAD_REQUEST => ProbeResult::NotReady(
            "it refuses the probe as malformed; if it uses TLS, name it as https://HOST:PORT"
                .to_owned(),
        ),
        Ok(_) if node.is_balancer() => ProbeResult::NotReady(
            "it is this balancer itself, or another one that has no ready node".to_owned(),
        ),
        Ok(response) => {
            ProbeResult::NotReady(format!("a probe was answered with {}", response.status()))
        }
    }
}
