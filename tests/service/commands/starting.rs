//! A node that loads its log is alive, and says that it is starting.

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::sync::mpsc;
use std::time::Instant;

use leaderboard_app::node::{Node, NodeSettings};
use raft_grpc::{NodeConfig, NodeId};
use service_tests::cluster::free_address_array;
use service_tests::polling::TEST_TIMEOUT;
use service_tests::program::{leaderboard_command, request, run, wait_until_ready};

#[test]
fn starting_node_serves_only_livez() {
    let directory = tempfile::tempdir().unwrap();
    let [http] = free_address_array();
    let id = NodeId::new(1).unwrap();
    let peers = BTreeMap::from([(id, "127.0.0.1:1".to_owned())]);
    let raft = NodeConfig::new("c", id, directory.path(), "127.0.0.1:0".parse().unwrap(), peers);
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(1).max_blocking_threads(1).enable_all().build().unwrap();
    // The log cannot be opened while this has the only thread for it.
    let (release, held) = mpsc::channel::<()>();
    runtime.spawn_blocking(move || held.recv());
    let starting = runtime.spawn(Node::start(NodeSettings::new(raft, http)));
    let deadline = Instant::now() + TEST_TIMEOUT;
    while TcpStream::connect(http).is_err() {
        assert!(Instant::now() < deadline, "the node does not listen");
        std::thread::yield_now();
    }
    let address = http.to_string();
    assert_eq!(request(&address, "GET /livez").status, 200);
    for head in ["GET /readyz", "POST /add_vote?player=a"] {
        request(&address, head).assert_problem(503, "loading", "not_applied", "safe");
    }
    let (code, stderr) = run(leaderboard_command(&["transfer", "--endpoints", &address]));
    assert_eq!((code, stderr.contains("is starting")), (Some(1), true), "{stderr}");

    drop(release);
    let node = runtime.block_on(starting).unwrap().unwrap();
    wait_until_ready(&address);
    assert!(request(&address, "POST /add_vote?player=a").text().contains(r#""score":1,"#));
    runtime.block_on(node.stop()).unwrap();
}
