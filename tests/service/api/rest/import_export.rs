//! Import and export of boards over HTTP.

use http::StatusCode;
use serde_json::json;
use service_tests::client::Endpoint;
use service_tests::embedded::Server;
use service_tests::response::TestResponse;

const CSV: (&str, &str) = ("content-type", "text/csv");

async fn import(client: Endpoint, target: &str, file: impl Into<bytes::Bytes>) -> TestResponse {
    client.send("POST", target, &[CSV, ("idempotency-key", "k")], file).await
}

#[tokio::test(flavor = "multi_thread")]
async fn import_is_idempotent_and_lists_bad_rows() {
    let server = Server::start().await;
    let client = server.client;
    let rows: String = (0..2500).map(|n| format!("p{n};{n}\r\n")).collect();
    let file = format!("Name;Points\r\n{rows}bad;x\r\n");
    for replayed in [None, Some("true")] {
        let answer = import(client, "/v1/boards/default/import", file.clone()).await;
        let bad = json!({
            "line": 2502, "player": "bad", "score": "x", "reason": "the score is not a number",
        });
        let reading = r#"CSV with ';', player in column "Name", score in column "Points""#;
        let expected = json!({ "counted": 2500, "index": answer.json()["index"].as_u64().unwrap(), "unchanged": 0, "refused": 1, "players": 2500, "rows": [bad], "reading": reading });
        assert_eq!(answer.json(), expected);
        assert_eq!(answer.header("idempotency-replayed"), replayed);
    }
    let best = client.get("/v1/boards/default/top?n=1").await.json();
    assert_eq!((&best["of"], &best["rows"][0]["score"]), (&json!(2500), &json!(2499)));

    for (target, file, status, code) in [
        ("default/import?add=true", "player;score\na;1.234\n", 422, "unclear_file"),
        ("default/import?add=true", "player,score\na,x\n", 422, "unclear_file"),
        ("default/import?add=true&strict=true", "player,score\na,x\nb,1\n", 422, "unclear_file"),
        ("default/import?scale=3", "a,1\n", 400, "wrong_type"),
        ("default/import?add=true", "", 422, "unclear_file"),
        ("default/import?format=xml", "player,score\n", 400, "wrong_type"),
        ("none/import", "player,score\na,1\n", 404, "unknown_board"),
    ] {
        let answer = client.send("POST", &format!("/v1/boards/{target}"), &[CSV], file).await;
        assert_eq!(
            (answer.status.as_u16(), &answer.json()["code"]),
            (status, &json!(code)),
            "{file}"
        );
    }
    let dry = "/v1/boards/default/import?add=true&dry_run=true&scale=100";
    let said = client.send("POST", dry, &[CSV], "ada: 1.5\n").await.json();
    assert_eq!(said["preview"], json!([["ada", 150]]));
    let joined = format!("{dry}&player_column=A%2BB&round=true");
    let said = client.send("POST", &joined, &[CSV], "A,B,Score\nAda,Berg,0.125\n").await.json();
    assert_eq!(said["preview"], json!([["Ada Berg", 13]]));
    assert_eq!(client.get("/v1/boards/default/top?n=1").await.json()["of"], 2500);
    let asked = import(client, "/v1/boards/default/import", "player;score\na;1.234\n").await.json();
    assert!(asked["detail"].as_str().unwrap().contains("decimal_mark="), "{asked}");
    let target = "/v1/boards/default/import?decimal_mark=,&add=true";
    let said = client.send("POST", target, &[CSV], "player;score\na;1.234\n").await.json();
    assert_eq!(said["counted"], 1);
    // A page of another site can send such a request without asking.
    let plain =
        client.send("POST", target, &[("content-type", "text/plain")], "player,score\na,1\n");
    assert_eq!(plain.await.status, StatusCode::UNSUPPORTED_MEDIA_TYPE);
}

async fn import_with_key(client: Endpoint, query: &str, key: &str, file: &str) -> TestResponse {
    let target = format!("/v1/boards/default/import{query}");
    client.send("POST", &target, &[CSV, ("idempotency-key", key)], file.to_owned()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn import_into_sum_with_scores_needs_add_except_in_retry() {
    let server = Server::start().await;
    let send = |query, key| import_with_key(server.client, query, key, "player,score\na,1\nb,1\n");
    for query in ["?dry_run=true", "", "", "?dry_run=true"] {
        assert_eq!(send(query, "first").await.json()["counted"], 2, "{query}");
    }
    for query in ["", "?dry_run=true"] {
        let refusal = send(query, "second").await.json();
        assert_eq!(refusal["code"], "board_not_empty");
        assert!(refusal["detail"].as_str().unwrap().contains("add=true"), "{refusal}");
    }
    for (query, replayed) in [("?add=true", None), ("", Some("true"))] {
        let answer = send(query, "second").await;
        assert_eq!(
            (answer.status, answer.header("idempotency-replayed")),
            (StatusCode::OK, replayed)
        );
    }
    assert_eq!(server.client.get("/v1/boards/default/players/a").await.json()["score"], 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn import_without_add_goes_on_after_part_without_counted_row() {
    let server = Server::start().await;
    assert!(server.client.send("PUT", "/v1/bans/cheat", &[], "").await.status.is_success());
    let file = format!("player,score\n{}{}", "cheat,1\n".repeat(1000), "a,1\n".repeat(1001));
    for _ in 0..2 {
        assert_eq!(import_with_key(server.client, "", "k", &file).await.json()["counted"], 1001);
    }
    assert_eq!(server.client.get("/v1/boards/default/players/a").await.json()["score"], 1001);
}

#[tokio::test(flavor = "multi_thread")]
async fn imports_at_once_into_empty_sum_count_once() {
    let server = Server::start().await;
    let send = |key| import_with_key(server.client, "", key, "player,score\na,1\n");
    let answers = <[_; 3]>::from(tokio::join!(send("a"), send("b"), send("c")));
    for refused in answers.iter().filter(|it| it.status != StatusCode::OK) {
        let code = &refused.json()["code"];
        assert!(code == "board_not_empty" || code == "overloaded", "{code}");
    }
    assert_eq!(server.client.get("/v1/boards/default/players/a").await.json()["score"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn dry_run_with_changes_foresees_the_import() {
    let server = Server::start().await;
    let client = server.client;
    for (path, body) in [
        ("boards/b", json!({ "bounds": { "min": 0, "max": 100 } })),
        ("boards/b/players/ben", json!({ "score": 81 })),
        ("boards/b/players/u17", json!({ "score": 50 })),
        ("players/u17/name", json!({ "display_name": "Marta Ruiz" })),
        ("players/ben/name", json!({ "display_name": "Eve" })),
        ("hidden/ben", json!({ "reason": "too good" })),
        ("bans/cheat", json!({})),
    ] {
        let (path, headers) = (format!("/v1/{path}"), [("content-type", "application/json")]);
        let answer = client.send("PUT", &path, &headers, body.to_string()).await;
        assert!(answer.status.is_success(), "{answer:?}");
    }
    let file = "player,score\nben,18\nben,7\nmarta ruiz,10\ncheat,5\neve,101\ndan,x\n";
    let said = import(client, "/v1/boards/b/import?dry_run=true&changes=true", file).await.json();
    let time = &said["changes"]["players"][0]["time_ms"];
    let players = json!([
        {
            "player": "ben", "display_name": "Eve",
            "previous": 81, "time_ms": time, "added": 81, "overwritten": 18,
        },
        { "player": "marta ruiz", "namesake": "u17", "previous": null, "added": 10, "overwritten": 10 },
        { "player": "eve", "previous": null, "added": null, "overwritten": null },
    ]);
    assert_eq!(
        said["changes"],
        json!({
            "players": players, "more": false, "unchanged": 2, "unreadable": 1,
            "absent": { "count": 1, "first": ["u17"] },
            "idempotency_key": said["changes"]["idempotency_key"].as_str().unwrap(),
        })
    );
    let done = import(client, "/v1/boards/b/import", file).await.json();
    assert_eq!(done["unchanged"], 2);
    for answer in [&said, &done] {
        let lines = answer["rows"].as_array().unwrap().iter().map(|row| row["line"].as_u64());
        assert_eq!(Vec::from_iter(lines.flatten()), [5, 6, 7]);
        assert_eq!(answer["counted"], 3);
    }
    let refusal = import(client, "/v1/boards/b/import?changes=true", file).await.json();
    assert_eq!(refusal["code"], "conflicting_parameters");
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_of_large_file_list_its_first_players() {
    let server = Server::start().await;
    let file: String = (0..10_001).map(|n| format!("p{n},7\n")).collect();
    let target = "/v1/boards/default/import?dry_run=true&changes=true";
    let said = import(server.client, target, format!("player,score\n{file}")).await.json();
    assert_eq!(said["changes"]["players"].as_array().map(Vec::len), Some(10_000));
    assert_eq!((&said["changes"]["more"], &said["counted"]), (&json!(true), &json!(10_001)));
}

/// The page shows this notice before the rows count, while they can still be told apart.
#[tokio::test(flavor = "multi_thread")]
async fn dry_run_with_namesakes_warns_of_them() {
    let server = Server::start().await;
    let file = "player,bib,score\na,7,9\na,8,5\n";
    let said = import(server.client, "/v1/boards/default/import?dry_run=true", file).await.json();
    assert!(said["namesakes"].as_str().is_some_and(|it| it.contains("player+bib")), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn export_works_for_open_and_ended_seasons() {
    let server = Server::start().await;
    let client = server.client;
    let board = |season: &str| json!({ "season": season, "order": "desc" }).to_string();
    let put = |body: String| async move {
        client.send("PUT", "/v1/boards/b", &[("content-type", "application/json")], body).await
    };
    assert_eq!(put(board("spring")).await.status, StatusCode::CREATED);
    import(client, "/v1/boards/b/import", "player,score\n@b,5\na,5\nc,9\n").await;
    assert_eq!(put(board("summer")).await.status, StatusCode::OK);
    let spring = client.get("/v1/boards/b/export?season=spring").await;
    assert_eq!(spring.body, "player,score\nc,9\n'@b,5\na,5\n");
    assert_eq!(spring.header("content-type"), Some("text/csv; charset=utf-8"));
    assert_eq!(
        spring.header("content-disposition"),
        Some("attachment; filename=\"b-spring.csv\"; filename*=UTF-8''b%2Dspring%2Ecsv")
    );
    assert_eq!(spring.header("export-rows"), Some("3"));
    assert_eq!(client.get("/v1/boards/b/export?season=summer").await.body, "player,score\n");
    let rows = client.get("/v1/boards/b/export?format=json").await.json();
    assert_eq!(rows[1], json!({ "player": "@b", "score": 5 }));
    for (query, code) in [("season=autumn", "unknown_season"), ("format=redis", "wrong_type")] {
        let answer = client.get(&format!("/v1/boards/b/export?{query}")).await;
        assert_eq!(answer.json()["code"], code);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn imports_with_similar_short_keys_both_count() {
    let server = Server::start().await;
    let file = format!("player,score\n{}", "a,1\n".repeat(3000));
    // Unpadded, the third part of the one has the key of the second part of the other.
    for key in ["ak656", "bk655"] {
        let headers = [CSV, ("idempotency-key", key)];
        let answer = server.client.send(
            "POST",
            "/v1/boards/default/import?add=true",
            &headers,
            file.clone(),
        );
        assert_eq!(answer.await.json()["counted"], 3000);
    }
    assert_eq!(server.client.get("/v1/boards/default/players/a").await.json()["score"], 6000);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn repeated_import_skips_the_parts_that_have_counted() {
    const PARTS: u64 = 20;
    let server = Server::start().await;
    let file = format!("player,score\n{}", "a,1\n".repeat(PARTS as usize * 1000));
    let import = async || {
        let headers = [CSV, ("idempotency-key", "the-one-import")];
        let answer =
            server.client.send("POST", "/v1/boards/default/import", &headers, file.clone());
        assert_eq!(answer.await.json()["counted"], PARTS * 1000);
        let vote = server.client.post_json("/add_vote", r#"{"player":"b"}"#).await;
        vote.json()["index"].as_u64().unwrap()
    };
    let (first, second) = (import().await, import().await);
    assert!(second - first < PARTS / 2, "{first}, {second}");
    let row = server.client.get("/v1/boards/default/players/a").await;
    assert_eq!(row.json()["score"], PARTS * 1000);
    server.stop().await;
}
