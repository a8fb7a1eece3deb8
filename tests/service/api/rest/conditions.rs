//! A moderator's change names the player's tag, a false score goes in one step, and a list overwrites scores.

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
    for (key, request) in [
        r#"PUT /v1/players/ann/name {"display_name":"Ann"}"#,
        r#"PUT /v1/boards/b/hidden/ann?season=all {"reason":"why"}"#,
        "DELETE /v1/boards/b/hidden/ann",
        r#"PUT /v1/hidden/ann {"reason":"why"}"#,
        "DELETE /v1/hidden/ann",
        "PUT /v1/bans/ann",
        "DELETE /v1/bans/ann",
        r#"PUT /v1/boards/b/players/ann {"score":4}"#,
        r#"POST /v1/boards/b/players/ann/corrections {"rankings":[{"season":"all","score":3}]}"#,
        "DELETE /v1/boards/b/players/ann",
        r#"PUT /v1/bans/ann {"keep_scores":false}"#,
        "DELETE /v1/players/ann/name",
    ]
    .into_iter()
    .enumerate()
    {
        let (seen, key) = (profile(client).await, key.to_string());
        let condition = ("if-match", seen["etag"].as_str().unwrap());
        assert_eq!(seen["staff_changed_ms"].is_u64(), key != "0");
        client.put("/v1/boards/b/players/bea", &json!({ "score": 1 })).await;
        client.submit("bea", key.parse().unwrap()).await;
        for _ in 0..2 {
            let answer = send(client, request, &[condition, ("idempotency-key", &key)]).await;
            assert_eq!(answer.status, 200, "{request}: {answer:?}");
        }
        let late = send(client, request, &[condition]).await;
        late.assert_problem(412, "condition_failed", "not_applied", "never");
    }
    let tag = profile(client).await["etag"].take();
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
    let present = review().await["rows"][0].take();
    for (seen, code) in [(row, "condition_failed"), (present, "season_sealed")] {
        let condition = ("if-match", seen["player_etag"].as_str().unwrap());
        let late = send(client, "DELETE /v1/boards/b/hidden/ann?season=w1", &[condition]).await;
        assert_eq!(late.json()["code"], code);
    }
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
    assert!(rows[0]["metadata"].is_null());
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn subtraction_keeps_points_that_arrive_meanwhile_and_counts_once() {
    let (server, client) = start(json!({ "operator": "sum" })).await;
    client.submit("ann", 1125).await;
    let seen = profile(client).await;
    let condition = ("if-match", seen["etag"].as_str().unwrap());
    client.submit("ann", 7).await;
    for (points, status) in [(-1000, 422), (1000, 200), (1000, 412)] {
        let body = json!({ "rankings": [{ "season": "all", "subtract": points }] });
        let answer = send(client, &format!("POST {CORRECTIONS} {body}"), &[condition]).await;
        assert_eq!(answer.status, status, "{answer:?}");
    }
    assert_eq!(profile(client).await["scores"][0]["score"], 132);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tag_of_another_player_or_cluster_never_holds() {
    let mut sites = Vec::new();
    for _ in 0..2 {
        let (server, client) = start(json!({})).await;
        client.submit("ann", 5).await;
        sites.push((server, client, profile(client).await["etag"].take()));
    }
    let (client, own, foreign) = (sites[0].1, &sites[0].2, &sites[1].2);
    for (player, tag, status) in [("bea", own, 412), ("ann", foreign, 412), ("ann", own, 200)] {
        let condition = ("if-match", tag.as_str().unwrap());
        let answer = send(client, &format!("PUT /v1/bans/{player}"), &[condition]).await;
        assert_eq!(answer.status, status, "{player} {tag}");
    }
    for (server, ..) in sites {
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tag_of_row_in_if_match_holds_for_correction_and_removal_until_score_changes() {
    let (server, client) = start(json!({ "operator": "sum", "season": "w1" })).await;
    for request in [
        &format!(r#"POST {CORRECTIONS} {{"rankings":[{{"season":"w1","score":1}}]}}"#),
        "DELETE /v1/boards/b/players/ann?season=w1",
    ] {
        client.submit("ann", 5).await;
        let stale = profile(client).await;
        client.submit("ann", 5).await;
        for (seen, status) in [(stale, 412), (profile(client).await, 200)] {
            let condition = ("if-match", seen["scores"][1]["etag"].as_str().unwrap());
            assert_eq!(send(client, request, &[condition]).await.status, status, "{request}");
        }
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn profile_for_one_board_has_only_its_rows() {
    let (server, client) = start(json!({})).await;
    client.submit("ann", 5).await;
    client.post_json("/v1/boards/default/scores", r#"{"player":"ann","score":1}"#).await;
    client.put("/v1/boards/c", &json!({})).await;
    for (board, rows) in [("b", 1), ("c", 0)] {
        let scores =
            client.get(&format!("/v1/players/ann?board={board}")).await.json()["scores"].take();
        assert_eq!(scores.as_array().unwrap().len(), rows, "{scores}");
    }
    assert_eq!(client.get("/v1/players/ann?board=none").await.json()["code"], "unknown_board");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn overwrite_decides_each_row_and_its_retry_gets_first_result() {
    let (server, client) = start(json!({})).await;
    client.submit("ann", 5).await;
    client.submit("bea", 6).await;
    client.put("/v1/hidden/bea", &json!({ "reason": "why" })).await;
    client.put("/v1/bans/eve", &json!({})).await;
    client.put("/v1/players/ann/name", &json!({ "display_name": "Zoë" })).await;
    let names = json!({ "players": ["bea", "eve", "zoe\u{308}", " x"] }).to_string();
    let review = client.post_json("/v1/boards/b/review:batchGet", &names).await.json();
    let [bea, eve, zoe, blank] = [0, 1, 2, 3].map(|at| &review["players"][at]);
    assert_eq!(
        (&bea["score"], &bea["hidden"], &eve["banned"]),
        (&json!(6), &json!(true), &json!(true))
    );
    assert_eq!(*zoe, json!({ "player": "zoë", "namesake": "ann" }));
    assert!(blank["invalid"].is_string() && review["of"] == 1, "{review}");

    let scores = json!([
        { "player": "ann", "score": 1, "if_score": 4 },
        { "player": "bea", "score": 2, "if_score": 6, "metadata": [1] },
        { "player": "eve", "score": 3 },
        { "player": "new", "score": 4 },
    ]);
    let request = format!("POST /v1/boards/b/scores:overwrite {}", json!({ "scores": scores }));
    let first = send(client, &request, &[("idempotency-key", "k")]).await.json();
    let refused = [0, 1]
        .map(|at| &first["refused"][at])
        .map(|it| json!([it["position"], it["error"]["code"]]));
    assert_eq!(
        json!([first["changed"], refused]),
        json!([2, [[0, "condition_failed"], [2, "player_banned"]]])
    );
    assert_eq!(send(client, &request, &[("idempotency-key", "k")]).await.json(), first);

    assert!(client.get("/v1/players/ann?board=b").await.json()["board_changed_ms"].is_u64());

    let one = r#"{"scores":[{"player":"ann","score":1}]}"#;
    let alone = client.post_json("/v1/boards/b/scores:overwrite", one).await.json();
    assert_eq!(alone["refused"][0]["error"]["code"], "condition_failed");
    let nowhere = client.post_json("/v1/boards/b/scores:overwrite?season=w9", one).await;
    assert_eq!(nowhere.json()["code"], "unknown_season");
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

    send(client, r#"PATCH /v1/boards/b {"bounds":{"min":-9,"max":90000}}"#, &[]).await;
    let zero = correct(client, json!([{ "season": "all", "score": 0 }])).await;
    let detail = "The score would be 0:00.000, but the board allows only times of more than zero.";
    assert_eq!(zero.json()["detail"], detail);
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

#[tokio::test(flavor = "multi_thread")]
async fn preview_knows_file_that_has_counted_but_not_one_that_was_refused() {
    let (server, client) = start(json!({ "operator": "sum" })).await;
    let import = async |query: &str, key: Option<&Value>| {
        let key = key.map(|key| ("idempotency-key", key.as_str().unwrap()));
        let headers = Vec::from_iter([("content-type", "text/csv")].into_iter().chain(key));
        let path = format!("/v1/boards/b/import?{query}");
        client.send("POST", &path, &headers, "player,score\nann,5\nbea,6\n".to_owned()).await.json()
    };
    let preview =
        async || import("dry_run=true&changes=true&add=true", None).await["changes"].take();

    let first = preview().await;
    assert_eq!(import("season=w9", Some(&first["idempotency_key"])).await["code"], "season_over");
    let second = preview().await;
    assert!(second["counted_index"].is_null(), "{second}");
    let index =
        import("add=true", Some(&second["idempotency_key"])).await["index"].as_u64().unwrap();
    let third = preview().await;
    assert_eq!(
        json!([third["counted_index"], third["counted_key"]]),
        json!([index, second["idempotency_key"]])
    );

    let again = import("add=true", Some(&third["idempotency_key"])).await["index"].take();
    assert!(again.as_u64() > Some(index) && preview().await["counted_index"] == again, "{again}");
    server.stop().await;
}
