//! A cluster of processes on this machine.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::running::{ChildProcess, TEST_TIMEOUT, leaderboard_command, try_request};

/// Unused local addresses. On Linux all of 127.0.0.0/8 is this machine.
pub(crate) fn free_addresses<const N: usize>() -> [SocketAddr; N] {
    let [_, a, b, c] = std::process::id().to_be_bytes();
    let other = Ipv4Addr::new(127, 65 + (a & 63), b, c);
    let ip = if cfg!(target_os = "linux") { other } else { Ipv4Addr::LOCALHOST };
    // Bind all of them at once, so that they differ, then release them.
    let taken: [TcpListener; N] = std::array::from_fn(|_| TcpListener::bind((ip, 0)).unwrap());
    taken.map(|listener| listener.local_addr().unwrap())
}

/// The addresses and directories of nodes 1 to 4. Nodes 1 to 3 found the cluster.
pub(crate) struct ClusterLayout {
    http: [SocketAddr; 4],
    raft: [SocketAddr; 4],
    pub(crate) data: tempfile::TempDir,
}

impl ClusterLayout {
    pub(crate) fn new() -> Self {
        let free: [SocketAddr; 8] = free_addresses();
        let half = |from: usize| std::array::from_fn(|at| free[from + at]);
        Self { http: half(0), raft: half(4), data: tempfile::tempdir().unwrap() }
    }

    pub(crate) fn http_address(&self, id: usize) -> String {
        self.http[id - 1].to_string()
    }

    pub(crate) fn raft_address(&self, id: usize) -> String {
        self.raft[id - 1].to_string()
    }

    pub(crate) fn start_node(&self, id: usize, more: &[&str]) -> ChildProcess {
        let peers: Vec<String> =
            (1..=3).map(|id| format!("{id}={}", self.raft_address(id))).collect();
        let directory = self.data.path().join(id.to_string());
        let mut command = leaderboard_command(&["node", "--id", &id.to_string()]);
        command.args(["--http", &self.http_address(id), "--raft", &self.raft_address(id)]);
        command.args(["--peers", &peers.join(","), "--data-dir"]).arg(directory);
        command.args(["--snapshot-after-bytes", "4KiB", "--trailing-bytes-max", "1KiB"]);
        command.args(more);
        ChildProcess::start(command)
    }

    /// The cluster as a node reports it.
    fn cluster_status(&self, id: usize) -> Value {
        let answer =
            try_request(&self.http_address(id), "GET /v1/cluster", "").expect("the node answers");
        serde_json::from_str(&answer.1).unwrap()
    }

    /// Waits until a node reports a cluster that satisfies `is_so`.
    pub(crate) fn wait_for(&self, id: usize, what: &str, is_so: impl Fn(&Value) -> bool) -> Value {
        let deadline = Instant::now() + TEST_TIMEOUT;
        loop {
            let cluster = self.cluster_status(id);
            if is_so(&cluster) {
                return cluster;
            }
            assert!(Instant::now() < deadline, "{what} does not come true: {cluster}");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Waits until a node knows the leader, and returns it.
    pub(crate) fn wait_for_leader(&self, id: usize) -> usize {
        let cluster = self.wait_for(id, "a leader", |cluster| cluster["leader"].is_u64());
        usize::try_from(cluster["leader"].as_u64().unwrap()).unwrap()
    }
}
