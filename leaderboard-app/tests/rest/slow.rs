//! Slow and silent clients: the node closes their connections in time, and serves others meanwhile.

use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::client::{Server, TEST_TIMEOUT};
use crate::slow_clients::{open_idle_connections, send_slowly};

#[tokio::test(flavor = "multi_thread")]
async fn slowly_sent_request_times_out() {
    let server = Server::start_in(tempfile::tempdir().unwrap(), |settings| {
        settings.head_timeout = Duration::from_millis(500);
    })
    .await;
    let address = server.client.0;
    let digest = server.client.digest().await;
    let vote = "POST /add_vote?player=a HTTP/1.1\r\nhost: a\r\n";
    let head = send_slowly(address, vote);
    let length = format!("{vote}request-timeout: 500ms\r\ncontent-length: 99999\r\n\r\n");
    let body = send_slowly(address, &length);
    let chunks =
        format!("{vote}request-timeout: 500ms\r\ntransfer-encoding: chunked\r\n\r\nffff\r\n");
    let chunks = send_slowly(address, &chunks);
    let (head, body, chunks) = tokio::join!(head, body, chunks);
    assert!(head.is_empty() || head.starts_with("HTTP/1.1 408"), "{head}");
    assert!(body.starts_with("HTTP/1.1 408"), "{body}");
    assert!(chunks.starts_with("HTTP/1.1 408"), "{chunks}");
    assert_eq!(server.client.digest().await, digest);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_are_evicted_but_streams_stay() {
    let server = Server::start_in(tempfile::tempdir().unwrap(), |settings| {
        settings.connections_max = 20;
        // The timeout for request heads must not be what closes the silent connections.
        settings.head_timeout = Duration::from_secs(60 * 60);
    })
    .await;
    let mut events = TcpStream::connect(server.client.0).await.unwrap();
    events.write_all(b"GET /v1/boards/default/stream HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
    assert_ne!(events.read(&mut [0; 1]).await.unwrap(), 0);
    let silent = open_idle_connections(server.client.0, 100).await;
    // This request waits behind the silent connections, and gets its turn.
    assert!(server.client.get("/livez").await.status.is_success());
    // The event stream is still open.
    server.client.vote("alice", 1).await;
    let mut heard = Vec::new();
    let hearing = async {
        while !String::from_utf8_lossy(&heard).contains("alice") {
            assert_ne!(events.read_buf(&mut heard).await.unwrap(), 0, "the stream was cut off");
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, hearing).await.unwrap();
    drop(silent);
    server.stop().await;
}
