//! A moderator's change names the facts that it rests on, and a false score goes in one step.

use serde_json::{Value, json};
use service_tests::client::Endpoint;
use service_tests::embedded::Server;
use service_tests::response::TestResponse;

const CORRECTIONS: &str = "/v1/boards/b/players/ann/corrections";

async fn start(rules: Value) -> (Server, Endpoint) {
    let server = Server::start().await;
    let client = server.client;
    assert_eq!(client.put("/v1/boards/b", &rules).await.status, 201);
    (server, client)
}

/// Sends a method, a path and perhaps a body, as in `PUT /v1/bans/ann {}`.
async fn send(client: Endpoint, request: &str, headers: &[(&str, &str)]) -> TestResponse {
    let mut parts = request.splitn(3, ' ');
    let [method, path, body] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let headers = [headers, &[("content-type", "application/json")]].concat();
    client.send(method, path, &headers, body.to_owned()).await
}

async fn correct(client: Endpoint, rankings: Value) -> TestResponse {
    client.post_json(CORRECTIONS, &json!({ "rankings": rankings }).to_string()).await
}

async fn profile(client: Endpoint) -> Value {
    client.get("/v1/players/ann").await.json()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_change_takes_its_tag_once_and_its_retry_gets_first_result() {
    let (server, client) = start(json!({})).await;
    client.submit("ann", 5).await;
    for (key, (request, tag)) in [
        (r#"PUT /v1/players/ann/name {"display_name":"Ann"}"#, "/name_etag"),
        (r#"PUT /v1/boards/b/hidden/ann?season=all {"reason":"why"}"#, "/scores/0/hiding_etag"),
        ("DELETE /v1/boards/b/hidden/ann?season=all", "/scores/0/hiding_etag"),
        (r#"PUT /v1/hidden/ann {"reason":"why"}"#, "/hiding_etag"),
        ("DELETE /v1/hidden/ann", "/hiding_etag"),
        ("PUT /v1/bans/ann", "/ban_etag"),
        ("DELETE /v1/bans/ann", "/ban_etag"),
        (r#"PUT /v1/bans/ann {"keep_scores":false}"#, "/deletion_etag"),
        ("DELETE /v1/players/ann/name", "/name_etag"),
    ]
    .into_iter()
    .enumerate()
    {
        let (seen, key) = (profile(client).await, key.to_string());
        let condition = ("if-match", seen.pointer(tag).and_then(Value::as_str).unwrap());
        client.submit("bea", key.parse().unwrap()).await;
        for _ in 0..2 {
            let answer = send(client, request, &[condition, ("idempotency-key", &key)]).await;
            assert_eq!(answer.status, 200, "{request}: {answer:?}");
        }
        let late = send(client, request, &[condition]).await;
        late.assert_problem(412, "condition_failed", "not_applied", "never");
    }
    let tag = profile(client).await["ban_etag"].take();
    let two = format!("{0}, {0}", tag.as_str().unwrap());
    let refused = send(client, "DELETE /v1/bans/ann", &[("if-match", &two)]).await;
    assert_eq!(refused.json()["code"], "invalid_header");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn review_has_ban_dropped_score_and_tag_of_seal() {
    let (server, client) = start(json!({ "season": "w1", "capacity": 1 })).await;
    client.submit("ann", 5).await;
    client.put("/v1/bans/ann", &json!({ "reason": "bot" })).await;
    client.submit("bea", 3).await;
    let review = async || client.get("/v1/boards/b/review?season=w1").await.json();
    let row = review().await["hidden"][0].take();
    assert_eq!(row["ban"]["reason"], "bot");
    assert_eq!(row["would_drop"], json!({ "player": "bea", "score": 3 }));
    client.post_json("/v1/boards/b/seasons/w1:end", "").await;
    let stale = review().await;
    client.delete("/v1/bans/ann").await;
    for (seen, status) in [(stale, 412), (review().await, 200)] {
        let condition = ("if-match", seen["seal_etag"].as_str().unwrap());
        let answer = send(client, "POST /v1/boards/b/seasons/w1:seal", &[condition]).await;
        assert_eq!(answer.status, status);
    }
    let condition = ("if-match", row["hiding_etag"].as_str().unwrap());
    let late = send(client, "DELETE /v1/boards/b/hidden/ann?season=w1", &[condition]).await;
    assert_eq!(late.json()["code"], "season_sealed");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn false_lap_of_banned_player_goes_and_next_lap_counts() {
    let (server, client) = start(json!({ "order": "asc", "season": "w1" })).await;
    let lap = r#"{"player":"ann","score":9001,"metadata":{"replay":"false"}}"#;
    client.post_json("/v1/boards/b/scores", lap).await;
    send(client, r#"PATCH /v1/boards/b {"metadata_bytes_max":1}"#, &[]).await;
    client.put("/v1/bans/ann", &json!({})).await;
    let refused = client.put("/v1/boards/b/players/ann", &json!({ "score": 1 })).await;
    assert!(refused.text().contains("players correct"), "{refused:?}");
    let rows = profile(client).await["scores"].take();
    let rankings = json!([
        { "season": "all", "score": 72_000, "etag": rows[0]["etag"] },
        { "season": "w1", "remove": true, "etag": rows[1]["etag"] },
    ]);
    let corrected = json!([
        { "season": "all", "previous": 9001, "score": 72_000, "rank": 1 },
        { "season": "w1", "previous": 9001, "score": null, "rank": null },
    ]);
    assert_eq!(correct(client, rankings.clone()).await.json()["rankings"], corrected);
    assert_eq!(correct(client, rankings).await.status, 412);
    client.delete("/v1/bans/ann").await;
    client.submit("ann", 72_500).await;
    let rows = profile(client).await["scores"].take();
    assert_eq!((&rows[0]["score"], &rows[1]["score"]), (&json!(72_000), &json!(72_500)));
    assert!(rows[0]["metadata"].is_null() && rows[0]["subtraction_etag"].is_null());
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn subtraction_keeps_points_that_arrive_meanwhile() {
    let (server, client) = start(json!({ "operator": "sum" })).await;
    client.submit("ann", 1125).await;
    let tag = profile(client).await["scores"][0]["subtraction_etag"].take();
    client.submit("ann", 7).await;
    for status in [200, 412] {
        let rankings = json!([{ "season": "all", "subtract": 1000, "etag": tag }]);
        assert_eq!(correct(client, rankings).await.status, status);
    }
    assert_eq!(profile(client).await["scores"][0]["score"], 132);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_correction_says_why_and_changes_nothing() {
    let rules =
        json!({ "format": "time", "decimals": 3, "bounds": { "min": 5000, "max": 90_000 } });
    let (server, client) = start(rules).await;
    client.submit("ann", 9001).await;
    let (before, remove) = (profile(client).await, json!({ "season": "all", "remove": true }));
    for (rankings, code) in [
        (json!([]), "out_of_range"),
        (json!([remove, remove]), "conflicting_parameters"),
        (json!([{ "season": "all" }]), "conflicting_parameters"),
        (json!([{ "season": "all", "score": 6000, "remove": true }]), "conflicting_parameters"),
        (json!([{ "season": "", "remove": true }]), "invalid_name"),
        (json!([{ "season": "all", "subtract": 1 }]), "invalid_rules"),
        (json!([{ "season": "all", "remove": true, "etag": "wrong" }]), "condition_failed"),
        (json!([remove, { "season": "w9", "remove": true }]), "unknown_season"),
    ] {
        assert_eq!(correct(client, rankings.clone()).await.json()["code"], code, "{rankings}");
    }
    for answer in [
        correct(client, json!([{ "season": "all", "score": 1000 }])).await,
        client.put("/v1/boards/b/players/ann", &json!({ "score": 1000 })).await,
    ] {
        let detail = "The score would be 0:01.000, but the board allows 0:05.000 to 1:30.000.";
        assert_eq!(answer.json()["detail"], detail);
    }
    assert_eq!(profile(client).await, before);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sealed_season_keeps_its_ranking_in_all_reads() {
    let (server, client) = start(json!({ "season": "w1" })).await;
    for player in ["ann", "bea"] {
        client.submit(player, 5).await;
    }
    for action in ["end", "seal"] {
        client.post_json(&format!("/v1/boards/b/seasons/w1:{action}"), "").await;
    }
    let switched = send(client, r#"PATCH /v1/boards/b {"ranking":"competition"}"#, &[]).await;
    assert_eq!(switched.status, 200);
    for (season, rank) in [("all", 1), ("w1", 2)] {
        let path = format!("/v1/boards/b/players:batchGet?season={season}");
        let bea = client.post_json(&path, r#"{"players":["ann","bea"]}"#).await.json()["players"]
            [1]
        .take();
        assert_eq!((&bea["rank"], &bea["rank_among"]), (&json!(rank), &json!(rank)));
    }
    assert_eq!(client.get("/v1/boards/b/seasons").await.json()["seasons"][0]["ranking"], "ordinal");
    server.stop().await;
}
