//! Relays the connections between the nodes, so that this program can cut a node off from the
//! others without being root. It then stops relaying without closing connections, as when a cable
//! is cut. Data that was under way arrives when the node is connected again, if the connection is
//! still open.
//!
//! The other nodes know a node by the address of its relay, `127.0.0.1:7081`. The node itself
//! listens at the same port of the next loopback address. The kernel shows which process has opened
//! a connection; it is asked only while a node is cut off. Both need Linux.
//!
//! A node whose process has ended must look like that to the others, which then replace it sooner.
//! So after a failed connection to the node its relay does not listen either, until the node does
//! again.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead as _};
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::time::Duration;

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

/// The maximum number of connections to one node; each other node has a few.
const CALLS_MAX: usize = 256;

/// The pause after a failed accept, which prevents a busy loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How often a relay checks whether its node is back.
const LOOK_PAUSE: Duration = Duration::from_millis(20);

/// The kernel's list of all TCP sockets on this machine, with their inodes.
const SOCKETS: &str = "/proc/net/tcp";

/// The state of a listening socket in that list.
const LISTENS: &str = "0A";

/// The state that decides whether connections are relayed.
#[derive(Clone, Debug, Default)]
struct RelayState {
    cut: BTreeSet<u16>,
    pids: BTreeMap<u16, u32>,
}

/// A relay: its own address, and the address at which its node listens.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RelayRoute {
    pub(crate) node: u16,
    pub(crate) relay: SocketAddr,
    pub(crate) listens: SocketAddr,
}

/// All relays. They run until this is dropped.
#[derive(Debug)]
pub(crate) struct Relays {
    nodes: watch::Sender<RelayState>,
    _relays: JoinSet<()>,
}

impl Relays {
    pub(crate) async fn start(ends: impl IntoIterator<Item = RelayRoute>) -> io::Result<Self> {
        let nodes = watch::Sender::default();
        let mut relays = JoinSet::new();
        for end in ends {
            let listener = TcpListener::bind(end.relay).await?;
            let end = RelayRoute { relay: listener.local_addr()?, ..end };
            relays.spawn(run_relay(end, listener, nodes.subscribe()));
        }
        Ok(Self { nodes, _relays: relays })
    }

    /// Records the process of a node.
    pub(crate) fn set_pid(&self, node: u16, pid: u32) {
        self.nodes.send_modify(|nodes| {
            nodes.pids.insert(node, pid);
        });
    }

    /// Cuts a node off from the others, or connects it again.
    pub(crate) fn set_partitioned(&self, node: u16, is_cut: bool) {
        self.nodes.send_modify(|nodes| {
            if is_cut {
                nodes.cut.insert(node);
            } else {
                nodes.cut.remove(&node);
            }
        });
    }

    pub(crate) fn is_partitioned(&self, node: u16) -> bool {
        self.nodes.borrow().cut.contains(&node)
    }
}

async fn run_relay(end: RelayRoute, mut listener: TcpListener, nodes: watch::Receiver<RelayState>) {
    let mut calls = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, from)) if calls.len() < CALLS_MAX => {
                    calls.spawn(relay_connection(stream, RelayedConnection { end, from, caller: None }, nodes.clone()));
                }
                Ok(_) => {}
                Err(_) => sleep(ACCEPT_PAUSE).await,
            },
            ended = calls.join_next(), if !calls.is_empty() => {
                // The node may have come back since.
                if let Some(Ok(CloseReason::NodeDown)) = ended && !is_listening(end.listens) {
                    drop(listener);
                    listener = rebind_when_node_listens(end).await;
                }
            }
        }
    }
}

/// Waits until the node listens, then opens its relay again.
async fn rebind_when_node_listens(end: RelayRoute) -> TcpListener {
    loop {
        if is_listening(end.listens)
            && let Ok(listener) = TcpListener::bind(end.relay).await
        {
            return listener;
        }
        sleep(LOOK_PAUSE).await;
    }
}

/// Why a connection has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CloseReason {
    /// One of the two nodes has closed it, or is cut off.
    Closed,
    /// The receiving node does not run.
    NodeDown,
}

/// A connection from one node to another.
#[derive(Debug)]
struct RelayedConnection {
    end: RelayRoute,
    from: SocketAddr,
    /// The calling node, once it is known. Nodes that this launcher has not started stay unknown.
    caller: Option<u16>,
}

impl RelayedConnection {
    /// Whether one of the two nodes is cut off.
    async fn is_partitioned(&mut self, nodes: &RelayState) -> bool {
        if nodes.cut.is_empty() {
            return false;
        }
        if self.caller.is_none() {
            let (from, to, pids) = (self.from, self.end.relay, nodes.pids.clone());
            self.caller =
                spawn_blocking(move || find_source_node(from, to, &pids)).await.ok().flatten();
        }
        [Some(self.end.node), self.caller].into_iter().flatten().any(|id| nodes.cut.contains(&id))
    }
}

/// Relays data until one side closes the connection, and only while neither node is cut off.
async fn relay_connection(
    mut stream: TcpStream,
    mut call: RelayedConnection,
    mut nodes: watch::Receiver<RelayState>,
) -> CloseReason {
    let now = nodes.borrow_and_update().clone();
    if call.is_partitioned(&now).await {
        return CloseReason::Closed; // The calling node will try again.
    }
    let mut node = match TcpStream::connect(call.end.listens).await {
        Ok(node) => node,
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            return CloseReason::NodeDown;
        }
        Err(_) => return CloseReason::Closed,
    };
    // Without Nagle's algorithm, as between the nodes themselves. A failure here only makes it
    // slower.
    let _ = stream.set_nodelay(true).and_then(|()| node.set_nodelay(true));
    let mut carrying = pin!(copy_bidirectional(&mut stream, &mut node));
    loop {
        let now = nodes.borrow_and_update().clone();
        let is_cut = call.is_partitioned(&now).await;
        tokio::select! {
            _ = &mut carrying, if !is_cut => return CloseReason::Closed,
            changed = nodes.changed() => if changed.is_err() { return CloseReason::Closed },
        }
    }
}

/// Which of these processes has opened the connection from `from` to `to`.
fn find_source_node(from: SocketAddr, to: SocketAddr, pids: &BTreeMap<u16, u32>) -> Option<u16> {
    let (from, to) = (proc_net_address(from)?, proc_net_address(to)?);
    let sockets = std::fs::read_to_string(SOCKETS).ok()?;
    let inode = sockets.lines().find_map(|line| {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let is_it = fields.get(1) == Some(&&*from) && fields.get(2) == Some(&&*to);
        fields.get(9).filter(|_| is_it).copied()
    })?;
    let socket = format!("socket:[{inode}]");
    let has_it = |pid: u32| {
        let files = std::fs::read_dir(format!("/proc/{pid}/fd"));
        files.into_iter().flatten().flatten().any(|file| {
            std::fs::read_link(file.path()).is_ok_and(|link| link.as_os_str() == &*socket)
        })
    };
    pids.iter().find(|(_, pid)| has_it(**pid)).map(|(node, _)| *node)
}

/// Whether any process listens at this address. The kernel lists listening sockets first; reading
/// tens of thousands of others would hold up all relays.
fn is_listening(address: SocketAddr) -> bool {
    let (Some(address), Ok(sockets)) = (proc_net_address(address), std::fs::File::open(SOCKETS))
    else {
        return false;
    };
    let lines = io::BufReader::new(sockets).lines().skip(1).map_while(Result::ok);
    lines
        .take_while(|line| line.split_ascii_whitespace().nth(3) == Some(LISTENS))
        .any(|line| line.split_ascii_whitespace().nth(1) == Some(&*address))
}

/// The address in the format of the kernel's list: the bytes of the IP address as a native number.
fn proc_net_address(address: SocketAddr) -> Option<String> {
    let IpAddr::V4(ip) = address.ip() else { return None };
    Some(format!("{:08X}:{:04X}", u32::from_ne_bytes(ip.octets()), address.port()))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::net::Ipv4Addr;

    use raft_env::net::reserve_port;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::time::timeout;

    use super::*;

    /// Longer than any step of these tests takes.
    const TEST_TIMEOUT: Duration = Duration::from_secs(20);

    /// An echo server as node 1, and a connection to it from this process, which is node 2.
    async fn connect_via_relay() -> (Relays, TcpStream) {
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let node = TcpListener::bind(any).await.unwrap();
        let listens = node.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = node.accept().await {
                tokio::spawn(async move {
                    let (mut read, mut write) = stream.split();
                    tokio::io::copy(&mut read, &mut write).await
                });
            }
        });
        let relay = reserve_port(Ipv4Addr::LOCALHOST).unwrap();
        let relays = Relays::start([RelayRoute { node: 1, relay, listens }]).await.unwrap();
        relays.set_pid(2, std::process::id());
        (relays, TcpStream::connect(relay).await.unwrap())
    }

    async fn echo_succeeds(call: &mut TcpStream) -> bool {
        call.write_all(b"?").await.unwrap();
        timeout(TEST_TIMEOUT, call.read_exact(&mut [0])).await.is_ok_and(|read| read.is_ok())
    }

    #[tokio::test]
    async fn partition_blocks_traffic_until_healed() {
        for cut in [1, 2] {
            let (relays, mut call) = connect_via_relay().await;
            assert!(echo_succeeds(&mut call).await);
            relays.set_partitioned(cut, true);
            assert!(relays.is_partitioned(cut));
            // A new connection ends without an answer, which shows that the cut has taken effect.
            let mut other = TcpStream::connect(call.peer_addr().unwrap()).await.unwrap();
            let ended =
                timeout(TEST_TIMEOUT, other.read(&mut [0])).await.expect("it is hung up on");
            assert!(!ended.is_ok_and(|bytes| bytes > 0));
            call.write_all(b"!").await.unwrap();
            // This takes longer than an echo, as the other connection shows.
            let (_others, mut other) = connect_via_relay().await;
            for _ in 0..10 {
                assert!(echo_succeeds(&mut other).await);
            }
            assert!(call.try_read(&mut [0]).is_err(), "nothing comes back from {cut}");
            relays.set_partitioned(cut, false);
            let mut late = [0];
            timeout(TEST_TIMEOUT, call.read_exact(&mut late)).await.unwrap().unwrap();
            assert_eq!(&late, b"!");
            assert!(echo_succeeds(&mut call).await);
        }
    }

    #[tokio::test]
    async fn relay_listens_only_while_node_listens() {
        let listens = reserve_port(Ipv4Addr::LOCALHOST).unwrap();
        let node = TcpListener::bind(listens).await.unwrap();
        let relay = reserve_port(Ipv4Addr::LOCALHOST).unwrap();
        let _relays = Relays::start([RelayRoute { node: 1, relay, listens }]).await.unwrap();
        drop(node);
        let until = async |listens| {
            while TcpStream::connect(relay).await.is_ok() != listens {
                sleep(LOOK_PAUSE).await;
            }
        };
        timeout(TEST_TIMEOUT, until(false)).await.expect("nobody answers for who is not there");
        let _node = TcpListener::bind(listens).await.unwrap();
        timeout(TEST_TIMEOUT, until(true)).await.expect("the node is back, and can be called");
    }

    #[tokio::test]
    async fn partition_does_not_affect_other_nodes() {
        let (relays, mut call) = connect_via_relay().await;
        relays.set_partitioned(3, true);
        assert!(echo_succeeds(&mut call).await);
    }
}
