//! Access control: keys, their scopes, rate limits, pages of other sites, and multiplexed connections.

use std::path::Path;
use std::time::Instant;

use leaderboard_app::protection::Access;
use service_tests::embedded::Server;
use service_tests::polling::TEST_TIMEOUT;
use service_tests::response::TestResponse;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// The hashes of the keys `look`, `play` and `run`, from `printf look | sha256sum`.
const KEYS: [&str; 3] = [
    "r read sha256:3c01eba119e00d79c82b6f65d70bc5f1044d568618bf41377e6d1432023fc2b8",
    "s submit sha256:aba4cc9b8af82df5d4efaade764d6a77466453f3e4156bb0b4e489710516b1c3",
    "a admin sha256:acba25512100f80b56fc3ccd14c65be55d94800cda77585c5f41a887e398f9be",
];

fn write_keys(directory: &Path, keys: &[&str]) {
    std::fs::write(directory.join("keys"), keys.join("\n")).unwrap();
}

/// A node that accepts these keys.
async fn start_with_keys(keys: &[&str]) -> Server {
    let directory = tempfile::tempdir().unwrap();
    write_keys(directory.path(), keys);
    let file = directory.path().join("keys");
    // The data directory must not contain the file with the keys.
    let data = directory.path().join("data");
    Server::start_in(directory, |settings| {
        settings.raft.data_dir = data;
        settings.protection.access = Access::Keys(file);
    })
    .await
}

async fn request_with_key(server: &Server, method: &str, target: &str, key: &str) -> TestResponse {
    let authorization = format!("Bearer {key}");
    let headers = [("authorization", &*authorization)];
    server.client.send(method, target, if key.is_empty() { &[] } else { &headers }, "").await
}

fn error_code(answer: &TestResponse) -> String {
    answer.json()["code"].as_str().unwrap_or_default().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn api_key_scope_includes_lower_scopes() {
    let server = start_with_keys(&KEYS).await;
    let no_snapshot = 409; // The key is accepted, but there is nothing to snapshot.
    for (method, target, expected) in [
        ("GET", "/livez", [200, 200, 200, 200]),
        ("GET", "/", [200, 200, 200, 200]),
        ("GET", "/app.js", [200, 200, 200, 200]),
        ("GET", "/top_n_scores", [401, 200, 200, 200]),
        ("GET", "/metrics", [401, 200, 200, 200]),
        ("GET", "/v1/cluster", [401, 200, 200, 200]),
        ("GET", "/no/such/path", [401, 404, 404, 404]),
        ("POST", "/add_vote?player=", [401, 403, 422, 422]),
        ("POST", "/v1/snapshots?x", [401, 403, 403, 400]),
        ("DELETE", "/v1/cluster/members/9", [401, 403, 403, 200]),
        ("POST", "/v1/snapshots", [401, 403, 403, no_snapshot]),
    ] {
        for (key, status) in ["", "look", "play", "run"].into_iter().zip(expected) {
            let answer = request_with_key(&server, method, target, key).await;
            let got = answer.status.as_u16();
            assert!(
                got == status || (status == no_snapshot && got == 200),
                "{target} {key}: {got}"
            );
            let told = answer.header("www-authenticate").unwrap_or_default();
            match got {
                401 => assert_eq!((&*error_code(&answer), told), ("key_required", CHALLENGE)),
                403 => {
                    assert_eq!(error_code(&answer), "scope_required");
                    assert!(told.contains("insufficient_scope"), "{told}");
                }
                _ => assert_eq!(told, ""),
            }
        }
    }
    let answer = request_with_key(&server, "GET", "/top_n_scores", "nonsense").await;
    assert!(answer.header("www-authenticate").unwrap().contains("invalid_token"));
    server.stop().await;
}

const CHALLENGE: &str = r#"Bearer realm="leaderboard""#;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn api_keys_reload_without_restart() {
    let server = start_with_keys(&KEYS[..1]).await;
    assert_eq!(request_with_key(&server, "GET", "/top_n_scores", "play").await.status, 401);
    write_keys(server.directory.path(), &KEYS[1..2]);
    let deadline = Instant::now() + TEST_TIMEOUT;
    while request_with_key(&server, "GET", "/top_n_scores", "play").await.status != 200 {
        assert!(Instant::now() < deadline, "the new key is not let in");
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    assert_eq!(request_with_key(&server, "GET", "/top_n_scores", "look").await.status, 401);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_key_ends_only_its_own_streams() {
    let server = start_with_keys(&KEYS).await;
    let listen = async |target: &str, key: &str| {
        let mut stream = TcpStream::connect(server.client.0).await.unwrap();
        let head = format!(
            "GET {target} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {key}\r\nconnection: close\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut heard = Vec::new();
        stream.read_buf(&mut heard).await.unwrap();
        assert!(heard.starts_with(b"HTTP/1.1 200 "), "{target}");
        stream
    };
    let board = "/v1/boards/default/stream";
    let lose = [listen("/v1/cluster/events", "look").await, listen(board, "look").await];
    let mut keeps = listen(board, "play").await;
    write_keys(server.directory.path(), &KEYS[1..]);
    for mut stream in lose {
        let ended = tokio::time::timeout(TEST_TIMEOUT, stream.read_to_end(&mut Vec::new())).await;
        assert!(ended.is_ok(), "it goes on without a key");
    }
    assert_eq!(request_with_key(&server, "POST", "/add_vote?player=zoe", "play").await.status, 200);
    let mut heard = Vec::new();
    let hearing = async {
        while !String::from_utf8_lossy(&heard).contains("zoe") {
            assert_ne!(keeps.read_buf(&mut heard).await.unwrap(), 0, "its key is still good");
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, hearing).await.unwrap();
    server.stop().await;
}

/// Sends a request in a frame of a multiplexed connection. Returns the status of its answer.
async fn request_on_mux(connection: &mut TcpStream, number: u64, request: &str) -> String {
    let length = u32::try_from(request.len()).unwrap();
    let frame = [&number.to_be_bytes()[..], &length.to_be_bytes(), request.as_bytes()].concat();
    connection.write_all(&frame).await.unwrap();
    assert_eq!(connection.read_u64().await.unwrap(), number);
    let mut answer = vec![0; connection.read_u32().await.unwrap() as usize];
    connection.read_exact(&mut answer).await.unwrap();
    String::from_utf8(answer).unwrap().split(' ').nth(1).unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn mux_requests_each_require_api_key() {
    let server = start_with_keys(&KEYS).await;
    for (key, welcome) in [("", "401"), ("authorization: Bearer no\r\n", "401")] {
        let (_, status) = open_mux(&server, key).await;
        assert_eq!(status, welcome, "{key}");
    }
    // A key with the scope `read` may open a multiplexed connection. Each request on it needs its
    // own key.
    let (mut connection, status) = open_mux(&server, "authorization: Bearer look\r\n").await;
    assert_eq!(status, "101");
    let vote =
        |key: &str| format!("POST /add_vote?player=a HTTP/1.1\r\nhost: localhost\r\n{key}\r\n");
    let asking = async {
        assert_eq!(request_on_mux(&mut connection, 1, &vote("")).await, "401");
        let read = "authorization: Bearer look\r\n";
        assert_eq!(request_on_mux(&mut connection, 2, &vote(read)).await, "403");
        let submit = "authorization: Bearer play\r\n";
        assert_eq!(request_on_mux(&mut connection, 3, &vote(submit)).await, "200");
    };
    tokio::time::timeout(TEST_TIMEOUT, asking).await.unwrap();
    server.stop().await;
}

async fn open_mux(server: &Server, key: &str) -> (TcpStream, String) {
    let mut stream = TcpStream::connect(server.client.0).await.unwrap();
    let request = format!(
        "GET /v1/trunk HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\n\
         upgrade: leaderboard-trunk/1\r\n{key}\r\n"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut head = Vec::new();
    let reading = async {
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap());
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, reading).await.unwrap();
    let head = String::from_utf8(head).unwrap();
    (stream, head.split(' ').nth(1).unwrap().to_owned())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn rate_limit_covers_mux_and_exempts_probes() {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::start_in(directory, |settings| {
        settings.protection.rate_limit = Some("200/m".parse().unwrap());
    })
    .await;
    let (mut connection, status) = open_mux(&server, "").await;
    assert_eq!(status, "101");
    let request = "GET /v1/boards HTTP/1.1\r\nhost: localhost\r\nx-forwarded-for: 10.1.1.1\r\n\r\n";
    let asking = async {
        let mut number = 1;
        while request_on_mux(&mut connection, number, request).await != "429" {
            number += 1;
            assert!(number <= 2000, "there is no limit");
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, asking).await.unwrap();
    let mut answer = request_with_key(&server, "GET", "/v1/boards", "").await;
    for _ in 0..20 {
        if answer.status != 200 {
            break;
        }
        // On a slow machine a request has become free meanwhile.
        answer = request_with_key(&server, "GET", "/v1/boards", "").await;
    }
    assert_eq!((answer.status.as_u16(), &*error_code(&answer)), (429, "too_many_requests"));
    assert!(answer.header("retry-after").is_some());
    for probe in ["/livez", "/readyz?level=stale"].repeat(5) {
        assert_eq!(request_with_key(&server, "GET", probe, "").await.status, 200, "{probe}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn allowed_cors_origin_can_submit_but_not_administer() {
    let directory = tempfile::tempdir().unwrap();
    write_keys(directory.path(), &KEYS);
    let (file, data) = (directory.path().join("keys"), directory.path().join("data"));
    let server = Server::start_in(directory, |settings| {
        settings.raft.data_dir = data;
        settings.protection.access = Access::Keys(file);
        settings.protection.cors_origins = vec!["https://game.example".parse().unwrap()];
    })
    .await;
    let client = server.client;
    let game = ("origin", "https://game.example");
    // The browser sends a preflight request first, without a key.
    let asks = [game, ("access-control-request-method", "POST")];
    let answer = client.send("OPTIONS", "/add_vote", &asks, "").await;
    assert_eq!((answer.status.as_u16(), answer.body.len()), (204, 0));
    assert_eq!(answer.header("access-control-allow-origin"), Some("https://game.example"));
    assert!(answer.header("access-control-allow-methods").unwrap().contains("POST"));
    let accepted = answer.header("access-control-allow-headers").unwrap();
    assert!(accepted.contains("Authorization") && accepted.contains("Idempotency-Key"));
    assert!(accepted.contains("If-Match"));
    assert!(answer.header("access-control-allow-credentials").is_none());

    let key = ("authorization", "Bearer play");
    let answer = client.send("POST", "/add_vote?player=a", &[game, key], "").await;
    assert_eq!(answer.status.as_u16(), 200);
    assert_eq!(answer.header("access-control-allow-origin"), Some("https://game.example"));
    assert!(answer.header("access-control-expose-headers").unwrap().contains("Raft-Index"));
    // The page may read why its request was refused.
    let answer = client.send("POST", "/add_vote?player=a", &[game], "").await;
    assert_eq!(answer.status.as_u16(), 401);
    assert_eq!(answer.header("access-control-allow-origin"), Some("https://game.example"));
    let key = ("authorization", "Bearer run");
    let answer = client.send("DELETE", "/v1/cluster/members/9", &[game, key], "").await;
    assert_eq!((answer.status.as_u16(), &*error_code(&answer)), (403, "cross_origin"));

    for (method, stranger) in [("OPTIONS", "https://evil.example"), ("GET", "null")] {
        let headers = [("origin", stranger), ("access-control-request-method", "GET")];
        let answer = client.send(method, "/livez", &headers, "").await;
        assert_eq!(answer.header("access-control-allow-origin"), None, "{stranger}");
        assert_eq!(answer.header("vary"), Some("Origin"));
    }
    server.stop().await;
    let server = Server::start().await;
    let answer = server.client.send("GET", "/livez", &[game], "").await;
    assert_eq!((answer.header("access-control-allow-origin"), answer.header("vary")), (None, None));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refusal_without_key_suits_browser() {
    let server = start_with_keys(&KEYS).await;
    let preflight = [("origin", "http://a"), ("access-control-request-method", "POST")];
    let answer = server.client.send("OPTIONS", "/add_vote", &preflight, "").await;
    assert!(answer.status == 401 && answer.text().contains("--cors-origin"), "{answer:?}");
    let (password, page) = (("authorization", "Basic YTpi"), ("x-requested-with", "fetch"));
    for (headers, status) in [(&[password][..], 401), (&[page], 401), (&[password, page], 403)] {
        assert_eq!(server.client.send("GET", "/v1/cluster", headers, "").await.status, status);
    }
    server.stop().await;
}
