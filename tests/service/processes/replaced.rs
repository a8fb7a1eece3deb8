//! Members are replaced while scores are added.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use tokio::task::LocalSet;
use tokio::time::{Instant, sleep};

use crate::networks::load::Load;
use crate::real::Result;
use crate::real::client::Client;
use crate::real::cluster::Cluster;
use crate::real::polling::POLL_TIMEOUT;

/// New nodes replace all members one after the other, including the leader. The clients' history
/// must be linearizable, and the new members must reach the same state.
pub(crate) async fn replacing_all_members_stays_linearizable(
    cluster: &mut Cluster,
    keep: &Path,
) -> Result<()> {
    let mut members: Vec<usize> = cluster.ids().collect();
    let clients = LocalSet::new();
    let (load, tasks) = Load::start(&clients, http_addresses(cluster, &members));
    clients
        .run_until(async {
            for _ in 0..members.len() {
                wait_for_progress(&load).await?;
                let new = cluster.start_joining_node(&members, keep).await?;
                let (id, raft) = (new.to_string(), cluster.raft_address_of(new).to_string());
                let http = cluster.address_of(new).to_string();
                cluster.run_command(&["members", "add", &id, &raft, &http], &members).await?;
                let old = members.remove(0);
                members.push(new);
                load.set_endpoints(http_addresses(cluster, &members));
                cluster.run_command(&["members", "remove", &old.to_string()], &members).await?;
                let code = cluster.stop(old).await?;
                if code != Some(0) {
                    return Err(format!("node {old} ended with {code:?}").into());
                }
            }
            wait_for_progress(&load).await?;
            println!("{} operations", load.stop_and_check(tasks).await?);
            wait_for_equal_digests(cluster, &members).await
        })
        .await
}

/// The HTTP addresses of these nodes.
pub(super) fn http_addresses(cluster: &Cluster, members: &[usize]) -> Vec<SocketAddr> {
    members.iter().map(|&id| cluster.address_of(id)).collect()
}

pub(super) async fn wait_for_progress(load: &Load) -> Result<()> {
    let (before, deadline) = (load.completed_counts(), Instant::now() + POLL_TIMEOUT);
    while load.completed_counts().0 < before.0 + 200 || load.completed_counts().1 < before.1 + 50 {
        if Instant::now() > deadline {
            return Err("the clients make no progress".into());
        }
        sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

/// Waits until these nodes have the same state.
pub(super) async fn wait_for_equal_digests(cluster: &Cluster, members: &[usize]) -> Result<()> {
    let (client, deadline) = (Client::new(), Instant::now() + POLL_TIMEOUT);
    loop {
        let mut states = Vec::new();
        for &id in members {
            let state = client.get(cluster.address_of(id), "/v1/cluster").await?;
            states.push([state["applied_index"].clone(), state["digest"].clone()]);
        }
        if states.iter().all(|state| *state == states[0]) {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(format!("the nodes do not come to the same state: {states:?}").into());
        }
        sleep(Duration::from_millis(50)).await;
    }
}
