//! `GET /lb/metrics`: the balancer's counters, in Prometheus' text format. Nodes have `/metrics`.

use std::sync::Once;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use leaderboard_app_ops::health::{Finding, append_finding_metric};
use leaderboard_app_ops::recorder;
use metrics::{counter, describe_counter, describe_gauge, gauge};
use tokio::time::Instant;

use crate::counters::Counters;
use crate::forward::Forwarder;
use crate::nodes::node::NodeSnapshot;

/// Renders the balancer's counters, which other modules keep and this one only reads.
pub(crate) fn render(
    counters: &Counters,
    forwarder: &Forwarder,
    slow_start: Duration,
    found: &[Finding],
) -> Bytes {
    describe_metrics();
    let now = |count: &AtomicU64| count.load(Ordering::Relaxed);
    let retries = forwarder.retry_counters();
    for (reason, count) in [
        ("unreachable", &retries.unreachable),
        ("broken", &retries.broken),
        ("refused", &retries.refused),
    ] {
        counter!("balancer_retries_total", "reason" => reason).absolute(now(count));
    }
    counter!("balancer_requests_total").absolute(now(&counters.requests));
    counter!("balancer_requests_failed_total").absolute(now(&counters.failed));
    for (kind, lane) in forwarder.lane_limits().status_report() {
        gauge!("balancer_requests_in_progress", "kind" => kind).set(lane.in_progress as f64);
        gauge!("balancer_requests_waiting", "kind" => kind).set(lane.waiting as f64);
        counter!("balancer_requests_dropped_total", "kind" => kind).absolute(lane.dropped);
    }
    let gauges = [
        ("balancer_requests_in_flight", &counters.in_flight),
        ("balancer_connections", &counters.connections),
    ];
    for (name, count) in gauges {
        gauge!(name).set(count.load(Ordering::Relaxed) as f64);
    }
    let budgets = forwarder.budgets();
    for (of, budget) in [("reads", &budgets.reads), ("writes", &budgets.writes)] {
        let budget = budget.status_report(Instant::now());
        counter!("balancer_retries_denied_total", "of" => of).absolute(budget.denied);
        gauge!("balancer_retry_budget", "of" => of).set(budget.retries_max as f64);
        gauge!("balancer_retry_budget_used", "of" => of).set(budget.retries as f64);
    }
    let mut text = recorder::render();
    append_finding_metric(&mut text, found);
    let nodes = forwarder.nodes().all();
    let mut tell = |name, kind, help, value: fn(NodeSnapshot) -> f64| {
        let series = nodes
            .iter()
            .map(|node| (node.address().to_string(), value(node.status_report(slow_start))));
        recorder::append_metric(&mut text, (name, kind, help), "node", series);
    };
    tell(
        "balancer_node_healthy",
        "gauge",
        "1 while this node is in use; otherwise it is only tried after the others",
        |now| f64::from(u8::from(now.is_healthy())),
    );
    tell(
        "balancer_node_share",
        "gauge",
        "This node's share of the requests, relative to the other nodes; 0 while it is excluded",
        |now| now.share,
    );
    tell(
        "balancer_node_ejections_total",
        "counter",
        "Times that this node was excluded because a request or a probe failed",
        |now| now.ejection.ejections as f64,
    );
    text.into()
}

fn describe_metrics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        describe_counter!(
            "balancer_retries_total",
            "Tries without an answer to pass on, by reason: unreachable, broken or silent \
             connection, refused by the node"
        );
        describe_counter!(
            "balancer_retries_denied_total",
            "Requests that were not retried because the retry budget was used up"
        );
        describe_gauge!(
            "balancer_retry_budget",
            "Retries that are allowed in ten seconds at the \
            current load"
        );
        describe_gauge!("balancer_retry_budget_used", "Retries in the last ten seconds");
        describe_counter!(
            "balancer_requests_total",
            "Requests from clients, without those for \
            /lb/"
        );
        describe_gauge!("balancer_requests_in_flight", "Requests without an answer yet");
        describe_gauge!(
            "balancer_requests_in_progress",
            "Places in a lane that requests have taken; a heavy request takes several"
        );
        describe_gauge!(
            "balancer_requests_waiting",
            "Requests that wait for a place in their lane"
        );
        describe_counter!(
            "balancer_requests_dropped_total",
            "Requests that got no place or connection in time, and were refused as overloaded"
        );
        describe_counter!(
            "balancer_requests_failed_total",
            "Requests that the balancer itself answered with a status of 500 or more"
        );
        describe_gauge!("balancer_connections", "Connected clients");
        describe_gauge!("balancer_viewers", "Clients that follow a shared stream");
        describe_gauge!("balancer_shared_streams", "Different lists that they follow");
        // So that they are there before the first viewer.
        gauge!("balancer_viewers").increment(0);
        gauge!("balancer_shared_streams").increment(0);
    });
}
