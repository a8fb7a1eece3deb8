//! Data directories are deleted under running nodes.

use std::fs::{self, File};
use std::io::BufReader;
use std::path::Path;

use leaderboard_app_state::backup::BackupHead;
use leaderboard_app_state::snapshot;
use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::{Cluster, run_command};
use service_tests::polling::Polling;
use service_tests::votes::{Outcome, Vote};

/// Node 1 loses its directory first, so it lacks later scores. The command finds them, even if it is
/// told only of that node.
pub(crate) async fn backup_after_deleting_all_directories_is_complete(
    cluster: &mut Cluster,
    keep: &Path,
) -> Result<()> {
    let client = Client::new();
    // Only a log that names the voters' directories gives a backup without a warning.
    for id in 1..=3 {
        let (polling, address) = (Polling::start(), cluster.address_of(id));
        while !client.get_text(address, "/v1/cluster").await?.contains(r#""bootstrapping":false"#) {
            polling.sleep_or_fail("the log names no directories").await?;
        }
    }
    let vote =
        |player: &str| Vote { player: player.to_owned(), score: 1, key: Some(player.into()) };
    for (players, ids) in [(["a", "b"], &[1][..]), (["c", "d"], &[2, 3])] {
        for player in players {
            let polling = Polling::start();
            while client.add_score(cluster.balancer_address(), &vote(player)).await?
                != Outcome::Acknowledged
            {
                polling.sleep_or_fail("no acknowledgement").await?;
            }
        }
        for &id in ids {
            // The node may create a file meanwhile.
            let polling = Polling::start();
            while let Err(error) = fs::remove_dir_all(cluster.directory_of(id)) {
                polling.sleep_or_fail(&format!("the directory stays: {error}")).await?;
            }
        }
        for &id in ids {
            let (polling, address) = (Polling::start(), cluster.address_of(id));
            while !client.get_text(address, "/readyz?level=stale").await?.contains("log_missing") {
                polling.sleep_or_fail("the node does not miss its log").await?;
            }
            assert_eq!(client.add_score(address, &vote("late")).await?, Outcome::NotApplied);
            // A thread of its own writes the log, perhaps after the answer.
            cluster.wait_for_log(id, "save a backup").await?;
        }
        let status =
            cluster.run_command(&["status"], &[1, 2, 3]).await.expect_err("a log is missing");
        assert!(status.to_string().contains("the log of node 1 is missing"), "{status}");

        // Also if an earlier endpoint gives a backup, which may be that of a new, empty cluster.
        let file = keep.join(players[0]).to_string_lossy().into_owned();
        let endpoints = [2, 3, 1].map(|id| cluster.address_of(id));
        let polling = Polling::start();
        let said = loop {
            match run_command(&["backup", "save", &file], &endpoints).await? {
                (true, said) => break said,
                (false, said) => polling.sleep_or_fail(said).await?,
            }
        };
        assert!(said.contains(&format!("{} has lost its log files", endpoints[2])), "{said}");
    }
    cluster.run_command(&["snapshot"], &[2]).await.expect_err("there is no directory");

    let file = keep.join("last.backup");
    let (is_saved, said) =
        run_command(&["backup", "save", &file.to_string_lossy()], &[cluster.address_of(1)]).await?;
    assert!(is_saved && !said.contains("may lack"), "{said}");
    let mut saved = BufReader::new(File::open(file)?);
    BackupHead::read(&mut saved)?;
    assert_eq!(snapshot::check(&mut saved)?.scores, 4);
    assert_eq!(cluster.stop(1).await?, Some(4));

    // One of three voters is too few to choose from, but its memory can be saved.
    assert_eq!(cluster.stop(2).await?, Some(4));
    let file = keep.join("alone.backup").to_string_lossy().into_owned();
    let endpoints = [cluster.address_of(3)];
    let (is_saved, said) = run_command(&["backup", "save", &file], &endpoints).await?;
    assert!(!is_saved && said.contains("give --stale"), "{said}");
    let (_, said) = run_command(&["backup", "save", &file, "--stale"], &endpoints).await?;
    let last = BackupHead::read(&mut BufReader::new(File::open(file)?))?.position;
    let end = format!("ends in term {}, at entry {}", last.term.0, last.index.0);
    assert!(said.contains(&end) && said.contains("scores: 4"), "{said}");
    Ok(())
}
