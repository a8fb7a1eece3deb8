//! Request ids and metrics.

use http::StatusCode;
use service_tests::embedded::Server;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn every_response_has_request_id() {
    let server = Server::start().await;
    let client = server.client;
    for target in ["/top_n_scores", "/v1/nothing", "/"] {
        let named = client.send("GET", target, &[("x-request-id", "edge-1/7")], "").await;
        assert_eq!(named.header("x-request-id"), Some("edge-1/7"), "{target}");
        let [one, other] = [client.get(target).await, client.get(target).await];
        assert!(one.header("x-request-id").is_some_and(|id| id.len() > 16), "{one:?}");
        assert_ne!(one.header("x-request-id"), other.header("x-request-id"));
    }
    let nonsense = client.send("GET", "/", &[("x-request-id", "a \"b\"")], "").await;
    assert!(!nonsense.header("x-request-id").unwrap().contains('"'));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn request_metrics_are_labeled_by_route_and_status() {
    let server = Server::start().await;
    let client = server.client;
    let key = [("idempotency-key", "once"), ("content-type", "application/json")];
    for _ in 0..2 {
        let voted = client.send("POST", "/add_vote", &key, r#"{"player":"a"}"#).await;
        assert_eq!(voted.status, StatusCode::OK);
    }
    client.send("DELETE", "/v1/cluster/members/x", &[], "").await;
    for path in ["/made/up", "/anything?n=1"] {
        assert_eq!(client.get(path).await.status, StatusCode::NOT_FOUND);
    }
    let text = client.get("/metrics").await;
    let text = std::str::from_utf8(&text.body).unwrap();
    // Other nodes of this process share the metrics.
    let at_least = |name: &str, least: f64| {
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        let value: f64 = line.unwrap_or_else(|| panic!("no {name} in {text}")).parse().unwrap();
        assert!(value >= least, "{name} {value}");
    };
    at_least(r#"http_request_seconds_count{route="/add_vote",status="200"}"#, 2.0);
    at_least(r#"http_request_seconds_count{route="unknown",status="404"}"#, 2.0);
    at_least("idempotent_replays_total", 1.0);
    at_least(r#"board_players{board="default"}"#, 1.0);
    assert!(text.contains(r#"route="/v1/cluster/members/{member}",status="4"#), "{text}");
    assert!(!text.contains("made"), "no path is a label");
    server.stop().await;
}
