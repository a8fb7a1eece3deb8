//! `/top_n_scores` and `/player_rankings` list players in order.

use http::StatusCode;
use serde_json::{Value, json};
use service_tests::client::Endpoint;
use service_tests::embedded::Server;
use service_tests::response::resolve_relative;

#[tokio::test(flavor = "multi_thread")]
async fn top_n_scores_are_ordered_and_limited() {
    let server = Server::start().await;
    let client = server.client;
    let empty = client.get("/top_n_scores").await;
    assert_eq!((empty.status, &*empty.body), (StatusCode::OK, &b"[]"[..]));
    let mut last = 0;
    for (player, score) in [("first", 5), ("second", 5), ("best", 9), ("least", -1)] {
        last = client.vote(player, score).await.raft_index();
    }
    let answer = client.get("/top_n_scores?n=3").await;
    let expected = r#"[{"rank":1,"player":"best","score":9},{"rank":2,"player":"first","score":5},{"rank":3,"player":"second","score":5}]"#;
    assert_eq!(answer.body, expected);
    assert_eq!(answer.header("content-type"), Some("application/json"));
    assert_eq!(answer.header("consistency"), Some("linearizable"));
    assert_eq!(answer.header("raft-node"), Some("1"));
    assert!(answer.raft_index() >= last && answer.header("raft-term").is_some());

    for number in 0..12 {
        client.vote(&format!("p{number}"), 1).await;
    }
    let count = |value: Value| value.as_array().unwrap().len();
    assert_eq!(count(client.get("/top_n_scores").await.json()), 10);
    assert_eq!(count(client.get("/top_n_scores?n=1000").await.json()), 16);
    assert_eq!(count(client.get("/player_rankings").await.json()), 16);
    let head = client.send("HEAD", "/top_n_scores", &[], "").await;
    assert_eq!((head.status, head.body.len()), (StatusCode::OK, 0));
    server.stop().await;
}

/// Follows the `Link` headers from a page to the last one.
async fn fetch_all_pages(client: Endpoint, mut target: String) -> Vec<Vec<Value>> {
    let mut pages = Vec::new();
    loop {
        let answer = client.get(&target).await;
        assert_eq!(answer.status, StatusCode::OK, "{answer:?}");
        pages.push(answer.json().as_array().unwrap().clone());
        let Some(link) = answer.header("link") else { return pages };
        let next = link.strip_prefix('<').unwrap().strip_suffix(">; rel=\"next\"").unwrap();
        target = resolve_relative(&target, next);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn pagination_has_no_gaps_or_duplicates() {
    let server = Server::start().await;
    let client = server.client;
    for number in 0..25 {
        client.vote(&format!("player {number}"), number % 4).await;
    }
    let whole = client.get("/player_rankings?limit=1000").await;
    assert_eq!(whole.header("link"), None, "a single page has no next one");
    let whole = whole.json().as_array().unwrap().clone();
    assert_eq!(whole.len(), 25);
    for limit in [1, 7, 24, 25] {
        let pages = fetch_all_pages(client, format!("/player_rankings?limit={limit}")).await;
        assert!(pages.iter().rev().skip(1).all(|page| page.len() == limit));
        assert_eq!(pages.concat(), whole, "limit {limit}");
    }

    // The last player of the first page moves away. The second page still starts after that
    // player's old place.
    let first = client.get("/player_rankings?limit=5").await;
    let moved = first.json()[4]["player"].as_str().unwrap().to_owned();
    let next = first.header("link").unwrap().split(['<', '>']).nth(1).unwrap();
    let next = resolve_relative("/player_rankings", next);
    client.vote(&moved, 50).await;
    let second = client.get(&next).await.json();
    assert_eq!(second[0]["player"], whole[5]["player"]);
    assert_eq!(second[0]["rank"], 6);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn player_lookup_returns_rank_or_404() {
    let server = Server::start().await;
    let client = server.client;
    client.vote("a b/ü", 3).await;
    client.vote("c", 4).await;
    let answer = client.get("/player_rankings?player=a+b%2F%C3%BC").await;
    assert_eq!(answer.body, r#"{"rank":2,"player":"a b/ü","score":3,"of":2}"#);
    let missing = client.get("/player_rankings?player=nobody").await;
    assert_eq!(missing.status, StatusCode::NOT_FOUND);
    assert_eq!(missing.json()["code"], "unknown_player");
    assert_eq!(missing.json()["leader"], json!(1));
    assert!(missing.raft_index() > 0, "unknown as of an index");
    server.stop().await;
}
