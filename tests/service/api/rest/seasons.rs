//! A weekly race with prizes: seasons that end, are sealed and reopened; ranks with ties; bans.

use std::collections::BTreeMap;

use leaderboard_app_state::log::command::{Action, Command, Presence};
use leaderboard_app_state::rules::{Rules, RulesChange};
use leaderboard_app_state::version::Version;
use serde_json::{Value, json};
use service_tests::client::Endpoint;
use service_tests::embedded::Server;
use service_tests::response::resolve_relative;

const BOARD: &str = "/v1/boards/race";

/// Sends a request below `/v1`, or without a slash below the board. Returns the body.
async fn request_json(client: Endpoint, method: &str, path: &str, body: Value) -> Value {
    let target = match path.strip_prefix('/') {
        Some(path) => format!("/v1/{path}"),
        None => format!("{BOARD}/{path}").trim_end_matches('/').to_owned(),
    };
    let body = if body.is_null() { String::new() } else { body.to_string() };
    client.send(method, &target, &[("content-type", "application/json")], body).await.json()
}

async fn submit_lap_time(client: Endpoint, player: &str, ms: i64) -> Value {
    request_json(client, "POST", "scores", json!({ "player": player, "score": ms })).await
}

/// The rows of all pages.
async fn fetch_all_rows(client: Endpoint, query: &str) -> Vec<Value> {
    let (mut target, mut rows) = (format!("{BOARD}/ranks?{query}"), Vec::new());
    loop {
        let page = client.get(&target).await.without_times().json();
        rows.extend(page["rows"].as_array().unwrap().clone());
        let Some(next) = page["next"].as_str() else { return rows };
        target = resolve_relative(&target, next);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn paginated_rank_range_includes_all_tied_players() {
    let server = Server::start().await;
    let client = server.client;
    for (ranking, fourth) in [("competition", ""), ("dense", "f")] {
        request_json(client, "DELETE", "", Value::Null).await;
        request_json(client, "PUT", "", json!({ "order": "asc", "ranking": ranking })).await;
        for (player, ms) in [("a", 70), ("b", 71), ("c", 72), ("d", 72), ("e", 72), ("f", 73)] {
            submit_lap_time(client, player, ms).await;
        }
        for (query, players) in [
            ("from=1&to=3", "abcde"),
            ("from=2&to=3&n=1", "bcde"),
            ("from=4&to=4", fourth),
            ("from=7&to=9007199254740991", ""),
            ("from=3&to=4&by=position&n=1", "cd"),
        ] {
            let rows = fetch_all_rows(client, query).await;
            let found: String = rows.iter().map(|row| row["player"].as_str().unwrap()).collect();
            assert_eq!(found, players, "{ranking} {query}");
        }
    }
    server.stop().await;
}

/// The recipe of `docs/seasons.md`. The payer crashes after `payments` of them.
async fn pay_season_winners(
    client: Endpoint,
    paid: &mut BTreeMap<String, Value>,
    mut payments: usize,
) {
    let seasons = request_json(client, "GET", "seasons", Value::Null).await;
    for season in seasons["seasons"].as_array().unwrap().iter().filter(|it| it["seal"].is_object())
    {
        let name = season["season"].as_str().unwrap();
        for (position, row) in fetch_all_rows(client, &format!("season={name}&from=1&to=3"))
            .await
            .into_iter()
            .enumerate()
        {
            let key = format!("race/{name}/{}/{position}", season["from_ms"]);
            if !row["player"].is_null() && !paid.contains_key(&key) {
                let Some(left) = payments.checked_sub(1) else { return };
                payments = left;
                paid.insert(key, json!([row["rank"], row["player"]]));
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn prize_payout_is_exactly_once_across_crashes() {
    let server = Server::start().await;
    let (client, mut paid) = (server.client, BTreeMap::new());
    request_json(
        client,
        "PUT",
        "",
        json!({ "order": "asc", "ranking": "competition", "season": "w1" }),
    )
    .await;
    for (player, ms) in [("gus", 70), ("hal", 71), ("ida", 72), ("jon", 72), ("kim", 73)] {
        submit_lap_time(client, player, ms).await;
    }
    assert_eq!(
        request_json(client, "POST", "seasons/w1:seal", Value::Null).await["code"],
        "season_state"
    );
    request_json(client, "PATCH", "", json!({ "season": "w2" })).await;
    pay_season_winners(client, &mut paid, 9).await;
    assert!(paid.is_empty(), "nothing is sealed");
    request_json(client, "POST", "seasons/w1:seal", Value::Null).await;
    let seal =
        request_json(client, "GET", "seasons", Value::Null).await["seasons"][1]["seal"].clone();
    pay_season_winners(client, &mut paid, 2).await;

    request_json(client, "DELETE", "/players/gus", Value::Null).await;
    request_json(client, "PATCH", "/players/hal", json!({ "player": "hank" })).await;
    request_json(client, "PUT", "/bans/ida", Value::Null).await;
    for (method, body) in [("PUT", json!({ "score": 1 })), ("DELETE", Value::Null)] {
        assert_eq!(
            request_json(client, method, "players/kim?season=w1", body).await["code"],
            "season_sealed"
        );
    }
    request_json(client, "POST", "/snapshots", Value::Null).await;
    let server = Server::start_in(server.stop().await, |_| {}).await;
    let client = server.client;

    for payments in [1, 9, 9] {
        pay_season_winners(client, &mut paid, payments).await;
    }
    let paid = Value::from_iter(paid.into_values());
    assert_eq!(paid, json!([[1, "gus"], [2, "hal"], [3, "ida"], [3, "jon"]]));
    let first = &fetch_all_rows(client, "season=previous&to=1").await[0];
    assert_eq!(first, &json!({ "rank": 1, "player": null, "score": 70 }));
    assert_eq!(
        request_json(client, "GET", "seasons", Value::Null).await["seasons"][1]["seal"],
        seal
    );
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn season_ended_by_board_put_is_reported_and_reopenable() {
    let server = Server::start().await;
    let client = server.client;
    request_json(client, "PUT", "", json!({ "season": "w1" })).await;
    for season in ["w2", "w3"] {
        request_json(client, "PATCH", "", json!({ "season": season })).await;
        submit_lap_time(client, "ann", 1).await;
    }
    assert_eq!(request_json(client, "GET", "top?season=w1", Value::Null).await["of"], 0);
    assert_eq!(
        request_json(client, "PATCH", "", json!({ "season": "w1" })).await["code"],
        "season_over"
    );
    let again = request_json(client, "PUT", "", json!({ "seasons_kept": 2, "season": null })).await;
    assert_eq!((&again["ended"], &again["discarded"]), (&json!(["w3"]), &json!(["w1"])));
    request_json(client, "POST", "seasons/w3:reopen", Value::Null).await;
    let late = json!({ "player": "bea", "score": 2, "season": "w3" });
    assert_eq!(request_json(client, "POST", "scores", late).await["of"], 2);
    assert_eq!(
        request_json(client, "POST", "seasons/w3:end", Value::Null).await["ended"],
        json!(["w3"])
    );
    assert_eq!(
        request_json(client, "POST", "seasons/w3:stop", Value::Null).await["code"],
        "unknown_path"
    );
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn banned_player_is_rejected_by_score_endpoints() {
    let server = Server::start().await;
    let client = server.client;
    request_json(client, "PUT", "", json!({})).await;
    submit_lap_time(client, "zoë", 9).await;
    assert_eq!(request_json(client, "PUT", "/bans/zoe%CC%88", Value::Null).await["boards"], 1);
    assert_eq!(request_json(client, "GET", "/bans", Value::Null).await["players"], json!(["zoë"]));
    assert_eq!(submit_lap_time(client, "zoe\u{308}", 9).await["code"], "player_banned");
    client.post_json("/add_vote", r#"{"player":"zoë"}"#).await.assert_problem(
        403,
        "player_banned",
        "not_applied",
        "never",
    );
    let both =
        json!({ "scores": [{ "player": "zoë", "score": 1 }, { "player": "ann", "score": 1 }] });
    let results = &request_json(client, "POST", "scores", both).await["results"];
    assert_eq!(
        (&results[0]["error"]["code"], &results[1]["of"]),
        (&json!("player_banned"), &json!(1))
    );
    request_json(client, "DELETE", "/bans/zoe%CC%88", Value::Null).await;
    assert_eq!(submit_lap_time(client, "zoë", 9).await["rank"], 1);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn create_only_correction_overwrites_no_score() {
    let server = Server::start().await;
    let headers = [("content-type", "application/json"), ("if-none-match", "*")];
    for status in [200, 412] {
        let put =
            server.client.send("PUT", "/v1/boards/default/players/ann", &headers, r#"{"score":1}"#);
        assert_eq!(put.await.status.as_u16(), status);
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn board_put_keeps_each_rule_that_it_omits_and_resets_it_for_null() {
    let server = Server::start().await;
    let client = server.client;
    let rules = async || client.get(BOARD).await.json();
    client.put(BOARD, &json!({})).await;
    let defaults = rules().await;
    for (rule, value) in [
        ("operator", json!("sum")),
        ("order", json!("asc")),
        ("ranking", json!("dense")),
        ("capacity", json!(5)),
        ("bounds", json!({ "min": 0, "max": 9 })),
        ("metadata_bytes_max", json!(7)),
        ("windows", json!(["week"])),
        ("season", json!("spring")),
        ("seasons_kept", json!(52)),
        ("named_seasons_kept", json!(52)),
        ("utc_offset_minutes", json!(540)),
        ("week_start", json!("sunday")),
        ("seal_after_seconds", json!(3600)),
        ("submission_bounds", json!({ "min": 0, "max": 9 })),
        ("format", json!("time")),
        ("decimals", json!(3)),
        ("time_zone", json!("Asia/Tokyo")),
    ] {
        for body in [json!({ rule: value }), json!({})] {
            assert_eq!(client.put(BOARD, &body).await.status, 200, "{rule}");
            assert_eq!(rules().await[rule], value);
        }
        client.put(BOARD, &json!({ rule: null })).await;
        assert_eq!(rules().await, defaults, "{rule}");
    }
    let of_votes = client.put("/v1/boards/default", &json!({ "operator": null })).await;
    assert_eq!(of_votes.status, 200);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_decimals_for_scores_are_refused_with_both_readings_unless_request_says_so() {
    let server = Server::start().await;
    let client = server.client;
    client.put(BOARD, &json!({ "order": "asc", "format": "time", "decimals": 2 })).await;
    submit_lap_time(client, "bea", 8000).await;
    submit_lap_time(client, "ann", 7125).await;
    for (method, decimals, reading) in
        [("PUT", json!(3), "0:07.125"), ("PATCH", Value::Null, "1:58:45")]
    {
        let refused = request_json(client, method, "", json!({ "decimals": decimals })).await;
        assert_eq!(refused["code"], "board_not_empty");
        let detail = refused["detail"].as_str().unwrap();
        assert!(detail.contains(&format!("1:11.25, would become {reading},")), "{detail}");
    }
    assert_eq!(client.put(BOARD, &json!({ "decimals": 2 })).await.status, 200);
    let explicit = json!({ "decimals": 3, "reinterpret_scores": true });
    assert_eq!(client.put(BOARD, &explicit).await.status, 200);
    assert_eq!(client.get(BOARD).await.json()["decimals"], 3);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lower_capacity_reports_dropped_rows_also_to_retry() {
    let server = Server::start().await;
    let client = server.client;
    client.put(BOARD, &json!({ "season": "spring" })).await;
    for (player, ms) in [("ann", 1), ("bea", 2), ("cat", 3)] {
        submit_lap_time(client, player, ms).await;
    }
    let headers = [("content-type", "application/json"), ("idempotency-key", "k")];
    for _ in 0..2 {
        let answer = client.send("PATCH", BOARD, &headers, r#"{"capacity":1}"#).await.json();
        assert_eq!(answer["dropped"], json!({ "all": 2, "spring": 2 }));
    }
    assert_eq!(client.put(BOARD, &json!({ "capacity": 5 })).await.json().get("dropped"), None);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn condition_that_change_cannot_honour_is_refused() {
    let server = Server::start().await;
    let client = server.client;
    client.put(BOARD, &json!({})).await;
    let current = client.get(BOARD).await.header("etag").unwrap().to_owned();
    let score = &*format!("{BOARD}/players/ann");
    for (method, target, condition, body) in [
        ("PUT", score, ("if-match", "*"), r#"{"score":5}"#),
        ("PUT", "/v1/bans/ann", ("if-match", "\"other\", *"), "{}"),
        ("PUT", "/v1/players/ann/name", ("if-match", "*"), r#"{"display_name":"Ann"}"#),
        ("PATCH", BOARD, ("if-none-match", &current), "{}"),
        ("DELETE", BOARD, ("if-none-match", &current), ""),
    ] {
        let headers = [("content-type", "application/json"), condition];
        let refused = client.send(method, target, &headers, body).await;
        refused.assert_problem(412, "condition_failed", "not_applied", "never");
    }
    assert_eq!(client.get("/v1/players/ann").await.status, 404);
    let exists = [("content-type", "application/json"), ("if-match", "*")];
    assert_eq!(client.send("PUT", BOARD, &exists, "{}").await.status, 200);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn board_put_that_earlier_release_has_logged_is_replayed() {
    let server = Server::start().await;
    let client = server.client;
    client.put(BOARD, &json!({})).await;
    let named = RulesChange { decimals: Some(2), ..RulesChange::default() };
    let rules = named.replacing(&Rules::default());
    let action = Action::SetBoard { board: "race", presence: Presence::Either, rules };
    let command = Command { key: Some("k"), ..action.into() }.encode(Version::new(9));
    let first = server.node.raft().propose(command).await.unwrap().position.index.0;
    client.put(BOARD, &json!({ "decimals": 3 })).await;

    let headers = [("content-type", "application/json"), ("idempotency-key", "k")];
    let retry = client.send("PUT", BOARD, &headers, r#"{"decimals":2}"#).await;
    assert_eq!((retry.status.as_u16(), retry.raft_index()), (200, first));
    let other = client.send("PUT", BOARD, &headers, r#"{"decimals":1}"#).await;
    assert_eq!(other.json()["code"], "idempotency_key_reused");
    assert_eq!(client.get(BOARD).await.json()["decimals"], 3);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn erasure_of_banned_player_clears_reason_and_says_that_id_stays() {
    let server = Server::start().await;
    let client = server.client;
    let erase =
        async |id| request_json(client, "DELETE", &format!("/players/{id}"), Value::Null).await;
    client.vote("bea", 1).await;
    assert_eq!(erase("bea").await, json!({ "player": "bea", "boards": 1 }));
    client.put("/v1/bans/ann", &json!({ "reason": "why" })).await;
    assert_eq!(erase("ann").await, json!({ "player": "ann", "boards": 0, "banned": true }));
    let bans = client.get("/v1/bans").await.json();
    assert_eq!((&bans["players"], bans["bans"]["ann"].get("reason")), (&json!(["ann"]), None));
    for (id, stays) in [("ann", true), ("bea", false)] {
        let again = erase(id).await;
        assert_eq!(again["code"], "unknown_player");
        assert_eq!(again["detail"].as_str().unwrap().contains("The id stays"), stays);
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn board_put_on_busy_board_succeeds_and_its_retry_gets_first_answer() {
    let server = Server::start().await;
    let client = server.client;
    client.put(BOARD, &json!({ "operator": "sum" })).await;
    let put = async |key: usize| {
        let headers = [("content-type", "application/json"), ("idempotency-key", &key.to_string())];
        let answer = client.send("PUT", BOARD, &headers, r#"{"operator":"sum"}"#).await;
        (answer.status.as_u16(), answer.raft_index())
    };
    let play = async || loop {
        submit_lap_time(client, "ann", 1).await;
    };
    let mut answers = Vec::new();
    let replace = async {
        for key in 0..10 {
            answers.push(put(key).await);
        }
    };
    tokio::select! { () = replace => {}, () = play() => {}, () = play() => {} }
    request_json(client, "PATCH", "", json!({ "season": "spring" })).await;
    for (key, (status, index)) in answers.into_iter().enumerate() {
        assert_eq!((status, put(key).await), (200, (200, index)));
    }
    assert_eq!(client.get(BOARD).await.json()["season"], "spring");
    server.stop().await;
}
