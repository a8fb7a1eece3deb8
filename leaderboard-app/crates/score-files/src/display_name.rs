//! The column of an imported file that has display names, which are shown in place of players' ids.
//!
//! An import derives its idempotency keys from the players and scores, so that a file that is
//! imported twice counts once. The display names must not change those keys. So their column is
//! never guessed: the user names it, and it is looked up after the other columns are settled. For
//! the same reason, a bad display name is refused alone, and the score in its row still counts.

use leaderboard_app_state::spelling;

use super::columns::{Columns, LISTED_MAX};
use super::formula::unescape;
use super::header::Header;
use super::headings::normalize_name;
use super::options::Options;
use super::record::{Cell, CellKind, is_error_text, is_rounded_id};
use super::{RowError, fatal_error, quoted};

/// The display name in a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DisplayName {
    /// The name as a node stores it, or as the file has it if the name is refused.
    pub text: String,
    /// Why the name cannot be set. `None` for a good name.
    pub refusal: Option<String>,
}

impl DisplayName {
    /// `None` for an empty cell.
    pub(crate) fn from_cell(cell: &Cell) -> Option<Box<Self>> {
        // An export may have escaped the name, so that a spreadsheet does not compute it. Damage
        // shows in the cell as it is written: `="1E+16"` is a text, and no rounded number.
        let written = cell.as_name();
        let text = unescape(written);
        let is_damaged = match cell.kind {
            // An export quotes a real name that looks like the damage below.
            CellKind::Quoted => false,
            // A spreadsheet leaves `#N/A` for an error, and `7.65E+16` for a long id.
            CellKind::Text => is_error_text(written) || is_rounded_id(written),
            CellKind::Number { .. } => is_rounded_id(written),
            // A date, a time, a truth value, an error, or a formula without a result.
            _ => true,
        };
        if is_damaged {
            let why = "a spreadsheet has put an error, a formula, a date or a rounded number there";
            return Some(Box::new(Self { text, refusal: Some(why.to_owned()) }));
        }
        Self::from_text(text)
    }

    /// Takes a value as JSON text. `None` for `null`, and for an empty string.
    pub(crate) fn from_json(value: &str) -> Option<Box<Self>> {
        let is_number = value.starts_with(|first: char| first == '-' || first.is_ascii_digit());
        match serde_json::from_str::<Option<String>>(value) {
            Ok(text) => Self::from_text(text?),
            Err(_) if is_number => Self::from_text(value.to_owned()),
            Err(_) => {
                let refusal = Some("it is neither a text nor a number".to_owned());
                Some(Box::new(Self { text: value.to_owned(), refusal }))
            }
        }
    }

    fn from_text(text: String) -> Option<Box<Self>> {
        if text.trim().is_empty() {
            return None;
        }
        Some(Box::new(match spelling::display_name(&text) {
            Ok(text) => Self { text, refusal: None },
            Err(why) => Self { text, refusal: Some(format!("it {why}")) },
        }))
    }
}

/// The column that the user has given with `--name-column`: a heading, or a number from 1.
pub(crate) struct NameColumn {
    wanted: String,
    /// `wanted` in the form in which headings are compared if none matches exactly.
    normalized: String,
}

impl NameColumn {
    pub(crate) fn new(wanted: &str) -> Self {
        Self { wanted: wanted.to_owned(), normalized: normalize_name(wanted) }
    }

    pub(crate) fn wanted(&self) -> &str {
        &self.wanted
    }

    /// The column's index, from 0. A number from 1 to `width` means the column at that position.
    /// Anything else is looked up in `names`, the headings.
    pub(crate) fn find(&self, names: &[String], width: usize) -> Option<usize> {
        if let Ok(number) = self.wanted.parse::<usize>()
            && (1..=width).contains(&number)
        {
            return Some(number - 1);
        }
        let is_alike =
            |name: &String| !self.normalized.is_empty() && normalize_name(name) == self.normalized;
        let exact = names.iter().position(|name| *name == self.wanted);
        exact.or_else(|| names.iter().position(is_alike))
    }

    /// The column's index in a table. Fails if the column is missing, or has another use.
    pub(crate) fn find_in_header(
        &self,
        header: &Header,
        options: &Options,
    ) -> Result<usize, RowError> {
        let line = header.line.max(1);
        let Some(at) = self.find(&header.columns.names, header.width) else {
            return self.missing(line, &header.columns.names);
        };
        Self::check_free(at, line, &header.columns, options)?;
        Ok(at)
    }

    /// The error for a file without this column. It lists the headings to choose from.
    pub(crate) fn missing<T>(&self, line: u64, names: &[String]) -> Result<T, RowError> {
        let listed = Vec::from_iter(names.iter().take(LISTED_MAX).map(|name| quoted(name)));
        let choice = match &*listed {
            [] => "the number of a column".to_owned(),
            listed => format!("one of {}", listed.join(", ")),
        };
        let wanted = quoted(&self.wanted);
        fatal_error(line, format!("there is no column {wanted}: give --name-column {choice}"))
    }

    /// Fails if the column `at` has the scores, or was guessed to have the players' ids. That guess
    /// prefers a heading such as `Name` to `Id`, so the display names would become the ids.
    pub(crate) fn check_free(
        at: usize,
        line: u64,
        columns: &Columns,
        options: &Options,
    ) -> Result<(), RowError> {
        if at == columns.score {
            let name = columns.name(at);
            let why =
                format!("the column {name} has the scores: choose another with --name-column");
            return fatal_error(line, why);
        }
        if at == columns.player && options.player_column.is_none() {
            let example = columns.id.map_or_else(|| "COLUMN".to_owned(), |id| columns.name(id));
            let why = format!(
                "the column {} has the display names, so say which has the players' ids: add \
                 --player-column {example}",
                columns.name(at)
            );
            return fatal_error(line, why);
        }
        Ok(())
    }
}
