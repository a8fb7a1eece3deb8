//! Real nodes of two clusters, with one name and one number, behind one balancer.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leaderboard_app::balancer::{BalancerConfig, NodeAddress};
use leaderboard_app::node::{Node, NodeSettings};
use raft_grpc::{NodeConfig, NodeId};
use serde_json::{Value, json};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::fake::{self, Act, Probes, Seen, own_address, until, within};
use crate::front::{Front, config};

/// A cluster of one node.
struct Lone {
    node: Node,
    _directory: tempfile::TempDir,
}

impl Lone {
    async fn start() -> Self {
        let (id, local) = (NodeId::new(1).unwrap(), own_address());
        let directory = tempfile::tempdir().unwrap();
        let peers = BTreeMap::from([(id, SocketAddr::new(local.ip(), 1).to_string())]);
        let raft = NodeConfig::new("twin", id, directory.path(), local, peers);
        let node = Node::start(NodeSettings::new(raft, local)).await.unwrap();
        until("a leader", || node.raft().leader().is_some()).await;
        until("an id", || node.raft().status().cluster_id.is_some()).await;
        Self { node, _directory: directory }
    }

    fn votes(&self) -> u64 {
        self.node.raft().read_stale().boards().map(|board| board.all_time().changes()).sum()
    }
}

/// An address that leads to a node, or to none. A change breaks its connections.
struct Address(SocketAddr, watch::Sender<Option<SocketAddr>>);

impl Address {
    async fn of(cluster: &Lone) -> Self {
        let listener = TcpListener::bind(own_address()).await.unwrap();
        let (to, mut target) = watch::channel(Some(cluster.node.http_address()));
        let address = Self(listener.local_addr().unwrap(), to);
        tokio::spawn(async move {
            while let Ok((mut from, _)) = listener.accept().await {
                let Some(node) = *target.borrow_and_update() else { continue };
                let mut target = target.clone();
                tokio::spawn(async move {
                    let Ok(mut to) = TcpStream::connect(node).await else { return };
                    tokio::select! {
                        _ = copy_bidirectional(&mut from, &mut to) => {}
                        _ = target.changed() => {}
                    }
                });
            }
        });
        address
    }

    fn give_to(&self, cluster: Option<&Lone>) {
        self.1.send_replace(cluster.map(|cluster| cluster.node.http_address()));
    }
}

/// A balancer without probes, so that only the check of each request protects it.
async fn before(addresses: &[Address]) -> Front {
    let mut config = config(&[]);
    config.nodes = addresses.iter().map(|address| address.0.into()).collect();
    Front::with(BalancerConfig { probe_interval: Duration::from_secs(600), ..config }).await
}

async fn vote(front: &Front) -> u16 {
    front.post("/add_vote?player=a", "").await.status
}

async fn foreign(front: &Front) -> Vec<bool> {
    let status = front.get("/lb/status").await.json();
    status["nodes"].as_array().unwrap().iter().map(|node| node["foreign"] == true).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn node_of_another_cluster_at_the_first_address_gets_nothing_and_is_shown() {
    let (own, other) = (Lone::start().await, Lone::start().await);
    let addresses = [Address::of(&other).await, Address::of(&own).await, Address::of(&own).await];
    let front = before(&addresses).await;
    for _ in 0..9 {
        assert_eq!(vote(&front).await, 200);
        assert_eq!(front.get("/player_rankings?player=a").await.json()["score"], own.votes());
    }
    assert_eq!((own.votes(), other.votes()), (9, 0));
    assert_eq!(foreign(&front).await, [true, false, false]);
    let overview = front.get("/lb/cluster").await.json();
    assert_eq!(overview["nodes"][0]["cluster"], Value::Null);
    assert_eq!(overview["nodes"][1]["cluster"]["cluster_id"], overview["balancer"]["cluster_id"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_cluster_is_served_only_when_it_has_most_addresses() {
    let (own, other) = (Lone::start().await, Lone::start().await);
    let addresses = [Address::of(&own).await, Address::of(&own).await, Address::of(&own).await];
    let front = before(&addresses).await;
    assert_eq!(vote(&front).await, 200);

    addresses[0].give_to(Some(&other));
    addresses[1].give_to(None);
    addresses[2].give_to(None);
    let noticing = async {
        while foreign(&front).await != [true, false, false] {
            front.get("/top_n_scores").await;
        }
    };
    within("the stranger to be noticed", noticing).await;
    assert_eq!((vote(&front).await, other.votes()), (503, 0));
    assert_eq!(front.post("/v1/snapshots", "").await.status, 503);
    assert_eq!(front.get("/v1/boards/default/stream").await.status, 503);

    addresses[1].give_to(Some(&other));
    front.until_healthy(&[true, true, false]).await;
    assert_eq!((vote(&front).await, other.votes()), (200, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn stranger_that_answers_alone_at_the_start_gets_no_writes() {
    let (own, other) = (Lone::start().await, Lone::start().await);
    let addresses = [Address::of(&own).await, Address::of(&other).await, Address::of(&own).await];
    [0, 2].into_iter().for_each(|at| addresses[at].give_to(None));
    let front = before(&addresses).await;
    let refused = front.post("/add_vote?player=a", "").await;
    assert_eq!((refused.status, other.votes()), (503, 0));
    assert!(refused.text().contains("outdated addresses"), "{}", refused.text());
    assert_eq!(front.get("/readyz").await.status, 503);
    assert_eq!(front.get("/top_n_scores").await.status, 503);
    let stale = front.get("/top_n_scores?consistency=stale").await;
    assert_eq!((stale.status, stale.header("raft-cluster")), (200, Some("unconfirmed")));

    [0, 2].into_iter().for_each(|at| addresses[at].give_to(Some(&own)));
    let noticing = async { while foreign(&front).await != [false, true, false] {} };
    within("the own cluster to be noticed", noticing).await;
    assert_eq!((vote(&front).await, own.votes(), other.votes()), (200, 1, 0));
}

#[tokio::test]
async fn cluster_whose_members_are_the_silent_nodes_gets_writes() {
    let silent = [fake::Node::dead().await.address, fake::Node::dead().await.address];
    let members = silent.map(|it| json!({ "id": 2, "http": it.to_string() }));
    let description = json!({ "members": members }).to_string();
    let node = fake::Node::start(move |seen: &Seen| match seen.header("raft-cluster") {
        Some("one" | "one;unconfirmed") => Act::ok(&description).with_header("raft-node", "1"),
        _ => Act::problem(421, "not_applied", "safe").with_header("raft-cluster", "one"),
    })
    .await;
    node.answer_probes(Probes::MemberOf("one"));
    let mut config = config(&[&node]);
    config.nodes.extend(silent.map(NodeAddress::from));
    let front = Front::with(config).await;
    within("a write to count", async { while vote(&front).await != 200 {} }).await;
}

/// The node has lost its disk, and is about to found a second cluster.
#[tokio::test(flavor = "multi_thread")]
async fn empty_node_that_answers_alone_at_the_start_gets_no_writes() {
    let (local, one) = (own_address(), NodeId::new(1).unwrap());
    let directory = tempfile::tempdir().unwrap();
    let peers = [(one, format!("{}:1", local.ip()))].into();
    let mut raft = NodeConfig::new("twin", one, directory.path(), local, peers);
    raft.election_timeout = Duration::from_secs(1);
    let empty = Node::start(NodeSettings::new(raft, local)).await.unwrap();
    let silent = [fake::Node::dead().await, fake::Node::dead().await];
    let mut config = config(&[&silent[0], &silent[1]]);
    config.nodes.push(empty.http_address().into());
    let front = Front::with(config).await;
    assert_ne!(vote(&front).await, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn node_without_an_id_describes_itself_and_serves_no_scores() {
    let (own, local) = (Lone::start().await, own_address());
    let [one, two] = [1, 2].map(|id| NodeId::new(id).unwrap());
    let peers = [one, two].map(|id| (id, format!("{}:{}", local.ip(), id.get()))).into();
    let directory = tempfile::tempdir().unwrap();
    let raft = NodeConfig::new("twin", one, directory.path(), local, peers);
    let waiting = Node::start(NodeSettings::new(raft, local)).await.unwrap();
    let addresses = [Address::of(&own).await];
    let front = before(&addresses).await;
    assert_eq!(vote(&front).await, 200);

    addresses[0].1.send_replace(Some(waiting.http_address()));
    let describing = async {
        while front.get("/v1/cluster").await.json().get("cluster_id") != Some(&Value::Null) {}
    };
    within("the node to describe itself", describing).await;
    let soon = [("request-timeout", "2s")];
    let read = front.request("GET", "/top_n_scores?consistency=stale", &soon, "").await;
    assert_eq!(read.json()["code"], "no_leader");
}

#[tokio::test]
async fn other_server_at_the_address_of_a_node_acknowledges_no_write() {
    let node = fake::Node::start(|_: &Seen| Act::ok("counted").with_header("raft-node", "1")).await;
    let front = Front::before(&[&node]).await;
    assert_eq!(vote(&front).await, 200);
    node.behave(|_: &Seen| Act::ok("welcome to a web server"));
    assert_eq!(front.post("/add_vote", "{}").await.json()["outcome"], "unknown");
}

#[tokio::test]
async fn write_with_unknown_outcome_is_not_retried_in_the_next_cluster() {
    let cluster = Arc::new(Mutex::new("first"));
    let node = fake::Node::start(move |seen: &Seen| {
        let mut cluster = cluster.lock().unwrap();
        if seen.header("raft-cluster") != Some(*cluster) {
            return Act::problem(421, "not_applied", "safe").with_header("raft-cluster", *cluster);
        }
        match std::mem::replace(&mut *cluster, "second") {
            "first" => Act::problem(503, "unknown", "same_key_only"),
            _ => Act::ok("counted by the second"),
        }
    })
    .await;
    let front = Front::before(&[&node]).await;
    assert_eq!(front.post("/add_vote", "{}").await.json()["outcome"], "unknown");
    assert_eq!(front.post("/add_vote", "{}").await.text(), "counted by the second");
}

/// A shorter list would let a stranger be half of it.
#[tokio::test]
async fn members_that_nodes_without_an_id_name_do_not_shorten_the_list() {
    let description = json!({ "cluster_id": null, "members": [{ "id": 3 }] }).to_string();
    let describe = move |_: &Seen| Act::ok(&description);
    let nodes = [fake::Node::start(describe.clone()).await, fake::Node::start(describe).await];
    nodes[0].answer_probes(Probes::Names(1, 0));
    nodes[1].answer_probes(Probes::Names(3, 0));
    let mut config = config(&[&nodes[0], &nodes[1]]);
    config.probe_interval = Duration::from_millis(20);
    let front = Front::with(config).await;
    fake::until("several rounds", || nodes[1].seen().len() >= 4).await;
    assert_eq!(foreign(&front).await.len(), 2);
}

/// Strangers that have taken the places of members could be most of the list later.
#[tokio::test]
async fn node_without_a_cluster_id_does_not_evict_the_member_with_its_number() {
    let description = json!({ "cluster_id": "own", "members": [{ "id": 1 }] }).to_string();
    let stranger = fake::Node::start(|_: &Seen| Act::ok(r#"{"cluster_id":null}"#)).await;
    let member = fake::Node::start(move |_: &Seen| Act::ok(&description)).await;
    stranger.answer_probes(Probes::Names(1, 0));
    member.answer_probes(Probes::MemberOf("own"));
    let mut config = config(&[&stranger, &member]);
    config.probe_interval = Duration::from_millis(20);
    let front = Front::with(config).await;
    fake::until("several rounds", || stranger.seen().len() >= 4).await;
    assert_eq!(foreign(&front).await.len(), 2);
}

/// Its name may lead back to the member, which an open connection would never notice.
#[tokio::test(flavor = "multi_thread")]
async fn stranger_is_probed_on_new_connections() {
    let (own, other) = (Lone::start().await, Lone::start().await);
    let addresses = [Address::of(&other).await, Address::of(&own).await, Address::of(&own).await];
    let nodes = addresses.iter().map(|address| address.0.into()).collect();
    let probe_interval = Duration::from_millis(20);
    let front = Front::with(BalancerConfig { nodes, probe_interval, ..config(&[]) }).await;
    let noticing = async { while !foreign(&front).await[0] {} };
    within("the stranger to be noticed", noticing).await;
    addresses[0].1.send_if_modified(|target| {
        *target = Some(own.node.http_address());
        false // Open connections stay.
    });
    let noticing = async { while foreign(&front).await[0] {} };
    within("the member to be found", noticing).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn balancer_of_another_cluster_at_the_address_of_a_node_applies_no_write() {
    let (own, other) = (Lone::start().await, Lone::start().await);
    let addresses = [Address::of(&own).await, Address::of(&own).await, Address::of(&own).await];
    let others = [Address::of(&other).await];
    let (front, stranger) = (before(&addresses).await, before(&others).await);
    assert_eq!((vote(&front).await, vote(&stranger).await), (200, 200));

    addresses[0].1.send_replace(Some(stranger.address));
    for _ in 0..9 {
        assert_eq!(vote(&front).await, 200);
    }
    assert_eq!((own.votes(), other.votes()), (10, 1));
}
