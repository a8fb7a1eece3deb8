//! Nodes are killed while scores are added.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::Cluster;
use service_tests::polling::Polling;
use service_tests::votes::{Outcome, Vote};
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep};

const CLIENTS: u64 = 32;
/// How many votes all nodes take before each kill, and at the end.
const BETWEEN_KILLS: u64 = 200;
/// How many votes a killed node misses: more than the log keeps, so that it needs a snapshot.
const MISSED: u64 = 400;
const PLAYERS: u64 = 150;

/// The results that the clients know, to compare with the state of the nodes.
#[derive(Default)]
pub(super) struct Ledger {
    acknowledged: Cell<u64>,
    totals: RefCell<BTreeMap<String, i64>>,
    /// Votes without a client's key whose outcome is unknown.
    doubtful: RefCell<BTreeMap<String, Vec<i64>>>,
    unknown: Cell<u64>,
    is_complete: Cell<bool>,
}

impl Ledger {
    /// The number of acknowledged votes.
    pub(super) fn acknowledged(&self) -> u64 {
        self.acknowledged.get()
    }

    pub(super) fn acknowledge(&self, vote: &Vote) {
        self.acknowledged.set(self.acknowledged.get() + 1);
        *self.totals.borrow_mut().entry(vote.player.clone()).or_default() += vote.score;
    }

    async fn wait_for_more(&self, votes: u64) -> Result<()> {
        let goal = self.acknowledged() + votes;
        // The time limit is for a standstill: the rate depends on the machine.
        while self.acknowledged() < goal {
            let before = self.acknowledged();
            wait_until(|| self.acknowledged() > before).await?;
        }
        Ok(())
    }

    /// Checks that the totals contain all acknowledged votes, and each doubtful vote at most once.
    fn check_totals(&self, totals: &BTreeMap<String, i64>) -> Result<()> {
        let doubtful = self.doubtful.borrow();
        for (player, &acknowledged) in self.totals.borrow().iter() {
            let extra = totals.get(player).copied().unwrap_or_default() - acknowledged;
            let scores = doubtful.get(player).map_or(&[][..], Vec::as_slice);
            if !is_subset_sum(scores, extra) {
                let what = if extra < 0 { "lost" } else { "counted twice" };
                return Err(format!("{player}: {extra} of {acknowledged} {what}").into());
            }
        }
        let strangers = totals.keys().find(|player| {
            !self.totals.borrow().contains_key(*player) && !doubtful.contains_key(*player)
        });
        match strangers {
            Some(player) => Err(format!("nobody voted for {player}").into()),
            None => Ok(()),
        }
    }
}

fn is_subset_sum(scores: &[i64], sum: i64) -> bool {
    match scores.split_first() {
        None => sum == 0,
        Some((first, rest)) => is_subset_sum(rest, sum) || is_subset_sum(rest, sum - first),
    }
}

/// 32 clients add scores through the balancer, half of them with their own keys, while nodes
/// are killed and restarted: the third is a follower, and the others lead.
pub(crate) async fn acknowledged_scores_count_once_despite_kills(
    cluster: &mut Cluster,
    kills: u32,
) -> Result<()> {
    let ledger = Rc::new(Ledger::default());
    let clients = LocalSet::new();
    let started = Instant::now();
    let tasks: Vec<_> = (0..CLIENTS)
        .map(|client| {
            clients.spawn_local(run_client(cluster.balancer_address(), client, ledger.clone()))
        })
        .collect();
    clients
        .run_until(async {
            for turn in 1..=kills {
                ledger.wait_for_more(BETWEEN_KILLS).await?;
                let leader = leader_of(cluster).await?;
                let victim = if turn == 3 { leader % 3 + 1 } else { leader };
                cluster.kill(victim).await?;
                // The other nodes continue without the victim before it returns.
                ledger.wait_for_more(MISSED).await?;
                cluster.restart(victim)?;
            }
            ledger.wait_for_more(BETWEEN_KILLS).await?;
            ledger.is_complete.set(true);
            for task in tasks {
                task.await??;
            }
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>(())
        })
        .await?;
    println!(
        "{} scores acknowledged in {:.1} s, {} outcomes unknown at first, {} to the end",
        ledger.acknowledged.get(),
        started.elapsed().as_secs_f64(),
        ledger.unknown.get(),
        ledger.doubtful.borrow().values().map(Vec::len).sum::<usize>(),
    );
    wait_for_convergence(cluster, &ledger).await
}

/// Acknowledged votes are on disk, so killing all three nodes with SIGKILL at once loses nothing.
pub(crate) async fn killing_all_nodes_loses_no_scores(cluster: &mut Cluster) -> Result<()> {
    let (client, ledger) = (Client::new(), Ledger::default());
    for number in 0..200 {
        let key = Some(format!("before-{number}"));
        let vote = Vote { player: format!("player-{}", number % 7), score: 3, key };
        add_until_acknowledged(&client, cluster, &vote, &ledger).await?;
    }
    for id in cluster.ids().collect::<Vec<_>>() {
        cluster.kill(id).await?;
    }
    for id in cluster.ids().collect::<Vec<_>>() {
        cluster.restart(id)?;
    }
    wait_for_convergence(cluster, &ledger).await?;
    // The nodes also remember the keys: a retry from before the crash does not count again.
    let key = Some("before-0".to_owned());
    let again = Vote { player: "player-0".to_owned(), score: 3, key };
    let answered = client.add_score(cluster.balancer_address(), &again).await?;
    if answered != Outcome::Acknowledged {
        return Err(format!("a retry after the restart: {answered:?}").into());
    }
    wait_for_convergence(cluster, &ledger).await
}

async fn add_until_acknowledged(
    client: &Client,
    cluster: &Cluster,
    vote: &Vote,
    ledger: &Ledger,
) -> Result<()> {
    let polling = Polling::start();
    while client.add_score(cluster.balancer_address(), vote).await? != Outcome::Acknowledged {
        polling.sleep_or_fail(format!("never acknowledged: {vote:?}")).await?;
    }
    ledger.acknowledge(vote);
    Ok(())
}

/// A client that votes until the ledger is complete. It repeats each one until it is acknowledged, if that is safe.
async fn run_client(
    balancer: std::net::SocketAddr,
    client_number: u64,
    ledger: Rc<Ledger>,
) -> Result<()> {
    let client = Client::new();
    for number in (0..).take_while(|_| !ledger.is_complete.get()) {
        let mixed = (client_number * 1_000_003 + number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let vote = Vote {
            player: format!("player-{}", (mixed >> 32) % PLAYERS),
            score: 1 + (mixed >> 40) as i64 % 100,
            key: (number % 2 == 0).then(|| format!("client-{client_number}-{number}")),
        };
        loop {
            match client.add_score(balancer, &vote).await? {
                Outcome::Acknowledged => {
                    ledger.acknowledge(&vote);
                    break;
                }
                Outcome::NotApplied => {}
                Outcome::Unknown if vote.key.is_some() => {
                    ledger.unknown.set(ledger.unknown.get() + 1);
                }
                Outcome::Unknown => {
                    ledger.unknown.set(ledger.unknown.get() + 1);
                    let mut doubtful = ledger.doubtful.borrow_mut();
                    doubtful.entry(vote.player.clone()).or_default().push(vote.score);
                    break;
                }
            }
            sleep(Duration::from_millis(20)).await;
        }
    }
    Ok(())
}

pub(super) async fn wait_until(reached: impl Fn() -> bool) -> Result<()> {
    let polling = Polling::start();
    while !reached() {
        polling.sleep_or_fail("the clients make no progress").await?;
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

/// Waits until all nodes have the same index and digest. Their totals must match the ledger.
pub(super) async fn wait_for_convergence(cluster: &Cluster, ledger: &Ledger) -> Result<()> {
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
        let path = "/player_rankings?limit=1000";
        let rankings = client.get(cluster.address_of(id), path).await?;
        let rows = rankings.as_array().ok_or("the rankings are no list")?;
        let total = |row: &serde_json::Value| {
            Some((row["player"].as_str()?.to_owned(), row["score"].as_i64()?))
        };
        let totals: Option<BTreeMap<_, _>> = rows.iter().map(total).collect();
        let totals = totals.ok_or_else(|| format!("odd rankings: {rankings}"))?;
        ledger.check_totals(&totals).map_err(|error| format!("node {id}: {error}"))?;
    }
    Ok(())
}
