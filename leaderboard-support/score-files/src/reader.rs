//! The rows of a file, one after another, in any format.

use std::io::Read;

use leaderboard_app_state::rules::METADATA_BYTES_MAX;
use leaderboard_app_state::types::{self, Score};
use serde_json::value::RawValue;

use super::columns::Chosen;
use super::json::Json;
use super::number::NumberError;
use super::redis::Redis;
use super::table::Table;
use super::text::Text;
use super::{BadRow, Fault, Format, Hints, Row, stop};
use crate::metadata;

/// The rows of a file. After a bad row the next ones follow, after any other fault nothing.
pub struct Reader<R> {
    text: Text<R>,
    rows: Rows,
    hints: Hints,
    chosen: Chosen,
    is_over: bool,
}

enum Rows {
    Table(Table),
    Json(Json),
    Redis(Redis),
}

impl<R: Read> Reader<R> {
    /// Opens a file, and finds out its format.
    pub fn open(from: R, hints: Hints) -> Result<Self, Fault> {
        let mut text = Text::open(from, hints.encoding.as_deref())?;
        let Some(mut rows) = Rows::find(text.rest(), &hints)? else {
            let why = if text.rest().trim_ascii().is_empty() {
                "the file is empty"
            } else {
                "no columns with players and scores are found: choose them, as in --player-column \
                 1 --score-column 2, or the format, as in --format csv"
            };
            return stop(1, why);
        };
        if let Rows::Json(json) = &mut rows {
            json.begin(&mut text)?;
        }
        Ok(Self { text, rows, chosen: Chosen::of(&hints), hints, is_over: false })
    }

    /// The line of the header, if it may also be a row.
    pub fn guessed_header(&self) -> Option<u64> {
        match &self.rows {
            Rows::Table(table) => table.guessed_header(),
            Rows::Json(_) | Rows::Redis(_) => None,
        }
    }
}

impl Rows {
    fn find(head: &[u8], hints: &Hints) -> Result<Option<Self>, Fault> {
        let is_open = |formats: &[Format]| hints.format.is_none_or(|it| formats.contains(&it));
        if is_open(&[Format::Json, Format::Jsonl])
            && let Some(json) = Json::find(head)
        {
            return Ok(Some(Self::Json(json)));
        }
        let redis = Redis::find(head, hints.format == Some(Format::Redis))
            .filter(|_| is_open(&[Format::Redis]));
        let is_table = is_open(&[Format::Csv, Format::Tsv]);
        if redis != Some(Redis::Terminal)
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
    type Item = Result<Row, Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_over {
            return None;
        }
        let next = match &mut self.rows {
            Rows::Table(table) => table.next(&mut self.text),
            Rows::Json(json) => json.next(&mut self.text, &self.hints, &self.chosen),
            Rows::Redis(redis) => redis.next(&mut self.text),
        };
        self.is_over = !matches!(next, Ok(Some(_)) | Err(Fault::Row(_)));
        next.transpose()
    }
}

impl BadRow {
    pub fn bad(self, why: &str) -> Result<Option<Row>, Fault> {
        Err(Fault::Row(Self { why: why.to_owned(), ..self }))
    }

    /// The row, if all of it is good.
    pub(crate) fn with_score(
        self,
        score: Result<Score, NumberError>,
    ) -> Result<Option<Row>, Fault> {
        let score = match score {
            Ok(score) => score,
            Err(NumberError::Ambiguous) => {
                let score = &self.score;
                return stop(
                    self.line,
                    format!(
                        "{score} can be a thousand and more, or a fraction: say which character \
                         is before a fraction, with --decimal-mark , or --decimal-mark ."
                    ),
                );
            }
            Err(_) if self.score.is_empty() => return self.bad("the score is missing"),
            Err(error) => return self.bad(&error.to_string()),
        };
        if let Err(error) = types::checked(&self.player) {
            return self.bad(&format!("the name {error}"));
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
            Some(json) => match metadata::checked(json) {
                Ok(metadata) => metadata,
                Err(error) => return self.bad(&format!("the metadata {error}")),
            },
        };
        Ok(Some(Row { line: self.line, player: self.player, score, metadata }))
    }
}
