//! Probes in the background: they bring a node back, and notice one that hangs before clients do.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use leaderboard_app_http::headers::RAFT_LEADER;
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::config::BalancerConfig;
use crate::nodes::Nodes;
use crate::nodes::cluster::{ClusterClaim, FOREIGN};
use crate::nodes::health::Observation;
use crate::nodes::node::{Node, header_u64};
use crate::nodes::probe::{Probed, Prober};

/// The pause before the first probe of a node that is down. Often only one connection broke.
const BACK_OFF_MIN: Duration = Duration::from_millis(100);

/// The longest pause between probes of a node that is down, so that it is used soon after a
/// restart.
const BACK_OFF_MAX: Duration = Duration::from_secs(1);

/// Limits the probes that show whether this node is quicker than a late one.
const COMPARISON_PAUSE: Duration = Duration::from_millis(20);

/// Probes one node until it is no longer in use.
pub(crate) async fn run_probe_loop(
    node: Arc<Node>,
    nodes: Arc<Nodes>,
    prober: Prober,
    config: BalancerConfig,
) {
    let mut back_off = BACK_OFF_MIN;
    let mut was_foreign = false;
    let mut resolved = Vec::new();
    follow_name(&node, &prober, &mut resolved).await;
    while !node.is_drained() {
        if node.is_healthy() {
            back_off = BACK_OFF_MIN;
            tokio::select! {
                () = sleep(config.probe_interval) => {}
                () = node.wait_probe_needed() => sleep(back_off).await,
                () = prober.wait_comparison_needed(&node) => sleep(COMPARISON_PAUSE).await,
            }
        } else {
            sleep(back_off).await;
            back_off = (back_off * 2).min(BACK_OFF_MAX);
        }
        // First, so that the probe shows at once to which cluster a new machine belongs.
        follow_name(&node, &prober, &mut resolved).await;
        let observation = probe_once(&node, &nodes, &prober).await;
        let is_foreign = nodes.is_in_other_cluster(&node);
        if is_foreign && !was_foreign {
            let its_cluster = node.cluster_id();
            warn!(node = %node.address(), its_cluster, "not using a node of another cluster");
        }
        was_foreign = is_foreign;
        if matches!(observation, Observation::Ready { .. }) {
            nodes.forget_shared_relapses();
        }
        node.observe(observation);
    }
}

/// Drops the connections if the name has lost all addresses that it `resolved` to. Another
/// member may answer there, so that they would never break.
async fn follow_name(node: &Node, prober: &Prober, resolved: &mut Vec<SocketAddr>) {
    let Ok(now) = prober.resolver().resolve(node.address().authority().host()).await else {
        return;
    };
    if !resolved.is_empty() && resolved.iter().all(|address| !now.contains(address)) {
        node.mark_moved();
    }
    *resolved = now;
}

/// Checks once whether the node is ready.
pub(crate) async fn check_ready(node: &Node, nodes: &Nodes, prober: &Prober) -> Result<(), String> {
    match probe_once(node, nodes, prober).await {
        Observation::NotReady(error) | Observation::Silent(error) => Err(error),
        ready => {
            node.observe(ready);
            Ok(())
        }
    }
}

/// Also records what the node says about itself and its cluster.
async fn probe_once(node: &Node, nodes: &Nodes, prober: &Prober) -> Observation {
    // An open connection would stay with a stranger or a removed node after the name has moved.
    let served = nodes.cluster_id();
    let is_own = node.lock_reported_cluster().id() == served.as_ref();
    let is_member = is_own && !node.is_down() && !node.has_no_leader();
    let begun = Instant::now();
    let Probed { observation, headers } = prober.probe(node, is_member).await;
    let claim = headers.as_ref().map_or(ClusterClaim::Nothing, ClusterClaim::from_headers);
    let its_cluster = claim.id().cloned();
    nodes.record_reported_cluster(node, claim);
    if nodes.is_in_other_cluster(node) {
        // This also ends the streams that clients follow there.
        return Observation::Silent(FOREIGN.to_owned());
    }
    if let (Observation::Ready { .. }, Some(headers)) = (&observation, &headers) {
        node.record_probe_headers(headers);
        if its_cluster.is_some_and(|id| nodes.serves(&id)) {
            nodes.record_index(headers);
        }
        node.lock_round_trips().record(begun.elapsed());
        node.mux().on_probe_passed(begun.elapsed());
        if let Some(leader) = header_u64(headers, &RAFT_LEADER) {
            nodes.record_leader(leader);
        }
    }
    observation
}
