//! The rows of a file, one after another, in any format.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{Read, Seek};

use leaderboard_app_state::rules::METADATA_BYTES_MAX;
use leaderboard_app_state::types::{self, Score};
use serde_json::value::RawValue;

use super::columns::Columns;
use super::json::{self, Json};
use super::lines::Lines;
use super::number::{self, NumberError};
use super::redis::RedisLayout;
use super::table::{TOTAL, Table};
use super::text::TextReader;
use super::{BadRow, Cells, Format, Hints, Row, RowError, fatal_error, metadata, quoted};

/// Maximum number of names whose ids are compared.
const NAMES_MAX: usize = 1 << 22;

/// Among times, a whole number from here on is hardly one of seconds.
const SECONDS_MAX: i64 = 1000;

/// The rows of a file. After a bad row the next ones follow, after any other fault nothing.
pub struct Reader<R> {
    text: TextReader<R>,
    rows: RowParser,
    hints: Hints,
    /// The scale is not left to the rows and the board.
    is_scale_fixed: bool,
    is_over: bool,
    /// The number of the scores so far, and their sum.
    scores: u64,
    sum: i128,
    /// A row above is missing from the sum.
    has_refused: bool,
    /// The id of each name, both as hashes.
    ids: BTreeMap<u64, u64>,
    /// The first line with a time, and the first with a large whole number.
    time: Option<u64>,
    large: Option<u64>,
}

enum RowParser {
    Table(Table),
    Json(Json),
    Redis(RedisLayout),
    Lines(Lines),
}

impl<R: Read + Seek> Reader<R> {
    /// Opens a file, and finds out its format.
    pub fn open(from: R, mut hints: Hints) -> Result<Self, RowError> {
        let mut text = TextReader::open(from, hints.encoding.as_deref())?;
        let rows = if json::detect(text.buffered(), &hints) {
            let json = Json::open(&mut text, &hints)?;
            text = text.rewind(hints.encoding.as_deref())?;
            RowParser::Json(json)
        } else {
            RowParser::detect(text.buffered(), &hints)?
        };
        let mut has_refused = false;
        if let RowParser::Table(Table { refused_list: Some(scale), .. }) = rows {
            if scale.zip(hints.scale).is_some_and(|(listed, given)| listed != given) {
                return fatal_error(1, "the rows are from an import with another --scale: omit it");
            }
            (hints.scale, has_refused) = (scale.or(hints.scale), true);
        }
        // Where scores are stored as they are shown, no number has two meanings.
        hints.scale = hints.scale.or(hints.board_scale.filter(|scale| scale.0 == 0));
        let (ids, time, large) = Default::default();
        Ok(Self {
            text,
            rows,
            is_scale_fixed: hints.scale.is_some(),
            hints,
            is_over: false,
            scores: 0,
            sum: 0,
            has_refused,
            ids,
            time,
            large,
        })
    }
}

impl RowParser {
    fn detect(head: &[u8], hints: &Hints) -> Result<Self, RowError> {
        if head.trim_ascii().is_empty() {
            return fatal_error(1, "the file is empty");
        }
        let is_open = |formats: &[Format]| hints.format.is_none_or(|it| formats.contains(&it));
        let redis = RedisLayout::detect(head, hints.format == Some(Format::Redis))
            .filter(|_| is_open(&[Format::Redis]) && hints.separator.is_none());
        let is_table = is_open(&[Format::Csv, Format::Tsv]);
        if redis != Some(RedisLayout::Terminal)
            && is_table
            && let Some(table) = Table::detect_with_header(head, hints)?
        {
            return Ok(Self::Table(table));
        }
        if let Some(redis) = redis {
            if hints.format.is_none() && redis.has_only_numbers(head) {
                let why = "there are scores without names; if the lines are numeric ids and scores \
                           by turns, as from `withscores`, use --format redis";
                return fatal_error(1, why);
            }
            return Ok(Self::Redis(redis));
        }
        let table = if is_table { Table::detect_without_header(head, hints) } else { Ok(None) };
        match (table, &*Lines::candidates(head, hints)) {
            (Ok(Some(table)), []) => Ok(Self::Table(table)),
            (Ok(None), [lines]) => Ok(Self::Lines(*lines)),
            (Err(unclear), []) => Err(unclear),
            (Ok(None), []) => fatal_error(
                1,
                "no columns with players and scores are found: choose them, as in --player-column \
                 1 --score-column 2, or the format, as in --format csv",
            ),
            (table, lines) => {
                let mut options: Vec<_> = lines.iter().rev().map(|it| it.option(head)).collect();
                options.extend((!matches!(table, Ok(None))).then(|| "--separator comma".into()));
                let why = format!(
                    "the lines can be split in more than one way: name what is between player and \
                     score, as in {}",
                    options.join(" or ")
                );
                fatal_error(1, why)
            }
        }
    }

    fn columns(&self) -> Option<&Columns> {
        match self {
            Self::Table(table) => Some(&table.columns),
            Self::Json(json) => json.columns.as_ref(),
            Self::Redis(_) | Self::Lines(_) => None,
        }
    }
}

impl<R: Read> Iterator for Reader<R> {
    type Item = Result<Row, RowError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_over {
            return None;
        }
        let cells = match &mut self.rows {
            RowParser::Table(table) => table.next_row(&mut self.text, &self.hints),
            RowParser::Json(json) => json.next_row(&mut self.text, &self.hints),
            RowParser::Redis(redis) => redis.next_row(&mut self.text),
            RowParser::Lines(lines) => lines.next_row(&mut self.text, &self.hints),
        };
        let next = cells.transpose().map(|cells| self.interpret(cells?));
        self.has_refused |= matches!(next, Some(Err(_)));
        self.is_over = !matches!(next, Some(Ok(_) | Err(RowError::Row(_))));
        next
    }
}

impl<R> Reader<R> {
    /// The scale of the scores, which a list of refused rows brings along.
    pub const fn scale(&self) -> Option<number::Scale> {
        self.hints.scale
    }

    /// The format and the columns of the rows so far, for people.
    pub(crate) fn reading(&self) -> String {
        let layout = match &self.rows {
            RowParser::Table(table) => table.reading(),
            RowParser::Json(json) => json.reading(),
            RowParser::Redis(_) => "the output of redis-cli".to_owned(),
            RowParser::Lines(lines) => lines.reading(),
        };
        let times = if self.time.is_some() { ", times ([h:]m:ss) in seconds" } else { "" };
        let scale = self.hints.scale.map(|scale| format!(", scores multiplied by {scale}"));
        let stored = self.hints.board_scale.filter(|_| self.scores > 0);
        let scale = scale.or(stored.map(|it| format!(", scores as in an export ({it} means 1)")));
        format!("{layout}{times}{}", scale.unwrap_or_default())
    }

    /// The row that the cells of any format stand for.
    fn interpret(&mut self, Cells { row, mark, id, is_total }: Cells) -> Result<Row, RowError> {
        self.fit_scale_to_board(&row, mark)?;
        let score = self.score(&row, mark)?;
        if is_total && (self.has_refused || self.scores > 1 && self.sum == score.get().into()) {
            return row.reject(TOTAL);
        }
        self.scores += 1;
        self.sum += i128::from(score.get());
        if let Err(error) = types::checked(&row.player) {
            return row.reject(&format!("the name {error}"));
        }
        if let Some(id) = id {
            self.check_same_person(&row, &id)?;
        }
        // The node checks the rest. The text stays as it is if it fits into a request, because
        // `leaderboard import` derives its idempotency keys from it.
        let metadata = match row.metadata.as_deref().filter(|it| it.trim() != "null") {
            None => None,
            Some(json)
                if json.len() <= usize::from(METADATA_BYTES_MAX)
                    && serde_json::from_str::<&RawValue>(json).is_ok() =>
            {
                Some(json.to_owned())
            }
            Some(json) => match metadata::validate_and_compact(json) {
                Ok(metadata) => metadata,
                Err(error) => return row.reject(&format!("the metadata {error}")),
            },
        };
        let unscaled = self.hints.scale.map(|_| row.score.into());
        Ok(Row { line: row.line, player: row.player, score, unscaled, metadata })
    }

    /// Fractions and times are scores as the board shows them. So may be a whole number, or it is
    /// one as the board stores it: that is a question, unless the file has the columns of an export.
    fn fit_scale_to_board(
        &mut self,
        BadRow { line, score: text, .. }: &BadRow,
        mark: Option<number::DecimalMark>,
    ) -> Result<(), RowError> {
        let Some(board) = self.hints.board_scale else { return Ok(()) };
        let fits = match (self.hints.scale, number::parse(text, mark)) {
            (Some(scale), _) if self.is_scale_fixed => {
                scale == board || scale.0 == 0 && !(text.contains(':') && number::is_number(text))
            }
            (Some(_), Ok(_)) => text.contains(['.', ',']),
            (None, Ok(_)) if !number::has_decimals(text, mark) => {
                self.rows.columns().is_some_and(Columns::are_of_export)
            }
            // No export has `41.00`.
            (None, Ok(_) | Err(NumberError::NotWhole)) => {
                self.hints.scale = Some(board);
                self.scores == 0
            }
            (_, Err(_)) => true,
        };
        if fits {
            return Ok(());
        }
        let stored = format!(", or --scale 1 if they are whole numbers in which {board} means 1");
        let why = format!(
            "the board has {} decimals: use --scale {board} if the scores are as it shows them{}",
            board.0,
            if board.0 > 0 { &stored } else { "" }
        );
        fatal_error(*line, why)
    }

    /// The score of a row. A fraction stops the file: if only the whole numbers counted, the
    /// others would follow in another unit.
    fn score(
        &mut self,
        row: &BadRow,
        mark: Option<number::DecimalMark>,
    ) -> Result<Score, RowError> {
        let (text, scale) = (&row.score, self.hints.scale);
        let why = match (number::parse_scaled(text, mark, scale), scale) {
            (Ok(score), None) => return Ok(score),
            (Ok(score), Some(scale)) => {
                if text.contains(':') {
                    self.time.get_or_insert(row.line);
                } else if score.get().abs() / 10_i64.pow(scale.0.into()) >= SECONDS_MAX {
                    self.large.get_or_insert(row.line);
                }
                let Some((time, large)) = self.time.zip(self.large) else { return Ok(score) };
                format!(
                    "line {time} has a time, and line {large} a number that may be in another \
                     unit than seconds: write both in the same way"
                )
            }
            (Err(NumberError::Ambiguous), _) => format!(
                "{text} can be a thousand and more, or a fraction: say which character is before a \
                 fraction, with --decimal-mark , or --decimal-mark ."
            ),
            (Err(NumberError::NotWhole), None) => format!(
                "{} is a fraction or a time, and scores are whole numbers: choose the unit for all \
                 rows, as in --scale 1000 for thousandths or milliseconds; --scale 1 refuses fractions",
                quoted(text)
            ),
            (Err(NumberError::NotWhole), Some(scale)) if scale.0 > 0 => format!(
                "{} has too many decimals for --scale {scale}: choose a larger one, or round the scores",
                quoted(text)
            ),
            (Err(_), _) if text.is_empty() => return row.clone().reject("the score is missing"),
            (Err(error), _) => return row.clone().reject(&error.to_string()),
        };
        fatal_error(row.line, why)
    }

    /// Stops if a name has had another id: that may number people, or rows.
    fn check_same_person(&mut self, row: &BadRow, id: &str) -> Result<(), RowError> {
        let [name, id] = [&*row.player, id].map(|text| {
            let mut hasher = DefaultHasher::new();
            text.hash(&mut hasher);
            hasher.finish()
        });
        let what = if *self.ids.entry(name).or_insert(id) != id {
            format!("{} is above with another id", quoted(&row.player))
        } else if self.ids.len() > NAMES_MAX {
            format!("there are more than {NAMES_MAX} names, whose ids cannot be compared")
        } else {
            return Ok(());
        };
        let names = self.rows.columns().and_then(|it| Some((it.name(it.id?), it.name(it.player))));
        let (id, name) = names.unwrap_or_else(|| ("id".to_owned(), "name".to_owned()));
        let why = format!(
            "{what}: use --player-column {id} if each id is a player, or --player-column {name} \
             if each name is"
        );
        fatal_error(row.line, why)
    }
}
