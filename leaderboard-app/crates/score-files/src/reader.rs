//! The rows of a file, one after another, with their names, scores and metadata checked.
//!
//! An earlier pass over the file has made a `ReadingPlan`. It says what no row shows alone: the
//! *notation* in which the scores are written, and which rows are *totals* that sum up others.

mod legacy;

use std::io::{Read, Seek};

use leaderboard_app_state::rules::METADATA_BYTES_MAX;
use leaderboard_app_state::spelling::to_nfc;
use leaderboard_app_state::types;
use serde_json::value::RawValue;

use super::census::{Census, question_without_rows};
use super::columns::Columns;
use super::namesakes::NameTally;
use super::number::{Scale, is_number};
use super::options::Inclusion;
use super::plan::ReadingPlan;
use super::rows::{Input, Rows};
use super::scaling::read_score;
use super::totals::{NAMED_MAX, TOTAL};
use super::{BadRow, Cells, Row, RowError, fatal_error, metadata, quoted};

/// The rows of a file. After a bad row the next ones follow, after any other fault nothing.
pub struct Reader<R> {
    rows: Rows<R>,
    plan: ReadingPlan,
    is_over: bool,
    skipped_totals: u64,
    /// The names of the first skipped totals, so that a person notices if one of them is a player.
    skipped_names: Vec<String>,
}

impl<R: Read + Seek> Reader<R> {
    pub(crate) fn with_plan(input: Input<R>, plan: ReadingPlan) -> Result<Self, RowError> {
        let mut rows = Rows::open(input, &plan.options)?;
        // Several columns could still have the player or the score, so the user must choose.
        if let Some(header) = rows.header()
            && header.has_open_choice()
        {
            return fatal_error(header.line.max(1), question_without_rows(&header.columns));
        }
        if let Some(wanted) = &plan.options.name_column {
            rows.choose_name_column(wanted, &plan.options)?;
        }
        Ok(Self { rows, plan, is_over: false, skipped_totals: 0, skipped_names: Vec::new() })
    }
}

impl<R: Read> Iterator for Reader<R> {
    type Item = Result<Row, RowError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_with(None)
    }
}

impl<R: Read> Reader<R> {
    /// The next row. `counts` gathers the evidence for a report on *namesakes*, different people
    /// with one name. The tally counts the names that repeat. The census keeps the cells of all
    /// columns, to find a column that tells those people apart.
    pub(crate) fn next_with(
        &mut self,
        counts: Option<(&mut Census, &mut NameTally)>,
    ) -> Option<Result<Row, RowError>> {
        while !self.is_over {
            let next = match self.rows.next_row(&self.plan.options) {
                Ok(Some(cells)) if self.is_total(&cells) => {
                    // With `--totals skip`, a total is left out. Otherwise it is refused.
                    if self.plan.options.totals == Some(Inclusion::Skip) {
                        self.skipped_totals += 1;
                        if self.skipped_names.len() < NAMED_MAX {
                            self.skipped_names.push(quoted(&cells.row.player));
                        }
                        continue;
                    }
                    Some(cells.row.reject(TOTAL))
                }
                Ok(Some(cells)) => {
                    if let Some((census, names)) = counts
                        && self.may_be_namesake(&cells)
                    {
                        let BadRow { line, player, .. } = &cells.row;
                        // A node takes both Unicode spellings of an accent for one name.
                        let composed = to_nfc(player);
                        names.add(*line, composed.as_ref().map_or(player, |it| it.as_str()));
                        census.observe(&cells.record);
                    }
                    Some(self.interpret(cells))
                }
                Ok(None) => None,
                Err(error) => Some(Err(error)),
            };
            self.is_over =
                matches!(next, None | Some(Err(RowError::Stop { .. } | RowError::Io(_))));
            return next;
        }
        None
    }
}

impl<R> Reader<R> {
    /// The power of ten by which the scores are multiplied. A list of refused rows states its scale
    /// in its header, so there may be one although no option gave it.
    pub const fn scale(&self) -> Option<Scale> {
        self.plan.options.scale
    }

    /// Describes for people how the rows so far were read: the format, the columns, the scale.
    pub(crate) fn reading(&self) -> String {
        let options = &self.plan.options;
        let has_times = self.plan.notation.as_ref().is_some_and(|it| it.has_times);
        let parts = [
            Some(self.rows.reading()),
            options.name_column.as_ref().map(|name| format!("names in column {}", quoted(name))),
            has_times.then(|| "times in seconds".to_owned()),
            options.scale.map(|scale| format!("scores multiplied by {scale}")),
            options.round.then(|| "rounded".to_owned()),
            (self.skipped_totals > 0).then(|| {
                format!(
                    "totals skipped: {} ({})",
                    self.skipped_totals,
                    self.skipped_names.join(", ")
                )
            }),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
    }

    pub(crate) fn columns(&self) -> Option<&Columns> {
        self.rows.columns()
    }

    pub(crate) const fn is_json(&self) -> bool {
        self.rows.is_json()
    }

    fn is_total(&self, cells: &Cells) -> bool {
        // A plan lacks a notation only in the legacy reader, which imitates release 0.1.1 and makes
        // no earlier pass. That reader knows a total only by a name such as `Total`.
        let is_skipped_by_name = self.plan.notation.is_none()
            && cells.has_total_label
            && self.plan.options.totals == Some(Inclusion::Skip);
        cells.is_total || self.plan.totals.contains(&cells.row.line) || is_skipped_by_name
    }

    /// Whether a row belongs in the report on namesakes. A bad score does not exclude it: once the
    /// user has corrected the score, the row counts for the player of that name.
    fn may_be_namesake(&self, Cells { row, no_name, .. }: &Cells) -> bool {
        let repeats_header = self
            .columns()
            .is_some_and(|it| it.names.get(it.score) == Some(&row.score) && !is_number(&row.score));
        let has_valid_name = || no_name.is_none() && types::checked(&row.player).is_ok();
        self.rows.has_choice_of_columns() && !repeats_header && has_valid_name()
    }

    /// Checks the score, the name and the metadata. `cells.row` has their texts in a `BadRow`,
    /// although the row is refused only by a call of `reject`.
    fn interpret(&mut self, mut cells: Cells) -> Result<Row, RowError> {
        if let Some(notation) = &mut self.plan.notation {
            // `respell` rewrites the score in the usual spelling, which `read_score` parses below.
            if let Err(why) = notation.respell(&mut cells) {
                // The list of refused rows can be imported again. The question mark makes the score
                // no number, so that the row does not count then unless it was corrected.
                return BadRow { score: format!("{} ?", cells.row.score), ..cells.row }.reject(why);
            }
            if let Some(value) = cells.no_name {
                let why = format!("a spreadsheet has put {value} in the place of the name");
                return BadRow { player: String::new(), ..cells.row }.reject(&why);
            }
        }

        let Cells { row, mark, .. } = cells;
        let score = read_score(&row, mark, &self.plan.options)?;
        if let Err(error) = types::checked(&row.player) {
            return row.reject(&format!("the name {error}"));
        }

        // Metadata that is JSON and fits into a request keeps its exact text, because `leaderboard
        // import` derives its idempotency keys from that text. The node checks its other limits.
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

        let unscaled = if self.scale().is_some() { Some(row.score.into()) } else { None };
        let BadRow { line, player, display_name, .. } = row;
        Ok(Row { line, player, score, unscaled, metadata, display_name })
    }
}
