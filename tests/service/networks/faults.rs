//! The faults, and checks that the cluster survives them.

use std::future::Future;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::Cluster;
use service_tests::polling::Polling;
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep};

use super::netns::{Bridge, HERE};
use crate::load::Load;

const NODES: usize = 3;
/// The default of `leaderboard node`.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(300);

/// A cluster in its own networks, with clients.
pub(crate) struct World {
    wires: Bridge,
    cluster: Cluster,
    load: Rc<Load>,
}

/// Lets clients work, causes `trouble`, and checks that the answers to the clients are
/// linearizable. All nodes must reach the same state.
pub(crate) async fn run_under_load(
    keep: &Path,
    trouble: impl AsyncFnOnce(&mut World) -> Result<()>,
) -> Result<()> {
    let wires = Bridge::new(NODES)?;
    let cluster = Cluster::start_in_networks(keep, &wires.networks(), (HERE, 8080).into()).await?;
    let mut endpoints = vec![cluster.balancer_address(); NODES];
    endpoints.extend(cluster.ids().map(|id| cluster.address_of(id)));
    let clients = LocalSet::new();
    let (load, tasks) = Load::start(&clients, endpoints);
    let mut world = World { wires, cluster, load };
    clients
        .run_until(async {
            world.load.wait_for_progress().await?;
            trouble(&mut world).await?;
            world.load.wait_for_progress().await?;
            let operations = world.load.stop_and_check(tasks).await?;
            println!("{operations} operations");
            world.cluster.wait_for_equal_digests(&[1, 2, 3]).await
        })
        .await
}

/// The leader has no connection in either direction, as if its cable were pulled.
pub(crate) async fn isolated_leader_is_replaced(world: &mut World) -> Result<()> {
    for _ in 0..2 {
        let leader = world.leader().await?;
        world.wires.unplug(leader)?;
        world.wait_for_new_leader(leader).await?;
        world.load.wait_for_progress().await?;
        world.wires.plug_in(leader)?;
        world.wait_for_catch_up(leader).await?;
    }
    Ok(())
}

/// Clients reach the leader, and it hears the other nodes, but they do not hear it.
pub(crate) async fn leader_unable_to_send_is_replaced(world: &mut World) -> Result<()> {
    let leader = world.leader().await?;
    for other in other_nodes(leader) {
        world.wires.cut(leader, other)?;
    }
    world.wait_for_new_leader(leader).await?;
    world.load.wait_for_progress().await?;
    for other in other_nodes(leader) {
        world.wires.heal(leader, other)?;
    }
    world.wait_for_catch_up(leader).await
}

/// The other nodes hear the leader, but it does not hear them. It must not lead forever without
/// knowing what is committed.
pub(crate) async fn leader_unable_to_receive_is_replaced(world: &mut World) -> Result<()> {
    let leader = world.leader().await?;
    for other in other_nodes(leader) {
        world.wires.cut(other, leader)?;
    }
    world.wait_for_new_leader(leader).await?;
    world.load.wait_for_progress().await?;
    for other in other_nodes(leader) {
        world.wires.heal(other, leader)?;
    }
    world.wait_for_catch_up(leader).await
}

/// The leader and one follower do not reach each other, but the third node reaches both. One
/// election at most is needed, because either leader has a majority.
pub(crate) async fn one_cut_link_causes_at_most_one_election(world: &mut World) -> Result<()> {
    let leader = world.leader().await?;
    let cut_off = other_nodes(leader)[0];
    let before = world.term().await?;
    world.wires.cut(leader, cut_off)?;
    world.wires.cut(cut_off, leader)?;
    let begin = Instant::now();
    while begin.elapsed() < ELECTION_TIMEOUT * 10 {
        world.load.wait_for_progress().await?;
    }
    let elections = world.term().await?.saturating_sub(before);
    world.wires.heal(leader, cut_off)?;
    world.wires.heal(cut_off, leader)?;
    if elections > 1 {
        return Err(format!("{elections} elections").into());
    }
    world.wait_for_catch_up(cut_off).await
}

/// Nodes are killed and restarted before they can catch up.
pub(crate) async fn rapid_kills_and_restarts_stay_linearizable(world: &mut World) -> Result<()> {
    let mut dice = fastrand::Rng::with_seed(7);
    for _ in 0..12 {
        let id = dice.usize(1..=NODES);
        world.cluster.kill(id).await?;
        sleep(Duration::from_millis(dice.u64(0..400))).await;
        world.cluster.restart(id)?;
        sleep(Duration::from_millis(dice.u64(0..400))).await;
    }
    Ok(())
}

/// The leader is paused for twenty election timeouts and does not notice. It must not answer the
/// requests that wait for it from its old state.
pub(crate) async fn paused_leader_serves_no_stale_reads(world: &mut World) -> Result<()> {
    let leader = world.leader().await?;
    let endpoint = world.cluster.address_of(leader);
    world.cluster.pause(leader)?;
    sleep(ELECTION_TIMEOUT * 20).await;
    world.wait_for_new_leader(leader).await?;
    world.load.wait_for_progress().await?;
    // These requests wait at the leader when it continues.
    let load = Rc::clone(&world.load);
    let waiting = tokio::task::spawn_local(async move {
        let reads = (0..6).map(|player| {
            let load = Rc::clone(&load);
            tokio::task::spawn_local(async move {
                load.read_at(100, &Client::new(), endpoint, player).await
            })
        });
        let mut answered = 0;
        for read in reads.collect::<Vec<_>>() {
            answered += u64::from(read.await.unwrap_or(false));
        }
        answered
    });
    sleep(ELECTION_TIMEOUT / 2).await;
    world.cluster.resume(leader)?;
    let mut answered = 0;
    for player in 0..6 {
        let heard = world.load.read_at(101, &Client::new(), endpoint, player).await;
        answered += u64::from(heard);
    }
    answered += waiting.await?;
    if answered == 0 {
        return Err("no read through the node that stood still was answered".into());
    }
    println!("{answered} of 12 reads through it were answered, ");
    world.wait_for_catch_up(leader).await
}

fn other_nodes(id: usize) -> Vec<usize> {
    (1..=NODES).filter(|&other| other != id).collect()
}

impl World {
    /// The leader that a majority reports.
    async fn leader(&self) -> Result<usize> {
        let find = async || {
            let states = self.fetch_node_states().await;
            let leaders = states.iter().filter_map(|state| state["leader"].as_u64());
            let leaders: Vec<u64> = leaders.collect();
            let by_many = |id: u64| 2 * leaders.iter().filter(|&&it| it == id).count() > NODES;
            let leader = leaders.iter().copied().find(|&id| by_many(id));
            Ok(leader.map(|id| usize::try_from(id).expect("one of three")))
        };
        eventually("nobody leads", find).await
    }

    async fn wait_for_new_leader(&self, than: usize) -> Result<()> {
        let another = async || {
            let states = self.fetch_states_of(&other_nodes(than)).await;
            let leads = |state: &serde_json::Value| state["role"] == "leader";
            Ok(states.iter().any(leads).then_some(()))
        };
        eventually("nobody else comes to lead", another).await
    }

    /// Waits until a node can serve all committed writes again.
    async fn wait_for_catch_up(&self, id: usize) -> Result<()> {
        let (client, address) = (Client::new(), self.cluster.address_of(id));
        let ready = async || Ok(with_short_timeout(client.get(address, "/readyz")).await);
        eventually("a node does not come back", ready).await.map(drop)
    }

    async fn term(&self) -> Result<u64> {
        let terms =
            self.fetch_node_states().await.into_iter().filter_map(|state| state["term"].as_u64());
        Ok(terms.max().ok_or("nobody answers")?)
    }

    async fn fetch_node_states(&self) -> Vec<serde_json::Value> {
        self.fetch_states_of(&self.cluster.ids().collect::<Vec<_>>()).await
    }

    /// The states of the nodes that answer in time.
    async fn fetch_states_of(&self, ids: &[usize]) -> Vec<serde_json::Value> {
        let client = Client::new();
        let mut states = Vec::new();
        for &id in ids {
            states.extend(
                with_short_timeout(client.get(self.cluster.address_of(id), "/v1/cluster")).await,
            );
        }
        states
    }
}

/// The answer, if it comes within half a second.
async fn with_short_timeout<T>(answer: impl Future<Output = Result<T>>) -> Option<T> {
    tokio::time::timeout(Duration::from_millis(500), answer).await.ok()?.ok()
}

async fn eventually<T>(otherwise: &str, done: impl AsyncFn() -> Result<Option<T>>) -> Result<T> {
    let polling = Polling::start();
    loop {
        if let Some(done) = done().await? {
            return Ok(done);
        }
        polling.sleep_or_fail(otherwise).await?;
    }
}
