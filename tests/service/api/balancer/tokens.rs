//! Player tokens and public rankings, at a real node and through the balancer.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::Request;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use leaderboard_app::balancer::BalancerConfig;
use leaderboard_app::node::Node;
use leaderboard_app::protection::{Access, Protection};
use ring::hmac::{self, HMAC_SHA256, HMAC_SHA512};
use serde_json::{Value, json};
use service_tests::access::open_protection;
use service_tests::embedded::{lone_settings, set_long_timeouts};
use service_tests::polling::{Polling, with_timeout};
use service_tests::response::TestResponse;
use service_tests::worlds::simulate;

use super::fake::{self};
use super::harness::{TestBalancer, test_config};
use super::mux::Transport;

mod matrix;
mod quotas;
mod read_claims;
mod standings;

const OLD: &str = "0f1e2d3c4b5a69788796a5b4c3d2e1f0";
const NEW: &str = "9a8b7c6d5e4f30211203f4e5d6c7b8a9";

/// An API key with the scope `admin`, and its line, from `printf run | sha256sum`.
const ADMIN: &str = "run";
const ADMIN_LINE: &str =
    "a admin sha256:acba25512100f80b56fc3ccd14c65be55d94800cda77585c5f41a887e398f9be";

const SCORES: &str = "/v1/boards/cup/scores";
const TOP: &str = "/v1/boards/cup/top";
const STREAM: &str = "/v1/boards/cup/stream";

fn now() -> f64 {
    raft_env::wall_clock().duration_since(UNIX_EPOCH).unwrap().as_secs_f64()
}

fn claims(player: &str) -> Value {
    json!({ "sub": player, "boards": ["cup", "default", "a/b"], "exp": now() + 3600.0 })
}

fn sign(algorithm: hmac::Algorithm, secret: &str, claims: &Value) -> String {
    let header = json!({ "alg": format!("HS{}", 8 * algorithm.digest_algorithm().output_len()) });
    let signed = [&header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let signature = hmac::sign(&hmac::Key::new(algorithm, secret.as_bytes()), signed.as_bytes());
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
}

fn token(player: &str) -> String {
    sign(HMAC_SHA256, OLD, &claims(player))
}

/// A token of alice in which one claim has another value, or is missing for `null`.
fn token_with(claim: &str, value: Value) -> String {
    let mut claims = claims("alice");
    claims[claim] = value;
    claims.as_object_mut().unwrap().retain(|_, value| !value.is_null());
    sign(HMAC_SHA256, OLD, &claims)
}

fn score(player: &str) -> String {
    json!({ "player": player, "score": 1 }).to_string()
}

/// The address of a node or a balancer.
#[derive(Clone, Copy, Debug)]
struct Endpoint(SocketAddr);

impl Endpoint {
    /// Sends a request such as `GET /livez`, with these credentials unless they are empty.
    async fn open(
        self,
        line: &str,
        bearer: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> http::Response<Incoming> {
        let (method, target) = line.split_once(' ').unwrap();
        let mut request = Request::builder().method(method).uri(target).header("host", "localhost");
        if !bearer.is_empty() {
            request = request.header("authorization", format!("Bearer {bearer}"));
        }
        if body.starts_with('{') {
            request = request.header("content-type", "application/json");
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Full::<bytes::Bytes>::from(body.to_owned())).unwrap();
        service_tests::client::Client::new().open(self.0, request).await.unwrap()
    }

    async fn send(
        self,
        line: &str,
        bearer: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> TestResponse {
        TestResponse::read(self.open(line, bearer, headers, body).await).await.unwrap()
    }

    async fn status(self, line: &str, bearer: &str, body: &str) -> u16 {
        self.open(line, bearer, &[], body).await.status().as_u16()
    }

    async fn submit(self, bearer: &str, player: &str) -> TestResponse {
        self.send(&format!("POST {SCORES}"), bearer, &[], &score(player)).await
    }

    async fn wait_for_status(self, line: &str, bearer: &str, status: u16) {
        let polling = Polling::start();
        while self.status(line, bearer, "").await != status {
            polling.sleep_or_fail(line).await.unwrap();
        }
    }

    async fn follow(self, bearer: &str) -> Incoming {
        let response = self.open(&format!("GET {STREAM}"), bearer, &[], "").await;
        assert_eq!(response.status(), 200);
        response.into_body()
    }
}

/// One node with the board `cup`, behind a balancer.
struct Service {
    node: Node,
    front: TestBalancer,
    token_keys: PathBuf,
    _directory: tempfile::TempDir,
}

impl Service {
    async fn start() -> Self {
        Self::start_with(|_, _| {}).await
    }

    /// `change` gets the protection of the node and of the balancer.
    async fn start_with(change: impl FnOnce(&mut Protection, &mut Protection)) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let [keys, token_keys, data] =
            ["keys", "tokens", "data"].map(|it| directory.path().join(it));
        std::fs::write(&keys, [ADMIN_LINE, matrix::KEY_LINES].join("\n")).unwrap();
        std::fs::write(&token_keys, format!("old HS256 {OLD}")).unwrap();
        let mut settings = lone_settings(&data, 1);
        set_long_timeouts(&mut settings);
        settings.protection.access = Access::Keys(keys);
        settings.protection.token_keys = Some(token_keys.clone());
        settings.protection.token_rate_limit = Some("1000/s".parse().unwrap());
        let mut protection = settings.protection.clone();
        change(&mut settings.protection, &mut protection);
        let node = Node::start(settings).await.unwrap();
        let nodes = vec![node.http_address().into()];
        let config = BalancerConfig { nodes, protection, ..test_config(&[]) };
        let front = TestBalancer::with_config(config).await;
        let service = Self { node, front, token_keys, _directory: directory };
        let [_, balancer] = service.endpoints();
        balancer.wait_for_status("GET /readyz", "", 200).await;
        // A node can be ready a moment before it knows the id of its cluster.
        let create = async {
            loop {
                let answer = balancer.send("PUT /v1/boards/cup", ADMIN, &[], "{}").await;
                if answer.status != 503 {
                    return answer;
                }
            }
        };
        assert_eq!(with_timeout("the board", create).await.status, 201);
        service
    }

    fn endpoints(&self) -> [Endpoint; 2] {
        [self.node.http_address(), self.front.address].map(Endpoint)
    }

    async fn players(&self, board: &str) -> Vec<String> {
        let line = format!("GET /v1/boards/{board}/top");
        let top = self.endpoints()[0].send(&line, ADMIN, &[], "").await.json();
        let name = |row: &Value| row["player"].as_str().unwrap().to_owned();
        top["rows"].as_array().unwrap().iter().map(name).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn token_submits_only_for_its_player() {
    let service = Service::start().await;
    let form = [("content-type", "application/x-www-form-urlencoded")];
    for at in service.endpoints() {
        for (player, status) in [("alice", 200), ("bob", 403), ("Alice", 403)] {
            let batch = format!(r#"{{"scores":[{}]}}"#, score(player));
            let two = format!(r#"{{"scores":[{},{}]}}"#, score("alice"), score(player));
            assert_eq!(
                at.send(&format!("POST {SCORES}"), &token("alice"), &[], &two).await.status,
                403
            );
            for (line, headers, body) in [
                (format!("POST {SCORES}"), &[][..], score(player)),
                (format!("POST {SCORES}"), &[], batch),
                ("POST /add_vote".to_owned(), &[], score(player)),
                ("POST /add_vote".to_owned(), &form, format!("player={player}")),
                (format!("POST /add_vote?player={player}"), &[], String::new()),
            ] {
                let answer = at.send(&line, &token("alice"), headers, &body).await;
                assert_eq!(answer.status, status, "{line} {body}: {answer:?}");
            }
        }
        // The decomposed name is stored as the composed one, which may be another account.
        let (composed, decomposed) = ("zo\u{eb}", "zoe\u{308}");
        let refused = at.submit(&token(decomposed), decomposed).await;
        refused.assert_problem(403, "scope_required", "not_applied", "never");
        assert_eq!(at.submit(&token(composed), decomposed).await.json()["player"], composed);
    }
    assert_eq!(service.players("cup").await, ["alice", "zo\u{eb}"]);
    assert_eq!(service.players("default").await, ["alice"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn token_reaches_only_rankings_and_submissions_of_its_boards() {
    let service = Service::start().await;
    let (alice, only_cup) = (token("alice"), token_with("boards", json!(["cup"])));
    for at in service.endpoints() {
        for (line, status) in [
            ("GET /v1/boards/cup", 200),
            ("HEAD /v1/boards/cup/top", 200),
            ("GET /v1/boards/cup/seasons", 200),
            ("GET /top_n_scores", 200),
            ("GET /v1/boards/a%2Fb/top", 404),
            ("GET /v1/boards/other/top", 403),
            ("GET /v1/boards/cup2/top", 403),
            ("GET /v1/boards/cu/top", 403),
            ("GET /v1/boards/Cup/top", 403),
            ("GET /v1/boards/teacup/top", 403),
            ("POST /v1/boards/other/scores", 403),
            ("GET /v1/boards", 403),
            ("GET /v1/boards/cup/export", 403),
            ("POST /v1/boards/cup/import", 403),
            ("PUT /v1/boards/cup/players/alice", 403),
            ("DELETE /v1/boards/cup", 403),
            ("GET /v1/bans", 403),
            ("GET /v1/cluster", 403),
            ("GET /v1/backup", 403),
            ("GET /metrics", 403),
            ("GET /lb/status", 403),
        ] {
            assert_eq!(at.status(line, &alice, "").await, status, "{line} at {at:?}");
        }
        assert_eq!(at.status("POST /add_vote?player=alice", &only_cup, "").await, 403);
        assert_eq!(at.status(&format!("GET {TOP}"), "", "").await, 401);
    }
    let upgrade = [("connection", "upgrade"), ("upgrade", "leaderboard-trunk/1")];
    assert_eq!(
        service.endpoints()[0].send("GET /v1/trunk", &alice, &upgrade, "").await.status,
        403
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_unsigned_or_foreign_token_is_rejected() {
    let service = Service::start().await;
    let (alice, bob) = (token("alice"), token("bob"));
    let part = |token: &str, n| token.split('.').nth(n).unwrap().to_owned();
    // The header is `{"alg":"none"}`.
    let unsigned = format!("eyJhbGciOiJub25lIn0.{}.", part(&alice, 1));
    let altered = [part(&bob, 0), part(&alice, 1), part(&bob, 2)].join(".");
    for (bad, why) in [
        (token_with("exp", json!(now() - 1.0)), "expired"),
        (token_with("exp", json!(now() * 1000.0)), "milliseconds"),
        (token_with("nbf", json!(now() + 600.0)), "not valid yet"),
        (token_with("aud", json!("shop")), "another service"),
        (token_with("exp", Value::Null), "needs"),
        (token_with("sub", Value::Null), "needs"),
        (token_with("boards", Value::Null), "needs"),
        (token_with("board_prefixes", json!(["cu", ""])), "would match every board"),
        (token_with("read_board_prefixes", json!([""])), "would match every board"),
        (token_with("read_boards", json!("cup")), "arrays of strings"),
        (token_with("more", json!("x".repeat(8 << 10))), "8 KiB"),
        (unsigned, "not a signed JWT"),
        ("..".to_owned(), "not a signed JWT"),
        (altered, "not signed with"),
        (sign(HMAC_SHA256, NEW, &claims("alice")), "not signed with"),
        (sign(HMAC_SHA512, OLD, &claims("alice")), "not signed with"),
    ] {
        for at in service.endpoints() {
            let answer = at.submit(&bad, "alice").await;
            answer.assert_problem(401, "key_required", "not_applied", "never");
            assert!(answer.text().contains(why), "{why}: {answer:?}");
        }
    }
    assert!(service.players("cup").await.is_empty());
}

#[test]
fn rotation_accepts_both_keys_and_removal_ends_streams() {
    simulate(async {
        let service = Service::start().await;
        let (old, new) = (token("alice"), sign(HMAC_SHA256, NEW, &claims("alice")));
        std::fs::write(&service.token_keys, format!("old HS256 {OLD}\nnew HS256 {NEW}")).unwrap();
        let mut streams = Vec::new();
        for at in service.endpoints() {
            at.wait_for_status(&format!("GET {TOP}"), &new, 200).await;
            assert_eq!(at.submit(&old, "alice").await.status, 200);
            streams.push(at.follow(&old).await);
        }
        std::fs::write(&service.token_keys, format!("new HS256 {NEW}")).unwrap();
        for (at, stream) in service.endpoints().into_iter().zip(streams) {
            with_timeout("the end of the stream", stream.collect()).await.unwrap();
            assert_eq!(at.submit(&old, "alice").await.status, 401);
            assert_eq!(at.submit(&new, "alice").await.status, 200);
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn refused_file_of_keys_is_reported_until_it_is_restored() {
    simulate(async {
        let service = Service::start().await;
        let await_troubles = async |expected: Value| {
            let lines = ["GET /v1/cluster", "GET /lb/cluster"];
            for (at, line) in service.endpoints().into_iter().zip(lines) {
                let polling = Polling::start();
                loop {
                    let view = at.send(line, ADMIN, &[], "").await.json();
                    let own = view.get("balancer").unwrap_or(&view);
                    if *own.get("credential_troubles").unwrap_or(&json!([])) == expected {
                        break;
                    }
                    polling.sleep_or_fail(view).await.unwrap();
                }
            }
        };
        for (name, credential) in [("keys", "api_keys"), ("tokens", "token_keys")] {
            let file = service.token_keys.with_file_name(name);
            let good = std::fs::read(&file).unwrap();
            std::fs::write(&file, "nonsense").unwrap();
            let trouble = json!({ "credential": credential, "state": "refused", "seconds": 0 });
            await_troubles(json!([trouble])).await;
            std::fs::write(&file, good).unwrap();
        }
        await_troubles(json!([])).await;
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn stream_ends_when_token_expires() {
    simulate(async {
        let service = Service::start().await;
        let expiry = now() + 3.0;
        let short = token_with("exp", json!(expiry));
        let [node, balancer] = service.endpoints();
        for stream in [node.follow(&short).await, balancer.follow(&short).await] {
            with_timeout("the end of the stream", stream.collect()).await.unwrap();
            assert!(now() > expiry - 0.1);
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn idempotency_key_is_scoped_to_player() {
    let service = Service::start().await;
    let (line, key) = (format!("POST {SCORES}"), [("idempotency-key", "round-1")]);
    for (at, replayed) in service.endpoints().into_iter().zip([None, Some("true")]) {
        for (bearer, player) in
            [(&*token("bob"), "bob"), (&*token("alice"), "alice"), (ADMIN, "eve")]
        {
            let answer = at.send(&line, bearer, &key, &score(player)).await;
            assert_eq!(answer.json()["player"], player, "{answer:?}");
            assert_eq!(answer.header("idempotency-replayed"), replayed);
        }
        assert_eq!(at.send(&line, &token("bob"), &key, &score("alice")).await.status, 403);
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn default_rate_limit_is_per_player() {
    simulate(async {
        let without_limit = |node: &mut Protection, balancer: &mut Protection| {
            (node.token_rate_limit, balancer.token_rate_limit) = (None, None);
        };
        let service = Service::start_with(without_limit).await;
        let line = format!("GET {TOP}");
        for at in service.endpoints() {
            let flood = async {
                for number in 0..u64::MAX {
                    let new_token = token_with("jti", json!(number.to_string()));
                    if at.status(&line, &new_token, "").await == 429 {
                        break;
                    }
                }
            };
            with_timeout("the rate limit", flood).await;
            assert_eq!(at.status(&line, &token("bob"), "").await, 200);
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn page_takes_no_label_from_metadata_where_players_write_it() {
    let service = Service::start_with(|_, _| {}).await;
    for at in service.endpoints() {
        assert!(
            at.send("GET /words.js", "", &[], "").await.text().contains("TRUSTS_METADATA = false")
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn public_rankings_open_nothing_else() {
    let public = |node: &mut Protection, balancer: &mut Protection| {
        (node.public_rankings, balancer.public_rankings) = (true, true);
    };
    let service = Service::start_with(public).await;
    for (at, player) in service.endpoints().into_iter().zip(["alice", "bob"]) {
        for bearer in ["", &token_with("boards", json!([]))] {
            for line in ["GET /v1/boards", "GET /v1/boards/cup/top", "GET /top_n_scores"] {
                assert_eq!(at.status(line, bearer, "").await, 200, "{line}");
            }
        }
        for line in [
            "POST /add_vote?player=a",
            "GET /v1/boards/cup/export",
            "GET /metrics",
            "GET /lb/status",
        ] {
            assert_eq!(at.status(line, "", "").await, 401, "{line}");
        }
        let mut stream = at.follow("").await;
        assert_eq!(at.submit(&token(player), player).await.status, 200);
        loop {
            let frame = with_timeout("an event", stream.frame()).await.unwrap().unwrap();
            if String::from_utf8_lossy(frame.data_ref().unwrap()).contains(player) {
                break;
            }
        }
    }
}

/// A node without keys trusts the balancer, which does not read the players in a body.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn node_without_api_keys_checks_or_rejects_tokens() {
    let service = Service::start_with(|node, _| *node = open_protection()).await;
    let [_, balancer] = service.endpoints();
    for headers in [&[][..], &[("connection", "player-token-required")]] {
        let answer = balancer.send("POST /add_vote?player=bob", &token("alice"), headers, "").await;
        assert!(answer.status == 401 && answer.text().contains("--token-keys"), "{answer:?}");
    }
    let service = Service::start_with(|node, _| node.access = Access::Open).await;
    let [_, balancer] = service.endpoints();
    assert_eq!(balancer.submit(&token("alice"), "bob").await.status, 403);
    assert_eq!(balancer.submit(&token("alice"), "alice").await.status, 200);
    let dropped = [("connection", "authorization")];
    assert_eq!(
        balancer.send("POST /add_vote?player=bob", &token("alice"), &dropped, "").await.status,
        400
    );
}

#[tokio::test]
async fn token_travels_on_multiplexed_connection() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), format!("old HS256 {OLD}")).unwrap();
    let node = fake::Node::replying_with_name("a").await;
    let mut config = test_config(&[&node]);
    config.protection.token_keys = Some(file.path().to_owned());
    let front = Transport::Mux.start_with_config(config, &[&node]).await;
    let alice = token("alice");
    assert_eq!(Endpoint(front.address).submit(&alice, "alice").await.status, 200);
    let seen = &node.requests()[0];
    assert!(seen.mux.is_some());
    assert_eq!(seen.header("authorization"), Some(&*format!("Bearer {alice}")));
    assert_eq!(seen.header("player-token-required"), Some("own-boards"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn if_none_match_star_prevents_overwriting_and_deleting() {
    let service = Service::start().await;
    let any = [("if-none-match", "*")];
    for at in service.endpoints() {
        assert_eq!(at.send(&format!("POST {SCORES}"), ADMIN, &any, &score("a")).await.status, 200);
        for (line, body) in [
            ("PUT /v1/boards/cup/players/a", r#"{"score":0}"#),
            ("PATCH /v1/boards/cup", "{}"),
            ("DELETE /v1/boards/cup", ""),
        ] {
            let answer = at.send(line, ADMIN, &any, body).await;
            answer.assert_problem(412, "condition_failed", "not_applied", "never");
        }

        let tag = [("if-none-match", "\"tag\"")];
        let answer = at.send("PUT /v1/boards/cup/players/b", ADMIN, &tag, r#"{"score":0}"#).await;
        answer.assert_problem(400, "invalid_header", "not_applied", "never");
    }
    assert_eq!(service.players("cup").await, ["a"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn head_with_matching_etag_has_no_content_length() {
    let service = Service::start().await;
    for at in service.endpoints() {
        let full = at.send(&format!("GET {TOP}"), ADMIN, &[], "").await;
        let tag = [("if-none-match", full.header("etag").unwrap())];
        let head = at.send(&format!("HEAD {TOP}"), ADMIN, &tag, "").await;
        assert_eq!((head.status.as_u16(), head.header("content-length")), (304, None), "{at:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn head_near_the_limits_gets_same_answer_on_every_route() {
    let service = Service::start().await;
    let [_, balancer] = service.endpoints();
    let (long, longer) = ("x".repeat(15 << 10), "x".repeat(16_200));
    for (headers, status) in [
        (vec![("x-a", "1"); 87], 200),
        (vec![("x-a", "1"); 97], 431),
        (vec![("x-a", &*long)], 200),
        (vec![("x-a", &*longer)], 431),
    ] {
        for line in ["GET /v1/boards/cup/top", "GET /v1/boards/cup/export"] {
            assert_eq!(balancer.send(line, ADMIN, &headers, "").await.status, status, "{line}");
        }
    }
}
