//! The pass over a whole file that comes before an import submits any score. It sums up the file,
//! or ends in a *question*: an error that names the options by which the user says how to read it.

use std::io::{Read, Seek};

use leaderboard_app_state::spelling::to_nfc;

use super::census::Census;
use super::namesakes::NameTally;
use super::options::Options;
use super::plan::ReadingPlan;
use super::{BadRow, Input, Reader, Row, RowError, Scale, with_notices};

/// How many rows a dry run shows.
pub const PREVIEW_ROWS: usize = 5;

/// What a file has, if there is only one way to read it.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Survey {
    /// The format and the columns that were chosen, for people. Further lines say what was assumed.
    pub reading: String,
    /// The scale that was given, or follows from the file and the board.
    pub scale: Option<Scale>,
    /// Whether the file is JSON, whose numbers have a point whatever the given decimal mark is.
    pub is_json: bool,
    pub first_rows: Vec<Row>,
    pub first_refused: Option<BadRow>,
    /// The number of rows that can count.
    pub rows: u64,
    pub refused: u64,
    /// The number of different names among `rows`.
    pub players: u64,
    /// The line and the quoted name of the first row that repeats a name, if repeats are rare.
    pub rare_repeat: Option<(u64, String)>,
    /// A report for people, if rows share a name and may be different people: how many such rows
    /// there are, and which further columns would tell them apart.
    pub namesakes: Option<String>,
    plan: ReadingPlan,
}

impl Survey {
    /// The same rows again, from the beginning of the same input.
    pub fn reread<R: Read + Seek>(&self, input: Input<R>) -> Result<Reader<R>, RowError> {
        Reader::with_plan(input, self.plan.clone())
    }

    /// Reads a file to its end, and calls `each` with every row. A question can come up in the last
    /// line, so every import calls this first, and submits nothing unless it succeeds.
    pub fn read(
        mut input: Input<impl Read + Seek>,
        options: Options,
        mut each: impl FnMut(Result<Row, BadRow>),
    ) -> Result<Self, RowError> {
        let mut survey = Self { plan: ReadingPlan::of(&mut input, options)?, ..Self::default() };
        let mut reader = survey.reread(input)?;
        // The names of the rows that can count.
        let mut names = NameTally::default();
        // For the report on namesakes, which includes rows with a bad score: the names, and the
        // cells of all columns. The reader fills both.
        let mut names_with_refused = NameTally::default();
        let mut census = Census::default();

        while let Some(row) = reader.next_with(Some((&mut census, &mut names_with_refused))) {
            match row {
                Ok(row) => {
                    survey.rows += 1;
                    // A node takes both spellings of an accent for one name.
                    let composed = to_nfc(&row.player);
                    names.add(row.line, composed.as_ref().map_or(&row.player, |it| it.as_str()));
                    if survey.first_rows.len() < PREVIEW_ROWS {
                        survey.first_rows.push(row.clone());
                    }
                    each(Ok(row));
                }
                Err(RowError::Row(row)) => {
                    survey.refused += 1;
                    survey.first_refused.get_or_insert_with(|| row.clone());
                    each(Err(row));
                }
                Err(stop) => return Err(with_notices(stop, &survey.plan.notices)),
            }
        }

        survey.players = names.players();
        survey.rare_repeat = names.rare_repeat().cloned();
        survey.namesakes = reader
            .columns()
            .and_then(|columns| names_with_refused.notice(columns, &census, survey.rows));
        let mut reading = reader.reading();
        for notice in &survey.plan.notices {
            reading.push('\n');
            reading.push_str(notice);
        }
        Ok(Self { reading, scale: reader.scale(), is_json: reader.is_json(), ..survey })
    }
}

/// Whether an import has failed. A strict import fails if it has refused any row. Any other import
/// fails only if it has refused all of its rows.
pub const fn is_failure(counted: u64, refused: u64, is_strict: bool) -> bool {
    refused > 0 && (is_strict || counted == 0)
}
