//! Real nodes that join and leave the cluster while a balancer runs.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use http::HeaderValue;
use leaderboard_app::balancer::BalancerConfig;
use leaderboard_app::cli::run_embedded;
use leaderboard_app::node::Node;
use leaderboard_app::protection::Access;
use raft_grpc::{NodeConfig, NodeId};
use serde_json::json;
use service_tests::access::balancer_config;
use service_tests::cluster::free_address_array;
use service_tests::polling::{wait_until, with_timeout};
use service_tests::response::TestResponse;

use super::harness::TestBalancer;
use crate::server::long_timeout_settings;

const KEY: (&str, &str) = ("authorization", "Bearer play");

/// A node that listens at `at` for the others. Node 1 bootstraps the cluster, the others join it.
async fn start_node(id: u64, at: SocketAddr, first: SocketAddr, directory: &Path) -> Node {
    let (local, id) = (SocketAddr::new(at.ip(), 0), NodeId::new(id).unwrap());
    let peers = BTreeMap::from([(NodeId::new(1).unwrap(), first.to_string())]);
    let mut raft = NodeConfig::new("growing", id, directory.join(id.to_string()), at, peers);
    raft.join = id.get() != 1;
    raft.advertise = Some(at.to_string());
    let mut settings = long_timeout_settings(raft, local);
    settings.protection.access = Access::Keys(directory.join("keys"));
    Node::start(settings).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn balancer_follows_members_joining_and_leaving() {
    let directory = tempfile::tempdir().unwrap();
    // `printf play | sha256sum`
    let hash = "aba4cc9b8af82df5d4efaade764d6a77466453f3e4156bb0b4e489710516b1c3";
    std::fs::write(directory.path().join("keys"), format!("o admin sha256:{hash}")).unwrap();
    let free = free_address_array::<2>();
    let first = start_node(1, free[0], free[0], directory.path()).await;
    wait_until("an id", || first.raft().status().cluster_id.is_some()).await;
    let config = BalancerConfig {
        probe_interval: Duration::from_millis(50),
        nodes_key: Some(HeaderValue::from_static(KEY.1)),
        ..balancer_config("127.0.0.1:0".parse().unwrap(), vec![first.http_address().into()])
    };
    let front = TestBalancer::with_config(config).await;
    let send = async |method, target: &str, body: &str| -> TestResponse {
        let json = (!body.is_empty()).then_some(("content-type", "application/json"));
        let headers: Vec<_> = json.into_iter().chain([KEY]).collect();
        let reply = front.request(method, target, &headers, body).await;
        assert_eq!(reply.status, 200, "{reply:?}");
        reply
    };
    let until_used = async |nodes: &[&Node]| {
        let wanted: Vec<_> = nodes.iter().map(|node| node.http_address().to_string()).collect();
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

    let second = start_node(2, free[1], free[0], directory.path()).await;
    let member = json!({ "id": 2, "raft": free[1].to_string() }).to_string();
    send("POST", "/v1/cluster/members", &member).await;
    with_timeout("the new node to be used", until_used(&[&first, &second])).await;
    assert_eq!(outdated().await, json!(null));

    send("DELETE", "/v1/cluster/members/1", "").await;
    with_timeout("the old node to be left out", until_used(&[&second])).await;
    let listed = json!([first.http_address().to_string()]);
    with_timeout("the list to be outdated", async { while outdated().await != listed {} }).await;
    let line = format!("status --endpoints {} --api-key play", front.address);
    let words = line.split(' ').map(str::to_owned).collect();
    let status = run_embedded(words, std::future::pending()).await;
    assert!(status.output.contains("would refuse writes after its next start"), "{status:?}");
    with_timeout("the old node to stop", first.stop()).await.unwrap();
    let ranking = send("GET", "/player_rankings?player=a", "").await.json();
    assert_eq!(ranking["score"], 1);
    with_timeout("the new node to stop", second.stop()).await.unwrap();
}
