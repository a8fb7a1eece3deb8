//! What the user types: names, scores and metadata as arguments, and the confirmation of a deletion.

use std::io;

use leaderboard_app_http::integer;
use leaderboard_app_state::types::{self, Score};
use serde_json::Value;

use crate::exit::{FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::{console, print_progress};

pub(crate) fn parse_name(text: &str) -> Result<String, String> {
    types::checked(text).map(str::to_owned).map_err(|error| format!("a name {error}"))
}

pub(crate) fn parse_score(text: &str) -> Result<i64, String> {
    let score = integer::parse_integer(text).ok().flatten().and_then(Score::new).map(Score::get);
    score.ok_or_else(|| "a score is a whole number within ±9007199254740991".to_owned())
}

pub(crate) fn parse_metadata(text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|error| format!("it must be JSON: {error}"))
}

/// Asks a person at a terminal for the name, which nobody types by mistake.
pub(crate) fn confirm(name: &str, warning: &str) -> Result<(), Failure> {
    if !console::is_terminal(&io::stdin()) {
        return Ok(());
    }
    print_progress(&format!("{} Type its name to go on:", sanitize(warning)));
    let mut typed = String::new();
    if io::stdin().read_line(&mut typed).is_ok() && typed.trim_end_matches(['\r', '\n']) == name {
        return Ok(());
    }
    Err(Failure { exit_code: FAILED, message: format!("{} stays as it is", sanitize(name)) })
}
