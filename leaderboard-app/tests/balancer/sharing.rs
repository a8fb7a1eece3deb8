//! Requests that share a trunk, and requests that must not share one.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use crate::fake::{Act, Node, until};
use crate::front::config;
use crate::trunks::{Way, until_trunks_are_used};
use crate::worlds::simulate;

/// If another request broke a shared trunk, the outcome of the operation would be unknown.
#[tokio::test]
async fn orders_go_alone_and_exactly_once() {
    let node = Node::named("done").await;
    let front = Way::Trunk.before(&[&node]).await;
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
    let seen = node.seen();
    let seen: Vec<_> =
        seen.iter().map(|seen| (seen.method.as_str(), seen.target.as_str(), seen.way())).collect();
    let mut expected = orders.map(|(method, target)| (method, target, Way::Alone)).to_vec();
    expected.push(("POST", "/add_vote", Way::Trunk));
    assert_eq!(seen, expected);
}

#[test]
fn a_trunk_that_fell_silent_costs_one_try_and_is_then_replaced() {
    simulate(async {
        let node = Node::named("a").await;
        let mut config = config(&[&node]);
        config.try_timeout = Duration::from_millis(300);
        let front = Way::Trunk.with(config, &[&node]).await;
        front.get("/").await;
        let silent = node.seen()[0].trunk;
        assert!(silent.is_some());
        node.behave(move |seen| if seen.trunk == silent { Act::Hang } else { Act::ok("b") });

        for _ in 0..5 {
            assert_eq!(front.post("/add_vote", "{}").await.text(), "b");
        }
        until_trunks_are_used(&front, 1).await;
        assert_eq!(front.post("/add_vote", "{}").await.text(), "b");
        let seen = node.seen().split_off(1);
        assert_eq!(seen.iter().filter(|seen| seen.trunk == silent).count(), 1);
        assert_eq!(seen[0].key(), seen[1].key());
        assert_eq!(seen.last().unwrap().way(), Way::Trunk);
    });
}

#[tokio::test]
async fn a_request_without_an_answer_goes_on_and_the_others_on_the_trunk_do_not_notice() {
    let told = Arc::new(Notify::new());
    let waiting = Arc::clone(&told);
    let losing = Node::start(move |seen| match seen.target.as_str() {
        "/v1/boards/waits/scores" => Act::Wait(Arc::clone(&waiting), "answered"),
        _ => Act::Lose,
    })
    .await;
    let good = Node::named("counted").await;
    let front = Way::Trunk.before(&[&losing, &good]).await;
    let losing_one = async {
        until("the first to be at the node", || !losing.seen().is_empty()).await;
        assert_eq!(front.get("/").await.text(), "counted", "it is the turn of the other node");
        assert_eq!(front.post("/add_vote", "{}").await.text(), "counted");
        told.notify_one();
    };
    let (reply, ()) = tokio::join!(front.post("/v1/boards/waits/scores", "{}"), losing_one);
    assert_eq!(reply.text(), "answered");
    let (lost, counted) = (losing.seen(), good.seen());
    assert_eq!((lost.len(), counted.len()), (2, 2));
    assert!(lost[0].trunk.is_some() && lost[0].trunk == lost[1].trunk, "they shared one");
    assert_eq!(lost[1].key(), counted[1].key());
}

#[tokio::test]
async fn when_a_trunk_breaks_every_write_on_it_is_sent_again_under_its_own_key() {
    let breaking = Node::start(|seen| match seen.target.as_str() {
        "/v1/boards/waits/scores" => Act::Hang,
        _ => Act::Break,
    })
    .await;
    let good = Node::named("counted").await;
    let front = Way::Trunk.before(&[&breaking, &good]).await;
    let breaking_it = async {
        until("the first to be at the node", || !breaking.seen().is_empty()).await;
        assert_eq!(front.get("/").await.text(), "counted", "it is the turn of the other node");
        front.post("/v1/boards/breaks/scores", "{}").await
    };
    let (first, second) = tokio::join!(front.post("/v1/boards/waits/scores", "{}"), breaking_it);
    assert_eq!((first.text(), second.text()), ("counted", "counted"));
    let (broken, counted) = (breaking.seen(), good.seen());
    assert!(broken[0].trunk.is_some() && broken[0].trunk == broken[1].trunk, "they shared one");
    assert_ne!(broken[0].key(), broken[1].key());
    for seen in broken {
        let again: Vec<_> = counted.iter().filter(|again| again.target == seen.target).collect();
        assert_eq!(again.len(), 1, "{}", seen.target);
        assert_eq!(again[0].key(), seen.key());
    }
}
