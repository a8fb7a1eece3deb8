//! The common parts of requests: paths, idempotency keys, pages, and the checks of an answer.

use std::collections::BTreeMap;

use http::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};
use unicode_normalization::UnicodeNormalization as _;

use crate::client::Client;
use crate::exit::{FAILED, Failure};
use crate::output::escape::sanitize;

/// Characters that need no escape in a path segment or a query.
const PLAIN: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub(crate) fn board_path(board: &str) -> String {
    format!("/v1/boards/{}", percent_encode(board))
}

/// The parameter that names the player of a path with `-`. Proxies decode `%2F` and resolve `..`,
/// so a name in the path could choose another route.
pub(super) fn player_query(player: &str) -> String {
    format!("player={}", percent_encode(player))
}

pub(crate) fn percent_encode(text: &str) -> String {
    utf8_percent_encode(text, PLAIN).to_string()
}

/// A new random idempotency key.
pub(crate) fn new_idempotency_key() -> String {
    let random = match raft_env::is_simulated() {
        true => Ok((raft_env::random(), raft_env::random())),
        false => getrandom::u64().and_then(|high| Ok((high, getrandom::u64()?))),
    };
    let (high, low) = random.expect("the system has random numbers, or nothing here is safe");
    format!("{high:016x}{low:016x}")
}

pub(crate) fn from_json<T: for<'a> Deserialize<'a>>(answer: Value) -> Result<T, Failure> {
    serde_json::from_value(answer).map_err(|_| unexpected_response())
}

pub(super) fn from_raw_json<T: DeserializeOwned>(answer: &RawValue) -> Result<T, Failure> {
    serde_json::from_str(answer.get()).map_err(|_| unexpected_response())
}

/// An answer for `--output json`. Stored metadata may be more than a [`Value`] can hold, such as
/// `1e999`; then it is the text of the node.
pub(super) fn to_json_line(answer: &RawValue) -> String {
    let value = serde_json::from_str::<Value>(answer.get());
    value.map_or_else(|_| answer.get().replace(['\r', '\n'], " "), |value| value.to_string())
}

/// A read that a command can do without: `None` if the node is too old for it, the key does not
/// allow it, or the thing does not exist. An outage is an error, so that it skips no check.
pub(super) async fn fetch_optional<T: DeserializeOwned>(
    client: &Client,
    path: &str,
) -> Result<Option<T>, Failure> {
    match client.try_request::<Box<RawValue>>(&Method::GET, path, None, None).await {
        Ok(answer) => Ok(from_raw_json(&answer).ok()),
        Err(request_error) if request_error.is_rejection() => Ok(None),
        Err(request_error) => Err(request_error.into_failure(client.guessing)),
    }
}

/// The first answer without `next`, whose `list` has the items of all pages. So no tag in it is newer
/// than an item.
pub(super) async fn fetch_all_pages(
    client: &Client,
    path: &str,
    list: &str,
) -> Result<Box<RawValue>, Failure> {
    let (route, _) = path.split_once('?').unwrap_or((path, ""));
    let (mut target, mut items, mut first) = (path.to_owned(), Vec::new(), None);
    loop {
        let mut page: BTreeMap<String, Box<RawValue>> =
            client.request_typed(&Method::GET, &target, None, None).await?;
        let next = page.remove("next").unwrap_or_default();
        let listed = page.get(list).ok_or_else(unexpected_response)?;
        items.extend(from_raw_json::<Vec<Box<RawValue>>>(listed)?);
        let first = first.get_or_insert(page);
        let Some(next) = from_raw_json::<Option<String>>(&next)? else {
            first.insert(list.to_owned(), to_raw_value(&items).map_err(|_| unexpected_response())?);
            return to_raw_value(&*first).map_err(|_| unexpected_response());
        };
        let (_, query) = next.split_once('?').ok_or_else(unexpected_response)?;
        target = format!("{route}?{query}");
    }
}

/// A season's own name. Nodes take no alias for a change: it could mean another season when the
/// request is repeated.
pub(super) async fn resolve_season(
    client: &Client,
    board: &str,
    season: &str,
) -> Result<String, Failure> {
    #[derive(Deserialize)]
    struct Top {
        season: String,
    }
    let path = format!("{}/top?n=1&season={}", board_path(board), percent_encode(season));
    let answer: Box<RawValue> = client.request_typed(&Method::GET, &path, None, None).await?;
    Ok(from_raw_json::<Top>(&answer)?.season)
}

/// The failure for an answer that no node of ours would give.
pub(crate) fn unexpected_response() -> Failure {
    let message = "the answer is not from a leaderboard: check the address and the version";
    Failure { exit_code: FAILED, message: message.to_owned() }
}

/// Fails unless one of the names in an answer is the requested one, which nodes may compose.
pub(super) fn check_answer_names_player<'a>(
    names: impl IntoIterator<Item = &'a str>,
    requested: &str,
) -> Result<(), Failure> {
    if names.into_iter().any(|name| name.nfc().eq(requested.nfc())) {
        return Ok(());
    }
    let message = format!(
        "the answer is not about {}, so the request may have reached another player. A proxy must \
         pass on path and query unchanged: correct it, or name a node in --endpoints",
        sanitize(requested)
    );
    Err(Failure { exit_code: FAILED, message })
}
