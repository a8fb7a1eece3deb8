//! Real nodes of two clusters, with one name and one number, behind one balancer.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use leaderboard_app::balancer::{BalancerConfig, NodeAddress};
use leaderboard_app::cli::run_embedded;
use leaderboard_app_ops::health::view::ClusterView;
use serde_json::{Value, json};
use service_tests::embedded::EmbeddedCluster;
use service_tests::polling::{wait_until, with_timeout};
use service_tests::proxy::Proxy;

use super::fake::{self, Action, ProbeReply, SeenRequest};
use super::harness::{TestBalancer, test_config};

/// A cluster of one node that has its id.
async fn start_cluster() -> EmbeddedCluster {
    let cluster = EmbeddedCluster::start(1).await;
    wait_until("an id", || cluster.node(1).raft().status().cluster_id.is_some()).await;
    cluster
}

fn applied_votes(cluster: &EmbeddedCluster) -> u64 {
    cluster.node(1).raft().read_stale().boards().map(|board| board.all_time().changes()).sum()
}

/// For each of these clusters, an address that leads to its node.
async fn start_proxies(clusters: &[&EmbeddedCluster]) -> Vec<Proxy> {
    join_all(clusters.iter().map(|cluster| Proxy::start(cluster.address_of(1)))).await
}

/// A balancer without probes, so that only the check of each request protects it.
async fn start_balancer(addresses: &[Proxy]) -> TestBalancer {
    let mut config = test_config(&[]);
    config.nodes = addresses.iter().map(|proxy| proxy.address.into()).collect();
    TestBalancer::with_config(BalancerConfig { probe_interval: Duration::from_mins(10), ..config })
        .await
}

async fn post_vote(front: &TestBalancer) -> u16 {
    front.post("/add_vote?player=a", "").await.status.as_u16()
}

async fn foreign_status_per_node(front: &TestBalancer) -> Vec<bool> {
    let status = front.get("/lb/status").await.json();
    status["nodes"].as_array().unwrap().iter().map(|node| node["foreign"] == true).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn wrong_cluster_node_is_flagged_and_gets_no_writes() {
    let (own, other) = (start_cluster().await, start_cluster().await);
    let addresses = start_proxies(&[&other, &own, &own]).await;
    let front = start_balancer(&addresses).await;
    for _ in 0..9 {
        assert_eq!(post_vote(&front).await, 200);
        assert_eq!(
            front.get("/player_rankings?player=a").await.json()["score"],
            applied_votes(&own)
        );
    }
    assert_eq!((applied_votes(&own), applied_votes(&other)), (9, 0));
    assert_eq!(foreign_status_per_node(&front).await, [true, false, false]);
    let overview = front.get("/lb/cluster").await.json();
    assert_eq!(overview["nodes"][0]["cluster"], Value::Null);
    assert_eq!(overview["nodes"][1]["cluster"]["cluster_id"], overview["balancer"]["cluster_id"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn balancer_whose_nodes_change_cluster_refuses_until_its_restart() {
    let (own, other) = (start_cluster().await, start_cluster().await);
    let addresses = start_proxies(&[&own, &own, &own]).await;
    let front = start_balancer(&addresses).await;
    assert_eq!(post_vote(&front).await, 200);

    addresses[0].retarget(other.address_of(1));
    addresses[1].cut();
    addresses[2].cut();
    let noticing = async {
        while foreign_status_per_node(&front).await != [true, false, false] {
            front.get("/top_n_scores").await;
        }
    };
    with_timeout("the stranger to be noticed", noticing).await;
    assert_eq!((post_vote(&front).await, applied_votes(&other)), (503, 0));
    assert_eq!(front.post("/v1/snapshots", "").await.status, 503);
    assert_eq!(front.get("/v1/boards/default/stream").await.status, 503);

    addresses[1].retarget(other.address_of(1));
    addresses[2].retarget(other.address_of(1));
    let noticing = async {
        while foreign_status_per_node(&front).await != [true; 3] {
            assert_eq!(post_vote(&front).await, 503);
        }
    };
    with_timeout("all strangers to be noticed", noticing).await;
    let refused = front.post("/add_vote?player=a", "").await;
    assert!(refused.text().contains("restart the balancer"), "{refused:?}");
    assert!(front.get("/lb/cluster").await.text().contains("restart the balancer"));
    assert!(front.get("/lb/metrics").await.text().contains("{cause=\"cluster_replaced\"} 1"));
    let status = ["status", "--endpoints", &front.address.to_string()].map(str::to_owned);
    let ended = run_embedded(status.into(), std::future::pending()).await;
    assert!(ended.exit_code == 1 && ended.output.contains("restart the balancer"), "{ended:?}");
    assert_eq!(applied_votes(&other), 0);

    let restarted = start_balancer(&addresses).await;
    assert_eq!((post_vote(&restarted).await, applied_votes(&other)), (200, 1));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn lone_wrong_cluster_node_gets_no_writes_at_startup() {
    let (own, other) = (start_cluster().await, start_cluster().await);
    let addresses = start_proxies(&[&own, &other, &own]).await;
    [0, 2].into_iter().for_each(|at| addresses[at].cut());
    let front = start_balancer(&addresses).await;
    let refused = front.post("/add_vote?player=a", "").await;
    assert_eq!((refused.status.as_u16(), applied_votes(&other)), (503, 0));
    assert!(refused.text().contains("outdated addresses"), "{}", refused.text());
    assert_eq!(front.get("/readyz").await.status, 503);
    assert_eq!(front.get("/top_n_scores").await.status, 503);
    let stale = front.get("/top_n_scores?consistency=stale").await;
    assert_eq!((stale.status.as_u16(), stale.header("raft-cluster")), (200, Some("unconfirmed")));

    [0, 2].into_iter().for_each(|at| addresses[at].retarget(own.address_of(1)));
    let noticing = async { while foreign_status_per_node(&front).await != [false, true, false] {} };
    with_timeout("the own cluster to be noticed", noticing).await;
    assert_eq!((post_vote(&front).await, applied_votes(&own), applied_votes(&other)), (200, 1, 0));
}

/// The answer to `GET /v1/cluster`.
fn cluster_json(id: Option<&str>, members: Value) -> String {
    let members = serde_json::from_value(members).unwrap();
    json!(ClusterView { cluster_id: id.map(str::to_owned), members, ..ClusterView::default() })
        .to_string()
}

#[tokio::test]
async fn writes_proceed_if_dead_nodes_are_listed_members() {
    let silent = [fake::Node::dead().await.address, fake::Node::dead().await.address];
    let members = silent.map(|it| json!({ "id": 2, "http": it.to_string() }));
    let description = cluster_json(Some("one"), json!(members));
    let node = fake::Node::start(move |seen: &SeenRequest| match seen.header("raft-cluster") {
        Some("one" | "one;unconfirmed") => Action::ok(&description).with_header("raft-node", "1"),
        _ => Action::problem(421, "not_applied", "safe").with_header("raft-cluster", "one"),
    })
    .await;
    node.set_probe_reply(ProbeReply::MemberOf("one"));
    let mut config = test_config(&[&node]);
    config.nodes.extend(silent.map(NodeAddress::from));
    let front = TestBalancer::with_config(config).await;
    with_timeout("a write to count", async { while post_vote(&front).await != 200 {} }).await;
}

/// The first election ends between two attempts, before any probe has seen the cluster's id.
#[tokio::test]
async fn write_during_first_election_is_retried_with_new_cluster_id() {
    let has_id = AtomicBool::new(false);
    let node = fake::Node::start(move |seen: &SeenRequest| {
        if seen.method != "POST" || !has_id.swap(true, Ordering::Relaxed) {
            return Action::problem_with_code("no_leader", 503, "not_applied", "safe");
        }
        match seen.header("raft-cluster") {
            Some("new") => Action::ok("counted").with_header("raft-node", "1"),
            _ => Action::problem(421, "not_applied", "safe").with_header("raft-cluster", "new"),
        }
    })
    .await;
    let front = TestBalancer::start(&[&node]).await;
    assert_eq!(front.post("/add_vote", "{}").await.text(), "counted");
}

/// The node has lost its disk, and is about to bootstrap a second cluster.
#[tokio::test(flavor = "multi_thread")]
async fn lone_wiped_node_gets_no_writes_at_startup() {
    let mut empty = EmbeddedCluster::new(1);
    empty.start_node(1).await;
    let silent = [fake::Node::dead().await, fake::Node::dead().await];
    let mut config = test_config(&[&silent[0], &silent[1]]);
    config.nodes.push(empty.address_of(1).into());
    let front = TestBalancer::with_config(config).await;
    assert_ne!(post_vote(&front).await, 200);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn node_without_cluster_id_serves_only_status() {
    let (own, mut waiting) = (start_cluster().await, EmbeddedCluster::new(2));
    waiting.start_node(1).await;
    let addresses = start_proxies(&[&own]).await;
    let front = start_balancer(&addresses).await;
    assert_eq!(post_vote(&front).await, 200);

    addresses[0].retarget(waiting.address_of(1));
    let describing = async {
        while front.get("/v1/cluster").await.json().get("cluster_id") != Some(&Value::Null) {}
    };
    with_timeout("the node to describe itself", describing).await;
    let soon = [("request-timeout", "2s")];
    let read = front.request("GET", "/top_n_scores?consistency=stale", &soon, "").await;
    assert_eq!(read.json()["code"], "no_leader");
}

#[tokio::test]
async fn unknown_outcome_write_is_not_retried_across_clusters() {
    let cluster = Arc::new(Mutex::new("first"));
    let node = fake::Node::start(move |seen: &SeenRequest| {
        let mut cluster = cluster.lock().unwrap();
        if seen.header("raft-cluster") != Some(*cluster) {
            return Action::problem(421, "not_applied", "safe")
                .with_header("raft-cluster", *cluster);
        }
        match std::mem::replace(&mut *cluster, "second") {
            "first" => Action::problem(503, "unknown", "same_key_only"),
            _ => Action::ok("counted by the second"),
        }
    })
    .await;
    let front = TestBalancer::start(&[&node]).await;
    assert_eq!(front.post("/add_vote", "{}").await.json()["outcome"], "unknown");
    assert_eq!(front.post("/add_vote", "{}").await.json()["outcome"], "not_applied");
}

/// A shorter list would let a stranger be half of it.
#[tokio::test]
async fn member_lists_without_cluster_id_remove_no_backend() {
    let description = cluster_json(None, json!([{ "id": 3 }]));
    let describe = move |_: &SeenRequest| Action::ok(&description);
    let nodes = [fake::Node::start(describe.clone()).await, fake::Node::start(describe).await];
    nodes[0].set_probe_reply(ProbeReply::IdAndLeader(1, 0));
    nodes[1].set_probe_reply(ProbeReply::IdAndLeader(3, 0));
    let mut config = test_config(&[&nodes[0], &nodes[1]]);
    config.probe_interval = Duration::from_millis(20);
    let front = TestBalancer::with_config(config).await;
    wait_until("several rounds", || nodes[1].requests().len() >= 4).await;
    assert_eq!(foreign_status_per_node(&front).await.len(), 2);
}

/// Strangers that have taken the places of members could be most of the list later.
#[tokio::test]
async fn node_without_cluster_id_does_not_evict_member() {
    let description = cluster_json(Some("own"), json!([{ "id": 1 }]));
    let stranger = fake::Node::start(|_: &SeenRequest| Action::ok(r#"{"cluster_id":null}"#)).await;
    let member = fake::Node::start(move |_: &SeenRequest| Action::ok(&description)).await;
    stranger.set_probe_reply(ProbeReply::IdAndLeader(1, 0));
    member.set_probe_reply(ProbeReply::MemberOf("own"));
    let mut config = test_config(&[&stranger, &member]);
    config.probe_interval = Duration::from_millis(20);
    let front = TestBalancer::with_config(config).await;
    wait_until("several rounds", || stranger.requests().len() >= 4).await;
    assert_eq!(foreign_status_per_node(&front).await.len(), 2);
}

/// Its name may lead back to the member, which an open connection would never notice.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn wrong_cluster_node_is_probed_on_new_connections() {
    let (own, other) = (start_cluster().await, start_cluster().await);
    let addresses = start_proxies(&[&other, &own, &own]).await;
    let nodes = addresses.iter().map(|proxy| proxy.address.into()).collect();
    let probe_interval = Duration::from_millis(20);
    let front =
        TestBalancer::with_config(BalancerConfig { nodes, probe_interval, ..test_config(&[]) })
            .await;
    let noticing = async { while !foreign_status_per_node(&front).await[0] {} };
    with_timeout("the stranger to be noticed", noticing).await;
    addresses[0].retarget_new_connections(own.address_of(1));
    let noticing = async { while foreign_status_per_node(&front).await[0] {} };
    with_timeout("the member to be found", noticing).await;
}

/// A replaced node that missed its removal is ready for stale reads, and has the cluster's id.
#[tokio::test(flavor = "multi_thread")]
async fn leaderless_node_is_left_when_its_name_moves() {
    let replaced = fake::Node::start(|_: &SeenRequest| Action::ok("replaced")).await;
    let member = fake::Node::start(|_: &SeenRequest| Action::ok("member")).await;
    replaced.set_probe_reply(ProbeReply::IdAndLeader(3, 0));
    member.set_probe_reply(ProbeReply::IdAndLeader(3, 1));
    replaced.set_mux_support(true);
    let name = Proxy::start(replaced.address).await;
    let (nodes, probe_interval) = (vec![name.address.into()], Duration::from_millis(20));
    let front =
        TestBalancer::with_config(BalancerConfig { nodes, probe_interval, ..test_config(&[]) })
            .await;
    let has_mux = || replaced.requests().iter().any(|it| it.mux.is_some());
    let connecting = async {
        while !has_mux() {
            assert_eq!(front.get("/top_n_scores?n=1").await.text(), "replaced");
        }
    };
    with_timeout("a multiplexed connection", connecting).await;
    wait_until("a probe", || replaced.was_probed()).await;
    name.retarget_new_connections(member.address);
    let moving = async { while front.get("/top_n_scores?n=1").await.text() != "member" {} };
    with_timeout("the member to be found", moving).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn balancer_of_other_cluster_applies_no_misrouted_write() {
    let (own, other) = (start_cluster().await, start_cluster().await);
    let addresses = start_proxies(&[&own, &own, &own]).await;
    let others = start_proxies(&[&other]).await;
    let (front, stranger) = (start_balancer(&addresses).await, start_balancer(&others).await);
    assert_eq!((post_vote(&front).await, post_vote(&stranger).await), (200, 200));

    addresses[0].retarget(stranger.address);
    for _ in 0..9 {
        assert_eq!(post_vote(&front).await, 200);
    }
    assert_eq!((applied_votes(&own), applied_votes(&other)), (10, 1));
}
