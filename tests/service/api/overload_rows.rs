//! The benchmark of overload has a row for each route that a game or a visitor can call.

use std::collections::BTreeSet;

use leaderboard_app_http::protection::TokenBoard;
use leaderboard_app_http::routes::{self, Route};

#[allow(dead_code, unreachable_pub, reason = "the benchmark uses the rest")]
#[path = "../../../benches/service/src/overload/routes/list.rs"]
mod list;

fn name(route: &Route) -> String {
    format!("{} {}", route.method, route.pattern)
}

fn is_file(name: &str) -> bool {
    name.strip_prefix("GET ").is_some_and(|path| routes::FILES.contains(&path))
}

#[test]
fn overload_benchmark_has_row_or_reason_for_exactly_the_routes() {
    let rows = list::ROWS.iter().map(|row| row.route);
    let reasons = list::ONLY_FOR_STAFF.iter().flat_map(|(_, routes)| routes.iter().copied());
    let (files, listed): (BTreeSet<_>, BTreeSet<_>) =
        rows.chain(reasons).map(String::from).partition(|it| is_file(it));
    let all: BTreeSet<_> = routes::all().iter().map(|route| name(route)).collect();

    let missing: Vec<_> = all.difference(&listed).collect();
    assert!(missing.is_empty(), "the benchmark's list.rs needs a row or a reason for {missing:?}");
    let unknown: Vec<_> = listed.difference(&all).collect();
    assert!(unknown.is_empty(), "the benchmark's list.rs has {unknown:?}, which are no routes");
    assert!(!files.is_empty(), "no row reads a static file");
}

#[test]
fn route_without_overload_row_needs_key_of_staff() {
    for (scope, names) in list::ONLY_FOR_STAFF {
        assert!(["admin", "moderate", "backup"].contains(scope), "games have the scope {scope}");
        for route in routes::all().iter().filter(|route| names.contains(&&*name(route))) {
            let scopes = route.scopes().unwrap_or_else(|| panic!("visitors call {route:?}"));
            let scopes: Vec<_> = scopes.least().map(|it| it.to_string()).collect();
            assert_eq!(scopes, [*scope], "{route:?}");
            let required = routes::find(route.pattern).requires(&route.method, route.pattern);
            assert!(
                !required.reads_rankings && required.board == TokenBoard::None,
                "players call {route:?}"
            );
        }
    }
}
