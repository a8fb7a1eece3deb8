//! No minority decides for the cluster, by its version, its memory or its absence.

use std::time::{Duration, Instant};

use http::StatusCode;
use leaderboard_app::leaderboard::{Action, Command, Leaderboard, Score, Submission, Version};
use leaderboard_app::node::{Node, NodeError};
use raft_grpc::{PeerLink, RaftHandle};
use serde_json::{Value, json};
use service_tests::client::Endpoint;
use service_tests::embedded::{EmbeddedCluster, Server, lone_settings};
use service_tests::polling::{Polling, TEST_TIMEOUT};
use service_tests::response::TestResponse;
use xxhash_rust::xxh3::xxh3_128_with_seed;

const LARGE: u64 = 1 << 30;
const SMALL: u64 = 2 << 20;

/// Nodes that do not run yet, each with much memory.
fn plan(voters: usize) -> EmbeddedCluster {
    let mut cluster = EmbeddedCluster::new(voters);
    cluster.configure(|it| it.memory_max = Some(LARGE));
    cluster
}

/// A node that announces an old version of commands, and raises none. Beside others, it should not lead.
async fn start_old(
    cluster: &mut EmbeddedCluster,
    id: usize,
    version: u8,
) -> RaftHandle<Leaderboard> {
    let mut config = cluster.settings_mut(id).raft.clone();
    (config.metadata, config.election_timeout) =
        (format!("commands={version}"), Duration::from_mins(1));
    raft_grpc::start(config, Leaderboard::default()).await.unwrap().0
}

/// Starts node 1, and returns its leader, which raises no version: so the cluster has none
/// that a node writes, like the data of an early release.
async fn start_behind_old_leader(cluster: &mut EmbeddedCluster) -> RaftHandle<Leaderboard> {
    cluster.settings_mut(1).raft.election_timeout = Duration::from_mins(1);
    cluster.start_node(1).await;
    raft_grpc::start(cluster.settings_mut(2).raft.clone(), Leaderboard::default()).await.unwrap().0
}

/// Asks node 1 to add a member.
pub(super) async fn add(cluster: &EmbeddedCluster, id: usize, learner: bool) -> TestResponse {
    let raft = cluster.raft_address_of(id).to_string();
    let member = json!({ "id": id, "raft": raft, "learner": learner });
    cluster.endpoint(1).post_json("/v1/cluster/members", &member.to_string()).await
}

pub(super) async fn ready_client(cluster: &EmbeddedCluster, id: usize) -> Endpoint {
    let client = cluster.endpoint(id);
    client.wait_until_ready().await;
    client
}

/// Waits for a value in the node's view of the cluster.
async fn wait_for(client: Endpoint, pointer: &str, value: Value) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while client.get("/v1/cluster").await.json().pointer(pointer) != Some(&value) {
        assert!(Instant::now() < deadline, "{pointer} is not {value}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Adds 500 new players.
async fn add_players(client: Endpoint, round: usize) -> TestResponse {
    let score = |number| json!({ "player": format!("p{round}-{number}"), "score": 1 });
    let body = json!({ "scores": (0..500).map(score).collect::<Vec<_>>() });
    client.post_json("/v1/boards/default/scores", &body.to_string()).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn silent_members_hold_back_no_version() {
    let mut cluster = plan(1);
    cluster.start_node(1).await;
    ready_client(&cluster, 1).await;
    assert_eq!(add(&cluster, 2, true).await.status, StatusCode::OK);
    cluster.stop(1).await;
    cluster.start_node(1).await;
    let client = ready_client(&cluster, 1).await;
    assert_eq!(client.get("/v1/cluster").await.json()["command_version"], Version::NEWEST.get());
    assert_eq!(client.send("PUT", "/v1/bans/a", &[], "").await.status, StatusCode::OK);
    cluster.stop(1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn version_rises_once_old_voter_is_upgraded() {
    let mut cluster = plan(2);
    cluster.start_node(1).await;
    let old = start_old(&mut cluster, 2, 10).await;
    let client = ready_client(&cluster, 1).await;
    assert_eq!(add(&cluster, 3, true).await.status, StatusCode::OK);
    assert_eq!(client.send("PUT", "/v1/bans/a", &[], "").await.status, StatusCode::OK);
    let view = client.get("/v1/cluster").await.json();
    assert_eq!((&view["command_version"], &view["outdated_members"]), (&json!(10), &json!([2])));
    old.shutdown().await;
    let again =
        json!({ "id": 2, "raft": cluster.raft_address_of(2).to_string(), "http": "127.0.0.1:1" });
    let headers = [("content-type", "application/json"), ("request-timeout", "200ms")];
    client.send("POST", "/v1/cluster/members", &headers, again.to_string()).await;
    assert_eq!(client.get("/v1/cluster").await.json()["outdated_members"], json!([2]));
    cluster.start_node(2).await;
    for client in [client, cluster.endpoint(2)] {
        wait_for(client, "/command_version", json!(Version::NEWEST.get())).await;
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn version_stays_at_hold_of_follower_until_it_is_lifted() {
    let mut cluster = plan(2);
    let lifted = cluster.settings_mut(2).clone();
    let mut held = lifted.clone();
    (held.raft.version_max, held.raft.election_timeout) = (Some(10), Duration::from_mins(1));
    *cluster.settings_mut(2) = held.clone();
    cluster.start_voters().await;
    let client = ready_client(&cluster, 1).await;
    wait_for(client, "/command_version", json!(10)).await;
    client.vote("a", 5).await;
    for id in [1, 2] {
        wait_for(cluster.endpoint(id), "/held_members", json!([2])).await;
    }
    let view = client.get("/v1/cluster").await.json();
    assert_eq!((&view["command_version"], &view["outdated_members"]), (&json!(10), &json!([])));

    cluster.stop(2).await;
    *cluster.settings_mut(2) = lifted;
    cluster.start_node(2).await;
    wait_for(client, "/command_version", json!(Version::NEWEST.get())).await;
    // A hold that comes too late lowers nothing, and stops nobody.
    cluster.stop(2).await;
    *cluster.settings_mut(2) = held;
    cluster.start_node(2).await;
    wait_for(cluster.endpoint(2), "/command_version", json!(Version::NEWEST.get())).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_cluster_with_hold_rises_to_it_unless_that_is_too_old() {
    let mut cluster = plan(1);
    let settings = cluster.settings_mut(1);
    settings.raft.version_max = Some(9);
    assert!(matches!(Node::start(settings.clone()).await, Err(NodeError::Usage(_))));
    settings.raft.version_max = Some(10);
    cluster.start_node(1).await;
    let client = ready_client(&cluster, 1).await;
    wait_for(client, "/command_version", json!(10)).await;
    client.vote("a", 5).await;
    let view = client.get("/v1/cluster").await.json();
    assert_eq!((&view["command_version"], &view["held_members"]), (&json!(10), &json!([1])));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn cluster_of_version_10_guards_unit_and_refuses_newer_features_until_upgrade() {
    let mut cluster = plan(2);
    cluster.start_node(1).await;
    let old = start_old(&mut cluster, 2, 10).await;
    let client = ready_client(&cluster, 1).await;
    client.vote("a", 5).await;
    let board = "/v1/boards/default";
    let tag =
        async || client.get("/v1/players/a").await.json()["etag"].as_str().unwrap().to_owned();
    let ban_if = async |tag: &str| client.send("PUT", "/v1/bans/a", &[("if-match", tag)], "").await;
    let early_tag = tag().await;
    let (scores, names) = (
        r#"{"scores":[{"player":"b","score":1}]}"#,
        r#"{"names":[{"player":"b","display_name":"B"}]}"#,
    );
    let attempts = async || {
        [
            ban_if(&tag().await).await,
            client.post_json("/v1/boards/default/scores:overwrite", scores).await,
            client.post_json("/v1/players:setNames", names).await,
            client.put("/v1/players/a/name", &json!({ "display_name": "A", "lock": true })).await,
            client.put(board, &json!({ "named_seasons_kept": 20 })).await,
        ]
    };
    for refused in attempts().await {
        refused.assert_problem(501, "nodes_differ", "not_applied", "never");
    }
    let set =
        client.put("/v1/boards/default/players/a", &json!({ "score": 6, "if_score": 5 })).await;
    assert_eq!(set.status, StatusCode::OK);
    let refused = client.put(board, &json!({ "decimals": 1 })).await;
    refused.assert_problem(409, "board_not_empty", "not_applied", "never");
    for rules in [
        json!({ "decimals": 0, "seasons_kept": null }),
        json!({ "seasons_kept": 5, "named_seasons_kept": 5 }),
        json!({ "decimals": 1, "reinterpret_scores": true }),
    ] {
        assert_eq!(client.put(board, &rules).await.status, StatusCode::OK, "{rules}");
    }

    old.shutdown().await;
    cluster.start_node(2).await;
    wait_for(client, "/command_version", json!(11)).await;
    assert_eq!(ban_if(&early_tag).await.status, StatusCode::PRECONDITION_FAILED);
    assert_eq!(attempts().await.map(|answer| answer.status), [StatusCode::OK; 5]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn omission_in_cluster_of_version_8_keeps_data_and_retry_keeps_its_first_answer() {
    let mut cluster = plan(2);
    let old = start_behind_old_leader(&mut cluster).await;
    let client = ready_client(&cluster, 1).await;
    let store = async |key: Option<&'static str>, action: Action<'static>| {
        let command = Command { key, ..Command::from(action) }.encode(Version::new(8));
        old.propose_within(command, TEST_TIMEOUT).await.unwrap().position.index.0
    };
    let set_score = |score, metadata| Action::SetScore {
        board: "default",
        season: None,
        score: Submission { player: "a", score: Score::new(score).unwrap(), metadata },
        keeps_metadata: false,
    };
    store(None, Action::RaiseVersion).await;
    let accepted = store(Some("one"), set_score(1, None)).await;
    store(None, set_score(2, Some(r#""kept""#))).await;
    store(None, Action::Ban { player: "b", reason: Some("why"), keeps_scores: true }).await;
    wait_for(client, "/command_version", json!(8)).await;

    let correct = async |key, body: &str| {
        let headers = [("content-type", "application/json"), ("idempotency-key", key)];
        client.send("PUT", "/v1/boards/default/players/a", &headers, body.to_owned()).await
    };
    assert_eq!(correct("two", r#"{"score":3}"#).await.status, StatusCode::OK);
    // Version 8 logs both of these bodies alike.
    for body in [r#"{"score":1,"metadata":null}"#, r#"{"score":1}"#] {
        assert_eq!(correct("one", body).await.raft_index(), accepted, "{body}");
    }
    let row = client.get("/v1/boards/default/players/a").await.json();
    assert_eq!((&row["score"], &row["metadata"]), (&json!(3), &json!("kept")));
    assert_eq!(client.send("PUT", "/v1/bans/b", &[], "").await.status, StatusCode::OK);
    assert_eq!(client.get("/v1/bans").await.json()["bans"]["b"]["reason"], "why");
    old.shutdown().await;
    cluster.stop(1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn voter_before_oldest_written_version_is_refused() {
    let mut cluster = plan(3);
    cluster.start_voters().await;
    let client = ready_client(&cluster, 1).await;
    ready_client(&cluster, 3).await;
    cluster.stop(3).await;
    let old = start_old(&mut cluster, 3, 9).await;
    let is_refused =
        |peer: &PeerLink| peer.error.as_ref().is_some_and(|it| it.contains("upgrade n3"));
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !cluster.node(1).raft().status().peers.iter().any(is_refused) {
        assert!(Instant::now() < deadline, "{:?}", cluster.node(1).raft().status().peers);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    wait_for(client, "/command_version", json!(Version::NEWEST.get())).await;
    assert_eq!(client.send("PUT", "/v1/bans/a", &[], "").await.status, StatusCode::OK);
    old.shutdown().await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn follower_raises_version_before_its_first_write() {
    let mut cluster = plan(2);
    let old = start_behind_old_leader(&mut cluster).await;
    let client = ready_client(&cluster, 1).await;
    assert_eq!(client.get("/v1/cluster").await.json()["command_version"], 5);
    let headers = [("content-type", "application/json")];
    let ban = client.send("PUT", "/v1/bans/a", &headers, r#"{"reason":"why"}"#).await;
    assert_eq!(ban.status, StatusCode::OK);
    wait_for(client, "/command_version", json!(10)).await;
    old.shutdown().await;
    cluster.stop(1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn import_repeated_after_upgrade_counts_once() {
    let mut cluster = plan(1);
    let config = cluster.settings_mut(1).raft.clone();
    let old = raft_grpc::start(config, Leaderboard::default()).await.unwrap().0;
    let unpadded_key = |part| format!("import-{:032x}", xxh3_128_with_seed(b"k", part));
    for key in ["k".to_owned(), unpadded_key(1), unpadded_key(2)] {
        let score = Submission { player: "a", score: Score::new(1).unwrap(), metadata: None };
        let part = Action::Submit { board: "default", season: None, scores: vec![score; 1000] };
        let part = Command { key: Some(&key), ..part.into() };
        old.propose_within(part.encode(Version::new(7)), TEST_TIMEOUT).await.unwrap();
    }
    old.shutdown().await;
    cluster.start_node(1).await;
    let client = ready_client(&cluster, 1).await;
    let import = async |key: &str, rows| {
        let headers = [("content-type", "text/csv"), ("idempotency-key", key)];
        let file = format!("player,score\n{}", "a,1\n".repeat(rows));
        client.send("POST", "/v1/boards/default/import?add=true", &headers, file).await.json()
    };
    let reused = import(&unpadded_key(2), 1).await;
    assert_eq!(reused["code"], "idempotency_key_reused");
    assert!(reused["detail"].as_str().unwrap().contains("may have counted"), "{reused}");
    wait_for(client, "/command_version", json!(Version::NEWEST.get())).await;
    assert_eq!(import("k", 3000).await["counted"], 3000);
    assert_eq!(client.get("/v1/boards/default/players/a").await.json()["score"], 3000);
    cluster.stop(1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn node_older_than_cluster_is_not_added() {
    let mut cluster = plan(1);
    cluster.start_node(1).await;
    cluster.allow_second_voter().await;
    let old = start_old(&mut cluster, 2, 10).await;
    let client = ready_client(&cluster, 1).await;
    for learner in [false, true] {
        let refused = add(&cluster, 2, learner).await.json();
        assert_eq!(
            json!([refused["code"], refused["outcome"]]),
            json!(["nodes_differ", "not_applied"])
        );
        wait_for(client, "/outdated_members", json!([])).await;
    }
    old.shutdown().await;
    cluster.start_node(2).await;
    assert_eq!(add(&cluster, 2, false).await.json()["kind"], "voter");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn smallest_voter_limits_writes_only_while_present() {
    let mut cluster = plan(3);
    cluster.settings_mut(3).memory_max = Some(SMALL);
    cluster.start_voters().await;
    let client = ready_client(&cluster, 1).await;
    wait_for(client, "/memory/limiting_node", json!(3)).await;
    let mut round = 0;
    let refused = loop {
        let answer = add_players(client, round).await;
        if answer.status != StatusCode::OK {
            break answer.json();
        }
        round += 1;
        assert!(round < 100, "the memory has no bound");
    };
    assert!(refused["detail"].as_str().unwrap().contains("2 MiB that node 3 may use"), "{refused}");
    cluster.stop(3).await;
    wait_for(client, "/memory/max_bytes", json!(LARGE)).await;
    client.wait_until_ready().await;
    assert_eq!(add_players(client, round).await.status, StatusCode::OK);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn small_learner_stops_itself_and_no_write() {
    let mut cluster = plan(1);
    cluster.settings_mut(2).memory_max = Some(SMALL);
    cluster.start_node(1).await;
    cluster.start_node(2).await;
    let client = ready_client(&cluster, 1).await;
    assert_eq!(add(&cluster, 2, true).await.status, StatusCode::OK);
    for round in 0..40 {
        assert_eq!(add_players(client, round).await.status, StatusCode::OK);
    }
    let ended =
        tokio::time::timeout(TEST_TIMEOUT, cluster.take(2).run_until(std::future::pending())).await;
    let error = ended.unwrap().unwrap_err();
    assert!(error.to_string().contains("--memory-max"), "{error}");
    cluster.stop(1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn node_too_small_for_state_is_not_promoted() {
    let mut cluster = plan(1);
    cluster.settings_mut(2).memory_max = Some(SMALL);
    cluster.start_node(1).await;
    cluster.allow_second_voter().await;
    cluster.start_node(2).await;
    let client = ready_client(&cluster, 1).await;
    for round in 0..40 {
        add_players(client, round).await;
    }
    let refused = add(&cluster, 2, false).await.json();
    assert_eq!(refused["code"], "memory_full", "{refused}");
    wait_for(client, "/members/1/kind", json!("learner")).await;
    cluster.stop(1).await;
    let _outgrown_or_not = cluster.take(2).stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn snapshot_beyond_memory_limit_prevents_start() {
    let server = Server::start().await;
    for round in 0..40 {
        add_players(server.client, round).await;
    }
    assert_eq!(server.client.send("POST", "/v1/snapshots", &[], "").await.status, StatusCode::OK);
    let directory = server.stop().await;
    let mut small = lone_settings(directory.path(), 1);
    small.memory_max = Some(SMALL / 2);
    let Err(error @ NodeError::Start(_)) = Node::start(small).await else { panic!("it starts") };
    assert!(error.to_string().contains("raise --memory-max"), "{error}");
    Server::start_in(directory, |_| {}).await.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn stale_backup_of_restarted_survivor_has_committed_votes_or_is_refused() {
    let mut cluster = plan(2);
    cluster.start_voters().await;
    let client = ready_client(&cluster, 1).await;
    // A leader that stops hands over, and may then have an entry of which it knows nothing.
    // A busy machine can miss the time that a transfer has.
    let polling = Polling::start();
    loop {
        let transfer = client.post_json("/v1/cluster/leader:transfer", r#"{"to":2}"#).await;
        if transfer.status == StatusCode::OK {
            break;
        }
        polling.sleep_or_fail(format!("{transfer:?}")).await.unwrap();
    }
    wait_for(client, "/command_version", json!(Version::NEWEST.get())).await;
    assert_eq!(client.send("POST", "/v1/snapshots", &[], "").await.status, StatusCode::OK);
    let index = client.post_json("/add_vote", r#"{"player":"ann"}"#).await.raft_index();
    assert_eq!(client.get("/player_rankings?player=ann").await.status, StatusCode::OK);
    cluster.stop_all().await;
    for has_commit_index in [true, false] {
        cluster.start_node(1).await;
        let client = cluster.endpoint(1);
        let view = client.get("/v1/cluster").await.json();
        assert_eq!(view["commit_index"].as_u64() >= Some(index), has_commit_index, "{view}");
        let backup = client.get("/v1/backup?consistency=stale").await;
        // The leader may have sent an entry of its own just before the stop.
        if view["commit_index"] == view["last_index"] {
            assert!(backup.status == StatusCode::OK && backup.raft_index() >= index, "{backup:?}");
        } else {
            assert!(backup.text().contains("--data-dir"), "{backup:?}");
        }
        cluster.stop(1).await;
        let _ = std::fs::remove_file(cluster.directory_of(1).join("COMMITTED"));
    }
}
