//! The read of many boards. `balancer/tokens/standings.rs` compares it with the reads of single ones.

use serde_json::{Value, json};
use service_tests::client::Endpoint;
use service_tests::embedded::Server;
use service_tests::response::resolve_relative;

/// Ann leads `track-1`, and is second on `track-2`, which alone has a season.
async fn start() -> (Server, Endpoint) {
    let server = Server::start().await;
    let client = server.client;
    for (board, season, best) in
        [("track-1", None, 1), ("track-2", Some("s"), 9), ("trail", None, 1)]
    {
        client.put(&format!("/v1/boards/{board}"), &json!({ "season": season })).await;
        submit(client, board, "ann", 5).await;
        submit(client, board, "bea", best).await;
    }
    (server, client)
}

async fn submit(client: Endpoint, board: &str, player: &str, score: i64) {
    let body = json!({ "player": player, "score": score }).to_string();
    assert_eq!(client.post_json(&format!("/v1/boards/{board}/scores"), &body).await.status, 200);
}

fn names(page: &Value) -> Vec<&str> {
    page["boards"].as_array().unwrap().iter().map(|it| it["board"].as_str().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn prefix_gives_record_and_own_row_of_each_board() {
    let (server, client) = start().await;
    let page = client.get("/v1/standings?prefix=track-&player=ann").await.without_times().json();

    let first = json!({
        "board": "track-1", "season": "all", "of": 2,
        "rows": [{ "rank": 1, "player": "ann", "score": 5 }],
        "player": { "rank": 1, "player": "ann", "score": 5, "percentile": 100.0 },
    });
    let second = json!({
        "board": "track-2", "season": "all", "of": 2,
        "rows": [{ "rank": 1, "player": "bea", "score": 9 }],
        "player": { "rank": 2, "player": "ann", "score": 5, "percentile": 50.0 },
    });
    assert_eq!(page, json!({ "boards": [first, second], "missing": [], "next": null }));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn list_names_missing_boards_and_seasons_once_and_in_order() {
    let (server, client) = start().await;
    let boards = "board=trail&board=track-2&board=gone&board=trail";
    let page = client.get(&format!("/v1/standings?{boards}&season=current")).await.json();

    assert_eq!(names(&page), ["track-2"]);
    assert_eq!(page["boards"][0]["season"], "s");
    assert_eq!(page["missing"], json!(["gone", "trail"]));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn next_page_keeps_its_level_and_follows_deleted_board() {
    let (server, client) = start().await;
    let first = client.get("/v1/standings?limit=2&consistency=stale").await.json();
    assert_eq!(names(&first), ["default", "track-1"]);

    client.delete("/v1/boards/track-1").await;
    let second =
        client.get(&resolve_relative("/v1/standings", first["next"].as_str().unwrap())).await;
    assert_eq!(second.header("consistency"), Some("stale"));
    assert_eq!(names(&second.json()), ["track-2", "trail"]);
    assert_eq!(second.json()["next"], Value::Null);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn etag_changes_only_with_what_the_page_shows() {
    let (server, client) = start().await;
    let target = "/v1/standings?prefix=track-";
    let tag = client.get(target).await.header("etag").unwrap().to_owned();
    let status = async || client.send("GET", target, &[("if-none-match", &tag)], "").await.status;

    submit(client, "trail", "cat", 99).await;
    assert_eq!(status().await, 304);
    client.put("/v1/players/bea/name", &json!({ "display_name": "Bea" })).await;
    assert_eq!(status().await, 200);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_parameters_are_refused() {
    let server = Server::start().await;
    let list =
        |count| (0..count).map(|number| format!("board=b{number}")).collect::<Vec<_>>().join("&");
    assert_eq!(server.client.get(&format!("/v1/standings?{}", list(100))).await.status, 200);

    for (query, code) in [
        ("prefix=a&board=b", "conflicting_parameters"),
        ("board=", "invalid_name"),
        ("player=", "invalid_name"),
        ("n=11", "out_of_range"),
        ("limit=0", "out_of_range"),
        ("limit=101", "out_of_range"),
        (&list(101), "out_of_range"),
    ] {
        let answer = server.client.get(&format!("/v1/standings?{query}")).await;
        assert_eq!(answer.json()["code"], code, "{query}: {answer:?}");
    }
    server.stop().await;
}
