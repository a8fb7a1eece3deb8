//! Every route against every scope and kind of token.

use std::collections::BTreeMap;

use leaderboard_app_http::routes;
use ring::hmac::HMAC_SHA256;
use serde_json::json;

use super::{ADMIN, OLD, Service, TOP, now, sign, token, token_with};

/// Each key is the name of its scope.
pub(super) const KEY_LINES: &str = "\
read read sha256:3316348dbadfb7b11c7c2ea235949419e23f9fa898ad2c198f999617912a9925
submit submit sha256:75490bd7b93e6fa7d18cfdea90cc6bcb983d5f3ea326249d2709ca6c94bc07ba
backup backup sha256:54d00d867758cef816bc4685f58e327b949712b07ebd17c3485f3ffc9e9f5133
moderate moderate sha256:dff22754ace5cbab4fbb2da37f8e9b377303c66d157e0b5262182108604ed637";

/// The callers, besides `admin`, and the routes that they may use. `public` is anybody where
/// rankings are public; `other` is a token for other boards; `read-only` is also a token that has the
/// board only in a claim for reading.
const TABLE: &str = "
none public other token prefix read-only read submit backup moderate:
    GET /livez
    GET /readyz
    GET /openapi.json
public token prefix read-only read submit backup moderate:
    GET /top_n_scores
    GET /player_rankings
    GET /v1/boards/{board}
    GET /v1/boards/{board}/seasons
    GET /v1/boards/{board}/top
    GET /v1/boards/{board}/ranks
    GET /v1/boards/{board}/distribution
    GET /v1/boards/{board}/stream
    GET /v1/boards/{board}/players
    GET /v1/boards/{board}/players/{player}
    GET /v1/boards/{board}/players/{player}/around
    POST /v1/boards/{board}/players:batchGet
public other token prefix read-only read submit backup moderate:
    GET /v1/standings
public read submit backup moderate:
    GET /v1/boards
read submit backup:
    GET /v1/boards/{board}/export
    GET /v1/cluster
    GET /v1/cluster/events
    GET /metrics
    GET /lb/status
    GET /lb/cluster
    GET /lb/metrics
    GET /lb/launcher
token prefix submit:
    POST /add_vote
    POST /v1/boards/{board}/scores
submit:
    POST /v1/boards/{board}/import
submit moderate:
    POST /v1/players:setNames
    PUT /v1/players/{player}/name
    DELETE /v1/players/{player}/name
backup:
    GET /v1/backup
    GET /v1/log
moderate:
    GET /v1/players
    GET /v1/players/{player}
    GET /v1/boards/{board}/review
    POST /v1/boards/{board}/review:batchGet
    POST /v1/boards/{board}/scores:overwrite
    PUT /v1/boards/{board}/players/{player}
    POST /v1/boards/{board}/players/{player}/corrections
    PUT /v1/boards/{board}/hidden/{player}
    DELETE /v1/boards/{board}/hidden/{player}
    GET /v1/hidden
    PUT /v1/hidden/{player}
    DELETE /v1/hidden/{player}
    GET /v1/bans
    PUT /v1/bans/{player}
    DELETE /v1/bans/{player}
admin:
    PUT /v1/boards/{board}
    PATCH /v1/boards/{board}
    DELETE /v1/boards/{board}
    POST /v1/boards/{board}/restore
    POST /v1/boards/{board}/seasons/{season}
    DELETE /v1/boards/{board}/players/{player}
    PATCH /v1/players/{player}
    DELETE /v1/players/{player}
    POST /v1/cluster/members
    POST /v1/cluster/members/{member}
    DELETE /v1/cluster/members/{member}
    POST /v1/cluster/leader:transfer
    POST /v1/cluster/time:reset
    POST /v1/snapshots
    POST /lb/launcher/kill/1";

fn callers_by_route() -> BTreeMap<&'static str, &'static str> {
    let (mut table, mut callers) = (BTreeMap::new(), "");
    for line in TABLE.trim().lines() {
        match line.strip_suffix(':') {
            Some(heading) => callers = heading,
            None => assert_eq!(table.insert(line.trim(), callers), None),
        }
    }
    for route in routes::all() {
        assert!(table.contains_key(&*format!("{} {}", route.method, route.pattern)), "{route:?}");
    }
    table
}

/// The scopes among these callers of which none has needless rights.
fn least_scopes(callers: &str) -> Vec<&'static str> {
    let is_caller = |scope: &&str| callers.split(' ').any(|it| it == *scope);
    let ranks = [&["read"][..], &["submit", "backup", "moderate"]];
    let mut ranks = ranks.iter().map(|it| it.iter().copied().filter(is_caller).collect::<Vec<_>>());
    ranks.find(|it| !it.is_empty()).unwrap_or_else(|| vec!["admin"])
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn each_route_admits_exactly_its_callers() {
    let private = Service::start().await;
    let public = Service::start_with(|node, balancer| {
        (node.public_rankings, balancer.public_rankings) = (true, true);
    })
    .await;
    let with_prefixes = |prefixes: &[&str]| {
        sign(
            HMAC_SHA256,
            OLD,
            &json!({ "sub": "alice", "board_prefixes": prefixes, "exp": now() + 3600.0 }),
        )
    };
    let reading = |claim: &str, names: &[&str]| {
        let claims = json!({ "sub": "alice", "boards": [], claim: names, "exp": now() + 3600.0 });
        sign(HMAC_SHA256, OLD, &claims)
    };
    let others = [
        ("none", String::new()),
        ("public", String::new()),
        ("admin", ADMIN.to_owned()),
        ("token", token("alice")),
        ("read-only", token_with("read_only", json!(true))),
        ("read-only", reading("read_boards", &["cup", "default"])),
        ("read-only", reading("read_board_prefixes", &["cu", "default"])),
        ("other", reading("read_boards", &["cu", "cups"])),
        ("other", reading("read_board_prefixes", &["cups", "up", "*"])),
        ("prefix", with_prefixes(&["cu", "default"])),
        ("other", with_prefixes(&["cups", "up", "*"])),
        ("other", token_with("boards", json!(["cu", "cu*", "*"]))),
    ];
    for (caller, bearer) in ["read", "submit", "backup", "moderate"]
        .map(|it| (it, it.to_owned()))
        .into_iter()
        .chain(others)
    {
        for (route, callers) in callers_by_route() {
            // The unknown parameter stops an admitted request before it has any effect.
            let line = route.replace("{board}", "cup").replace(['{', '}'], "") + "?unknown";
            let is_allowed = caller == "admin" || callers.split(' ').any(|it| it == caller);
            for at in if caller == "public" { &public } else { &private }.endpoints() {
                let status = at.status(&line, &bearer, "").await;
                assert_eq!(
                    ![401, 403].contains(&status),
                    is_allowed,
                    "{caller}: {route}: {status}"
                );
                if !is_allowed && caller == bearer {
                    let (answer, least) =
                        (at.send(&line, &bearer, &[], "").await, least_scopes(callers));
                    let detail =
                        format!("This requires a key with the scope `{}`.", least.join("` or `"));
                    assert_eq!(answer.json()["detail"], detail, "{caller}: {route}");
                    let challenge = answer.header("www-authenticate").unwrap();
                    assert!(challenge.ends_with(&format!("scope=\"{}\"", least[0])), "{challenge}");
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn unusable_name_claim_costs_no_score_and_no_name() {
    let service = Service::start().await;
    let [_, at] = service.endpoints();
    for name in [json!("Alice"), json!(7), json!(""), json!("a\u{202e}b"), json!("x".repeat(300))] {
        assert_eq!(at.submit(&token_with("display_name", name), "alice").await.status, 200);
        let top = at.send(&format!("GET {TOP}"), ADMIN, &[], "").await.json();
        assert_eq!(top["rows"][0]["display_name"], "Alice");
    }
    assert_eq!(at.submit(&token_with("read_only", json!("true")), "alice").await.status, 401);
}
