//! Strangers are refused with a line in the log, and the cluster continues.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use raft_grpc::NodeConfig;

use crate::harness::logs::count_lines_with;
use crate::harness::{Cluster, Counter, RunningNode, free_address, id, wait_for};

/// Starts a node that connects to node 1 of `cluster`, with a configuration that makes it a
/// stranger.
fn start_non_member(
    cluster: &Cluster,
    change: impl FnOnce(&mut NodeConfig),
) -> RunningNode<Counter> {
    let mut config = cluster.configs[1].clone();
    config.data_dir = cluster.dir.path().join("stranger");
    config.listen = free_address();
    change(&mut config);
    config.peers.insert(config.id, config.listen.to_string());
    RunningNode::start(config, Counter::default()).expect("it can run by itself")
}

fn expect_refusal(cluster: &Cluster, stranger: RunningNode<Counter>, reason: &str) {
    let term = cluster.handle(1).status().raft.term;
    wait_for("the refusal", || (count_lines_with(&["refused a peer", reason]) > 0).then_some(()));
    wait_for("the stranger's own line", || {
        (count_lines_with(&["no connection", "refused", reason]) > 0).then_some(())
    });
    let links = stranger.handle.status().peers;
    assert!(links.iter().all(|link| !link.connected), "{links:?}");
    stranger.kill();
    assert_eq!(cluster.handle(1).status().raft.term, term, "it has changed nothing");
    cluster.propose(1, 1).expect("the cluster goes on");
}

#[test]
fn node_of_another_cluster_is_refused() {
    let cluster = Cluster::start_new(1);
    cluster.propose(1, 1).expect("nothing is broken");
    let mut one = Cluster::new(2);
    one.configs[1].peers.insert(id(1), cluster.configs[0].listen.to_string());
    let other = start_non_member(&one, |config| config.cluster = "another".into());
    expect_refusal(&cluster, other, "cluster \"another\"");
}

#[test]
fn non_member_is_refused() {
    let cluster = Cluster::start_new(1);
    cluster.propose(1, 1).expect("nothing is broken");
    let mut others = Cluster::new(2);
    others.configs[1].peers.insert(id(1), cluster.configs[0].listen.to_string());
    let other = start_non_member(&others, |config| config.id = id(9));
    expect_refusal(&cluster, other, "n9 is not one of the other members");
}

#[test]
fn node_with_wrong_peer_address_is_refused() {
    let mut cluster = Cluster::new(2);
    cluster.start(1);
    // The node expects node 3 at the address of node 1.
    let there = cluster.configs[0].listen.to_string();
    let nowhere = free_address().to_string();
    let lost = start_non_member(&cluster, |config| {
        config.peers.insert(id(1), nowhere);
        config.peers.insert(id(3), there);
    });
    wait_for("the refusal", || {
        (count_lines_with(&["refused a peer", "it looks for n3, this node is n1"]) > 0)
            .then_some(())
    });
    lost.kill();
    cluster.start(2);
    cluster.propose(1, 1).expect("the cluster goes on");
}

#[test]
fn member_id_with_another_directory_is_refused() {
    let cluster = Cluster::start_new(3);
    let victim = &cluster.configs[2];
    cluster.propose(1, 1).expect("nothing is broken");
    wait_for("the links", || {
        let links = cluster.handle(3).status().peers;
        links.iter().all(|link| link.connected).then_some(())
    });
    let second = start_non_member(&cluster, |config| {
        config.id = victim.id;
    });
    wait_for("the refusal", || {
        (count_lines_with(&["refused a peer", "n3 is a member, and came back"]) > 0).then_some(())
    });
    second.kill();
    cluster.propose(1, 1).expect("the cluster goes on");
}

#[test]
fn non_http2_bytes_are_refused() {
    let cluster = Cluster::start_new(3);
    cluster.propose(1, 1).expect("nothing is broken");
    for garbage in [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0; 4096], b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\r"]
    {
        let mut connection = TcpStream::connect(cluster.configs[0].listen).expect("it listens");
        connection.set_read_timeout(Some(crate::harness::TEST_TIMEOUT)).expect("a timeout");
        // The other side may close before everything is written.
        let _ = connection.write_all(garbage);
        let closed = connection.read_to_end(&mut Vec::new());
        let timed_out = |error: &std::io::Error| error.kind() == std::io::ErrorKind::WouldBlock;
        assert!(!closed.as_ref().is_err_and(timed_out), "the connection is closed");
    }
    let line = ["refused a connection", "it does not speak HTTP/2"];
    wait_for("the line", || (count_lines_with(&line) > 0).then_some(()));
    // A valid HTTP/2 preface, and then garbage.
    let mut connection = TcpStream::connect(cluster.configs[0].listen).expect("it listens");
    let _ = connection.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    let _ = connection.write_all(&[0xff; 1000]);
    let _ = connection.read_to_end(&mut Vec::new());
    // Silent connections.
    let connect = |_| TcpStream::connect(cluster.configs[0].listen).expect("it listens");
    let silent: Vec<TcpStream> = (0..64).map(connect).collect();
    cluster.propose(1, 1).expect("the cluster goes on");
    drop(silent);
}

#[test]
fn silent_connection_is_closed() {
    let cluster = Cluster::start_new(1);
    let mut connection = TcpStream::connect(cluster.configs[0].listen).expect("it listens");
    connection.set_read_timeout(Some(Duration::from_secs(30))).expect("a timeout");
    let read = connection.read_to_end(&mut Vec::new());
    assert!(read.is_ok(), "closed, not timed out: {read:?}");
    assert!(count_lines_with(&["refused a connection", "it says nothing"]) > 0);
}
