//! TLS between the balancer and its clients.

use service_tests::polling::with_timeout;

use super::fake::Node;
use super::harness::{TestBalancer, test_config};
use crate::tls_client::{https_request, issue_certificate};

#[tokio::test]
async fn tls_request_is_forwarded_with_https_proto() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::replying_with_name("a").await;
    let mut config = test_config(&[&node]);
    config.protection.tls = Some(issue_certificate(directory.path()));
    let front = TestBalancer::with_config(config).await;
    let answer =
        with_timeout("an answer", https_request(front.address, directory.path(), "GET /one")).await;
    assert!(answer.unwrap().starts_with("HTTP/1.1 200 "));
    let seen = node.requests();
    let seen = seen.iter().find(|seen| seen.target == "/one").unwrap();
    assert_eq!(seen.header("x-forwarded-proto"), Some("https"));
    assert_eq!(seen.header("forwarded"), Some("for=127.0.0.1;proto=https"));
    // Requests in plaintext do not reach the node.
    assert_eq!(front.get("/two").await.status, 400);
    assert!(node.requests().iter().all(|seen| seen.target != "/two"));
}
