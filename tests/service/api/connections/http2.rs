//! HTTP/2 on TLS ports.

use std::convert::Infallible;
use std::future::poll_fn;

use bytes::Bytes;
use futures_util::stream;
use http::{Request, Response};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use leaderboard_app::balancer::{Balancer, BalancerConfig};
use leaderboard_app::node::Node;
use service_tests::access::{balancer_config, open_protection};
use service_tests::embedded::lone_settings;
use service_tests::polling::TEST_TIMEOUT;
use service_tests::response::TestResponse;
use tokio::task::JoinHandle;

use super::*;
use crate::tls_client::{self, issue_certificate};

mod slow_readers;

const STREAM: &str = "GET /v1/boards/default/stream";

type Body = BoxBody<Bytes, Infallible>;

struct TlsFront {
    address: SocketAddr,
    directory: tempfile::TempDir,
}

impl TlsFront {
    async fn start(role: Role, limits: Limits) -> Self {
        let front = Self::listen(role, limits).await;
        let mut client = front.connect().await;
        let ready = async { while client.open("GET /top_n_scores").await.status() != 200 {} };
        with_timeout("a first answer", ready).await;
        front
    }

    async fn listen(role: Role, limits: Limits) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut protection = open_protection();
        protection.tls = Some(issue_certificate(&directory.path().join("tls")));
        protection.connections_per_client = limits.per_client;
        let mut settings = lone_settings(&directory.path().join("data"), 1);
        if let Role::Node = role {
            (settings.protection, settings.head_timeout) = (protection, limits.head_timeout);
            settings.connections_max = limits.connections;
            settings.memory_max = limits.memory_max;
            return Self {
                address: Node::start(settings).await.unwrap().http_address(),
                directory,
            };
        }
        let node = Node::start(settings).await.unwrap().http_address();
        let config = BalancerConfig {
            protection,
            head_read_timeout: limits.head_timeout,
            probe_timeout: TEST_TIMEOUT,
            request_timeout: TEST_TIMEOUT / 2,
            connections_max: limits.connections.try_into().unwrap(),
            ..balancer_config(([127, 0, 0, 1], 0).into(), vec![node.into()])
        };
        let (address, serving) =
            Balancer::bind(config).await.unwrap().serve(std::future::pending());
        tokio::spawn(serving);
        Self { address, directory }
    }

    async fn connect_bare(&self) -> h2::client::SendRequest<Bytes> {
        let stream = tls_client::connect(self.address, &self.directory.path().join("tls"), &["h2"])
            .await
            .unwrap();
        let (sender, connection) = h2::client::handshake(stream).await.unwrap();
        tokio::spawn(connection);
        sender
    }

    async fn connect(&self) -> Client {
        let authority = self.directory.path().join("tls");
        let stream =
            tls_client::connect(self.address, &authority, &["h2", "http/1.1"]).await.unwrap();
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
        let mut builder = Builder::new(TokioExecutor::new());
        builder.initial_stream_window_size(1024);
        let (sender, connection) = builder.handshake(TokioIo::new(stream)).await.unwrap();
        Client { sender, closed: tokio::spawn(connection) }
    }
}

struct Client {
    sender: SendRequest<Body>,
    closed: JoinHandle<hyper::Result<()>>,
}

fn request(line: &str, headers: &[(&str, &str)], body: Body) -> Request<Body> {
    let (method, target) = line.split_once(' ').unwrap();
    let request = Request::builder().method(method).uri(format!("https://localhost{target}"));
    headers.iter().fold(request, |it, &(name, value)| it.header(name, value)).body(body).unwrap()
}

fn endless_body() -> Body {
    StreamBody::new(stream::pending()).boxed()
}

impl Client {
    async fn open(&mut self, line: &str) -> Response<Incoming> {
        self.sender.send_request(request(line, &[], Body::default())).await.unwrap()
    }

    async fn code(&mut self, headers: &[(&str, &str)], body: Body) -> serde_json::Value {
        let answer = self.sender.send_request(request("POST /add_vote?player=a", headers, body));
        TestResponse::read(answer.await.unwrap()).await.unwrap().json()["code"].take()
    }
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn reset_stream_gives_up_its_wait_for_a_permit() {
    let front = TlsFront::start(Role::Balancer, GENEROUS).await;
    let (client, mut observer) = (front.connect().await, front.connect().await);
    let mut wait_for_queue = async |length: u64| loop {
        let status = TestResponse::read(observer.open("GET /lb/status").await).await.unwrap();
        if status.json()["lanes"]["future"]["waiting"] == length {
            return;
        }
    };
    // The lane has permits for 24 long pages, and this index does not come.
    let headers = [("raft-min-index", "999999"), ("request-timeout", "60s")];
    let read = |rows| {
        let line = format!("GET /top_n_scores?consistency=stale&n={rows}");
        client.sender.clone().send_request(request(&line, &headers, Body::default()))
    };
    let reads = Vec::from_iter((970..1000).map(read));
    with_timeout("a queue", wait_for_queue(6)).await;
    drop(reads);
    with_timeout("an empty queue", wait_for_queue(0)).await;
}

async fn read_until(body: &mut Incoming, wanted: &str) {
    let mut text = String::new();
    while !text.contains(wanted) {
        let frame = with_timeout(wanted, body.frame()).await.unwrap().unwrap();
        text += str::from_utf8(frame.data_ref().unwrap()).unwrap();
    }
}

async fn one_connection_carries_streams_of_its_address_and_writes(role: Role) {
    let front = TlsFront::start(role, Limits { per_client: Some(10), ..GENEROUS }).await;
    let (mut client, mut streams) = (front.connect().await, Vec::new());
    for _ in 0..10 {
        streams.push(client.open(STREAM).await.into_body());
    }
    assert_eq!(client.open(STREAM).await.status(), 429);
    assert_eq!(client.open("POST /add_vote?player=ann").await.status(), 200);
    for stream in &mut streams {
        read_until(stream, "ann").await;
    }
    let head = TestResponse::read(client.open("HEAD /v1/boards/none").await).await.unwrap();
    assert!(head.status == 404 && head.text().is_empty());
}

async fn oversized_slow_or_ambiguous_request_is_refused(role: Role) {
    let front = TlsFront::start(role, GENEROUS).await;
    let long = "x".repeat(17 << 10);
    for (headers, body, code) in [
        (&[("a", &*long)][..], Body::default(), "head_too_large"),
        (&[("a", "b"); 101], Body::default(), "head_too_large"),
        (&[("host", "other")], Body::default(), "malformed_request"),
        (&[], Full::from(vec![b' '; (1 << 20) + 1]).boxed(), "body_too_large"),
        (&[("request-timeout", "50ms")], endless_body(), "slow_request"),
    ] {
        assert_eq!(front.connect().await.code(headers, body).await, code);
    }
}

async fn unread_answer_and_then_its_connection_time_out(role: Role) {
    let front =
        TlsFront::start(role, Limits { head_timeout: Duration::from_secs(2), ..GENEROUS }).await;
    let mut client = front.connect().await;
    let unread = client.open("GET /openapi.json").await;
    let _ = with_timeout("the end of the connection", client.closed).await;
    assert!(unread.collect().await.is_err());
}

async fn connection_with_unfinished_request_makes_room(role: Role) {
    let front = TlsFront::start(role, Limits { connections: 1, ..GENEROUS }).await;
    let mut slow = front.connect().await;
    let unanswered = slow.sender.send_request(request(
        "POST /add_vote",
        &[("request-timeout", "60s")],
        endless_body(),
    ));
    assert_eq!(slow.open("GET /livez").await.status(), 200);
    assert_eq!(front.connect().await.open("GET /livez").await.status(), 200);
    assert!(unanswered.await.is_err());
}

async fn expect_continue_gets_interim_answer_and_a_window_for_any_body(role: Role) {
    let front = TlsFront::start(role, GENEROUS).await;
    let mut sender = front.connect_bare().await;
    let head = request(
        "POST /add_vote",
        &[("content-type", "application/json"), ("expect", "100-continue")],
        Body::default(),
    );
    let (mut answer, mut body) = sender.send_request(head.map(drop), false).unwrap();
    let interim = with_timeout("100 Continue", poll_fn(|cx| answer.poll_informational(cx))).await;
    assert_eq!(interim.unwrap().unwrap().status(), 100);
    body.reserve_capacity(1 << 20);
    assert!(body.capacity() > 256 << 10, "{}", body.capacity());
    body.send_data(r#"{"player":"ann"}"#.into(), true).unwrap();
    assert_eq!(answer.await.unwrap().status(), 200);
}

async fn body_cut_by_reset_without_error_does_not_count(role: Role) {
    let front = TlsFront::start(role, GENEROUS).await;
    let mut sender = front.connect_bare().await;
    let headers = [("content-type", "application/x-www-form-urlencoded"), ("idempotency-key", "k")];
    let mut send = |line, ends| {
        sender.send_request(request(line, &headers, Body::default()).map(drop), ends).unwrap()
    };
    let (_answer, mut part) = send("POST /add_vote", false);
    part.send_data("player=a&score=12".into(), false).unwrap();
    assert_eq!(send("GET /top_n_scores", true).0.await.unwrap().status(), 200);
    part.send_reset(h2::Reason::NO_ERROR);
    assert_eq!(send("GET /top_n_scores", true).0.await.unwrap().status(), 200);
    let (answer, mut whole) = send("POST /add_vote", false);
    whole.send_data("player=a&score=12345".into(), true).unwrap();
    assert_eq!(answer.await.unwrap().status(), 200, "the part has not used the key");
}

async fn body_in_more_small_frames_than_may_wait_is_read(role: Role) {
    let front = TlsFront::start(role, GENEROUS).await;
    let mut sender = front.connect_bare().await;
    let head = request("POST /add_vote", &[("content-type", "application/json")], Body::default());
    let (answer, mut body) = sender.send_request(head.map(drop), false).unwrap();
    for _ in 0..40_000 {
        body.send_data(" ".into(), false).unwrap();
    }
    body.send_data(r#"{"player":"ann"}"#.into(), true).unwrap();
    assert_eq!(answer.await.unwrap().status(), 200);
}

both_roles!(
    run: one_connection_carries_streams_of_its_address_and_writes,
    oversized_slow_or_ambiguous_request_is_refused,
    expect_continue_gets_interim_answer_and_a_window_for_any_body,
    body_cut_by_reset_without_error_does_not_count,
    #[ignore = "slow: left to the gate"]
    body_in_more_small_frames_than_may_wait_is_read,
    #[ignore = "slow: left to the gate"]
    unread_answer_and_then_its_connection_time_out,
    connection_with_unfinished_request_makes_room,
);
