//! Requests that share a multiplexed connection, and requests that must not share one.

use std::sync::Arc;
use std::time::Duration;

use service_tests::polling::wait_until;
use service_tests::worlds::simulate;
use tokio::sync::Notify;

use super::fake::{Action, Node};
use super::harness::test_config;
use super::mux::{Transport, wait_for_mux};

/// If another request broke a shared multiplexed connection, the outcome of the operation would be
/// unknown.
#[tokio::test]
async fn admin_requests_bypass_mux_and_are_sent_once() {
    let node = Node::replying_with_name("done").await;
    let front = Transport::Mux.start_balancer(&[&node]).await;
    let orders = [
        ("POST", "/v1/cluster/members"),
        ("DELETE", "/v1/cluster/members/4"),
        ("POST", "/v1/cluster/leader:transfer"),
        ("POST", "/v1/snapshots"),
    ];
    for (method, target) in orders {
        assert_eq!(front.request(method, target, &[], "{}").await.text(), "done");
    }
    assert_eq!(front.post("/add_vote", "{}").await.text(), "done");
    let seen = node.requests();
    let seen: Vec<_> = seen
        .iter()
        .map(|seen| (seen.method.as_str(), seen.target.as_str(), seen.transport()))
        .collect();
    let mut expected = orders.map(|(method, target)| (method, target, Transport::Pooled)).to_vec();
    expected.push(("POST", "/add_vote", Transport::Mux));
    assert_eq!(seen, expected);
}

#[test]
fn unresponsive_mux_costs_one_attempt_and_is_replaced() {
    simulate(async {
        let node = Node::replying_with_name("a").await;
        let mut config = test_config(&[&node]);
        config.try_timeout = Some(Duration::from_millis(300));
        let front = Transport::Mux.start_with_config(config, &[&node]).await;
        front.get("/").await;
        let silent = node.requests()[0].mux;
        assert!(silent.is_some());
        node.set_behaviour(
            move |seen| if seen.mux == silent { Action::Hang } else { Action::ok("b") },
        );

        for _ in 0..5 {
            assert_eq!(front.post("/add_vote", "{}").await.text(), "b");
        }
        wait_for_mux(&front, 1).await;
        assert_eq!(front.post("/add_vote", "{}").await.text(), "b");
        let seen = node.requests().split_off(1);
        assert_eq!(seen.iter().filter(|seen| seen.mux == silent).count(), 1);
        assert_eq!(seen[0].idempotency_key(), seen[1].idempotency_key());
        assert_eq!(seen.last().unwrap().transport(), Transport::Mux);
    });
}

#[tokio::test]
async fn lost_mux_request_is_retried_without_affecting_others() {
    let told = Arc::new(Notify::new());
    let waiting = Arc::clone(&told);
    let losing = Node::start(move |seen| match seen.target.as_str() {
        "/v1/boards/waits/scores" => Action::Wait(Arc::clone(&waiting), "answered"),
        _ => Action::NoResponse,
    })
    .await;
    let good = Node::replying_with_name("counted").await;
    let front = Transport::Mux.start_balancer(&[&losing, &good]).await;
    let losing_one = async {
        wait_until("the first to be at the node", || !losing.requests().is_empty()).await;
        assert_eq!(front.get("/").await.text(), "counted", "the other node is next");
        assert_eq!(front.post("/add_vote", "{}").await.text(), "counted");
        told.notify_one();
    };
    let (reply, ()) = tokio::join!(front.post("/v1/boards/waits/scores", "{}"), losing_one);
    assert_eq!(reply.text(), "answered");
    let (lost, counted) = (losing.requests(), good.requests());
    assert_eq!((lost.len(), counted.len()), (2, 2));
    assert!(lost[0].mux.is_some() && lost[0].mux == lost[1].mux, "they shared one");
    assert_eq!(lost[1].idempotency_key(), counted[1].idempotency_key());
}

#[tokio::test]
async fn writes_on_broken_mux_retry_with_same_idempotency_keys() {
    let breaking = Node::start(|seen| match seen.target.as_str() {
        "/v1/boards/waits/scores" => Action::Hang,
        _ => Action::Disconnect,
    })
    .await;
    let good = Node::replying_with_name("counted").await;
    let front = Transport::Mux.start_balancer(&[&breaking, &good]).await;
    let breaking_it = async {
        wait_until("the first to be at the node", || !breaking.requests().is_empty()).await;
        assert_eq!(front.get("/").await.text(), "counted", "the other node is next");
        front.post("/v1/boards/breaks/scores", "{}").await
    };
    let (first, second) = tokio::join!(front.post("/v1/boards/waits/scores", "{}"), breaking_it);
    assert_eq!((first.text(), second.text()), ("counted", "counted"));
    let (broken, counted) = (breaking.requests(), good.requests());
    assert!(broken[0].mux.is_some() && broken[0].mux == broken[1].mux, "they shared one");
    assert_ne!(broken[0].idempotency_key(), broken[1].idempotency_key());
    for seen in broken {
        let again: Vec<_> = counted.iter().filter(|again| again.target == seen.target).collect();
        assert_eq!(again.len(), 1, "{}", seen.target);
        assert_eq!(again[0].idempotency_key(), seen.idempotency_key());
    }
}
