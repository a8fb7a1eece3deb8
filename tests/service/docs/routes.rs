//! Generates the table of routes in `docs/interface.md` from the one that nodes and balancers use.
//! The column of purposes is written on the page itself, and is preserved.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use leaderboard_app_http::routes;
use service_tests::Result;

use super::{check_generated, repo_root};

const PAGE: &str = "docs/interface.md";

const TABLE_HEAD: &str = "| route | scope | purpose |\n|---|---|---|\n";

/// Checks that the table is up to date, or updates it on request. A route without a purpose fails
/// in both cases.
pub(crate) fn check_route_table() -> Result<()> {
    let old = std::fs::read_to_string(repo_root().join(PAGE))?;
    let (before, rest) = old.split_once(TABLE_HEAD).ok_or("the page has no table of routes")?;
    let (rows, after) = rest.split_once("\n\n").ok_or("no blank line ends the table of routes")?;
    let purposes: BTreeMap<&str, &str> = rows.lines().filter_map(parse_row).collect();

    let (mut table, mut undescribed) = (TABLE_HEAD.to_owned(), Vec::new());
    for route in routes::all() {
        let name = format!("`{} {}`", route.method, route.pattern);
        let scope = route.scopes().map_or_else(
            || "none".to_owned(),
            |scopes| scopes.least().map(|it| it.to_string()).collect::<Vec<_>>().join(", "),
        );
        let purpose = purposes.get(name.as_str()).copied().unwrap_or_default();
        writeln!(table, "| {name} | {scope} | {purpose} |")?;
        if purpose.is_empty() {
            undescribed.push(name);
        }
    }
    check_generated(PAGE, &format!("{before}{table}\n{after}"))?;
    if undescribed.is_empty() {
        return Ok(());
    }
    Err(format!("{PAGE}: write the purpose of {}", undescribed.join(", ")).into())
}

/// The route and the purpose in a row of the table.
fn parse_row(row: &str) -> Option<(&str, &str)> {
    let mut cells = row.strip_prefix('|')?.strip_suffix('|')?.splitn(3, '|').map(str::trim);
    Some((cells.next()?, cells.nth(1)?))
}
