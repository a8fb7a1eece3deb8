//! Nodes start on the directories of earlier releases, while scores are added.

use std::path::Path;
use std::process::Command;

use leaderboard_app_ledger::Ledger;
use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::Cluster;
use service_tests::votes::{Outcome, Vote};

use super::chaos::wait_for_convergence;
use super::released::keep_stored_announcements;

/// Directories of a release are upgraded node by node while scores are added. Each archive has those
/// of three nodes that were killed: format 2 as commit 381b53b wrote it, format 3 as 706cc769 did.
pub(crate) async fn check_upgrade_from(cluster: &mut Cluster, format: u32) -> Result<()> {
    let mut ledger = Ledger::new(7);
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
    keep_stored_announcements(cluster)?;
    cluster.restart(1)?;
    cluster.restart(2)?;
    add_scores(cluster, &mut ledger, 20).await?;
    // Format 2 has no cluster id, and gets one although node 3 is away.
    cluster.wait_for_view(1, "id of the cluster", |it| it["cluster_id"].is_string()).await?;
    cluster
        .wait_for_view(1, "newest version of commands", |it| {
            it["command_version"] == it["command_version_max"]
        })
        .await?;
    cluster.restart(3)?;
    add_scores(cluster, &mut ledger, 20).await?;
    // Votes from before the upgrade do not count again.
    let again = Vote { player: "old-1".to_owned(), score: 1, key: Some("key-1".to_owned()) };
    let outcome = Client::new().add_score(cluster.address_of(2), &again).await?;
    if outcome != Outcome::Acknowledged {
        return Err(format!("a repeated vote: {outcome:?}").into());
    }
    for id in 1..=3 {
        cluster.stop(id).await?;
        cluster.restart(id)?;
        add_scores(cluster, &mut ledger, 20).await?;
    }
    wait_for_convergence(cluster, &ledger, &[("old-0", 18), ("old-1", 12), ("old-2", 15)]).await
}

/// Adds this many votes, each at the next node that runs.
async fn add_scores(cluster: &Cluster, ledger: &mut Ledger, votes: u64) -> Result<()> {
    let client = Client::new();
    let mut nodes = [1, 2, 3].map(|id| cluster.address_of(id));
    for _ in 0..votes {
        let write = ledger.new_write();
        client.add_until_acknowledged(&nodes, &Vote::of(write)).await?;
        ledger.record(write, Outcome::Acknowledged);
        nodes.rotate_left(1);
    }
    Ok(())
}
