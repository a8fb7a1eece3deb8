//! Limits on the resources of one client, and the shutdown of the balancer.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use leaderboard_app::balancer::{Balancer, BalancerConfig, BalancerError};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::fake::{Act, Node, stream, until, within};
use crate::front::{Front, config};
use crate::raw::Raw;
use crate::slow_clients::{connect, crowd, trickle};
use crate::trunks::{Way, both_ways};
use crate::worlds::simulate;

both_ways![simulate:
    all_bodies_together_are_bounded,
    what_is_in_flight_is_finished_before_the_end,
    the_end_does_not_wait_for_ever,
    a_client_that_leaves_is_forgotten,
];

#[tokio::test]
async fn a_body_of_one_mebibyte_passes_and_one_byte_more_does_not() {
    let node = Node::named("a").await;
    let front = Front::before(&[&node]).await;
    let largest = "x".repeat(1 << 20);
    assert_eq!(front.post("/add_vote", &largest).await.status, 200);
    assert_eq!(node.seen()[0].body.len(), 1 << 20);
    let reply = front.post("/add_vote", &format!("{largest}x")).await;
    reply.assert_problem(413, "body_too_large", "not_applied", "never");
    assert_eq!(node.seen().len(), 1);
}

#[tokio::test]
async fn a_chunked_body_is_measured_as_it_comes() {
    let node = Node::named("a").await;
    let front = Front::before(&[&node]).await;
    let mut raw = Raw::connect(front.address).await;
    raw.send("POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n").await;
    let chunk = format!("10000\r\n{}\r\n", "x".repeat(1 << 16));
    for _ in 0..20 {
        raw.send(&chunk).await;
    }
    raw.send("0\r\n\r\n").await;
    assert!(raw.until_closed().await.starts_with("HTTP/1.1 413 "));
    assert!(node.seen().is_empty());
}

/// A client that keeps sending can still read why its request was refused.
#[tokio::test]
async fn what_comes_after_a_refusal_does_not_destroy_it() {
    let node = Node::named("a").await;
    let mut config = config(&[&node]);
    config.bodies_bytes_max = 0;
    let front = Front::with(config).await;
    let length = "Content-Length: 2097152\r\n\r\n";
    for (head, status) in [
        (format!("POST / HTTP/1.1\r\nHost: a\r\n{length}"), "413"),
        (format!("POST / HTTP/1.1\r\n{length}"), "400"),
        (format!("TRACE / HTTP/1.1\r\nHost: a\r\n{length}"), "405"),
        (format!("POST /lb/status HTTP/1.1\r\nHost: a\r\n{length}"), "405"),
        (format!("GET /lb/status HTTP/1.1\r\nHost: a\r\n{length}"), "200"),
        (format!("POST / HTTP/1.1\r\nHost: a\r\nno colon\r\n{length}"), "400"),
        (format!("GET / HTTP/1.1\r\nHost: a\r\nX-Long: {}", "x".repeat(20 << 10)), "431"),
        ("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1048576\r\n\r\nx".to_owned(), "503"),
    ] {
        let mut raw = Raw::connect(front.address).await;
        raw.send(&head).await;
        raw.replied().await;
        for _ in 0..16 {
            raw.send(&"x".repeat(1 << 16)).await;
        }
        let reply = raw.until_closed().await;
        assert!(reply.starts_with(&format!("HTTP/1.1 {status} ")), "{head}: {reply}");
        assert!(reply.contains("\r\nconnection: close\r\n"), "{head}: {reply}");
    }
    assert!(node.seen().is_empty());
}

#[tokio::test]
async fn who_asks_first_is_refused_before_the_body() {
    let front = Front::before(&[&Node::named("a").await]).await;
    let mut raw = Raw::connect(front.address).await;
    raw.send(
        "POST / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 9999999\r\n\r\n",
    )
    .await;
    assert!(raw.until_closed().await.starts_with("HTTP/1.1 413 "));
}

async fn all_bodies_together_are_bounded(way: Way) {
    let answer = Arc::new(Notify::new());
    let held = Arc::clone(&answer);
    let node = Node::start(move |_| Act::Wait(Arc::clone(&held), "a")).await;
    let mut config = config(&[&node]);
    config.bodies_bytes_max = 1000;
    let front = way.with(config, &[&node]).await;
    let body = "x".repeat(800);
    let first = front.post("/", &body);
    let second = async {
        until("the first to be at the node", || !node.seen().is_empty()).await;
        front.post("/", &body).await.assert_problem(503, "overloaded", "not_applied", "safe");
        node.behave(|_| Act::ok("a"));
        answer.notify_one();
    };
    assert_eq!(tokio::join!(first, second).0.status, 200);
    assert_eq!(front.post("/", &body).await.status, 200, "the first one has freed its share");
    node.behave(|_| Act::Hang);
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
fn a_body_that_does_not_come_ends_the_wait() {
    simulate(async {
        let node = Node::named("a").await;
        let front = Front::before(&[&node]).await;
        let mut raw = Raw::connect(front.address).await;
        raw.send(
            "POST / HTTP/1.1\r\nHost: a\r\nRequest-Timeout: 200ms\r\nContent-Length: 5\r\n\r\nx",
        )
        .await;
        assert!(raw.until_closed().await.starts_with("HTTP/1.1 408 "));
        assert!(node.seen().is_empty());
    });
}

#[test]
fn a_head_that_does_not_come_ends_the_connection() {
    simulate(async {
        let node = Node::named("a").await;
        let mut config = config(&[&node]);
        config.head_read_timeout = Duration::from_millis(200);
        let front = Front::with(config).await;
        let mut raw = Raw::connect(front.address).await;
        raw.send("GET / HTTP/1.1\r\nHost: a\r\nX-Slow:").await;
        raw.until_closed().await;
        assert!(node.seen().is_empty());
    });
}

#[tokio::test]
async fn a_head_that_is_too_large_is_refused() {
    let node = Node::named("a").await;
    let front = Front::before(&[&node]).await;
    let long = "x".repeat(20 << 10);
    let reply = front.request("GET", "/", &[("x-long", &long)], "").await;
    reply.assert_problem(431, "head_too_large", "not_applied", "never");
    assert!(node.seen().is_empty());
}

#[test]
fn connection_over_the_limit_waits_for_a_busy_one() {
    simulate(async {
        let served = Arc::new(Notify::new());
        let told = Arc::clone(&served);
        let node = Node::start(move |seen| match &*seen.target {
            "/first" => Act::Wait(Arc::clone(&told), "first"),
            _ => Act::ok("a"),
        });
        let node = node.await;
        let mut config = config(&[&node]);
        config.connections_max = 1;
        let front = Front::with(config).await;
        let mut first = Raw::connect(front.address).await;
        first.send("GET /first HTTP/1.1\r\nHost: a\r\n\r\n").await;
        until("the first to be at the node", || !node.seen().is_empty()).await;
        let mut second = Raw::connect(front.address).await;
        second.send("GET /second HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").await;
        // If the first connection were idle, the balancer would close it earlier.
        let waiting = tokio::time::timeout(Duration::from_millis(1500), second.replied()).await;
        assert!(waiting.is_err(), "there is no limit");
        served.notify_one();
        first.until("first").await;
        second.until_closed().await;
        let order: Vec<_> = node.seen().into_iter().map(|seen| seen.target).collect();
        assert_eq!(order, ["/first", "/second"]);
    });
}

#[test]
fn a_byte_now_and_then_does_not_keep_a_connection() {
    simulate(async {
        let node = Node::named("a").await;
        let mut config = config(&[&node]);
        config.head_read_timeout = Duration::from_millis(500);
        let front = Front::with(config).await;
        let vote = "POST /add_vote HTTP/1.1\r\nHost: a\r\n";
        let body = format!("{vote}Request-Timeout: 500ms\r\nContent-Length: 99999\r\n\r\n");
        let (head, body) =
            tokio::join!(trickle(front.address, vote), trickle(front.address, &body));
        assert!(head.is_empty() || head.starts_with("HTTP/1.1 408"), "{head}");
        assert!(body.starts_with("HTTP/1.1 408"), "{body}");
        assert!(node.seen().is_empty());
    });
}

#[test]
fn a_silent_crowd_makes_room() {
    simulate(async {
        let node = Node::named("a").await;
        let mut config = config(&[&node]);
        config.connections_max = 20;
        config.head_read_timeout = Duration::from_secs(60 * 60);
        let front = Front::with(config).await;
        let silent = crowd(front.address, 100).await;
        assert_eq!(within("its turn", front.get("/")).await.status, 200);
        drop(silent);
    });
}

async fn what_is_in_flight_is_finished_before_the_end(way: Way) {
    let (feed, streaming) = stream();
    let node = Node::start(streaming).await;
    let mut config = config(&[&node]);
    config.drain_timeout = Duration::from_secs(60 * 60);
    let mut front = way.with(config, &[&node]).await;
    let idle = connect(front.address).await.unwrap();
    let mut raw = Raw::connect(front.address).await;
    raw.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n").await;
    feed.send(Bytes::from("first")).await.unwrap();
    raw.until("first").await;

    front.stop();
    let address = front.address;
    let refused = async { while connect(address).await.is_ok() {} };
    within("new connections to be refused", refused).await;
    feed.send(Bytes::from("second")).await.unwrap();
    drop(feed);
    assert!(raw.until_closed().await.contains("second"));
    within("the end, without the drain timeout", front.ended()).await;
    drop(idle);
}

async fn the_end_does_not_wait_for_ever(way: Way) {
    let node = Node::start(|_| Act::Hang).await;
    let mut config = config(&[&node]);
    config.drain_timeout = Duration::from_millis(100);
    let mut front = way.with(config, &[&node]).await;
    let mut stream = Raw::connect(front.address).await;
    stream.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n").await;
    until("the request to be at the node", || !node.seen().is_empty()).await;
    front.stop();
    let started = Instant::now();
    front.ended().await;
    assert!(started.elapsed() < Duration::from_secs(5));
    assert_eq!(stream.until_closed().await, "");
}

async fn a_client_that_leaves_is_forgotten(way: Way) {
    // At its deadline: until then, it looks like a client that has closed only its half.
    let node = Node::start(|_| Act::Hang).await;
    let front = way.before(&[&node]).await;
    let mut raw = Raw::connect(front.address).await;
    raw.send("POST / HTTP/1.1\r\nHost: a\r\nRequest-Timeout: 1s\r\nContent-Length: 0\r\n\r\n")
        .await;
    until("the request to be at the node", || !node.seen().is_empty()).await;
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
    within("the request to be forgotten", forgotten).await;
}

#[tokio::test]
async fn what_cannot_work_is_refused_at_the_start() {
    let any = "127.0.0.1:0".parse().unwrap();
    let nothing = Balancer::bind(BalancerConfig::new(any, Vec::new())).await;
    assert!(matches!(nothing.unwrap_err(), BalancerError::NoNodes));

    let node = Node::named("a").await;
    let taken = Balancer::bind(BalancerConfig::new(node.address, vec![any.into()])).await;
    let error = taken.unwrap_err();
    assert!(matches!(error, BalancerError::Listen { .. }));
    assert!(error.to_string().contains(&node.address.to_string()), "{error}");

    let mut stopped = Node::named("b").await;
    stopped.kill().await;
    let address = stopped.address;
    let itself = Balancer::bind(BalancerConfig::new(address, vec![address.into()])).await;
    assert!(matches!(itself.unwrap_err(), BalancerError::ListensOnNode(_)));
}

#[test]
fn a_client_that_asks_too_often_is_told_when_to_come_back() {
    simulate(async {
        let node = Node::named("a").await;
        let mut config = config(&[&node]);
        config.protection.rate_limit = Some("3/m".parse().unwrap());
        let front = Front::with(config).await;
        for _ in 0..3 {
            assert_eq!(front.get("/").await.status, 200);
        }
        // The headers of the client make no difference.
        for headers in
            [&[][..], &[("x-forwarded-for", "10.1.1.1")], &[("authorization", "Bearer x")]]
        {
            let reply = front.request("GET", "/", headers, "").await;
            reply.assert_problem(429, "too_many_requests", "not_applied", "safe");
            let wait: u32 = reply.header("retry-after").unwrap().parse().unwrap();
            assert!((1..=20).contains(&wait), "{wait}");
        }
        assert_eq!(node.seen().len(), 3);
        for probe in ["/livez", "/readyz"] {
            assert_eq!(front.get(probe).await.status, 200, "{probe}");
        }
    });
}

#[tokio::test]
async fn who_does_not_read_the_answer_makes_room() {
    let large = "x".repeat(32 << 20);
    let node = Node::start(
        move |seen| if seen.target == "/large" { Act::ok(&large) } else { Act::ok("a") },
    );
    let node = node.await;
    let mut config = config(&[&node]);
    config.connections_max = 1;
    config.head_read_timeout = Duration::from_millis(300);
    let front = Front::with(config).await;
    let mut raw = Raw::connect(front.address).await;
    raw.send("GET /large HTTP/1.1\r\nHost: a\r\n\r\n").await;
    until("the request to be at the node", || !node.seen().is_empty()).await;
    assert_eq!(within("a place to be free", front.get("/")).await.status, 200);
    drop(raw);
}

#[tokio::test]
async fn a_client_has_only_so_many_connections() {
    let node = Node::named("a").await;
    let mut config = config(&[&node]);
    config.protection.connections_per_client = Some(2);
    let front = Front::with(config).await;
    let mut open = Vec::new();
    for _ in 0..2 {
        let mut raw = Raw::connect(front.address).await;
        raw.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n").await;
        raw.until("a").await;
        open.push(raw);
    }
    assert_eq!(Raw::connect(front.address).await.until_closed().await, "");
    open.pop();
    let served = async {
        loop {
            let mut stream = connect(front.address).await.unwrap();
            let _ = stream.write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n").await;
            if matches!(stream.read(&mut [0]).await, Ok(1)) {
                return;
            }
        }
    };
    within("a place to be free", served).await;
}
