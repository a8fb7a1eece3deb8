//! The first pass over a column of scores. One cell often has several readings: `1.234` may be a
//! thousand and more, and `18:42` may begin with hours or with minutes. So the cells are sorted
//! into *shapes*, which are ways of writing a score, and the whole column decides. Where it cannot,
//! the import *asks*: it stops with a message that quotes a cell and offers options.
//!
//! Three things are settled here: the decimal mark, the `Notation` of times and gaps, and the
//! scale. A *gap*, such as `+4.2`, is a distance to the winner's score. The *scale* is the power of
//! ten between a score as a board *shows* it (`1.25`) and as the board *stores* it (`125`). All
//! values are in billionths of a point or of a second, and `ONE` is 1.

use super::{Notation, TIMES_RATIO_MAX, split_plus, two_parts};
use crate::clock::{ClockTime, is_sexagesimal};
use crate::number::{self, DecimalMark, NumberError, ONE, Scale};
use crate::options::{Gaps, Options, Times};
use crate::record::CellKind;
use crate::{BadRow, Cells, RowError, fatal_error, quoted};

const HOUR: i128 = 3600 * ONE;

/// In a column of times, a plain number of this size or more is unlikely to count seconds.
const SECONDS_MAX: i128 = 1000 * ONE;

/// A summary of the cells of one shape. A cell can belong to several shapes.
#[derive(Default)]
struct Shape {
    count: u64,
    /// The line, the text and the value of the first cell.
    line: u64,
    text: String,
    first: i128,
    /// The smallest and the largest magnitude, in billionths.
    min: i128,
    max: i128,
}

impl Shape {
    fn add(&mut self, cells: &Cells, value: i128) {
        if self.count == 0 {
            self.line = cells.row.line;
            self.text = quoted(&cells.row.score);
            self.first = value;
            self.min = value.abs();
        }
        self.min = self.min.min(value.abs());
        self.count += 1;
        self.max = self.max.max(value.abs());
    }

    const fn occurs(&self) -> bool {
        self.count > 0
    }

    /// Stops the import with a question about the first cell of this shape.
    fn ask<T>(&self, question: &str) -> Result<T, RowError> {
        fatal_error(self.line, format!("{} {question}", self.text))
    }
}

/// The shapes that occur in a column.
#[derive(Default)]
pub(crate) struct ColumnShapes {
    /// The file is a list of the rows that an earlier import has refused. They are only a few of
    /// the original rows, so comparing their sizes says nothing.
    pub is_excerpt: bool,

    /// Numbers such as `1.234`, which cannot be read without knowing the decimal mark. Their values
    /// are noted as if they were fractions.
    needs_mark: Shape,
    /// How many of the `needs_mark` cells have a comma.
    unclear_commas: u64,
    /// Whether one of the `needs_mark` cells ends in 0.
    has_trailing_zero: bool,
    /// The decimal marks that the other cells prove.
    has_point: bool,
    has_comma: bool,

    /// Times such as `1:21:88` and `1.21.45`, which may end in hundredths.
    unclear_times: Shape,
    has_dotted_times: bool,
    /// Times such as `18:42:00`, which is what a spreadsheet makes of a typed `18:42`.
    round_times: Shape,
    /// All other times.
    exact_times: Shape,
    /// Times such as `12:88`, whose last part is too large for seconds.
    seconds_and_hundredths: Shape,
    has_fractions: bool,

    /// The scores above 0 without a sign, by their number of colons: `45`, `1:45` and `1:01:45`.
    by_colons: [Shape; 3],
    /// The sum of the `unsigned` scores.
    sum: i128,
    /// The first `unsigned` score.
    first: i128,
    /// The latest `unsigned` score after the first.
    latest: i128,
    /// Whether the `unsigned` scores after the first ever decrease.
    falls: bool,

    /// One of the `round_times` is in a workbook's cell that has the type of a time.
    has_time_cells: bool,
    /// One of the `round_times` is in a workbook's cell whose format shows no seconds.
    hides_seconds: bool,
    /// Plain numbers from `SECONDS_MAX` on.
    large_numbers: Shape,

    /// Times, and numbers with decimals. They can only be scores as a board shows them.
    shown: Shape,
    /// All other numbers, which may be shown or stored scores. 0 is left out, because it is the
    /// same in any unit.
    whole: Shape,

    /// Scores with a plus sign, which may be gaps.
    with_plus: Shape,
    /// Scores above 0 without a sign.
    unsigned: Shape,
    has_negative: bool,
    finest: Option<FinestScore>,
}

/// The first score that has the most decimals.
struct FinestScore {
    /// Its row as the file has it, with its decimal mark.
    written: (BadRow, Option<DecimalMark>),
    /// The unit of its last decimal: 0.01, in billionths, for `1.25`.
    step: i128,
}

impl ColumnShapes {
    /// Notes the shapes of a score. Returns its most likely value, or `None` if it is unreadable.
    pub(crate) fn observe(&mut self, cells: &Cells, options: &Options) -> Option<i128> {
        let (has_plus, written) = split_plus(&cells.row.score);

        // A time such as `1:21:45`, whose last part could be seconds or hundredths.
        let clock = ClockTime::parse(written).filter(|it| it.is_ambiguous);
        self.observe_hundredths(cells, written, clock, options);

        // The value, as it is read if the user says nothing about the notation.
        let usual = Notation::default().usual_spelling(written, &cells.kind);
        let (text, mark) = match usual.as_deref() {
            Some(usual) => (usual, Some(DecimalMark::Point)),
            None => (written, cells.mark),
        };
        let value = number::billionths(text, mark);
        if value == Err(NumberError::Ambiguous) {
            let as_fraction = number::billionths(&text.replace(',', "."), Some(DecimalMark::Point));
            self.needs_mark.add(cells, as_fraction.unwrap_or_default());
            self.unclear_commas += u64::from(text.contains(','));
            self.has_trailing_zero |= text.ends_with('0');
        }
        let Ok(value) = value else { return None };
        let is_time = text.contains(':');
        let is_fraction = value % ONE != 0;

        // A fraction that `--scale 1` will refuse proves nothing about the decimal mark.
        let is_refused = is_fraction && options.scale == Some(Scale(0)) && !options.round;
        if cells.mark.is_none() && !is_refused {
            self.observe_mark(written, is_time);
        }

        if clock.is_some_and(|it| it.last == "00") {
            self.round_times.add(cells, value);
            self.has_time_cells |= cells.kind == CellKind::Time;
            self.hides_seconds |= cells.kind == CellKind::HoursAndMinutes;
        } else if is_time {
            self.exact_times.add(cells, value);
        } else if value.abs() >= SECONDS_MAX {
            self.large_numbers.add(cells, value);
        }
        let is_shown = is_time || is_fraction || number::has_decimals(text, mark);
        if is_shown {
            self.shown.add(cells, value);
        } else if value != 0 {
            self.whole.add(cells, value);
        }
        self.observe_sign(cells, value, has_plus, text);
        self.has_fractions |= is_fraction;
        self.has_negative |= value < 0;

        // A score that is no multiple of the finest unit so far has more decimals.
        if is_fraction && self.finest.as_ref().is_none_or(|finest| value % finest.step != 0) {
            let step = (0..9).rev().map(|zeros| 10_i128.pow(zeros)).find(|step| value % step == 0);
            self.finest =
                step.map(|step| FinestScore { written: (cells.row.clone(), cells.mark), step });
        }
        Some(value)
    }

    /// Notes which decimal mark a readable score proves. That is its last point or comma, unless
    /// this character repeats, as in `1.234.567`. It then groups thousands, and proves the other.
    fn observe_mark(&mut self, written: &str, is_time: bool) {
        let Some(last) = written.rmatches(['.', ',']).next() else { return };
        let groups_thousands = !is_time && written.matches(last).count() > 1;
        let is_point = if groups_thousands { last == "," } else { last == "." };
        if is_point {
            self.has_point = true;
        } else {
            self.has_comma = true;
        }
    }

    /// Notes a time that may end in hundredths. `written` is the score without a plus sign.
    fn observe_hundredths(
        &mut self,
        cells: &Cells,
        written: &str,
        clock: Option<ClockTime<'_>>,
        options: &Options,
    ) {
        // The value of such a time depends on the notation, which is not settled yet.
        let unknown_value = 0;
        // `1.21.45` has points, and the 88 of `1:21:88` is too large for seconds.
        if let Some(clock) = clock
            && (clock.is_dotted || !is_sexagesimal(clock.last))
        {
            self.unclear_times.add(cells, unknown_value);
            self.shown.add(cells, unknown_value);
            self.has_dotted_times |= clock.is_dotted;
        }
        // A time of two parts, such as `12:88`.
        if let Some((seconds, last)) = two_parts(written, ':')
            && let (Ok(seconds), Ok(60..)) = (seconds.parse::<u8>(), last.parse::<u8>())
        {
            self.seconds_and_hundredths.add(cells, i128::from(seconds) * ONE);
            if options.times == Some(Times::MinutesSecondsFraction) {
                self.shown.add(cells, unknown_value);
            }
        }
    }

    /// Notes what `may_have_gaps`, `outliers` and `first_dwarfs_others` need to know of a score.
    fn observe_sign(&mut self, cells: &Cells, value: i128, has_plus: bool, text: &str) {
        if has_plus {
            self.with_plus.add(cells, value);
        } else if value > 0 {
            self.unsigned.add(cells, value);
            // A row with the total is far longer than the others, and would make them outliers.
            if value != self.sum && !cells.has_total_label {
                self.by_colons[text.matches(':').count().min(2)].add(cells, value);
            }
            if self.sum == 0 {
                self.first = value;
            } else {
                self.falls |= value < self.latest;
                self.latest = value;
            }
            self.sum += value;
        }
    }

    /// The row with the most decimals, which is the likeliest to need a scale or rounding.
    pub(crate) fn finest(&self) -> Option<&(BadRow, Option<DecimalMark>)> {
        self.finest.as_ref().map(|finest| &finest.written)
    }

    /// The scale that the `finest` score needs. `None` if there is no fraction, or if its decimals
    /// do not end, as those of a third do not.
    pub(crate) fn finest_scale(&self) -> Option<Scale> {
        let step = self.finest.as_ref()?.step;
        (0..9).map(Scale).find(|scale| scale.factor() * step == number::ONE)
    }

    /// The decimal mark, if some cells could not be read without it. `expects_thousands` says that
    /// the file is separated by commas, and that neither the board nor an option suggests
    /// fractions.
    pub(crate) fn missing_mark(
        &self,
        expects_thousands: bool,
    ) -> Result<Option<DecimalMark>, RowError> {
        match (self.has_point, self.has_comma) {
            _ if !self.needs_mark.occurs() => Ok(None),
            (true, false) => Ok(Some(DecimalMark::Point)),
            (false, true) => Ok(Some(DecimalMark::Comma)),
            (false, false) if expects_thousands && self.commas_group_thousands() => {
                Ok(Some(DecimalMark::Point))
            }
            _ => self.needs_mark.ask(
                "can be a thousand and more, or a fraction: say which character is before a \
                 fraction, with --decimal-mark , or --decimal-mark .",
            ),
        }
    }

    /// Whether the commas in cells such as `12,500` separate thousands. There are two signs:
    ///
    /// - A trailing zero. If `12,500` is a fraction, the spreadsheet gives all scores three
    ///   decimals. The scores then count in thousandths, which gives 12500 as well.
    /// - The size of the whole numbers. Beside a score of 950, `12,444` means thousands. Beside a
    ///   score of 13, it may well be a fraction.
    fn commas_group_thousands(&self) -> bool {
        let are_hundreds = (100 * ONE..1000 * ONE).contains(&self.whole.max);
        let all_have_commas = self.unclear_commas == self.needs_mark.count;
        let zero_suggests_thousands =
            self.has_trailing_zero && (self.whole.max == 0 || are_hundreds);
        let sizes_suggest_thousands = are_hundreds && self.whole.max > 2 * self.needs_mark.max;
        all_have_commas && (zero_suggests_thousands || sizes_suggest_thousands)
    }

    /// How the times and gaps of the column are read. Asks if cells and options leave a choice.
    pub(crate) fn notation(&self, options: &Options) -> Result<Notation, RowError> {
        if options.gaps.is_none() && self.may_have_gaps() {
            return self.with_plus.ask(
                "may be a gap to the winner: use --gaps add to add it to the winner's score above \
                 it, or --gaps keep if it is a score",
            );
        }

        // Scores that are far shorter than the rest are in another unit, or are gaps without a
        // sign.
        let outliers = if self.is_excerpt { None } else { self.outliers() };
        let may_lack_signs = self.has_times() && !self.with_plus.occurs() && !self.is_excerpt;
        let has_unsigned_gaps = may_lack_signs && options.gaps == Some(Gaps::Add);
        let outliers_are_gaps = has_unsigned_gaps && outliers.is_some();
        let outliers_are_numbers = outliers == Some(0);
        if options.times.is_none() {
            self.check_times()?;
            if let Some(colons) = outliers
                && !outliers_are_gaps
            {
                self.ask_unit(colons)?;
            }
        }
        if (options.gaps, options.times) == (None, None)
            && may_lack_signs
            && outliers.is_none()
            && self.first_dwarfs_others()
        {
            return self.unsigned.ask(
                "is far longer than the times below it: use --gaps add if these are gaps to it, or \
                 --gaps keep if they are times",
            );
        }

        // Whether a plain number such as `19.05` means `19:05`.
        let numbers_are_clocks = match options.times {
            Some(Times::HoursMinutes) => true,
            Some(Times::MinutesSeconds) => {
                outliers_are_numbers || !self.has_times() || self.is_excerpt
            }
            _ => false,
        };
        // In a list of refused rows, the earlier import has already applied `--times`, so the times
        // are read as they stand. `h:m` is the exception, since applying it twice does no harm.
        let is_applied = self.is_excerpt && options.times != Some(Times::HoursMinutes);
        let seconds_min = if self.may_lack_minutes() {
            Some(self.seconds_and_hundredths.min / TIMES_RATIO_MAX)
        } else {
            None
        };
        let unsigned_gap_max = match outliers {
            _ if !has_unsigned_gaps => None,
            // Every outlier is a gap.
            Some(colons) => Some(self.max_with(colons)),
            // No time is a gap by its length alone, but only by comparison with the winner's.
            None => Some(0),
        };
        Ok(Notation {
            times: options.times.map(|it| if is_applied { Times::HoursMinutesSeconds } else { it }),
            adds_gaps: options.gaps == Some(Gaps::Add),
            has_times: self.has_times(),
            has_dotted_times: self.has_dotted_times,
            has_signs: self.has_negative || self.with_plus.occurs(),
            // Up to this length, a time such as `1:02:00` is believed to have real hours.
            real_time_max: self.exact_times.max * if outliers_are_numbers { 4 } else { 2 },
            seconds_min,
            numbers_are_clocks: numbers_are_clocks && !outliers_are_gaps,
            unsigned_gap_max,
            ..Notation::default()
        })
    }

    /// Looks for *outliers*: scores with few colons that are all far shorter than every score with
    /// more colons, as `2:05` is among times such as `1:58:30`. Returns the most colons that an
    /// outlier has, so `Some(0)` means that the outliers are plain numbers.
    fn outliers(&self) -> Option<usize> {
        for colons in [1, 0] {
            let longer = self.by_colons[colons + 1..].iter().filter(|it| it.occurs());
            if self.by_colons[colons].occurs()
                && let Some(shortest_other) = longer.map(|it| it.min).min()
                && shortest_other > TIMES_RATIO_MAX * self.max_with(colons)
            {
                return Some(colons);
            }
        }
        None
    }

    /// Whether the first time is far longer than the rising times below it, and is not their total.
    /// The standings of a cycling tour look so: the winner's time, and then gaps without a sign.
    const fn first_dwarfs_others(&self) -> bool {
        let sum_of_others = self.sum - self.first;
        self.unsigned.count > 2
            && !self.falls
            && self.first > TIMES_RATIO_MAX * self.latest
            && self.first != sum_of_others
    }

    /// The largest score with at most so many colons, which must be 0 or 1.
    fn max_with(&self, colons: usize) -> i128 {
        self.by_colons[0].max.max(self.by_colons[colons].max)
    }

    /// Asks what the outliers with so many colons mean.
    fn ask_unit(&self, colons: usize) -> Result<(), RowError> {
        let answers = [
            (colons == 0, "--times m:s if it begins with minutes, "),
            (self.by_colons[2].occurs(), "--times h:m if it begins with hours, "),
            (self.by_colons[2].occurs(), "--times m:s:f if the others end in hundredths, "),
            (!self.with_plus.occurs(), "--gaps add if it is a gap to the winner, "),
        ];
        let answers: String =
            answers.iter().filter(|(applies, _)| *applies).map(|(_, text)| *text).collect();
        self.by_colons[colons].ask(&format!(
            "is far shorter than other times: use {answers}or --times h:m:s if all are right"
        ))
    }

    /// Whether times of two parts may be seconds and hundredths: one such as `12:88` occurs, and
    /// the column has no fractions, plain numbers or outliers.
    fn may_lack_minutes(&self) -> bool {
        self.seconds_and_hundredths.occurs()
            && !(self.has_fractions || self.by_colons[0].occurs() || self.outliers().is_some())
    }

    const fn has_times(&self) -> bool {
        self.round_times.occurs() || self.exact_times.occurs() || self.unclear_times.occurs()
    }

    /// Whether the scores with a plus sign may be gaps. That takes a winner without a sign. Golf
    /// scores relative to par, and changes, have none: they have a sign on every number but 0.
    const fn may_have_gaps(&self) -> bool {
        let (gaps, winners) = (&self.with_plus, &self.unsigned);
        let follow_winner =
            winners.line < gaps.line && winners.max > gaps.max && !self.has_negative;
        let are_typical = gaps.count > winners.count || self.shown.occurs();
        gaps.occurs() && winners.occurs() && (self.has_times() || (follow_winner && are_typical))
    }

    /// Asks if the units of the times are in doubt. It is called if the user has not given them.
    fn check_times(&self) -> Result<(), RowError> {
        let unclear = if self.may_lack_minutes() {
            &self.seconds_and_hundredths
        } else {
            &self.unclear_times
        };
        if unclear.occurs() {
            return unclear.ask(
                "may end in hundredths: use --times m:s:f if all times do, or --times h:m:s if \
                 they end in seconds",
            );
        }

        // A round time above this length is suspected to be a typed `18:42` that a spreadsheet has
        // made `18:42:00`. The longest exact time is the measure, and is 0 if there is none.
        let plausible_max = match self.exact_times.max {
            // The sheet shows `18:42:00` as `18:42`, so every round time is suspect.
            _ if self.hides_seconds => 0,
            0 if self.has_time_cells || self.round_times.count > 2 => HOUR,
            0 => 10 * HOUR,
            longest => HOUR.max(4 * longest),
        };
        if self.round_times.max > plausible_max {
            return self.round_times.ask(
                "may have been typed as minutes and seconds, which a spreadsheet takes for hours \
                 and minutes: use --times m:s if so, or --times h:m:s if it has hours",
            );
        }
        if self.has_times() && self.large_numbers.occurs() {
            return self.large_numbers.ask(
                "is among times, and may be in another unit than seconds: write it as a time, or \
                 use --times h:m:s if it is seconds",
            );
        }
        Ok(())
    }

    /// The scale by which the file's scores are multiplied. Fractions and times are scores as the
    /// board shows them, so they take the board's scale. But on a board with decimals, a whole
    /// number may be a shown or a stored score, so only the user can give its scale.
    ///
    /// `is_export` says that the file has the header of an export, which has stored scores. A
    /// scale without decimals is `--scale 1`.
    pub(crate) fn scale(
        &self,
        options: &Options,
        is_export: bool,
    ) -> Result<Option<Scale>, RowError> {
        let Some(board) = options.board_scale else { return Ok(options.scale) };
        let may_be_stored = (is_export || self.is_excerpt) && !self.shown.occurs();
        match options.scale {
            Some(given) if given == board => Ok(Some(given)),
            // The file has stored scores, which cannot be written as times.
            Some(given) if given.decimals() == 0 && !self.has_times() => Ok(Some(given)),
            // The stored scores of a board with fewer decimals, or the refused rows among them.
            Some(given) if may_be_stored && given.decimals() < board.decimals() => Ok(Some(given)),
            None if board.decimals() == 0 => Ok(Some(board)),
            None if self.whole.occurs() => self.ask_scale(board),
            None if self.shown.occurs() => Ok(Some(board)),
            // No score has a unit: all are 0, or unreadable.
            None => Ok(None),
            // A list of refused rows has the scale of its import, and takes no other.
            Some(_) if self.is_excerpt => fatal_error(
                self.shown.line.max(1),
                "the scale in the header does not fit these scores on this board: copy them into \
                 a file with the header player,score",
            ),
            Some(_) => {
                let stored = ", or --scale 1 if they are stored scores";
                let why = format!(
                    "the scale does not fit this board: use --scale {board} if the scores are as \
                     it shows them{}",
                    if board.decimals() == 0 || self.has_times() { "" } else { stored }
                );
                fatal_error(self.whole.line.max(self.shown.line).max(1), why)
            }
        }
    }

    /// A notice of what the first whole score counts as, if the user's scale is above 1 and below
    /// the board's. `scale` accepts that for the export of a board with fewer decimals. But anybody
    /// can write the header of an export, so that scale may be a mistake.
    pub(crate) fn scale_notice(&self, options: &Options) -> Option<String> {
        let (given, board) = options.scale.zip(options.board_scale)?;
        if given.decimals() == 0 || given.decimals() >= board.decimals() || !self.whole.occurs() {
            return None;
        }

        let Shape { line, text, first, .. } = &self.whole;
        let counted = number::spell_with_decimals(first / board.factor() * given.factor(), board);
        let mut notice = format!(
            "In line {line}, {text} counts as {counted}, as in the export of a board with fewer \
             decimals"
        );
        // A list of refused rows takes no other scale.
        if !self.is_excerpt {
            let shown = number::spell_with_decimals(*first, board);
            notice += &format!("; use --scale {board} for {shown}");
        }
        Some(notice)
    }

    /// The question about the first whole number, with both of its readings.
    fn ask_scale<T>(&self, board: Scale) -> Result<T, RowError> {
        let [shown, stored] = [self.whole.first, self.whole.first / board.factor()]
            .map(|value| number::spell_with_decimals(value, board));
        let other = match (self.has_times(), self.has_fractions) {
            (true, _) => format!("write {stored} in the file"),
            (false, true) => format!("--scale 1 for {stored}, which refuses the fractions"),
            (false, false) => {
                format!("--scale 1 for {stored}, as an export of a board with these decimals needs")
            }
        };
        self.whole.ask(&format!(
            "has two readings on a board with decimals: use --scale {board} for {shown}, or {other}"
        ))
    }
}
