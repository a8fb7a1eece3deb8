//! The files of a typed cluster. Release 0.1.7 (commit ad55d24b) wrote `typed-0.1.7.tar.gz`, which never
//! changes.
//!
//! Three nodes of the guide's scoreboard got [`calls`] under the ids 1 to 5, and took snapshots after
//! the third. The log ends with a comparison of their states. The recording has the same calls.

use std::path::Path;
use std::process;

use raft_grpc::typed::Typed;
use raft_grpc::{CommandId, Consistency, LocalCluster, LogIndex, NodeConfig, restore_from};
use raft_testkit::Recording;
use recipes::scoreboard::{Board, Command};
use tempfile::TempDir;

use crate::{ms, n};

fn add(player: &str, points: u64) -> Command {
    Command::Add { player: player.into(), points }
}

/// Each with its response.
fn calls() -> [(Command, u64); 5] {
    let remove = Command::Remove { player: "bob".into() };
    [(add("ann", 5), 5), (add("zoë", 7), 7), (add("bob", 9), 9), (add("ann", 1), 6), (remove, 9)]
}

fn unpack() -> TempDir {
    let packed = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/recipes/typed-0.1.7.tar.gz");
    let files = tempfile::tempdir().unwrap();
    let mut tar = process::Command::new("tar");
    assert!(tar.args(["-xzf", packed, "-C"]).arg(files.path()).status().unwrap().success());
    files
}

/// Each call still has its response, and does not act again.
async fn check_whole(directory: &Path, configure: impl FnMut(&mut NodeConfig)) {
    let cluster = LocalCluster::start_with(directory, 3, |_| Typed::<Board>::default(), configure);
    let cluster = cluster.await.unwrap();
    cluster.leader(ms(60_000)).await.unwrap();
    for (nonce, (command, response)) in (1..).zip(calls()) {
        let id = CommandId::new(LogIndex(1), nonce);
        assert_eq!(cluster.node(n(1)).call_with_id(id, command).await, Ok(response));
    }
    assert_eq!(cluster.node(n(2)).call(add("zoë", 1)).await, Ok(8));
    for node in cluster.nodes() {
        let board = node.read_within(Consistency::Linearizable, ms(60_000)).await.unwrap();
        assert_eq!(board.scores, [("ann".into(), 6), ("zoë".into(), 8)].into());
    }
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
async fn directories_of_release_0_1_7_open_whole() {
    check_whole(unpack().path(), |_| {}).await;
}

#[tokio::test]
async fn backup_of_release_0_1_7_restores_whole() {
    let files = unpack();
    let restore =
        |member: &mut NodeConfig| restore_from(member, files.path().join("state.backup")).unwrap();
    check_whole(&files.path().join("restored"), restore).await;
}

#[test]
fn recording_of_release_0_1_7_replays() {
    let recording = Recording::load(unpack().path().join("recording")).unwrap();
    recording.replay_typed::<Board>().unwrap();
}
