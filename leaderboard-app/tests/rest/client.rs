//! A single node, and an HTTP client for it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Method, Request, StatusCode};
use http_body_util::Full;
use hyper_util::rt::TokioIo;
use leaderboard_app::node::{Node, NodeSettings};
use raft_grpc::{NodeConfig, NodeId};
use tokio::net::TcpStream;

use crate::response::TestResponse;

/// How long a test waits before it fails.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(20);

/// A node that is its whole cluster, with a directory of its own.
pub(crate) struct Server {
    pub(crate) node: Node,
    pub(crate) directory: tempfile::TempDir,
    pub(crate) client: Client,
}

impl Server {
    pub(crate) async fn start() -> Self {
        Self::start_in(tempfile::tempdir().unwrap(), |_| {}).await
    }

    /// Starts a node with changed settings, in a directory that may already hold a log.
    pub(crate) async fn start_in(
        directory: tempfile::TempDir,
        change: impl FnOnce(&mut NodeSettings),
    ) -> Self {
        let mut settings = settings(directory.path(), 1);
        change(&mut settings);
        let node = Node::start(settings).await.unwrap();
        let client = Client(node.http_address());
        let server = Self { node, directory, client };
        server.client.wait_until_ready().await;
        server
    }

    /// Stops the node, and returns its directory.
    pub(crate) async fn stop(self) -> tempfile::TempDir {
        self.node.stop().await.unwrap();
        self.directory
    }
}

/// The settings of node 1 in a cluster of `members` nodes, of which no other runs.
pub(crate) fn settings(directory: &Path, members: u64) -> NodeSettings {
    let id = |id| NodeId::new(id).unwrap();
    // Port 0 asks the system for a free port. No program listens at port 1.
    let local = SocketAddr::from(([127, 0, 0, 1], 0));
    let peers: BTreeMap<_, _> = (1..=members).map(|n| (id(n), "127.0.0.1:1".to_owned())).collect();
    let mut raft = NodeConfig::new("rest-test", id(1), directory, local, peers);
    raft.election_timeout = Duration::from_millis(100);
    raft.heartbeat_interval = Duration::from_millis(20);
    NodeSettings::new(raft, local)
}

#[derive(Clone, Copy)]
pub(crate) struct Client(pub(crate) SocketAddr);

impl TestResponse {
    /// The index that the answer reflects.
    pub(crate) fn raft_index(&self) -> u64 {
        self.header("raft-index").unwrap().parse().unwrap()
    }
}

/// The target that an address means which the answer to `target` has named: a file beside it.
pub(crate) fn resolve_relative(target: &str, named: &str) -> String {
    let path = target.split('?').next().unwrap();
    format!("{}/{named}", path.rsplit_once('/').unwrap().0)
}

impl Client {
    /// Sends one request on its own connection.
    pub(crate) async fn send(
        self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> TestResponse {
        let answer = self.send_without_timeout(method, target, headers, body.into());
        let answer = tokio::time::timeout(TEST_TIMEOUT, answer).await;
        answer.unwrap_or_else(|_| panic!("{method} {target} was not answered in {TEST_TIMEOUT:?}"))
    }

    async fn send_without_timeout(
        self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> TestResponse {
        let stream = TcpStream::connect(self.0).await.unwrap();
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.unwrap();
        let connection = tokio::spawn(connection);
        let mut request = Request::builder()
            .method(Method::from_bytes(method.as_bytes()).unwrap())
            .uri(target)
            .header("host", self.0.to_string());
        for (name, value) in headers {
            let value = http::HeaderValue::from_bytes(value.as_bytes()).unwrap();
            request = request.header(*name, value);
        }
        let request = request.body(Full::new(body)).unwrap();
        let response = TestResponse::read(sender.send_request(request).await.unwrap()).await;
        drop(sender);
        let _ = connection.await.unwrap();
        response
    }

    pub(crate) async fn get(self, target: &str) -> TestResponse {
        self.send("GET", target, &[], "").await
    }

    pub(crate) async fn post_json(self, target: &str, body: &str) -> TestResponse {
        self.send("POST", target, &[("content-type", "application/json")], body.to_owned()).await
    }

    /// Adds a score, which must succeed.
    pub(crate) async fn vote(self, player: &str, score: i64) -> TestResponse {
        let body = serde_json::json!({ "player": player, "score": score }).to_string();
        let answer = self.post_json("/add_vote", &body).await;
        assert_eq!(answer.status, StatusCode::OK, "{answer:?}");
        answer
    }

    /// The digest of the current state.
    pub(crate) async fn digest(self) -> String {
        self.get("/v1/cluster").await.json()["digest"].as_str().unwrap().to_owned()
    }

    pub(crate) async fn wait_until_ready(self) {
        let deadline = Instant::now() + TEST_TIMEOUT;
        while self.get("/readyz").await.status != StatusCode::OK {
            assert!(Instant::now() < deadline, "the node did not become ready");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}
