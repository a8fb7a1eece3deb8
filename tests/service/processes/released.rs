//! The program opens the data directories and the backup of release 0.1.1, and has all their data.
//!
//! The program of commit 1dd6ca47 wrote `release-0.1.1.tar.gz`, which never changes. Three nodes got
//! the `writes` of its `answers.json` in that order, and took a snapshot (version 5) after the keys
//! that begin with `before-`. The log after it has commands of the versions 1 to 5: a node that had
//! restarted beside an absent learner proposed version 1, and `--memory-max 2MiB` made the leader
//! drop the keys `dropped-0` to `dropped-2`, which were ten minutes older than the others.
//!
//! `answers.json` has the answers to a repetition of each write, and to the `reads`, without
//! `title`, `detail` and `leader`. Then the nodes saved a backup, restarted with ample memory, and
//! were killed. A restore needs another cluster name than that of the tests, so `backup` was
//! restored and saved once more.
//!
//! libfaketime set the clocks to January 2025, so the log is never ahead of the test's clock. No
//! read asks for the current day.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use http::{Request, StatusCode};
use serde_json::{Value, json};
use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::Cluster;
use service_tests::polling::Polling;
use service_tests::program::command_under;
use tempfile::TempDir;

const NODES: [usize; 3] = [1, 2, 3];

pub(crate) async fn release_0_1_1_directories_open_whole(cluster: &mut Cluster) -> Result<()> {
    let files = unpack()?;
    for id in NODES {
        cluster.kill(id).await?;
        std::fs::remove_dir_all(cluster.directory_of(id))?;
        std::fs::rename(files.path().join(format!("node-{id}")), cluster.directory_of(id))?;
    }
    check_whole(cluster, files.path()).await
}

pub(crate) async fn release_0_1_1_backup_restores_whole(cluster: &mut Cluster) -> Result<()> {
    let files = unpack()?;
    let peers = NODES.map(|id| format!("{id}={}", cluster.raft_address_of(id))).join(",");
    for id in NODES {
        cluster.kill(id).await?;
        std::fs::remove_dir_all(cluster.directory_of(id))?;
        run(command_under(&[])
            .args(["backup", "restore", "--cluster=leaderboard"])
            .args([format!("--id={id}"), format!("--peers={peers}")])
            .arg("--data-dir")
            .args([cluster.directory_of(id), files.path().join("backup")]))?;
    }
    check_whole(cluster, files.path()).await
}

fn unpack() -> Result<TempDir> {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("processes/release-0.1.1.tar.gz");
    let files = tempfile::tempdir()?;
    run(Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(files.path()))?;
    Ok(files)
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output()?;
    let failure = || format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr)).into();
    output.status.success().then_some(()).ok_or_else(failure)
}

/// Starts the nodes twice: on the files of the release, and on snapshots of their own.
async fn check_whole(cluster: &mut Cluster, files: &Path) -> Result<()> {
    let answers: Value = serde_json::from_slice(&std::fs::read(files.join("answers.json"))?)?;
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
        // The release left this player with 100, which no pinned read shows. The key is free again.
        let new = json!({
            "method": "POST", "path": "/v1/boards/later/scores", "key": format!("dropped-{round}"),
            "body": {"player": "lea", "score": 1}, "status": 200, "answer": {"score": 100 + round},
        });
        check_exchange(&client, cluster.address_of(round), &new).await?;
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
