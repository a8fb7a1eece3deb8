//! Requests that wait at a node while the leader changes, or while that node stalls.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use crate::fake::{Act, Node, Probes, until};
use crate::front::{Front, config};
use crate::trunks::{Way, both_ways};

both_ways![simulate:
    write_at_a_replaced_leader_goes_to_its_successor,
    slow_write_without_an_election_is_sent_once,
    request_that_stalls_nodes_does_not_reach_all,
];

const NEVER: Duration = Duration::from_secs(3600);

/// A balancer that sends writes to the first node, and whose timeouts end no try.
async fn led_by_first(way: Way, nodes: &[Node; 3], probe_timeout: Duration) -> Front {
    let mut config = config(&nodes.each_ref());
    (config.try_timeout, config.request_timeout) = (NEVER, NEVER);
    config.probe_timeout = probe_timeout;
    for (id, node) in (1..).zip(nodes) {
        node.answer_probes(Probes::Names(id, 1));
        let id = id.to_string();
        node.behave(move |_| {
            Act::ok(&id).with_header("raft-node", &id).with_header("raft-leader", "1")
        });
    }
    let front = way.with(config, &nodes.each_ref()).await;
    while front.get("/").await.text() != "1" {}
    front
}

async fn three() -> [Node; 3] {
    [Node::named("").await, Node::named("").await, Node::named("").await]
}

/// The idempotency keys of the writes that a node has got.
fn keys(node: &Node) -> Vec<String> {
    let writes = node.seen().into_iter().filter(|seen| seen.method == "POST");
    writes.map(|seen| seen.key().to_owned()).collect()
}

async fn write_at_a_replaced_leader_goes_to_its_successor(way: Way) {
    // It has vanished, is cut off and does not know yet, knows it, or has handed over and hangs.
    for former in [Probes::Silent, Probes::Names(1, 1), Probes::Names(1, 0), Probes::Names(1, 3)] {
        let nodes = three().await;
        let front = led_by_first(way, &nodes, NEVER).await;
        nodes[0].behave(|_| Act::Hang);
        let election = async {
            until("the write to be at the leader", || !keys(&nodes[0]).is_empty()).await;
            nodes[0].answer_probes(former);
            nodes[1].answer_probes(Probes::Names(2, 3));
            nodes[2].answer_probes(Probes::Names(3, 3));
        };
        let (reply, ()) = tokio::join!(front.post("/add_vote", "{}"), election);
        assert_eq!(reply.text(), "3");
        assert_eq!(keys(&nodes[0])[0], keys(&nodes[2])[0]);
        assert!(keys(&nodes[1]).is_empty());
    }
}

async fn slow_write_without_an_election_is_sent_once(way: Way) {
    let nodes = three().await;
    let front = led_by_first(way, &nodes, NEVER).await;
    nodes[0].behave(|_| Act::Hang);
    let reply = front.request("POST", "/add_vote", &[("request-timeout", "500ms")], "{}").await;
    reply.assert_problem(504, "deadline_passed", "unknown", "same_key_only");
    assert!(keys(&nodes[1]).is_empty() && keys(&nodes[2]).is_empty());
}

async fn request_that_stalls_nodes_does_not_reach_all(way: Way) {
    for (target, reached) in [("/v1/boards/b/import", 1), ("/add_vote", 2)] {
        let nodes = three().await;
        let front = led_by_first(way, &nodes, Duration::from_millis(500)).await;
        let go_on = Arc::new(Notify::new());
        for node in &nodes {
            let go_on = Arc::clone(&go_on);
            node.behave(move |_| Act::Wait(Arc::clone(&go_on), "done"));
        }
        let have_it = || nodes.each_ref().map(|node| !keys(node).is_empty());
        let count = || have_it().iter().filter(|has| **has).count();
        let stalls = async {
            for stalled in 1..=reached {
                until("the request to be at the next node", || count() >= stalled).await;
                for (node, _) in nodes.iter().zip(have_it()).filter(|(_, has)| *has) {
                    node.answer_probes(Probes::Silent);
                }
            }
            front.until_healthy(&have_it().map(|has| !has)).await;
            go_on.notify_waiters();
        };
        let (reply, ()) = tokio::join!(front.post(target, "{}"), stalls);
        assert_eq!((reply.text(), count()), ("done", reached));
    }
}
