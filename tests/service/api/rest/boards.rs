//! Boards follow their rules, from creation to deletion.

use std::time::{Instant, UNIX_EPOCH};

use http::StatusCode;
use serde_json::{Value, json};
use service_tests::embedded::Server;
use service_tests::polling::TEST_TIMEOUT;
use service_tests::response::{TestResponse, resolve_relative};

use super::subscriber::PAUSE;

const JSON: (&str, &str) = ("content-type", "application/json");

fn assert_rejected(answer: &TestResponse, status: u16, code: &str) {
    assert_eq!((answer.status.as_u16(), &answer.json()["code"]), (status, &json!(code)));
    assert_eq!(answer.header("content-type"), Some("application/problem+json"));
}

#[tokio::test(flavor = "multi_thread")]
async fn boards_are_created_changed_and_deleted() {
    let server = Server::start().await;
    let client = server.client;
    let made = client.put("/v1/boards/b", &json!({ "order": "asc", "capacity": 5 })).await;
    assert_eq!(
        (made.status, made.json()),
        (StatusCode::CREATED, json!({ "board": "b", "created": true }))
    );
    let patch = json!({ "capacity": null, "bounds": { "min": 0, "max": 9 }, "windows": ["week"] });
    let changed = client.send("PATCH", "/v1/boards/b", &[JSON], patch.to_string()).await;
    assert_eq!((changed.status, &changed.json()["created"]), (StatusCode::OK, &json!(false)));
    let board = client.get("/v1/boards/b").await;
    let expected = json!({
        "board": "b", "operator": "best", "order": "asc", "ranking": "ordinal", "capacity": null,
        "bounds": { "min": 0, "max": 9 }, "metadata_bytes_max": 256, "windows": ["week"],
        "season": null, "seasons_kept": 10, "named_seasons_kept": 400, "players": 0, "created_index": board.json()["created_index"],
        "utc_offset_minutes": 0, "week_start": "monday", "season_until_ms": null,
        "seal_after_seconds": null, "format": "number", "decimals": 0,
        "submission_bounds": { "min": -9_007_199_254_740_991_i64, "max": 9_007_199_254_740_991_i64 },
    });
    assert_eq!(board.json(), expected);
    assert!(board.raft_index() >= changed.raft_index());
    let boards = client.get("/v1/boards").await.json();
    assert_eq!(boards["boards"][0], expected);
    assert_eq!(
        (&boards["boards"][1]["board"], &boards["boards"][1]["operator"]),
        (&json!("default"), &json!("sum"))
    );

    assert_eq!(client.put("/v1/boards/b", &json!({ "order": null })).await.status, StatusCode::OK);
    assert_eq!(client.get("/v1/boards/b").await.json()["order"], "desc");
    assert_eq!(client.put("/v1/boards/default", &json!({})).await.status, StatusCode::OK);
    let only_new = [JSON, ("if-none-match", "*")];
    assert_rejected(
        &client.send("PUT", "/v1/boards/b", &only_new, "{}").await,
        412,
        "board_exists",
    );

    client.submit("a", 1).await;
    let other = json!({ "order": "asc" });
    assert_rejected(&client.put("/v1/boards/b", &other).await, 409, "board_not_empty");
    assert_rejected(&client.put("/v1/boards/default", &other).await, 409, "board_of_votes");
    assert_rejected(&client.delete("/v1/boards/default").await, 409, "board_of_votes");
    let gone = client.delete("/v1/boards/b").await;
    assert_eq!(
        (gone.status, gone.json()),
        (StatusCode::OK, json!({ "board": "b", "deleted": true }))
    );
    for (method, target, body) in [
        ("DELETE", "/v1/boards/b", ""),
        ("PATCH", "/v1/boards/b", "{}"),
        ("GET", "/v1/boards/b", ""),
        ("GET", "/v1/boards/b/seasons", ""),
        ("POST", "/v1/boards/b/scores", r#"{"player":"a","score":1}"#),
        ("POST", "/v1/boards/b/scores", r#"{"scores":[{"player":"a","score":1}]}"#),
        ("GET", "/v1/boards/b/top", ""),
        ("GET", "/v1/boards/b/ranks", ""),
        ("GET", "/v1/boards/b/distribution?season=week", ""),
        ("GET", "/v1/boards/b/players/a", ""),
        ("GET", "/v1/boards/b/players/a/around", ""),
        ("POST", "/v1/boards/b/players:batchGet", r#"{"players":["a"]}"#),
        ("DELETE", "/v1/boards/b/players/a", ""),
    ] {
        let answer = client.send(method, target, &[JSON], body).await;
        assert_rejected(&answer, 404, "unknown_board");
        assert!(answer.raft_index() > 0, "unknown as of an index");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn score_submission_follows_board_rules() {
    let server = Server::start().await;
    let client = server.client;
    client.put("/v1/boards/b", &json!({ "capacity": 2, "bounds": { "min": 0, "max": 100 } })).await;
    let sent = r#"{"player":"a","score":5,"metadata":{ "car" : [1.50, "x y"] }}"#;
    let first = client.post_json("/v1/boards/b/scores", sent).await;
    let term: u64 = first.header("raft-term").unwrap().parse().unwrap();
    let expected = format!(
        r#"{{"index":{},"term":{term},"player":"a","previous":null,"score":5,"improved":true,"rank":1,"of":1}}"#,
        first.raft_index()
    );
    assert_eq!(first.body, expected, "fields and their order are fixed");
    let worse = client.submit("a", 3).await;
    assert_eq!(
        (&worse["improved"], &worse["score"], &worse["previous"]),
        (&json!(false), &json!(5), &json!(5))
    );
    client.submit("b", 7).await;
    let no_room = client.submit("c", 1).await;
    assert_eq!((&no_room["rank"], &no_room["of"]), (&json!(null), &json!(2)));
    let top = client.get("/v1/boards/b/top").await;
    let expected = r#"{"board":"b","season":"all","of":2,"rows":[{"rank":1,"player":"b","score":7},{"rank":2,"player":"a","score":5,"metadata":{"car":[1.50,"x y"]}}],"next":null}"#;
    assert_eq!(top.without_times().body, expected, "metadata digit for digit");
    let beyond = client.post_json("/v1/boards/b/scores", r#"{"player":"a","score":101}"#).await;
    assert_rejected(&beyond, 422, "score_out_of_bounds");
    let long = json!({ "player": "a", "score": 9, "metadata": "x".repeat(255) }).to_string();
    assert_rejected(
        &client.post_json("/v1/boards/b/scores", &long).await,
        422,
        "metadata_too_long",
    );
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn penalty_beyond_seasons_score_is_refused_with_mention_of_seasons() {
    let server = Server::start().await;
    let client = server.client;
    client.put("/v1/boards/b", &json!({ "operator": "sum", "bounds": { "min": 0 } })).await;
    client.submit("a", 500).await;
    let rules = json!({ "operator": "sum", "bounds": { "min": 0 }, "season": "summer" });
    client.put("/v1/boards/b", &rules).await;
    client.submit("a", 30).await;
    let refused = client.post_json("/v1/boards/b/scores", r#"{"player":"a","score":-50}"#).await;
    assert_rejected(&refused, 422, "score_out_of_bounds");
    let advice = "in each open season. In the ranking that has refused it, the score stays 30.";
    let detail = refused.json()["detail"].to_string();
    assert!(detail.contains(advice), "{detail}");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn score_batch_is_idempotent_and_allows_partial_failure() {
    let server = Server::start().await;
    let client = server.client;
    client.put("/v1/boards/b", &json!({ "bounds": { "min": 0, "max": 9 } })).await;
    let scores = json!({ "scores": [
        { "player": "a", "score": 5 }, { "player": "b", "score": 10 }, { "player": "c", "score": 7 },
    ] });
    let send = |key, body: &Value| {
        let body = body.to_string();
        async move {
            let headers = [JSON, ("idempotency-key", key)];
            client.send("POST", "/v1/boards/b/scores", &headers, body).await
        }
    };
    let first = send("k", &scores).await;
    let results = first.json()["results"].clone();
    assert_eq!((&results[0]["rank"], &results[2]["rank"]), (&json!(1), &json!(1)));
    assert_eq!(
        (&results[1]["player"], &results[1]["error"]["code"]),
        (&json!("b"), &json!("score_out_of_bounds"))
    );
    assert_eq!(results.as_array().unwrap().len(), 3);
    let again = send("k", &scores).await;
    assert_eq!(again.header("idempotency-replayed"), Some("true"));
    assert_eq!((again.body, again.status), (first.body, StatusCode::OK));
    assert_rejected(
        &send("k", &json!({ "player": "a", "score": 5 })).await,
        422,
        "idempotency_key_reused",
    );

    // So do those that no board would take.
    let bad = json!({ "scores": [
        { "player": "", "score": 2 }, { "player": "d", "score": 1 }, { "player": "e", "score": "1" },
        { "score": 3 }, 4, { "player": "f", "scroe": 5 }, { "player": "g", "score": 1.5 },
        { "player": "h", "score": 1, "metadata": "x".repeat(5000) },
    ] });
    let answer = send("l", &bad).await;
    assert_eq!(answer.status, StatusCode::OK);
    let results = answer.json()["results"].clone();
    let told: Vec<_> = results
        .as_array()
        .unwrap()
        .iter()
        .map(|result| (result["player"].as_str(), result["error"]["code"].as_str()))
        .collect();
    let expected = [
        (Some(""), Some("invalid_name")),
        (Some("d"), None),
        (Some("e"), Some("wrong_type")),
        (None, Some("missing_parameter")),
        (None, Some("wrong_type")),
        (Some("f"), Some("unknown_parameter")),
        (Some("g"), Some("wrong_type")),
        (Some("h"), Some("metadata_too_long")),
    ];
    assert_eq!(told, expected);
    let detail = "`scores[2].score` must be a whole number, not a string.";
    assert_eq!(results[2]["error"]["detail"], detail);
    assert_eq!(client.get("/v1/boards/b").await.json()["players"], 3);
    assert_eq!(send("l", &bad).await.body, answer.body);
    let none = send("n", &json!({ "scores": [{}] })).await;
    assert_eq!(none.json()["results"][0]["error"]["code"], "missing_parameter");
    let many = json!({ "scores": vec![json!({ "player": "z", "score": 1 }); 1001] });
    assert_rejected(&send("m", &many).await, 422, "out_of_range");
    let many = json!({ "scores": vec![json!({ "player": "z", "score": 1 }); 1000] });
    assert_eq!(send("m", &many).await.json()["results"].as_array().unwrap().len(), 1000);
    server.stop().await;
}

/// As Java writes them.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn integer_score_with_exponent_is_accepted() {
    let server = Server::start().await;
    let client = server.client;
    client.put("/v1/boards/b", &json!({})).await;
    let sent = r#"{"player":"ada","score":1.25E7}"#;
    let counted = client.post_json("/v1/boards/b/scores", sent).await;
    assert_eq!(counted.json()["score"], 12_500_000);
    let fraction = r#"{"player":"ada","score":1.5E0}"#;
    let answer = client.post_json("/v1/boards/b/scores", fraction).await;
    assert_rejected(&answer, 400, "wrong_type");
    let detail = "`score` must be a whole number, not `1.5E0`. Use a smaller unit, such as \
        milliseconds for seconds.";
    assert_eq!(answer.json()["detail"], detail);
    server.stop().await;
}

/// Otherwise a late copy of the request might count after the client was told that it did not.
#[tokio::test(flavor = "multi_thread")]
async fn rejected_batch_needs_new_idempotency_key() {
    let server = Server::start().await;
    let client = server.client;
    let body = r#"{"scores":[{"player":"a","score":1},{"player":"b","score":2}]}"#;
    let send = |key| async move {
        let headers = [JSON, ("idempotency-key", key)];
        client.send("POST", "/v1/boards/b/scores", &headers, body).await
    };
    assert_eq!(send("k").await.header("idempotency-recorded"), Some("true"));
    client.put("/v1/boards/b", &json!({})).await;
    assert_rejected(&send("k").await, 404, "unknown_board");
    let counted = send("l").await;
    assert_eq!((counted.status, counted.header("idempotency-replayed")), (StatusCode::OK, None));
    let again = send("l").await;
    assert_eq!(again.header("idempotency-replayed"), Some("true"));
    assert_eq!(again.body, counted.body);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fully_invalid_batch_does_not_consume_idempotency_key() {
    let server = Server::start().await;
    let scores = r#"{"scores":[{"player":"NAME","score":1}]}"#;
    for (path, media, body, refusal) in [
        ("scores", JSON.1, scores, (StatusCode::OK, Some("false"))),
        (
            "import?add=true",
            "text/csv",
            "player,score\nNAME,1\n",
            (StatusCode::UNPROCESSABLE_ENTITY, None),
        ),
    ] {
        let target = format!("/v1/boards/default/{path}");
        let headers = [("content-type", media), ("idempotency-key", path)];
        for (name, expected) in
            [("n".repeat(1000), refusal), ("a".to_owned(), (StatusCode::OK, None))]
        {
            let answer =
                server.client.send("POST", &target, &headers, body.replace("NAME", &name)).await;
            assert_eq!(
                (answer.status, answer.header("idempotency-recorded")),
                expected,
                "{answer:?}"
            );
            assert_eq!(answer.header("idempotency-replayed"), None, "{answer:?}");
        }
    }
    server.stop().await;
}

/// A request: method, target and body.
type WriteRequest = (&'static str, &'static str, &'static str);

/// Refused requests, the code of each refusal, and the writes that remove its reason.
const REFUSED_CHANGES: [(WriteRequest, &str, &[WriteRequest]); 9] = [
    (("DELETE", "/v1/boards/b", "{}"), "unknown_board", &[("PUT", "/v1/boards/b", "{}")]),
    (("PUT", "/v1/boards/c", "{}"), "too_many_boards", &[("DELETE", "/v1/boards/b", "{}")]),
    (("PATCH", "/v1/boards/b", "{}"), "unknown_board", &[("PUT", "/v1/boards/b", "{}")]),
    (
        ("DELETE", "/v1/players/a", "{}"),
        "unknown_player",
        &[("PUT", "/v1/boards/b/players/a", ONE)],
    ),
    (
        ("PUT", "/v1/boards/b/players/y?season=s", ONE),
        "unknown_season",
        &[
            ("PATCH", "/v1/boards/b", r#"{"season":"s"}"#),
            ("POST", "/v1/boards/b/scores", r#"{"player":"z","score":1}"#),
        ],
    ),
    (
        ("DELETE", "/v1/boards/b/players/a?season=s", "{}"),
        "unknown_player",
        &[
            ("PUT", "/v1/boards/b/players/a?season=s", ONE),
            ("PATCH", "/v1/boards/b", r#"{"season":null}"#),
        ],
    ),
    (
        ("PATCH", "/v1/players/a", r#"{"player":"z"}"#),
        "player_exists",
        &[("PATCH", "/v1/players/z", r#"{"player":"x"}"#)],
    ),
    (
        ("PUT", "/v1/boards/b/players/a?season=s", r#"{"score":3,"if_score":2}"#),
        "condition_failed",
        &[("PUT", "/v1/boards/b/players/a?season=s", r#"{"score":2}"#)],
    ),
    (
        ("PATCH", "/v1/boards/b", r#"{"order":"asc"}"#),
        "board_not_empty",
        &[("DELETE", "/v1/boards/b", "{}"), ("PUT", "/v1/boards/b", "{}")],
    ),
];

const ONE: &str = r#"{"score":1}"#;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn retry_with_same_idempotency_key_replays_rejection() {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::start_in(directory, |settings| settings.boards_max = 2).await;
    let client = server.client;
    for (number, ((method, target, body), code, cure)) in REFUSED_CHANGES.into_iter().enumerate() {
        let key = number.to_string();
        let headers = [JSON, ("idempotency-key", &key)];
        let first = client.send(method, target, &headers, body).await;
        for (method, target, body) in cure {
            let cured = client.send(method, target, &[JSON], *body).await;
            assert!(cured.status.is_success(), "{cured:?}");
        }
        let late = client.send(method, target, &headers, body).await;
        for answer in [first, late] {
            assert_eq!(answer.json()["code"], code, "{method} {target}");
            assert_eq!(answer.header("idempotency-recorded"), Some("true"), "{method} {target}");
        }
    }
    let without_key = client.delete("/v1/boards/none").await;
    let reused = client.send("DELETE", "/v1/boards/none", &[("idempotency-key", "0")], "").await;
    for (answer, status) in [(without_key, 404), (reused, 422)] {
        assert_eq!((answer.status.as_u16(), answer.header("idempotency-recorded")), (status, None));
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn conditional_write_requires_matching_etag() {
    let server = Server::start().await;
    let client = server.client;
    client.put("/v1/boards/b", &json!({})).await;
    client.submit("a", 1).await;
    let read = client.get("/v1/boards/b/players/a").await;
    let tag = read.header("etag").unwrap();
    let put = r#"{"score":7}"#;
    let writes = [
        ("DELETE", "/v1/boards/b", ""),
        ("PATCH", "/v1/boards/b", "{}"),
        ("PUT", "/v1/boards/b", "{}"),
        ("PUT", "/v1/boards/new", "{}"),
        ("PUT", "/v1/boards/b/players/a", put),
        ("DELETE", "/v1/boards/b/players/a", ""),
        ("DELETE", "/v1/players/a", ""),
        ("PATCH", "/v1/players/a", r#"{"player":"z"}"#),
        ("POST", "/v1/boards/b/scores", r#"{"player":"a","score":9}"#),
        ("POST", "/add_vote", r#"{"player":"a","score":9}"#),
    ];
    for (method, target, body) in writes {
        for wrong in ["\"wrong\"", &format!("W/{tag}")] {
            let answer = client.send(method, target, &[JSON, ("if-match", wrong)], body).await;
            assert_rejected(&answer, 412, "condition_failed");
        }
    }
    assert_eq!(client.get("/v1/boards/b/players/a").await.header("etag"), Some(tag));
    let (right, any) = (format!("\"other\", {tag}"), "*");
    let headers = [JSON, ("if-match", &*right)];
    let set = client.send("PUT", "/v1/boards/b/players/a", &headers, put).await;
    assert_eq!(set.json()["score"], 7);
    let stale = client.send("DELETE", "/v1/boards/b", &[("if-match", &right)], "").await;
    assert_rejected(&stale, 412, "condition_failed");
    let missing = client.send("DELETE", "/v1/boards/new", &[("if-match", &right)], "").await;
    assert_rejected(&missing, 404, "unknown_board");
    let boards = client.get("/v1/boards").await;
    let all = boards.header("etag").unwrap();
    let removed = client.send("DELETE", "/v1/players/a", &[("if-match", all)], "").await;
    assert_eq!(removed.status, StatusCode::OK);
    let deleted = client.send("DELETE", "/v1/boards/b", &[("if-match", any)], "").await;
    assert_eq!(deleted.status, StatusCode::OK);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn admin_corrections_set_rename_and_remove_players() {
    let server = Server::start().await;
    let client = server.client;
    client.put("/v1/boards/b", &json!({ "season": "spring", "operator": "sum" })).await;
    for (player, score) in [("ann", 5), ("bea", 5), ("cat", 5)] {
        client.submit(player, score).await;
    }
    let summer = json!({ "season": "summer" }).to_string();
    client.send("PATCH", "/v1/boards/b", &[JSON], summer).await;
    client.submit("bea", 1).await;
    let rows = |season: &'static str| async move {
        let top = client.get(&format!("/v1/boards/b/top?season={season}")).await.json();
        let row = |row: &Value| format!("{} {}", row["player"].as_str().unwrap(), row["score"]);
        top["rows"].as_array().unwrap().iter().map(row).collect::<Vec<_>>()
    };
    let bea = "/v1/boards/b/players/bea";
    let set = client.put(&format!("{bea}?season=current"), &json!({ "score": 3 })).await.json();
    assert_eq!((&set["previous"], &set["score"], &set["rank"]), (&json!(1), &json!(3), &json!(1)));
    let set = client.put(bea, &json!({ "score": 4 })).await.json();
    assert_eq!((&set["previous"], &set["score"], &set["rank"]), (&json!(6), &json!(4), &json!(3)));
    assert_eq!(rows("all").await, ["ann 5", "cat 5", "bea 4"]);
    assert_eq!(rows("summer").await, ["bea 3"]);
    assert_eq!(rows("spring").await, ["ann 5", "bea 5", "cat 5"]);

    let rename = |from: &'static str, to: &'static str| async move {
        let body = json!({ "player": to }).to_string();
        client.send("PATCH", &format!("/v1/players/{from}"), &[JSON], body).await
    };
    assert_rejected(&rename("bea", "cat").await, 409, "player_exists");
    assert_rejected(&rename("dan", "eve").await, 404, "unknown_player");
    assert_eq!(rename("bea", "zoë").await.json(), json!({ "player": "zoë", "boards": 1 }));
    assert_eq!(rows("spring").await, ["ann 5", "zoë 5", "cat 5"]);

    let zoe = "/v1/boards/b/players/zo%C3%AB";
    let removed = client.delete(&format!("{zoe}?season=current")).await;
    assert_eq!(removed.json(), json!({ "player": "zoë", "boards": 1 }));
    assert_eq!(rows("summer").await, Vec::<String>::new());
    assert_eq!(rows("spring").await, ["ann 5", "zoë 5", "cat 5"]);
    assert_rejected(&client.delete(&format!("{zoe}?season=current")).await, 404, "unknown_player");
    assert_rejected(&client.delete(&format!("{zoe}?season=week")).await, 404, "unknown_season");
    assert_rejected(&client.delete(&format!("{zoe}?season=all")).await, 422, "out_of_range");
    assert_rejected(
        &client.put(&format!("{zoe}?season=week"), &json!({ "score": 1 })).await,
        404,
        "unknown_season",
    );
    assert_eq!(rows("all").await, ["ann 5", "cat 5", "zoë 4"]);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn seasons_have_separate_rankings() {
    let server = Server::start().await;
    let client = server.client;
    client.put("/v1/boards/b", &json!({ "season": "spring", "windows": ["month"] })).await;
    client.submit("a", 5).await;
    let seasons = client.get("/v1/boards/b/seasons").await.json();
    let names = |seasons: &Value| {
        let name = |season: &Value| season["season"].as_str().unwrap().to_owned();
        seasons["seasons"].as_array().unwrap().iter().map(name).collect::<Vec<_>>()
    };
    let month = names(&seasons)[0].clone();
    assert_eq!(names(&seasons)[1], "spring");
    assert_eq!(
        (&seasons["seasons"][1]["open"], &seasons["seasons"][1]["until_ms"]),
        (&json!(true), &json!(null))
    );
    let patch = json!({ "season": "summer" }).to_string();
    client.send("PATCH", "/v1/boards/b", &[JSON], patch).await;
    client.submit("b", 3).await;
    for (season, players) in
        [("all", 2), ("current", 1), ("spring", 1), ("summer", 1), ("month", 2), (&*month, 2)]
    {
        let top = client.get(&format!("/v1/boards/b/top?season={season}")).await.json();
        assert_eq!(top["of"], players, "{season}: {top}");
    }
    assert_eq!(client.get("/v1/boards/b/top?season=month").await.json()["season"], *month);
    assert_rejected(&client.get("/v1/boards/b/top?season=week").await, 404, "unknown_season");
    assert_rejected(
        &client.get("/v1/boards/b/players/b?season=spring").await,
        404,
        "unknown_player",
    );

    let to = |season: &str| json!({ "player": "c", "score": 4, "season": season }).to_string();
    let late = client.post_json("/v1/boards/b/scores", &to("spring")).await;
    assert_rejected(&late, 409, "season_over");
    assert_rejected(
        &client.post_json("/v1/boards/b/scores", &to("current")).await,
        422,
        "invalid_name",
    );
    assert_eq!(client.post_json("/v1/boards/b/scores", &to("summer")).await.json()["rank"], 1);
    assert_eq!(client.post_json("/v1/boards/b/scores", &to(&month)).await.json()["rank"], 2);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn score_edit_in_over_capacity_ended_season_evicts_nobody() {
    let server = Server::start().await;
    let client = server.client;
    let patch = |change: Value| async move {
        let changed = client.send("PATCH", "/v1/boards/b", &[JSON], change.to_string()).await;
        assert_eq!(changed.status, StatusCode::OK, "{changed:?}");
    };
    client.put("/v1/boards/b", &json!({ "season": "spring" })).await;
    for (player, score) in [("a", 3), ("b", 2), ("c", 1)] {
        client.submit(player, score).await;
    }
    patch(json!({ "season": "summer" })).await;
    patch(json!({ "capacity": 1 })).await;
    let score = json!({ "score": 9 });
    let correct = || client.put("/v1/boards/b/players/c?season=spring", &score);
    assert_eq!(correct().await.json()["rank"], 1);
    assert_eq!(client.get("/v1/boards/b/top?season=spring").await.json()["of"], 3);
    server.stop().await;
}

/// The order in which seasons have ended, their times and the bans are in no digest of a board.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn etag_changes_with_answer_although_board_digest_does_not() {
    let server = Server::start().await;
    let client = server.client;
    let change = async |path: &str| {
        let answer = client.send("POST", &format!("/v1/boards/b/seasons/{path}"), &[], "").await;
        assert_eq!(answer.status, StatusCode::OK, "{answer:?}");
    };
    client.put("/v1/boards/b", &json!({ "season": "spring" })).await;
    client.submit("a", 1).await;
    client.put("/v1/boards/b", &json!({ "season": "summer" })).await;
    client.submit("a", 2).await;
    change("summer:end").await;
    let status = async |target: &str, tag: &str| {
        client.send("GET", target, &[("if-none-match", tag)], "").await.status
    };
    let mut tags = Vec::new();
    for target in [
        "/v1/boards/b/top?season=previous",
        "/v1/boards/b/players/a?season=previous",
        "/v1/boards/b/seasons",
        "/v1/bans",
    ] {
        let tag = client.get(target).await.header("etag").unwrap().to_owned();
        assert_eq!(status(target, &tag).await, StatusCode::NOT_MODIFIED, "{target}");
        tags.push((target, tag));
    }
    // A season that ends by its time brings back the digest that the board had before.
    change("spring:reopen").await;
    let (deadline, mut is_planned) = (Instant::now() + TEST_TIMEOUT, false);
    while client.get(tags[0].0).await.json()["season"] != "spring" {
        assert!(Instant::now() < deadline, "the season does not end");
        if !is_planned {
            let soon = UNIX_EPOCH.elapsed().unwrap().as_millis() + 300;
            let rules = json!({ "season_until_ms": soon }).to_string();
            is_planned =
                client.send("PATCH", "/v1/boards/b", &[JSON], rules).await.status.is_success();
        }
        tokio::time::sleep(PAUSE).await;
    }
    client.send("PUT", "/v1/bans/eve", &[], "").await;
    for (target, tag) in &tags {
        assert_eq!(status(target, tag).await, StatusCode::OK, "{target}");
    }
    let tag = client.get(tags[0].0).await.header("etag").unwrap().to_owned();
    let deleted = client.send("DELETE", "/v1/boards/b", &[("if-match", &tag)], "").await;
    assert_eq!(deleted.status, StatusCode::OK, "the tag of a season names the board's state");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn percent_encoded_names_work_in_paths() {
    let server = Server::start().await;
    let client = server.client;
    let (board, player) = ("/v1/boards/a%2Fb%20%C3%BC%3F", "players/...%2F%25%23+x");
    assert_eq!(client.put(board, &json!({})).await.json()["board"], "a/b ü?");
    let body = json!({ "player": ".../%#+x", "score": 1 }).to_string();
    for other in [&*body, r#"{"player":"b","score":1}"#] {
        assert_eq!(
            client.post_json(&format!("{board}/scores"), other).await.status,
            StatusCode::OK
        );
    }
    let one = client.get(&format!("{board}/{player}")).await.json();
    assert_eq!((&one["player"], &one["rank"]), (&json!(".../%#+x"), &json!(1)));
    let top = format!("{board}/top?n=1");
    let next = client.get(&top).await.json()["next"].clone();
    assert_eq!(
        client.get(&resolve_relative(&top, next.as_str().unwrap())).await.json()["rows"][0]["player"],
        "b"
    );
    assert_eq!(client.delete(&format!("{board}/{player}")).await.json()["boards"], 1);
    assert_rejected(
        &client.get(&format!("{board}/players/%FF")).await,
        400,
        "malformed_parameters",
    );
    assert_rejected(&client.get("/v1/boards/%0A").await, 422, "invalid_name");
    assert_rejected(
        &client.get(&format!("/v1/boards/{}", "x".repeat(65))).await,
        422,
        "invalid_name",
    );
    assert_rejected(&client.delete("/v1/cluster/members/%FF").await, 400, "malformed_parameters");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn board_list_is_paginated_and_board_count_is_capped() {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::start_in(directory, |settings| settings.boards_max = 4).await;
    let client = server.client;
    for board in ["b", "a b", "c"] {
        let target = format!("/v1/boards/{}", board.replace(' ', "%20"));
        assert_eq!(client.put(&target, &json!({})).await.status, StatusCode::CREATED);
    }
    assert_rejected(&client.put("/v1/boards/e", &json!({})).await, 409, "too_many_boards");
    let changed = client.put("/v1/boards/b", &json!({ "capacity": 3 })).await;
    assert_eq!(changed.status, StatusCode::OK);

    let all = client.get("/v1/boards").await.json();
    assert_eq!(all.get("next"), None, "clients that know no pages get what they always got");
    let mut listed = Vec::new();
    let mut next = Some("/v1/boards?n=1&consistency=stale".to_owned());
    while let Some(target) = next {
        let answer = client.get(&target).await;
        let page = answer.json();
        listed.extend(page["boards"].as_array().unwrap().clone());
        next = page["next"].as_str().map(str::to_owned);
        let link = next.as_ref().map(|next| format!("<{next}>; rel=\"next\""));
        assert_eq!(answer.header("link").map(str::to_owned), link);
    }
    assert_eq!(json!(listed), all["boards"]);
    assert_eq!(listed.len(), 4);
    assert_rejected(&client.get("/v1/boards?cursor=").await, 400, "invalid_cursor");
    assert_rejected(&client.get("/v1/boards?n=1001").await, 422, "out_of_range");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn new_names_are_normalized_and_confusables_rejected() {
    let server = Server::start().await;
    let client = server.client;
    let scores = json!({ "scores": [
        { "player": "anna", "score": 1 },
        { "player": "anna ", "score": 2 },
        { "player": "an\u{200b}na", "score": 3 },
        { "player": "zoe\u{308}", "score": 4 },
        { "player": "zoë", "score": 5 },
    ]});
    let answer = client.post_json("/v1/boards/default/scores", &scores.to_string()).await.json();
    let told: Vec<_> = answer["results"]
        .as_array()
        .unwrap()
        .iter()
        .map(|result| {
            let code = result["error"]["code"].as_str();
            code.map_or_else(|| result["score"].to_string(), str::to_owned)
        })
        .collect();
    assert_eq!(told, ["1", "invalid_name", "invalid_name", "4", "9"]);
    let both = client.get("/v1/boards/default/players/zoe%CC%88").await.json();
    assert_eq!((&both["player"], &both["score"]), (&json!("zoë"), &json!(9)));
    let vote = client.post_json("/add_vote", r#"{"player":" anna"}"#).await;
    assert_rejected(&vote, 422, "invalid_name");
    for board in ["race%20", "%2e%2e", "..%2Fplayers"] {
        assert_rejected(
            &client.put(&format!("/v1/boards/{board}"), &json!({})).await,
            422,
            "invalid_name",
        );
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_id_with_dot_segment_is_refused_on_every_route() {
    let server = Server::start().await;
    let client = server.client;
    client.vote("ann", 1).await;
    for (method, target, body) in [
        ("POST", "/add_vote", r#"{"player":"../boards/cup"}"#),
        ("POST", "/v1/boards/default/scores", r#"{"player":"a\\..\\b","score":1}"#),
        ("PUT", "/v1/boards/default/players/-?player=..", r#"{"score":1}"#),
        ("PATCH", "/v1/players/ann", r#"{"player":"a/./b"}"#),
        ("PUT", "/v1/players/-/name?player=a/..", r#"{"display_name":"A"}"#),
        ("PUT", "/v1/bans/-?player=./a", "{}"),
    ] {
        assert_rejected(&client.send(method, target, &[JSON], body).await, 422, "invalid_name");
    }
    let (csv, file) = ([("content-type", "text/csv")], "player,score\n../a,1\n.../a,2\n");
    client.put("/v1/boards/b", &json!({})).await;
    client.send("POST", "/v1/boards/b/import", &csv, file).await;
    let top = client.get("/v1/boards/b/top").await.json();
    assert_eq!((&top["of"], &top["rows"][0]["player"]), (&json!(1), &json!(".../a")));
    let shown = client.put("/v1/players/ann/name", &json!({ "display_name": "../a" })).await;
    assert_eq!(shown.status, StatusCode::OK);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sum_beyond_range_of_scores_is_refused_with_that_range() {
    let server = Server::start().await;
    let client = server.client;
    let submit = async |score: i64| {
        let body = json!({ "player": "ann", "score": score }).to_string();
        client.post_json("/v1/boards/b/scores", &body).await
    };
    client.put("/v1/boards/b", &json!({ "operator": "sum" })).await;
    assert_eq!(submit((1 << 53) - 1).await.status, StatusCode::OK);
    assert!(submit(1).await.text().contains("sum can pass ±9007199254740991"));
    client.put("/v1/boards/b", &json!({ "submission_bounds": { "min": 0 } })).await;
    assert!(submit(-1).await.text().contains("`submission_bounds` of the board"));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rename_of_banned_player_keeps_ban_and_retry_gets_first_answer() {
    let server = Server::start().await;
    let client = server.client;
    client.put("/v1/boards/b", &json!({ "season": "spring" })).await;
    for player in ["ann", "bea"] {
        client.submit(player, 5).await;
    }
    client.send("PATCH", "/v1/boards/b", &[JSON], json!({ "season": "summer" }).to_string()).await;
    let rename = async |from: &str, to: &str, key: &str| {
        let (headers, body) = ([JSON, ("idempotency-key", key)], json!({ "player": to }));
        client.send("PATCH", &format!("/v1/players/{from}"), &headers, body.to_string()).await
    };
    let taken = rename("ann", "bea", "taken").await;
    assert_rejected(&taken, 409, "player_exists");
    let advice = taken.json()["detail"].to_string();
    assert!(
        advice.contains("Link a guest to an account") && !advice.contains("remove"),
        "{advice}"
    );

    client.put("/v1/bans/ann", &json!({ "keep_scores": false })).await;
    assert_rejected(&rename("ann", "anna", "first").await, 403, "player_banned");
    client.put("/v1/bans/ann", &json!({ "keep_scores": true })).await;
    assert_rejected(&rename("ann", "anna", "first").await, 403, "player_banned");
    assert_eq!(rename("ann", "anna", "second").await.status, 200);
    assert_eq!(client.get("/v1/bans").await.json()["players"], json!(["anna"]));

    client.put("/v1/bans/ann", &json!({ "keep_scores": false })).await;
    let retry = rename("ann", "anna", "second").await;
    assert_eq!((retry.status.as_u16(), retry.header("idempotency-replayed")), (200, Some("true")));
    server.stop().await;
}
