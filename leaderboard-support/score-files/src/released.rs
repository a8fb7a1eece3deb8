//! The released items that the crate itself no longer uses, as conversions to [`model`].

use std::io::{Read, Seek};

use crate::plan::Plan;
use crate::{
    BadRow, DecimalMark, Format, Gaps, Inclusion, Input, Reader, Row, RowError, Scale, Separator,
    Survey, Times, model,
};

/// Options for files that can be read in more than one way.
#[derive(Clone, Debug, Default)]
pub struct Hints {
    pub format: Option<Format>,
    /// The name of the encoding, as in HTML.
    pub encoding: Option<String>,
    pub decimal_mark: Option<DecimalMark>,
    /// The column with the player: its name, or its number from 1. `+` joins several columns.
    pub player_column: Option<String>,
    /// The column with the score.
    pub score_column: Option<String>,
    pub scale: Option<Scale>,
    /// The scale that the board's rules imply: [`Scale::of_board`].
    pub board_scale: Option<Scale>,
    pub separator: Option<Separator>,
    /// The list or object with the rows of a JSON file, as in `levels.easy`.
    pub list: Option<String>,
}

/// How to read a file. Where an option is `None`, the file decides, or the reader asks.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    pub hints: Hints,
    /// The board shows its scores as times.
    pub expects_times: bool,
    /// Round scores to the scale, halves away from zero.
    pub round: bool,
    pub times: Option<Times>,
    pub gaps: Option<Gaps>,
    /// Rows that sum up other rows.
    pub totals: Option<Inclusion>,
    /// Hidden rows and columns of a sheet.
    pub hidden: Option<Inclusion>,
    /// The number of lines above the first row of a table.
    pub header_lines: Option<u64>,
}

impl From<Hints> for Options {
    fn from(hints: Hints) -> Self {
        Self { hints, ..Self::default() }
    }
}

impl Options {
    fn into_model(self) -> model::Options {
        model::Options {
            format: self.hints.format,
            encoding: self.hints.encoding,
            decimal_mark: self.hints.decimal_mark,
            player_column: self.hints.player_column,
            score_column: self.hints.score_column,
            scale: self.hints.scale,
            board_scale: self.hints.board_scale,
            separator: self.hints.separator,
            list: self.hints.list,
            expects_times: self.expects_times,
            round: self.round,
            times: self.times,
            gaps: self.gaps,
            totals: self.totals,
            hidden: self.hidden,
            header_lines: self.header_lines,
            ..model::Options::default()
        }
    }
}

impl Survey {
    /// Reads a file to its end, and shows `each` row. A question can come up in the last line, so
    /// every import calls this first, and lets nothing count unless it succeeds.
    pub fn of(
        file: impl Read + Seek,
        hints: Hints,
        each: impl FnMut(Result<Row, BadRow>),
    ) -> Result<Self, RowError> {
        Self::with_options(Input::Text(file), hints.into(), each)
    }

    /// [`Survey::of`] for any input, and with more options.
    pub fn with_options(
        input: Input<impl Read + Seek>,
        options: Options,
        each: impl FnMut(Result<Row, BadRow>),
    ) -> Result<Self, RowError> {
        Self::read(input, options.into_model(), each)
    }
}

impl<R: Read + Seek> Reader<R> {
    /// Opens a file, and reads it once to find out its format and its notation.
    pub fn open(from: R, hints: Hints) -> Result<Self, RowError> {
        let mut input = Input::Text(from);
        let plan = Plan::of(&mut input, Options::from(hints).into_model())?;
        Self::with_plan(input, plan)
    }

    /// Reads each cell alone, without the evidence of its column, so its rows may be wrong. `totals`
    /// is for rows with a name such as `Total`.
    pub fn cell_by_cell(from: R, hints: Hints, totals: Inclusion) -> Result<Self, RowError> {
        Self::without_evidence(from, Options::from(hints).into_model(), totals)
    }
}
