//! Request smuggling: neither a node nor a balancer in front of it takes an ambiguous request for
//! two, and nothing changes.

use std::net::SocketAddr;

use service_tests::client::Endpoint;
use service_tests::embedded::Server;

use crate::balancer::harness::TestBalancer;
use crate::hostile::{ExpectedHandling, HIDDEN, SmugglingCase, smuggling_cases};

async fn assert_no_smuggling(asked: SocketAddr, server: &Server) {
    let digest = server.client.digest().await;
    for hostile in smuggling_cases() {
        let expected = match hostile.handling {
            ExpectedHandling::Refused(status) => vec![status],
            // The body is not valid JSON.
            ExpectedHandling::ReadAsBody => vec![400, 200],
        };
        assert_eq!(hostile.send(asked).await, expected, "{hostile:?}");
        assert_eq!(server.client.digest().await, digest, "it changed something: {hostile:?}");
    }
    // The hidden request must work by itself, or the test would prove nothing.
    let alone = SmugglingCase { bytes: HIDDEN.to_owned(), handling: ExpectedHandling::ReadAsBody };
    assert_eq!(alone.send(asked).await, [200, 200]);
    assert_ne!(server.client.digest().await, digest);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn node_executes_no_smuggled_request() {
    let server = Server::start().await;
    assert_no_smuggling(server.client.0, &server).await;
    // A client behind another proxy gets no multiplexed connection either.
    let upgrade =
        [("connection", "upgrade"), ("upgrade", "leaderboard-trunk/1"), ("via", "1.1 proxy")];
    assert_eq!(server.client.send("GET", "/v1/trunk", &upgrade, "").await.status, 404);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn balancer_forwards_no_smuggled_request() {
    let server = Server::start().await;
    let front = TestBalancer::in_front_of(&[server.client.0], |_| {}).await;
    assert_no_smuggling(front.address, &server).await;
    // The balancer passes on no request for a multiplexed connection, which only it may open.
    let upgrade = [("connection", "upgrade"), ("upgrade", "leaderboard-trunk/1")];
    let answer = Endpoint(front.address).send("GET", "/v1/trunk", &upgrade, "").await;
    assert_eq!(answer.status, 404);
    drop(front);
    server.stop().await;
}
