//! A single node in this process.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use leaderboard_app::node::{Node, NodeSettings};
use raft_grpc::{NodeConfig, NodeId};
use service_tests::access::node_settings;
use service_tests::client::Endpoint;
use service_tests::polling::TEST_TIMEOUT;

/// A node that is its whole cluster, with a directory of its own.
pub(crate) struct Server {
    pub(crate) node: Node,
    pub(crate) directory: tempfile::TempDir,
    pub(crate) client: Endpoint,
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
        let client = Endpoint(node.http_address());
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

/// Settings with which a node starts quickly, and a busy machine causes no election and no timeout.
pub(crate) fn long_timeout_settings(mut raft: NodeConfig, http: SocketAddr) -> NodeSettings {
    service_tests::raise_open_files_limit();
    raft.segment_bytes = service_tests::program::SEGMENT_BYTES;
    raft.election_timeout = Duration::from_secs(1);
    raft.request_timeout = TEST_TIMEOUT / 2;
    node_settings(raft, http)
}

/// The settings of node 1 in a cluster of `members` nodes, of which no other runs.
pub(crate) fn settings(directory: &Path, members: u64) -> NodeSettings {
    service_tests::raise_open_files_limit();
    let id = |id| NodeId::new(id).unwrap();
    // Port 0 asks the system for a free port. No program listens at port 1.
    let local = SocketAddr::from(([127, 0, 0, 1], 0));
    let peers: BTreeMap<_, _> = (1..=members).map(|n| (id(n), "127.0.0.1:1".to_owned())).collect();
    let mut raft = NodeConfig::new("rest-test", id(1), directory, local, peers);
    raft.segment_bytes = service_tests::program::SEGMENT_BYTES;
    raft.election_timeout = Duration::from_millis(100);
    raft.heartbeat_interval = Duration::from_millis(20);
    raft.request_timeout = TEST_TIMEOUT / 2;
    node_settings(raft, local)
}

/// The target that an address means which the answer to `target` has named: a file beside it.
pub(crate) fn resolve_relative(target: &str, named: &str) -> String {
    let path = target.split('?').next().unwrap();
    format!("{}/{named}", path.rsplit_once('/').unwrap().0)
}
