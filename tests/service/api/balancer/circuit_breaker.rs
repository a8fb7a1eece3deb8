//! Ejection of nodes that answer probes but fail requests, and their return.

use std::time::Duration;

use futures_util::future::join_all;
use http::Response;
use http_body_util::Full;
use serde_json::Value;
use service_tests::polling::with_timeout;

use super::fake::{Action, Node};
use super::harness::{TestBalancer, test_config};
use super::mux::{Transport, both_ways};

both_ways![simulate:
    #[ignore = "slow: left to the gate"]
    recovered_node_gets_slow_start,
    #[ignore = "slow: left to the gate"]
    node_passing_probes_but_failing_requests_is_ejected,
    #[ignore = "slow: left to the gate"]
    timeouts_eject_node_only_if_others_answer,
    node_requiring_tls_is_skipped,
];

async fn node_status(front: &TestBalancer, node: usize) -> Value {
    front.get("/lb/status").await.json()["nodes"][node].take()
}

async fn recovered_node_gets_slow_start(way: Transport) {
    let mut nodes = [Node::replying_with_name("a").await, Node::replying_with_name("b").await];
    let mut config = test_config(&nodes.each_ref());
    config.slow_start = Duration::from_hours(24);
    let front = way.start_with_config(config, &nodes.each_ref()).await;
    assert_eq!(node_status(&front, 0).await["share"], 1.0, "it was never out");
    nodes[0].kill().await;
    front.get("/").await;
    front.get("/").await;
    front.wait_for_health(&[false, true]).await;
    assert_eq!(node_status(&front, 0).await["share"], 0.0);
    nodes[0].restart().await;
    front.wait_for_health(&[true, true]).await;
    let now = node_status(&front, 0).await;
    assert_eq!((&now["place"], &now["share"]), (&"in".into(), &0.1.into()));
    assert_eq!(now["ejections"], 1);

    let before = nodes[0].requests().len();
    for _ in 0..110 {
        assert_eq!(front.get("/").await.status, 200);
    }
    let got = nodes[0].requests().len() - before;
    assert!((5..=15).contains(&got), "one in eleven, not {got} of 110");
    let metrics = front.get("/lb/metrics").await;
    let share = format!("balancer_node_share{{node=\"{}\"}} 0.1\n", nodes[0].address);
    assert!(metrics.text().contains(&share), "{}", metrics.text());
}

async fn node_passing_probes_but_failing_requests_is_ejected(way: Transport) {
    let broken = || Response::builder().status(500).body(Full::default()).unwrap();
    let nodes = [Node::replying_with_name("a").await, Node::replying_with_name("b").await];
    let front = way.start_balancer(&nodes.each_ref()).await;
    nodes[0].set_behaviour(move |_| Action::Reply(broken()));
    let resting = async {
        loop {
            let before = node_status(&front, 0).await;
            let mut all_are_good = true;
            for _ in 0..4 {
                all_are_good &= front.get("/").await.status == 200;
            }
            let after = node_status(&front, 0).await;
            let rested = before["place"] == "resting" && after["place"] == "resting";
            if rested && before["ejections"] == after["ejections"] {
                assert!(all_are_good, "{after}");
                return after;
            }
        }
    };
    let now = with_timeout("it to rest", resting).await;
    assert_eq!(now["healthy"], false);
    assert!(now["last_error"].as_str().unwrap().contains("500"), "{now}");
}

async fn timeouts_eject_node_only_if_others_answer(way: Transport) {
    let late = || Action::problem(504, "not_applied", "safe");
    let nodes = [Node::replying_with_name("a").await, Node::replying_with_name("b").await];
    let front = way.start_balancer(&nodes.each_ref()).await;
    nodes[0].set_behaviour(move |_| late());
    while node_status(&front, 0).await["ejections"] == 0 {
        assert_eq!(front.get("/").await.text(), "b");
    }
    assert_eq!(node_status(&front, 1).await["ejections"], 0);
    // The request may be the cause, not the node.
    let front = way.start_balancer(&nodes.each_ref()).await;
    nodes[1].set_behaviour(move |_| late());
    for reply in join_all((0..8).map(|_| front.get("/"))).await {
        assert_eq!(reply.status, 504);
    }
    for node in [0, 1] {
        assert_eq!(node_status(&front, node).await["ejections"], 0);
    }
}

/// This is the state right after a start, before the first probe.
async fn node_requiring_tls_is_skipped(way: Transport) {
    let refusal = || {
        let body = r#"{"code":"tls_required","outcome":"not_applied","retry":"never"}"#;
        let response = Response::builder().status(400);
        response.header("content-type", "application/problem+json").body(Full::from(body)).unwrap()
    };
    let nodes = [Node::replying_with_name("a").await, Node::replying_with_name("b").await];
    let front = way.start_balancer(&nodes.each_ref()).await;
    nodes[0].set_behaviour(move |_| Action::Reply(refusal()));
    for _ in 0..4 {
        assert_eq!(front.post("/add_vote", "{}").await.text(), "b");
    }
    assert_ne!(node_status(&front, 0).await["ejections"], 0);
}
