//! The first pass over a file. It gathers the evidence of all rows, and settles how they are read.
//!
//! One row cannot show which columns are meant, in which *notation* the scores are written (is
//! `1.234` a fraction?), or whether it is a *total* of other rows. If all rows together leave such
//! a matter undecided, the result is a *question*: a `RowError::Stop` that names the options which
//! would decide it. What is assumed without a question is told in a *notice*.
//!
//! The pass is repeated if it rules out some columns or infers the decimal mark, because the cells
//! must then be read anew.

use std::collections::BTreeSet;
use std::io::{Read, Seek, SeekFrom};

use leaderboard_app_state::types;

use super::census::Census;
use super::columns::{Columns, OF_PLAYER, OF_SCORE};
use super::header::Header;
use super::lines::{ONLY_TWO_CELLS, may_include_score};
use super::namesakes::Namesakes;
use super::notation::{ColumnShapes, Notation};
use super::options::Options;
use super::passed_over::PassedOver;
use super::rivals::Rivals;
use super::rows::{Input, Rows};
use super::scaling::read_score;
use super::totals::Totals;
use super::{Cells, RowError, Separator, fatal_error, quoted, with_notices};

/// All that the reading of a row takes from other rows.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadingPlan {
    /// The user's options, completed by what the file implies, such as the decimal mark and the
    /// scale.
    pub options: Options,
    /// `None` if the plan needs another pass. It is also `None` in the reader that imitates release
    /// 0.1.1, which makes no such pass.
    pub notation: Option<Notation>,
    /// The lines that sum up others.
    pub totals: BTreeSet<u64>,
    /// For people: what was assumed without a question, and the options that say otherwise.
    pub notices: Vec<String>,
}

impl ReadingPlan {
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
        // The pass has only narrowed the columns or found the decimal mark. Repeat it with those.
        if plan.notation.is_none() { Self::of(input, plan.options) } else { Ok(plan) }
    }

    /// A plan that only carries `options` into the next pass. Its lack of a notation says so.
    fn for_another_pass(options: Options) -> Self {
        Self { options, ..Self::default() }
    }

    /// Makes one pass over the rows.
    fn examine(input: Input<impl Read + Seek>, mut options: Options) -> Result<Self, RowError> {
        let mut rows = Rows::open(input, &options)?;
        let mut findings = Findings::default();
        if let Some(list) = rows.header().and_then(|header| header.refused_list) {
            if let (Some(listed), Some(given)) = (list.scale, options.scale)
                && listed != given
            {
                return fatal_error(1, "the rows are from an import with another --scale: omit it");
            }
            options.scale = list.scale.or(options.scale);
            // The file lists the rows that an earlier import has refused. They are a small part of
            // another file, so their sizes are no evidence, and a total need not match their sum.
            findings.scores.is_excerpt = true;
            findings.totals.has_unreadable = true;
        }

        // `stop` is the question of a row at which the pass could not go on.
        let stop = loop {
            match rows.next_row(&options) {
                // The file itself marks the row as a total, so it is no evidence about players.
                Ok(Some(cells)) if cells.is_total => {}
                Ok(Some(cells)) => findings.observe(&cells, &rows, &options),
                Ok(None) => break None,
                // A refused row is missing from the sums with which totals are compared.
                Err(RowError::Row(_)) => findings.totals.has_unreadable = true,
                Err(stop @ RowError::Stop { .. }) => break Some(stop),
                Err(error) => return Err(error),
            }
        };

        // The choice is *open* if several columns could have the player, or several the score, and
        // no heading has decided between them.
        let has_open_choice = rows.header().is_some_and(Header::has_open_choice);
        match (findings.conclude(&rows, options), stop) {
            // A stop is not lost: whoever reads the rows by this plan comes to it again.
            (Ok(plan), _) => Ok(plan),
            (Err(question), None) => Err(question),
            // The user has to choose among the columns anyway, so both questions are asked.
            (Err(question), Some(stop)) if has_open_choice => {
                Err(join_questions(vec![question, stop]))
            }
            // The findings cover only the rows above the stop, so their question may be needless.
            (Err(_), Some(stop)) => Err(stop),
        }
    }
}

/// The evidence of the rows so far.
#[derive(Default)]
struct Findings {
    /// How the scores are written.
    scores: ColumnShapes,
    totals: Totals,
    /// Whether rows with one name may be different people.
    namesakes: Namesakes,
    /// What is in the other columns that could have the player or the score.
    rivals: Rivals,
    /// The cells of all columns, to tell how many players each choice of columns would give.
    census: Census,
    /// The line and the player of the first row with a score.
    first_row: Option<(u64, String)>,
    /// The line and the player of the first line like `ada: 41` that may have more than two fields.
    first_long_line: Option<(u64, String)>,
    /// The question about the first name that may include a score, in a table without headings.
    unclear_name: Option<RowError>,
}

impl Findings {
    fn observe<R>(&mut self, cells: &Cells, rows: &Rows<R>, options: &Options) {
        let score = self.scores.observe(cells, options);
        let is_readable = score.is_some();
        match score {
            Some(score) if rows.may_have_totals() => self.totals.observe(cells, score),
            Some(_) => {}
            None => self.totals.has_unreadable = true,
        }

        // A repeated header, or a row without a score, says nothing about columns or people. While
        // several columns could have the score, a number in any column will do.
        let has_score = rows.columns().is_some_and(|columns| {
            cells.record.has_number(columns.score)
                || columns.is_open[OF_SCORE] && cells.record.has_numbers()
        });
        if self.first_row.is_none() && (has_score || is_readable) && !cells.row.player.is_empty() {
            self.first_row = Some((cells.row.line, cells.row.player.clone()));
        }
        if self.first_long_line.is_none() && cells.has_more_fields {
            self.first_long_line = Some((cells.row.line, cells.row.player.clone()));
        }

        let Some(columns) = rows.columns() else { return };
        if has_score {
            self.rivals.observe(&cells.record, columns);
        }
        if has_score
            && self.unclear_name.is_none()
            && let Some(separator) = rows.unconfirmed_separator(options)
        {
            self.unclear_name = question_about_name(cells, columns, separator);
        }
        // `no_name` is a date, an error or the like that a spreadsheet has put in the name's cell.
        let has_name = cells.no_name.is_none();
        let may_count = (has_score || is_readable) && has_name && !cells.has_total_label;
        if may_count && rows.has_choice_of_columns() {
            self.census.observe(&cells.record);
        }
        if has_score && has_name && types::checked(&cells.row.player).is_ok() {
            self.namesakes.observe(cells, columns);
        }
    }

    /// The notices about single rows that may have been misread.
    fn notices_about_rows<R>(&self, rows: &Rows<R>, options: &Options) -> Vec<String> {
        let mut notices = Vec::new();
        if let Some((line, player)) = &self.first_row {
            notices.extend(rows.first_row_notice(*line, player, options));
        }
        if let Some((line, player)) = &self.first_long_line {
            notices.push(format!(
                "Warning: line {line} may have more than two fields, and its player is {}; \
                 {ONLY_TWO_CELLS}",
                quoted(player)
            ));
        }
        notices
    }

    /// The plan, or all questions that do not depend on the answer to another.
    fn conclude<R>(
        mut self,
        rows: &Rows<R>,
        mut options: Options,
    ) -> Result<ReadingPlan, RowError> {
        let mut questions = Vec::new();
        let mut notices = self.notices_about_rows(rows, &options);

        if let Some(columns) = rows.columns() {
            // `left[OF_PLAYER]` has the columns that can still have the player, and
            // `left[OF_SCORE]` those that can still have the score.
            let mut left = self.rivals.judge(columns, &options, self.namesakes.has_repeats());
            // Columns are ruled out only once, so that a file takes a bounded number of passes.
            if !options.has_ruled_out() {
                rule_out(columns, &left, &mut options);
                if options.has_ruled_out() {
                    return Ok(ReadingPlan::for_another_pass(options));
                }
            }
            // If the choice is still open, or the headings are equally clear, offer all candidates.
            for part in [OF_PLAYER, OF_SCORE] {
                if columns.is_open[part] || columns.is_tied[part] {
                    left[part] = columns.candidates(part);
                }
            }

            let line = rows.header().map_or(1, |it| it.line.max(1));
            // The columns that were not taken for the player are offered in a notice, or in a
            // question if the one that was taken is evidently wrong.
            let passed_over = PassedOver::find(columns, &self.census, &left, &options);
            let mut is_player_settled = left[OF_PLAYER].len() == 1;
            if is_player_settled && let Some(why) = passed_over.question() {
                questions.push(RowError::Stop { line, why });
                is_player_settled = false;
            } else {
                notices.extend(passed_over.notice());
            }

            // The user must choose if several columns are left for the player or for the score.
            let needs_rounding = |at| self.rivals.needs_rounding(at, &options);
            let why = self.census.question(columns, left.clone(), needs_rounding);
            if !why.is_empty() {
                questions.push(RowError::Stop { line, why });
            }

            // Questions about names need the player's column, and those about scores need theirs.
            if is_player_settled {
                questions.extend(self.unclear_name.take());
                let is_sorted = rows.may_have_totals() && self.totals.is_sorted();
                questions.extend(self.namesakes.check(columns, &self.census, is_sorted).err());
            }
            if left[OF_SCORE].len() > 1 {
                return Err(with_notices(join_questions(questions), &notices));
            }
        }

        let plan = self.settle_scores(rows, options, &mut questions);
        match plan {
            // A plan for another pass may drop the questions. That pass raises them again, and
            // perhaps more.
            Some(plan) if questions.is_empty() || plan.notation.is_none() => {
                notices.extend(plan.notices);
                Ok(ReadingPlan { notices, ..plan })
            }
            _ => Err(with_notices(join_questions(questions), &notices)),
        }
    }

    /// Settles the decimal mark, the notation, the scale and the totals. If the file leaves one of
    /// them undecided, this adds to `questions` and returns `None`.
    fn settle_scores<R>(
        self,
        rows: &Rows<R>,
        mut options: Options,
        questions: &mut Vec<RowError>,
    ) -> Option<ReadingPlan> {
        let expects_fractions = options.round
            || options.expects_times
            || options.scale.or(options.board_scale).is_some_and(|scale| scale.decimals() > 0);
        // Whether `"12,500"` may be taken for 12500 without a question.
        let expects_thousands = rows.is_comma_separated() && !expects_fractions;
        let inferred_mark = answer_or_ask(questions, self.scores.missing_mark(expects_thousands))?;
        if inferred_mark.is_some() {
            options.decimal_mark = inferred_mark;
            return Some(ReadingPlan::for_another_pass(options));
        }

        let columns = rows.columns();
        let is_export = columns.is_some_and(Columns::are_of_export);
        // Our exports are sorted by score, and may have a column of metadata. In a file that may be
        // one, a row that merely looks like a total raises no question.
        let may_have_written = is_export && self.totals.is_sorted()
            || columns.is_some_and(|columns| columns.metadata.is_some());
        let notation = answer_or_ask(questions, self.scores.notation(&options));
        let scale = answer_or_ask(questions, self.scores.scale(&options, is_export));
        let totals = answer_or_ask(questions, self.totals.lines(options.totals, may_have_written));
        options.scale = scale?;
        options.finest_scale = self.scores.finest_scale();

        // The score with the most decimals may need a scale or rounding. If the user is asked
        // anyway, ask that too. Otherwise the reader asks it, at the first row that raises it.
        if !questions.is_empty()
            && let Some((row, mark)) = self.scores.finest()
            && let Err(question @ RowError::Stop { .. }) = read_score(row, *mark, &options)
        {
            questions.push(question);
        }
        Some(ReadingPlan {
            totals: totals?,
            notation: Some(notation?),
            notices: Vec::from_iter(self.scores.scale_notice(&options)),
            options,
        })
    }
}

/// Asks if a name in a table without headings may include a score. For example, `ann: 1200, 3` is
/// also a row of CSV, with the player `ann: 1200`.
fn question_about_name(cells: &Cells, columns: &Columns, separator: Separator) -> Option<RowError> {
    let mut parts = columns.player_parts().map(|at| cells.record.text(at));
    let name = parts.find(|part| may_include_score(part))?;
    let why = format!(
        "{} may be more than a name: if so, put the same separator between all fields. If the \
         player is {} and the score {}, use --separator {}",
        quoted(name),
        quoted(&cells.row.player),
        quoted(&cells.row.score),
        separator.name()
    );
    Some(RowError::Stop { line: cells.row.line, why })
}

/// Where the choice of a column is open, adds the candidates that are not `left` to
/// `options.ruled_out`.
fn rule_out(columns: &Columns, left: &[Vec<usize>; 2], options: &mut Options) {
    for part in [OF_PLAYER, OF_SCORE] {
        if !columns.is_open[part] {
            continue;
        }
        let is_gone = |at: &usize| left[part].binary_search(at).is_err();
        options.ruled_out[part].extend(columns.candidates(part).into_iter().filter(is_gone));
    }
}

/// Returns the answer that the file gives. If it gives none, adds the question to `questions`.
fn answer_or_ask<T>(questions: &mut Vec<RowError>, answer: Result<T, RowError>) -> Option<T> {
    match answer {
        Ok(answer) => Some(answer),
        Err(question) => {
            questions.push(question);
            None
        }
    }
}

fn join_questions(questions: Vec<RowError>) -> RowError {
    let join = |first, next: RowError| match first {
        RowError::Stop { line, why } => {
            RowError::Stop { line, why: format!("{why}\nAlso, {next}") }
        }
        other => other,
    };
    questions.into_iter().reduce(join).expect("a file without a plan has a question")
}
