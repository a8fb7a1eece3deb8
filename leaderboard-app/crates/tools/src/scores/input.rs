//! User input: names and metadata as arguments, and the confirmation of a deletion.

use std::io;

use leaderboard_app_state::types;
use serde_json::Value;

use crate::exit::{FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::{console, print_progress};

pub(crate) fn parse_name(text: &str) -> Result<String, String> {
    types::checked(text).map(str::to_owned).map_err(|error| format!("a name {error}"))
}

pub(crate) fn parse_metadata(text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|error| format!("it must be JSON: {error}"))
}

/// Asks a person at a terminal for the name, which nobody types by mistake.
pub(crate) fn confirm(name: &str, warning: &str) -> Result<(), Failure> {
    if !is_interactive() {
        return Ok(());
    }
    ask_to_type(name, &format!("{warning} Type its name to go on:"))
}

/// Whether a person can answer a question.
pub(crate) fn is_interactive() -> bool {
    console::is_terminal(&io::stdin())
}

/// Fails unless the answer to the prompt is `name`.
pub(super) fn ask_to_type(name: &str, prompt: &str) -> Result<(), Failure> {
    print_progress(&sanitize(prompt));
    let mut typed = String::new();
    if io::stdin().read_line(&mut typed).is_ok() && typed.trim_end_matches(['\r', '\n']) == name {
        return Ok(());
    }
    Err(Failure { exit_code: FAILED, message: format!("{} stays as it is", sanitize(name)) })
}
