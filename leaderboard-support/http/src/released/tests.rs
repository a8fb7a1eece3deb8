//! The released items answer as they did in their release.

use clap::{Args as _, Command, FromArgMatches as _};
use http::header::AUTHORIZATION;
use http::{HeaderMap, Method};

use crate::model;
use crate::problem::{Code, ErrorCode};
use crate::protection::{
    Access, Denial, Guard, PlayerArgs, Protection, ProtectionArgs, Requirement, Role, Scope,
};
use crate::routes::find;

#[test]
fn released_codes_keep_their_numbers_and_words() {
    assert_eq!((Code::MemoryFull as usize, Code::all().count()), (70, 71));
    assert_eq!(Code::BoardExists.describe().1, "board_exists");
    assert_eq!(ErrorCode::IdempotencyKeyExpired.describe().1, "idempotency_key_expired");
    assert_eq!(Denial::NeedsScope(Scope::Read).code(), Code::ScopeRequired);
    assert_eq!(Denial::UnknownKey.code(), Code::KeyRequired);
}

#[test]
fn route_for_role_keeps_its_released_scope() {
    for (method, path, scope, roles) in [
        (Method::GET, "/v1/backup", Scope::Admin, &[Role::Backup][..]),
        (Method::GET, "/v1/bans", Scope::Admin, &[Role::Moderate]),
        (Method::GET, "/top_n_scores", Scope::Read, &[Role::Moderate]),
        (Method::PUT, "/v1/players/a/name", Scope::Submit, &[Role::Moderate]),
        (Method::GET, "/metrics", Scope::Read, &[]),
        (Method::DELETE, "/add_vote", Scope::Submit, &[]),
    ] {
        assert_eq!(find(path).requirement(&method, path).scope, Some(scope), "{path}");
        let mut granted = <Role as clap::ValueEnum>::value_variants().to_vec();
        granted.retain(|role| find(path).is_granted_to(&method, *role));
        assert_eq!(granted, roles, "{path}");
    }
}

#[tokio::test]
async fn guard_admits_granted_role_and_names_required_scope() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("keys");
    // `printf backup | sha256sum`
    let line = "b backup sha256:54d00d867758cef816bc4685f58e327b949712b07ebd17c3485f3ffc9e9f5133";
    std::fs::write(&file, line).unwrap();
    let protection = Protection { access: Access::Keys(file), ..Protection::default() };
    let guard = Guard::open(&protection, "0.0.0.0:1".parse().unwrap()).unwrap();
    let headers = HeaderMap::from_iter([(AUTHORIZATION, "Bearer backup".parse().unwrap())]);
    let ask = |scope, granted| {
        let required = Requirement::api_key(scope);
        let caller = guard.authorize([127, 0, 0, 1].into(), &headers, required, |it| it == granted);
        caller.map(|it| it.role)
    };
    assert_eq!(ask(Scope::Read, Role::Moderate), Ok(Some(Role::Backup)));
    assert_eq!(ask(Scope::Admin, Role::Backup), Ok(Some(Role::Backup)));
    assert_eq!(ask(Scope::Admin, Role::Read), Err(Denial::NeedsScope(Scope::Admin)));
}

#[test]
fn released_args_have_only_their_own_flags() {
    let own = ProtectionArgs::augment_args(Command::new("program"));
    assert!(own.clone().try_get_matches_from(["program", "--public-rankings"]).is_err());
    let line = "program --api-keys keys --trusted-proxies 10.0.0.1,10.0.0.2 --public-rankings";
    let matches = PlayerArgs::augment_args(own).get_matches_from(line.split(' '));
    let args = ProtectionArgs::from_arg_matches(&matches).unwrap();
    let mut protection = args.into_protection().unwrap();
    PlayerArgs::from_arg_matches(&matches).unwrap().apply_to(&mut protection).unwrap();

    let all = model::ProtectionOptions::augment_args(Command::new("program"));
    let all = model::ProtectionOptions::from_arg_matches(&all.get_matches_from(line.split(' ')));
    assert_eq!(format!("{protection:?}"), format!("{:?}", all.unwrap().to_protection().unwrap()));
    assert!(protection.public_rankings && protection.trusted_proxies.len() == 2);
}

#[test]
fn update_of_released_args_keeps_options_that_are_not_given() {
    let mut args = ProtectionArgs { api_keys: Some("keys".into()), ..ProtectionArgs::default() };
    let command = ProtectionArgs::augment_args_for_update(Command::new("program"));
    args.update_from_arg_matches(&command.get_matches_from(["program", "--rate-burst=3"])).unwrap();
    assert_eq!((args.api_keys, args.rate_burst), (Some("keys".into()), Some(3)));
}
