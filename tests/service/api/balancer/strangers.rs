//! Another web server at the address of a node.

use std::time::Duration;

use http::{HeaderValue, StatusCode};
use leaderboard_app::balancer::BalancerConfig;
use service_tests::worlds::simulate;

use super::fake::{Action, Node, ProbeReply};
use super::harness::{TestBalancer, test_config};
use super::mux::{Transport, both_ways};

const KEY: [(&str, &str); 1] = [("authorization", "Bearer secret")];

const STATUSES: [StatusCode; 4] =
    [StatusCode::OK, StatusCode::FOUND, StatusCode::NOT_FOUND, StatusCode::INTERNAL_SERVER_ERROR];

both_ways!(simulate:
    stranger_between_two_probes_gets_no_request_and_no_key,
    write_answered_by_stranger_has_unknown_outcome,
    read_answered_by_stranger_goes_to_next_node,
    request_refused_by_proxy_ejects_no_node,
);

fn config_without_probes(nodes: &[&Node]) -> BalancerConfig {
    let nodes_key = Some(HeaderValue::from_static("Bearer own"));
    BalancerConfig { probe_interval: Duration::from_mins(10), nodes_key, ..test_config(nodes) }
}

async fn stranger_between_two_probes_gets_no_request_and_no_key(way: Transport) {
    for status in STATUSES {
        let (mut gone, node) =
            (Node::replying_with_name("a").await, Node::replying_with_name("b").await);
        let nodes = [&gone, &node];
        let front = way.start_with_config(config_without_probes(&nodes), &nodes).await;
        gone.kill().await;
        gone.set_stranger(Some(status));
        gone.restart().await;
        assert_eq!(front.request("GET", "/lb/cluster", &KEY, "").await.status, 200);
        for line in ["POST /add_vote", "GET /top_n_scores", "GET /v1/boards/b/stream"].repeat(2) {
            let (method, target) = line.split_once(' ').unwrap();
            assert_eq!(front.request(method, target, &KEY, "").await.text(), "b", "{line}");
        }
        let got_only_probes = gone.requests().iter().all(|seen| {
            seen.target == "/readyz?level=stale" && seen.header("authorization").is_none()
        });
        assert!(got_only_probes && !gone.requests().is_empty(), "{:?}", gone.requests());
    }
}

/// The connection stays open, as one to a proxy does.
async fn write_answered_by_stranger_has_unknown_outcome(way: Transport) {
    for status in STATUSES {
        let node = Node::replying_with_name("a").await;
        let front = way.start_with_config(config_without_probes(&[&node]), &[&node]).await;
        assert_eq!(front.get("/top_n_scores").await.text(), "a");
        node.set_stranger(Some(status));
        let reply = front.post("/add_vote", "{}").await;
        reply.assert_problem(503, "no_node_reachable", "unknown", "same_key_only");
        let reply = front.post("/add_vote", "{}").await;
        reply.assert_problem(503, "no_node_reachable", "not_applied", "safe");
        assert_eq!(node.requests().iter().filter(|seen| seen.method == "POST").count(), 1);
    }
}

async fn read_answered_by_stranger_goes_to_next_node(way: Transport) {
    for status in STATUSES {
        let nodes = [Node::replying_with_name("a").await, Node::replying_with_name("b").await];
        let nodes = nodes.each_ref();
        let front = way.start_with_config(config_without_probes(&nodes), &nodes).await;
        front.get("/top_n_scores").await;
        front.get("/top_n_scores").await;
        nodes[0].set_stranger(Some(status));
        for _ in 0..2 {
            assert_eq!(front.get("/top_n_scores").await.text(), "b");
        }
        assert!(nodes[0].requests().iter().any(|seen| seen.target == "/top_n_scores"));
    }
}

async fn request_refused_by_proxy_ejects_no_node(way: Transport) {
    let node = Node::start(|_| Action::Foreign(StatusCode::BAD_REQUEST)).await;
    let front = way.start_balancer(&[&node]).await;
    let reply = front.post("/add_vote?player=100%", "").await;
    reply.assert_problem(503, "no_node_reachable", "unknown", "same_key_only");
    assert_eq!(front.ejections().await, 0);
}

#[test]
fn probe_answered_by_stranger_takes_address_out_until_node_returns() {
    simulate(async {
        let node = Node::replying_with_name("a").await;
        let front = TestBalancer::start(&[&node]).await;
        node.set_stranger(Some(StatusCode::OK));
        front.wait_for_health(&[false]).await;
        let status = front.get("/lb/status").await;
        assert!(status.text().contains("not a leaderboard node"), "{}", status.text());
        node.set_stranger(None);
        front.wait_for_health(&[true]).await;
        assert_eq!(front.post("/add_vote", "{}").await.text(), "a");
    });
}

/// Each probe times out, and a first probe and a request together take longer than an attempt may.
#[test]
#[ignore = "slow: left to the gate"]
fn slow_node_keeps_getting_requests() {
    simulate(async {
        let node = Node::replying_with_name("a").await;
        node.set_delay(Duration::from_millis(2700));
        let front =
            TestBalancer::with_flags(&[&node], "--try-timeout 3s --request-timeout 13500ms").await;
        front.wait_for_health(&[false]).await;
        for _ in 0..3 {
            assert_eq!(front.post("/add_vote", "{}").await.text(), "a");
        }
    });
}

#[test]
fn node_that_closes_each_connection_gets_requests() {
    simulate(async {
        let node = Node::start(|_| Action::ok("a").with_header("connection", "close")).await;
        node.set_probe_reply(ProbeReply::Closing);
        let front = TestBalancer::start(&[&node]).await;
        assert_eq!(front.post("/v1/snapshots", "").await.text(), "a");
    });
}
