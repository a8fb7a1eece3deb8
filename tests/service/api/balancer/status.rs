//! The balancer's report on itself and the nodes.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use service_tests::worlds::simulate;
use tokio::task::JoinSet;

use super::fake::{Action, Node, SeenRequest};
use super::harness::{TestBalancer, test_config};

fn cluster_view_reply(seen: &SeenRequest) -> Action {
    match seen.target.as_str() {
        "/v1/cluster" => Action::ok(&json!({"node": 1, "role": "leader", "term": 3}).to_string()),
        other => Action::ok(other),
    }
}

#[tokio::test]
async fn overview_aggregates_all_node_views() {
    let nodes = [
        Node::start(cluster_view_reply).await,
        Node::dead().await,
        Node::replying_with_name("no JSON").await,
    ];
    let front = TestBalancer::start(&nodes.each_ref()).await;
    front.wait_for_health(&[true, false, true]).await;
    let reply = front.get("/lb/cluster").await;
    assert_eq!(reply.header("content-type"), Some("application/json"));
    assert_eq!(reply.header("cache-control"), Some("no-store"));
    let overview = reply.json();

    let [first, dead, strange] = [0, 1, 2].map(|index| &overview["nodes"][index]);
    assert_eq!(first["address"], nodes[0].address.to_string());
    assert_eq!((&first["reachable"], &first["healthy"]), (&json!(true), &json!(true)));
    assert_eq!(first["cluster"], json!({"node": 1, "role": "leader", "term": 3}));
    assert!(first.get("error").is_none());

    assert_eq!(dead["address"], nodes[1].address.to_string());
    assert_eq!((&dead["reachable"], &dead["healthy"]), (&json!(false), &json!(false)));
    assert!(dead["error"].as_str().unwrap().contains("refused"), "{dead}");
    assert!(dead["since_ms"].is_u64());
    assert!(dead.get("cluster").is_none());

    assert_eq!(strange["reachable"], false);
    assert!(strange["error"].as_str().unwrap().contains("not JSON"), "{strange}");
    assert!(overview["balancer"]["uptime_ms"].is_u64());
}

#[test]
fn overview_times_out_on_hung_node() {
    simulate(async {
        let nodes = [Node::start(|_| Action::Hang).await, Node::start(cluster_view_reply).await];
        let mut config = test_config(&nodes.each_ref());
        config.probe_timeout = Duration::from_millis(200);
        let front = TestBalancer::with_config(config).await;
        let overview = front.get("/lb/cluster").await.json();
        assert_eq!(overview["nodes"][0]["reachable"], false);
        assert!(overview["nodes"][0]["error"].as_str().unwrap().contains("no answer within"));
        assert_eq!(overview["nodes"][1]["cluster"]["term"], 3);
    });
}

#[test]
fn concurrent_overview_requests_are_coalesced() {
    simulate(async {
        let node = Node::start(cluster_view_reply).await;
        let front = Arc::new(TestBalancer::start(&[&node]).await);
        let mut pages = JoinSet::new();
        for _ in 0..20 {
            let front = Arc::clone(&front);
            pages.spawn(async move { front.get("/lb/cluster").await.status.as_u16() });
        }
        assert_eq!(pages.join_all().await, [200; 20]);
        let asked = node.requests().len();
        assert!(asked < 20, "the node was asked {asked} times");
    });
}

#[tokio::test]
async fn status_counts_requests_retries_and_failures() {
    let nodes = [Node::start(|_| Action::Disconnect).await, Node::replying_with_name("a").await];
    let front = TestBalancer::start(&nodes.each_ref()).await;
    front.get("/").await;
    let status = front.get("/lb/status").await.json();
    assert_eq!((&status["requests"], &status["in_flight"]), (&json!(1), &json!(0)));
    assert_eq!(status["retries"], json!({"unreachable": 0, "broken": 1, "refused": 0}));
    let broken = &status["nodes"][0];
    assert_eq!((&broken["tries"], &broken["failures"]), (&json!(1), &json!(1)));
    assert!(!broken["last_error"].as_str().unwrap().is_empty());
    assert_eq!(status["nodes"][1]["tries"], 1);
    assert!(status["connections"].as_u64().unwrap() >= 1);
}

#[tokio::test]
async fn unknown_lb_path_or_method_returns_problem() {
    let node = Node::replying_with_name("a").await;
    let front = TestBalancer::start(&[&node]).await;
    front.get("/lb/nothing").await.assert_problem(404, "unknown_path", "not_applied", "never");
    front.get("/lb/refused").await.assert_problem(404, "unknown_path", "not_applied", "never");
    let reply = front.post("/lb/status", "").await;
    reply.assert_problem(405, "method_not_allowed", "not_applied", "never");
    assert_eq!(reply.header("allow"), Some("GET, HEAD"));
    assert!(node.requests().is_empty(), "the balancer's own paths are not forwarded");
}

#[tokio::test]
async fn balancer_metrics_do_not_shadow_node_metrics() {
    let nodes =
        [Node::start(|_| Action::Disconnect).await, Node::replying_with_name("of a node").await];
    let front = TestBalancer::start(&nodes.each_ref()).await;
    assert_eq!(front.get("/metrics").await.text(), "of a node");
    let reply = front.get("/lb/metrics").await;
    assert_eq!(reply.header("content-type"), Some("text/plain; version=0.0.4; charset=utf-8"));
    // All balancers of this process share the metrics.
    let retries = "\nbalancer_retries_total{reason=\"broken\"} ";
    let (_, count) = reply.text().split_once(retries).expect("it is there");
    assert!(!count.starts_with('0'), "{}", reply.text());
    let node = format!("balancer_node_healthy{{node=\"{}\"}} ", nodes[1].address);
    assert!(reply.text().contains(&format!("{node}1\n")), "{}", reply.text());
}

#[tokio::test]
async fn request_id_is_propagated_end_to_end() {
    let nodes = [Node::start(|_| Action::Disconnect).await, Node::replying_with_name("a").await];
    let front = TestBalancer::start(&nodes.each_ref()).await;
    let given = front.request("GET", "/", &[("x-request-id", "mine")], "").await;
    assert_eq!(given.header("x-request-id"), Some("mine"));
    let made = front.get("/").await;
    let made = made.header("x-request-id").expect("it has one");
    for node in &nodes {
        for (seen, id) in node.requests().iter().zip(["mine", made]) {
            assert_eq!(seen.header("x-request-id"), Some(id));
        }
    }
    let refused = front.request("TRACE", "/", &[("x-request-id", "mine")], "").await;
    assert_eq!((refused.status.as_u16(), refused.header("x-request-id")), (405, Some("mine")));
}
