//! Real nodes in this process, with a proxy on each link, so that a test can harm single links and
//! hold a node's state.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use leaderboard_app::node::{Node, NodeSettings};
use raft_grpc::{NodeConfig, NodeId};
use serde_json::{Value, json};
use service_tests::Result;
use service_tests::access::node_settings;
use service_tests::client::Client;
use service_tests::cluster::{free_addresses, run_command, unique_loopback};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// What happens to the packets of a link.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LinkState {
    Sound,
    Cut,
    /// A connection is blocked from its first large packet on, as by a wrong MTU.
    Narrow,
}

pub(super) struct ProxiedCluster {
    pub(super) nodes: BTreeMap<u64, Node>,
    pub(super) settings: BTreeMap<u64, NodeSettings>,
    wires: BTreeMap<(u64, u64), watch::Sender<LinkState>>,
}

impl ProxiedCluster {
    /// Starts a cluster of this size, and waits until `status` finds it healthy.
    pub(super) async fn start(keep: &Path, size: u64) -> Result<Self> {
        let free = free_addresses(2 * usize::try_from(size)?)?;
        let addresses: BTreeMap<u64, &[SocketAddr]> = (1..).zip(free.chunks(2)).collect();
        let id = |number| NodeId::new(number).ok_or("no id");
        let (mut settings, mut wires) = (BTreeMap::new(), BTreeMap::new());
        for (&from, own) in &addresses {
            let mut peers = BTreeMap::from([(id(from)?, own[0].to_string())]);
            for (&to, other) in addresses.iter().filter(|(to, _)| **to != from) {
                let listener = TcpListener::bind(unique_loopback()).await?;
                peers.insert(id(to)?, listener.local_addr()?.to_string());
                let (wire, state) = watch::channel(LinkState::Sound);
                tokio::spawn(proxy(listener, other[0], state));
                wires.insert((from, to), wire);
            }
            let directory = keep.join(format!("node-{from}"));
            let raft = NodeConfig::new("lab", id(from)?, directory, own[0], peers);
            settings.insert(from, node_settings(raft, own[1]));
        }
        let mut lab = Self { nodes: BTreeMap::new(), settings, wires };
        for number in 1..=size {
            lab.restart(number).await?;
        }
        lab.run_ok(&["status", "--wait", "30s"]).await?;
        Ok(lab)
    }

    /// Runs a command at all nodes, and returns its output.
    pub(super) async fn run_ok(&self, words: &[&str]) -> Result<String> {
        let all: Vec<_> = self.nodes.values().map(Node::http_address).collect();
        let (succeeds, said) = run_command(words, &all).await?;
        if succeeds { Ok(said) } else { Err(format!("{words:?}: {said}").into()) }
    }

    pub(super) fn address_of(&self, number: u64) -> SocketAddr {
        self.settings[&number].http
    }

    pub(super) fn directory(&self, number: u64) -> PathBuf {
        self.settings[&number].raft.data_dir.clone()
    }

    /// The leader of three nodes, then its followers.
    pub(super) fn leader_and_followers(&self) -> Result<[u64; 3]> {
        let leader = self.nodes.values().find_map(|node| node.raft().leader());
        let leader = leader.ok_or("no leader")?.get();
        Ok([leader, leader % 3 + 1, (leader + 1) % 3 + 1])
    }

    pub(super) async fn stop(&mut self, number: u64) -> Result<()> {
        Ok(self.nodes.remove(&number).ok_or("it does not run")?.stop().await?)
    }

    pub(super) async fn restart(&mut self, number: u64) -> Result<()> {
        self.nodes.insert(number, Node::start(self.settings[&number].clone()).await?);
        Ok(())
    }

    pub(super) fn set_link(&self, from: u64, to: u64, wire: LinkState) {
        self.wires[&(from, to)].send_replace(wire);
    }

    /// Sends a write that needs large packets, and does not wait for its answer.
    pub(super) fn spawn_large_write(&self, number: u64) {
        let at = self.address_of(number);
        let score = |number| json!({ "player": format!("{number:050}"), "score": 1 });
        let body = json!({ "scores": (0..100).map(score).collect::<Value>() });
        tokio::spawn(async move {
            let path = "/v1/boards/default/scores";
            let _ = Client::new().write(at, "POST", path, "much", &body).await;
        });
    }

    pub(super) async fn shut_down(self) -> Result<()> {
        for node in self.nodes.values() {
            node.raft().shutdown().await;
        }
        Ok(())
    }
}

async fn proxy(listener: TcpListener, target: SocketAddr, wire: watch::Receiver<LinkState>) {
    while let Ok((mut from, _)) = listener.accept().await {
        let (wire, mut cut) = (wire.clone(), wire.clone());
        tokio::spawn(async move {
            let Ok(mut to) = TcpStream::connect(target).await else { return };
            let _ = (from.set_nodelay(true), to.set_nodelay(true));
            let ((mut requests, mut back), (mut replies, mut forth)) = (from.split(), to.split());
            let forward = async {
                let mut packet = vec![0; 1 << 16];
                while let Ok(length @ 1..) = requests.read(&mut packet).await {
                    if length > 4000 && *wire.borrow() == LinkState::Narrow {
                        std::future::pending::<()>().await;
                    }
                    let _ = forth.write_all(&packet[..length]).await;
                }
            };
            tokio::select! {
                biased;
                _ = cut.wait_for(|wire| *wire == LinkState::Cut) => {}
                () = forward => {}
                _ = tokio::io::copy(&mut replies, &mut back) => {}
            }
        });
    }
}

/// The address of a server that gives this answer to every request.
pub(super) async fn start_stub_server(answer: &Value) -> Result<SocketAddr> {
    let (listener, body) = (TcpListener::bind(unique_loopback()).await?, answer.to_string());
    let address = listener.local_addr()?;
    let answer =
        format!("HTTP/1.1 200 OK\r\nraft-node: 1\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            if client.read(&mut [0; 4096]).await.is_ok() {
                let _ = client.write_all(answer.as_bytes()).await;
            }
        }
    });
    Ok(address)
}
