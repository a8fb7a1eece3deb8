//! The limits that only a balancer has, and its shutdown. `connections` has those of every server.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use leaderboard_app::balancer::{Balancer, BalancerError};
use service_tests::access::balancer_config;
use service_tests::polling::{wait_until, with_timeout};
use service_tests::raw::{RawClient, connect};
use service_tests::worlds::simulate;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::fake::{Action, Node, streaming_behaviour};
use super::harness::{TestBalancer, test_config};
use super::mux::{Transport, both_ways};

both_ways![simulate:
    total_buffered_body_bytes_are_bounded,
    shutdown_drains_in_flight_requests,
    shutdown_is_bounded_by_drain_timeout,
    disconnected_client_releases_in_flight_count,
];

#[tokio::test]
async fn body_limit_is_exactly_one_mebibyte() {
    let node = Node::replying_with_name("a").await;
    let front = TestBalancer::start(&[&node]).await;
    let largest = "x".repeat(1 << 20);
    assert_eq!(front.post("/add_vote", &largest).await.status, 200);
    assert_eq!(node.requests()[0].body.len(), 1 << 20);
    let reply = front.post("/add_vote", &format!("{largest}x")).await;
    reply.assert_problem(413, "body_too_large", "not_applied", "never");
    assert_eq!(node.requests().len(), 1);
}

/// A client that keeps sending can still read the answers that only a balancer gives.
#[tokio::test]
async fn lingering_close_keeps_error_response_readable() {
    let node = Node::replying_with_name("a").await;
    let mut config = test_config(&[&node]);
    config.bodies_bytes_max = 0;
    let front = TestBalancer::with_config(config).await;
    let length = "Content-Length: 2097152\r\n\r\n";
    for (head, status) in [
        (format!("TRACE / HTTP/1.1\r\nHost: localhost\r\n{length}"), "405"),
        (format!("POST /lb/status HTTP/1.1\r\nHost: localhost\r\n{length}"), "405"),
        (format!("GET /lb/status HTTP/1.1\r\nHost: localhost\r\n{length}"), "200"),
        (
            "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1048576\r\n\r\nx".to_owned(),
            "503",
        ),
    ] {
        let mut raw = RawClient::connect(front.address).await;
        raw.send(&head).await;
        raw.wait_for_reply().await;
        for _ in 0..16 {
            raw.send(&"x".repeat(1 << 16)).await;
        }
        let reply = raw.read_to_close().await;
        assert!(reply.starts_with(&format!("HTTP/1.1 {status} ")), "{head}: {reply}");
        assert!(reply.contains("\r\nconnection: close\r\n"), "{head}: {reply}");
    }
    assert!(node.requests().is_empty());
}

async fn total_buffered_body_bytes_are_bounded(way: Transport) {
    let answer = Arc::new(Notify::new());
    let held = Arc::clone(&answer);
    let node = Node::start(move |_| Action::Wait(Arc::clone(&held), "a")).await;
    let mut config = test_config(&[&node]);
    config.bodies_bytes_max = 1000;
    let front = way.start_with_config(config, &[&node]).await;
    let body = "x".repeat(800);
    let first = front.post("/", &body);
    let second = async {
        wait_until("the first to be at the node", || !node.requests().is_empty()).await;
        front.post("/", &body).await.assert_problem(503, "overloaded", "not_applied", "safe");
        node.set_behaviour(|_| Action::ok("a"));
        answer.notify_one();
    };
    assert_eq!(tokio::join!(first, second).0.status, 200);
    assert_eq!(front.post("/", &body).await.status, 200, "the first one has freed its share");
    node.set_behaviour(|_| Action::Hang);
    for _ in 0..2 {
        let late = front.request("POST", "/", &[("request-timeout", "200ms")], &body).await;
        let code = &late.json()["code"];
        assert!(
            code == "no_node_reachable" || code == "deadline_passed",
            "a request without an answer frees its share too: {code}"
        );
    }
}

#[test]
fn connection_over_limit_waits_while_others_are_busy() {
    simulate(async {
        let served = Arc::new(Notify::new());
        let told = Arc::clone(&served);
        let node = Node::start(move |seen| match &*seen.target {
            "/first" => Action::Wait(Arc::clone(&told), "first"),
            _ => Action::ok("a"),
        });
        let node = node.await;
        let mut config = test_config(&[&node]);
        config.connections_max = 1;
        let front = TestBalancer::with_config(config).await;
        let mut first = RawClient::connect(front.address).await;
        first.send("GET /first HTTP/1.1\r\nHost: localhost\r\n\r\n").await;
        wait_until("the first to be at the node", || !node.requests().is_empty()).await;
        let mut second = RawClient::connect(front.address).await;
        second.send("GET /second HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").await;
        // If the first connection were idle, the balancer would close it earlier.
        let waiting =
            tokio::time::timeout(Duration::from_millis(1500), second.wait_for_reply()).await;
        assert!(waiting.is_err(), "there is no limit");
        served.notify_one();
        first.read_until("first").await;
        second.read_to_close().await;
        let order: Vec<_> = node.requests().into_iter().map(|seen| seen.target).collect();
        assert_eq!(order, ["/first", "/second"]);
    });
}

async fn shutdown_drains_in_flight_requests(way: Transport) {
    let (feed, streaming) = streaming_behaviour();
    let node = Node::start(streaming).await;
    let mut config = test_config(&[&node]);
    config.drain_timeout = Duration::from_hours(1);
    let mut front = way.start_with_config(config, &[&node]).await;
    let idle = connect(front.address).await.unwrap();
    let mut raw = RawClient::connect(front.address).await;
    raw.send("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").await;
    feed.send(Bytes::from("first")).await.unwrap();
    raw.read_until("first").await;

    front.stop();
    let address = front.address;
    let refused = async { while connect(address).await.is_ok() {} };
    with_timeout("new connections to be refused", refused).await;
    feed.send(Bytes::from("second")).await.unwrap();
    drop(feed);
    assert!(raw.read_to_close().await.contains("second"));
    with_timeout("the end, without the drain timeout", front.wait_stopped()).await;
    drop(idle);
}

async fn shutdown_is_bounded_by_drain_timeout(way: Transport) {
    let node = Node::start(|_| Action::Hang).await;
    let mut config = test_config(&[&node]);
    config.drain_timeout = Duration::from_millis(100);
    let mut front = way.start_with_config(config, &[&node]).await;
    let mut stream = RawClient::connect(front.address).await;
    stream.send("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").await;
    wait_until("the request to be at the node", || !node.requests().is_empty()).await;
    front.stop();
    let started = Instant::now();
    front.wait_stopped().await;
    assert!(started.elapsed() < Duration::from_secs(5));
    assert_eq!(stream.read_to_close().await, "");
}

async fn disconnected_client_releases_in_flight_count(way: Transport) {
    // At its deadline: until then, it looks like a client that has closed only its half.
    let node = Node::start(|_| Action::Hang).await;
    let front = way.start_balancer(&[&node]).await;
    let mut raw = RawClient::connect(front.address).await;
    raw.send(
        "POST / HTTP/1.1\r\nHost: localhost\r\nRequest-Timeout: 1s\r\nContent-Length: 0\r\n\r\n",
    )
    .await;
    wait_until("the request to be at the node", || !node.requests().is_empty()).await;
    drop(raw);
    let forgotten = async {
        loop {
            let status = front.get("/lb/status").await.json();
            if status["in_flight"] == 0 && status["nodes"][0]["in_flight"] == 0 {
                return;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    with_timeout("the request to be forgotten", forgotten).await;
}

#[tokio::test]
async fn invalid_config_is_rejected_at_bind() {
    let any = "127.0.0.1:0".parse().unwrap();
    let nothing = Balancer::bind(balancer_config(any, Vec::new())).await;
    assert_matches!(nothing.unwrap_err(), BalancerError::NoNodes);

    let node = Node::replying_with_name("a").await;
    let taken = Balancer::bind(balancer_config(node.address, vec![any.into()])).await;
    let error = taken.unwrap_err();
    assert_matches!(error, BalancerError::Listen { .. });
    assert!(error.to_string().contains(&node.address.to_string()), "{error}");

    let mut stopped = Node::replying_with_name("b").await;
    stopped.kill().await;
    let address = stopped.address;
    let itself = Balancer::bind(balancer_config(address, vec![address.into()])).await;
    assert_matches!(itself.unwrap_err(), BalancerError::ListensOnNode(_));
}

#[test]
fn rate_limited_client_gets_retry_after() {
    simulate(async {
        let node = Node::replying_with_name("a").await;
        let mut config = test_config(&[&node]);
        config.protection.rate_limit = Some("3/m".parse().unwrap());
        let front = TestBalancer::with_config(config).await;
        for _ in 0..3 {
            assert_eq!(front.get("/v1/boards").await.status, 200);
        }
        // The headers of the client make no difference.
        for headers in
            [&[][..], &[("x-forwarded-for", "10.1.1.1")], &[("authorization", "Bearer x")]]
        {
            let reply = front.request("GET", "/v1/boards", headers, "").await;
            reply.assert_problem(429, "too_many_requests", "not_applied", "safe");
            let wait: u32 = reply.header("retry-after").unwrap().parse().unwrap();
            assert!((1..=20).contains(&wait), "{wait}");
        }
        assert_eq!(node.requests().len(), 3);
        for exempt in ["/livez", "/readyz", "/", "/app.js", "/openapi.json"] {
            assert_eq!(front.get(exempt).await.status, 200, "{exempt}");
            assert_eq!(front.request("GET", exempt, &[], "a body").await.status, 429, "{exempt}");
        }
    });
}
