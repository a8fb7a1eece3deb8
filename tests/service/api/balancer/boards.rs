//! Boards behind the balancer, on real nodes.

use std::assert_matches;

use serde_json::{Value, json};
use service_tests::access::balancer_config;
use service_tests::embedded::EmbeddedCluster;
use service_tests::response::TestResponse;

use super::fake::{Action, Node};
use super::harness::{TestBalancer, test_config};

const JSON: &[(&str, &str)] = &[("content-type", "application/json")];

#[test]
#[ignore = "slow: left to the gate"]
fn balancer_adds_idempotency_key_and_spreads_reads() {
    EmbeddedCluster::simulate(async |cluster, _, _| {
        let nodes = cluster.backends();
        let front =
            TestBalancer::with_config(balancer_config("127.0.0.1:0".parse().unwrap(), nodes)).await;
        let send = async |method, target, body: Value| {
            let reply = front.request(method, target, JSON, &body.to_string()).await;
            assert_matches!(reply.status.as_u16(), 200 | 201, "{reply:?}");
            reply
        };
        let has_key = |reply: &TestResponse| reply.header("idempotency-key").is_some();
        assert!(has_key(&send("PUT", "/v1/boards/a%2Fb", json!({})).await));
        let scores =
            json!({ "scores": [{ "player": "x", "score": 1 }, { "player": "y", "score": 2 }] });
        assert!(has_key(&send("POST", "/v1/boards/a%2Fb/scores", scores).await));

        let mut answered = Vec::new();
        for _ in 0..6 {
            let top = front.get("/v1/boards/a%2Fb/top").await.json();
            assert_eq!((&top["rows"][0]["player"], &top["of"]), (&json!("y"), &json!(2)));
            let asked = json!({ "players": ["x"] });
            let group = send("POST", "/v1/boards/a%2Fb/players:batchGet", asked).await;
            assert!(!has_key(&group));
            assert_eq!(group.json()["players"][0]["rank"], 2);
            answered.push(group.header("raft-node").unwrap().to_owned());
        }
        let (page, head) = (front.get("/").await, front.request("HEAD", "/", &[], "").await);
        assert_eq!(head.header("content-length"), Some(&*page.body.len().to_string()));
        answered.sort_unstable();
        answered.dedup();
        assert!(answered.len() > 1, "only node {answered:?} was asked");
        assert!(has_key(&send("DELETE", "/v1/players/x", json!({})).await));
    });
}

/// The first node keeps its copy of the request, as a paused one does, and passes it on much later.
#[test]
fn delayed_duplicate_of_rejected_delete_has_no_effect() {
    EmbeddedCluster::simulate(async |cluster, _, _| {
        let paused = Node::start(|_| Action::Disconnect).await;
        let mut config = test_config(&[&paused]);
        config.nodes.push(cluster.address_of(1).into());
        let front = TestBalancer::with_config(config).await;
        let refused = front.request("DELETE", "/v1/boards/cup", &[], "").await;
        assert_eq!(
            (refused.status.as_u16(), &refused.json()["outcome"]),
            (404, &json!("not_applied"))
        );
        assert_eq!(front.request("PUT", "/v1/boards/cup", JSON, "{}").await.status, 201);

        let copy = &paused.requests()[0];
        front
            .request("DELETE", &copy.target, &[("idempotency-key", copy.idempotency_key())], "")
            .await;
        assert_eq!(front.get("/v1/boards/cup").await.status, 200);
    });
}
