//! Malformed requests: the balancer refuses each one, and nothing after it reaches a node.

use service_tests::raw::RawClient;

use super::fake::Node;
use super::harness::TestBalancer;
use super::mux::{Transport, both_ways};
use crate::hostile::{ExpectedHandling, HIDDEN, smuggling_cases};

const SMUGGLED: &str = "GET /smuggled HTTP/1.1\r\nHost: localhost\r\n\r\n";

both_ways![run: smuggled_requests_never_reach_node];

async fn smuggled_requests_never_reach_node(way: Transport) {
    let node = Node::replying_with_name("a").await;
    let front = way.start_balancer(&[&node]).await;
    for hostile in smuggling_cases() {
        let before = node.requests().len();
        let answers = hostile.send(front.address).await;
        let seen = node.requests().split_off(before);
        let targets: Vec<_> = seen.iter().map(|seen| &*seen.target).collect();
        match hostile.handling {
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
async fn ambiguous_or_missing_target_never_reaches_node() {
    let node = Node::replying_with_name("a").await;
    let front = TestBalancer::start(&[&node]).await;
    for (head, status) in [
        ("GET / HTTP/1.1\r\n\r\n", 400),
        ("GET / HTTP/1.1\r\nHost: localhost\r\nHost: b\r\n\r\n", 400),
        ("GET nowhere:80 HTTP/1.1\r\nHost: localhost\r\n\r\n", 400),
        ("GET  / HTTP/1.1\r\nHost: localhost\r\n\r\n", 400),
        // This asks the server itself, not a resource (RFC 9110 §9.3.7).
        ("OPTIONS * HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n", 204),
    ] {
        let mut raw = RawClient::connect(front.address).await;
        raw.send(head).await;
        let reply = raw.read_to_close().await;
        assert!(reply.starts_with(&format!("HTTP/1.1 {status} ")), "{head:?}: {reply}");
    }
    assert!(node.requests().is_empty());
}

#[tokio::test]
async fn pipelined_requests_before_malformed_one_are_answered() {
    let node = Node::replying_with_name("fine").await;
    let front = TestBalancer::start(&[&node]).await;
    let mut raw = RawClient::connect(front.address).await;
    let good = "POST /one HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\nabc\
                POST /two HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n\
                3\r\nabc\r\n0\r\n\r\n";
    let bad =
        "POST /bad HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nx";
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
        raw.send(&format!("{method} HTTP/1.1\r\nHost: localhost\r\n\r\n")).await;
        let reply = raw.read_to_close().await;
        assert!(reply.starts_with("HTTP/1.1 405 "), "{reply}");
        assert!(reply.contains("allow: GET"), "{reply}");
    }
    assert!(node.requests().is_empty());
}
