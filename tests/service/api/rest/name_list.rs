//! Display names in lists.

use serde_json::{Value, json};
use service_tests::client::Endpoint;
use service_tests::embedded::Server;
use service_tests::response::TestResponse;

const TARGET: &str = "/v1/players:setNames";

async fn set_names(client: Endpoint, key: &str, names: &[(&str, &str)]) -> TestResponse {
    let item = |(player, name): &(&str, &str)| json!({ "player": player, "display_name": name });
    let body = json!({ "names": Vec::from_iter(names.iter().map(item)) });
    let headers = [("content-type", "application/json"), ("idempotency-key", key)];
    client.send("POST", TARGET, &headers, body.to_string()).await
}

/// A node at which these players have a score.
async fn start_with_players(players: &[&str]) -> Server {
    let server = Server::start().await;
    for player in players {
        server.client.vote(player, 1).await;
    }
    server
}

async fn profile(client: Endpoint, player: &str) -> Value {
    client.get(&format!("/v1/players/{player}")).await.json()
}

/// The position, the player and the code of each refused item.
fn refusals(answer: &TestResponse) -> Value {
    let summary = |item: &Value| json!([item["position"], item["player"], item["error"]["code"]]);
    answer.json()["refused"].as_array().unwrap().iter().map(summary).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn list_sets_names_as_single_requests_do_and_locks_none() {
    let server = start_with_players(&["ann", "zoë"]).await;
    let client = server.client;

    let names = [("ann", "First"), ("zoe\u{308}", " Zoe\u{308} "), ("ann", "Ann \"A\"")];
    let answer = set_names(client, "k", &names).await;
    assert_eq!(answer.json(), json!({ "index": answer.raft_index(), "changed": 3, "refused": [] }));

    let top = client.get("/v1/boards/default/top").await.json();
    assert_eq!(top["rows"][0]["display_name"], "Ann \"A\"");
    let zoe = profile(client, "zo%C3%AB").await;
    assert_eq!((&zoe["display_name"], &zoe["name_locked"]), (&json!("Zo\u{eb}"), &Value::Null));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_or_locked_name_refuses_only_its_item_also_for_an_admin() {
    let server = start_with_players(&["bea", "cat"]).await;
    let client = server.client;
    client.put("/v1/players/bea/name", &json!({ "display_name": "Player 7", "lock": true })).await;

    let long = "x".repeat(129);
    let names = [("ann", "a\nb"), ("bea", "Rude"), ("cat", "Cat"), ("dan", &long), ("eve", "")];
    let answer = set_names(client, "k", &names).await;
    assert_eq!(answer.json()["changed"], 1);
    assert_eq!(
        refusals(&answer),
        json!([
            [0, "ann", "invalid_name"],
            [1, "bea", "name_locked"],
            [3, "dan", "invalid_name"],
            [4, "eve", "invalid_name"],
        ])
    );
    assert_eq!(profile(client, "bea").await["display_name"], "Player 7");
    assert_eq!(profile(client, "cat").await["display_name"], "Cat");

    let alone = set_names(client, "alone", &[("bea", "Rude")]).await;
    assert_eq!(refusals(&alone), json!([[0, "bea", "name_locked"]]));

    client.delete("/v1/players/cat").await;
    let erased = set_names(client, "erased", &[("cat", "Cat")]).await;
    assert_eq!(refusals(&erased), json!([[0, "cat", "unknown_player"]]));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn list_without_valid_name_writes_no_entry() {
    let server = start_with_players(&["ann"]).await;
    let answer = set_names(server.client, "k", &[("ann", "")]).await;

    assert_eq!(refusals(&answer), json!([[0, "ann", "invalid_name"]]));
    assert_eq!((answer.json().get("index"), answer.header("raft-index")), (None, None));
    assert_eq!(set_names(server.client, "k", &[("ann", "Ann")]).await.json()["changed"], 1);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_after_restart_gets_first_result_and_keeps_newer_name() {
    let server = start_with_players(&["ann"]).await;
    let client = server.client;
    client.put("/v1/players/bea/name", &json!({ "display_name": "Player 7", "lock": true })).await;
    let names = [("ann", "Old"), ("bea", "Rude")];
    let first = set_names(client, "k", &names).await;
    client.put("/v1/players/ann/name", &json!({ "display_name": "New" })).await;
    client.delete("/v1/players/bea/name").await;
    client.post_json("/v1/snapshots", "").await;

    let server = Server::start_in(server.stop().await, |_| {}).await;
    let retry = set_names(server.client, "k", &names).await;
    assert_eq!((retry.json(), retry.header("idempotency-replayed")), (first.json(), Some("true")));
    assert_eq!(profile(server.client, "ann").await["display_name"], "New");

    let other = set_names(server.client, "k", &[("ann", "Other"), ("bea", "Rude")]).await;
    assert_eq!(other.json()["code"], "idempotency_key_reused");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_list_is_refused_whole() {
    let server = start_with_players(&["ann"]).await;
    let client = server.client;
    let ann = json!({ "player": "ann", "display_name": "Ann" });
    for body in [
        json!({}),
        json!({ "names": [] }),
        json!({ "names": vec![&ann; 1001] }),
        json!({ "names": [ann, ["bea", "Bea"]] }),
        json!({ "names": [ann, { "player": "bea" }] }),
        json!({ "names": [ann, { "player": "", "display_name": "Bea" }] }),
        json!({ "names": [ann, { "player": "bea", "display_name": "Bea", "lock": true }] }),
    ] {
        let answer = client.post_json(TARGET, &body.to_string()).await;
        assert!(answer.status.is_client_error(), "{body}: {answer:?}");
    }
    assert_eq!(profile(client, "ann").await.get("display_name"), None);

    let longest = json!({ "names": vec![&ann; 1000] }).to_string();
    assert_eq!(client.post_json(TARGET, &longest).await.json()["changed"], 1000);
    server.stop().await;
}
