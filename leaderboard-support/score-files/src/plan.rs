//! The first pass over a file. It gathers the evidence of all rows, and settles how they are read.

use std::collections::BTreeSet;
use std::io::{Read, Seek, SeekFrom};

use leaderboard_app_state::types;

use super::columns::Columns;
use super::namesakes::Namesakes;
use super::notation::{Evidence, Notation};
use super::options::Options;
use super::rows::{Input, Rows};
use super::totals::Totals;
use super::{RowError, fatal_error};

/// All that the reading of a row takes from other rows.
#[derive(Clone, Debug, Default)]
pub(crate) struct Plan {
    /// With the decimal mark and the scale that the file implies.
    pub options: Options,
    /// `None` if each cell is read alone.
    pub notation: Option<Notation>,
    /// The lines that sum up others.
    pub totals: BTreeSet<u64>,
}

impl Plan {
    /// Reads the input, and returns to its beginning.
    pub(crate) fn of(
        input: &mut Input<impl Read + Seek>,
        options: Options,
    ) -> Result<Self, RowError> {
        let plan = match input {
            Input::Sheet(sheet) => {
                Self::examine(Input::<std::io::Empty>::Sheet(sheet.clone()), options)?
            }
            Input::Text(from) => {
                let start = from.stream_position()?;
                let plan = Self::examine(Input::Text(&mut *from), options)?;
                from.seek(SeekFrom::Start(start))?;
                plan
            }
        };
        // With the decimal mark, which is known now, all cells give their evidence.
        if plan.notation.is_none() { Self::of(input, plan.options) } else { Ok(plan) }
    }

    fn examine(input: Input<impl Read + Seek>, mut options: Options) -> Result<Self, RowError> {
        let mut rows = Rows::open(input, &options)?;
        let mut findings = Findings::default();
        if let Some(scale) = rows.header().and_then(|header| header.refused_list) {
            if scale.zip(options.scale).is_some_and(|(listed, given)| listed != given) {
                return fatal_error(1, "the rows are from an import with another --scale: omit it");
            }
            options.scale = scale.or(options.scale);
            findings.scores.is_excerpt = true;
            findings.totals.has_unreadable = true;
        }
        let stop = loop {
            let cells = match rows.next_row(&options) {
                Ok(Some(cells)) if cells.is_total => continue,
                Ok(Some(cells)) => Some(cells),
                Ok(None) => break None,
                Err(RowError::Row(_)) => None,
                Err(stop @ RowError::Stop { .. }) => break Some(stop),
                Err(error) => return Err(error),
            };
            let Some((score, cells)) =
                cells.and_then(|it| Some((findings.scores.observe(&it, &options)?, it)))
            else {
                findings.totals.has_unreadable = true;
                continue;
            };
            if rows.may_have_totals() {
                findings.totals.observe(&cells, score);
            }
            let has_name = cells.no_name.is_none() && types::checked(&cells.row.player).is_ok();
            if let Some(columns) = rows.columns().filter(|_| has_name) {
                findings.namesakes.observe(&cells, columns)?;
            }
        };
        // The reader comes to the same stop. A question about a part of the file may be needless.
        findings.conclude(&rows, options).map_err(|question| stop.unwrap_or(question))
    }
}

#[derive(Default)]
struct Findings {
    scores: Evidence,
    totals: Totals,
    namesakes: Namesakes,
}

impl Findings {
    fn conclude<R>(self, rows: &Rows<R>, mut options: Options) -> Result<Plan, RowError> {
        let expects_fractions = options.round
            || options.expects_times
            || options.scale.or(options.board_scale).is_some_and(|it| it.0 > 0);
        let expects_thousands = rows.is_comma_separated() && !expects_fractions;
        if let mark @ Some(_) = self.scores.missing_mark(expects_thousands)? {
            options.decimal_mark = mark;
            return Ok(Plan { options, ..Plan::default() });
        }
        let columns = rows.columns();
        columns.map_or(Ok(()), |columns| {
            self.namesakes.check(columns, rows.may_have_totals() && self.totals.is_sorted())
        })?;
        let is_export = columns.is_some_and(Columns::are_of_export);
        let notation = Some(self.scores.notation(&options)?);
        options.scale = self.scores.scale(&options, is_export)?;
        let may_have_written = is_export && self.totals.is_sorted()
            || columns.is_some_and(|columns| columns.metadata.is_some());
        Ok(Plan { totals: self.totals.lines(options.totals, may_have_written)?, notation, options })
    }
}
