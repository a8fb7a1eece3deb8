//! The guard admits and refuses requests by key, scope and rate.

use http::HeaderName;
use http::header::WWW_AUTHENTICATE;

use super::*;
use crate::headers::FORWARDED_FOR;
use crate::protection::keys::format_key_line;
use crate::protection::permissions::TokenBoard;

const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

fn build_access_guard(address: &str, access: Access) -> Result<Guard, ProtectionError> {
    let protection = Protection { access, ..Protection::default() };
    Guard::open(&protection, address.parse().unwrap())
}

#[tokio::test]
async fn non_loopback_listen_requires_keys_or_opt_out() {
    let home = tempfile::tempdir().unwrap();
    let local = || Access::LocalKey(LocalKeyFile::at(home.path().join("admin.key")));
    for near in ["127.0.0.1:1", "[::1]:1", "[::ffff:127.0.0.1]:1"] {
        assert!(!build_access_guard(near, local()).unwrap().is_open());
    }
    for far in ["10.0.0.1:1", "0.0.0.0:1", "[::]:1"] {
        let why = build_access_guard(far, local()).unwrap_err().to_string();
        assert!(why.contains(far) && why.contains("--no-api-keys"), "{why}");
        assert!(build_access_guard(far, Access::Open).unwrap().is_open());
        assert!(build_access_guard(far, Access::Keys("/no/such/file".into())).is_err());
    }
}

#[tokio::test]
async fn admission_requires_one_valid_key_with_scope() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("keys");
    let lines =
        [format_key_line("r", Scope::Read, "look"), format_key_line("s", Scope::Submit, "play")];
    std::fs::write(&file, lines.join("\n")).unwrap();
    let guard = build_access_guard("127.0.0.1:1", Access::Keys(file)).unwrap();
    let asked = |scopes, keys: &[&str]| {
        let mut headers = HeaderMap::new();
        for key in keys {
            headers.append(AUTHORIZATION, key.parse().unwrap());
        }
        let required = Requirement { scopes, reads_rankings: false, board: TokenBoard::None };
        guard.check_without_local_key(CLIENT, &headers, required).map(drop)
    };
    let (look, votes) = (Some(Scope::Read.and_above()), Some(Scope::Submit.and_above()));
    for good in ["Bearer play", "bearer play", "BEARER  play"] {
        assert_eq!(asked(votes, &[good]), Ok(()), "{good}");
    }
    assert_eq!(asked(look, &["Bearer look"]), Ok(()));
    assert_eq!(asked(None, &["nonsense"]), Ok(()));
    assert_eq!(asked(votes, &[]), Err(Denial::NoKey));
    assert_eq!(asked(votes, &["Basic play"]), Err(Denial::NoKey));
    for bad in [
        &["Bearer"][..],
        &["Bearer "],
        &["Basic a", "Bearer play"],
        &["play"],
        &["Token play"],
        &["Bearer no"],
    ] {
        assert_eq!(asked(look, bad), Err(Denial::UnknownKey), "{bad:?}");
    }
    let twice = &["Bearer play", "Bearer play"];
    assert_eq!(asked(look, twice), Err(Denial::UnknownKey));
    let denied = asked(votes, &["Bearer look"]).unwrap_err();
    assert_eq!(denied, Denial::NeedsScope(Scope::Submit.and_above()));
    let (name, value) = denied.header().unwrap();
    assert_eq!(name, WWW_AUTHENTICATE);
    assert!(value.to_str().unwrap().contains(r#"scope="submit""#));
}

#[tokio::test]
async fn rate_limit_is_per_key_or_else_per_address() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("keys");
    let lines =
        [format_key_line("r", Scope::Read, "look"), format_key_line("s", Scope::Submit, "play")];
    std::fs::write(&file, lines.join("\n")).unwrap();
    let mut protection = Protection { access: Access::Keys(file), ..Protection::default() };
    protection.rate_limit = Some("2/m".parse().unwrap());
    protection.trusted_proxies = vec!["10.0.0.1".parse().unwrap()];
    let guard = Guard::open(&protection, "127.0.0.1:1".parse().unwrap()).unwrap();
    assert!(guard.has_rate_limit() && !guard.accepts_tokens());
    let ask = |peer: [u8; 4], named: &str, key: &str| {
        let mut headers = HeaderMap::new();
        for (name, value) in [(FORWARDED_FOR, named), (AUTHORIZATION, key)] {
            if !value.is_empty() {
                headers.insert(name, value.parse().unwrap());
            }
        }
        let required = Requirement::api_key(Scope::Read.and_above());
        guard.check_without_local_key(peer.into(), &headers, required).map(drop)
    };
    let too_many = |answer| matches!(answer, Err(Denial::RateLimited(1..=30)));
    let (one, other, proxy) = ([1, 1, 1, 1], [2, 2, 2, 2], [10, 0, 0, 1]);
    // A key is the same client from every address.
    assert_eq!(ask(one, "", "Bearer look"), Ok(()));
    assert_eq!(ask(other, "", "Bearer look"), Ok(()));
    assert!(too_many(ask(proxy, "", "Bearer look")));
    assert_eq!(ask(one, "", "Bearer play"), Ok(()));
    // Unknown keys do not make a new client, and neither does the header of an untrusted one.
    assert_eq!(ask(one, "3.3.3.3", "Bearer a"), Err(Denial::UnknownKey));
    assert_eq!(ask(one, "4.4.4.4", "Bearer b"), Err(Denial::UnknownKey));
    assert!(too_many(ask(one, "5.5.5.5", "Bearer c")));
    // The header of a trusted proxy does.
    for client in ["3.3.3.3", "4.4.4.4", "3.3.3.3", "4.4.4.4"] {
        assert_eq!(ask(proxy, client, ""), Err(Denial::NoKey), "{client}");
    }
    assert!(too_many(ask(proxy, "3.3.3.3", "")));
    // The proxy sends requests of its own, such as probes.
    assert!((0..9).all(|_| ask(proxy, "", "") == Err(Denial::NoKey)));
}

fn build_local_guard() -> (Guard, tempfile::TempDir) {
    let home = tempfile::tempdir().unwrap();
    let access = Access::LocalKey(LocalKeyFile::at(home.path().join("admin.key")));
    (build_access_guard("127.0.0.1:1", access).unwrap(), home)
}

async fn check_scope(guard: &Guard, headers: &HeaderMap, scope: Scope) -> Result<(), Denial> {
    guard.check(CLIENT, headers, Requirement::api_key(scope.and_above())).await.map(drop)
}

#[tokio::test]
async fn deleted_local_key_is_revoked_and_replaced() {
    let (guard, home) = build_local_guard();
    let path = home.path().join("admin.key");
    let current = || bearing(&LocalKeyFile::at(&path).read().unwrap());
    let old = current();
    assert_eq!(check_scope(&guard, &old, Scope::Admin).await, Ok(()));
    std::fs::remove_file(&path).unwrap();
    assert_eq!(check_scope(&guard, &old, Scope::Admin).await, Err(Denial::NotLocalKey));
    assert_eq!(check_scope(&guard, &current(), Scope::Admin).await, Ok(()));
}

#[tokio::test]
async fn server_that_cannot_create_local_key_refuses_only_administration() {
    let no_directory = tempfile::NamedTempFile::new().unwrap();
    let access = Access::LocalKey(LocalKeyFile::at(no_directory.path().join("admin.key")));
    let guard = build_access_guard("127.0.0.1:1", access).unwrap();
    assert_eq!(check_scope(&guard, &HeaderMap::new(), Scope::Submit).await, Ok(()));
    for headers in [HeaderMap::new(), bearing("any")] {
        let detail = check_scope(&guard, &headers, Scope::Backup).await.unwrap_err().detail();
        assert!(detail.contains("cannot be read or created (not a directory)"), "{detail}");
    }
}

#[tokio::test]
async fn open_node_refuses_only_what_balancer_has_left_unchecked() {
    let open = build_access_guard("127.0.0.1:1", Access::Open).unwrap();
    let unchecked = HeaderMap::from_iter([(API_KEY_REQUIRED, HeaderValue::from_static("true"))]);
    assert_eq!(check_scope(&open, &unchecked, Scope::Backup).await, Err(Denial::NotLocalKey));
    assert_eq!(check_scope(&open, &unchecked, Scope::Read).await, Ok(()));
    assert_eq!(check_scope(&open, &HeaderMap::new(), Scope::Backup).await, Ok(()));

    let mut with_key = bearing("any");
    assert_eq!(check_scope(&open, &with_key, Scope::Read).await, Ok(()));
    with_key.insert(API_KEY_UNKNOWN, HeaderValue::from_static("true"));
    assert_eq!(check_scope(&open, &with_key, Scope::Read).await, Err(Denial::ForeignKey));
}

const BALANCER: (&str, &str) = ("via", crate::headers::BALANCER_NAME);
const MUX_UPGRADE: (&str, &str) = ("upgrade", "leaderboard-trunk/1");

fn header_map(lines: &[(&'static str, &str)]) -> HeaderMap {
    let parse = |(name, value): &(&'static str, &str)| {
        (HeaderName::from_static(name), value.parse().unwrap())
    };
    lines.iter().map(parse).collect()
}

#[tokio::test]
async fn server_without_api_keys_refuses_bearer_key_other_than_its_own() {
    let (guard, home) = build_local_guard();
    let own = LocalKeyFile::at(home.path().join("admin.key")).read().unwrap();
    let own = format!("Bearer {own}");
    let wrong = ("authorization", "Bearer lbk_other");

    for (lines, expected) in [
        (&[wrong][..], Err(Denial::ForeignKey)),
        (&[("authorization", "Bearer lbk_local0123")], Err(Denial::ForeignKey)),
        (&[("authorization", "Bearer a.player.token")], Err(Denial::ForeignKey)),
        (&[("authorization", "Basic YTpi"), wrong], Err(Denial::ForeignKey)),
        (&[wrong, BALANCER, ("api-key-unknown", "true")], Err(Denial::ForeignKey)),
        (&[], Ok(())),
        (&[("authorization", &own)], Ok(())),
        (&[("authorization", "Basic YTpi")], Ok(())),
        (&[wrong, BALANCER], Ok(())),
        (&[wrong, MUX_UPGRADE], Ok(())),
    ] {
        for scope in [Scope::Read, Scope::Submit] {
            assert_eq!(check_scope(&guard, &header_map(lines), scope).await, expected, "{lines:?}");
        }
    }
}

#[tokio::test]
async fn request_without_key_is_refused_for_host_that_any_site_can_point_here() {
    let (guard, _home) = build_local_guard();
    let read = async |lines: &[_]| check_scope(&guard, &header_map(lines), Scope::Read).await;

    for host in ["localhost", "LocalHost:80", "a.localhost", "127.0.0.1:1", "10.0.0.1", "[::1]:1"] {
        assert_eq!(read(&[("host", host)]).await, Ok(()), "{host}");
    }
    for host in ["a.example", "localhost.example:1", "127.0.0.1.example", "alocalhost"] {
        let host = ("host", host);
        for forged in [("x-forwarded-host", "localhost"), ("authorization", "Basic YTpi")] {
            assert_eq!(read(&[host, forged]).await, Err(Denial::ForeignHost), "{host:?}");
        }
        assert_eq!(read(&[host, BALANCER]).await, Ok(()), "{host:?}");
        assert_eq!(read(&[host, MUX_UPGRADE]).await, Ok(()), "{host:?}");
    }

    let detail = Denial::ForeignHost.detail();
    assert!(detail.contains(" --api-keys") && detail.contains("--no-api-keys"), "{detail}");
}

#[tokio::test]
async fn token_keys_require_api_keys_or_opt_out() {
    let (_with_api_keys, dir) = build_token_guard(|_| {});
    let open_with = |access| {
        let token_keys = Some(dir.path().join("token-keys"));
        Guard::open(&Protection { access, token_keys, ..Protection::default() }, (CLIENT, 1).into())
    };

    let local = Access::LocalKey(LocalKeyFile::at(dir.path().join("admin.key")));
    assert!(matches!(open_with(local), Err(ProtectionError::TokensWithoutKeys)));
    assert!(open_with(Access::Open).unwrap().accepts_tokens());
}

/// With API keys and player tokens.
fn build_token_guard(change: impl FnOnce(&mut Protection)) -> (Guard, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let (keys, token_keys) = (dir.path().join("keys"), dir.path().join("token-keys"));
    std::fs::write(&keys, format_key_line("r", Scope::Read, "look")).unwrap();
    std::fs::write(&token_keys, "a HS256 0f1e2d3c4b5a69788796a5b4c3d2e1f0").unwrap();
    let mut protection = Protection {
        access: Access::Keys(keys),
        token_keys: Some(token_keys),
        ..Protection::default()
    };
    change(&mut protection);
    (Guard::open(&protection, (CLIENT, 1).into()).unwrap(), dir)
}

fn reading(board: &str) -> Requirement<'_> {
    Requirement {
        scopes: Some(Scope::Read.and_above()),
        reads_rankings: true,
        board: TokenBoard::Named(board),
    }
}

fn bearing(secret: &str) -> HeaderMap {
    HeaderMap::from_iter([(AUTHORIZATION, keys::bearer_header(secret).unwrap())])
}

#[tokio::test]
async fn read_only_token_reads_its_boards_and_public_ones_only() {
    for is_public in [false, true] {
        let (guard, _dir) = build_token_guard(|it| it.public_rankings = is_public);
        let claims = serde_json::json!({ "sub": "ann", "boards": ["own"], "read_only": true });
        let signing = guard.tokens.as_ref().unwrap().0.current();
        let headers = bearing(&signing.sign(claims, Duration::from_hours(1)).unwrap());
        assert!(is_player_token(&headers[AUTHORIZATION]));
        let allows = |required| guard.check_without_local_key(CLIENT, &headers, required).is_ok();
        assert!(allows(reading("own")));
        assert_eq!(allows(reading("other")), is_public);
        assert!(!allows(Requirement { reads_rankings: false, ..reading("own") }));
    }
}

#[tokio::test]
async fn public_rankings_refuse_wrong_key_and_dropped_token() {
    let (guard, _dir) = build_token_guard(|it| it.public_rankings = true);
    assert!(!guard.has_rate_limit(), "that of players does not count");
    let ask = |headers| guard.check_without_local_key(CLIENT, &headers, reading("any")).map(drop);
    assert_eq!(ask(HeaderMap::new()), Ok(()));
    assert_eq!(ask(bearing("wrong")), Err(Denial::UnknownKey));
    assert_eq!(ask(bearing(local_key::PREFIX)), Ok(()));
    assert!(!is_player_token(&bearing("wrong")[AUTHORIZATION]));
    assert_eq!(ask(HeaderMap::from_iter([(PLAYER_TOKEN_REQUIRED, 1.into())])), Err(Denial::NoKey));
}

#[tokio::test]
async fn forwarded_key_name_counts_only_at_open_node() {
    let headers = HeaderMap::from_iter([(API_KEY_NAME, HeaderValue::from_static("ops"))]);
    let open = build_access_guard("127.0.0.1:1", Access::Open).unwrap();
    let (local, _home) = build_local_guard();
    assert_eq!(local.forwarded_key_name(&headers), None);
    assert_eq!(open.forwarded_key_name(&headers).as_deref(), Some("ops"));
    assert_eq!(build_token_guard(|_| {}).0.forwarded_key_name(&headers), None);
}

#[tokio::test]
async fn connections_and_streams_of_address_are_limited_unless_it_is_trusted_proxy() {
    let (guard, _dir) = build_token_guard(|it| {
        it.connections_per_client = Some(1);
        it.trusted_proxies = vec!["10.0.0.1".parse().unwrap()];
    });
    for (peer, gets_second) in [(CLIENT, false), ([10, 0, 0, 1].into(), true)] {
        let _connection = guard.try_connection_permit(peer).unwrap();
        assert_eq!(guard.try_connection_permit(peer).is_some(), gets_second);
        let _stream = guard.reserve(peer, None, QuotaKind::Stream).unwrap();
        assert_eq!(guard.reserve(peer, None, QuotaKind::Stream).is_ok(), gets_second);
    }
}
