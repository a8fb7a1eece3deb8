//! Nodes are killed while scores are added.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::try_join_all;
use leaderboard_app_ledger::Ledger;
use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::Cluster;
use service_tests::polling::Polling;
use service_tests::votes::{Outcome, Vote};
use tokio::time::sleep;

const CLIENTS: usize = 32;
/// How many votes all nodes take before each kill, and at the end.
const BETWEEN_KILLS: usize = 200;
/// How many votes a killed node misses: more than the log keeps, so that it needs a snapshot.
const MISSED: usize = 400;
const PLAYERS: usize = 150;

/// 32 clients add scores through the balancer, half of them with their own keys, while nodes
/// are killed and restarted: the third is a follower, and the others lead.
pub(crate) async fn acknowledged_scores_count_once_despite_kills(
    cluster: &mut Cluster,
    kills: u32,
) -> Result<()> {
    let (ledger, enough) = (RefCell::new(Ledger::new(PLAYERS)), Cell::new(false));
    let balancer = cluster.balancer_address();
    let clients = try_join_all((0..CLIENTS).map(|_| run_client(balancer, &ledger, &enough)));
    let killer = async {
        for round in 1..=kills {
            wait_for_more(&ledger, BETWEEN_KILLS).await?;
            let leader = leader_of(cluster).await?;
            let victim = if round == 3 { leader % 3 + 1 } else { leader };
            cluster.kill(victim).await?;
            // The other nodes continue without the victim before it returns.
            wait_for_more(&ledger, MISSED).await?;
            cluster.restart(victim)?;
        }
        wait_for_more(&ledger, BETWEEN_KILLS).await.map(|()| enough.set(true))
    };
    tokio::try_join!(clients, killer)?;
    let ledger = ledger.into_inner();
    println!("{ledger}");
    wait_for_convergence(cluster, &ledger, &[]).await
}

/// Acknowledged votes are on disk, so killing all three nodes with SIGKILL at once loses nothing.
pub(crate) async fn killing_all_nodes_loses_no_scores(cluster: &mut Cluster) -> Result<()> {
    let (client, mut ledger) = (Client::new(), Ledger::new(7));
    let writes = Vec::from_iter((0..200).map(|_| ledger.new_write()));
    for &write in &writes {
        client.add_until_acknowledged(&[cluster.balancer_address()], &Vote::of(write)).await?;
        ledger.record(write, Outcome::Acknowledged);
    }
    for id in cluster.ids().collect::<Vec<_>>() {
        cluster.kill(id).await?;
    }
    for id in cluster.ids().collect::<Vec<_>>() {
        cluster.restart(id)?;
    }
    wait_for_convergence(cluster, &ledger, &[]).await?;
    // The nodes also remember the keys: a retry from before the crash does not count again.
    let answered = client.add_score(cluster.balancer_address(), &Vote::of(writes[0])).await?;
    if answered != Outcome::Acknowledged {
        return Err(format!("a retry after the restart: {answered:?}").into());
    }
    wait_for_convergence(cluster, &ledger, &[]).await
}

/// Votes until it is enough. It repeats each vote until it is acknowledged, if that is safe.
async fn run_client(
    balancer: SocketAddr,
    ledger: &RefCell<Ledger>,
    enough: &Cell<bool>,
) -> Result<()> {
    let client = Client::new();
    for has_key in [true, false].into_iter().cycle().take_while(|_| !enough.get()) {
        let write = ledger.borrow_mut().new_write();
        let mut vote = Vote::of(write);
        vote.key = vote.key.filter(|_| has_key);
        let outcome = loop {
            match client.add_score(balancer, &vote).await? {
                Outcome::Acknowledged => break Outcome::Acknowledged,
                Outcome::Unknown if !has_key => break Outcome::Unknown,
                Outcome::NotApplied | Outcome::Unknown => sleep(Duration::from_millis(20)).await,
            }
        };
        ledger.borrow_mut().record(write, outcome);
    }
    Ok(())
}

/// Waits until this many more votes are acknowledged.
pub(super) async fn wait_for_more(ledger: &RefCell<Ledger>, votes: usize) -> Result<()> {
    let acknowledged = || ledger.borrow().count(Outcome::Acknowledged);
    let goal = acknowledged() + votes;
    // The time limit is for a standstill: the rate depends on the machine.
    while acknowledged() < goal {
        let (before, polling) = (acknowledged(), Polling::start());
        while acknowledged() == before {
            polling.sleep_or_fail("the clients make no progress").await?;
        }
    }
    Ok(())
}

/// The node that reports itself as the leader, of several the one with the latest term.
pub(crate) async fn leader_of(cluster: &Cluster) -> Result<usize> {
    let client = Client::new();
    let polling = Polling::start();
    loop {
        let mut leaders = Vec::new();
        for id in cluster.ids() {
            let Ok(seen) = client.get(cluster.address_of(id), "/v1/cluster").await else {
                continue;
            };
            if seen["role"] == "leader" {
                leaders.push((seen["term"].as_u64(), id));
            }
        }
        if let Some((_, id)) = leaders.into_iter().max() {
            return Ok(id);
        }
        polling.sleep_or_fail("no node leads").await?;
    }
}

/// Waits until all nodes have the same index and digest. Their scores must match the ledger.
/// `others` are the players that it does not know, in the order of their names.
pub(super) async fn wait_for_convergence(
    cluster: &Cluster,
    ledger: &Ledger,
    others: &[(&str, i64)],
) -> Result<()> {
    let client = Client::new();
    let (polling, ids): (_, Vec<usize>) = (Polling::start(), cluster.ids().collect());
    for &id in &ids {
        // A read makes the node catch up with all acknowledged writes.
        while let Err(error) = client.get(cluster.address_of(id), "/top_n_scores?n=1").await {
            polling.sleep_or_fail(error).await?;
        }
    }
    cluster.wait_for_equal_digests(&ids).await?;
    for id in ids {
        let export = client.get_text(cluster.address_of(id), "/v1/boards/default/export").await?;
        let (mut scores, mut found) = (BTreeMap::new(), Vec::new());
        for row in export.strip_prefix("player,score\n").ok_or(export.as_str())?.lines() {
            let (player, score) = row.split_once(',').ok_or(row)?;
            let score: i64 = score.parse()?;
            match player.strip_prefix("player-") {
                Some(number) => {
                    assert_eq!(scores.insert(number.parse::<usize>()?, score), None, "{row}");
                }
                None => found.push((player, score)),
            }
        }
        found.sort_unstable();
        assert_eq!(found, others, "node {id}");
        ledger.check(&scores).map_err(|error| format!("node {id}: {error}"))?;
    }
    Ok(())
}
