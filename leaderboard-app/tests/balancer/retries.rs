//! Retries when nodes are dead, break off, hang or refuse. No write may count twice.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http_body_util::BodyExt;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::fake::{Act, Node, Probes, stream, until, within};
use crate::front::{Front, config};
use crate::trunks::{Way, both_ways};

both_ways![simulate:
    a_dead_node_is_skipped_and_used_again_when_it_is_back,
    a_node_that_is_not_ready_gets_no_requests,
    a_node_held_for_down_still_answers_when_no_other_does,
    a_write_whose_node_dies_is_sent_again_under_the_same_key,
    a_write_keeps_the_key_that_it_came_with,
    every_try_of_every_write_has_a_key_and_reads_have_none,
    a_safe_refusal_is_repaired_by_another_node,
    an_unknown_outcome_is_settled_under_the_same_key,
    a_final_refusal_is_not_repeated,
    an_election_is_waited_for,
    without_an_election_the_nodes_own_words_are_handed_on,
    overload_is_not_made_worse,
    certainty_is_not_regained_by_a_later_refusal,
    refusal_recorded_under_the_key_settles_a_broken_try,
    a_node_that_hangs_costs_one_try_and_is_then_avoided,
    a_short_request_timeout_leaves_time_for_a_second_node,
    a_refused_request_for_a_head_goes_on_to_the_next_node,
    a_request_does_not_stay_with_a_node_that_fell_silent,
    a_node_that_stops_may_finish_what_it_has,
    the_request_timeout_bounds_all_tries_together,
    the_shortest_request_timeout_gets_one_try,
    a_malformed_request_timeout_is_left_to_the_node,
    an_answer_that_breaks_off_is_not_passed_off_as_whole,
    what_operators_do_is_never_sent_again_once_a_node_may_have_done_it,
    what_operators_do_goes_on_to_the_next_node_when_certainly_nothing_was_done,
];

async fn a_dead_node_is_skipped_and_used_again_when_it_is_back(way: Way) {
    let mut nodes = [Node::named("a").await, Node::named("b").await, Node::named("c").await];
    let front = way.before(&nodes.each_ref()).await;
    nodes[1].kill().await;
    for _ in 0..9 {
        assert_ne!(front.get("/").await.text(), "b");
    }
    front.until_healthy(&[true, false, true]).await;
    let before = nodes.each_ref().map(|node| node.seen().len());
    for _ in 0..10 {
        front.get("/").await;
    }
    let after = nodes.each_ref().map(|node| node.seen().len());
    assert_eq!([after[0] - before[0], after[2] - before[2]], [5, 5], "even over those left");

    nodes[1].restart().await;
    front.until_healthy(&[true, true, true]).await;
    let before = nodes[1].seen().len();
    for _ in 0..9 {
        front.get("/").await;
    }
    assert_eq!(nodes[1].seen().len() - before, 3);
}

async fn a_node_that_is_not_ready_gets_no_requests(way: Way) {
    let nodes = [Node::named("a").await, Node::named("b").await];
    let front = way.before(&nodes.each_ref()).await;
    nodes[0].answer_probes(Probes::NotReady);
    front.until_healthy(&[false, true]).await;
    for _ in 0..4 {
        assert_eq!(front.get("/").await.text(), "b");
    }
    nodes[0].answer_probes(Probes::Ready);
    front.until_healthy(&[true, true]).await;
}

async fn a_node_held_for_down_still_answers_when_no_other_does(way: Way) {
    let node = Node::named("a").await;
    node.answer_probes(Probes::NotReady);
    let front = way.before(&[&node]).await;
    front.until_healthy(&[false]).await;
    assert_eq!(front.get("/").await.text(), "a");
}

async fn a_write_whose_node_dies_is_sent_again_under_the_same_key(way: Way) {
    let broken = Node::start(|_| Act::Break).await;
    let good = Node::named("counted").await;
    let front = way.before(&[&broken, &good]).await;
    let body = r#"{"player":"alice"}"#;

    let reply = front.post("/add_vote", body).await;
    assert_eq!((reply.status, reply.text()), (200, "counted"));
    let (first, second) = (&broken.seen()[0], &good.seen()[0]);
    assert_eq!((&first.body[..], &second.body[..]), (body.as_bytes(), body.as_bytes()));
    assert_eq!((first.way(), second.way()), (way, way));
    assert_eq!(first.key(), second.key());
    assert!(first.key().starts_with("lb-") && first.key().len() == 35, "{}", first.key());
    assert_eq!(reply.header("idempotency-key"), Some(first.key()), "the client learns the key");

    front.post("/add_vote", body).await;
    let sent = good.seen();
    assert_ne!(sent[0].key(), sent[1].key(), "another write, another key");
}

async fn a_write_keeps_the_key_that_it_came_with(way: Way) {
    let broken = Node::start(|_| Act::Break).await;
    let good = Node::named("counted").await;
    let front = way.before(&[&broken, &good]).await;
    let reply = front.request("POST", "/add_vote", &[("Idempotency-Key", "mine")], "{}").await;
    assert_eq!(reply.text(), "counted");
    assert_eq!((broken.seen()[0].key(), good.seen()[0].key()), ("mine", "mine"));
    assert_eq!(reply.header("idempotency-key"), None, "the client has it already");
}

async fn every_try_of_every_write_has_a_key_and_reads_have_none(way: Way) {
    let broken = Node::start(|_| Act::Break).await;
    let front = way.before(&[&broken]).await;
    for (method, path) in [
        ("POST", "/add_vote"),
        ("PUT", "/v1/boards/b"),
        ("PATCH", "/v1/boards/b"),
        ("DELETE", "/v1/boards/b"),
    ] {
        let before = broken.seen().len();
        front.request(method, path, &[], "x").await.assert_problem(
            503,
            "no_node_reachable",
            "unknown",
            "same_key_only",
        );
        let tries = broken.seen().split_off(before);
        assert!((1..=2).contains(&tries.len()), "{method}: {} tries", tries.len());
        assert!(tries.iter().all(|seen| seen.key() == tries[0].key()));
    }
    let before = broken.seen().len();
    let reply = front.get("/").await;
    reply.assert_problem(503, "no_node_reachable", "not_applied", "safe");
    for seen in &broken.seen()[before..] {
        assert_eq!(seen.header("idempotency-key"), None);
    }
}

#[tokio::test]
async fn with_no_node_the_client_hears_that_nothing_happened() {
    let nodes = [Node::dead().await, Node::dead().await];
    let front = Front::before(&nodes.each_ref()).await;
    for method in ["GET", "POST"] {
        let reply = front.request(method, "/add_vote", &[], "").await;
        reply.assert_problem(503, "no_node_reachable", "not_applied", "safe");
        assert_eq!(reply.header("retry-after"), Some("1"));
    }
}

async fn a_safe_refusal_is_repaired_by_another_node(way: Way) {
    for status in [503, 504] {
        let refusing = Node::start(move |_| Act::problem(status, "not_applied", "safe")).await;
        let good = Node::named("counted").await;
        let front = way.before(&[&refusing, &good]).await;
        assert_eq!(front.post("/add_vote", "{}").await.text(), "counted");
        assert_eq!(refusing.seen()[0].key(), good.seen()[0].key());
        let status = front.get("/lb/status").await.json();
        assert_eq!(status["nodes"][0]["healthy"], true, "a node that refuses is not down");
        assert_eq!(status["retries"]["refused"], 1);
    }
}

async fn an_unknown_outcome_is_settled_under_the_same_key(way: Way) {
    let unsure = Node::start(|_| Act::problem(504, "unknown", "same_key_only")).await;
    let good = Node::named("counted once").await;
    let front = way.before(&[&unsure, &good]).await;
    assert_eq!(front.post("/add_vote", "{}").await.text(), "counted once");
    assert_eq!(unsure.seen()[0].key(), good.seen()[0].key());
}

async fn a_final_refusal_is_not_repeated(way: Way) {
    let refusals = [
        (503, "never"),
        (504, "never"),
        (429, "safe"),
        (422, "never"),
        (500, "safe"),
        (409, "safe"),
    ];
    for (status, retry) in refusals {
        let refusing = Node::start(move |_| Act::problem(status, "not_applied", retry)).await;
        let other = Node::named("not asked").await;
        let front = way.before(&[&refusing, &other]).await;
        assert_eq!(front.post("/add_vote", "{}").await.status, status);
        assert_eq!((refusing.seen().len(), other.seen().len()), (1, 0), "{status} {retry}");
    }
}

async fn an_election_is_waited_for(way: Way) {
    let asked = Arc::new(AtomicUsize::new(0));
    let elect = |asked: &Arc<AtomicUsize>| {
        let asked = Arc::clone(asked);
        move |_: &_| match asked.fetch_add(1, Ordering::SeqCst) {
            ..7 => Act::problem(503, "not_applied", "safe"),
            _ => Act::ok("elected"),
        }
    };
    let nodes = [Node::start(elect(&asked)).await, Node::start(elect(&asked)).await];
    let front = way.before(&nodes.each_ref()).await;
    assert_eq!(front.post("/add_vote", "{}").await.text(), "elected");
    assert_eq!(asked.load(Ordering::SeqCst), 8);
}

async fn without_an_election_the_nodes_own_words_are_handed_on(way: Way) {
    let node = Node::start(|_| Act::problem(503, "not_applied", "safe")).await;
    let front = way.before(&[&node]).await;
    let started = Instant::now();
    let reply = front.request("POST", "/", &[("Request-Timeout", "1s")], "").await;
    assert_eq!((reply.status, reply.json()["code"].as_str()), (503, Some("x")));
    assert!(started.elapsed() >= Duration::from_millis(900), "it was worth asking for a while");
    assert!(node.seen().len() > 2);
}

async fn overload_is_not_made_worse(way: Way) {
    let overloaded = |_: &_| Act::problem_with_code("overloaded", 503, "not_applied", "safe");
    let nodes = [Node::start(overloaded).await, Node::start(overloaded).await];
    let front = way.before(&nodes.each_ref()).await;
    let reply = front.post("/add_vote", "{}").await;
    assert_eq!((reply.status, reply.json()["code"].as_str()), (503, Some("overloaded")));
    assert!(nodes.iter().all(|node| node.seen().len() <= 2));
}

async fn certainty_is_not_regained_by_a_later_refusal(way: Way) {
    let passing = [(503, "safe"), (503, "never"), (429, "safe"), (500, "safe"), (408, "safe")];
    let refusals =
        passing.into_iter().chain([400, 404, 409, 412, 422, 501].map(|it| (it, "never")));
    // The first try may have been applied. A refusal of the second one does not change that.
    for (status, retry) in refusals {
        let broken = Node::start(|_| Act::Break).await;
        let refusing = Node::start(move |_| Act::problem(status, "not_applied", retry)).await;
        let front = way.before(&[&broken, &refusing]).await;
        let headers = [("Request-Timeout", "300ms")];
        let reply = front.request("POST", "/add_vote", &headers, "").await;
        assert_eq!(reply.json()["outcome"], "unknown", "{status} {retry}");
        assert_eq!(reply.json()["retry"], "same_key_only");
    }
}

async fn refusal_recorded_under_the_key_settles_a_broken_try(way: Way) {
    let broken = Node::start(|_| Act::Break).await;
    let refusing = Node::start(|_| {
        Act::problem(404, "not_applied", "never").with_header("idempotency-recorded", "true")
    })
    .await;
    let front = way.before(&[&broken, &refusing]).await;
    let reply = front.request("DELETE", "/v1/boards/b", &[], "").await;
    assert_eq!((reply.status, reply.json()["outcome"].as_str()), (404, Some("not_applied")));
    assert_eq!(broken.seen()[0].key(), refusing.seen()[0].key());
}

async fn a_node_that_hangs_costs_one_try_and_is_then_avoided(way: Way) {
    let hanging = Node::start(|_| Act::Hang).await;
    let good = Node::named("a").await;
    let mut config = config(&[&hanging, &good]);
    config.try_timeout = Duration::from_millis(200);
    // A successful probe would bring the node back, so allow none during this test.
    config.probe_interval = Duration::from_secs(60);
    let front = way.with(config, &[&hanging, &good]).await;
    assert_eq!(front.post("/add_vote", "{}").await.text(), "a");
    assert_eq!(hanging.seen()[0].key(), good.seen()[0].key());
    let announced = hanging.seen()[0].header("request-timeout").unwrap().to_owned();
    assert_eq!(announced, "180ms", "the node hears how long it has");
    let status = front.get("/lb/status").await.json();
    assert_eq!(status["nodes"][0]["failures"], 1);
}

async fn a_short_request_timeout_leaves_time_for_a_second_node(way: Way) {
    let hanging = Node::start(|_| Act::Hang).await;
    let good = Node::named("a").await;
    let mut config = config(&[&hanging, &good]);
    config.request_timeout = Duration::from_secs(2);
    assert!(config.try_timeout > config.request_timeout);
    let front = way.with(config, &[&hanging, &good]).await;
    assert_eq!(front.post("/add_vote", "{}").await.text(), "a");
    assert_eq!(hanging.seen().len(), 1);
}

async fn a_refused_request_for_a_head_goes_on_to_the_next_node(way: Way) {
    let refusing = Node::start(|_| Act::problem(503, "not_applied", "safe")).await;
    let good = Node::named("a").await;
    let front = way.before(&[&refusing, &good]).await;
    assert_eq!(front.request("HEAD", "/", &[], "").await.status, 200);
    assert_eq!((refusing.seen().len(), good.seen().len()), (1, 1));
}

async fn a_request_does_not_stay_with_a_node_that_fell_silent(way: Way) {
    let hanging = Node::start(|_| Act::Hang).await;
    let good = Node::named("a").await;
    let mut config = config(&[&hanging, &good]);
    config.try_timeout = Duration::from_secs(3600);
    config.request_timeout = config.try_timeout;
    config.probe_timeout = Duration::from_millis(200);
    let front = way.with(config, &[&hanging, &good]).await;
    hanging.answer_probes(Probes::Silent);
    assert_eq!(front.post("/add_vote", "{}").await.text(), "a");
    assert_eq!(hanging.seen()[0].key(), good.seen()[0].key());
}

async fn a_node_that_stops_may_finish_what_it_has(way: Way) {
    let told = Arc::new(Notify::new());
    let waiting = Arc::clone(&told);
    let stopping = Node::start(move |_| Act::Wait(Arc::clone(&waiting), "finished")).await;
    let other = Node::named("not asked").await;
    let front = way.before(&[&stopping, &other]).await;
    let asking = front.post("/add_vote", "{}");
    let finishing = async {
        until("the request to be at the node", || !stopping.seen().is_empty()).await;
        stopping.answer_probes(Probes::NotReady);
        front.until_healthy(&[false, true]).await;
        told.notify_one();
    };
    let (reply, ()) = tokio::join!(asking, finishing);
    assert_eq!(reply.text(), "finished");
    assert!(other.seen().is_empty());
}

async fn the_request_timeout_bounds_all_tries_together(way: Way) {
    let nodes = [Node::start(|_| Act::Hang).await, Node::start(|_| Act::Hang).await];
    let front = way.before(&nodes.each_ref()).await;
    for (method, outcome, retry) in
        [("GET", "not_applied", "safe"), ("POST", "unknown", "same_key_only")]
    {
        let started = Instant::now();
        let reply = front.request(method, "/add_vote", &[("Request-Timeout", "200ms")], "").await;
        reply.assert_problem(504, "deadline_passed", outcome, retry);
        assert!(started.elapsed() >= Duration::from_millis(150));
        assert!(started.elapsed() < Duration::from_secs(3), "{:?}", started.elapsed());
    }
    let status = front.get("/lb/status").await.json();
    assert_eq!(status["nodes"][0]["healthy"], true, "a client in a hurry proves nothing");
}

async fn the_shortest_request_timeout_gets_one_try(way: Way) {
    let nodes = [Node::start(|_| Act::Hang).await, Node::start(|_| Act::Hang).await];
    let front = way.before(&nodes.each_ref()).await;
    let reply = front.request("POST", "/add_vote", &[("Request-Timeout", "1ms")], "").await;
    reply.assert_problem(504, "deadline_passed", "unknown", "same_key_only");
    assert!(reply.text().contains("in 1 try:"), "{}", reply.text());
}

async fn a_malformed_request_timeout_is_left_to_the_node(way: Way) {
    let node = Node::named("refused by the node").await;
    let front = way.before(&[&node]).await;
    for (at, nonsense) in ["soon", "0ms", "61s"].into_iter().enumerate() {
        front.request("GET", "/", &[("Request-Timeout", nonsense)], "").await;
        assert_eq!(node.seen()[at].header("request-timeout"), Some(nonsense));
    }
}

async fn an_answer_that_breaks_off_is_not_passed_off_as_whole(way: Way) {
    let (feed, streaming) = stream();
    let mut node = Node::start(streaming).await;
    let front = way.before(&[&node]).await;
    feed.send("half".into()).await.unwrap();
    let mut body = front.send(http::Request::default()).await.into_body();
    assert!(within("the first half", body.frame()).await.unwrap().is_ok());
    node.kill().await;
    assert!(within("the break", body.frame()).await.unwrap().is_err());
    front.until_healthy(&[false]).await;
}

/// Nodes do not recognize a repeated request of this kind, and another operator may have changed
/// the cluster since.
async fn what_operators_do_is_never_sent_again_once_a_node_may_have_done_it(way: Way) {
    let broken = Node::start(|_| Act::Break).await;
    let done = Node::named("done").await;
    let operations = [
        ("POST", "/v1/cluster/members"),
        ("POST", "/v1/cluster/members/4:promote"),
        ("DELETE", "/v1/cluster/members/4"),
        ("POST", "/v1/cluster/leader:transfer"),
        // A newer node may know this request.
        ("POST", "/v1/something-new"),
        ("POST", "/v1/snapshots"),
    ];
    for (method, target) in operations {
        // A key of the client makes no difference.
        for headers in [&[][..], &[("Idempotency-Key", "mine")]] {
            let front = way.before(&[&broken, &done]).await;
            let before = (broken.seen().len(), done.seen().len());
            let reply = front.request(method, target, headers, "").await;
            reply.assert_problem(503, "no_node_reachable", "unknown", "never");
            assert_eq!(reply.header("idempotency-key"), None, "none was made");
            assert_eq!((broken.seen().len(), done.seen().len()), (before.0 + 1, before.1));
        }
    }
}

async fn what_operators_do_goes_on_to_the_next_node_when_certainly_nothing_was_done(way: Way) {
    let refusing = Node::start(|_| Act::problem(503, "not_applied", "safe")).await;
    let done = Node::named("done").await;
    let dead = Node::dead().await;
    let front = way.before(&[&dead, &refusing, &done]).await;
    for _ in 0..3 {
        let reply = front.request("DELETE", "/v1/cluster/members/4", &[], "").await;
        assert_eq!((reply.status, reply.text()), (200, "done"));
    }
    assert!(done.seen().iter().all(|seen| seen.header("idempotency-key").is_none()));
    assert!(!refusing.seen().is_empty());
}
