//! Data directories that release 0.1.6 (commit `8b4ee0df`) wrote, and their conversion. The
//! archives never change.
//!
//! Each archive has the directories `1`, `2` and `3` of a cluster that ended by `kill -9`. Both got
//! the same 30 votes: vote `n` gave `n` points, to alice, bob and zoë in turn, and the last two to
//! dave. One more vote, after the tenth, was refused.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

#[path = "../../../mini-leaderboard/tests/mini/support.rs"]
mod support;

use std::collections::BTreeMap;
use std::fs;
use std::hash::{DefaultHasher, Hasher};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use mini_leaderboard::http::{self, IDEMPOTENCY_KEY};
use mini_leaderboard::{CLUSTER, old_data::refuse_old_data, state::Leaderboard};
use raft_grpc::typed::Typed;
use raft_grpc::{
    AppliedEntry, BackupReader, Capture, Inspector, LogIndex, NodeConfig, NodeId, NodeTask,
    RaftHandle, RestoreError, StateMachine, rescue_backup,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use support::{PORTS, Process, ask, free_balancer_address, program, vote};

const PROGRAM: &str = env!("CARGO_BIN_EXE_mini-leaderboard-under-test");

struct Released {
    archive: &'static str,
    /// The `Idempotency-Key` of each of [`VOTES`].
    keys: [&'static str; VOTES.len()],
}

/// Without a snapshot. Node 1 led until it was killed after vote 25, so it lacks the last five.
const LOG: Released = Released {
    archive: "log-0.1.6.tar.gz",
    keys: [
        "1-bf75743351abc339",
        "12-3a86ff65021e5acd",
        "30-36085ddb9ed8c280",
        "33-a5552a76529b05d8",
    ],
};

/// With snapshots as of the votes 23, 21 and 19 on the nodes 1, 2 and 3, and the later votes only in
/// the logs. For that, the program had `snapshot_after_bytes = 2500`, and no other change.
const SNAPSHOT: Released = Released {
    archive: "snapshot-0.1.6.tar.gz",
    keys: [
        "1-ffa7f8c6f65cca1b",
        "12-e22bc0903b8cdaf2",
        "29-74af5fd860609683",
        "32-24a3dc73bbcf74cc",
    ],
};

/// The first vote, the refused vote, and the votes 27 and 30.
const VOTES: [&str; 4] = [
    "player=alice&score=1",
    "player=bob&score=18446744073709551615",
    "player=zo%C3%AB&score=27",
    "player=dave&score=30",
];

const NODES: [&str; 3] = ["1", "2", "3"];

fn final_rankings() -> Value {
    json!([
        { "rank": 1, "player": "alice", "score": 145 },
        { "rank": 2, "player": "zoë", "score": 135 },
        { "rank": 3, "player": "bob", "score": 126 },
        { "rank": 4, "player": "dave", "score": 59 },
    ])
}

impl Released {
    /// A directory for `--data`. It takes 48 MiB, because each log is preallocated.
    fn unpack(&self) -> TempDir {
        let data = tempfile::tempdir().unwrap();
        let archive =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/convert").join(self.archive);
        let tar = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(data.path()).status();
        assert!(tar.unwrap().success());
        data
    }
}

/// Whether the command succeeded, and all that it printed.
fn run_convert(data: &Path, flags: &[&str]) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_convert-mini-leaderboard"));
    let output = command.arg("--data").arg(data).args(flags).output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

fn assert_converts(data: &Path, flags: &[&str], says: &str) {
    let (is_success, said) = run_convert(data, flags);
    assert!(is_success && said.contains(says), "{said}");
}

fn assert_changes_nothing(data: &Path, succeeds: bool, says: &str) {
    let before = files(data);
    let (is_success, said) = run_convert(data, &[]);
    assert!(is_success == succeeds && said.contains(says), "{said}");
    assert_eq!(files(data), before);
}

/// All paths below a directory, with a hash of each file.
fn files(directory: &Path) -> BTreeMap<PathBuf, u64> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let (name, mut hasher) = (PathBuf::from(entry.file_name()), DefaultHasher::new());
        if entry.path().is_dir() {
            all.extend(files(&entry.path()).into_iter().map(|(it, hash)| (name.join(it), hash)));
        } else {
            // The rest of a segment is preallocated, and slow to hash.
            let mut head = Vec::new();
            fs::File::open(entry.path()).unwrap().take(1 << 18).read_to_end(&mut head).unwrap();
            hasher.write(&head);
        }
        all.insert(name, hasher.finish());
    }
    all
}

/// The rankings in each new directory.
fn stored_rankings(data: &Path) -> [Value; 3] {
    NODES.map(|node| {
        let (directory, board) = (Inspector::open(data.join(node)).unwrap(), Typed::default());
        let mut file = Vec::new();
        rescue_backup::<Typed<Leaderboard>>(directory, board).unwrap().write_to(&mut file).unwrap();
        let mut backup = BackupReader::new(&file[..]).unwrap();
        json!(Typed::<Leaderboard>::default().restore(&mut backup).unwrap().top(usize::MAX))
    })
}

fn assert_has_all_votes(data: &Path) {
    assert_eq!(stored_rankings(data), NODES.map(|_| final_rankings()));
    refuse_old_data(data).unwrap();
}

async fn assert_program_refuses(data: &Path) {
    let _ports = PORTS.lock().await;
    let before = files(data);
    for flags in [&[][..], &["--node", "2"]] {
        let mut command = tokio::process::Command::from(program(free_balancer_address(), data));
        let output = command.args(flags).kill_on_drop(true).output();
        let output = tokio::time::timeout(Duration::from_mins(1), output).await.unwrap().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        let remedy = format!("cargo run --bin convert-mini-leaderboard -- --data {data:?}");
        assert!(output.status.code() == Some(1) && said.contains(&remedy), "{said}");
    }
    assert_eq!(files(data), before);
}

/// Takes any command, so it can fill the log of a node that has the old cluster's name.
struct Sink;

impl StateMachine for Sink {
    fn apply(&mut self, _: &AppliedEntry) -> Bytes {
        Bytes::new()
    }

    fn snapshot(&self) -> Capture {
        Bytes::new().into()
    }

    fn restore(&self, _: &mut dyn Read) -> Result<Self, RestoreError> {
        Ok(Self)
    }
}

/// Starts a new cluster of one node, in the directory of node 2.
async fn start_alone(cluster: &str, data: &Path) -> (RaftHandle<Sink>, NodeTask) {
    let (id, any_port) = (NodeId::new(2).unwrap(), "127.0.0.1:0".parse().unwrap());
    let peers = [(id, "127.0.0.1:1".into())].into();
    let config = NodeConfig::new(cluster, id, data.join("2"), any_port, peers);
    raft_grpc::start(config, Sink).await.unwrap()
}

/// Replaces the directory of node 2 by one with these commands.
async fn replace_second(cluster: &str, data: &Path, commands: &[String]) {
    let _ = fs::remove_dir_all(data.join("2"));
    let (node, task) = start_alone(cluster, data).await;
    node.new_command_id().await.unwrap(); // Waits for the election.
    for command in commands {
        node.propose(command.clone().into()).await.unwrap();
    }
    node.shutdown().await;
    task.wait().await.unwrap();
}

async fn assert_moves_over(released: &Released) {
    let directory = released.unpack();
    let (data, old) = (directory.path(), files(directory.path()));
    assert_program_refuses(data).await;
    let kept = data.join("before-conversion");
    assert_converts(data, &[], &format!("The old directories are in {}", kept.display()));
    assert_eq!(files(&kept), old);
    assert_changes_nothing(data, true, "converted already");

    let _ports = PORTS.lock().await;
    let balancer = free_balancer_address();
    let mut cluster = Process(program(balancer, data).stderr(Stdio::null()).spawn().unwrap());
    // The fourth line says that the balancer listens.
    BufReader::new(cluster.0.stdout.take().unwrap()).lines().nth(3).unwrap().unwrap();
    assert_eq!(ask(balancer, http::get("/player_rankings")).await, (200, final_rankings()));

    let too_old = "the id is too old, and the vote may have counted; check the score";
    for (key, form) in released.keys.into_iter().zip(VOTES) {
        let mut retry = vote(form);
        retry.headers_mut().insert(IDEMPOTENCY_KEY, key.parse().unwrap());
        assert_eq!(ask(balancer, retry).await, (409, json!({ "error": too_old })), "{key}");
    }
    assert_eq!(ask(balancer, http::get("/player_rankings")).await, (200, final_rankings()));
    let answer = ask(balancer, vote("player=dave&score=1")).await;
    assert_eq!(answer, (200, json!({ "player": "dave", "score": 60 })));
}

#[tokio::test]
async fn logs_of_release_0_1_6_are_refused_until_converted() {
    assert_moves_over(&LOG).await;
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn snapshots_of_release_0_1_6_are_refused_until_converted() {
    assert_moves_over(&SNAPSHOT).await;
}

/// Fails at the end of a line. The conversion prints one after each step, and never cleans up
/// after an error, so it leaves what a crash would leave.
struct FailingOutput {
    lines_left: usize,
}

impl Write for FailingOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let left = self.lines_left.checked_sub(usize::from(bytes.contains(&b'\n')));
        self.lines_left = left.ok_or_else(|| io::Error::other("interrupted"))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The lines of a whole conversion. The last one follows the last change.
const LINES: usize = 16;

fn assert_interruption_is_refused_and_repaired(lines_left: usize) {
    let directory = LOG.unpack();
    let (data, old) = (directory.path(), files(directory.path()));
    let why =
        convert_mini_leaderboard::run(data, false, &mut FailingOutput { lines_left }).unwrap_err();
    assert_eq!(why.to_string(), "interrupted");
    assert_eq!(refuse_old_data(data).is_ok(), lines_left == LINES - 1, "{lines_left}");
    assert_converts(data, &[], "");
    assert_has_all_votes(data);
    assert_eq!(files(&data.join("before-conversion")), old, "{lines_left}");
    assert_eq!(fs::read_dir(data).unwrap().count(), 4, "{lines_left}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn conversion_interrupted_around_commit_point_is_refused_and_can_be_repeated() {
    [10, 12].into_iter().for_each(assert_interruption_is_refused_and_repaired);
}

#[test]
#[ignore = "slow: left to the gate"]
fn conversion_interrupted_after_any_step_is_refused_and_can_be_repeated() {
    (0..LINES).for_each(assert_interruption_is_refused_and_repaired);
}

#[test]
#[ignore = "slow: left to the gate"]
fn conversion_interrupted_within_restore_can_be_repeated() {
    let data = SNAPSHOT.unpack();
    let partial = data.path().join("converting/1");
    fs::create_dir_all(&partial).unwrap();
    fs::write(partial.join("IDENTITY"), "half").unwrap();
    assert_converts(data.path(), &[], "");
    assert_has_all_votes(data.path());
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn old_program_started_amid_conversion_has_no_directory_replaced() {
    // After node 2 was moved aside, and after all were.
    for (lines_left, says) in [(9, "both exist"), (11, "is in the way")] {
        let data = LOG.unpack();
        convert_mini_leaderboard::run(data.path(), false, &mut FailingOutput { lines_left })
            .unwrap_err();
        replace_second("mini", data.path(), &[]).await;
        assert_changes_nothing(data.path(), false, says);
        fs::remove_dir_all(data.path().join("2")).unwrap();
        assert_converts(data.path(), &[], "");
        assert_has_all_votes(data.path());
    }
}

#[test]
fn conversion_of_empty_or_missing_directories_changes_nothing() {
    let data = tempfile::tempdir().unwrap();
    assert_converts(&data.path().join("missing"), &[], "nothing to convert");
    assert!(files(data.path()).is_empty());
    assert_changes_nothing(data.path(), true, "nothing to convert");
    fs::create_dir(data.path().join("1")).unwrap();
    assert_changes_nothing(data.path(), true, "nothing to convert");
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn conversion_beside_running_node_or_other_conversion_is_refused() {
    let data = LOG.unpack();
    let other = fs::File::open(data.path()).unwrap();
    other.lock().unwrap();
    assert_changes_nothing(data.path(), false, "another conversion");
    other.unlock().unwrap();

    fs::remove_dir_all(data.path().join("2")).unwrap();
    let _running = start_alone("mini", data.path()).await;
    let (is_success, said) = run_convert(data.path(), &["--accept-data-loss"]);
    assert!(!is_success && said.contains("stop all nodes"), "{said}");
    assert_eq!(fs::read_dir(data.path()).unwrap().count(), 3);
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn one_missing_directory_is_refused_by_program_and_reported_by_conversion() {
    let data = LOG.unpack();
    fs::remove_dir_all(data.path().join("2")).unwrap();
    assert_program_refuses(data.path()).await;
    assert_converts(data.path(), &[], "node 2: WARNING: it has no log");
    assert_has_all_votes(data.path());
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn old_directory_without_votes_is_refused_and_not_chosen() {
    let data = LOG.unpack();
    replace_second("mini", data.path(), &[]).await;
    assert_program_refuses(data.path()).await;
    assert_converts(data.path(), &[], "takes the votes of node 3");
    assert_has_all_votes(data.path());
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn new_directory_beside_old_ones_is_not_replaced() {
    let data = LOG.unpack();
    replace_second(CLUSTER, data.path(), &[]).await;
    assert_changes_nothing(data.path(), false, "may have newer votes");
}

#[test]
fn two_unusable_directories_need_consent_to_data_loss() {
    let data = LOG.unpack();
    fs::remove_dir_all(data.path().join("2")).unwrap();
    fs::write(data.path().join("3/IDENTITY"), "damaged").unwrap();
    assert_changes_nothing(data.path(), false, "--accept-data-loss");

    assert_converts(data.path(), &["--accept-data-loss"], "node 3: WARNING");
    // Node 1 lacks dave's votes.
    assert_eq!(stored_rankings(data.path()).map(|rows| rows.as_array().unwrap().len()), [3; 3]);
    assert_eq!(fs::read(data.path().join("before-conversion/3/IDENTITY")).unwrap(), b"damaged");
}

#[test]
#[ignore = "slow: left to the gate"]
fn entries_lost_by_disk_are_reported_and_need_two_other_logs() {
    let data = LOG.unpack();
    let segment = data.path().join("3/segment-00000000000000000000-00000000000000000001");
    let mut bytes = fs::read(&segment).unwrap();
    // In the third batch from the end, so that later ones show that it was once whole.
    let mut batches = bytes.windows(4).enumerate().rev().filter(|(_, it)| it == b"BTCH");
    let (batch, _) = batches.nth(2).unwrap();
    bytes[batch + 8] ^= 1;
    fs::write(segment, bytes).unwrap();

    let (second, elsewhere) = (data.path().join("2"), data.path().join("elsewhere"));
    fs::rename(&second, &elsewhere).unwrap();
    assert_changes_nothing(data.path(), false, "node 3: WARNING: its disk has lost entries");
    fs::rename(&elsewhere, &second).unwrap();
    assert_converts(data.path(), &[], "node 3: WARNING: its disk has lost entries");
    assert_has_all_votes(data.path());
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn junk_and_repeated_ids_in_old_log_add_nothing() {
    let data = tempfile::tempdir().unwrap();
    let vote = |nonce| {
        let id = raft_grpc::CommandId::new(LogIndex(0), nonce);
        json!({ "id": id, "player": "ann", "score": 5 }).to_string()
    };
    replace_second("mini", data.path(), &[vote(1), "junk".into(), vote(1), vote(2)]).await;
    assert_converts(data.path(), &["--accept-data-loss"], "");
    let rows = NODES.map(|_| json!([{ "rank": 1, "player": "ann", "score": 10 }]));
    assert_eq!(stored_rankings(data.path()), rows);
}

#[test]
#[ignore = "slow: left to the gate"]
fn linked_node_directory_is_refused() {
    let data = LOG.unpack();
    fs::rename(data.path().join("2"), data.path().join("disk")).unwrap();
    std::os::unix::fs::symlink("disk", data.path().join("2")).unwrap();
    assert_changes_nothing(data.path(), false, "cannot be moved aside");
}
