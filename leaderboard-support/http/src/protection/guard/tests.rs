//! The guard admits and refuses requests by key, scope and rate.

use http::header::WWW_AUTHENTICATE;

use super::*;
use crate::headers::FORWARDED_FOR;
use crate::protection::keys::format_key_line;

const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

fn build_access_guard(address: &str, access: Access) -> Result<Guard, ProtectionError> {
    let protection = Protection { access, ..Protection::default() };
    Guard::open(&protection, address.parse().unwrap())
}

#[tokio::test]
async fn non_loopback_listen_requires_keys_or_opt_out() {
    for near in ["127.0.0.1:1", "[::1]:1", "[::ffff:127.0.0.1]:1"] {
        assert!(build_access_guard(near, Access::OpenOnLoopback).unwrap().is_unrestricted());
    }
    for far in ["10.0.0.1:1", "0.0.0.0:1", "[::]:1"] {
        let why = build_access_guard(far, Access::OpenOnLoopback).unwrap_err().to_string();
        assert!(why.contains(far) && why.contains("--no-api-keys"), "{why}");
        assert!(build_access_guard(far, Access::Open).unwrap().is_unrestricted());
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
    let guard = build_access_guard("0.0.0.0:1", Access::Keys(file)).unwrap();
    let asked = |scopes, keys: &[&str]| {
        let mut headers = HeaderMap::new();
        for key in keys {
            headers.append(AUTHORIZATION, key.parse().unwrap());
        }
        let required = Requirement { scopes, reads_rankings: false, board: None };
        guard.check(CLIENT, &headers, required).map(drop)
    };
    let (look, votes) = (Some(Scope::Read.and_above()), Some(Scope::Submit.and_above()));
    for good in ["Bearer play", "bearer play", "BEARER  play"] {
        assert_eq!(asked(votes, &[good]), Ok(()), "{good}");
    }
    assert_eq!(asked(look, &["Bearer look"]), Ok(()));
    assert_eq!(asked(None, &["nonsense"]), Ok(()));
    assert_eq!(asked(votes, &[]), Err(Denial::NoKey));
    for bad in [&["Bearer"][..], &["Bearer "], &["Basic play"], &["play"], &["Bearer no"]] {
        assert_eq!(asked(look, bad), Err(Denial::UnknownKey), "{bad:?}");
    }
    let twice = &["Bearer play", "Bearer play"];
    assert_eq!(asked(look, twice), Err(Denial::UnknownKey));
    let denied = asked(votes, &["Bearer look"]).unwrap_err();
    assert_eq!(denied, Denial::NeedsScope(Scope::Submit.and_above()));
    let (name, value) = denied.header();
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
    let guard = Guard::open(&protection, "0.0.0.0:1".parse().unwrap()).unwrap();
    let ask = |peer: [u8; 4], named: &str, key: &str| {
        let mut headers = HeaderMap::new();
        for (name, value) in [(FORWARDED_FOR, named), (AUTHORIZATION, key)] {
            if !value.is_empty() {
                headers.insert(name, value.parse().unwrap());
            }
        }
        guard.check(peer.into(), &headers, Requirement::api_key(Scope::Read.and_above())).map(drop)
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
