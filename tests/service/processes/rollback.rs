//! Two nodes return from old copies of their directories while the third is paused.

use std::fs::{self, File};
use std::io::BufReader;
use std::path::Path;
use std::process::Command;

use leaderboard_app_state::backup::BackupHead;
use leaderboard_app_state::snapshot;
use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::Cluster;
use service_tests::polling::Polling;
use service_tests::program::{leaderboard_command, run};
use service_tests::votes::Vote;

const SURVIVOR: usize = 1;
const COPIES: [usize; 2] = [2, 3];

async fn add_score(cluster: &Cluster, at: usize, player: String) -> Result<()> {
    let vote = Vote { key: Some(player.clone()), player, score: 1 };
    Client::new().add_until_acknowledged(&[cluster.address_of(at)], &vote).await
}

async fn term_of(cluster: &Cluster, id: usize) -> Result<u64> {
    let view = cluster.wait_for_view(id, "answer", |_| true).await?;
    Ok(view["term"].as_u64().ok_or("the view has no term")?)
}

/// Leaves the survivor with 21 scores, and the others with the first of them and two new ones.
async fn fork(cluster: &mut Cluster, keep: &Path) -> Result<()> {
    let image_of = |id| keep.join(format!("image-{id}"));
    add_score(cluster, SURVIVOR, "first".to_owned()).await?;
    cluster.run_command(&["status", "--wait", "1m"], &[1, 2, 3]).await?;
    for id in COPIES {
        cluster.stop(id).await?;
        let copy =
            Command::new("cp").arg("-a").args([cluster.directory_of(id), image_of(id)]).status();
        assert!(copy?.success());
        cluster.restart(id)?;
    }
    for number in 0..20 {
        add_score(cluster, SURVIVOR, format!("lost-{number}")).await?;
    }
    cluster.wait_for_equal_digests(&[1, 2, 3]).await?;
    let term = term_of(cluster, SURVIVOR).await?;
    cluster.pause(SURVIVOR)?;
    for id in COPIES {
        cluster.kill(id).await?;
    }
    for id in COPIES {
        fs::remove_dir_all(cluster.directory_of(id))?;
        Command::new("mv").args([image_of(id), cluster.directory_of(id)]).status()?;
        cluster.restart(id)?;
    }
    add_score(cluster, COPIES[0], "new".to_owned()).await?;
    // With the later term the survivor would lead, and the others would stop.
    let polling = Polling::start();
    while term_of(cluster, COPIES[0]).await? <= term + 1 {
        let transfer = cluster.run_command(&["transfer"], &COPIES).await;
        polling.sleep_or_fail(format!("the term does not rise: {transfer:?}")).await?;
    }
    add_score(cluster, COPIES[0], "newer".to_owned()).await
}

pub(crate) async fn contradicted_node_stays_stopped_and_its_advice_works(
    cluster: &mut Cluster,
    keep: &Path,
) -> Result<()> {
    fork(cluster, keep).await?;
    cluster.resume(SURVIVOR)?;
    assert_eq!(cluster.wait_for_exit(SURVIVOR).await?, Some(3));
    cluster.restart(SURVIVOR)?;
    assert_eq!(cluster.wait_for_exit(SURVIVOR).await?, Some(3));

    let directory = cluster.directory_of(SURVIVOR).display().to_string();
    let verified = leaderboard_command(&["log", "verify", &directory]).output()?;
    assert_eq!(verified.status.code(), Some(3));
    assert!(String::from_utf8(verified.stdout)?.contains("and stops: a leader lacks"));

    let log = cluster.log_of(SURVIVOR)?;
    let advice = log.lines().last().ok_or("the log is empty")?;
    assert!(advice.contains("may have the only copy"), "{advice}");
    let file = keep.join("survivor.backup");
    let (raft, http) = (cluster.raft_address_of(SURVIVOR), cluster.address_of(SURVIVOR));
    let values = [file.display().to_string(), raft.to_string(), http.to_string()];
    let fill_in = |word| {
        let place = ["FILE", "RAFT", "HTTP"].iter().position(|it| *it == word);
        place.map_or(word, |place| values[place].as_str())
    };
    let commands = advice.split('`').skip(1).step_by(2);
    let commands: Vec<Vec<&str>> =
        commands.map(|it| it.split(' ').skip(1).map(fill_in).collect()).collect();
    let [save, remove, add] = &commands[..] else { panic!("{advice}") };

    let (code, output) = run(leaderboard_command(save));
    assert_eq!(code, Some(0), "{output}");
    let mut saved = BufReader::new(File::open(&file)?);
    BackupHead::read(&mut saved)?;
    assert_eq!(snapshot::check(&mut saved)?.scores, 21);

    cluster.run_command(remove, &COPIES).await?;
    fs::remove_dir_all(cluster.directory_of(SURVIVOR))?;
    cluster.add_arguments(SURVIVOR, &["--join"]);
    cluster.restart(SURVIVOR)?;
    cluster.run_command(add, &COPIES).await?;
    cluster.wait_for_equal_digests(&[1, 2, 3]).await
}
