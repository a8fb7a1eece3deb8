//! Whether a player or a row is ranked, hidden or banned, in words.

use leaderboard_app_ops::advice;
use leaderboard_app_ops::advice::Argument::{Named, Positional};
use leaderboard_app_state::text::format_timestamp;
use serde::Deserialize;

use crate::output::escape::sanitize;

/// Why and since when a player or a row is hidden.
#[derive(Deserialize)]
pub(super) struct Hiding {
    reason: String,
    time_ms: u64,
}

impl Hiding {
    pub(super) fn describe(&self) -> String {
        format!("since {}: {}", format_timestamp(self.time_ms), sanitize(&self.reason))
    }
}

/// The standing of a row. The causes are those of `hidden_by`: each is lifted by another command.
pub(super) fn row_standing(causes: &[String], hiding: Option<&Hiding>) -> String {
    if causes.is_empty() {
        return "ranked".to_owned();
    }
    let why = hiding.map_or_default(|it| format!(" {}", it.describe()));
    format!("hidden ({}){why}", causes.join(", "))
}

/// An id with its display name, for a terminal.
pub(super) fn player_label(player: &str, display_name: Option<&str>) -> String {
    sanitize(&display_name.map_or_else(|| player.to_owned(), |name| format!("{player} ({name})")))
}

/// The command that takes a banned player out of an ended season, fit to be pasted into a shell.
pub(super) fn hide_command(player: &str, board: &str, season: &str) -> String {
    advice::command(
        "leaderboard players hide",
        &[
            Named("--board", &board),
            Named("--season", &season),
            Named("--reason", &"banned"),
            Positional(&player),
        ],
    )
}
