//! Answers before the whole request has arrived. They must reach the client whole while it still
//! sends, and the node limits what it reads after them.

use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::client::{Server, TEST_TIMEOUT};

/// How much the clients of these tests send after the answer.
const LATE_BYTES: usize = 2 << 20;
static PIECE: [u8; 1 << 16] = [b' '; 1 << 16];

/// A request head that is answered before its body arrives, and the status.
const EARLY: &[(&str, &str)] = &[
    ("POST /add_vote HTTP/1.1\r\ncontent-type: application/json", "413"),
    ("POST /nowhere HTTP/1.1", "404"),
    ("PUT /add_vote HTTP/1.1", "405"),
    ("POST /add_vote?player=a&player=a HTTP/1.1", "400"),
    ("POST /add_vote HTTP/1.1\r\nrequest-timeout: soon", "400"),
    ("POST /add_vote HTTP/1.1\r\nidempotency-key:", "400"),
    ("POST /add_vote HTTP/1.1\r\ncontent-type: text/plain", "415"),
    ("POST /add_vote HTTP/1.1\r\ncontent-encoding: gzip", "415"),
    ("GET /top_n_scores?n=0 HTTP/1.1", "422"),
    ("GET /livez HTTP/1.1", "200"),
    ("POST /nowhere HTTP/1.1\r\nconnection: close", "404"),
    ("POST /nowhere HTTP/1.1\r\nconnection: upgrade\r\nupgrade: h2c", "404"),
];

/// Reads until the node closes the connection, which must not be a reset.
async fn read_full_response(stream: &mut TcpStream, what: &str) -> String {
    let mut answer = String::new();
    let reading = tokio::time::timeout(TEST_TIMEOUT, stream.read_to_string(&mut answer)).await;
    match reading {
        Ok(Ok(_)) => answer,
        Ok(Err(error)) => panic!("{what}: {error} after {answer:?}"),
        Err(_) => panic!("{what}: not closed in {TEST_TIMEOUT:?} after {answer:?}"),
    }
}

fn assert_complete_response(answer: &str, status: &str, what: &str) {
    assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{what}: {answer:?}");
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or_else(|| panic!("{what}: {answer}"));
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let length: usize = length.unwrap_or_else(|| panic!("{what}: {answer}")).parse().unwrap();
    assert_eq!(body.len(), length, "{what}: {answer}");
    let says_so = head.lines().any(|line| line == "connection: close");
    assert!(says_so, "{what}: the node does not say that it closes: {answer}");
}

/// Sends `first` and waits for an answer, without reading it.
async fn send_and_await_response(server: &Server, first: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(server.client.0).await.unwrap();
    stream.write_all(first).await.unwrap();
    tokio::time::timeout(TEST_TIMEOUT, stream.readable()).await.expect("an answer").unwrap();
    stream
}

/// Sends `first`, keeps sending after the node has answered, and returns the answer.
async fn read_response_while_sending(server: &Server, first: &[u8], what: &str) -> String {
    let mut stream = send_and_await_response(server, first).await;
    for _ in 0..LATE_BYTES / PIECE.len() {
        stream.write_all(&PIECE).await.unwrap_or_else(|error| panic!("{what}: {error}"));
    }
    read_full_response(&mut stream, what).await
}

#[tokio::test(flavor = "multi_thread")]
async fn early_response_stays_readable_while_client_sends() {
    let server = Server::start().await;
    let digest = server.client.digest().await;
    for (head, status) in EARLY {
        let head = format!("{head}\r\nhost: a\r\ncontent-length: {LATE_BYTES}\r\n\r\n");
        let answer = read_response_while_sending(&server, head.as_bytes(), &head).await;
        assert_complete_response(&answer, status, &head);
    }
    assert_eq!(server.client.digest().await, digest);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn body_error_response_stays_readable_while_client_sends() {
    let server = Server::start().await;
    let digest = server.client.digest().await;
    let head = "POST /add_vote HTTP/1.1\r\nhost: a\r\ncontent-type: application/json\r\n";
    let slow = format!("{head}request-timeout: 50ms\r\ncontent-length: 1048576\r\n\r\n");
    let chunked = format!("{head}transfer-encoding: chunked\r\n\r\n");
    let broken = format!("{chunked}no chunk\r\n");
    let mut too_large = chunked.into_bytes();
    for _ in 0..17 {
        too_large.extend_from_slice(b"10000\r\n");
        too_large.extend_from_slice(&PIECE);
        too_large.extend_from_slice(b"\r\n");
    }
    for (first, status) in
        [(slow.as_bytes(), "408"), (broken.as_bytes(), "400"), (&too_large, "413")]
    {
        assert_complete_response(
            &read_response_while_sending(&server, first, status).await,
            status,
            status,
        );
    }
    assert_eq!(server.client.digest().await, digest);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn header_error_response_stays_readable_while_client_sends() {
    let server = Server::start().await;
    let too_large = format!("GET /livez HTTP/1.1\r\nhost: a\r\nx: {}", "a".repeat(32 << 10));
    let malformed = "GET /livez HTTP/1.1\r\nhost: a\r\nno colon\r\n\r\n";
    for (first, status) in [(&*too_large, "431"), (malformed, "400")] {
        let answer = read_response_while_sending(&server, first.as_bytes(), status).await;
        assert_complete_response(&answer, status, status);
    }
    server.stop().await;
}

/// A node that allows this many connections.
async fn start_with_connection_limit(connections_max: usize) -> Server {
    let directory = tempfile::tempdir().unwrap();
    Server::start_in(directory, |settings| settings.connections_max = connections_max).await
}

const HEAD: &str = "POST /nowhere HTTP/1.1\r\nhost: a\r\ncontent-length: 999999999999\r\n\r\n";

#[tokio::test(flavor = "multi_thread")]
async fn lingering_close_limits_drained_bytes() {
    let server = start_with_connection_limit(1).await;
    let mut stream = send_and_await_response(&server, HEAD.as_bytes()).await;
    let mut sent = 0_usize;
    let sending = async {
        while stream.write_all(&PIECE).await.is_ok() {
            sent += PIECE.len();
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, sending).await.expect("the node has enough some time");
    // This is what the node reads, and what the buffers of both systems hold.
    assert!(sent < 64 << 20, "{sent} bytes");
    assert!(server.client.get("/livez").await.status.is_success());
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lingering_close_times_out_slow_and_idle_clients() {
    let server = start_with_connection_limit(2).await;
    let mut trickles = send_and_await_response(&server, HEAD.as_bytes()).await;
    let mut stays = send_and_await_response(&server, HEAD.as_bytes()).await;
    let trickling = async {
        while trickles.write_all(b" ").await.is_ok() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, trickling).await.expect("the node has enough some time");
    // Both connections are free again, at the same time.
    let first = send_and_await_response(&server, b"GET /livez HTTP/1.1\r\nhost: a\r\n\r\n").await;
    assert!(server.client.get("/livez").await.status.is_success());
    drop(first);
    assert_complete_response(&read_full_response(&mut stays, HEAD).await, "404", HEAD);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_expect_continue_gets_final_status() {
    let server = start_with_connection_limit(1).await;
    let asking = HEAD.replace("host", "expect: 100-continue\r\nhost");
    let mut stream = send_and_await_response(&server, asking.as_bytes()).await;
    assert!(server.client.get("/livez").await.status.is_success());
    assert_complete_response(&read_full_response(&mut stream, HEAD).await, "404", HEAD);
    server.stop().await;
}
