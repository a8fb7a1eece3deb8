//! Forwarding: the requests that nodes get, the replies that clients get, and the choice of the
//! node.

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use service_tests::polling::with_timeout;

use super::fake::{Action, Node, SeenRequest, streaming_behaviour};
use super::harness::{TestBalancer, test_config};
use super::mux::{Transport, both_ways};

// On a busy machine, one node could seem nearer than the others.
both_ways![simulate: requests_are_distributed_evenly];

both_ways![run:
    request_is_forwarded_without_hop_by_hop_headers,
    trusted_proxy_forwarded_headers_are_extended,
    response_is_relayed_without_hop_by_hop_headers,
    response_streams_while_node_still_writes,
];

async fn requests_are_distributed_evenly(way: Transport) {
    let nodes = [
        Node::replying_with_name("a").await,
        Node::replying_with_name("b").await,
        Node::replying_with_name("c").await,
    ];
    let front = way.start_balancer(&nodes.each_ref()).await;
    for _ in 0..30 {
        assert_eq!(front.get("/top_n_scores").await.status, 200);
    }
    assert_eq!(nodes.each_ref().map(|node| node.requests().len()), [10, 10, 10]);
}

async fn request_is_forwarded_without_hop_by_hop_headers(way: Transport) {
    let node = Node::replying_with_name("a").await;
    let front = way.start_balancer(&[&node]).await;
    let headers = [
        ("connection", "x-private"),
        ("x-private", "1"),
        ("te", "trailers"),
        ("upgrade", "websocket"),
        ("proxy-authorization", "secret"),
        ("x-forwarded-for", "10.1.1.1"),
        ("x-forwarded-host", "forged"),
        ("forwarded", "for=10.1.1.1"),
        ("x-forwarded-proto", "https"),
        ("content-type", "application/json"),
        ("consistency", "linearizable"),
    ];
    let target = "/add_vote?x=%20y&z=1";
    let reply = front.request("POST", target, &headers, r#"{"player":"alice"}"#).await;
    assert_eq!(reply.text(), "a");

    let seen = &node.requests()[0];
    assert_eq!((seen.method.as_str(), seen.target.as_str()), ("POST", target));
    assert_eq!(seen.body, r#"{"player":"alice"}"#);
    for gone in ["connection", "x-private", "te", "upgrade", "proxy-authorization"] {
        assert_eq!(seen.header(gone), None, "{gone}");
    }
    assert_eq!(seen.header("content-type"), Some("application/json"));
    assert_eq!(seen.header("consistency"), Some("linearizable"));
    assert_eq!(seen.header("x-forwarded-for"), Some("127.0.0.1"));
    assert_eq!(seen.header("forwarded"), Some("for=127.0.0.1;proto=http"));
    assert_eq!(seen.header("x-forwarded-host"), Some(front.address.to_string().as_str()));
    assert_eq!(seen.header("x-forwarded-proto"), Some("http"));
    assert_eq!(seen.header("host"), Some(node.address.to_string().as_str()));
    assert_eq!(seen.header("via"), Some("1.1 leaderboard-balancer"));
}

/// The balancer may run behind another proxy, such as one that ends TLS.
async fn trusted_proxy_forwarded_headers_are_extended(way: Transport) {
    let node = Node::replying_with_name("a").await;
    let mut config = test_config(&[&node]);
    config.protection.trusted_proxies = vec!["127.0.0.0/8".parse().unwrap()];
    let front = way.start_with_config(config, &[&node]).await;
    let headers = [
        ("x-forwarded-for", "10.1.1.1"),
        ("x-forwarded-host", "game.example"),
        ("x-forwarded-proto", "https"),
        ("forwarded", "for=10.1.1.1;proto=https"),
    ];
    assert_eq!(front.request("GET", "/", &headers, "").await.status, 200);
    let seen = &node.requests()[0];
    assert_eq!(seen.header("x-forwarded-for"), Some("10.1.1.1, 127.0.0.1"));
    assert_eq!(seen.header("x-forwarded-host"), Some("game.example"));
    assert_eq!(seen.header("x-forwarded-proto"), Some("https"));
    let forwarded = "for=10.1.1.1;proto=https, for=127.0.0.1;proto=http";
    assert_eq!(seen.header("forwarded"), Some(forwarded));
}

async fn response_is_relayed_without_hop_by_hop_headers(way: Transport) {
    let node = Node::start(|_| {
        let response = Response::builder()
            .status(422)
            .header("connection", "x-private")
            .header("x-private", "1")
            .header("keep-alive", "timeout=1")
            .header("content-type", "application/problem+json")
            .header("raft-index", "7")
            .header("raft-leader", "2")
            .header("link", "</player_rankings?cursor=x>; rel=\"next\"")
            .body(Full::from("{}"));
        Action::Reply(response.unwrap())
    })
    .await;
    let front = way.start_balancer(&[&node]).await;
    let reply = front.get("/player_rankings").await;
    assert_eq!((reply.status.as_u16(), reply.text()), (422, "{}"));
    for gone in ["x-private", "keep-alive"] {
        assert_eq!(reply.header(gone), None, "{gone}");
    }
    assert_eq!(reply.header("raft-index"), Some("7"));
    assert_eq!(reply.header("raft-leader"), Some("2"));
    assert_eq!(reply.header("link"), Some("</player_rankings?cursor=x>; rel=\"next\""));
}

#[tokio::test]
async fn head_request_gets_length_without_body() {
    let node = Node::replying_with_name("four").await;
    let front = TestBalancer::start(&[&node]).await;
    let reply = front.request("HEAD", "/", &[], "").await;
    assert_eq!((reply.status.as_u16(), reply.text()), (200, ""));
    assert_eq!(reply.header("content-length"), Some("4"));
}

async fn response_streams_while_node_still_writes(way: Transport) {
    let (feed, streaming) = streaming_behaviour();
    let node = Node::start(streaming).await;
    let front = way.start_balancer(&[&node]).await;
    let piece = Bytes::from(vec![7; 64 << 10]);

    feed.send(piece.clone()).await.unwrap();
    let response = front.send(Request::default()).await;
    let mut body = response.into_body();
    let mut received = 0;
    for round in 1..=64 {
        // Send the next piece only after the last one has arrived.
        while received < round * piece.len() {
            let frame = with_timeout("a piece", body.frame()).await.expect("not the end").unwrap();
            let data = frame.into_data().expect("no trailers");
            assert!(data.iter().all(|&byte| byte == 7));
            received += data.len();
        }
        if round < 64 {
            feed.send(piece.clone()).await.unwrap();
        }
    }
    let status = front.get("/lb/status").await.json();
    assert_eq!(status["nodes"][0]["in_flight"], 1, "an answer that streams is in flight");
    drop(feed);
    assert!(with_timeout("the end", body.frame()).await.is_none());
    let ways: Vec<_> = node.requests().iter().map(SeenRequest::transport).collect();
    match way {
        Transport::Pooled => assert_eq!(ways, [Transport::Pooled]),
        Transport::Mux => {
            assert_eq!(ways, [Transport::Mux, Transport::Pooled], "refused on the mux");
        }
    }
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn large_response_arrives_complete() {
    let node =
        Node::start(|_| Action::Reply(Response::new(Full::from(vec![b'x'; 32 << 20])))).await;
    let front = TestBalancer::start(&[&node]).await;
    assert_eq!(front.get("/").await.body.len(), 32 << 20);
}
