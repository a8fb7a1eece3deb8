//! The rows of a file that do not count.

use leaderboard_app_score_files::{BadRow, is_failure};
use schemars::JsonSchema;
use serde::Serialize;

use crate::rest::common::problem::{Code, Problem};

/// Maximum number of rows in a response that are listed as refused.
pub(super) const LISTED_MAX: usize = 1000;

/// A refused row of a file.
#[derive(Serialize, JsonSchema)]
pub(super) struct RefusedRow {
    /// The line where the row begins, from 1.
    pub(super) line: u64,
    /// The player as in the file.
    pub(super) player: String,
    /// The score as in the file.
    pub(super) score: String,
    /// The reason, for people.
    pub(super) reason: String,
}

/// The refused rows.
#[derive(Default)]
pub(super) struct RefusedRows {
    /// The number of all.
    pub(super) count: usize,
    /// The first ones of the file, at most [`LISTED_MAX`].
    pub(super) listed: Vec<RefusedRow>,
}

impl RefusedRows {
    /// Adds a row that is after the others in the file.
    pub(super) fn add(&mut self, BadRow { line, player, score, why, .. }: BadRow) {
        self.count += 1;
        if self.listed.len() < LISTED_MAX {
            self.listed.push(RefusedRow { line, player, score, reason: why });
        }
    }

    /// Fails if these rows make the import a failure.
    pub(super) fn check(&self, counted: usize, is_strict: bool) -> Result<(), Problem> {
        let fails = is_failure(counted as u64, self.count as u64, is_strict);
        self.listed.first().filter(|_| fails).map_or(
            Ok(()),
            |RefusedRow { line, reason, .. }| {
                let reason = reason.trim_end_matches('.');
                Err(unclear_file(&format!("{} refused, first line {line}: {reason}", self.count)))
            },
        )
    }

    /// These and the others, in the order of the file.
    pub(super) fn merge(mut self, others: Self) -> Self {
        self.count += others.count;
        self.listed.extend(others.listed);
        self.listed.sort_by_key(|row| row.line);
        self.listed.truncate(LISTED_MAX);
        self
    }
}

pub(super) fn unclear_file(why: &str) -> Problem {
    Problem::client_error(Code::UnclearFile, format!("Nothing was added: {why}."))
}
