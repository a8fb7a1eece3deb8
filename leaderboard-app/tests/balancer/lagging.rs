//! A browser and a cluster of real nodes, of which one is cut off from the others.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use leaderboard_app::balancer::BalancerConfig;
use leaderboard_app::node::{Node, NodeSettings};
use raft_grpc::{NodeConfig, NodeId};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::fake::{own_address, until, within};
use crate::front::{Front, Reply};

/// The network path to a node's Raft port. While it is closed, nothing passes, but the connections
/// stay open.
pub(crate) struct Way {
    pub(crate) address: SocketAddr,
    pub(crate) to: watch::Sender<Option<SocketAddr>>,
    is_open: watch::Sender<bool>,
}

impl Way {
    pub(crate) async fn new() -> Self {
        let listener = TcpListener::bind(own_address()).await.unwrap();
        let address = listener.local_addr().unwrap();
        let way = Self { address, to: watch::Sender::new(None), is_open: watch::Sender::new(true) };
        let (mut to, is_open) = (way.to.subscribe(), way.is_open.subscribe());
        tokio::spawn(async move {
            while let Ok((from, _)) = listener.accept().await {
                let Ok(Some(to)) = to.wait_for(Option::is_some).await.map(|to| *to) else { return };
                let Ok(to) = TcpStream::connect(to).await else { continue };
                let ((from_read, from_write), (to_read, to_write)) =
                    (from.into_split(), to.into_split());
                tokio::spawn(pass(from_read, to_write, is_open.clone()));
                tokio::spawn(pass(to_read, from_write, is_open.clone()));
            }
        });
        way
    }

    /// Any port of this way's host, for the node: it publishes its HTTP port with that host.
    pub(crate) fn beside(&self) -> SocketAddr {
        (self.address.ip(), 0).into()
    }
}

async fn pass(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut is_open: watch::Receiver<bool>,
) {
    let mut buffer = vec![0; 64 << 10];
    while let Ok(length @ 1..) = from.read(&mut buffer).await {
        if is_open.wait_for(|open| *open).await.is_err()
            || to.write_all(&buffer[..length]).await.is_err()
        {
            return;
        }
    }
}

pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    ways: Vec<Way>,
    _directories: Vec<tempfile::TempDir>,
}

impl Cluster {
    pub(crate) async fn start() -> Self {
        let ids = [1, 2, 3].map(|id| NodeId::new(id).unwrap());
        let ways = vec![Way::new().await, Way::new().await, Way::new().await];
        let addresses = ways.iter().map(|way| way.address.to_string());
        let peers: BTreeMap<_, _> = ids.into_iter().zip(addresses).collect();
        let (mut nodes, mut directories) = (Vec::new(), Vec::new());
        for (id, way) in ids.into_iter().zip(&ways) {
            let (local, directory) = (way.beside(), tempfile::tempdir().unwrap());
            let raft = NodeConfig::new("lagging", id, directory.path(), local, peers.clone());
            let node = Node::start(NodeSettings::new(raft, local)).await.unwrap();
            way.to.send_replace(Some(node.raft().local_addr()));
            nodes.push(node);
            directories.push(directory);
        }
        until("a leader", || nodes.iter().all(|node| node.raft().leader().is_some())).await;
        until("an id", || nodes.iter().all(|node| node.raft().status().cluster_id.is_some())).await;
        Self { nodes, ways, _directories: directories }
    }

    /// A node that is not the leader.
    fn follower(&self) -> usize {
        let leader = self.nodes[0].raft().leader().unwrap();
        usize::from(leader.get() == 1)
    }
}

/// Keeps cookies as a browser does.
#[derive(Default)]
struct Browser(BTreeMap<String, String>);

impl Browser {
    async fn request(&mut self, front: &Front, method: &str, target: &str) -> Reply {
        let jar: Vec<_> = self.0.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let jar = jar.join("; ");
        let headers = [("sec-fetch-site", "same-origin"), ("cookie", jar.as_str())];
        let reply = front.request(method, target, &headers, "").await;
        for cookie in reply.headers.get_all("set-cookie") {
            let pair = cookie.to_str().unwrap().split(';').next().unwrap();
            let (name, value) = pair.split_once('=').unwrap();
            self.0.insert(name.to_owned(), value.to_owned());
        }
        reply
    }
}

const VOTE: &str = "/add_vote?player=a";

/// The score in a reply, or 0 if the node does not know the player yet.
fn score(reply: &Reply) -> i64 {
    assert!(matches!(reply.status, 200 | 404), "{reply:?}");
    reply.json()["score"].as_i64().unwrap_or(0)
}

/// The number of requests that the balancer has sent to a node.
async fn tries(front: &Front, node: usize) -> u64 {
    front.get("/lb/status").await.json()["nodes"][node]["tries"].as_u64().unwrap()
}

/// Otherwise every third read would wait at that node for a leader that it cannot reach.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_leader_is_asked_last() {
    let cluster = Cluster::start().await;
    let nodes = cluster.nodes.iter().map(|node| node.http_address().into()).collect();
    let front = Front::with(BalancerConfig {
        probe_interval: Duration::from_millis(50),
        try_timeout: Duration::from_millis(400),
        ..BalancerConfig::new("127.0.0.1:0".parse().unwrap(), nodes)
    })
    .await;
    let lagging = cluster.follower();
    let reads_reach_it = async |wanted: bool| {
        loop {
            let before = tries(&front, lagging).await;
            for _ in 0..6 {
                assert_eq!(front.get("/top_n_scores").await.status, 200);
            }
            if (tries(&front, lagging).await > before) == wanted {
                return;
            }
        }
    };
    for is_open in [true, false, true] {
        cluster.ways[lagging].is_open.send_replace(is_open);
        within("the balancer to notice", reads_reach_it(is_open)).await;
    }
    for node in cluster.nodes {
        within("a node to stop", node.stop()).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_browser_sees_no_score_fall_while_a_node_lags() {
    let cluster = Cluster::start().await;
    let nodes = cluster.nodes.iter().map(|node| node.http_address().into()).collect();
    let front = Front::with(BalancerConfig {
        // Without probes the balancer does not notice which node lags.
        probe_interval: Duration::from_secs(3600),
        try_timeout: Duration::from_millis(400),
        ..BalancerConfig::new("127.0.0.1:0".parse().unwrap(), nodes)
    })
    .await;
    let mut browser = Browser::default();
    let mut voted = score(&browser.request(&front, "POST", VOTE).await);
    let lagging = cluster.follower();
    cluster.ways[lagging].is_open.send_replace(false);

    let (mut last, mut falls, mut last_without) = (0, 0, 0);
    for round in 0..90 {
        // On a busy machine nine rounds may show no fall without a cookie.
        if round >= 9 && falls > 0 {
            break;
        }
        // The browser votes in every third round, another client in the others.
        let reply = match round % 3 {
            0 => browser.request(&front, "POST", VOTE).await,
            _ => front.post(VOTE, "").await,
        };
        assert_eq!(score(&reply), voted + 1);
        voted += 1;
        last = if round % 3 == 0 { voted } else { last };
        for level in ["stale", "session"] {
            let target = format!("/player_rankings?player=a&consistency={level}");
            let seen = score(&browser.request(&front, "GET", &target).await);
            assert!(seen >= last, "round {round}: {seen} after {last}");
            last = seen;
            let without = score(&front.get(&target).await);
            falls += usize::from(without < last_without);
            last_without = without;
        }
    }
    assert!(falls > 0, "no node lagged, so this has shown nothing");
    cluster.ways[lagging].is_open.send_replace(true);
    for node in cluster.nodes {
        within("a node to stop", node.stop()).await.unwrap();
    }
}
