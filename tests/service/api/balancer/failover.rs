//! Requests that wait at a node while the leader changes, or while that node stalls.

use std::sync::Arc;
use std::time::Duration;

use service_tests::polling::wait_until;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::fake::{Action, Node, ProbeReply};
use super::harness::{TestBalancer, test_config};
use super::mux::{Transport, both_ways};

both_ways![simulate:
    write_at_deposed_leader_moves_to_successor,
    slow_write_without_election_is_sent_once,
    #[ignore = "slow: left to the gate"]
    poison_request_does_not_stall_all_nodes,
    #[ignore = "slow: left to the gate"]
    write_back_at_stalled_leader_leaves_it_again,
    #[ignore = "slow: left to the gate"]
    pinned_write_moves_on_once_a_majority_answers,
    #[ignore = "slow: left to the gate"]
    pinned_write_stays_for_a_try_timeout_after_a_recovery,
];

const NEVER: Duration = Duration::from_hours(1);
const TRY_TIMEOUT: Duration = Duration::from_secs(3);

/// A balancer that sends writes to the first node, and whose timeouts end no try.
async fn start_with_first_node_as_leader(
    way: Transport,
    nodes: &[Node; 3],
    probe_timeout: Duration,
) -> TestBalancer {
    start_with_try_timeout(way, nodes, probe_timeout, NEVER).await
}

async fn start_with_try_timeout(
    way: Transport,
    nodes: &[Node; 3],
    probe_timeout: Duration,
    try_timeout: Duration,
) -> TestBalancer {
    let mut config = test_config(&nodes.each_ref());
    (config.try_timeout, config.request_timeout) = (Some(try_timeout), NEVER);
    config.probe_timeout = probe_timeout;
    for (id, node) in (1..).zip(nodes) {
        node.set_probe_reply(ProbeReply::IdAndLeader(id, 1));
        let id = id.to_string();
        node.set_behaviour(move |_| {
            Action::ok(&id).with_header("raft-node", &id).with_header("raft-leader", "1")
        });
    }
    let front = way.start_with_config(config, &nodes.each_ref()).await;
    while front.get("/").await.text() != "1" {}
    front
}

async fn three_nodes() -> [Node; 3] {
    [
        Node::replying_with_name("").await,
        Node::replying_with_name("").await,
        Node::replying_with_name("").await,
    ]
}

/// The idempotency keys of the writes that a node has got.
fn received_keys(node: &Node) -> Vec<String> {
    let writes = node.requests().into_iter().filter(|seen| seen.method == "POST");
    writes.map(|seen| seen.idempotency_key().to_owned()).collect()
}

async fn write_at_deposed_leader_moves_to_successor(way: Transport) {
    // It has vanished, is cut off and does not know yet, knows it, or has handed over and hangs.
    for former in [
        ProbeReply::Silent,
        ProbeReply::IdAndLeader(1, 1),
        ProbeReply::IdAndLeader(1, 0),
        ProbeReply::IdAndLeader(1, 3),
    ] {
        let nodes = three_nodes().await;
        let front = start_with_first_node_as_leader(way, &nodes, NEVER).await;
        nodes[0].set_behaviour(|_| Action::Hang);
        let election = async {
            wait_until("the write to be at the leader", || !received_keys(&nodes[0]).is_empty())
                .await;
            nodes[0].set_probe_reply(former);
            nodes[1].set_probe_reply(ProbeReply::IdAndLeader(2, 3));
            nodes[2].set_probe_reply(ProbeReply::IdAndLeader(3, 3));
        };
        let (reply, ()) = tokio::join!(front.post("/add_vote", "{}"), election);
        assert_eq!(reply.text(), "3");
        assert_eq!(received_keys(&nodes[0])[0], received_keys(&nodes[2])[0]);
        assert!(received_keys(&nodes[1]).is_empty());
    }
}

async fn slow_write_without_election_is_sent_once(way: Transport) {
    let nodes = three_nodes().await;
    let front = start_with_first_node_as_leader(way, &nodes, NEVER).await;
    nodes[0].set_behaviour(|_| Action::Hang);
    let reply = front.request("POST", "/add_vote", &[("request-timeout", "500ms")], "{}").await;
    reply.assert_problem(504, "deadline_passed", "unknown", "same_key_only");
    assert!(received_keys(&nodes[1]).is_empty() && received_keys(&nodes[2]).is_empty());
}

async fn poison_request_does_not_stall_all_nodes(way: Transport) {
    for (target, reached) in [("/v1/boards/b/import", 1), ("/add_vote", 2)] {
        let nodes = three_nodes().await;
        let front = start_with_try_timeout(way, &nodes, TRY_TIMEOUT / 6, TRY_TIMEOUT).await;
        let go_on = Arc::new(Notify::new());
        for node in &nodes {
            let go_on = Arc::clone(&go_on);
            node.set_behaviour(move |_| Action::Wait(Arc::clone(&go_on), "done"));
        }
        let have_it = || nodes.each_ref().map(|node| !received_keys(node).is_empty());
        let count = || have_it().iter().filter(|has| **has).count();
        let stalls = async {
            for stalled in 1..=reached {
                wait_until("the request to be at the next node", || count() >= stalled).await;
                for (node, _) in nodes.iter().zip(have_it()).filter(|(_, has)| *has) {
                    node.set_probe_reply(ProbeReply::Silent);
                }
            }
            front.wait_for_health(&have_it().map(|has| !has)).await;
            sleep(2 * TRY_TIMEOUT).await;
            go_on.notify_waiters();
        };
        let (reply, ()) = tokio::join!(front.post(target, "{}"), stalls);
        assert_eq!((reply.text(), count()), ("done", reached));
    }
}

async fn write_back_at_stalled_leader_leaves_it_again(way: Transport) {
    let nodes = three_nodes().await;
    let front = start_with_first_node_as_leader(way, &nodes, Duration::from_secs(2)).await;
    nodes[0].set_behaviour(|_| Action::Hang);
    for node in &nodes[1..] {
        node.set_behaviour(|_| Action::problem(503, "not_applied", "safe"));
    }
    let election = async {
        wait_until("the write to be at the leader", || !received_keys(&nodes[0]).is_empty()).await;
        nodes[0].set_probe_reply(ProbeReply::Silent);
        nodes[1].set_probe_reply(ProbeReply::IdAndLeader(2, 3));
        nodes[2].set_probe_reply(ProbeReply::IdAndLeader(3, 3));
        wait_until("the write to be back", || received_keys(&nodes[0]).len() > 1).await;
        nodes[2].set_behaviour(|_| Action::ok("3").with_header("raft-node", "3"));
    };
    let write = front.request("POST", "/add_vote", &[("request-timeout", "10s")], "{}");
    let (reply, ()) = tokio::join!(write, election);
    assert_eq!(reply.text(), "3");
}

/// Silences the leader and the next node, each once it has the write. Returns the positions of all
/// nodes, in that order.
async fn stall_two_nodes(front: &TestBalancer, nodes: &[Node; 3]) -> [usize; 3] {
    let has_write = |at: usize| !received_keys(&nodes[at]).is_empty();
    wait_until("the write to be at the leader", || has_write(0)).await;
    nodes[0].set_probe_reply(ProbeReply::Silent);
    wait_until("the write to be at the next node", || has_write(1) || has_write(2)).await;
    let (second, third) = if has_write(1) { (1, 2) } else { (2, 1) };
    nodes[second].set_probe_reply(ProbeReply::Silent);
    front.wait_for_health(&[0, 1, 2].map(|at| at == third)).await;
    [0, second, third]
}

async fn pinned_write_moves_on_once_a_majority_answers(way: Transport) {
    // Both nodes lose their power, and with it the write. Only one of them returns.
    for returns in [0, 1] {
        let nodes = three_nodes().await;
        let front = start_with_try_timeout(way, &nodes, TRY_TIMEOUT / 6, TRY_TIMEOUT).await;
        for node in &nodes {
            node.set_behaviour(|_| Action::Hang);
        }
        let power_cut = async {
            let order = stall_two_nodes(&front, &nodes).await;
            let (restarted, third) = (order[returns], order[2]);
            nodes[restarted].set_probe_reply(ProbeReply::IdAndLeader(restarted as u64 + 1, 0));
            nodes[third].set_behaviour(|_| Action::ok("done"));
            third
        };
        let write = front.request("POST", "/add_vote", &[("request-timeout", "7s")], "{}");
        let (reply, third) = tokio::join!(write, power_cut);
        assert_eq!(reply.text(), "done");
        assert_eq!(received_keys(&nodes[third]), received_keys(&nodes[0]));
    }
}

async fn pinned_write_stays_for_a_try_timeout_after_a_recovery(way: Transport) {
    let nodes = three_nodes().await;
    let front = start_with_try_timeout(way, &nodes, TRY_TIMEOUT / 6, TRY_TIMEOUT).await;
    let go_on = Arc::new(Notify::new());
    for node in &nodes {
        let go_on = Arc::clone(&go_on);
        node.set_behaviour(move |_| Action::Wait(Arc::clone(&go_on), "done"));
    }
    // The write stalls each node for equally long, so the first one recovers first.
    let poison = async {
        let [first, _, third] = stall_two_nodes(&front, &nodes).await;
        sleep(2 * TRY_TIMEOUT).await;
        nodes[first].set_probe_reply(ProbeReply::IdAndLeader(1, 1));
        front.wait_for_health(&[0, 1, 2].map(|at| at == first || at == third)).await;
        sleep(TRY_TIMEOUT * 2 / 3).await;
        assert!(received_keys(&nodes[third]).is_empty());
        go_on.notify_waiters();
    };
    let (reply, ()) = tokio::join!(front.post("/add_vote", "{}"), poison);
    assert_eq!(reply.text(), "done");
}
