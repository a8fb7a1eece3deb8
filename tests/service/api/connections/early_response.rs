//! Answers before the whole request has arrived. They must reach the client whole while it still
//! sends, and the server limits what it reads after them.

use std::time::Duration;

use service_tests::polling::with_timeout;
use service_tests::raw::RawClient;
use tokio::io::AsyncWriteExt as _;

use super::{Front, GENEROUS, Limits, Role, both_roles};

/// How much the clients of these tests send after the answer.
const LATE_BYTES: usize = 2 << 20;
static PIECE: [u8; 1 << 16] = [b' '; 1 << 16];

const VOTE: &str =
    "POST /add_vote HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n";

both_roles![run:
    error_response_stays_readable_while_client_sends,
    lingering_close_limits_drained_bytes,
    #[ignore = "slow: left to the gate"]
    lingering_close_times_out_slow_and_idle_clients,
    rejected_expect_continue_gets_final_status,
];

fn assert_complete_response(answer: &str, status: &str) {
    assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "not {status}: {answer:?}");
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    assert_eq!(length, Some(&*body.len().to_string()), "{answer}");
    assert!(head.lines().any(|line| line == "connection: close"), "{answer}");
}

/// Sends `first`, keeps sending after the server has answered, and checks the answer.
async fn assert_readable_while_sending(front: &Front, first: &str, status: &str) {
    let mut client = front.send(first).await;
    client.wait_for_reply().await;
    for _ in 0..LATE_BYTES / PIECE.len() {
        client.send(&PIECE).await;
    }
    assert_complete_response(&client.read_to_close().await, status);
}

/// Announces an endless body, and waits for the refusal without reading it.
async fn send_oversized_head(front: &Front, more_headers: &str) -> RawClient {
    let head = format!("{VOTE}{more_headers}content-length: 999999999999\r\n\r\n");
    let mut client = front.send(head).await;
    client.wait_for_reply().await;
    client
}

/// A balancer refuses all of these for their length.
#[tokio::test]
async fn early_response_of_node_stays_readable_while_client_sends() {
    let front = Role::Node.start(GENEROUS).await;
    for (head, status) in [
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
    ] {
        let head = format!("{head}\r\nhost: localhost\r\ncontent-length: {LATE_BYTES}\r\n\r\n");
        assert_readable_while_sending(&front, &head, status).await;
    }
    front.assert_serves_no_scores().await;
    front.stop().await;
}

async fn error_response_stays_readable_while_client_sends(role: Role) {
    let front = role.start(GENEROUS).await;
    let chunked = format!("{VOTE}transfer-encoding: chunked\r\n\r\n");
    let chunk = format!("10000\r\n{}\r\n", " ".repeat(1 << 16));
    for (first, status) in [
        (format!("{VOTE}x: {}", "a".repeat(32 << 10)), "431"),
        (format!("{VOTE}no colon\r\n\r\n"), "400"),
        (format!("{VOTE}content-length: {LATE_BYTES}\r\n\r\n"), "413"),
        (format!("{VOTE}request-timeout: 50ms\r\ncontent-length: 1048576\r\n\r\n"), "408"),
        (format!("{chunked}no chunk\r\n"), "400"),
        (format!("{chunked}{}", chunk.repeat(17)), "413"),
    ] {
        assert_readable_while_sending(&front, &first, status).await;
    }
    front.assert_serves_no_scores().await;
    front.stop().await;
}

async fn lingering_close_limits_drained_bytes(role: Role) {
    let front = role.start(Limits { connections: 1, ..GENEROUS }).await;
    let (mut client, mut sent) = (send_oversized_head(&front, "").await, 0_usize);
    let sending = async {
        while client.0.write_all(&PIECE).await.is_ok() {
            sent += PIECE.len();
        }
    };
    with_timeout("the server to close", sending).await;
    // This is what the server reads, and what the buffers of both systems hold.
    assert!(sent < 64 << 20, "{sent} bytes");
    front.assert_serves_no_scores().await;
    front.stop().await;
}

async fn lingering_close_times_out_slow_and_idle_clients(role: Role) {
    let front = role.start(Limits { connections: 2, ..GENEROUS }).await;
    let mut slow = send_oversized_head(&front, "").await;
    let mut idle = send_oversized_head(&front, "").await;
    let trickling = async {
        while slow.0.write_all(b" ").await.is_ok() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    with_timeout("the server to close", trickling).await;
    // Both connections are free again, at the same time.
    let mut first = front.send("GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n").await;
    first.wait_for_reply().await;
    front.assert_serves_no_scores().await;
    drop(first);
    assert_complete_response(&idle.read_to_close().await, "413");
    front.stop().await;
}

async fn rejected_expect_continue_gets_final_status(role: Role) {
    let front = role.start(Limits { connections: 1, ..GENEROUS }).await;
    let mut client = send_oversized_head(&front, "expect: 100-continue\r\n").await;
    front.assert_serves_no_scores().await;
    assert_complete_response(&client.read_to_close().await, "413");
    front.stop().await;
}
