//! The oracle of overload: a balancer's connections, attempts and queues stay within their bounds,
//! and drain. The network counts the connections, and `/lb/status` has the other counts.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use raft_testkit::ConnectionCount;
use serde_json::Value;

use crate::clients::Burst;
use crate::cluster::Cluster;
use crate::kinds::Kind;
use crate::server::Server;
use crate::site::{RunContext, Violation};

/// The connections to a node that no lane bounds: multiplexed connections, probes, and the few
/// streams of a run.
pub(crate) const OTHER_CONNECTIONS_MAX: usize = 20;

/// A node's 1,024 connections must be enough for two balancers.
const CONNECTIONS_MAX: usize = 512;

/// Idle connections may stay until the longest `--idle-timeout` of a node, which is 30 s.
const DRAIN_TIME: Duration = Duration::from_secs(45);

const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// Sends a burst to the balancer, and checks the bounds while it lasts.
pub(crate) async fn send_burst(
    site: &RunContext,
    cluster: &Cluster,
    balancer: &Server,
    burst: Burst,
) -> Result<(), Violation> {
    tracing::info!("fault: {burst:?} at {balancer}");
    let (history, endpoint) = (cluster.history.clone(), balancer.http_ip_address());
    let seed = site.world.random();
    let callers =
        site.observer.spawn(async move { history.send_burst(&endpoint, burst, seed).await });
    let checks = async {
        loop {
            site.sleep_to_multiple_of(LOOK_INTERVAL).await;
            check_bounds(site, cluster, balancer).await?;
        }
    };
    match select(callers, pin!(checks)).await {
        Either::Left(_) => check_bounds(site, cluster, balancer).await.map(drop),
        Either::Right((violation, _)) => violation,
    }
}

/// Without faults, the balancer must give back every permit, and close the connections of a burst.
pub(crate) async fn check_drained(
    site: &RunContext,
    cluster: &Cluster,
    balancer: &Server,
) -> Result<(), Violation> {
    let deadline = site.world.now() + DRAIN_TIME;
    loop {
        let status = check_bounds(site, cluster, balancer).await?;
        let connections = most_connections(balancer, ConnectionCount::current);
        let is_idle = |status| sum(status, "in_progress") + sum(status, "waiting") == 0;
        if status.as_ref().is_some_and(is_idle) && connections <= OTHER_CONNECTIONS_MAX {
            return Ok(());
        }
        if site.world.now() > deadline {
            let status = status.unwrap_or_default();
            return Err(format!(
                "bounds: {balancer} does not drain: {connections} connections to a node, {status}"
            ));
        }
        site.world.sleep(2 * LOOK_INTERVAL).await;
    }
}

/// The highest of this count, over all addresses to which the balancer connects.
pub(crate) fn most_connections(balancer: &Server, count: fn(&ConnectionCount) -> usize) -> usize {
    balancer.machine.connections().values().map(count).max().unwrap_or_default()
}

/// Returns the balancer's status, unless a fault keeps it from answering.
async fn check_bounds(
    site: &RunContext,
    cluster: &Cluster,
    balancer: &Server,
) -> Result<Option<Value>, Violation> {
    let (history, endpoint) = (cluster.history.clone(), balancer.http_ip_address());
    let status = site.observer.spawn(async move { history.balancer_status(&endpoint).await });
    let Some(status) = status.await.flatten() else { return Ok(None) };
    let check = |what: &str, count: usize, bound: usize| match count <= bound {
        true => Ok(()),
        false => Err(format!("bounds: {balancer} has {count} {what}, above {bound}: {status}")),
    };
    for lane in lanes(&status) {
        check("requests in a lane", number(&lane["in_progress"]), number(&lane["places"]))?;
    }
    check("waiting requests", sum(&status, "waiting"), number(&status["requests_max"]))?;
    let nodes = status["nodes"].as_array().into_iter().flatten();
    let attempts = nodes.map(|node| number(&node["in_flight"])).sum();
    // An answer that still streams has given back its permit.
    check("attempts", attempts, sum(&status, "in_progress") + OTHER_CONNECTIONS_MAX)?;
    let per_node =
        CONNECTIONS_MAX.min(sum(&status, "connections_per_node") + OTHER_CONNECTIONS_MAX);
    let nodes_per_address = if site.has_happened(Kind::NamePasses) { 2 } else { 1 };
    let peak = most_connections(balancer, ConnectionCount::peak);
    check("connections to a node at the peak", peak, nodes_per_address * per_node)?;
    Ok(Some(status))
}

fn lanes(status: &Value) -> impl Iterator<Item = &Value> {
    status["lanes"].as_object().expect("the status has lanes").values()
}

fn sum(status: &Value, field: &str) -> usize {
    lanes(status).map(|lane| number(&lane[field])).sum()
}

fn number(count: &Value) -> usize {
    count.as_u64().expect("the status has this count") as usize
}
