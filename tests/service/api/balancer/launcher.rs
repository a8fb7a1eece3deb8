//! Requests from the operators' page to `leaderboard cluster`, the launcher. A balancer without a
//! launcher refuses them.

use serde_json::json;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixListener;

use super::fake::Node;
use super::harness::{TestBalancer, test_config};

/// A balancer with a launcher that echoes each request.
async fn start_with_launcher() -> (TestBalancer, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("socket");
    let listener = UnixListener::bind(&socket).unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = BufReader::new(stream);
            let mut line = String::new();
            stream.read_line(&mut line).await.unwrap();
            stream.write_all(json!({ "told": line }).to_string().as_bytes()).await.unwrap();
        }
    });
    let node = Node::replying_with_name("a").await;
    let mut config = test_config(&[&node]);
    config.launcher = Some(socket);
    (TestBalancer::with_config(config).await, dir)
}

#[tokio::test]
async fn admin_request_is_forwarded_to_cluster_launcher() {
    let (front, _dir) = start_with_launcher().await;
    assert_eq!(front.get("/lb/launcher").await.json(), json!({ "told": "\n" }));
    assert_eq!(front.post("/lb/launcher/kill/2", "").await.json(), json!({ "told": "kill 2\n" }));
    let overview = front.get("/lb/cluster").await.json();
    assert_eq!(overview["balancer"]["launcher"], true);
    for target in ["/lb/launcher/a%0Akill/2", "/lb/launcher/-"] {
        front.post(target, "").await.assert_problem(404, "unknown_path", "not_applied", "never");
    }
    let looked = front.get("/lb/launcher/kill/2").await;
    looked.assert_problem(405, "method_not_allowed", "not_applied", "never");
}

#[tokio::test]
async fn unanswered_launcher_command_has_unknown_outcome() {
    let (front, dir) = start_with_launcher().await;
    let socket = dir.path().join("socket");
    std::fs::remove_file(&socket).unwrap();
    let silent = UnixListener::bind(socket).unwrap();
    let reply = front.post("/lb/launcher/kill/2", "").await;
    reply.assert_problem(504, "deadline_passed", "unknown", "never");
    // Now it closes each connection without an answer.
    tokio::spawn(async move { while silent.accept().await.is_ok() {} });
    let reply = front.post("/lb/launcher/kill/2", "").await;
    reply.assert_problem(504, "deadline_passed", "unknown", "never");
    front.get("/lb/launcher").await.assert_problem(504, "deadline_passed", "not_applied", "safe");
}

/// A browser sends such headers for a page of another site, even if that site's name resolves to
/// this address.
#[tokio::test]
async fn cross_origin_launcher_command_is_rejected() {
    let (front, _dir) = start_with_launcher().await;
    let host = front.address.to_string();
    for (origin, host) in [
        ("https://evil.example", &*host),
        ("null", &*host),
        ("http://evil.example:8080", "evil.example:8080"),
    ] {
        let headers = [("origin", origin), ("host", host)];
        let refused = front.request("POST", "/lb/launcher/kill/2", &headers, "").await;
        refused.assert_problem(403, "cross_origin", "not_applied", "never");
    }
    let own = format!("http://{host}");
    let headers = [("origin", &*own)];
    assert_eq!(front.request("POST", "/lb/launcher/kill/2", &headers, "").await.status, 200);
}

#[tokio::test]
async fn balancer_without_launcher_rejects_commands() {
    let node = Node::replying_with_name("a").await;
    let front = TestBalancer::start(&[&node]).await;
    for reply in [front.get("/lb/launcher").await, front.post("/lb/launcher/kill/2", "").await] {
        reply.assert_problem(404, "unknown_path", "not_applied", "never");
    }
    assert!(node.requests().is_empty());
    assert!(front.get("/lb/cluster").await.json()["balancer"]["launcher"].is_null());
}
