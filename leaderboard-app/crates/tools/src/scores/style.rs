//! Scores as people see them, by a board's `format` and `decimals`.

use http::Method;
use leaderboard_app_score_files::Scale;
use leaderboard_app_state::rules::ScoreFormat;
use leaderboard_app_state::text::format_score_as;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::requests::board_path;
use crate::client::Client;
use crate::exit::Failure;

/// The rules of a board that say how its scores are shown.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct ScoreStyle {
    format: ScoreFormat,
    decimals: u8,
}

impl ScoreStyle {
    pub(super) const fn new(format: ScoreFormat, decimals: u8) -> Self {
        Self { format, decimals }
    }

    pub(crate) fn is_time(self) -> bool {
        self.format == ScoreFormat::Time
    }

    /// The style after a change of rules. `null` resets a rule; nodes refuse other invalid values.
    pub(super) fn with_rules(self, rules: &Map<String, Value>) -> Self {
        let format = rules.get("format").map(|it| ScoreFormat::deserialize(it).unwrap_or_default());
        let decimals = rules.get("decimals").map(|it| u8::deserialize(it).unwrap_or_default());
        Self::new(format.unwrap_or(self.format), decimals.unwrap_or(self.decimals))
    }

    /// Whole numbers if the rules cannot be read: a score that has counted must still be reported.
    pub(super) async fn fetch(client: &Client, board: &str) -> Self {
        Self::try_fetch(client, board).await.unwrap_or_default()
    }

    /// For reading a score, where a guess would store a wrong one.
    pub(super) async fn try_fetch(client: &Client, board: &str) -> Result<Self, Failure> {
        client.request_typed(&Method::GET, &board_path(board), None, None).await
    }

    pub(super) const fn has_decimals(self) -> bool {
        self.decimals > 0
    }

    pub(super) fn scale(self) -> Option<Scale> {
        Scale::of_board(self.format, self.decimals)
    }

    pub(crate) fn format(self, score: i64) -> String {
        format_score_as(score, self.format, self.decimals)
    }
}
