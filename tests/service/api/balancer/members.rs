//! Real nodes that join and leave the cluster while a balancer runs.

use std::net::SocketAddr;
use std::time::Duration;

use http::HeaderValue;
use leaderboard_app::balancer::BalancerConfig;
use leaderboard_app::cli::run_embedded;
use leaderboard_app::protection::Access;
use serde_json::json;
use service_tests::access::balancer_config;
use service_tests::embedded::EmbeddedCluster;
use service_tests::polling::{wait_until, with_timeout};
use service_tests::response::TestResponse;

use super::harness::TestBalancer;

const KEY: (&str, &str) = ("authorization", "Bearer play");

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn balancer_follows_members_joining_and_leaving() {
    let directory = tempfile::tempdir().unwrap();
    // `printf play | sha256sum`
    let hash = "aba4cc9b8af82df5d4efaade764d6a77466453f3e4156bb0b4e489710516b1c3";
    std::fs::write(directory.path().join("keys"), format!("o admin sha256:{hash}")).unwrap();
    let mut cluster = EmbeddedCluster::new(1);
    cluster.configure(|it| {
        it.raft.advertise = Some(it.raft.listen.to_string());
        it.protection.access = Access::Keys(directory.path().join("keys"));
    });
    let [first, second] = [1, 2].map(|id| cluster.address_of(id));
    cluster.start_node(1).await;
    cluster.allow_second_voter().await;
    wait_until("an id", || cluster.node(1).raft().status().cluster_id.is_some()).await;
    let config = BalancerConfig {
        probe_interval: Duration::from_millis(50),
        nodes_key: Some(HeaderValue::from_static(KEY.1)),
        ..balancer_config("127.0.0.1:0".parse().unwrap(), vec![first.into()])
    };
    let front = TestBalancer::with_config(config).await;
    let send = async |method, target: &str, body: &str| -> TestResponse {
        let json = (!body.is_empty()).then_some(("content-type", "application/json"));
        let headers: Vec<_> = json.into_iter().chain([KEY]).collect();
        let reply = front.request(method, target, &headers, body).await;
        assert_eq!(reply.status, 200, "{reply:?}");
        reply
    };
    let until_used = async |nodes: &[SocketAddr]| {
        let wanted: Vec<_> = nodes.iter().map(ToString::to_string).collect();
        loop {
            let status = send("GET", "/lb/status", "").await.json();
            let used = status["nodes"].as_array().unwrap().iter();
            let used: Vec<_> = used.map(|node| node["address"].as_str().unwrap()).collect();
            if used == wanted {
                return;
            }
            send("GET", "/top_n_scores", "").await;
        }
    };
    let outdated = async || send("GET", "/lb/status", "").await.json()["outdated_nodes"].take();
    send("POST", "/add_vote?player=a", "").await;

    cluster.start_node(2).await;
    let member = json!({ "id": 2, "raft": cluster.raft_address_of(2).to_string() }).to_string();
    send("POST", "/v1/cluster/members", &member).await;
    with_timeout("the new node to be used", until_used(&[first, second])).await;
    assert_eq!(outdated().await, json!(null));

    send("DELETE", "/v1/cluster/members/1", "").await;
    with_timeout("the old node to be left out", until_used(&[second])).await;
    let listed = json!([first.to_string()]);
    with_timeout("the list to be outdated", async { while outdated().await != listed {} }).await;
    let line = format!("status --endpoints {} --api-key play", front.address);
    let words = line.split(' ').map(str::to_owned).collect();
    let status = run_embedded(words, std::future::pending()).await;
    assert!(status.output.contains("would refuse writes after its next start"), "{status:?}");
    with_timeout("the old node to stop", cluster.stop(1)).await;
    let ranking = send("GET", "/player_rankings?player=a", "").await.json();
    assert_eq!(ranking["score"], 1);
    with_timeout("the new node to stop", cluster.stop(2)).await;
}
