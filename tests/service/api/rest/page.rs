//! Static files come with a strict policy and an entity tag, and the manual in two formats.

use http::StatusCode;
use service_tests::client::Endpoint;
use service_tests::embedded::Server;

use crate::balancer::harness::TestBalancer;

#[tokio::test(flavor = "multi_thread")]
async fn static_files_have_strict_csp_and_etag() {
    let server = Server::start().await;
    let client = server.client;
    for (path, media_type) in [
        ("/", "text/html; charset=utf-8"),
        ("/app.css", "text/css; charset=utf-8"),
        ("/app.js", "text/javascript; charset=utf-8"),
        ("/icon.svg", "image/svg+xml"),
        ("/docs/errors.md", "text/markdown; charset=utf-8"),
    ] {
        let answer = client.get(path).await;
        assert_eq!(answer.status, StatusCode::OK, "{path}");
        assert_eq!(answer.header("content-type"), Some(media_type));
        assert_eq!(answer.header("cache-control"), Some("no-cache"));
        assert_eq!(answer.header("x-content-type-options"), Some("nosniff"));
        let policy = answer.header("content-security-policy").unwrap();
        assert!(policy.starts_with("default-src 'none'; script-src 'self'; "), "{policy}");
        assert!(!policy.contains("unsafe"));
        assert!(!answer.body.is_empty());

        let tag = answer.header("etag").unwrap();
        let again = client.send("GET", path, &[("if-none-match", tag)], "").await;
        assert_eq!((again.status, again.body.len()), (StatusCode::NOT_MODIFIED, 0));
        assert_eq!(again.header("etag"), Some(tag));
        let other = client.send("GET", path, &[("if-none-match", "\"other\"")], "").await;
        assert_eq!((other.status, other.body), (StatusCode::OK, answer.body.clone()));
        let head = client.send("HEAD", path, &[], "").await;
        assert_eq!((head.status, head.body.len()), (StatusCode::OK, 0));
        assert_eq!(head.header("content-length"), Some(&*answer.body.len().to_string()));
        assert_eq!(client.send("PUT", path, &[], "").await.header("allow"), Some("GET,HEAD"));
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn error_link_at_node_or_balancer_is_html_only_for_browsers() {
    let server = Server::start().await;
    let front = TestBalancer::in_front_of(&[server.client.0], |_| {}).await;
    front.wait_until_serving().await;

    let browser = ("accept", "text/html,application/xml;q=0.9,*/*;q=0.8");
    let curl = ("accept", "*/*");
    for client in [server.client, Endpoint(front.address)] {
        let problem = client.get("/v1/boards/none/top").await.json();
        let (path, anchor) = problem["type"].as_str().unwrap().split_once('#').unwrap();
        for (accept, other, media_type, heading) in [
            (browser, curl, "text/html; charset=utf-8", format!("<h3 id=\"{anchor}\">")),
            (curl, browser, "text/markdown; charset=utf-8", format!("\n### {anchor}\n")),
        ] {
            let answer = client.send("GET", path, &[accept], "").await;
            assert!(answer.text().contains(&heading), "{answer:?}");
            let head = client.send("HEAD", path, &[accept], "").await;
            assert_eq!(head.header("content-length"), Some(&*answer.body.len().to_string()));

            let tag = ("if-none-match", answer.header("etag").unwrap());
            let again = client.send("GET", path, &[accept, tag], "").await;
            assert_eq!(again.status, StatusCode::NOT_MODIFIED);
            assert_eq!(client.send("GET", path, &[other, tag], "").await.status, StatusCode::OK);
            for answer in [answer, head, again] {
                assert_eq!(answer.header("content-type"), Some(media_type));
                assert_eq!(answer.header("vary"), Some("Accept"));
                assert!(answer.header("content-security-policy").is_some());
            }
        }
    }
    drop(front);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cors_origins_may_frame_only_ranking() {
    let server = Server::start_in(tempfile::tempdir().unwrap(), |settings| {
        let origins = ["https://a.example", "http://b;sandbox", "http://localhost:3000"];
        settings.protection.cors_origins = origins.map(|it| it.parse().unwrap()).into();
    })
    .await;
    for &path in leaderboard_app_http::routes::FILES {
        let sites = if path == "/" { "https://a.example http://localhost:3000" } else { "'none'" };
        let answer = server.client.get(&format!("{path}?board=b")).await;
        let policy = answer.header("content-security-policy").unwrap();
        assert!(policy.ends_with(&format!("'self'; frame-ancestors {sites}")), "{path}: {policy}");
    }
    server.stop().await;
}
