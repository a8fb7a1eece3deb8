//! Nodes on a network and disks that the user provides, on an ordinary runtime.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use raft_env::sync::lock;
use raft_grpc::net::{Accept, Listener, Network, Pending, Stream};
use raft_grpc::{
    AppliedEntry, Capture, Consistency, NodeConfig, NodeId, NodeIo, RestoreError, StateMachine,
};
use raft_wal::sim::SimDisk;
use tokio::sync::mpsc;

const MINUTE: Duration = Duration::from_mins(1);

/// Pipes within the process.
#[derive(Debug, Default)]
struct Pipes(Mutex<BTreeMap<SocketAddr, mpsc::UnboundedSender<Stream>>>);

struct Port(Mutex<mpsc::UnboundedReceiver<Stream>>);

impl Network for Pipes {
    fn listen(&self, address: SocketAddr) -> io::Result<Listener> {
        let (callers, port) = mpsc::unbounded_channel();
        lock(&self.0).insert(address, callers);
        Ok(Listener::new(address, Port(port.into())))
    }

    fn connect(&self, address: SocketAddr) -> Pending<Stream> {
        let (near, far) = tokio::io::duplex(1 << 16);
        let sent = lock(&self.0).get(&address).and_then(|port| port.send(Stream::new(far)).ok());
        let stream = sent.map(|()| Stream::new(near));
        Box::pin(async { stream.ok_or(io::ErrorKind::ConnectionRefused.into()) })
    }
}

impl Accept for Port {
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr)>> {
        let accepted = |stream| (stream, ([127, 0, 0, 1], 0).into());
        let closed = || io::ErrorKind::NotConnected.into();
        lock(&self.0).poll_recv(cx).map(|stream| stream.map(accepted).ok_or_else(closed))
    }
}

/// The last command.
#[derive(Default)]
struct Register(Bytes);

impl StateMachine for Register {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        std::mem::replace(&mut self.0, entry.command.clone())
    }

    fn snapshot(&self) -> Capture {
        self.0.clone().into()
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        Ok(Self(io::read_to_string(snapshot)?.into()))
    }
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn cluster_on_custom_network_and_disks_survives_restart() {
    let pipes = Arc::new(Pipes::default());
    let ids = || (1..=3).filter_map(NodeId::new);
    let peers: BTreeMap<_, _> = ids().map(|id| (id, format!("127.0.0.1:{}", id.get()))).collect();
    let disks: Vec<_> = ids().map(|id| (id, SimDisk::new(id.get()))).collect();
    let start = async || {
        let mut nodes = Vec::new();
        for (id, disk) in &disks {
            let listen = peers[id].parse().unwrap();
            let mut config = NodeConfig::new("pipes", *id, "unused", listen, peers.clone());
            (config.segment_bytes, config.request_timeout) = (64 << 10, MINUTE);
            let io = NodeIo::default().network(pipes.clone()).disk(Arc::new(disk.clone()));
            nodes.push(raft_grpc::start_with(io, config, Register::default()).await.unwrap().0);
        }
        nodes
    };

    let nodes = start().await;
    // A busy machine may change the leader meanwhile.
    let propose = async { while nodes[0].propose("hello".into()).await.is_err() {} };
    tokio::time::timeout(MINUTE, propose).await.unwrap();
    for node in nodes {
        node.shutdown().await;
    }

    let nodes = start().await;
    for node in &nodes {
        assert_eq!(node.read(Consistency::Linearizable).await.unwrap().0, "hello");
    }
    for node in nodes {
        node.shutdown().await;
    }
    assert!(!std::path::Path::new("unused").exists());
}
