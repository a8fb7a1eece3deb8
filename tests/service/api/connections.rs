//! Connections that are broken, slow or too many, and oversized requests. Nodes and balancers have
//! the same server, so each test runs on both.

use std::net::SocketAddr;
use std::time::Duration;

use service_tests::client::Endpoint;
use service_tests::embedded::Server;
use service_tests::polling::with_timeout;
use service_tests::raw::{RawClient, connect, open_idle_connections, send_slowly};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::balancer::harness::TestBalancer;

mod early_response;
mod http2;

/// The kind of server that clients connect to.
#[derive(Clone, Copy)]
enum Role {
    Node,
    /// In front of a node with the default limits.
    Balancer,
}

/// Turns each function that takes a [`Role`] into two tests, for a function of `worlds`.
/// The quick suite runs only `node`, unless the name is marked as slow.
macro_rules! both_roles {
    ($runner:ident: $($(#[$marker:meta])* $test:ident),+ $(,)?) => {$(
        mod $test {
            #[test]
            $(#[$marker])*
            fn node() {
                service_tests::worlds::$runner(super::$test(super::Role::Node));
            }

            #[test]
            #[ignore = "slow: left to the gate"]
            fn balancer() {
                service_tests::worlds::$runner(super::$test(super::Role::Balancer));
            }
        }
    )+};
}
use both_roles;

#[derive(Clone, Copy)]
struct Limits {
    connections: usize,
    per_client: Option<u32>,
    head_timeout: Duration,
    /// Of a node with TLS.
    memory_max: Option<u64>,
}

/// No test waits for this timeout, so it is not what closes a connection.
const GENEROUS: Limits = Limits {
    connections: 100,
    per_client: None,
    head_timeout: Duration::from_hours(1),
    memory_max: None,
};
const SOON: Duration = Duration::from_millis(300);

/// The server under test, and the node that has the scores.
struct Front {
    address: SocketAddr,
    node: Server,
    balancer: Option<TestBalancer>,
}

impl Role {
    async fn start(self, limits: Limits) -> Front {
        let directory = tempfile::tempdir().unwrap();
        let node = Server::start_in(directory, |settings| {
            if let Self::Node = self {
                settings.connections_max = limits.connections;
                settings.protection.connections_per_client = limits.per_client;
                settings.head_timeout = limits.head_timeout;
            }
        });
        let node = node.await;
        if let Self::Node = self {
            return Front { address: node.client.0, node, balancer: None };
        }
        let balancer = TestBalancer::in_front_of(&[node.client.0], |config| {
            config.connections_max = limits.connections.try_into().unwrap();
            config.protection.connections_per_client = limits.per_client;
            config.head_read_timeout = limits.head_timeout;
        })
        .await;
        Front { address: balancer.address, node, balancer: Some(balancer) }
    }
}

impl Front {
    /// Sends these bytes on a new connection.
    async fn send(&self, bytes: impl AsRef<[u8]>) -> RawClient {
        let mut client = RawClient::connect(self.address).await;
        client.send(bytes).await;
        client
    }

    /// Sends these bytes, and reads until the connection is closed.
    async fn exchange(&self, bytes: impl AsRef<[u8]>) -> String {
        self.send(bytes).await.read_to_close().await
    }

    /// Asserts that a new client is served, and that no vote has counted so far.
    async fn assert_serves_no_scores(&self) {
        assert_eq!(Endpoint(self.address).get("/top_n_scores").await.text().trim(), "[]");
    }

    async fn stop(self) {
        if let Some(mut balancer) = self.balancer {
            balancer.stop();
            balancer.wait_stopped().await;
        }
        self.node.stop().await;
    }
}

both_roles![run:
    malformed_http_is_rejected_and_server_keeps_serving,
    http_edge_cases_get_expected_status,
    non_reading_client_frees_connection_slot,
    per_client_connection_limit_is_enforced,
    keep_alive_connection_is_reused_until_shutdown,
    half_closed_connection_receives_response,
];

both_roles![simulate:
    slowly_sent_request_times_out,
    stalled_request_head_frees_connection_slot,
    #[ignore = "slow: left to the gate"]
    idle_connections_are_evicted_but_streams_stay,
];

const VOTE: &str = "POST /add_vote?player=a HTTP/1.1\r\nhost: localhost\r\n";

async fn malformed_http_is_rejected_and_server_keeps_serving(role: Role) {
    let front = role.start(GENEROUS).await;
    for request in [
        "garbage\r\n\r\n",
        "\x16\x03\x01\x02\x00\x01\x00\x01\x03\x03 a TLS hello\r\n\r\n",
        "GET / HTTP/1.1\r\nhost: a b\r\n\r\n",
        &format!("{VOTE}content-length: x\r\n\r\n"),
        &format!("{VOTE}content-length: 1\r\ncontent-length: 2\r\n\r\nab"),
    ] {
        let answer = front.exchange(request).await;
        assert!(answer.starts_with("HTTP/1.1 400 "), "{request:?}: {answer}");
        assert_eq!(answer.matches("HTTP/1.1 ").count(), 1, "{request:?}: {answer}");
    }
    let cut_vote = format!(
        "{VOTE}content-type: application/json\r\ncontent-length: 30\r\n\r\n{{\"score\":1}}"
    );
    for incomplete in ["\0\0\0\0", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "\r\n\r\n", &cut_vote] {
        let mut client = front.send(incomplete).await;
        let _ = client.0.shutdown().await;
        let answer = client.read_to_close().await;
        assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 4"), "{incomplete:?}: {answer}");
    }
    let long = "x".repeat(20 << 10);
    let answer = Endpoint(front.address).send("GET", "/", &[("x-long", &long)], "").await;
    answer.assert_problem(431, "head_too_large", "not_applied", "never");
    front.assert_serves_no_scores().await;
    front.stop().await;
}

async fn http_edge_cases_get_expected_status(role: Role) {
    let front = role.start(GENEROUS).await;
    let many = format!("GET /livez HTTP/1.1\r\nhost: localhost\r\n{}\r\n", "a: b\r\n".repeat(100));
    let extended = "POST /add_vote HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\
                    content-type: application/json\r\ntransfer-encoding: chunked\r\n\r\n\
                    e ;a=b\r\n{\"player\":\"a\"}\r\n0\r\n\r\n";
    for (request, status, part) in [
        (many.as_str(), 431, "more than 100 headers"),
        (extended, 200, r#""score":1"#),
        ("OPTIONS * HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n", 204, ""),
        (
            "PATCH /v1/boards/b HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\
             content-type: text/plain\r\ncontent-length: 2\r\n\r\n{}",
            415,
            "accept-patch: application/json",
        ),
    ] {
        let answer = front.exchange(request).await;
        let has_status = answer.starts_with(&format!("HTTP/1.1 {status}"));
        assert!(has_status && answer.contains(part), "{request}: {answer}");
    }
    front.stop().await;
}

async fn non_reading_client_frees_connection_slot(role: Role) {
    let front = role.start(Limits { connections: 1, head_timeout: SOON, ..GENEROUS }).await;
    // The answers are some ten MiB, more than the system buffers for a client.
    let requests = "GET /docs/errors.md HTTP/1.1\r\nhost: localhost\r\n\r\n".repeat(1000);
    let mut client = front.send(requests).await;
    client.wait_for_reply().await;
    front.assert_serves_no_scores().await;
    drop(client);
    front.stop().await;
}

async fn per_client_connection_limit_is_enforced(role: Role) {
    const EACH: u32 = 30;
    let front = role.start(Limits { per_client: Some(EACH), ..GENEROUS }).await;
    let served_connection = async || {
        let mut stream = connect(front.address).await.unwrap();
        // A connection beyond the limit is closed, or reset if the client has sent something.
        let _ = stream.write_all(b"GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n").await;
        let answer = with_timeout("an answer", stream.read(&mut [0; 4096])).await;
        matches!(answer, Ok(1..)).then_some(stream)
    };
    let mut open = Vec::new();
    while let Some(stream) = served_connection().await {
        open.push(stream);
        assert!(open.len() <= EACH as usize, "there is no limit");
    }
    assert!(!open.is_empty());
    drop(open);
    with_timeout("a free slot", async { while served_connection().await.is_none() {} }).await;
    front.stop().await;
}

async fn keep_alive_connection_is_reused_until_shutdown(role: Role) {
    let front = role.start(GENEROUS).await;
    let mut client = RawClient::connect(front.address).await;
    for number in 1..=20 {
        client.send(format!("{VOTE}content-length: 0\r\n\r\n")).await;
        client.read_until(&format!(r#"{{"player":"a","score":{number},"rank":1,"#)).await;
    }
    front.stop().await;
    assert_eq!(client.read_to_close().await, "", "an idle connection just closes");
}

async fn half_closed_connection_receives_response(role: Role) {
    let front = role.start(GENEROUS).await;
    let mut client = front.send(format!("{VOTE}\r\n")).await;
    client.0.shutdown().await.unwrap();
    let answer = client.read_to_close().await;
    assert!(answer.starts_with("HTTP/1.1 200") && answer.contains(r#""score":1"#), "{answer}");
    front.stop().await;
}

async fn slowly_sent_request_times_out(role: Role) {
    let front = role.start(Limits { head_timeout: SOON, ..GENEROUS }).await;
    let head = send_slowly(front.address, VOTE).await;
    assert!(head.is_empty() || head.starts_with("HTTP/1.1 408"), "{head}");
    for framing in ["content-length: 99999\r\n\r\n", "transfer-encoding: chunked\r\n\r\nffff\r\n"] {
        let request = format!("{VOTE}request-timeout: 500ms\r\n{framing}");
        let answer = send_slowly(front.address, &request).await;
        assert!(answer.starts_with("HTTP/1.1 408"), "{answer}");
        assert!(answer.contains(r#""code":"slow_request","outcome":"not_applied","retry":"safe""#));
    }
    front.assert_serves_no_scores().await;
    front.stop().await;
}

async fn stalled_request_head_frees_connection_slot(role: Role) {
    let front = role.start(Limits { connections: 2, head_timeout: SOON, ..GENEROUS }).await;
    let mut stalled = Vec::new();
    for _ in 0..4 {
        stalled.push(front.send("GET /livez HTTP/1.1\r\nhost:").await);
    }
    // Slow clients use all connections. This one waits for a slot.
    front.assert_serves_no_scores().await;
    for client in &mut stalled {
        let answer = client.read_to_close().await;
        assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 408"), "{answer}");
    }
    front.stop().await;
}

async fn idle_connections_are_evicted_but_streams_stay(role: Role) {
    let front = role.start(Limits { connections: 20, ..GENEROUS }).await;
    let mut events =
        front.send("GET /v1/boards/default/stream HTTP/1.1\r\nhost: localhost\r\n\r\n").await;
    events.read_until("snapshot").await;
    let silent = open_idle_connections(front.address, 100).await;
    // This request waits behind the silent connections, and gets a slot.
    Endpoint(front.address).vote("alice", 1).await;
    events.read_until("alice").await;
    drop((silent, events));
    front.stop().await;
}
