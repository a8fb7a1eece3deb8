//! Data directories that release 0.1.6 (commit `8b4ee0df`) wrote. They never change.
//!
//! Each archive has the directories `1`, `2` and `3` of a cluster that ended by `kill -9`. Both got
//! the same 30 votes: vote `n` gave `n` points, to alice, bob and zoë in turn, and the last two to
//! dave. One more vote, after the tenth, was refused.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use mini_leaderboard::http::{self, IDEMPOTENCY_KEY};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::processes::{PORTS, Process, free_balancer_address, program};
use crate::{ask, vote};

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

/// The first vote, the refused vote and the votes 27 and 30, with the status and body of the answer.
const VOTES: [(&str, u16, &str); 4] = [
    ("player=alice&score=1", 200, r#"{"player":"alice","score":1}"#),
    ("player=bob&score=18446744073709551615", 409, r#"{"error":"the score would be too large"}"#),
    ("player=zo%C3%AB&score=27", 200, r#"{"player":"zoë","score":135}"#),
    ("player=dave&score=30", 200, r#"{"player":"dave","score":59}"#),
];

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
        let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/mini").join(self.archive);
        let tar = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(data.path()).status();
        assert!(tar.unwrap().success());
        data
    }
}

async fn assert_keeps_scores_and_answers(released: &Released) {
    let data = released.unpack();
    let _turn = PORTS.lock().await;
    let balancer = free_balancer_address();
    let mut cluster =
        Process(program(balancer, data.path()).stderr(Stdio::null()).spawn().unwrap());
    // The fourth line says that the balancer listens.
    BufReader::new(cluster.0.stdout.take().unwrap()).lines().nth(3).unwrap().unwrap();
    assert_eq!(ask(balancer, http::get("/player_rankings")).await, (200, final_rankings()));

    for (key, (form, status, body)) in released.keys.into_iter().zip(VOTES) {
        let mut retry = vote(form);
        retry.headers_mut().insert(IDEMPOTENCY_KEY, key.parse().unwrap());
        assert_eq!(ask(balancer, retry).await, (status, body.parse().unwrap()), "{key}");
    }
    assert_eq!(ask(balancer, http::get("/player_rankings")).await, (200, final_rankings()));
}

#[tokio::test]
async fn logs_of_release_0_1_6_keep_scores_and_answers() {
    assert_keeps_scores_and_answers(&LOG).await;
}

#[tokio::test]
async fn snapshots_of_release_0_1_6_keep_scores_and_answers() {
    assert_keeps_scores_and_answers(&SNAPSHOT).await;
}
