//! The lines of the history, and their output in blocks.
//!
//! An import that spans two blocks has a line in each.

use std::ops::RangeInclusive;

use leaderboard_app_state::board::Submission;
use leaderboard_app_state::describe::format_item;
use leaderboard_app_state::log::batch::EntryId;
use leaderboard_app_state::outcome::Outcome;
use leaderboard_app_state::text::format_timestamp;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::output::table::{format_table, or_dash};
use crate::output::{Output, print_json, print_line};

/// Prints one table, or one JSON array, in several blocks.
pub(super) struct Printer {
    output: Output,
    has_begun: bool,
}

impl Printer {
    pub(super) const fn new(output: Output) -> Self {
        Self { output, has_begun: false }
    }

    /// Prints the next block. The first block opens the table or the array, and the last block
    /// closes the array.
    pub(super) fn print(&mut self, lines: &[Line], is_last: bool) {
        if lines.is_empty() && !is_last {
            return;
        }
        let is_first = !self.has_begun;
        self.has_begun = true;
        match self.output {
            Output::Json => {
                let array = serde_json::to_string(&Vec::from_iter(lines.iter().map(Line::to_json)));
                let array = array.expect("all keys are text");
                // All blocks form one array, so each block's own brackets are cut off.
                let start = if is_first {
                    "["
                } else if lines.is_empty() {
                    ""
                } else {
                    ","
                };
                let (items, end) = (&array[1..array.len() - 1], if is_last { "]" } else { "" });
                print_json(&format!("{start}{items}{end}"));
            }
            Output::Text => {
                let rows = Vec::from_iter(lines.iter().map(Line::to_row));
                let table = format_table(&["TIME", "INDEX", "KEY", "BOARD", "CHANGE"], &rows);
                if is_first {
                    print_line(&table);
                } else if let Some((_head, rows)) = table.split_once('\n') {
                    print_line(rows);
                }
            }
        }
    }
}

pub(super) struct Line {
    pub(super) entry: EntryId,
    /// The name of the API key that has sent the command.
    pub(super) key: Option<String>,
    pub(super) board: Option<String>,
    pub(super) change: String,
    pub(super) details: Details,
}

/// What a line has besides its text, mostly for the JSON output. `Undo` has the indexes of the
/// entries that the operator has asked this command to undo.
pub(super) enum Details {
    None,
    Score { player: String, score: i64, metadata: Option<String>, has_counted: bool },
    Undo(Vec<RangeInclusive<u64>>),
}

impl Details {
    pub(super) fn of_score(
        Submission { player, score, metadata }: &Submission<'_>,
        outcome: Outcome,
    ) -> Self {
        let (player, metadata) = ((*player).to_owned(), metadata.map(str::to_owned));
        Self::Score { player, score: score.get(), metadata, has_counted: outcome.is_ok() }
    }
}

#[derive(Serialize)]
struct LineJson<'a> {
    time: String,
    index: u64,
    key: Option<&'a str>,
    board: Option<&'a str>,
    change: &'a str,
    #[serde(flatten)]
    score: Option<ScoreJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    undone: Option<Vec<Value>>,
}

#[derive(Serialize)]
struct ScoreJson<'a> {
    player: &'a str,
    score: i64,
    metadata: Option<&'a RawValue>,
    counted: bool,
}

impl Line {
    fn to_row(&self) -> Vec<String> {
        let Self { entry, key, board, change, details } = self;
        let change = match details {
            Details::Score { metadata: Some(metadata), .. } => format!("{change}; {metadata}"),
            _ => change.clone(),
        };
        vec![
            format_timestamp(entry.time_ms),
            entry.index.to_string(),
            or_dash(key.as_ref()),
            or_dash(board.as_ref()),
            change,
        ]
    }

    fn to_json(&self) -> LineJson<'_> {
        let Self { entry, key, board, change, details } = self;
        let (mut score, mut undone) = (None, None);
        match details {
            Details::None => {}
            Details::Score { player, score: value, metadata, has_counted } => {
                let metadata = metadata.as_deref().and_then(|it| serde_json::from_str(it).ok());
                score = Some(ScoreJson { player, score: *value, metadata, counted: *has_counted });
            }
            Details::Undo(items) => {
                let item = |it: &RangeInclusive<u64>| match it.start() == it.end() {
                    true => json!(it.start()),
                    false => json!(format_item(it.clone())),
                };
                undone = Some(items.iter().map(item).collect());
            }
        }
        let (time, key, board) =
            (format_timestamp(entry.time_ms), key.as_deref(), board.as_deref());
        LineJson { time, index: entry.index, key, board, change, score, undone }
    }
}
