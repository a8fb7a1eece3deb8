//! The rows of a file, one after another, in any format.

use std::io::Read;

use leaderboard_app_state::rules::METADATA_BYTES_MAX;
use leaderboard_app_state::types::{self, Score};
use serde_json::value::RawValue;

use super::columns::ColumnSelection;
use super::json::JsonLayout;
use super::number::NumberError;
use super::redis::RedisLayout;
use super::table::Table;
use super::text::TextReader;
use super::{BadRow, Format, Hints, Row, RowError, fatal_error};
use crate::metadata;

/// The rows of a file. After a bad row the next ones follow, after any other fault nothing.
pub struct Reader<R> {
    text: TextReader<R>,
    rows: RowParser,
    hints: Hints,
    chosen: ColumnSelection,
    is_over: bool,
}

enum RowParser {
    Table(Table),
    Json(JsonLayout),
    Redis(RedisLayout),
}

impl<R: Read> Reader<R> {
    /// Opens a file, and finds out its format.
    pub fn open(from: R, hints: Hints) -> Result<Self, RowError> {
        let mut text = TextReader::open(from, hints.encoding.as_deref())?;
        let Some(mut rows) = RowParser::detect(text.buffered(), &hints)? else {
            let why = if text.buffered().trim_ascii().is_empty() {
                "the file is empty"
            } else {
                "no columns with players and scores are found: choose them, as in --player-column \
                 1 --score-column 2, or the format, as in --format csv"
            };
            return fatal_error(1, why);
        };
        if let RowParser::Json(json) = &mut rows {
            json.skip_preamble(&mut text)?;
        }
        Ok(Self { text, rows, chosen: ColumnSelection::from_hints(&hints), hints, is_over: false })
    }

    /// The line of the header, if it may also be a row.
    pub fn guessed_header(&self) -> Option<u64> {
        match &self.rows {
            RowParser::Table(table) => table.guessed_header(),
            RowParser::Json(_) | RowParser::Redis(_) => None,
        }
    }
}

impl RowParser {
    fn detect(head: &[u8], hints: &Hints) -> Result<Option<Self>, RowError> {
        let is_open = |formats: &[Format]| hints.format.is_none_or(|it| formats.contains(&it));
        if is_open(&[Format::Json, Format::Jsonl])
            && let Some(json) = JsonLayout::detect(head)
        {
            return Ok(Some(Self::Json(json)));
        }
        let redis = RedisLayout::detect(head, hints.format == Some(Format::Redis))
            .filter(|_| is_open(&[Format::Redis]));
        let is_table = is_open(&[Format::Csv, Format::Tsv]);
        if redis != Some(RedisLayout::Terminal)
            && is_table
            && let Some(table) = Table::with_header(head, hints)?
        {
            return Ok(Some(Self::Table(table)));
        }
        match redis {
            Some(redis) => Ok(Some(Self::Redis(redis))),
            None if is_table => Ok(Table::without_header(head, hints)?.map(Self::Table)),
            None => Ok(None),
        }
    }
}

impl<R: Read> Iterator for Reader<R> {
    type Item = Result<Row, RowError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_over {
            return None;
        }
        let next = match &mut self.rows {
            RowParser::Table(table) => table.next_row(&mut self.text),
            RowParser::Json(json) => json.next_row(&mut self.text, &self.hints, &self.chosen),
            RowParser::Redis(redis) => redis.next_row(&mut self.text),
        };
        self.is_over = !matches!(next, Ok(Some(_)) | Err(RowError::Row(_)));
        next.transpose()
    }
}

impl BadRow {
    pub fn reject(self, why: &str) -> Result<Option<Row>, RowError> {
        Err(RowError::Row(Self { why: why.to_owned(), ..self }))
    }

    /// The row, if all of it is good.
    pub(crate) fn validate(
        self,
        score: Result<Score, NumberError>,
    ) -> Result<Option<Row>, RowError> {
        let score = match score {
            Ok(score) => score,
            Err(NumberError::Ambiguous) => {
                let score = &self.score;
                return fatal_error(
                    self.line,
                    format!(
                        "{score} can be a thousand and more, or a fraction: say which character \
                         is before a fraction, with --decimal-mark , or --decimal-mark ."
                    ),
                );
            }
            Err(_) if self.score.is_empty() => return self.reject("the score is missing"),
            Err(error) => return self.reject(&error.to_string()),
        };
        if let Err(error) = types::checked(&self.player) {
            return self.reject(&format!("the name {error}"));
        }
        // The node checks the rest. The text stays as it is if it fits into a request, because
        // `leaderboard import` derives its idempotency keys from it.
        let metadata = match self.metadata.as_deref().filter(|it| it.trim() != "null") {
            None => None,
            Some(json)
                if json.len() <= usize::from(METADATA_BYTES_MAX)
                    && serde_json::from_str::<&RawValue>(json).is_ok() =>
            {
                Some(json.to_owned())
            }
            Some(json) => match metadata::validate_and_compact(json) {
                Ok(metadata) => metadata,
                Err(error) => return self.reject(&format!("the metadata {error}")),
            },
        };
        Ok(Some(Row { line: self.line, player: self.player, score, metadata }))
    }
}
