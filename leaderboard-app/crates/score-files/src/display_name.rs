//! The column with display names. Only the user chooses it, and only after the other columns are
//! settled. So a file has the same players and scores with and without it, and with them the same
//! idempotency keys. For that reason too, a bad name never refuses its row.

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
    /// As a node stores it. If it is refused, as in the file.
    pub text: String,
    /// Why it cannot be set.
    pub refusal: Option<String>,
}

impl DisplayName {
    /// `None` for an empty cell.
    pub(crate) fn from_cell(cell: &Cell) -> Option<Box<Self>> {
        let text = unescape(cell.as_name());
        let is_damaged = match cell.kind {
            CellKind::Quoted => false,
            CellKind::Text => is_error_text(&text) || is_rounded_id(&text),
            CellKind::Number { .. } => is_rounded_id(&text),
            _ => true,
        };
        if is_damaged {
            let why = "a spreadsheet has put an error, a formula, a date or a rounded number there";
            return Some(Box::new(Self { text, refusal: Some(why.to_owned()) }));
        }
        Self::from_text(text)
    }

    /// `None` for `null`, and for an empty text.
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

/// The column as the user has named it.
pub(crate) struct NameColumn {
    wanted: String,
    normalized: String,
}

impl NameColumn {
    pub(crate) fn new(wanted: &str) -> Self {
        Self { wanted: wanted.to_owned(), normalized: normalize_name(wanted) }
    }

    pub(crate) fn wanted(&self) -> &str {
        &self.wanted
    }

    /// Its position among columns with these names, of which the first `width` have numbers.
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

    /// The question for a file without this column.
    pub(crate) fn missing<T>(&self, line: u64, names: &[String]) -> Result<T, RowError> {
        let listed = Vec::from_iter(names.iter().take(LISTED_MAX).map(|name| quoted(name)));
        let choice = match &*listed {
            [] => "the number of a column".to_owned(),
            listed => format!("one of {}", listed.join(", ")),
        };
        let wanted = quoted(&self.wanted);
        fatal_error(line, format!("there is no column {wanted}: give --name-column {choice}"))
    }

    /// Fails if the column has the scores, or was guessed to have the players. A heading such as
    /// `Name` wins that guess against `Id`, and the names would then become the ids.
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
