//! Servers without `--api-keys`: everybody reads and submits, and all else needs the local admin key.

use std::net::SocketAddr;

use leaderboard_app::protection::{Access, LocalKeyFile};
use leaderboard_app_http::headers::BALANCER_NAME;
use leaderboard_app_http::protection::{Scope, Scopes};
use leaderboard_app_http::routes;
use service_tests::access::balancer_config;
use service_tests::client::{Client, JSON, request};
use service_tests::embedded::Server;
use service_tests::proxy::Proxy;
use service_tests::response::TestResponse;
use tempfile::TempDir;

use crate::balancer::harness::TestBalancer;

const GAME: &str = "https://game.example";

/// An admin key in the file of [`Site::api_keys`].
const API_KEY: &str = "run";

/// The files of one user.
struct Site(TempDir);

impl Site {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn key_file(&self) -> LocalKeyFile {
        LocalKeyFile::at(self.0.path().join("admin.key"))
    }

    fn local(&self) -> Access {
        Access::LocalKey(self.key_file())
    }

    fn api_keys(&self) -> Access {
        // `printf run | sha256sum`
        let line =
            "a admin sha256:acba25512100f80b56fc3ccd14c65be55d94800cda77585c5f41a887e398f9be";
        let file = self.0.path().join("keys");
        std::fs::write(&file, line).unwrap();
        Access::Keys(file)
    }
}

/// A node, and a balancer that allows the pages of [`GAME`].
async fn start(node: Access, balancer: Access) -> (Server, TestBalancer) {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::start_in(directory, |it| it.protection.access = node).await;
    let mut config = balancer_config(([127, 0, 0, 1], 0).into(), vec![server.client.0.into()]);
    config.protection.access = balancer;
    config.protection.cors_origins = vec![GAME.parse().unwrap()];
    (server, TestBalancer::with_config(config).await)
}

/// Sends a request such as `GET /livez`, and returns the status without waiting for a stream's end.
async fn status(at: SocketAddr, line: &str, headers: &[(&str, &str)]) -> u16 {
    let (method, target) = line.split_once(' ').unwrap();
    let answer = Client::without_local_key().open(at, request(method, target, headers, "")).await;
    answer.unwrap().status().as_u16()
}

async fn create_board(at: SocketAddr, key: Option<&str>) -> TestResponse {
    let bearer = key.map(|key| format!("Bearer {key}"));
    let headers =
        Vec::from_iter(bearer.as_deref().map(|it| ("authorization", it)).into_iter().chain([JSON]));
    Client::without_local_key()
        .send(at, request("PUT", "/v1/boards/b", &headers, "{}"))
        .await
        .unwrap()
}

/// A request for each route that needs any scope, and whether it only reads or submits.
fn all_requests() -> impl Iterator<Item = (String, bool)> {
    let allows_game = |scopes: Scopes| scopes.contains(Scope::Submit);
    routes::all().iter().filter_map(move |route| {
        let segments =
            route.pattern.split('/').map(|it| if it.starts_with('{') { "9" } else { it });
        let line = format!("{} {}", route.method, Vec::from_iter(segments).join("/"));
        Some((line, allows_game(route.scopes()?)))
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn visitor_of_hidden_proxy_only_reads_and_submits_on_every_route() {
    let site = Site::new();
    let (server, front) = start(site.local(), site.local()).await;
    let key = format!("Bearer {}", site.key_file().read().unwrap());
    let launcher = ("POST /lb/launcher/kill/1".to_owned(), false);
    let disguises: [&[_]; 4] = [
        &[("host", "game.example"), ("via", BALANCER_NAME)],
        &[("host", "localhost"), ("origin", "http://localhost")],
        &[("forwarded", "for=a"), ("x-forwarded-host", "localhost"), ("api-key-name", "ops")],
        &[("authorization", "Basic YTpi")],
    ];
    let wrong_key =
        [("authorization", "Bearer wrong"), ("connection", "api-key-required, api-key-unknown")];
    for behind in [server.client.0, front.address] {
        // It leaves no trace in a request.
        let proxy = Proxy::start(behind).await;
        for (line, is_public) in all_requests().chain([launcher.clone()]) {
            // First, so that a visitor also meets the connections that the key has opened.
            let with_key = status(proxy.address, &line, &[("authorization", &key)]).await;
            assert!(![401, 403].contains(&with_key), "{line}: {with_key}");
            for headers in disguises {
                let got = status(proxy.address, &line, headers).await;
                assert!((got != 401) == is_public && got != 403, "{line} {headers:?}: {got}");
            }
            assert_eq!(status(proxy.address, &line, &wrong_key).await, 401, "{line}");
            let by_name = status(proxy.address, &line, &[("host", "game.example")]).await;
            assert_eq!(by_name, if is_public { 403 } else { 401 }, "{line}");
        }
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn balancer_with_default_access_lets_only_nodes_with_keys_judge_other_keys() {
    let site = Site::new();
    for (node, with_api_key) in [(site.api_keys(), 201), (Access::Open, 401), (site.local(), 401)] {
        let (server, front) = start(node, site.local()).await;
        for key in [None, Some("wrong")] {
            let refused = create_board(front.address, key).await;
            refused.assert_problem(401, "key_required", "not_applied", "never");
        }
        assert_eq!(create_board(front.address, Some(API_KEY)).await.status, with_api_key);
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn balancer_with_default_access_serves_host_name_only_for_key_that_is_known() {
    let site = Site::new();
    let (name, key) = (("host", "game.example"), format!("Bearer {API_KEY}"));
    let (key, wrong) = (("authorization", &*key), ("authorization", "Bearer wrong"));

    for (node, with_api_key) in [(site.api_keys(), 200), (Access::Open, 401), (site.local(), 401)] {
        let (server, front) = start(node, site.local()).await;
        for (line, headers, expected) in [
            ("GET /top_n_scores", &[name][..], 403),
            ("GET /top_n_scores", &[name, wrong], 401),
            ("GET /top_n_scores", &[name, key], with_api_key),
            ("POST /add_vote?player=a", &[key], with_api_key),
            // No node checks a key for the balancer's own paths.
            ("GET /lb/status", &[key], 200),
            ("GET /lb/status", &[name, wrong], 403),
            ("GET /livez", &[name, wrong], 200),
            ("GET /readyz", &[name, wrong], 200),
        ] {
            assert_eq!(status(front.address, line, headers).await, expected, "{line} {headers:?}");
        }
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn balancer_with_keys_administers_nodes_that_share_them_or_need_none() {
    let site = Site::new();
    for (node, expected) in [(site.api_keys(), 201), (Access::Open, 201), (site.local(), 401)] {
        let (server, front) = start(node, site.api_keys()).await;
        let answer = create_board(front.address, Some(API_KEY)).await;
        assert_eq!(answer.status, expected, "{answer:?}");
        assert_eq!(answer.text().contains("the nodes need --api-keys"), expected == 401);
        let key = format!("Bearer {API_KEY}");
        let vote = "POST /add_vote?player=a";
        assert_eq!(status(front.address, vote, &[("authorization", &key)]).await, 200);
        assert_eq!(status(front.address, vote, &[]).await, 401);
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn page_votes_without_key_only_from_own_or_allowed_site() {
    let site = Site::new();
    let (server, front) = start(site.local(), site.local()).await;
    let key = format!("Bearer {}", site.key_file().read().unwrap());
    let (host, origin) = (("host", "other.example"), ("origin", "http://other.example"));
    for (headers, at_node, at_balancer) in [
        (&[origin][..], 403, 403),
        (&[("origin", "null")], 403, 403),
        (&[("origin", "http://localhost:3000")], 403, 403),
        // The owner of a name can point it at this machine.
        (&[host, origin], 403, 403),
        (&[host, origin, ("x-forwarded-host", "localhost"), ("forwarded", "for=a")], 403, 403),
        (&[host, origin, ("authorization", &key)], 200, 200),
        (&[("host", "localhost:1"), ("origin", "http://localhost:1")], 200, 200),
        (&[("origin", GAME)], 403, 200),
    ] {
        for (at, expected) in [(server.client.0, at_node), (front.address, at_balancer)] {
            assert_eq!(
                status(at, "POST /add_vote?player=a", headers).await,
                expected,
                "{headers:?}"
            );
        }
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn locked_name_needs_moderator_whichever_server_checks_the_key() {
    let site = Site::new();
    let local_key = site.key_file().read_or_create().unwrap();
    // `printf play | sha256sum`
    let game = "\ng submit sha256:aba4cc9b8af82df5d4efaade764d6a77466453f3e4156bb0b4e489710516b1c3";
    let Access::Keys(file) = site.api_keys() else { unreachable!() };
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + game).unwrap();
    let keys = || Access::Keys(file.clone());
    for (node, balancer, staff_key, game_key) in [
        (site.local(), site.local(), &*local_key, None),
        (Access::Open, site.local(), &*local_key, None),
        (keys(), site.local(), API_KEY, Some("play")),
        (Access::Open, keys(), API_KEY, Some("play")),
    ] {
        let (server, front) = start(node, balancer).await;
        let send = async |key: Option<&str>, method, body: &'static str| {
            let bearer = key.map(|key| format!("Bearer {key}"));
            let mut headers = vec![JSON];
            headers.extend(bearer.as_deref().map(|bearer| ("authorization", bearer)));
            front.request(method, "/v1/players/u1/name", &headers, body).await
        };
        let plain = r#"{"display_name":"Rude"}"#;
        let locking = r#"{"display_name":"Player 1","lock":true}"#;
        assert_eq!(send(Some(staff_key), "PUT", plain).await.status, 200);
        assert_eq!(send(game_key, "PUT", plain).await.status, 200, "a key alone locks nothing");
        let refused = send(game_key, "PUT", locking).await;
        refused.assert_problem(403, "scope_required", "not_applied", "never");

        assert_eq!(send(Some(staff_key), "PUT", locking).await.status, 200);
        for (method, body) in [("PUT", plain), ("DELETE", "")] {
            let refused = send(game_key, method, body).await;
            refused.assert_problem(403, "name_locked", "not_applied", "never");
        }
        assert_eq!(send(Some(staff_key), "DELETE", "").await.status, 200);
        assert_eq!(send(game_key, "PUT", plain).await.status, 200);
        server.stop().await;
    }
}
