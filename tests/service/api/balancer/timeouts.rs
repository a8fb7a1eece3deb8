//! A balancer with the command's defaults, before a slow leader or far nodes.

use std::sync::Arc;
use std::time::Duration;

use leaderboard_app::balancer::BalancerConfig;
use service_tests::worlds::simulate;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::fake::{Action, Node, ProbeReply, SeenRequest};
use super::harness::{TestBalancer, test_config};
use super::mux::{Transport, both_ways};

both_ways!(simulate:
    slow_leader_keeps_its_write_unless_a_try_timeout_is_set,
    #[ignore = "slow: left to the gate"]
    far_nodes_stay_in_use,
);

const SECOND: Duration = Duration::from_secs(1);

fn answer(id: u64) -> impl Fn(&SeenRequest) -> Action {
    let id = id.to_string();
    move |_| Action::ok(&id).with_header("raft-node", &id).with_header("raft-leader", "1")
}

/// A leader, a follower, and their balancer.
async fn start(way: Transport, flags: &str) -> ([Node; 2], TestBalancer) {
    let nodes = [Node::start(answer(1)).await, Node::start(answer(2)).await];
    for (id, node) in (1..).zip(&nodes) {
        node.set_probe_reply(ProbeReply::IdAndLeader(id, 1));
        node.set_mux_support(way == Transport::Mux);
    }
    let front = TestBalancer::with_flags(&nodes.each_ref(), flags).await;
    (nodes, front)
}

async fn slow_leader_keeps_its_write_unless_a_try_timeout_is_set(way: Transport) {
    for (flags, expected) in [("", "committed"), ("--try-timeout 3s", "2")] {
        let (nodes, mut front) = start(way, flags).await;
        let commit = Arc::new(Notify::new());
        let waiting = Arc::clone(&commit);
        nodes[0].set_behaviour(move |_| Action::Wait(Arc::clone(&waiting), "committed"));
        let syncing = async {
            sleep(7 * SECOND / 2).await;
            commit.notify_waiters();
        };
        let (reply, ()) = tokio::join!(front.post("/add_vote", "{}"), syncing);
        assert_eq!(reply.text(), expected);
        let told = nodes[0].requests()[0].header("request-timeout").unwrap().to_owned();
        assert_eq!(told == "2900ms", !flags.is_empty(), "{told}");
        front.stop();
        front.wait_stopped().await;
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn write_leaves_a_dead_mux_or_a_former_leader_after_a_try_timeout() {
    let step_down = |node: &Node| node.set_probe_reply(ProbeReply::IdAndLeader(1, 0));
    for fault in [Node::silence_muxes, step_down] {
        simulate(async move {
            let (nodes, front) = start(Transport::Mux, "").await;
            assert_eq!(front.post("/add_vote", "{}").await.text(), "1");
            nodes[0].set_behaviour(|_| Action::Hang);
            fault(&nodes[0]);
            let begun = Instant::now();
            assert_eq!(front.post("/add_vote", "{}").await.text(), "2");
            assert_eq!(begun.elapsed().as_secs(), 3);
        });
    }
}

async fn far_nodes_stay_in_use(way: Transport) {
    let (nodes, front) = start(way, "").await;
    for node in &nodes {
        node.set_delay(2 * SECOND);
    }
    for _ in 0..2 {
        assert_eq!(front.post("/add_vote", "{}").await.text(), "1");
    }
    // As behind a backlog in TCP's slow start.
    let arrival = Arc::new(Notify::new());
    for node in &nodes {
        let arrival = Arc::clone(&arrival);
        node.set_behaviour(move |_| Action::Wait(Arc::clone(&arrival), "late"));
    }
    let travelling = async {
        sleep(9 * SECOND).await;
        arrival.notify_waiters();
    };
    assert_eq!(tokio::join!(front.get("/v1/boards"), travelling).0.text(), "late");
    assert_eq!(front.ejections().await, 0);
}

#[test]
#[ignore = "slow: left to the gate"]
fn late_node_is_down_only_while_a_quick_one_is_at_hand() {
    simulate(async {
        let (mut nodes, front) = start(Transport::Mux, "").await;
        nodes[0].set_delay(2 * SECOND);
        let begun = Instant::now();
        front.wait_for_health(&[false, true]).await;
        assert!(begun.elapsed() < 8 * SECOND / 5, "the next probe, and half a second");
        nodes[1].kill().await;
        sleep(3 * SECOND).await;
        front.wait_for_health(&[true, false]).await;
    });
}

#[test]
fn balancer_of_a_program_keeps_its_only_node_when_that_is_late() {
    simulate(async {
        let node = Node::start(answer(1)).await;
        let config = BalancerConfig { probe_timeout: SECOND / 2, ..test_config(&[&node]) };
        let front = TestBalancer::with_config(config).await;
        node.set_delay(SECOND);
        sleep(7 * SECOND).await;
        assert_eq!(front.ejections().await, 0);
    });
}
