//! The answer to an import.

use leaderboard_app_score_files::{Survey, with_parameter_names};
use schemars::JsonSchema;
use serde::Serialize;

use super::changes::Changes;
use super::refused_rows::{RefusedRow, RefusedRows};

/// The result of an import.
#[derive(Serialize, JsonSchema)]
pub(super) struct Imported {
    /// The number of rows with a score that counted; with `dry_run`, that would be submitted.
    pub(super) counted: usize,
    /// Not with `dry_run`: how many of those changed nothing in the ranking of `season`, or of all time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) unchanged: Option<usize>,
    /// If a row has counted: the log index that `leaderboard backup restore-board --undo` takes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) index: Option<u64>,
    /// The number of rows that were refused. The others count.
    pub(super) refused: usize,
    /// The number of different players in the rows that could be read. Rows with one name are one player.
    pub(super) players: u64,
    /// Only if rows with further columns share a name: how many, and which columns tell them apart, for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) namesakes: Option<String>,
    /// The first 1,000 refused rows.
    pub(super) rows: Vec<RefusedRow>,
    /// The format and the columns that were chosen, for people.
    pub(super) reading: String,
    /// Only with `dry_run`, and without `changes`: the first players and scores.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) preview: Option<Vec<(String, i64)>>,
    /// Only with `changes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) changes: Option<Changes>,
}

impl Imported {
    pub(super) fn new(counted: usize, refused: RefusedRows, survey: &Survey) -> Self {
        Self {
            counted,
            unchanged: None,
            index: None,
            refused: refused.count,
            players: survey.players,
            namesakes: survey.namesakes.as_deref().map(with_parameter_names),
            rows: refused.listed,
            reading: with_parameter_names(&survey.reading),
            preview: None,
            changes: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use leaderboard_app_score_files::Options;

    use super::super::parsing::parse_rows;
    use super::*;

    #[test]
    fn result_with_namesakes_names_the_parameter_that_tells_them_apart() {
        let (_, bad, survey) =
            parse_rows(b"player,bib,score\na,7,9\na,8,5", Options::default()).unwrap();
        let notice = Imported::new(2, bad, &survey).namesakes.unwrap();
        assert!(notice.contains(r#"player_column="player+bib" gives 2 players"#), "{notice}");
    }
}
