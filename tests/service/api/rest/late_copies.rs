//! A copy of a request that arrives after its key was dropped has no effect.

use http::StatusCode;
use leaderboard_app_state::log::command::{Action, Command};
use leaderboard_app_state::version::Version;
use raft_grpc::LogIndex;
use serde_json::json;
use service_tests::client::Endpoint;
use service_tests::embedded::Server;
use service_tests::response::TestResponse;

/// A write of each kind. All succeed in this order.
const WRITES: [&str; 13] = [
    r#"PUT /v1/boards/b {"operator":"sum","season":"spring"}"#,
    r#"POST /add_vote {"player":"a"}"#,
    r#"POST /v1/boards/b/scores {"player":"a","score":1}"#,
    r#"POST /v1/boards/b/scores {"scores":[{"player":"a","score":1},{"player":"b","score":1}]}"#,
    "POST /v1/boards/b/import?add=true player,score\na,1\nc,1\n",
    r#"PUT /v1/boards/b/players/a {"score":7}"#,
    r#"PATCH /v1/players/c {"player":"d"}"#,
    "DELETE /v1/boards/b/players/d?season=spring",
    "DELETE /v1/players/d",
    "PUT /v1/bans/b",
    "DELETE /v1/bans/b",
    "POST /v1/boards/b/seasons/spring:end",
    "DELETE /v1/boards/b",
];

async fn send(client: Endpoint, request: &str, key: &str, since: &str) -> TestResponse {
    let mut words = request.splitn(3, ' ');
    let [method, target, body] = [(); 3].map(|()| words.next().unwrap_or_default());
    let kind = if target.contains("/import") { "text/csv" } else { "application/json" };
    let headers = [("content-type", kind), ("idempotency-key", key), ("idempotency-since", since)];
    client.send(method, target, &headers, body.to_owned()).await
}

async fn drop_all_keys(server: &Server) {
    let trim = Action::TrimKeys { through: LogIndex(u64::MAX), count: u64::MAX };
    server.node.raft().propose(Command::from(trim).encode(Version::NEWEST)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn late_copy_of_any_write_has_no_effect() {
    let server = Server::start().await;
    let client = server.client;
    assert_eq!(client.get("/v1/cluster").await.json()["command_version"], Version::NEWEST.get());
    let mut index = client.get("/v1/boards").await.raft_index();
    for (number, request) in WRITES.into_iter().enumerate() {
        let (key, since) = (number.to_string(), index.to_string());
        let first = send(client, request, &key, &since).await;
        assert!(first.status.is_success(), "{request}: {first:?}");
        index = first.raft_index();
        drop_all_keys(&server).await;
        let digest = client.digest().await;
        let late = send(client, request, &key, &since).await;
        assert_eq!(late.status, StatusCode::CONFLICT, "{request}: {late:?}");
        let problem = late.json();
        assert_eq!(
            json!([problem["code"], problem["outcome"], problem["retry"]]),
            json!(["idempotency_key_expired", "unknown", "never"])
        );
        assert_eq!(late.header("idempotency-recorded"), None);
        assert_eq!(client.digest().await, digest, "{request}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn first_attempt_with_old_index_succeeds_after_renewal() {
    let server = Server::start().await;
    let (client, vote) = (server.client, WRITES[1]);
    send(client, WRITES[0], "earlier", "0").await;
    drop_all_keys(&server).await;
    let refused = send(client, vote, "k", "0").await;
    let renewed = send(client, vote, "k", refused.header("idempotency-since").unwrap()).await;
    assert_eq!(renewed.json()["score"], 1);
    let copy = send(client, vote, "k", "0").await;
    assert_eq!(copy.header("idempotency-replayed"), Some("true"));
    for malformed in ["", "-1", "+1", "1.5", "99999999999999999999"] {
        assert_eq!(send(client, vote, "l", malformed).await.json()["code"], "invalid_header");
    }
    server.stop().await;
}
