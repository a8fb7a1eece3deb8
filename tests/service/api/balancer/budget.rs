//! The retry budget: how often the balancer repeats requests when too many fail.

use std::sync::Arc;

use tokio::task::JoinSet;

use super::fake::{Action, Node, ProbeReply};
use super::harness::TestBalancer;
use super::mux::{Transport, both_ways};

both_ways![simulate:
    exhausted_budget_allows_one_attempt,
    #[ignore = "slow: left to the gate"]
    exhausted_budget_still_skips_dead_node,
];

/// Makes so many requests fail that no retry is left for the next ten seconds.
async fn exhaust_budget(way: Transport, nodes: &[&Node]) -> Arc<TestBalancer> {
    let front = Arc::new(way.start_balancer(nodes).await);
    nodes.iter().for_each(|node| node.set_behaviour(|_| Action::Disconnect));
    let mut clients = JoinSet::new();
    // A hundred retries are free, and each of these requests uses three.
    for _ in 0..50 {
        let front = Arc::clone(&front);
        clients.spawn(async move { front.post("/add_vote", "{}").await.status.as_u16() });
    }
    assert_eq!(clients.join_all().await, [503; 50]);
    let budget = front.get("/lb/status").await.json()["retry_budget"]["writes"].take();
    assert_eq!((&budget["retries"], &budget["retries_max"]), (&100.into(), &100.into()));
    assert!(budget["denied"].as_u64().unwrap() > 0, "{budget}");
    front
}

async fn exhausted_budget_allows_one_attempt(way: Transport) {
    let nodes = [Node::replying_with_name("a").await, Node::replying_with_name("b").await];
    let front = exhaust_budget(way, &nodes.each_ref()).await;
    let tries = || nodes.iter().map(|node| node.requests().len()).sum::<usize>();
    let before = tries();
    let reply = front.post("/add_vote", "{}").await;
    assert_eq!(tries() - before, 1);
    reply.assert_problem(503, "no_node_reachable", "unknown", "same_key_only");
    let detail = reply.json()["detail"].as_str().unwrap().to_owned();
    assert!(detail.contains("too many requests have failed"), "{detail}");

    nodes
        .iter()
        .for_each(|node| node.set_behaviour(|_| Action::problem(504, "unknown", "same_key_only")));
    let before = tries();
    let reply = front.post("/add_vote", "{}").await;
    assert_eq!((tries() - before, reply.status.as_u16()), (1, 504));
    assert_eq!(reply.json()["code"], "x", "the node's own words");
}

async fn exhausted_budget_still_skips_dead_node(way: Transport) {
    // The order of the requests before decides which node is asked first, and the first one that
    // answers gets the later requests.
    for _ in 0..20 {
        if dead_node_was_tried(way).await {
            return;
        }
    }
    panic!("the dead node was never asked first");
}

/// Six requests with one dead node, which cost no answer. Returns whether that node was asked.
async fn dead_node_was_tried(way: Transport) -> bool {
    let mut nodes = [Node::replying_with_name("a").await, Node::replying_with_name("b").await];
    let front = exhaust_budget(way, &nodes.each_ref()).await;
    // The balancer considers both nodes down, so it may try either one first. Their probes must
    // fail too: a successful one would bring a node back before the test looks.
    nodes.iter().for_each(|node| node.set_probe_reply(ProbeReply::NotReady));
    front.wait_for_health(&[false, false]).await;
    nodes[0].set_behaviour(|_| Action::ok("a"));
    nodes[1].kill().await;
    let unreachable =
        async || front.get("/lb/status").await.json()["retries"]["unreachable"].as_u64().unwrap();
    let before = unreachable().await;
    for _ in 0..6 {
        assert_eq!(front.post("/add_vote", "{}").await.text(), "a");
    }
    unreachable().await > before
}
