//! Nodes are restarted one after the other, as in an upgrade, while scores are added.

use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;

use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::Cluster;
use service_tests::polling::TEST_TIMEOUT;
use service_tests::votes::{Outcome, Vote};
use tokio::task::{JoinHandle, LocalSet};
use tokio::time::Instant;

use super::chaos::{Ledger, wait_for_convergence, wait_until};

const CLIENTS: u64 = 16;
const RESTARTS: usize = 6;

/// Every request is acknowledged, although each node in turn gets SIGTERM, ends with exit code 0
/// and returns. A leader first transfers leadership and answers until the next one leads. The
/// balancer sends requests that a node does not finish to another one.
pub(crate) async fn rolling_restart_fails_no_request(cluster: &mut Cluster) -> Result<()> {
    let ledger = Rc::new(Ledger::default());
    let enough = Rc::new(Cell::new(false));
    let balancer = cluster.balancer_address();
    let clients = LocalSet::new();
    let tasks: Vec<_> = (0..CLIENTS)
        .map(|number| {
            let (ledger, enough) = (Rc::clone(&ledger), Rc::clone(&enough));
            clients.spawn_local(async move { run_client(balancer, number, &ledger, &enough).await })
        })
        .collect();
    clients.run_until(restart_each(cluster, &ledger)).await?;
    enough.set(true);
    clients.run_until(join_all(tasks)).await?;
    wait_for_convergence(cluster, &ledger).await
}

async fn join_all(tasks: Vec<JoinHandle<Result<()>>>) -> Result<()> {
    for task in tasks {
        task.await??;
    }
    Ok(())
}

async fn run_client(
    balancer: SocketAddr,
    number: u64,
    ledger: &Ledger,
    enough: &Cell<bool>,
) -> Result<()> {
    let client = Client::new();
    while !enough.get() {
        // The vote has no key of its own, because a client that cannot repeat requests needs them
        // to succeed at once.
        let vote = Vote { player: format!("player-{number}"), score: 1, key: None };
        match client.add_score(balancer, &vote).await? {
            Outcome::Acknowledged => ledger.acknowledge(&vote),
            other => return Err(format!("{other:?} while a node was restarted").into()),
        }
    }
    Ok(())
}

async fn restart_each(cluster: &mut Cluster, ledger: &Ledger) -> Result<()> {
    let ids: Vec<usize> = cluster.ids().collect();
    for id in ids.into_iter().cycle().take(RESTARTS) {
        let code = cluster.stop(id).await?;
        if code != Some(0) {
            return Err(format!("node {id} ended with {code:?}").into());
        }
        let done = ledger.acknowledged();
        // The other nodes continue without it.
        wait_until(|| ledger.acknowledged() >= done + 200).await?;
        cluster.restart(id)?;
        wait_for_rejoin(cluster, id).await?;
    }
    Ok(())
}

/// Waits until a node knows the leader, so that the next one may stop.
async fn wait_for_rejoin(cluster: &Cluster, id: usize) -> Result<()> {
    let (client, deadline) = (Client::new(), Instant::now() + TEST_TIMEOUT);
    while client.get(cluster.address_of(id), "/readyz").await.is_err() {
        if Instant::now() > deadline {
            return Err(format!("node {id} does not come back").into());
        }
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    Ok(())
}
