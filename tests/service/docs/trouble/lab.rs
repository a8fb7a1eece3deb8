//! The cluster in which the cases cause their faults, and the stand-in for its balancer.

use std::net::SocketAddr;
use std::path::Path;

use leaderboard_app::node::Node;
use serde_json::{Value, json};
use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::{free_addresses, run_command, unique_loopback};
use service_tests::embedded::EmbeddedCluster;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

/// Starts a cluster with the product's timeouts and a proxy on each link, and waits until `status`
/// finds it healthy.
pub(super) async fn start_lab(keep: &Path, size: usize) -> Result<EmbeddedCluster> {
    let mut lab = EmbeddedCluster::at(keep, free_addresses(2 * size)?.as_chunks().0, size);
    lab.add_proxies().await;
    lab.start_voters().await;
    run_ok(&lab, &["status", "--wait", "30s"]).await?;
    Ok(lab)
}

/// Runs a command at all nodes, and returns its output.
pub(super) async fn run_ok(lab: &EmbeddedCluster, words: &[&str]) -> Result<String> {
    let all: Vec<_> = lab.running_nodes().map(Node::http_address).collect();
    let (succeeds, said) = run_command(words, &all).await?;
    if succeeds { Ok(said) } else { Err(format!("{words:?}: {said}").into()) }
}

/// Sends a write that needs large packets, and does not wait for its answer.
pub(super) fn spawn_large_write(at: SocketAddr) {
    let score = |number| json!({ "player": format!("{number:050}"), "score": 1 });
    let body = json!({ "scores": (0..100).map(score).collect::<Value>() });
    tokio::spawn(async move {
        let _ = Client::new().write(at, "POST", "/v1/boards/default/scores", "much", &body).await;
    });
}

/// Ends the nodes, also those that a fault has stopped.
pub(super) async fn shut_down(lab: EmbeddedCluster) {
    for node in lab.running_nodes() {
        node.raft().shutdown().await;
    }
}

/// The address of a server that gives this answer to every request.
pub(super) async fn start_stub_server(answer: &Value) -> Result<SocketAddr> {
    let (listener, body) = (TcpListener::bind(unique_loopback()).await?, answer.to_string());
    let address = listener.local_addr()?;
    let answer =
        format!("HTTP/1.1 200 OK\r\nraft-node: 1\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            if client.read(&mut [0; 4096]).await.is_ok() {
                let _ = client.write_all(answer.as_bytes()).await;
            }
        }
    });
    Ok(address)
}
