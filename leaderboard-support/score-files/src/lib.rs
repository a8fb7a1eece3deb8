//! Scores in files, as people and other programs save them: CSV, TSV, JSON, JSON lines, and the output
//! of `redis-cli`. Pure: it reads from any [`Read`](std::io::Read), in constant memory.
//!
//! | module | contents |
//! |---|---|
//! | `reader` | which format a file has, and its rows one after another |
//! | `text` | encodings and lines |
//! | `columns` | which column has the player, and which the score |
//! | `table`, `json`, `redis` | the rows of one format |
//! | `number` | scores as people write them |
//! | `writer` | rows as they are exported |

#![allow(missing_docs, reason = "as in private code, only what a name does not say is documented")]

use std::io;

use clap::ValueEnum;
use leaderboard_app_state::types::Score;

mod columns;
mod json;
pub mod metadata;
mod number;
mod reader;
mod redis;
mod table;
#[cfg(test)]
mod tests;
mod text;
mod writer;

pub use number::DecimalMark;
pub use reader::Reader;
pub use writer::{Writer, bad_rows_header};

/// The format of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Cells separated by commas, semicolons or tabs
    Csv,
    /// Cells separated by tabs
    Tsv,
    /// One JSON array of objects
    Json,
    /// One JSON object per line
    Jsonl,
    /// Output of `redis-cli zrange KEY 0 -1 withscores`; only for import
    Redis,
}

/// Options for files that can be read in more than one way.
#[derive(Clone, Debug, Default)]
pub struct Hints {
    pub format: Option<Format>,
    /// The name of the encoding, as in HTML.
    pub encoding: Option<String>,
    pub decimal_mark: Option<DecimalMark>,
    /// The column with the player: its name, or its number from 1.
    pub player_column: Option<String>,
    /// The column with the score.
    pub score_column: Option<String>,
}

/// A score in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The line where the row begins, from 1.
    pub line: u64,
    pub player: String,
    pub score: Score,
    /// JSON.
    pub metadata: Option<String>,
}

/// A row that cannot count, with its cells as they are in the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BadRow {
    pub line: u64,
    pub player: String,
    pub score: String,
    pub metadata: Option<String>,
    pub why: String,
}

/// Why there is no row here.
#[derive(Debug, thiserror::Error)]
pub enum RowError {
    /// Only this row is bad.
    #[error("line {}: {}", .0.line, .0.why)]
    Row(BadRow),
    /// Nothing after this can be read until the user has answered a question.
    #[error("line {line}: {why}")]
    Stop { line: u64, why: String },
    #[error(transparent)]
    Io(#[from] io::Error),
}

fn fatal_error<T>(line: u64, why: impl Into<String>) -> Result<T, RowError> {
    Err(RowError::Stop { line, why: why.into() })
}
