//! Access control of the balancer: its own keys, the keys that it passes on to the nodes, and
//! requests from pages of other sites.

use http::Request;
use http_body_util::{BodyExt as _, Full};
use leaderboard_app::protection::Access;
use raft_testkit::World;
use service_tests::polling::{wait_until, with_timeout};
use service_tests::worlds::{run_in_simulation, seed};

use super::fake::{Node, streaming_behaviour};
use super::harness::{TestBalancer, test_config};
use super::mux::{Transport, both_ways};

both_ways![run: api_key_is_forwarded_to_node];

async fn api_key_is_forwarded_to_node(way: Transport) {
    let node = Node::replying_with_name("a").await;
    let front = way.start_balancer(&[&node]).await;
    let key = [("authorization", "Bearer anything")];
    assert_eq!(front.request("POST", "/add_vote", &key, "").await.status, 200);
    assert_eq!(node.requests()[0].header("authorization"), Some("Bearer anything"));
}

#[test]
fn local_key_is_forwarded_only_to_loopback_addresses() {
    World::run(seed(), async |world| {
        let names = world.clone();
        let test = async move {
            for (host, gets_key) in [("localhost", true), ("far.test", false)] {
                let node = Node::replying_with_name("{}").await;
                names.set_name(host, node.address.ip());
                let mut config = test_config(&[]);
                config.nodes.push(format!("{host}:{}", node.address.port()).parse().unwrap());
                let front = TestBalancer::with_config(config).await;
                front.wait_for_health(&[true]).await;
                for (asked, forwarded) in [("/v1/bans", "/v1/bans"), ("/lb/cluster", "/v1/cluster")]
                {
                    let key = [("authorization", "Bearer lbk_local0123")];
                    assert_eq!(front.request("GET", asked, &key, "").await.status, 200);
                    let mut seen = node.requests();
                    seen.retain(|it| it.target == forwarded);
                    assert!(!seen.is_empty(), "{host} {asked}");
                    let has_key = seen.iter().any(|it| it.header("authorization").is_some());
                    assert_eq!(has_key, gets_key, "{host} {asked}");
                }
            }
        };
        run_in_simulation(&world, test).await;
    });
}

/// The nodes may have no keys and be reachable only from the balancer.
#[tokio::test]
async fn request_without_api_key_is_rejected() {
    let file = tempfile::NamedTempFile::new().unwrap();
    // `printf play | sha256sum`
    let hash = "aba4cc9b8af82df5d4efaade764d6a77466453f3e4156bb0b4e489710516b1c3";
    std::fs::write(file.path(), format!("s submit sha256:{hash}")).unwrap();
    let node = Node::replying_with_name("a").await;
    let mut config = test_config(&[&node]);
    config.protection.access = Access::Keys(file.path().to_owned());
    let front = TestBalancer::with_config(config).await;
    for target in ["/top_n_scores", "/lb/status", "/lb/cluster", "/lb/metrics", "/lb/x", "/v2"] {
        let reply = front.get(target).await;
        reply.assert_problem(401, "key_required", "not_applied", "never");
        assert_eq!(reply.header("www-authenticate"), Some(r#"Bearer realm="leaderboard""#));
    }
    assert!(node.requests().is_empty());
    let key = [("authorization", "Bearer play")];
    let reply = front.request("POST", "/v1/snapshots", &key, "").await;
    reply.assert_problem(403, "scope_required", "not_applied", "never");
    assert!(node.requests().is_empty());
    for target in ["/top_n_scores", "/lb/status"] {
        assert_eq!(front.request("GET", target, &key, "").await.status, 200, "{target}");
    }
    assert_eq!(front.get("/livez").await.status, 200, "that is open to everybody");
}

#[tokio::test]
async fn stream_ends_when_api_key_is_revoked() {
    let file = tempfile::NamedTempFile::new().unwrap();
    // `printf play | sha256sum`
    let hash = "aba4cc9b8af82df5d4efaade764d6a77466453f3e4156bb0b4e489710516b1c3";
    std::fs::write(file.path(), format!("s submit sha256:{hash}")).unwrap();
    let (feed, streaming) = streaming_behaviour();
    let node = Node::start(streaming).await;
    let mut config = test_config(&[&node]);
    config.protection.access = Access::Keys(file.path().to_owned());
    let front = TestBalancer::with_config(config).await;
    feed.send("first".into()).await.unwrap();
    let request = Request::get("/v1/boards/b/stream").header("authorization", "Bearer play");
    let mut body = front.send(request.body(Full::default()).unwrap()).await.into_body();
    assert!(with_timeout("the first piece", body.frame()).await.unwrap().is_ok());
    std::fs::write(file.path(), "").unwrap();
    assert!(with_timeout("the end", body.frame()).await.is_none());
}

/// The balancer requests each overview with the key of the client, and shows it to no other client.
#[tokio::test]
async fn cluster_overview_is_cached_per_api_key() {
    let node = Node::start(|seen| {
        let answer = serde_json::json!({ "told": seen.header("authorization") });
        super::fake::Action::ok(&answer.to_string())
    })
    .await;
    let front = TestBalancer::start(&[&node]).await;
    let mut told = Vec::new();
    for key in ["Bearer one", "Bearer two"] {
        let headers = [("authorization", key)];
        let reply = front.request("GET", "/lb/cluster", &headers, "").await.json();
        told.push(reply["nodes"][0]["cluster"]["told"].clone());
    }
    told.push(front.get("/lb/cluster").await.json()["nodes"][0]["cluster"]["told"].clone());
    assert_eq!(told, ["Bearer one".into(), "Bearer two".into(), serde_json::Value::Null]);
    wait_until("the node to be asked for each", || node.requests().len() == 3).await;
}

#[tokio::test]
async fn cors_headers_cover_balancer_responses() {
    let dead = Node::dead().await;
    let mut config = test_config(&[&dead]);
    config.protection.cors_origins = vec!["https://game.example".parse().unwrap()];
    let front = TestBalancer::with_config(config).await;
    let headers = [("origin", "https://game.example"), ("access-control-request-method", "POST")];
    let asked = front.request("OPTIONS", "/add_vote", &headers, "").await;
    assert_eq!(asked.status, 204);
    assert!(asked.header("access-control-allow-headers").unwrap().contains("Authorization"));
    let refused = front.request("POST", "/add_vote", &headers[..1], "").await;
    refused.assert_problem(503, "no_node_reachable", "not_applied", "safe");
    let allowed = refused.header("access-control-allow-origin");
    assert_eq!(allowed, Some("https://game.example"));
    let stranger = front.request("GET", "/lb/status", &[("origin", "https://evil")], "").await;
    assert_eq!(stranger.header("access-control-allow-origin"), None);
}
