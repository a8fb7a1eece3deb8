//! TLS between a node and its clients.

use std::path::Path;
use std::time::{Duration, Instant};

use leaderboard_app::balancer::{Balancer, BalancerError};
use leaderboard_app::node::Node;
use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1};
use rustls::version::{TLS12, TLS13};
use service_tests::access::balancer_config;
use service_tests::client::Endpoint;
use service_tests::embedded::lone_settings;
use service_tests::polling::TEST_TIMEOUT;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::tls_client::{USUAL_GROUPS, connect_with, https_request, issue_certificate};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn tls_node_rejects_plaintext_and_reloads_certificate() {
    let directory = tempfile::tempdir().unwrap();
    let [ours, theirs] = ["ours", "theirs"].map(|name| directory.path().join(name));
    issue_certificate(&theirs);
    let mut settings = lone_settings(&directory.path().join("data"), 1);
    settings.protection.tls = Some(issue_certificate(&ours));
    settings.head_timeout = Duration::from_secs(1);
    let node = Node::start(settings).await.unwrap();
    let address = node.http_address();

    let answer = https_request(address, &ours, "GET /livez").await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    let answer = https_request(address, &ours, "GET /v1/cluster").await.unwrap();
    assert!(answer.contains(&format!(r#""http":"https://{address}""#)), "{answer}");
    let refused = https_request(address, &theirs, "GET /livez").await.unwrap_err();
    assert!(refused.to_string().contains("certificate"), "{refused}");

    let exchange = async |bytes: &[u8]| {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        let mut answer = Vec::new();
        let read =
            tokio::time::timeout(TEST_TIMEOUT, stream.read_to_end(&mut answer)).await.unwrap();
        read.map(|_| String::from_utf8_lossy(&answer).into_owned())
    };
    let plaintext =
        b"POST /add_vote?player=a HTTP/1.1\r\nhost: localhost\r\ncontent-length: 0\r\n\r\n";
    let answer = exchange(plaintext).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 400"), "{answer}");
    assert!(answer.contains(r#""code":"tls_required""#), "{answer}");
    // A client that never completes its handshake does not keep the connection.
    for silence in [&b"\x16\x03\x01"[..], b""] {
        assert!(!exchange(silence).await.unwrap_or_default().starts_with("HTTP"));
    }

    // The node loads a new certificate without a restart.
    for file in ["http.pem", "http.key"] {
        std::fs::copy(theirs.join(file), ours.join(file)).unwrap();
    }
    let deadline = Instant::now() + TEST_TIMEOUT;
    while https_request(address, &theirs, "GET /livez").await.is_err() {
        assert!(Instant::now() < deadline, "the old certificate is still in use");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn balancer_uses_tls_only_with_trusted_nodes() {
    let directory = tempfile::tempdir().unwrap();
    let [ours, theirs] = ["ours", "theirs"].map(|name| directory.path().join(name));
    issue_certificate(&theirs);
    let mut settings = lone_settings(&directory.path().join("data"), 1);
    settings.protection.tls = Some(issue_certificate(&ours));
    let node = Node::start(settings).await.unwrap();
    let balance = async |node: String, ca: Option<&Path>| {
        let mut config =
            balancer_config("127.0.0.1:0".parse().unwrap(), vec![node.parse().unwrap()]);
        config.nodes_ca = ca.map(|directory| directory.join("ca.pem"));
        // A handshake may be slow on a busy machine.
        (config.connect_timeout, config.probe_timeout) = (TEST_TIMEOUT, TEST_TIMEOUT);
        let balancer = Balancer::bind(config).await?;
        let (address, serving) = balancer.serve(std::future::pending());
        tokio::spawn(serving);
        Ok::<_, BalancerError>(Endpoint(address))
    };
    let address = node.http_address();
    let by_tls = format!("https://{address}");
    let trusting = balance(by_tls.clone(), Some(&ours)).await.unwrap();
    trusting.wait_until_ready().await;
    for score in 1..=50 {
        trusting.vote("alice", score).await;
    }
    let overview = trusting.get("/lb/cluster").await.json();
    assert_eq!(overview["nodes"][0]["cluster"]["role"], "leader", "{overview}");

    // The balancer marks a node as down if its certificate or protocol is wrong, and says why.
    let plaintext = "malformed; if it uses TLS";
    for (node, ca, why) in
        [(by_tls.clone(), Some(&*theirs), "certificate"), (address.to_string(), None, plaintext)]
    {
        let wary = balance(node, ca).await.unwrap();
        let deadline = Instant::now() + TEST_TIMEOUT;
        loop {
            let status = wary.get("/lb/status").await.json();
            let node = &status["nodes"][0];
            if node["healthy"] == false {
                assert!(node["last_error"].as_str().unwrap().contains(why), "{status}");
                break;
            }
            assert!(Instant::now() < deadline, "{status}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    let error = balance(by_tls, None).await.err().unwrap().to_string();
    assert!(error.contains("needs --nodes-ca FILE"), "{error}");
    let error = balance(address.to_string(), Some(&ours)).await.err().unwrap().to_string();
    assert!(error.contains("https://HOST:PORT"), "{error}");
    node.stop().await.unwrap();
}

#[tokio::test]
async fn mismatched_tls_key_fails_startup() {
    let directory = tempfile::tempdir().unwrap();
    let [ours, theirs] = ["ours", "theirs"].map(|name| directory.path().join(name));
    let mut files = issue_certificate(&ours);
    files.key = issue_certificate(&theirs).key;
    let mut settings = lone_settings(&directory.path().join("data"), 1);
    settings.protection.tls = Some(files);
    let error = Node::start(settings).await.err().unwrap().to_string();
    assert!(error.contains("http.key: not with the certificate"), "{error}");
}

#[tokio::test]
async fn key_exchange_takes_clients_first_group_without_second_round_trip() {
    let directory = tempfile::tempdir().unwrap();
    let (authority, mut settings) =
        (directory.path().join("tls"), lone_settings(&directory.path().join("data"), 1));
    settings.protection.tls = Some(issue_certificate(&authority));
    let node = Node::start(settings).await.unwrap();
    for version in [&TLS12, &TLS13] {
        for groups in [USUAL_GROUPS, &[SECP256R1, SECP384R1], &[SECP384R1, SECP256R1], &[SECP384R1]]
        {
            let stream = connect_with(node.http_address(), &authority, &[], version, groups).await;
            let stream = stream.unwrap();
            let connection = stream.get_ref().1;
            assert_eq!(
                connection.negotiated_key_exchange_group().unwrap().name(),
                groups[0].name()
            );
            assert_eq!(connection.handshake_kind(), Some(rustls::HandshakeKind::Full));
        }
    }
}

#[tokio::test]
async fn tls12_is_accepted_unless_refused() {
    for refuses in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let (authority, mut settings) =
            (directory.path().join("tls"), lone_settings(&directory.path().join("data"), 1));
        settings.protection.tls = Some(issue_certificate(&authority));
        settings.protection.refuses_tls12 = refuses;
        let node = Node::start(settings).await.unwrap();
        let connect = async |version| {
            connect_with(node.http_address(), &authority, &[], version, USUAL_GROUPS).await.is_ok()
        };
        assert_eq!([connect(&TLS12).await, connect(&TLS13).await], [!refuses, true]);
    }
}
