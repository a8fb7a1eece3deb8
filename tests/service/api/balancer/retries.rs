//! Retries when nodes are dead, break off, hang or refuse. No write may count twice.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http_body_util::BodyExt;
use serde_json::json;
use service_tests::polling::{wait_until, with_timeout};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::fake::{Action, Node, ProbeReply, SeenRequest, streaming_behaviour};
use super::harness::{TestBalancer, test_config};
use super::mux::{Transport, WHICH_WAY, both_ways};

both_ways![simulate:
    dead_node_is_skipped_until_restart,
    unready_node_gets_no_requests,
    down_node_is_used_as_last_resort,
    write_to_dying_node_is_retried_with_same_key,
    client_idempotency_key_is_kept_across_retries,
    expired_first_attempt_is_renewed,
    index_is_kept_once_a_copy_may_count,
    client_index_is_never_renewed,
    write_attempts_carry_key_and_reads_do_not,
    retryable_rejection_is_retried_on_next_node,
    unknown_outcome_is_retried_with_same_key,
    permanent_rejection_is_not_retried,
    retries_continue_through_election,
    node_rejection_is_relayed_at_deadline,
    overload_rejection_limits_retries,
    rejected_retry_leaves_outcome_unknown,
    committed_rejection_resolves_unknown_outcome,
    hung_node_costs_one_attempt_and_counts_as_failure,
    short_request_timeout_leaves_time_for_second_node,
    rejected_head_request_is_retried_on_next_node,
    request_fails_over_when_node_stops_answering_probes,
    stopping_node_finishes_in_flight_request,
    request_timeout_bounds_all_attempts,
    minimal_request_timeout_gets_one_attempt,
    malformed_request_timeout_is_forwarded_unchanged,
    truncated_response_reaches_client_as_error,
    admin_request_with_unknown_outcome_is_not_retried,
    unapplied_admin_request_is_retried_on_next_node,
];

async fn dead_node_is_skipped_until_restart(way: Transport) {
    let mut nodes = [
        Node::replying_with_name("a").await,
        Node::replying_with_name("b").await,
        Node::replying_with_name("c").await,
    ];
    let front = way.start_balancer(&nodes.each_ref()).await;
    nodes[1].kill().await;
    for _ in 0..9 {
        assert_ne!(front.get("/").await.text(), "b");
    }
    front.wait_for_health(&[true, false, true]).await;
    let before = nodes.each_ref().map(|node| node.requests().len());
    for _ in 0..10 {
        front.get("/").await;
    }
    let after = nodes.each_ref().map(|node| node.requests().len());
    assert_eq!([after[0] - before[0], after[2] - before[2]], [5, 5], "even over those left");

    nodes[1].restart().await;
    front.wait_for_health(&[true, true, true]).await;
    let before = nodes[1].requests().len();
    for _ in 0..9 {
        front.get("/").await;
    }
    assert_eq!(nodes[1].requests().len() - before, 3);
}

async fn unready_node_gets_no_requests(way: Transport) {
    let nodes = [Node::replying_with_name("a").await, Node::replying_with_name("b").await];
    let front = way.start_balancer(&nodes.each_ref()).await;
    nodes[0].set_probe_reply(ProbeReply::NotReady);
    front.wait_for_health(&[false, true]).await;
    for _ in 0..4 {
        assert_eq!(front.get("/").await.text(), "b");
    }
    nodes[0].set_probe_reply(ProbeReply::Ready);
    front.wait_for_health(&[true, true]).await;
}

async fn down_node_is_used_as_last_resort(way: Transport) {
    let node = Node::replying_with_name("a").await;
    node.set_probe_reply(ProbeReply::NotReady);
    let front = way.start_balancer(&[&node]).await;
    front.wait_for_health(&[false]).await;
    assert_eq!(front.get("/").await.text(), "a");
}

async fn write_to_dying_node_is_retried_with_same_key(way: Transport) {
    let broken = Node::start(|_| Action::Disconnect).await;
    let good = Node::replying_with_name("counted").await;
    let front = way.start_balancer(&[&broken, &good]).await;
    let body = r#"{"player":"alice"}"#;

    let reply = front.post("/add_vote", body).await;
    assert_eq!((reply.status.as_u16(), reply.text()), (200, "counted"));
    let (first, second) = (&broken.requests()[0], &good.requests()[0]);
    assert_eq!((&first.body[..], &second.body[..]), (body.as_bytes(), body.as_bytes()));
    assert_eq!((first.transport(), second.transport()), (way, way));
    assert_eq!(first.idempotency_key(), second.idempotency_key());
    assert!(
        first.idempotency_key().starts_with("lb-") && first.idempotency_key().len() == 35,
        "{}",
        first.idempotency_key()
    );
    assert_eq!(
        reply.header("idempotency-key"),
        Some(first.idempotency_key()),
        "the client learns the key"
    );

    front.post("/add_vote", body).await;
    let sent = good.requests();
    assert_ne!(sent[0].idempotency_key(), sent[1].idempotency_key(), "another write, another key");
}

/// A node that has dropped the keys up to the index 7, and is at 9.
fn refuse_expired(request: &SeenRequest) -> Action {
    match request.header("idempotency-since").unwrap().parse::<u64>().unwrap() {
        7.. => Action::ok("counted").with_header("raft-index", "9"),
        _ => Action::problem_with_code("idempotency_key_expired", 409, "unknown", "never")
            .with_header("idempotency-since", "9"),
    }
}

fn sent_indexes(node: &Node) -> Vec<String> {
    node.requests().iter().map(|it| it.header("idempotency-since").unwrap().to_owned()).collect()
}

async fn expired_first_attempt_is_renewed(way: Transport) {
    let node = Node::start(refuse_expired).await;
    let front = way.start_balancer(&[&node]).await;
    for _ in 0..2 {
        assert_eq!(front.post("/add_vote", "{}").await.text(), "counted");
    }
    assert_eq!(sent_indexes(&node), ["0", "9", "9"]);
}

async fn index_is_kept_once_a_copy_may_count(way: Transport) {
    let (broken, good) =
        (Node::start(|_| Action::Disconnect).await, Node::start(refuse_expired).await);
    let front = way.start_balancer(&[&broken, &good]).await;
    let reply = front.post("/add_vote", "{}").await;
    assert_eq!(
        json!([reply.json()["outcome"], reply.json()["retry"]]),
        json!(["unknown", "never"])
    );
    assert_eq!(reply.header("idempotency-since"), None, "the client must not renew it either");
    assert_eq!([sent_indexes(&broken), sent_indexes(&good)], [["0"], ["0"]]);
}

async fn client_index_is_never_renewed(way: Transport) {
    let node = Node::start(refuse_expired).await;
    let front = way.start_balancer(&[&node]).await;
    let reply = front.request("POST", "/add_vote", &[("idempotency-since", "3")], "{}").await;
    assert_eq!(reply.header("idempotency-since"), Some("9"));
    assert_eq!(sent_indexes(&node), ["3"]);
}

async fn client_idempotency_key_is_kept_across_retries(way: Transport) {
    let broken = Node::start(|_| Action::Disconnect).await;
    let good = Node::replying_with_name("counted").await;
    let front = way.start_balancer(&[&broken, &good]).await;
    let reply = front.request("POST", "/add_vote", &[("Idempotency-Key", "mine")], "{}").await;
    assert_eq!(reply.text(), "counted");
    assert_eq!(
        (broken.requests()[0].idempotency_key(), good.requests()[0].idempotency_key()),
        ("mine", "mine")
    );
    assert_eq!(reply.header("idempotency-key"), None, "the client has it already");
}

async fn write_attempts_carry_key_and_reads_do_not(way: Transport) {
    let broken = Node::start(|_| Action::Disconnect).await;
    let front = way.start_balancer(&[&broken]).await;
    for (method, path) in [
        ("POST", "/add_vote"),
        ("PUT", "/v1/boards/b"),
        ("PATCH", "/v1/boards/b"),
        ("DELETE", "/v1/boards/b"),
    ] {
        let before = broken.requests().len();
        front.request(method, path, &[], "x").await.assert_problem(
            503,
            "no_node_reachable",
            "unknown",
            "same_key_only",
        );
        let tries = broken.requests().split_off(before);
        assert!((1..=2).contains(&tries.len()), "{method}: {} tries", tries.len());
        assert!(tries.iter().all(|seen| seen.idempotency_key() == tries[0].idempotency_key()));
    }
    let before = broken.requests().len();
    let reply = front.get("/").await;
    reply.assert_problem(503, "no_node_reachable", "not_applied", "safe");
    for seen in &broken.requests()[before..] {
        assert_eq!(seen.header("idempotency-key"), None);
    }
}

#[tokio::test]
async fn unreachable_cluster_reports_not_applied() {
    let nodes = [Node::dead().await, Node::dead().await];
    let front = TestBalancer::start(&nodes.each_ref()).await;
    for method in ["GET", "POST"] {
        let reply = front.request(method, "/add_vote", &[], "").await;
        reply.assert_problem(503, "no_node_reachable", "not_applied", "safe");
        assert_eq!(reply.header("retry-after"), Some("1"));
    }
}

async fn retryable_rejection_is_retried_on_next_node(way: Transport) {
    for status in [503, 504] {
        let refusing = Node::start(move |_| Action::problem(status, "not_applied", "safe")).await;
        let good = Node::replying_with_name("counted").await;
        let front = way.start_balancer(&[&refusing, &good]).await;
        assert_eq!(front.post("/add_vote", "{}").await.text(), "counted");
        assert_eq!(refusing.requests()[0].idempotency_key(), good.requests()[0].idempotency_key());
        let status = front.get("/lb/status").await.json();
        assert_eq!(status["nodes"][0]["healthy"], true, "a node that refuses is not down");
        assert_eq!(status["retries"]["refused"], 1);
    }
}

async fn unknown_outcome_is_retried_with_same_key(way: Transport) {
    let unsure = Node::start(|_| Action::problem(504, "unknown", "same_key_only")).await;
    let good = Node::replying_with_name("counted once").await;
    let front = way.start_balancer(&[&unsure, &good]).await;
    assert_eq!(front.post("/add_vote", "{}").await.text(), "counted once");
    assert_eq!(unsure.requests()[0].idempotency_key(), good.requests()[0].idempotency_key());
}

async fn permanent_rejection_is_not_retried(way: Transport) {
    let refusals = [
        (503, "never"),
        (504, "never"),
        (429, "safe"),
        (422, "never"),
        (500, "safe"),
        (409, "safe"),
    ];
    for (status, retry) in refusals {
        let refusing = Node::start(move |_| Action::problem(status, "not_applied", retry)).await;
        let other = Node::replying_with_name("not asked").await;
        let front = way.start_balancer(&[&refusing, &other]).await;
        assert_eq!(front.post("/add_vote", "{}").await.status, status);
        assert_eq!((refusing.requests().len(), other.requests().len()), (1, 0), "{status} {retry}");
    }
}

async fn retries_continue_through_election(way: Transport) {
    let asked = Arc::new(AtomicUsize::new(0));
    let elect = |asked: &Arc<AtomicUsize>| {
        let asked = Arc::clone(asked);
        move |_: &_| match asked.fetch_add(1, Ordering::SeqCst) {
            ..7 => Action::problem(503, "not_applied", "safe"),
            _ => Action::ok("elected"),
        }
    };
    let nodes = [Node::start(elect(&asked)).await, Node::start(elect(&asked)).await];
    let front = way.start_balancer(&nodes.each_ref()).await;
    assert_eq!(front.post("/add_vote", "{}").await.text(), "elected");
    assert_eq!(asked.load(Ordering::SeqCst), 8);
}

async fn node_rejection_is_relayed_at_deadline(way: Transport) {
    let node = Node::start(|_| Action::problem(503, "not_applied", "safe")).await;
    let front = way.start_balancer(&[&node]).await;
    let started = Instant::now();
    let reply = front.request("POST", "/", &[("Request-Timeout", "1s")], "").await;
    assert_eq!((reply.status.as_u16(), reply.json()["code"].as_str()), (503, Some("x")));
    assert!(started.elapsed() >= Duration::from_millis(900), "it was worth asking for a while");
    assert!(node.requests().len() > 2);
}

async fn overload_rejection_limits_retries(way: Transport) {
    let overloaded = |_: &_| Action::problem_with_code("overloaded", 503, "not_applied", "safe");
    let nodes = [Node::start(overloaded).await, Node::start(overloaded).await];
    let front = way.start_balancer(&nodes.each_ref()).await;
    let reply = front.post("/add_vote", "{}").await;
    assert_eq!((reply.status.as_u16(), reply.json()["code"].as_str()), (503, Some("overloaded")));
    assert!(nodes.iter().all(|node| node.requests().len() <= 2));
}

async fn rejected_retry_leaves_outcome_unknown(way: Transport) {
    let transient = [(503, "safe"), (503, "never"), (429, "safe"), (500, "safe"), (408, "safe")];
    let refusals =
        transient.into_iter().chain([400, 404, 409, 412, 422, 501].map(|it| (it, "never")));
    // The first try may have been applied. A refusal of the second one does not change that.
    for (status, retry) in refusals {
        let broken = Node::start(|_| Action::Disconnect).await;
        let refusing = Node::start(move |_| Action::problem(status, "not_applied", retry)).await;
        let front = way.start_balancer(&[&broken, &refusing]).await;
        let headers = [("Request-Timeout", "300ms")];
        let reply = front.request("POST", "/add_vote", &headers, "").await;
        assert_eq!(reply.json()["outcome"], "unknown", "{status} {retry}");
        assert_eq!(reply.json()["retry"], "same_key_only");
    }
}

async fn committed_rejection_resolves_unknown_outcome(way: Transport) {
    let broken = Node::start(|_| Action::Disconnect).await;
    let refusing = Node::start(|_| {
        Action::problem(404, "not_applied", "never").with_header("idempotency-recorded", "true")
    })
    .await;
    let front = way.start_balancer(&[&broken, &refusing]).await;
    let reply = front.request("DELETE", "/v1/boards/b", &[], "").await;
    assert_eq!(
        (reply.status.as_u16(), reply.json()["outcome"].as_str()),
        (404, Some("not_applied"))
    );
    assert_eq!(broken.requests()[0].idempotency_key(), refusing.requests()[0].idempotency_key());
}

async fn hung_node_costs_one_attempt_and_counts_as_failure(way: Transport) {
    let hanging = Node::start(|_| Action::Hang).await;
    let good = Node::replying_with_name("a").await;
    let mut config = test_config(&[&hanging, &good]);
    config.try_timeout = Some(Duration::from_millis(200));
    // A successful probe would bring the node back, so allow none during this test.
    config.probe_interval = Duration::from_mins(1);
    let front = way.start_with_config(config, &[&hanging, &good]).await;
    assert_eq!(front.post("/add_vote", "{}").await.text(), "a");
    assert_eq!(hanging.requests()[0].idempotency_key(), good.requests()[0].idempotency_key());
    let announced = hanging.requests()[0].header("request-timeout").unwrap().to_owned();
    assert_eq!(announced, "180ms", "the node hears how long it has");
    let status = front.get("/lb/status").await.json();
    assert_eq!(status["nodes"][0]["failures"], 1);
}

async fn short_request_timeout_leaves_time_for_second_node(way: Transport) {
    let hanging = Node::start(|_| Action::Hang).await;
    let good = Node::replying_with_name("a").await;
    let mut config = test_config(&[&hanging, &good]);
    (config.request_timeout, config.try_timeout) = (Duration::from_secs(2), None);
    let front = way.start_with_config(config, &[&hanging, &good]).await;
    assert_eq!(front.post("/add_vote", "{}").await.text(), "a");
    assert_eq!(hanging.requests().len(), 1);
}

async fn rejected_head_request_is_retried_on_next_node(way: Transport) {
    let refusing = Node::start(|_| Action::problem(503, "not_applied", "safe")).await;
    let good = Node::replying_with_name("a").await;
    let front = way.start_balancer(&[&refusing, &good]).await;
    assert_eq!(front.request("HEAD", "/", &[], "").await.status, 200);
    assert_eq!((refusing.requests().len(), good.requests().len()), (1, 1));
}

async fn request_fails_over_when_node_stops_answering_probes(way: Transport) {
    let hanging = Node::start(|_| Action::Hang).await;
    let good = Node::replying_with_name("a").await;
    let mut config = test_config(&[&hanging, &good]);
    config.try_timeout = Some(Duration::from_hours(1));
    config.request_timeout = Duration::from_hours(1);
    config.probe_timeout = Duration::from_millis(200);
    let front = way.start_with_config(config, &[&hanging, &good]).await;
    hanging.set_probe_reply(ProbeReply::Silent);
    assert_eq!(front.post("/add_vote", "{}").await.text(), "a");
    assert_eq!(hanging.requests()[0].idempotency_key(), good.requests()[0].idempotency_key());
}

async fn stopping_node_finishes_in_flight_request(way: Transport) {
    let told = Arc::new(Notify::new());
    let waiting = Arc::clone(&told);
    let stopping = Node::start(move |_| Action::Wait(Arc::clone(&waiting), "finished")).await;
    let other = Node::replying_with_name("not asked").await;
    let front = way.start_balancer(&[&stopping, &other]).await;
    let asking = front.post("/add_vote", "{}");
    let finishing = async {
        wait_until("the request to be at the node", || !stopping.requests().is_empty()).await;
        stopping.set_probe_reply(ProbeReply::NotReady);
        front.wait_for_health(&[false, true]).await;
        told.notify_one();
    };
    let (reply, ()) = tokio::join!(asking, finishing);
    assert_eq!(reply.text(), "finished");
    assert!(other.requests().is_empty());
}

async fn request_timeout_bounds_all_attempts(way: Transport) {
    let nodes = [Node::start(|_| Action::Hang).await, Node::start(|_| Action::Hang).await];
    let front = way.start_balancer(&nodes.each_ref()).await;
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

async fn minimal_request_timeout_gets_one_attempt(way: Transport) {
    let nodes = [Node::start(|_| Action::Hang).await, Node::start(|_| Action::Hang).await];
    let front = way.start_balancer(&nodes.each_ref()).await;
    for _ in &nodes {
        front.get(WHICH_WAY).await; // Without an open connection, the write would not be sent.
    }
    let reply = front.request("POST", "/add_vote", &[("Request-Timeout", "1ms")], "").await;
    reply.assert_problem(504, "deadline_passed", "unknown", "same_key_only");
    assert!(reply.text().contains("in 1 try:"), "{}", reply.text());
}

async fn malformed_request_timeout_is_forwarded_unchanged(way: Transport) {
    let node = Node::replying_with_name("refused by the node").await;
    let front = way.start_balancer(&[&node]).await;
    for (at, nonsense) in ["soon", "0ms", "61s"].into_iter().enumerate() {
        front.request("GET", "/", &[("Request-Timeout", nonsense)], "").await;
        assert_eq!(node.requests()[at].header("request-timeout"), Some(nonsense));
    }
}

async fn truncated_response_reaches_client_as_error(way: Transport) {
    let (feed, streaming) = streaming_behaviour();
    let mut node = Node::start(streaming).await;
    let front = way.start_balancer(&[&node]).await;
    feed.send("half".into()).await.unwrap();
    let mut body = front.send(http::Request::default()).await.into_body();
    assert!(with_timeout("the first half", body.frame()).await.unwrap().is_ok());
    node.kill().await;
    assert!(with_timeout("the break", body.frame()).await.unwrap().is_err());
    front.wait_for_health(&[false]).await;
}

/// Nodes do not recognize a repeated request of this kind, and another operator may have changed
/// the cluster since.
async fn admin_request_with_unknown_outcome_is_not_retried(way: Transport) {
    let broken = Node::start(|_| Action::Disconnect).await;
    let done = Node::replying_with_name("done").await;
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
            let front = way.start_balancer(&[&broken, &done]).await;
            let before = (broken.requests().len(), done.requests().len());
            let reply = front.request(method, target, headers, "").await;
            reply.assert_problem(503, "no_node_reachable", "unknown", "never");
            assert_eq!(reply.header("idempotency-key"), None, "none was made");
            assert_eq!((broken.requests().len(), done.requests().len()), (before.0 + 1, before.1));
        }
    }
}

async fn unapplied_admin_request_is_retried_on_next_node(way: Transport) {
    let refusing = Node::start(|_| Action::problem(503, "not_applied", "safe")).await;
    let done = Node::replying_with_name("done").await;
    let dead = Node::dead().await;
    let front = way.start_balancer(&[&dead, &refusing, &done]).await;
    for _ in 0..3 {
        let reply = front.request("DELETE", "/v1/cluster/members/4", &[], "").await;
        assert_eq!((reply.status.as_u16(), reply.text()), (200, "done"));
    }
    assert!(done.requests().iter().all(|seen| seen.header("idempotency-key").is_none()));
    assert!(!refusing.requests().is_empty());
}

#[test]
fn write_shed_by_leader_goes_to_no_follower() {
    service_tests::worlds::simulate(async {
        let shed =
            |_: &SeenRequest| Action::problem_with_code("overloaded", 503, "not_applied", "safe");
        let (leader, follower) = (Node::start(shed).await, Node::start(shed).await);
        leader.set_probe_reply(ProbeReply::IdAndLeader(1, 1));
        follower.set_probe_reply(ProbeReply::IdAndLeader(2, 1));
        let front = TestBalancer::start(&[&follower, &leader]).await;
        wait_until("a round of probes", || !leader.requests().is_empty()).await;
        assert_eq!(front.post("/add_vote", "player=a").await.json()["outcome"], "not_applied");
        let writes = |node: &Node| node.requests().iter().filter(|it| it.method == "POST").count();
        assert_eq!((writes(&leader), writes(&follower)), (1, 0));
    });
}
