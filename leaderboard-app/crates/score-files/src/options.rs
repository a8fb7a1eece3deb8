//! The options of an import. If a file can be read in several ways, the import stops with a
//! question, and the user answers by giving one of these options.

use clap::ValueEnum;

use super::number::{DecimalMark, Scale};
use super::offer::Quoting;
use super::{Format, Separator};

/// How to read a file. Where an option is `None`, the file decides, or the reader asks.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    pub format: Option<Format>,
    /// The name of the encoding, as in HTML.
    pub encoding: Option<String>,
    pub decimal_mark: Option<DecimalMark>,
    /// The column with the player: its name, or its number from 1. `+` joins several columns.
    pub player_column: Option<String>,
    /// The column with the score.
    pub score_column: Option<String>,
    /// The column with the players' display names. It does not affect how the other columns are
    /// chosen or read.
    pub name_column: Option<String>,
    /// The power of ten by which each score is multiplied, since a board stores whole numbers.
    pub scale: Option<Scale>,
    /// The scale that the board's rules imply: [`Scale::of_board`].
    pub board_scale: Option<Scale>,
    /// The board's name, for advice.
    pub board_name: Option<String>,
    /// Whether the board already has scores, whose unit would change with its number of decimals.
    pub board_has_scores: bool,
    pub separator: Option<Separator>,
    /// The list or object with the rows of a JSON file, as in `levels.easy`.
    pub list: Option<String>,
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
    /// How a message quotes a text from the file when it offers that text as an option's value.
    pub quoting: Quoting,
    /// The scale that the score with the most decimals needs. An earlier pass over the file sets
    /// it.
    pub(crate) finest_scale: Option<Scale>,
    /// Read as release 0.1.1 did: a header has only one row, and names keep their outer spaces.
    pub(crate) is_legacy: bool,
    /// The columns that an earlier pass over the file has ruled out: first those for the player,
    /// then those for the score. Each list is in ascending order.
    pub(crate) ruled_out: [Vec<usize>; 2],
}

impl Options {
    pub(crate) fn has_ruled_out(&self) -> bool {
        self.ruled_out.iter().any(|columns| !columns.is_empty())
    }
}

/// The units of the parts of a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum Times {
    /// 1:23:45 has hours, minutes and seconds; 23:45 has no hours
    #[value(name = "h:m:s")]
    HoursMinutesSeconds,
    /// 1:23 has hours and minutes
    #[value(name = "h:m")]
    HoursMinutes,
    /// 18:42 has minutes and seconds, even if a spreadsheet has made it 18:42:00
    #[value(name = "m:s")]
    MinutesSeconds,
    /// 1:23:45 has minutes, seconds and a fraction
    #[value(name = "m:s:f")]
    MinutesSecondsFraction,
}

/// The meaning of a score such as `+4.2`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum Gaps {
    /// Add it to the nearest score above that has no plus sign
    Add,
    /// It is a score
    Keep,
}

/// Whether a part of a file is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum Inclusion {
    Skip,
    Keep,
}
