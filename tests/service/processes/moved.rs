//! Operators replace nodes under their own numbers, move all nodes, and upgrade them, while scores
//! are added.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tokio::task::LocalSet;

use super::chaos::{Ledger, wait_for_convergence};
use super::replaced::{http_addresses, wait_for_equal_digests, wait_for_progress};
use crate::networks::load::Load;
use crate::real::Result;
use crate::real::client::{Client, Outcome, Vote};
use crate::real::cluster::Cluster;
use crate::real::polling::Polling;

/// Longer than a new node waits for a leader.
const STANDSTILL: Duration = Duration::from_secs(1);

/// Three of five nodes lose their disks, one after the other, and are replaced under their own
/// numbers. Each time another node is down, and the others are paused as soon as the new node has
/// begun to fetch the log. The clients' history must be linearizable.
pub(crate) async fn members_are_replaced_under_same_ids(cluster: &mut Cluster) -> Result<()> {
    let members: Vec<usize> = cluster.ids().collect();
    let clients = LocalSet::new();
    let (load, tasks) = Load::start(&clients, http_addresses(cluster, &members));
    clients
        .run_until(async {
            for id in 1..=3 {
                wait_for_progress(&load).await?;
                let away = id + 1;
                let others: Vec<usize> =
                    members.iter().copied().filter(|&it| it != id && it != away).collect();
                load.set_endpoints(http_addresses(cluster, &others));
                cluster.kill(away).await?;
                cluster.kill(id).await?;
                cluster.run_command(&["members", "remove", &id.to_string()], &others).await?;
                cluster.replace(id).await?;
                let (raft, http) = (cluster.raft_address_of(id), cluster.address_of(id));
                let [number, raft, http] = [id.to_string(), raft.to_string(), http.to_string()];
                let words = ["members", "add", &number, &raft, &http];
                let stand_still = async {
                    cluster.wait_for_log(id, "the members are").await?;
                    others.iter().try_for_each(|&it| cluster.pause(it))?;
                    tokio::time::sleep(STANDSTILL).await;
                    others.iter().try_for_each(|&it| cluster.resume(it))
                };
                let (added, stood_still) =
                    tokio::join!(cluster.run_command(&words, &others), stand_still);
                stood_still?;
                added?;
                cluster.restart(away)?;
                load.set_endpoints(http_addresses(cluster, &members));
            }
            wait_for_progress(&load).await?;
            println!("{} operations", load.stop_and_check(tasks).await?);
            wait_for_equal_digests(cluster, &members).await
        })
        .await
}

/// All nodes stop and return at other addresses, which only their command lines contain.
pub(crate) async fn cluster_restarts_at_new_addresses(cluster: &mut Cluster) -> Result<()> {
    let ledger = Ledger::default();
    for _ in 0..2 {
        add_scores(cluster, &ledger, 20).await?;
        cluster.restart_at_new_addresses().await?;
    }
    add_scores(cluster, &ledger, 20).await?;
    wait_for_convergence(cluster, &ledger).await
}

/// Directories of a release are upgraded node by node while scores are added. Each archive has those
/// of three nodes that were killed: format 2 as commit 381b53b wrote it, format 3 as 706cc769 did.
pub(crate) async fn check_upgrade_from(cluster: &mut Cluster, format: u32) -> Result<()> {
    let ledger = Ledger::default();
    for (player, score) in [("old-0", 18), ("old-1", 12), ("old-2", 15)] {
        ledger.acknowledge(&Vote { player: player.to_owned(), score, key: None });
    }
    let old =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("processes/format-{format}.tar.gz"));
    for id in 1..=3 {
        cluster.kill(id).await?;
        std::fs::remove_dir_all(cluster.directory_of(id))?;
    }
    let parent = cluster.directory_of(1);
    let parent = parent.parent().ok_or("a directory for all")?;
    let unpacked = Command::new("tar").arg("-xzf").arg(old).arg("-C").arg(parent).status()?;
    if !unpacked.success() {
        return Err("tar cannot unpack the old directories".into());
    }
    cluster.restart(1)?;
    cluster.restart(2)?;
    add_scores(cluster, &ledger, 50).await?;
    // Format 2 has no cluster id, and gets one although node 3 is away.
    let polling = Polling::start();
    let view = async || Client::new().get(cluster.address_of(1), "/v1/cluster").await;
    while !view().await?["cluster_id"].is_string() {
        polling.sleep_or_fail("the cluster has no id").await?;
    }
    cluster.restart(3)?;
    add_scores(cluster, &ledger, 50).await?;
    // Votes from before the upgrade do not count again.
    let again = Vote { player: "old-1".to_owned(), score: 1, key: Some("key-1".to_owned()) };
    let outcome = Client::new().add_score(cluster.address_of(2), &again).await?;
    if outcome != Outcome::Acknowledged {
        return Err(format!("a repeated vote: {outcome:?}").into());
    }
    for id in 1..=3 {
        cluster.stop(id).await?;
        cluster.restart(id)?;
        add_scores(cluster, &ledger, 50).await?;
    }
    wait_for_convergence(cluster, &ledger).await
}

/// Adds this many votes, each at the next node that runs.
async fn add_scores(cluster: &Cluster, ledger: &Ledger, votes: u64) -> Result<()> {
    let client = Client::new();
    let mut doors = http_addresses(cluster, &cluster.ids().collect::<Vec<_>>()).into_iter().cycle();
    for number in ledger.acknowledged()..ledger.acknowledged() + votes {
        let (player, key) = (format!("player-{}", number % 7), Some(format!("vote-{number}")));
        let vote = Vote { player, score: 1, key };
        // If a node does not run or knows no leader yet, try the next one.
        while client.add_score(doors.next().ok_or("no node")?, &vote).await?
            != Outcome::Acknowledged
        {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        ledger.acknowledge(&vote);
    }
    Ok(())
}
