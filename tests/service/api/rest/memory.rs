//! Near its limit on memory, a cluster refuses what would make the state grow, and nothing else.

use std::time::{Duration, Instant};

use http::StatusCode;
use leaderboard_app::node::NodeSettings;
use serde_json::{Value, json};
use service_tests::client::Endpoint;
use service_tests::embedded::{EmbeddedCluster, Server};
use service_tests::polling::TEST_TIMEOUT;
use service_tests::program::{leaderboard_command, run_cli_ok};
use service_tests::response::TestResponse;

use super::members::{add, ready_client};

const LIMIT: u64 = 2 << 20;

fn set_memory_limit(settings: &mut NodeSettings) {
    settings.memory_max = Some(LIMIT);
}

/// Sends a request such as `PUT /path {}`.
async fn send(client: Endpoint, request: &str, key: Option<&str>) -> TestResponse {
    let mut words = request.splitn(3, ' ');
    let [method, target, body] = [(); 3].map(|()| words.next().unwrap_or_default());
    let kind = if target.ends_with("import") { "text/csv" } else { "application/json" };
    let mut headers = vec![("content-type", kind)];
    headers.extend(key.map(|key| ("idempotency-key", key)));
    client.send(method, target, &headers, body.to_owned()).await
}

async fn send_ok(client: Endpoint, request: &str, key: Option<&str>) -> TestResponse {
    let answer = send(client, request, key).await;
    assert!(answer.status.is_success(), "{request}: {answer:?}");
    answer
}

/// Adds players to the new board `b` until they are refused.
async fn fill_memory(client: Endpoint) {
    send_ok(client, "PUT /v1/boards/b {}", None).await;
    for round in 0..100 {
        let score = |number| json!({ "player": format!("p{round}-{number}"), "score": 1 });
        let body = json!({ "scores": (0..500).map(score).collect::<Vec<_>>() });
        let answer = client.post_json("/v1/boards/b/scores", &body.to_string()).await;
        if answer.status != StatusCode::OK {
            return assert_eq!(answer.json()["code"], "memory_full");
        }
    }
    panic!("the memory has no bound");
}

async fn wait_for_memory_field(client: Endpoint, field: &str, value: Value) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while client.get("/v1/cluster").await.json()["memory"][field] != value {
        assert!(Instant::now() < deadline, "{field} is not {value}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

const GROWING: [&str; 7] = [
    r#"POST /add_vote {"player":"new"}"#,
    r#"POST /add_vote {"player":"p0-0"}"#,
    r#"POST /v1/boards/b/scores {"player":"new","score":1}"#,
    r#"POST /v1/boards/b/scores {"scores":[{"player":"p0-0","score":7},{"player":"n","score":1}]}"#,
    r#"PUT /v1/boards/b/players/new {"score":1}"#,
    "POST /v1/boards/b/import player,score\nnew,1\n",
    "PUT /v1/boards/new {}",
];

#[tokio::test(flavor = "multi_thread")]
async fn memory_limit_rejects_only_writes_that_grow_state() {
    let server = Server::start_in(tempfile::tempdir().unwrap(), set_memory_limit).await;
    send_ok(server.client, r#"PUT /v1/boards/top {"capacity":1}"#, None).await;
    send_ok(server.client, r#"POST /v1/boards/top/scores {"player":"a","score":1}"#, None).await;
    server.client.vote("voter", 1).await;
    fill_memory(server.client).await;
    let server = Server::start_in(server.stop().await, set_memory_limit).await;
    let client = server.client;
    wait_for_memory_field(client, "full", json!(true)).await;
    for request in GROWING {
        let answer = send(client, request, Some("k")).await;
        assert_eq!(answer.status, StatusCode::INSUFFICIENT_STORAGE, "{request}: {answer:?}");
        assert_eq!(answer.json()["outcome"], "not_applied");
        assert_eq!(answer.header("idempotency-recorded"), None, "it speaks for this try only");
    }
    for request in [
        r#"POST /v1/players:setNames {"names":[{"player":"voter","display_name":"New"}]}"#,
        r#"POST /v1/boards/b/scores:overwrite {"scores":[{"player":"new","score":1}]}"#,
    ] {
        let answer = send(client, request, None).await;
        assert_eq!(answer.status, StatusCode::INSUFFICIENT_STORAGE, "{request}: {answer:?}");
    }
    for request in [
        r#"POST /add_vote {"player":"voter"}"#,
        r#"POST /v1/boards/b/scores {"player":"p0-0","score":2,"metadata":"longer"}"#,
        r#"POST /v1/boards/top/scores {"player":"successor","score":2}"#,
        r#"PUT /v1/boards/b/players/p0-1 {"score":3}"#,
        r#"PATCH /v1/players/p0-2 {"player":"renamed"}"#,
        "PUT /v1/boards/b {}",
        "GET /v1/boards/b/export",
        "GET /v1/backup",
        "DELETE /v1/players/p0-3",
        "DELETE /v1/boards/b",
    ] {
        send_ok(client, request, None).await;
    }
    send_ok(client, GROWING[0], Some("k")).await;
    wait_for_memory_field(client, "full", json!(false)).await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn idempotent_retry_succeeds_at_memory_limit() {
    let server = Server::start_in(tempfile::tempdir().unwrap(), set_memory_limit).await;
    let client = server.client;
    let several = r#"POST /v1/boards/default/scores {"scores":[{"player":"new","score":1},{"player":"n","score":1}]}"#;
    let writes = [(GROWING[0], "vote"), (several, "several")];
    for (request, key) in writes {
        send_ok(client, request, Some(key)).await;
    }
    send_ok(client, "DELETE /v1/players/new", None).await;
    fill_memory(client).await;
    for (request, key) in writes {
        let again = send_ok(client, request, Some(key)).await;
        assert_eq!(again.header("idempotency-replayed"), Some("true"));
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn full_idempotency_table_rejects_only_large_batches() {
    let tiny = |settings: &mut NodeSettings| settings.memory_max = Some(LIMIT / 2);
    let server = Server::start_in(tempfile::tempdir().unwrap(), tiny).await;
    let scores = vec![json!({ "player": "a", "score": 1 }); 1000];
    let update = format!("POST /v1/boards/default/scores {}", json!({ "scores": scores }));
    let mut key = 0;
    while send(server.client, &update, Some(&format!("k{key}"))).await.status == StatusCode::OK {
        key += 1;
        assert!(key < 400, "the keys have no bound");
    }
    let refused = send(server.client, &update, Some("next")).await.json();
    assert!(refused["detail"].as_str().unwrap().contains("idempotency keys"), "{refused}");
    assert!(refused["detail"].as_str().unwrap().contains("at most 20 scores"), "{refused}");
    let small = format!("POST /v1/boards/default/scores {}", json!({ "scores": scores[..20] }));
    send_ok(server.client, &small, Some("small")).await;
    send_ok(server.client, &update, Some("k0")).await;
    send_ok(server.client, &update, None).await;
    send_ok(server.client, "DELETE /v1/players/a", Some("last")).await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn keys_of_deletions_are_bounded_and_stop_no_node() {
    let tiny = |settings: &mut NodeSettings| settings.memory_max = Some(LIMIT / 8);
    let server = Server::start_in(tempfile::tempdir().unwrap(), tiny).await;
    let delete =
        async |key| send(server.client, "DELETE /v1/players/a", Some(&format!("{key:0128}"))).await;
    let create = async |key| {
        let json = ("content-type", "application/json");
        let headers = [json, ("if-none-match", "*"), ("idempotency-key", key)];
        server.client.send("PUT", "/v1/boards/default/players/b", &headers, r#"{"score":1}"#).await
    };
    assert_eq!(create("first").await.status, StatusCode::OK);
    let mut key = 0;
    while delete(key).await.status == StatusCode::NOT_FOUND {
        key += 1;
        assert!(key < 20_000, "the keys have no bound");
    }
    assert_eq!(delete(key).await.json()["code"], "memory_full");
    assert_eq!(create("second").await.json()["code"], "memory_full");
    assert_eq!(create("first").await.status, StatusCode::OK, "a retry needs no room");
    send_ok(server.client, "PUT /v1/bans/a", None).await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn bans_and_abandoned_restores_stay_within_the_limit() {
    let server = Server::start_in(tempfile::tempdir().unwrap(), set_memory_limit).await;
    let client = server.client;
    let ban = async |number| {
        send(client, &format!(r#"PUT /v1/bans/p{number} {{"reason":"{:0200}"}}"#, 0), None).await
    };
    for number in 0..100 {
        assert_eq!(ban(number).await.status, StatusCode::OK);
    }
    let begin = async |board| {
        let request = format!(
            r#"POST /v1/boards/{board}/restore {{"step":"begin","replace":true,"merge":true}}"#
        );
        send(client, &request, None).await.status
    };
    send_ok(client, "PUT /v1/boards/b {}", None).await;
    assert_eq!(begin("b".to_owned()).await, StatusCode::OK);
    let begun = futures_util::future::join_all((0..15).map(|it| begin(format!("c{it}")))).await;
    assert!(begun.contains(&StatusCode::INSUFFICIENT_STORAGE), "{begun:?}");
    let scores = json!({ "scores": vec![json!({ "player": "ann", "score": 1 }); 1000] });
    for _ in 0..20 {
        send_ok(client, &format!("POST /v1/boards/b/scores {scores}"), None).await;
    }
    let mut number = 100;
    while ban(number).await.status == StatusCode::OK {
        number += 1;
        assert!(number < 2000, "the bans have no bound");
    }
    let used = client.get("/v1/cluster").await.json()["memory"]["used_bytes"].as_u64().unwrap();
    assert!(used < LIMIT + LIMIT / 4, "{used}");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_whose_seasons_would_outgrow_the_node_are_refused() {
    let server = Server::start_in(tempfile::tempdir().unwrap(), set_memory_limit).await;
    let client = server.client;
    let create = |board, kept| {
        format!(
            r#"PUT /v1/boards/{board} {{"windows":["day","week","month"],"seasons_kept":{kept}}}"#
        )
    };
    let keep = |board, kept| format!(r#"PATCH /v1/boards/{board} {{"seasons_kept":{kept}}}"#);
    send_ok(client, &create("a", 400), Some("first")).await;
    send_ok(client, &create("b", 10), None).await;
    for request in [create("c", 400), keep("b", 400)] {
        assert_eq!(send(client, &request, None).await.json()["code"], "memory_full", "{request}");
    }
    for request in [&create("a", 400), GROWING[2], GROWING[6], &keep("a", 10), &keep("b", 400)] {
        send_ok(client, request, None).await;
    }
    let retry = send_ok(client, &create("a", 400), Some("first")).await;
    assert_eq!(retry.header("idempotency-replayed"), Some("true"));
    server.stop().await;
}

/// What fills a game's memory, beside the board `default` with all players.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Shape {
    Leagues,
    RandomPlayers,
    OldSeasons,
    Metadata,
    HiddenRows,
    RemovedPlayers,
}

impl Shape {
    const PLAYERS: usize = 2000;
    const ROWS: usize = 40;

    /// The requests that add the board with this number.
    fn requests(self, number: usize, random: &mut fastrand::Rng) -> Vec<String> {
        let players = match self {
            Self::RandomPlayers => random.choose_multiple(0..Self::PLAYERS, Self::ROWS),
            _ => (0..Self::ROWS).map(|row| (number * Self::ROWS + row) % Self::PLAYERS).collect(),
        };
        let board = format!("/v1/boards/league-{number}");
        let play = self.submission(&board, &players, random);
        let mut requests = vec![format!(r#"PUT {board} {{"season":"first"}}"#), play.clone()];
        let some = players[..5].iter();
        match self {
            Self::OldSeasons => {
                requests.extend([format!(r#"PATCH {board} {{"season":"next"}}"#), play]);
            }
            Self::HiddenRows => requests
                .extend(some.map(|it| format!(r#"PUT /v1/hidden/p{it} {{"reason":"why"}}"#))),
            Self::RemovedPlayers => {
                requests.extend(some.map(|it| format!("DELETE /v1/players/p{it}")));
            }
            Self::Leagues | Self::RandomPlayers | Self::Metadata => {}
        }
        requests
    }

    fn submission(self, board: &str, players: &[usize], random: &mut fastrand::Rng) -> String {
        let score = |player| {
            let mut score = json!({ "player": format!("p{player}"), "score": random.u16(..) });
            if self == Self::Metadata {
                score["metadata"] = json!({ "car": "red" });
            }
            score
        };
        format!(
            "POST {board}/scores {}",
            json!({ "scores": players.iter().map(score).collect::<Value>() })
        )
    }

    async fn fill_memory(self, client: Endpoint) {
        let random = &mut fastrand::Rng::with_seed(1);
        for some in Vec::from_iter(0..Self::PLAYERS).chunks(500) {
            send_ok(client, &Self::Leagues.submission("/v1/boards/default", some, random), None)
                .await;
        }
        for request in (0..200).flat_map(|number| self.requests(number, random)) {
            let answer = send(client, &request, None).await;
            if !answer.status.is_success() {
                return assert_eq!(answer.json()["code"], "memory_full", "{request}");
            }
        }
        panic!("the memory has no bound");
    }
}

async fn used_bytes(client: Endpoint) -> u64 {
    client.get("/v1/cluster").await.json()["memory"]["used_bytes"].as_u64().unwrap()
}

/// Checks that a node takes a score, and counts about as much memory as `before`.
async fn assert_loaded(client: Endpoint, before: u64, case: &str) {
    send_ok(client, r#"POST /add_vote {"player":"p39"}"#, None).await;
    // The last measurement may be older than the load.
    let deadline = Instant::now() + TEST_TIMEOUT;
    while used_bytes(client).await < before - before / 10 {
        assert!(Instant::now() < deadline, "{case}: far less than {before}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let after = used_bytes(client).await;
    assert!(after <= before + before / 50, "{case}: {before}, then {after}");
}

fn limit_memory_and_log(settings: &mut NodeSettings) {
    set_memory_limit(settings);
    settings.raft.trailing_bytes_max = 1; // A new member needs the snapshot.
}

/// Starts a new cluster from a backup of this one.
async fn start_from_backup(client: Endpoint) -> Server {
    let [files, data] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let file = files.path().join("backup");
    run_cli_ok(&format!("backup save {}", file.display()), &client.0.to_string());
    let words = ["backup", "restore", "--cluster=restored", "--id=1", "--peers=1=127.0.0.1:1"];
    let output =
        leaderboard_command(&words).arg(file).arg("--data-dir").arg(data.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    Server::start_in(data, |settings| {
        limit_memory_and_log(settings);
        settings.raft.cluster = "restored".into();
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn full_state_of_any_shape_loads_after_restart_join_and_restore() {
    use Shape::*;
    let check = async |shape: Shape| {
        let mut cluster = EmbeddedCluster::new(1);
        cluster.configure(limit_memory_and_log);
        cluster.start_node(1).await;
        let client = ready_client(&cluster, 1).await;
        shape.fill_memory(client).await;
        let before = used_bytes(client).await;
        let boards = client.get("/v1/boards").await;
        send_ok(client, "POST /v1/snapshots", None).await;
        cluster.stop(1).await;

        cluster.start_node(1).await;
        cluster.start_node(2).await;
        let client = ready_client(&cluster, 1).await;
        assert_eq!(client.get("/v1/boards").await.header("etag"), boards.header("etag"));
        let restored = start_from_backup(client).await;
        assert_eq!(add(&cluster, 2, true).await.status, StatusCode::OK);
        let joined = ready_client(&cluster, 2).await;
        for (how, client) in [("restart", client), ("join", joined), ("restore", restored.client)] {
            assert_loaded(client, before, &format!("{shape:?}, {how}")).await;
        }
        restored.stop().await;
        cluster.stop(2).await;
        cluster.stop(1).await;
    };
    let shapes = [Leagues, RandomPlayers, OldSeasons, Metadata, HiddenRows, RemovedPlayers];
    futures_util::future::join_all(shapes.map(check)).await;
}
