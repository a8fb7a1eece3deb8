//! Parts of a ranking are read by rank, by page and around a player.

use http::StatusCode;
use leaderboard_app_state::log::command::{Action, Command};
use leaderboard_app_state::types::Score;
use leaderboard_app_state::version::Version;
use serde_json::{Value, json};
use service_tests::client::Endpoint;
use service_tests::embedded::Server;
use service_tests::response::resolve_relative;

const JSON: (&str, &str) = ("content-type", "application/json");

/// Creates the board `b` with these rules and scores.
async fn create_board(client: Endpoint, rules: Value, scores: impl Iterator<Item = (String, i64)>) {
    let made = client.send("PUT", "/v1/boards/b", &[JSON], rules.to_string()).await;
    assert_eq!(made.status, StatusCode::CREATED, "{made:?}");
    let scores: Vec<_> =
        scores.map(|(player, score)| json!({ "player": player, "score": score })).collect();
    let scores = json!({ "scores": scores }).to_string();
    let answer = client.post_json("/v1/boards/b/scores", &scores).await;
    assert_eq!(answer.status, StatusCode::OK);
}

fn player_names(window: &Value) -> Vec<&str> {
    let rows = window["rows"].as_array().unwrap().iter();
    rows.map(|row| row["player"].as_str().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn cursor_pagination_covers_whole_ranking() {
    let server = Server::start().await;
    let client = server.client;
    let names = (0..25).map(|number| (format!("p{number}"), number % 4));
    create_board(client, json!({ "ranking": "competition", "season": "s" }), names).await;
    let whole = client.get("/v1/boards/b/ranks?from=1&to=1000").await.json();
    assert_eq!(
        (whole["rows"][0]["rank"].clone(), whole["rows"][6]["rank"].clone()),
        (json!(1), json!(7))
    );
    let mut pages = Vec::new();
    let mut target = "/v1/boards/b/top?n=7&season=current".to_owned();
    loop {
        let answer = client.get(&target).await;
        let page = answer.json();
        assert_eq!((&page["season"], &page["of"]), (&json!("s"), &json!(25)));
        pages.extend(page["rows"].as_array().unwrap().clone());
        let Some(next) = page["next"].as_str() else { break };
        assert_eq!(answer.header("link"), Some(&*format!("<{next}>; rel=\"next\"")));
        target = resolve_relative(&target, next);
    }
    assert_eq!(&json!(pages), &whole["rows"]);

    // A cursor is valid only for its own board and season.
    let (_, cursor) = target.split_once("cursor=").unwrap();
    client.send("PUT", "/v1/boards/c", &[JSON], r#"{"season":"s"}"#).await;
    for (board, season, status) in [("b", "s", 200), ("b", "all", 400), ("c", "s", 400)] {
        let target = format!("/v1/boards/{board}/top?season={season}&cursor={cursor}");
        assert_eq!(client.get(&target).await.status.as_u16(), status, "{target}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rank_range_and_neighbour_queries_return_requested_rows() {
    let server = Server::start().await;
    let client = server.client;
    create_board(client, json!({ "order": "asc" }), (1..=9).map(|n| (n.to_string(), n))).await;
    for (target, expected) in [
        ("ranks?from=3&to=5", &["3", "4", "5"][..]),
        ("ranks?from=9", &["9"]),
        ("ranks?from=10", &[]),
        ("players/5/around?above=1&below=2", &["4", "5", "6", "7"]),
        ("players/2/around?above=3&below=0", &["1", "2"]),
        ("players/9/around?above=0", &["9"]),
    ] {
        let window = client.get(&format!("/v1/boards/b/{target}")).await.json();
        assert_eq!(player_names(&window), expected, "{target}");
    }
    for bad in ["ranks?from=3&to=2", "ranks?n=1001", "players/5/around?above=501"] {
        assert_eq!(client.get(&format!("/v1/boards/b/{bad}")).await.json()["code"], "out_of_range");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn player_and_batch_lookup_report_ranks() {
    let server = Server::start().await;
    let client = server.client;
    let scores = [("a", 9), ("b", 7), ("c", 7), ("d", 1)];
    let scores = scores.into_iter().map(|(player, score)| (player.to_owned(), score));
    create_board(client, json!({ "ranking": "dense" }), scores).await;
    let one = client.get("/v1/boards/b/players/c").await;
    let expected =
        r#"{"board":"b","season":"all","of":4,"rank":2,"player":"c","score":7,"percentile":75.0}"#;
    assert_eq!(one.without_times().body, expected);
    let asked = json!({ "players": ["d", "nobody", "c", "b"] }).to_string();
    let group = client.post_json("/v1/boards/b/players:batchGet", &asked).await;
    let expected = json!({
        "board": "b", "season": "all", "of": 4, "unknown": ["nobody"],
        "players": [
            { "rank": 2, "player": "b", "score": 7, "rank_among": 1 },
            { "rank": 2, "player": "c", "score": 7, "rank_among": 1 },
            { "rank": 3, "player": "d", "score": 1, "rank_among": 2 },
        ],
    });
    assert_eq!(group.without_times().json(), expected);
    let twice = json!({ "players": ["d", "nobody", "c", "b", "d", "nobody"] }).to_string();
    assert_eq!(
        client.post_json("/v1/boards/b/players:batchGet", &twice).await.without_times().json(),
        expected
    );
    let none = client.post_json("/v1/boards/b/players:batchGet", r#"{"players":[]}"#).await;
    assert_eq!(none.json()["players"], json!([]));

    client.vote("a", 1).await;
    let removed = client.send("DELETE", "/v1/players/a", &[], "").await;
    assert_eq!(removed.json(), json!({ "player": "a", "boards": 2 }));
    let again = client.send("DELETE", "/v1/boards/b/players/a", &[], "").await;
    assert_eq!(again.json()["code"], "unknown_player");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn distribution_counts_each_player_once() {
    let server = Server::start().await;
    let client = server.client;
    for order in ["desc", "asc"] {
        let scores = (1..=100).map(|number| (number.to_string(), number));
        create_board(client, json!({ "order": order }), scores).await;
        let spread = client.get("/v1/boards/b/distribution?buckets=3").await.json();
        let buckets = json!([
            { "from": 1, "to": 34, "players": 34 },
            { "from": 35, "to": 68, "players": 34 },
            { "from": 69, "to": 100, "players": 32 },
        ]);
        assert_eq!(spread["buckets"], buckets, "{order}");
        let ninety = spread["percentiles"].as_array().unwrap().iter();
        let ninety = ninety.filter(|it| it["percentile"] == 90).map(|it| it["score"].clone());
        let expected = if order == "desc" { 90 } else { 11 };
        assert_eq!(ninety.collect::<Vec<_>>(), [json!(expected)], "{order}");
        client.send("DELETE", "/v1/boards/b", &[], "").await;
    }
    create_board(client, json!({}), [("a".to_owned(), 5), ("b".to_owned(), 5)].into_iter()).await;
    let spread = client.get("/v1/boards/b/distribution").await.json();
    assert_eq!(spread["buckets"], json!([{ "from": 5, "to": 5, "players": 2 }]));
    client.send("PUT", "/v1/boards/empty", &[JSON], "{}").await;
    let spread = client.get("/v1/boards/empty/distribution").await.json();
    assert_eq!((&spread["buckets"], &spread["percentiles"]), (&json!([]), &json!([])));
    server.stop().await;
}

/// Browsers and proxies remove these names from a path.
#[tokio::test(flavor = "multi_thread")]
async fn dot_segment_names_of_earlier_players_are_reachable_by_query_parameter() {
    let server = Server::start().await;
    let client = server.client;
    for player in [".", ".."] {
        let vote = Action::Vote { board: "default", player, delta: Score::new(1).unwrap() };
        server.node.raft().propose(Command::from(vote).encode(Version::NEWEST)).await.unwrap();
    }
    let names = [(".", 3), ("..", 2), ("-", 1)].map(|(name, score)| (name.to_owned(), score));
    create_board(client, json!({}), names.into_iter()).await;
    for (target, player) in [
        ("/v1/boards/b/players/-?player=..", ".."),
        ("/v1/boards/b/players/-?consistency=stale&player=%2E", "."),
        ("/v1/boards/b/players/-", "-"),
    ] {
        assert_eq!(client.get(target).await.json()["player"], player, "{target}");
    }
    let around = "/v1/boards/b/players/-/around?above=0&player=..&below=0";
    assert_eq!(client.get(around).await.json()["rows"][0]["player"], "..");
    for target in ["/v1/boards/b/players/x?player=..", "/v1/boards/b/players/-?player=.&player=."] {
        assert_eq!(client.get(target).await.status.as_u16(), 400, "{target}");
    }
    let removed = client.send("DELETE", "/v1/boards/b/players/-?player=..", &[], "").await;
    assert_eq!(removed.status.as_u16(), 200, "{removed:?}");
    assert_eq!(client.get("/v1/boards/b/top").await.json()["of"], 2);
    server.stop().await;
}
