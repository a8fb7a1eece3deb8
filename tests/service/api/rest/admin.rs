//! Operators' requests to a cluster of one node: which are accepted, which are refused, and the
//! answers.

use http::StatusCode;
use serde_json::{Value, json};
use service_tests::client::Endpoint;
use service_tests::embedded::Server;
use service_tests::program::leaderboard_command;

async fn member_kinds(client: Endpoint) -> Vec<(u64, String)> {
    let cluster = client.get("/v1/cluster").await.json();
    let members = cluster["members"].as_array().unwrap().iter();
    let kind = |it: &Value| (it["id"].as_u64().unwrap(), it["kind"].as_str().unwrap().to_owned());
    members.map(kind).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_admin_requests_are_rejected_without_effect() {
    let server = Server::start().await;
    let client = server.client;
    for (body, status, code) in [
        ("", 400, "malformed_json"),
        ("{}", 400, "missing_parameter"),
        (r#"{"id":4}"#, 400, "missing_parameter"),
        (r#"{"raft":"a:1"}"#, 400, "missing_parameter"),
        (r#"{"id":"4","raft":"a:1"}"#, 400, "wrong_type"),
        (r#"{"id":4,"raft":1}"#, 400, "wrong_type"),
        (r#"{"id":4,"raft":"a:1","learner":"yes"}"#, 400, "wrong_type"),
        (r#"{"id":4,"raft":"a:1","voter":true}"#, 400, "unknown_parameter"),
        (r#"{"id":0,"raft":"a:1"}"#, 422, "out_of_range"),
        (r#"{"id":4,"raft":"a"}"#, 422, "invalid_address"),
        (r#"{"id":4,"raft":"a:0"}"#, 422, "invalid_address"),
        (r#"{"id":4,"raft":"a:1","http":"ftp://a:1"}"#, 422, "invalid_address"),
    ] {
        let answer = client.post_json("/v1/cluster/members", body).await;
        answer.assert_problem(status, code, "not_applied", "never");
    }
    let form = [("content-type", "application/x-www-form-urlencoded")];
    let answer = client.send("POST", "/v1/cluster/members", &form, "id=4&raft=a:1").await;
    answer.assert_problem(415, "unsupported_media_type", "not_applied", "never");
    for (method, target, status, code) in [
        ("POST", "/v1/cluster/members/4", 404, "unknown_path"),
        ("POST", "/v1/cluster/members/4:demote", 404, "unknown_path"),
        ("POST", "/v1/cluster/members/0:promote", 404, "unknown_path"),
        ("DELETE", "/v1/cluster/members/four", 404, "unknown_path"),
        ("DELETE", "/v1/cluster/members/4:promote", 404, "unknown_path"),
        ("DELETE", "/v1/cluster/members/+1", 404, "unknown_path"),
        ("GET", "/v1/cluster/members/1", 405, "method_not_allowed"),
        ("GET", "/v1/cluster/leader:transfer", 405, "method_not_allowed"),
        ("GET", "/v1/snapshots", 405, "method_not_allowed"),
        ("POST", "/v1/cluster/members/9:promote", 404, "unknown_member"),
        ("POST", "/v1/snapshots?now=yes", 400, "unknown_parameter"),
        ("DELETE", "/v1/cluster/members/1", 409, "last_voter"),
    ] {
        let answer = client.send(method, target, &[], "").await;
        answer.assert_problem(status, code, "not_applied", "never");
    }
    assert_eq!(member_kinds(client).await, [(1, "voter".to_owned())]);
    server.stop().await;
}

/// A cluster of one node that may get node 4 as a voter.
async fn start_with_fourth_peer() -> Server {
    let directory = Server::start().await.stop().await;
    let fourth = raft_grpc::NodeId::new(4).unwrap();
    Server::start_in(directory, |settings| {
        settings.raft.peers.insert(fourth, "127.0.0.1:3".to_owned());
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_initial_member_takes_learner_but_refuses_voter() {
    let server = Server::start().await;
    let client = server.client;
    let assert_refused = |answer: service_tests::response::TestResponse| {
        answer.assert_problem(409, "only_initial_member", "not_applied", "never");
        let options = "`--id 1 --peers 1=127.0.0.1:1,4=127.0.0.1:3`";
        assert!(answer.json()["detail"].as_str().unwrap().contains(options), "{answer:?}");
    };

    assert_refused(
        client.post_json("/v1/cluster/members", r#"{"id":4,"raft":"127.0.0.1:3"}"#).await,
    );
    assert_eq!(member_kinds(client).await, [(1, "voter".to_owned())]);

    let learner = r#"{"id":4,"raft":"127.0.0.1:3","learner":true}"#;
    assert_eq!(client.post_json("/v1/cluster/members", learner).await.json()["kind"], "learner");
    assert_refused(client.send("POST", "/v1/cluster/members/4:promote", &[], "").await);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cross_origin_admin_request_is_rejected() {
    let server = Server::start().await;
    let client = server.client;
    let own = format!("http://{}", client.0);
    for (origin, status) in
        [("http://evil.example", 403), ("null", 403), ("", 403), (own.as_str(), 200)]
    {
        let headers = [("origin", origin)];
        let answer = client.send("DELETE", "/v1/cluster/members/9", &headers, "").await;
        assert_eq!(answer.status.as_u16(), status, "{origin}: {answer:?}");
        if status == 403 {
            answer.assert_problem(403, "cross_origin", "not_applied", "never");
        }
    }
    // Behind a balancer, `X-Forwarded-Host` names the host of the page. Without keys only local
    // names are accepted, because any other name can be made to resolve to this address.
    for (host, status) in [("localhost:8080", 200), ("[::1]:8080", 200), ("evil.example", 403)] {
        let origin = format!("http://{host}");
        let headers = [("origin", &*origin), ("x-forwarded-host", host)];
        let answer = client.send("DELETE", "/v1/cluster/members/9", &headers, "").await;
        assert_eq!(answer.status.as_u16(), status, "{host}");
        // The same holds for boards and players.
        let answer = client.send("DELETE", "/v1/players/nobody", &headers, "").await;
        assert_eq!(answer.status == StatusCode::FORBIDDEN, status == 403, "{host}: {answer:?}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn learner_add_and_remove_are_idempotent() {
    let server = start_with_fourth_peer().await;
    let client = server.client;
    client.vote("a", 1).await;
    let add = r#"{"id":4,"raft":"127.0.0.1:3","http":"127.0.0.1:2","learner":true}"#;
    for _ in 0..2 {
        let added = client.post_json("/v1/cluster/members", add).await;
        assert_eq!(added.json(), json!({ "id": 4, "kind": "learner" }), "{added:?}");
    }
    let members = client.get("/v1/cluster").await.json()["members"].clone();
    assert_eq!(
        (&members[1]["raft"], &members[1]["http"]),
        (&json!("127.0.0.1:3"), &json!("127.0.0.1:2"))
    );
    assert_eq!((&members[1]["kind"], &members[1]["healthy"]), (&json!("learner"), &json!(false)));

    // The new node does not run, so it cannot catch up. The answer says what was done.
    let soon = [("request-timeout", "200ms"), ("content-type", "application/json")];
    let promote = "/v1/cluster/members/4:promote";
    let answer = client.send("POST", promote, &soon[..1], "").await;
    answer.assert_problem(409, "not_caught_up", "not_applied", "safe");
    let vote = add.replace("true", "false");
    let answer = client.send("POST", "/v1/cluster/members", &soon, vote).await;
    answer.assert_problem(409, "not_caught_up", "unknown", "never");
    let detail = answer.json()["detail"].as_str().unwrap().to_owned();
    assert!(
        detail.starts_with("Node 4 is a member, but not a voter yet. Node 4 does not"),
        "{detail}"
    );
    assert_eq!(member_kinds(client).await, [(1, "voter".to_owned()), (4, "learner".to_owned())]);

    for _ in 0..2 {
        let removed = client.send("DELETE", "/v1/cluster/members/4", &[], "").await;
        assert_eq!(removed.json(), json!({ "id": 4, "removed": true }), "{removed:?}");
    }
    assert_eq!(member_kinds(client).await, [(1, "voter".to_owned())]);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn single_node_can_snapshot_but_not_transfer_leadership() {
    let server = Server::start().await;
    let client = server.client;
    let index = client.vote("a", 1).await.raft_index();
    let transfer = "/v1/cluster/leader:transfer";
    let answer = client.send("POST", transfer, &[], "").await;
    answer.assert_problem(409, "no_successor", "not_applied", "safe");
    let answer = client.post_json(transfer, r#"{"to":9}"#).await;
    answer.assert_problem(409, "not_a_voter", "not_applied", "never");
    let answer = client.post_json(transfer, r#"{"to":1}"#).await;
    assert_eq!(answer.json(), json!({ "leader": 1 }), "it leads already");

    let cut = client.send("POST", "/v1/snapshots", &[], "").await.json();
    assert_eq!((&cut["node"], &cut["index"]), (&json!(1), &json!(index)), "{cut}");
    assert!(cut["bytes"].as_u64().unwrap() > 0);
    let deadline = std::time::Instant::now() + service_tests::polling::TEST_TIMEOUT;
    while client.get("/v1/cluster").await.json()["snapshot_index"] != index {
        assert!(std::time::Instant::now() < deadline, "the status does not tell of it");
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    server.stop().await;
}

/// The state forgets a removed player at once, but the log still has the name.
#[tokio::test(flavor = "multi_thread")]
async fn snapshot_erases_removed_player_from_disk() {
    let server = Server::start().await;
    let client = server.client;
    client.post_json("/add_vote", r#"{"player":"erika","score":1}"#).await;
    client.send("POST", "/v1/snapshots", &[], "").await;
    client.post_json("/add_vote", r#"{"player":"bob","score":2}"#).await;
    let removed = client.send("DELETE", "/v1/players/erika", &[], "").await;
    assert_eq!(removed.status, StatusCode::OK);
    let dump = |directory: &tempfile::TempDir| {
        let mut command = leaderboard_command(&["log", "dump"]);
        let done = command.arg(directory.path()).output().unwrap();
        assert!(done.status.success(), "{done:?}");
        String::from_utf8(done.stdout).unwrap()
    };
    let directory = server.stop().await;
    assert!(dump(&directory).contains("erika"));

    let server = Server::start_in(directory, |_| {}).await;
    let snapshot = server.client.send("POST", "/v1/snapshots", &[], "").await;
    assert_eq!(snapshot.status, StatusCode::OK);
    server.client.post_json("/add_vote", r#"{"player":"bob","score":2}"#).await;
    let directory = server.stop().await;
    let log = dump(&directory);
    assert!(!log.contains("erika") && log.contains("add_vote default bob"), "{log}");

    let server = Server::start_in(directory, |_| {}).await;
    assert_eq!(server.client.get("/player_rankings?player=bob").await.json()["score"], 4);
    server.stop().await;
}
