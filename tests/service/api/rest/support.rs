//! The work of support staff: names, hidden rows, corrections and reviews.

use serde_json::{Value, json};
use service_tests::client::Endpoint;
use service_tests::embedded::Server;
use service_tests::response::resolve_relative;

use super::subscriber::Subscriber;

const BOARD: &str = "/v1/boards/b";

/// The season `w1` has ended with a cheater first, and two players tied.
async fn start(seal_after_seconds: Option<u32>) -> (Server, Endpoint) {
    let server = Server::start().await;
    let client = server.client;
    client.put(BOARD, &json!({ "season": "w1", "seal_after_seconds": seal_after_seconds })).await;
    for (player, score) in [("u9", 999), ("ann", 7), ("bea", 7)] {
        client.submit(player, score).await;
    }
    client.post_json("/v1/boards/b/seasons/w1:end", "").await;
    (server, client)
}

fn column(rows: &Value, name: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[name].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_cheater_is_seen_only_by_moderators_also_after_a_restart() {
    let (server, client) = start(None).await;
    client.put("/v1/players/u9/name", &json!({ "display_name": " Kenji " })).await;
    client.put("/v1/hidden/u9", &json!({ "reason": "a\nb" })).await.assert_problem(
        422,
        "out_of_range",
        "not_applied",
        "never",
    );
    assert_eq!(client.put("/v1/hidden/Kenji", &json!({ "reason": "bot" })).await.status, 404);
    assert_eq!(client.put("/v1/hidden/u9", &json!({ "reason": "bot" })).await.json()["boards"], 1);
    client.post_json("/v1/snapshots", "").await;
    let server = Server::start_in(server.stop().await, |_| {}).await;
    let client = server.client;
    for read in [
        "top",
        "top?season=w1",
        "ranks",
        "export",
        "players?name=k",
        "players/ann/around",
        "players/u9",
        "distribution",
    ] {
        let answer = client.get(&format!("{BOARD}/{read}")).await;
        assert!(
            !answer.text().split(|it: char| !it.is_ascii_digit()).any(|it| it == "999"),
            "{answer:?}"
        );
    }
    let found = client.get("/v1/players?name=ken").await.json();
    assert_eq!(
        found["players"],
        json!([{ "player": "u9", "display_name": "Kenji", "banned": false, "hidden": true }])
    );
    let profile = client.get("/v1/players/u9").await.json();
    assert_eq!(column(&profile["scores"], "state"), json!(["open", "ended"]));
    let review = client.get("/v1/boards/b/review?season=previous").await.json();
    assert_eq!(column(&review["rows"], "player"), json!(["ann", "bea"]));
    assert_eq!(review["hidden"][0]["hiding"]["reason"], "bot");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn banned_winner_is_hidden_or_warned_of() {
    for (grace, list, banned) in
        [(Some(3600), "hidden_in", Value::Null), (None, "still_ranked_in", json!(["u9"]))]
    {
        let (server, client) = start(grace).await;
        let ban = client.put("/v1/bans/u9", &json!({ "keep_scores": false })).await.json();
        assert_eq!(
            ban,
            json!({ "player": "u9", "boards": 1, list: [{ "board": "b", "season": "w1", "rank": 1 }] })
        );
        assert_eq!(
            client.post_json("/v1/boards/b/seasons/w1:seal", "").await.json()["banned"],
            banned
        );
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn ban_that_keeps_scores_has_reason_and_time_and_is_lifted_exactly() {
    let (server, client) = start(None).await;
    let top = async |client: Endpoint| client.get("/v1/boards/b/top").await.json()["rows"].take();
    let before = top(client).await;
    let bad = client.put("/v1/bans/ann", &json!({ "keep_scores": true, "reason": "" })).await;
    bad.assert_problem(422, "out_of_range", "not_applied", "never");
    client.put("/v1/bans/ann", &json!({ "keep_scores": true, "reason": "bot" })).await;
    client.post_json("/v1/snapshots", "").await;
    let server = Server::start_in(server.stop().await, |_| {}).await;
    let client = server.client;
    assert_eq!(column(&top(client).await, "player"), json!(["u9", "bea"]));
    let ban = client.get("/v1/bans").await.json()["bans"]["ann"].take();
    assert!(ban["reason"] == "bot" && ban["time_ms"].is_u64(), "{ban}");
    assert_eq!(client.get("/v1/players/ann").await.json()["ban"], ban);
    client.delete("/v1/bans/ann").await;
    assert_eq!(top(client).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn display_name_reaches_cached_pages_and_resumed_streams() {
    let (server, client) = start(None).await;
    let (top, stream) = ("/v1/boards/b/top?n=1", "/v1/boards/b/stream?n=1");
    let before = client.get(top).await.json()["rows"].clone();
    let named = client.put("/v1/players/u9/name", &json!({ "display_name": "Kenji" })).await;
    assert_eq!(client.get(top).await.json()["rows"][0]["display_name"], "Kenji");
    client.delete("/v1/players/u9/name").await;
    assert_eq!(client.get(top).await.json()["rows"], before);
    let mut resumed = Subscriber::start(client.0, stream, Some(named.raft_index())).await.unwrap();
    let row = json!({ "at": 0, "player": "u9", "score": 999, "time_ms": before[0]["time_ms"].as_u64().unwrap() });
    assert_eq!(resumed.next_event().await.unwrap().data_with_times["rows"], json!([row]));
    drop(resumed);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn conditional_correction_ignores_other_players_and_keeps_newer_score() {
    let (server, client) = start(None).await;
    let profile = client.get("/v1/players/ann").await.json();
    let (ann, tag) = ("/v1/boards/b/players/ann", profile["scores"][0]["etag"].as_str().unwrap());
    client.submit("bea", 8).await;
    for status in [200, 412] {
        let headers = [("content-type", "application/json"), ("if-match", tag)];
        assert_eq!(client.send("PUT", ann, &headers, r#"{"score":5}"#).await.status, status);
    }
    for (key, status) in [("one", 200), ("one", 200), ("other", 412)] {
        let headers = [("content-type", "application/json"), ("idempotency-key", key)];
        assert_eq!(
            client.send("PUT", ann, &headers, r#"{"score":4,"if_score":5}"#).await.status,
            status
        );
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn receipt_with_season_ranks_has_first_place_of_new_season() {
    let (server, client) = start(None).await;
    client.put(BOARD, &json!({ "season": "w2" })).await;
    let receipt = client
        .post_json("/v1/boards/b/scores", r#"{"player":"bea","score":1,"season_ranks":true}"#)
        .await
        .json();
    assert_eq!(receipt["rank"], 3);
    assert_eq!(
        receipt["seasons"],
        json!([{ "season": "w2", "kind": "named", "score": 1, "rank": 1, "of": 1 }])
    );
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn long_profile_comes_in_pages() {
    let server = Server::start().await;
    let (client, rules) =
        (server.client, json!({ "windows": ["day", "week", "month"], "season": "s" }));
    for board in 0..201 {
        client.put(&format!("/v1/boards/{board}"), &rules).await;
        client
            .post_json(&format!("/v1/boards/{board}/scores"), r#"{"player":"a/b","score":1}"#)
            .await;
    }
    let first = client.get("/v1/players/a%2Fb").await.json();
    let second = client
        .get(&resolve_relative("/v1/players/-", first["next"].as_str().unwrap()))
        .await
        .json();
    assert_eq!([first, second].map(|it| it["scores"].as_array().unwrap().len()), [1000, 5]);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn conditional_ban_takes_etag_of_any_read_of_all_boards_until_one_changes() {
    let (server, client) = start(None).await;
    let reads = [
        "/v1/boards",
        "/v1/bans",
        "/v1/hidden",
        "/v1/players?name=ann",
        "/v1/players/ann",
        "/v1/boards/b/review",
    ];
    for (number, read) in reads.into_iter().enumerate() {
        let player = format!("cheater{number}");
        let etag = async || client.get(read).await.header("etag").unwrap().to_owned();
        let ban = async |tag: &str| {
            client.send("PUT", &format!("/v1/bans/{player}"), &[("if-match", tag)], "").await.status
        };
        let before_score = etag().await;
        client.submit(&player, 1).await;
        assert_eq!(ban(&before_score).await, 412, "{read}");
        let before_ban = etag().await;
        assert_eq!(ban(&before_ban).await, 200, "{read}");
        assert_eq!(ban(&before_ban).await, 412, "{read}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ban_deletes_scores_only_on_request() {
    let (server, client) = start(None).await;
    for (body, left) in [("", 3), ("{}", 3), (r#"{"keep_scores":false}"#, 2)] {
        let headers = [("content-type", "application/json")];
        assert_eq!(client.send("PUT", "/v1/bans/ann", &headers, body).await.status, 200);
        client.delete("/v1/bans/ann").await;
        assert_eq!(client.get("/v1/boards/b/top").await.json()["of"], left, "{body}");
    }
    server.stop().await;
}

/// A node of 0.1.7 logs a request without a body as the first one here.
#[tokio::test(flavor = "multi_thread")]
async fn ban_retried_across_upgrade_gets_first_answer_and_does_not_act_again() {
    let (server, client) = start(None).await;
    let headers = [("content-type", "application/json"), ("idempotency-key", "k")];
    client.send("PUT", "/v1/bans/ann", &headers, r#"{"keep_scores":false}"#).await;
    client.delete("/v1/bans/ann").await;
    let retry = client.send("PUT", "/v1/bans/ann", &headers, "").await;
    assert_eq!((retry.status.as_u16(), retry.header("idempotency-replayed")), (200, Some("true")));
    let other = client.send("PUT", "/v1/bans/bea", &headers, "").await;
    assert_eq!(other.json()["code"], "idempotency_key_reused");
    assert_eq!(client.get("/v1/bans").await.json()["players"], json!([]));
    server.stop().await;
}
