//! Nodes are restarted one after the other, as in an upgrade, while scores are added.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;

use futures_util::future::try_join_all;
use leaderboard_app_ledger::Ledger;
use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::Cluster;
use service_tests::polling::TEST_TIMEOUT;
use service_tests::votes::{Outcome, Vote};
use tokio::time::Instant;

use super::chaos::{wait_for_convergence, wait_for_more};

const CLIENTS: usize = 16;
const RESTARTS: usize = 6;

/// Every request is acknowledged, although each node in turn gets SIGTERM, ends with exit code 0
/// and returns. A leader first transfers leadership and answers until the next one leads. The
/// balancer sends requests that a node does not finish to another one.
pub(crate) async fn rolling_restart_fails_no_request(cluster: &mut Cluster) -> Result<()> {
    let (ledger, enough) = (RefCell::new(Ledger::new(CLIENTS)), Cell::new(false));
    let balancer = cluster.balancer_address();
    let clients = try_join_all((0..CLIENTS).map(|_| run_client(balancer, &ledger, &enough)));
    let restarts = async { restart_each(cluster, &ledger).await.map(|()| enough.set(true)) };
    tokio::try_join!(clients, restarts)?;
    wait_for_convergence(cluster, &ledger.into_inner(), &[]).await
}

async fn run_client(
    balancer: SocketAddr,
    ledger: &RefCell<Ledger>,
    enough: &Cell<bool>,
) -> Result<()> {
    let client = Client::new();
    while !enough.get() {
        let write = ledger.borrow_mut().new_write();
        // The vote has no key of its own, because a client that cannot repeat requests needs them
        // to succeed at once.
        let vote = Vote { key: None, ..Vote::of(write) };
        match client.add_score(balancer, &vote).await? {
            Outcome::Acknowledged => ledger.borrow_mut().record(write, Outcome::Acknowledged),
            other => return Err(format!("{other:?} while a node was restarted").into()),
        }
    }
    Ok(())
}

async fn restart_each(cluster: &mut Cluster, ledger: &RefCell<Ledger>) -> Result<()> {
    let ids: Vec<usize> = cluster.ids().collect();
    for id in ids.into_iter().cycle().take(RESTARTS) {
        let code = cluster.stop(id).await?;
        if code != Some(0) {
            return Err(format!("node {id} ended with {code:?}").into());
        }
        // The other nodes continue without it.
        wait_for_more(ledger, 200).await?;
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
