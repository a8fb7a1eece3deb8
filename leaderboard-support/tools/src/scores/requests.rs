//! What the commands' requests share: paths, idempotency keys, and the checks of an answer.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value;
use unicode_normalization::UnicodeNormalization as _;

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
