//! Connections that are broken, slow or too many, and oversized requests.

use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::client::{Server, TEST_TIMEOUT};

/// Sends raw bytes, and reads until the connection is closed.
async fn send_raw(server: &Server, bytes: &[u8]) -> String {
    let mut stream = TcpStream::connect(server.client.0).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    read_to_end(&mut stream).await
}

async fn read_to_end(stream: &mut TcpStream) -> String {
    let mut answer = Vec::new();
    tokio::time::timeout(TEST_TIMEOUT, stream.read_to_end(&mut answer)).await.unwrap().unwrap();
    String::from_utf8_lossy(&answer).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_http_is_rejected_and_node_keeps_serving() {
    let server = Server::start().await;
    let digest = server.client.digest().await;
    for (bytes, expected) in [
        (&b"garbage\r\n\r\n"[..], "HTTP/1.1 400"),
        (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03 a TLS hello\r\n\r\n", "HTTP/1.1 400"),
        (
            b"POST /add_vote?player=a HTTP/1.1\r\nhost: a\r\ncontent-length: x\r\n\r\n",
            "HTTP/1.1 400",
        ),
        (
            b"POST /add_vote?player=a HTTP/1.1\r\nhost: a\r\ncontent-length: 1\r\n\
              content-length: 2\r\n\r\nab",
            "HTTP/1.1 400",
        ),
    ] {
        let answer = send_raw(&server, bytes).await;
        assert!(answer.starts_with(expected), "{answer}");
    }
    let mut long = b"GET /livez HTTP/1.1\r\nhost: a\r\nx: ".to_vec();
    long.resize(64 << 10, b'a');
    long.extend_from_slice(b"\r\n\r\n");
    let answer = send_raw(&server, &long).await;
    assert!(answer.starts_with("HTTP/1.1 431"), "{answer}");
    assert_eq!(server.client.digest().await, digest);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn truncated_or_slow_body_adds_no_vote() {
    let server = Server::start().await;
    let digest = server.client.digest().await;
    let head = "POST /add_vote HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\
                content-type: application/json\r\n";
    let slow = format!("{head}request-timeout: 100ms\r\ncontent-length: 30\r\n\r\n{{\"player\"");
    let answer = send_raw(&server, slow.as_bytes()).await;
    assert!(answer.starts_with("HTTP/1.1 408"), "{answer}");
    assert!(answer.contains(r#""code":"slow_request","outcome":"not_applied","retry":"safe""#));

    let broken = format!("{head}transfer-encoding: chunked\r\n\r\n5\r\n{{\"pla\r\nnot a chunk\r\n");
    let answer = send_raw(&server, broken.as_bytes()).await;
    assert!(answer.starts_with("HTTP/1.1 400"), "{answer}");

    let mut endless = format!("{head}transfer-encoding: chunked\r\n\r\n").into_bytes();
    for _ in 0..17 {
        endless.extend_from_slice(b"10000\r\n");
        endless.resize(endless.len() + 0x10000, b' ');
        endless.extend_from_slice(b"\r\n");
    }
    let answer = send_raw(&server, &endless).await;
    assert!(answer.starts_with("HTTP/1.1 413"), "{answer}");

    let mut stream = TcpStream::connect(server.client.0).await.unwrap();
    let cut = format!("{head}content-length: 30\r\n\r\n{{\"player\":\"a\"");
    stream.write_all(cut.as_bytes()).await.unwrap();
    drop(stream);
    assert_eq!(server.client.digest().await, digest);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_request_head_frees_connection_slot() {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::start_in(directory, |settings| {
        settings.connections_max = 2;
        settings.head_timeout = Duration::from_millis(300);
    })
    .await;
    let mut slow = Vec::new();
    for _ in 0..4 {
        let mut stream = TcpStream::connect(server.client.0).await.unwrap();
        stream.write_all(b"GET /livez HTTP/1.1\r\nhost:").await.unwrap();
        slow.push(stream);
    }
    // Slow clients use all connections. This one waits for its turn.
    assert!(server.client.get("/livez").await.status.is_success());
    for stream in &mut slow {
        let answer = read_to_end(stream).await;
        assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 408"), "{answer}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn non_reading_client_frees_connection_slot() {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::start_in(directory, |settings| {
        settings.connections_max = 1;
        settings.head_timeout = Duration::from_millis(300);
    })
    .await;
    let mut stream = TcpStream::connect(server.client.0).await.unwrap();
    // The answers are some ten MiB, more than the system buffers for a client. The test does not
    // wait for them.
    let asking = tokio::spawn(async move {
        let request = "GET /docs/errors.md HTTP/1.1\r\nhost: a\r\n\r\n";
        let _ = stream.write_all(request.repeat(2000).as_bytes()).await;
        std::future::pending::<()>().await;
        drop(stream);
    });
    assert!(server.client.get("/livez").await.status.is_success());
    asking.abort();
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn per_client_connection_limit_is_enforced() {
    const EACH: u32 = 30;
    let directory = tempfile::tempdir().unwrap();
    let server = Server::start_in(directory, |settings| {
        settings.protection.connections_per_client = Some(EACH);
    })
    .await;
    let serve = async || {
        let mut stream = TcpStream::connect(server.client.0).await.unwrap();
        // A connection beyond the limit is closed, or reset if the client has sent something.
        let _ = stream.write_all(b"GET /livez HTTP/1.1\r\nhost: a\r\n\r\n").await;
        let answer = tokio::time::timeout(TEST_TIMEOUT, stream.read(&mut [0; 4096])).await;
        matches!(answer.unwrap(), Ok(1..)).then_some(stream)
    };
    let mut open = Vec::new();
    while let Some(stream) = serve().await {
        open.push(stream);
        assert!(open.len() <= EACH as usize, "there is no limit");
    }
    assert!(!open.is_empty());
    drop(open);
    let deadline = std::time::Instant::now() + TEST_TIMEOUT;
    while serve().await.is_none() {
        assert!(std::time::Instant::now() < deadline, "no place is given back");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keep_alive_connection_is_reused_until_shutdown() {
    let server = Server::start().await;
    let mut stream = TcpStream::connect(server.client.0).await.unwrap();
    let request = b"POST /add_vote?player=a HTTP/1.1\r\nhost: a\r\ncontent-length: 0\r\n\r\n";
    let mut answers = String::new();
    for number in 1..=20 {
        stream.write_all(request).await.unwrap();
        let total = format!(r#"{{"player":"a","score":{number},"rank":1,"#);
        while !answers.contains(&total) {
            let mut part = [0; 1024];
            let read = tokio::time::timeout(TEST_TIMEOUT, stream.read(&mut part));
            let read = read.await.unwrap().unwrap();
            assert_ne!(read, 0, "closed after {answers}");
            answers.push_str(std::str::from_utf8(&part[..read]).unwrap());
        }
    }
    let address = server.client.0;
    server.stop().await;
    assert_eq!(read_to_end(&mut stream).await, "", "an idle connection just closes");
    assert!(TcpStream::connect(address).await.is_err(), "the port is released");
}

#[tokio::test(flavor = "multi_thread")]
async fn half_closed_connection_receives_response() {
    let server = Server::start().await;
    let mut stream = TcpStream::connect(server.client.0).await.unwrap();
    stream.write_all(b"POST /add_vote?player=a HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
    stream.shutdown().await.unwrap();
    let answer = read_to_end(&mut stream).await;
    assert!(answer.starts_with("HTTP/1.1 200") && answer.contains(r#""score":1"#), "{answer}");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn http_edge_cases_get_expected_status() {
    let server = Server::start().await;
    let many = format!("GET /livez HTTP/1.1\r\nhost: a\r\n{}\r\n", "a: b\r\n".repeat(100));
    let extended = "POST /add_vote HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\
                    content-type: application/json\r\ntransfer-encoding: chunked\r\n\r\n\
                    e ;a=b\r\n{\"player\":\"a\"}\r\n0\r\n\r\n";
    for (request, status, part) in [
        (many.as_str(), 431, "more than 100 headers"),
        ("GET /livez HTTP/1.1\r\nhost: a b\r\n\r\n", 400, "Host"),
        (extended, 200, r#""score":1"#),
        ("OPTIONS * HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n", 204, ""),
        (
            "PATCH /v1/boards/b HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\
             content-type: text/plain\r\ncontent-length: 2\r\n\r\n{}",
            415,
            "accept-patch: application/json",
        ),
    ] {
        let answer = send_raw(&server, request.as_bytes()).await;
        let begins = answer.starts_with(&format!("HTTP/1.1 {status}"));
        assert!(begins && answer.contains(part), "{request}: {answer}");
    }
    server.stop().await;
}
