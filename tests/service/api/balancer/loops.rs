//! Balancers that have balancers among their nodes. The ports are those of a simulated machine.

use std::net::SocketAddr;
use std::time::Duration;

use leaderboard_app::balancer::BalancerConfig;
use leaderboard_app_ops::health::view::ClusterView;
use raft_testkit::World;
use serde_json::json;
use service_tests::polling::wait_until;
use service_tests::worlds::{run_in_simulation, seed};

use super::fake::{Action, Node, ProbeReply};
use super::harness::{TestBalancer, test_config};

fn simulate(test: impl Future<Output = ()> + 'static) {
    World::run(seed(), async |world| {
        world.set_name("localhost", address_of(0).ip());
        run_in_simulation(&world, test).await;
    });
}

fn address_of(balancer: u16) -> SocketAddr {
    ([127, 0, 0, 1], 8000 + balancer).into()
}

/// Starts the balancer with this number. Those that it lists come first, and by name.
async fn start(number: u16, balancers: &[u16], nodes: &[&Node]) -> TestBalancer {
    let mut config = BalancerConfig { listen: address_of(number), ..test_config(nodes) };
    let name = |it: &u16| format!("localhost:{}", address_of(*it).port()).parse().unwrap();
    config.nodes.splice(..0, balancers.iter().map(name));
    TestBalancer::with_config(config).await
}

#[test]
#[ignore = "slow: left to the gate"]
fn write_among_balancers_that_list_each_other_without_nodes_fails_after_few_requests() {
    simulate(async {
        let (dead, all) = (Node::dead().await, [0, 1, 2, 3]);
        let mut fronts = Vec::new();
        for number in all {
            fronts.push(start(number, &all, &[&dead]).await);
        }
        let reply = fronts[0].post("/add_vote", "{}").await;
        reply.assert_problem(503, "no_node_reachable", "not_applied", "safe");
        let mut requests = 0;
        for front in &fronts {
            requests += front.get("/lb/status").await.json()["requests"].as_u64().unwrap();
        }
        assert!((4..250).contains(&requests), "{requests}, with the probes");
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn balancers_that_list_each_other_keep_their_node() {
    simulate(async {
        let members = serde_json::from_value(json!([{ "id": 1 }])).unwrap();
        let view = ClusterView { cluster_id: Some("a".into()), members, ..ClusterView::default() };
        let node = Node::start(move |_| Action::ok(&json!(view).to_string())).await;
        node.set_probe_reply(ProbeReply::MemberOf("a"));
        let fronts = [start(0, &[0, 1], &[&node]).await, start(1, &[0], &[&node]).await];
        wait_until("rounds of discovery", || node.requests().len() >= 20).await;
        for front in &fronts {
            let status = front.get("/lb/status").await;
            assert!(status.text().contains(&node.address.to_string()), "{}", status.text());
            assert_eq!(front.post("/add_vote", "{}").await.status, 200);
        }
        assert_eq!(node.requests().iter().filter(|seen| seen.method == "POST").count(), 2);
    });
}

#[test]
fn chain_of_balancers_passes_on_answers_and_refusals() {
    simulate(async {
        let mut node = Node::replying_with_name("a").await;
        let _inner = [start(2, &[], &[&node]).await, start(1, &[2], &[]).await];
        let front = start(0, &[1], &[]).await;
        assert_eq!(front.post("/add_vote", "{}").await.text(), "a");
        node.kill().await;
        front.wait_for_health(&[false]).await;
        let begin = tokio::time::Instant::now();
        let reply = front.post("/add_vote", "{}").await;
        reply.assert_problem(503, "no_node_reachable", "not_applied", "safe");
        assert!(
            begin.elapsed() < Duration::from_secs(1),
            "a dead end is not tried again and again"
        );
        node.restart().await;
        front.wait_for_health(&[true]).await;
        assert_eq!(front.get("/top_n_scores").await.text(), "a");
    });
}
