//! Malformed requests: the balancer refuses each one, and nothing after it reaches a node.

use std::net::SocketAddr;

use raft_env::net::Stream;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use crate::fake::{Node, with_timeout};
use crate::harness::TestBalancer;
use crate::hostile::{ExpectedHandling, HIDDEN, smuggling_cases};
use crate::mux::{Transport, both_ways};
use crate::slow_clients::connect;

/// A client that can send any bytes.
pub(crate) struct RawClient(BufReader<Stream>);

impl RawClient {
    pub(crate) async fn connect(address: SocketAddr) -> Self {
        Self(BufReader::new(connect(address).await.unwrap()))
    }

    pub(crate) async fn send(&mut self, text: &str) {
        self.0.write_all(text.as_bytes()).await.unwrap();
    }

    /// Waits for a reply without consuming it.
    pub(crate) async fn wait_for_reply(&mut self) {
        with_timeout("a raw reply", self.0.fill_buf()).await.unwrap();
    }

    /// Reads until `expected` has arrived.
    pub(crate) async fn read_until(&mut self, expected: &str) {
        let mut received = Vec::new();
        let reading = async {
            while !String::from_utf8_lossy(&received).contains(expected) {
                assert_ne!(self.0.read_buf(&mut received).await.unwrap(), 0, "closed too early");
            }
        };
        with_timeout("a raw reply", reading).await;
    }

    /// Reads until the balancer closes the connection.
    pub(crate) async fn read_to_close(&mut self) -> String {
        let mut received = Vec::new();
        let reading = async { while self.0.read_buf(&mut received).await.unwrap() > 0 {} };
        with_timeout("the connection to be closed", reading).await;
        String::from_utf8(received).unwrap()
    }
}

/// Sends the bytes, and expects one refusal and no request at the node.
async fn assert_refused(bytes: &str) {
    let node = Node::replying_with_name("a").await;
    let front = TestBalancer::start(&[&node]).await;
    let mut raw = RawClient::connect(front.address).await;
    raw.send(bytes).await;
    let reply = raw.read_to_close().await;
    assert!(reply.starts_with("HTTP/1.1 400 "), "{bytes:?} was answered with {reply:?}");
    assert_eq!(reply.matches("HTTP/1.1 ").count(), 1, "{bytes:?} was answered with {reply:?}");
    let seen: Vec<_> = node.requests().into_iter().map(|seen| seen.target).collect();
    assert!(seen.is_empty(), "{bytes:?} let {seen:?} pass");
}

const SMUGGLED: &str = "GET /smuggled HTTP/1.1\r\nHost: a\r\n\r\n";

both_ways![run: smuggled_requests_never_reach_node];

async fn smuggled_requests_never_reach_node(way: Transport) {
    let node = Node::replying_with_name("a").await;
    let front = way.start_balancer(&[&node]).await;
    for hostile in smuggling_cases() {
        let before = node.requests().len();
        let answers = hostile.send(front.address).await;
        let seen = node.requests().split_off(before);
        let targets: Vec<_> = seen.iter().map(|seen| &*seen.target).collect();
        match hostile.fate {
            ExpectedHandling::Refused(status) => {
                assert_eq!((answers, targets), (vec![status], vec![]), "{hostile:?}");
            }
            ExpectedHandling::ReadAsBody => {
                assert_eq!(answers, [200, 200], "{hostile:?}");
                assert_eq!(targets, ["/add_vote?player=first", "/livez"], "{hostile:?}");
                assert_eq!(seen[0].body, HIDDEN, "{hostile:?}");
            }
        }
    }
}

#[tokio::test]
async fn ambiguous_target_or_host_is_rejected() {
    for head in [
        "GET / HTTP/1.1\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n",
        "GET nowhere:80 HTTP/1.1\r\nHost: a\r\n\r\n",
        "GET  / HTTP/1.1\r\nHost: a\r\n\r\n",
    ] {
        assert_refused(head).await;
    }
}

/// This asks the server itself, not a resource (RFC 9110 §9.3.7).
#[tokio::test]
async fn options_asterisk_is_answered_by_balancer() {
    let node = Node::replying_with_name("a").await;
    let front = TestBalancer::start(&[&node]).await;
    let mut raw = RawClient::connect(front.address).await;
    raw.send("OPTIONS * HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").await;
    let reply = raw.read_to_close().await;
    assert!(reply.starts_with("HTTP/1.1 204 "), "{reply}");
    assert!(node.requests().is_empty());
}

#[tokio::test]
async fn pipelined_requests_before_malformed_one_are_answered() {
    let node = Node::replying_with_name("fine").await;
    let front = TestBalancer::start(&[&node]).await;
    let mut raw = RawClient::connect(front.address).await;
    let good = "POST /one HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabc\
                POST /two HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n\
                3\r\nabc\r\n0\r\n\r\n";
    let bad = "POST /bad HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nx";
    raw.send(&format!("{good}{bad}{SMUGGLED}")).await;
    let reply = raw.read_to_close().await;
    let statuses: Vec<_> =
        reply.split("HTTP/1.1 ").skip(1).map(|reply| reply.split(' ').next().unwrap()).collect();
    assert_eq!(statuses, ["200", "200", "400"], "{reply}");
    assert!(reply.contains("there is more than one Content-Length"), "{reply}");
    let targets: Vec<_> = node.requests().into_iter().map(|seen| seen.target).collect();
    assert_eq!(targets, ["/one", "/two"]);
    assert!(node.requests().iter().all(|seen| seen.body == "abc"));
}

#[tokio::test]
async fn connect_and_trace_are_rejected() {
    let node = Node::replying_with_name("a").await;
    let front = TestBalancer::start(&[&node]).await;
    for method in ["CONNECT a:80", "TRACE /"] {
        let mut raw = RawClient::connect(front.address).await;
        raw.send(&format!("{method} HTTP/1.1\r\nHost: a\r\n\r\n")).await;
        let reply = raw.read_to_close().await;
        assert!(reply.starts_with("HTTP/1.1 405 "), "{reply}");
        assert!(reply.contains("allow: GET"), "{reply}");
    }
    assert!(node.requests().is_empty());
}

#[tokio::test]
async fn garbage_bytes_do_not_affect_other_clients() {
    let node = Node::replying_with_name("a").await;
    let front = TestBalancer::start(&[&node]).await;
    for bytes in
        ["\0\0\0\0", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "\x16\x03\x01\x02\0\r\n\r\n", "\r\n\r\n"]
    {
        let mut raw = RawClient::connect(front.address).await;
        raw.send(bytes).await;
        let _ = raw.0.shutdown().await;
        let reply = raw.read_to_close().await;
        assert!(reply.is_empty() || reply.starts_with("HTTP/1.1 4"), "{bytes:?}: {reply}");
    }
    assert_eq!(front.get("/").await.status, 200);
}
