//! The program opens the data directories, backups and archives of the releases, and has all their data.
//!
//! The program of each release wrote its `release-….tar.gz`, which never changes. Three nodes got the
//! `writes` of its `answers.json` in that order, and took a snapshot after the keys that begin with
//! `before-`. `answers.json` has the answers to a repetition of each write, and to the `reads`, without
//! `title`, `detail` and `leader`. Then the nodes saved `backup`, and were killed. libfaketime set the
//! clocks back, so the log is never ahead of the test's clock. No read asks for the current day.
//!
//! **0.1.1** (commit 1dd6ca47, snapshots of version 5). The log has commands of the versions 1 to 5: a
//! node that had restarted beside an absent learner proposed version 1, and `--memory-max 2MiB` made the
//! leader drop the keys `dropped-0` to `dropped-2`, which were ten minutes older than the others. The
//! nodes restarted with ample memory before their end, and `backup` was restored and saved once more.
//!
//! **0.1.2** (commit a388bf15, version 6 of snapshots and commands). Snapshot and log each have hiding,
//! display names, an import and a whole undo. `archive` has several bases, and followed all of it.
//! `restoring/` is another cluster, killed before the last step of a `restore-board --undo --replace`.
//! Its snapshots (version 7) and its log each have some parts, and changes that came meanwhile. Its
//! clocks were in 2098, so the time of its log stands still, and the restore does not expire.
//!
//! **0.1.3** (commit 34b28bde, snapshots of version 8, commands of version 7) has the writes of 0.1.2,
//! and the boards `laps-a` in the snapshot and `laps-b` in the log. Each had an undo of a range and of an
//! index, and then two bans with reasons, of which one keeps the scores. `unbans` has the answers to
//! lifting those bans, and the rankings afterwards. Only log entries record what an undo has undone.
//! `archive` has two bases, and was begun with `--keep 6mo`. In `restoring/`, a ban that keeps the scores
//! came before the first step and another after it, and an earlier ban and hiding were lifted meanwhile.
//!
//! **0.1.7** (commit ad55d24b, commands of version 8) has the writes of 0.1.3 without imports and undos.
//! Snapshot and log each have the renames of two banned players: one is refused, which version 7 allowed.
//!
//! **0.2.0** (commit 386857ab, version 9 of snapshots and commands) has the writes of 0.1.7, and the boards
//! `rules-a` in the snapshot and `rules-b` in the log. Each had a `PUT` that was refused for an omitted
//! season, one that reset other rules, a correction that kept its metadata, an id with `../`, and the
//! erasure of a player whose ban kept its reason. The directories have `COMMITTED` and the stored times.
//!
//! **0.3.0** (commit 919f7392, version 10 of snapshots and commands) has the writes of 0.2.0, but no id
//! with `../`. It also has the boards `fixes-a` and `many-a` in the snapshot, and `fixes-b` and `many-b`
//! in the log. Each `fixes-…` had changes on a moderator's conditions, a switch of its ranking after a
//! seal, other `decimals` for its scores, and a reset of `seasons_kept`. Each `many-…` has discarded the
//! first of eleven named seasons. The answers lack the tags of those conditions, which are no stored data.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::UNIX_EPOCH;

use http::{Request, StatusCode};
use serde_json::{Value, json};
use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::Cluster;
use service_tests::polling::{Polling, wait_until};
use service_tests::program::{ChildProcess, command_under, leaderboard_command};
use tempfile::TempDir;

const NODES: [usize; 3] = [1, 2, 3];

pub(crate) async fn directories_open_whole(cluster: &mut Cluster, release: &str) -> Result<()> {
    let files = unpack(release)?;
    replace_directories(cluster, files.path()).await?;
    check_whole(cluster, &read_answers(files.path())?).await
}

/// The absent voter has last announced the release's version of commands, and holds it back only if
/// that is still written.
pub(crate) async fn directories_take_writes_with_a_voter_down(
    cluster: &mut Cluster,
    release: &str,
    version_meanwhile: u8,
) -> Result<()> {
    let files = unpack(release)?;
    replace_directories(cluster, files.path()).await?;
    keep_stored_announcements(cluster)?;
    cluster.restart(1)?;
    cluster.restart(2)?;
    cluster
        .wait_for_view(1, "outdated voter", |it| {
            it["outdated_members"].as_array().is_some_and(|ids| ids.contains(&json!(3)))
        })
        .await?;
    let client = Client::new();
    // Only version 7 of commands has such a ban.
    let ban = json!({
        "method": "PUT", "path": "/v1/bans/nobody", "key": "ban-with-a-voter-down",
        "body": {"reason": "why", "keep_scores": true}, "status": 200, "answer": {},
    });
    check_exchange(&client, cluster.address_of(2), &ban).await?;
    // The release left this player with 100.
    let score = json!({
        "method": "POST", "path": "/v1/boards/later/scores", "key": "score-with-a-voter-down",
        "body": {"player": "lea", "score": 1}, "status": 200, "answer": {"score": 101},
    });
    check_exchange(&client, cluster.address_of(1), &score).await?;
    cluster
        .wait_for_view(1, "version of commands", |it| it["command_version"] == version_meanwhile)
        .await?;

    cluster.restart(3)?;
    check_exchange(&client, cluster.address_of(3), &score).await?;
    cluster
        .wait_for_view(3, "newest version of commands", |it| {
            it["command_version"] == it["command_version_max"]
        })
        .await?;
    cluster.wait_for_equal_digests(&NODES).await?;
    Ok(())
}

/// The files beside the log: `COMMITTED`, `backup-seen-…` and `unpurged-since-…`.
pub(crate) async fn small_files_keep_their_meaning(
    cluster: &mut Cluster,
    release: &str,
) -> Result<()> {
    let files = unpack(release)?;
    replace_directories(cluster, files.path()).await?;
    let directory = cluster.directory_of(1);
    let stored_time = |prefix: &str| -> Result<Option<PathBuf>> {
        let mut paths = std::fs::read_dir(&directory)?.flatten();
        Ok(paths
            .find(|it| it.file_name().to_string_lossy().starts_with(prefix))
            .map(|it| it.path()))
    };
    // A node forgets a backup that has been silent for a week.
    let seen = stored_time("backup-seen-")?.ok_or("no backup was seen")?;
    let now = UNIX_EPOCH.elapsed()?.as_millis();
    std::fs::rename(seen, directory.join(format!("backup-seen-{now}")))?;
    let unpurged = stored_time("unpurged-since-")?.ok_or("no purge is due")?;

    cluster.restart(1)?;
    // Without a majority, only `COMMITTED` tells that this entry after the snapshot counts.
    let read = json!({
        "method": "GET", "path": "/v1/boards/rules-b/players/ann?consistency=stale",
        "status": 200, "answer": {"score": 6, "metadata": {"lap": 1}},
    });
    check_exchange(&Client::new(), cluster.address_of(1), &read).await?;
    cluster.restart(2)?;
    cluster.wait_for_view(1, "expected backup", |it| it["backup_age_seconds"].is_u64()).await?;
    wait_until("the overdue purge", || !unpurged.exists()).await;
    Ok(())
}

pub(crate) async fn backup_restores_whole(cluster: &mut Cluster, release: &str) -> Result<()> {
    let files = unpack(release)?;
    restore(cluster, &files.path().join("backup")).await?;
    check_whole(cluster, &read_answers(files.path())?).await
}

pub(crate) async fn archive_restores_whole(cluster: &mut Cluster, release: &str) -> Result<()> {
    let files = unpack(release)?;
    let (answers, archive) = (read_answers(files.path())?, files.path().join("archive"));
    let history = Value::from(read_history(&archive)?);
    assert!(includes(&history, &answers["archive"]["history"]), "{history}");
    check_archive_digests(&archive, &answers)?;
    let last = files.path().join("last");
    run(command_under(&[]).args(["backup", "save", "--archive"]).args([&archive, &last]))?;
    restore(cluster, &last).await?;
    check_whole(cluster, &answers).await
}

/// The archive follows the cluster that wrote it, and a pause of months costs it nothing.
pub(crate) async fn archive_is_followed_on(cluster: &mut Cluster, release: &str) -> Result<()> {
    let files = unpack(release)?;
    let (answers, archive) = (read_answers(files.path())?, files.path().join("archive"));
    start_on_directories(cluster, files.path()).await?;
    follow(cluster, &archive, &[]).wait_for_log("took a base backup");
    let verified = run(command_under(&[]).args(["backup", "verify"]).arg(&archive))?;
    assert!(!verified.contains("missing"), "{verified}");
    check_archive_digests(&archive, &answers)
}

/// Retention passes on the archive's own clock, so the six months have only just begun on any date.
pub(crate) async fn archive_keeps_retention(cluster: &mut Cluster, release: &str) -> Result<()> {
    let files = unpack(release)?;
    let (answers, archive) = (read_answers(files.path())?, files.path().join("archive"));
    start_on_directories(cluster, files.path()).await?;
    // On a copy, because this start may take the base backup for which the next one waits.
    let copy = unpack(release)?;
    let retention =
        follow(cluster, &copy.path().join("archive"), &[]).wait_for_log("keeps each moment");
    assert!(retention.contains("for 186 days"), "{retention}");

    let mut backup = follow(cluster, &archive, &["--keep=1s"]);
    let warning = backup.wait_for_log("shorter than before");
    assert!(warning.contains("go in 186 days"), "{warning}");
    backup.wait_for_log("took a base backup");
    drop(backup);
    check_archive_digests(&archive, &answers)
}

/// The history says what each undo has undone, and an undo of an earlier score brings none of it back.
pub(crate) async fn recorded_undos_stay_undone(cluster: &mut Cluster, release: &str) -> Result<()> {
    let files = unpack(release)?;
    let archive = files.path().join("archive");
    let undone_in = |source: &Path| -> Result<Vec<Value>> {
        Ok(read_history(source)?.iter().filter_map(|line| line.get("undone")).cloned().collect())
    };
    let undone = [json!([44]), json!(["61..62", 64]), json!([114]), json!(["132..133", 135])];
    assert_eq!(undone_in(&archive)?, undone);
    for id in NODES {
        assert_eq!(undone_in(&files.path().join(format!("node-{id}")))?, undone[2..]);
    }

    start_on_directories(cluster, files.path()).await?;
    let archive = archive.to_str().ok_or("the path is no text")?;
    // These entries gave ann 5 of her 8 points. The release undid 700 of ann, 800 of bot and 900 of bob.
    for (board, undo) in [("laps-a", "--undo=57"), ("laps-b", "--undo=128")] {
        let words = ["backup", "restore-board", archive, board, undo, "--replace", "--yes"];
        cluster.run_command(&words, &NODES).await?;
        let top = json!({
            "method": "GET", "path": format!("/v1/boards/{board}/top"), "status": 200,
            "answer": {"rows": [{"player": "bob", "score": 30}, {"player": "ann", "score": 3}]},
        });
        check_exchange(&Client::new(), cluster.address_of(1), &top).await?;
    }
    Ok(())
}

pub(crate) async fn interrupted_undo_finishes(cluster: &mut Cluster, release: &str) -> Result<()> {
    let files = unpack(release)?;
    let restoring = files.path().join("restoring");
    let answers = read_answers(&restoring)?;
    replace_directories(cluster, &restoring).await?;
    for id in NODES {
        let index = answers["index"].to_string();
        check_digest("--data-dir", &cluster.directory_of(id), &index, &answers["digest"])?;
    }
    NODES.iter().try_for_each(|&id| cluster.restart(id))?;
    // The board as it was, and then the last step.
    for exchange in answers["during"].as_array().ok_or("answers.json lacks a list")? {
        check_exchange(&Client::new(), cluster.address_of(1), exchange).await?;
    }
    for id in NODES {
        cluster.kill(id).await?;
    }
    check_whole(cluster, &answers).await
}

/// Puts this cluster's Raft addresses into the unpacked directories. A node that finds all addresses
/// changed forgets what its peers have announced.
pub(crate) fn keep_stored_announcements(cluster: &Cluster) -> Result<()> {
    for file in NODES.map(|id| cluster.directory_of(id).join("ADDRESSES")) {
        let mut text = std::fs::read_to_string(&file)?;
        for id in NODES {
            let line = text.lines().find(|line| line.starts_with(&format!("{id} ")));
            let address =
                line.and_then(|line| line.split(' ').nth(3)).ok_or("a peer is missing")?;
            text = text.replace(address, &cluster.raft_address_of(id).to_string());
        }
        std::fs::write(file, text)?;
    }
    Ok(())
}

fn unpack(release: &str) -> Result<TempDir> {
    let packed = format!("{}/processes/release-{release}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    let files = tempfile::tempdir()?;
    run(Command::new("tar").arg("-xzf").arg(packed).arg("-C").arg(files.path()))?;
    Ok(files)
}

fn read_answers(files: &Path) -> Result<Value> {
    Ok(serde_json::from_slice(&std::fs::read(files.join("answers.json"))?)?)
}

fn read_history(source: &Path) -> Result<Vec<Value>> {
    let history = run(command_under(&[]).args(["backup", "history", "-o=json"]).arg(source))?;
    Ok(serde_json::from_str(&history)?)
}

async fn replace_directories(cluster: &mut Cluster, files: &Path) -> Result<()> {
    for id in NODES {
        cluster.kill(id).await?;
        std::fs::remove_dir_all(cluster.directory_of(id))?;
        std::fs::rename(files.join(format!("node-{id}")), cluster.directory_of(id))?;
    }
    Ok(())
}

async fn start_on_directories(cluster: &mut Cluster, files: &Path) -> Result<()> {
    replace_directories(cluster, files).await?;
    for id in NODES {
        cluster.restart(id)?;
    }
    cluster.run_command(&["status", "--wait", "30s"], &NODES).await?;
    Ok(())
}

fn follow(cluster: &Cluster, archive: &Path, options: &[&str]) -> ChildProcess {
    let mut command = leaderboard_command(&["backup", "follow"]);
    command.arg(archive).args(options).arg(format!("--endpoints={}", cluster.address_of(1)));
    ChildProcess::start(command)
}

async fn restore(cluster: &mut Cluster, backup: &Path) -> Result<()> {
    const NEW_NAME: &str = "--cluster=from-backup";
    let peers = NODES.map(|id| format!("{id}={}", cluster.raft_address_of(id))).join(",");
    for id in NODES {
        cluster.kill(id).await?;
        cluster.add_arguments(id, &[NEW_NAME]);
        std::fs::remove_dir_all(cluster.directory_of(id))?;
        run(command_under(&[])
            .args(["backup", "restore", NEW_NAME])
            .args([format!("--id={id}"), format!("--peers={peers}")])
            .arg("--data-dir")
            .args([&cluster.directory_of(id), backup]))?;
    }
    Ok(())
}

fn check_archive_digests(archive: &Path, answers: &Value) -> Result<()> {
    let digests = answers["archive"]["digests"].as_object().ok_or("answers.json lacks digests")?;
    for (index, digest) in digests {
        check_digest("--archive", archive, index, digest)?;
    }
    Ok(())
}

/// Replays an archive or a data directory up to an index.
fn check_digest(option: &str, source: &Path, index: &str, digest: &Value) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let saved = run(command_under(&[])
        .args(["backup", "save", "--with-erased", "--at", index, option])
        .args([source, &dir.path().join("state")]))?;
    assert!(saved.contains(digest.as_str().ok_or("a digest is no text")?), "{digest}: {saved}");
    Ok(())
}

fn run(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    let failure = || format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr)).into();
    output
        .status
        .success()
        .then(|| String::from_utf8_lossy(&output.stdout).into())
        .ok_or_else(failure)
}

/// Starts the nodes twice: on the files of the release, and on snapshots of their own.
async fn check_whole(cluster: &mut Cluster, answers: &Value) -> Result<()> {
    let list = |name: &str| answers[name].as_array().ok_or("answers.json lacks a list");
    let (reads, writes) = (list("reads")?, list("writes")?);
    let client = Client::new();
    for round in 1..=2 {
        NODES.iter().try_for_each(|&id| cluster.restart(id))?;
        for (write, id) in writes.iter().zip(NODES.into_iter().cycle()) {
            // Only a key that the cluster knows refuses another request. Without this, a write that
            // is applied again could pass for a replay.
            let other = json!({
                "method": "POST", "path": "/add_vote", "key": write["key"], "body": {"player": "x"},
                "status": 422, "answer": {"code": "idempotency_key_reused"},
            });
            check_exchange(&client, cluster.address_of(id), &other).await?;
            check_exchange(&client, cluster.address_of(id), write).await?;
        }
        for id in NODES {
            for read in reads {
                check_exchange(&client, cluster.address_of(id), read).await?;
            }
        }
        // The release left this player with 100, which no pinned read shows. The key is free.
        let new = json!({
            "method": "POST", "path": "/v1/boards/later/scores", "key": format!("dropped-{round}"),
            "body": {"player": "lea", "score": 1}, "status": 200, "answer": {"score": 100 + round},
        });
        check_exchange(&client, cluster.address_of(round), &new).await?;
        // Last, because they change what the reads show. Releases before 0.1.3 have none.
        if round == 2 {
            for exchange in answers["unbans"].as_array().into_iter().flatten() {
                check_exchange(&client, cluster.address_of(1), exchange).await?;
            }
        }
        cluster.wait_for_equal_digests(&NODES).await?;
        cluster.run_command(&["snapshot"], &NODES).await?;
        for id in NODES {
            cluster.kill(id).await?;
        }
    }
    Ok(())
}

/// Sends the request of an exchange until the node serves it, and compares the answer.
async fn check_exchange(client: &Client, to: SocketAddr, exchange: &Value) -> Result<()> {
    let text = |name: &str| exchange[name].as_str().ok_or("an exchange lacks a field");
    let polling = Polling::start();
    let (status, answer) = loop {
        let mut request = Request::builder().method(text("method")?).uri(text("path")?);
        if let Ok(key) = text("key") {
            request = request.header("Idempotency-Key", key);
        }
        for (name, value) in exchange["headers"].as_object().into_iter().flatten() {
            request = request.header(name, value.as_str().ok_or("a header is no text")?);
        }
        let mut body = String::new();
        if !exchange["body"].is_null() {
            request = request.header("Content-Type", "application/json");
            body = exchange["body"].to_string();
        }
        match client.json(to, request.body(body.into())?).await {
            Ok((StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT, problem)) => {
                polling.sleep_or_fail(problem).await?;
            }
            Ok(answered) => break answered,
            Err(error) => polling.sleep_or_fail(error).await?,
        }
    };
    if exchange["status"] == status.as_u16() && includes(&answer, &exchange["answer"]) {
        return Ok(());
    }
    Err(format!("{to} answers {status} {answer}\ninstead of {exchange}").into())
}

/// Equality, except that objects may have gained fields.
fn includes(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => {
            old.iter().all(|(name, old)| new.get(name).is_some_and(|new| includes(new, old)))
        }
        (Value::Array(new), Value::Array(old)) => {
            new.len() == old.len() && new.iter().zip(old).all(|(new, old)| includes(new, old))
        }
        _ => new == old,
    }
}
