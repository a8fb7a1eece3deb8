//! The notation of the column of scores. One notation holds for all its cells: [`Evidence`] sees
//! every cell before the first is read, and asks if the cells leave a choice.

use super::clock::{Clock, is_sexagesimal};
use super::number::{self, DecimalMark, NumberError, ONE, Scale};
use super::options::{Gaps, Options, Times};
use super::record::Kind;
use super::{Cells, RowError, fatal_error, quoted};

const HOUR: i128 = 3600 * ONE;

/// Among times, a number from here on is hardly one of seconds.
const SECONDS_MAX: i128 = 1000 * ONE;

/// Turns the cells of a column into the spelling that `number` reads.
#[derive(Clone, Debug, Default)]
pub(crate) struct Notation {
    times: Option<Times>,
    adds_gaps: bool,
    pub has_times: bool,
    has_dotted_times: bool,
    /// The column has signs, so `E` is golf's even par.
    has_signs: bool,
    /// The longest time that a spreadsheet cannot have mistaken, because it has seconds.
    exact_time_max: i128,
    /// The score to which gaps are added.
    leader: Option<i128>,
}

impl Notation {
    /// Respells the score, so that it means the same alone, as in a list of refused rows.
    pub(crate) fn respell(&mut self, cells: &mut Cells) -> Result<(), &'static str> {
        let (is_gap, text) = split_plus(&cells.row.score);
        if self.times == Some(Times::MinutesSecondsFraction) && two_parts(text, ':').is_some() {
            return Err("the time lacks its minutes or its fraction: write it as in 0:59.12");
        }
        if let Some(usual) = self.usual_spelling(text, &cells.kind) {
            (cells.row.score, cells.mark) = (usual, Some(DecimalMark::Point));
        }
        if self.adds_gaps
            && let Ok(value) = number::billionths(split_plus(&cells.row.score).1, cells.mark)
        {
            if is_gap {
                let sum = value + self.leader.ok_or("the gap has no score above it")?;
                cells.row.score = number::spell(sum, self.has_times);
                cells.mark = Some(DecimalMark::Point);
            } else {
                self.leader = Some(value);
            }
        }
        Ok(())
    }

    /// `None` if the text needs no other spelling.
    fn usual_spelling(&self, text: &str, kind: &Kind) -> Option<String> {
        if let Some(clock) = Clock::parse(text) {
            let as_written = clock.with_seconds_last();
            // A real 1:02:00 is near the other times. A mistaken one is 60 times as long.
            let is_real = |time| *kind != Kind::HoursAndMinutes && time <= 2 * self.exact_time_max;
            return Some(match self.times {
                _ if !clock.is_ambiguous => clock.with_fraction_last(),
                Some(Times::MinutesSecondsFraction) => clock.with_fraction_last(),
                Some(Times::MinutesSeconds)
                    if clock.last == "00"
                        && !number::billionths(&as_written, None).is_ok_and(is_real) =>
                {
                    format!("{}:{}", clock.first, clock.second)
                }
                _ => as_written,
            });
        }
        let is_dotted = match self.times {
            Some(Times::HoursMinutesSeconds) => self.has_dotted_times,
            Some(Times::HoursMinutes | Times::MinutesSeconds) => !self.has_times,
            _ => false,
        };
        // A number in a sheet has lost the last zero of 18.40.
        let padded = (is_dotted && matches!(kind, Kind::Number { .. }))
            .then(|| text.parse::<f64>().ok().map(|it| format!("{it:.2}")))
            .flatten();
        match two_parts(padded.as_deref().unwrap_or(text), if is_dotted { '.' } else { ':' }) {
            Some((hours, minutes)) if self.times == Some(Times::HoursMinutes) => {
                Some(format!("{hours}:{minutes}:00"))
            }
            Some((minutes, seconds)) => Some(format!("{minutes}:{seconds}")),
            None if self.has_signs && text == "E" => Some("0".to_owned()),
            None => number::expand_vulgar_fraction(text),
        }
    }
}

fn two_parts(text: &str, separator: char) -> Option<(&str, &str)> {
    text.split_once(separator).filter(|(_, last)| last.len() == 2)
}

/// Takes off the plus sign, and the unit of a gap such as `+4.2s`.
fn split_plus(text: &str) -> (bool, &str) {
    let text = text.trim();
    text.strip_prefix('+').map_or((false, text), |gap| (true, gap.trim_end_matches('s').trim()))
}

/// The cells of one shape.
#[derive(Default)]
struct Shape {
    count: u64,
    /// The line and the text of the first cell.
    line: u64,
    text: String,
    /// The largest magnitude, in billionths.
    max: i128,
}

impl Shape {
    fn add(&mut self, cells: &Cells, value: i128) {
        if self.count == 0 {
            (self.line, self.text) = (cells.row.line, quoted(&cells.row.score));
        }
        self.count += 1;
        self.max = self.max.max(value.abs());
    }

    const fn occurs(&self) -> bool {
        self.count > 0
    }

    fn ask<T>(&self, question: &str) -> Result<T, RowError> {
        fatal_error(self.line, format!("{} {question}", self.text))
    }
}

/// The shapes that occur in a column.
#[derive(Default)]
pub(crate) struct Evidence {
    /// `1.234`, taken as a fraction.
    needs_mark: Shape,
    /// How many of them have a comma, and whether one ends in 0.
    unclear_commas: u64,
    has_trailing_zero: bool,
    /// The decimal marks that other cells prove.
    has_point: bool,
    has_comma: bool,
    /// `1:21:88` and `1.21.45`.
    unclear_times: Shape,
    has_dotted_times: bool,
    /// `18:42:00`, and all other times.
    round_times: Shape,
    exact_times: Shape,
    has_time_cells: bool,
    hides_seconds: bool,
    large_numbers: Shape,
    /// Fractions and times, which no export has, and all other numbers.
    shown: Shape,
    whole: Shape,
    with_plus: Shape,
    unsigned: Shape,
    has_negative: bool,
}

impl Evidence {
    /// Notes the shape of a score. Returns its most likely value, in billionths.
    pub(crate) fn observe(&mut self, cells: &Cells, options: &Options) -> Option<i128> {
        let (has_plus, written) = split_plus(&cells.row.score);
        let clock = Clock::parse(written).filter(|it| it.is_ambiguous);
        if let Some(clock) = clock.filter(|it| it.is_dotted || !is_sexagesimal(it.last)) {
            self.unclear_times.add(cells, 0);
            self.shown.add(cells, 0);
            self.has_dotted_times |= clock.is_dotted;
        }
        let usual = Notation::default().usual_spelling(written, &cells.kind);
        let (text, mark) =
            usual.as_deref().map_or((written, cells.mark), |it| (it, Some(DecimalMark::Point)));
        let value = number::billionths(text, mark);
        if value == Err(NumberError::Ambiguous) {
            let as_fraction = number::billionths(&text.replace(',', "."), Some(DecimalMark::Point));
            self.needs_mark.add(cells, as_fraction.unwrap_or_default());
            self.unclear_commas += u64::from(text.contains(','));
            self.has_trailing_zero |= text.ends_with('0');
        }
        let (value, is_time) = (value.ok()?, text.contains(':'));
        let is_refused =
            value % ONE != 0 && options.hints.scale == Some(Scale(0)) && !options.round;
        let proves_mark = cells.mark.is_none() && !is_refused;
        if let Some(last) = written.rmatches(['.', ',']).next().filter(|_| proves_mark) {
            let groups_thousands = !is_time && written.matches(last).count() > 1;
            let is_point = (last == ".") != groups_thousands;
            self.has_point |= is_point;
            self.has_comma |= !is_point;
        }
        if clock.is_some_and(|it| it.last == "00") {
            self.round_times.add(cells, value);
            self.has_time_cells |= cells.kind == Kind::Time;
            self.hides_seconds |= cells.kind == Kind::HoursAndMinutes;
        } else if is_time {
            self.exact_times.add(cells, value);
        } else if value.abs() >= SECONDS_MAX {
            self.large_numbers.add(cells, value);
        }
        let is_shown = is_time || value % ONE != 0 || number::has_decimals(text, mark);
        (if is_shown { &mut self.shown } else { &mut self.whole }).add(cells, value);
        if has_plus {
            self.with_plus.add(cells, value);
        } else if value > 0 {
            self.unsigned.add(cells, value);
        }
        self.has_negative |= value < 0;
        Some(value)
    }

    /// The decimal mark, if some cells could not be read without it.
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

    /// A spreadsheet writes the fraction `12,500` only if all scores have three decimals, and then
    /// thousandths are the only unit that fits. Beside `12,444`, 950 means thousands, and 13 does not.
    fn commas_group_thousands(&self) -> bool {
        let are_hundreds = (100 * ONE..1000 * ONE).contains(&self.whole.max);
        self.unclear_commas == self.needs_mark.count
            && (self.has_trailing_zero && (self.whole.max == 0 || are_hundreds)
                || are_hundreds && self.whole.max > 2 * self.needs_mark.max)
    }

    pub(crate) fn notation(&self, options: &Options) -> Result<Notation, RowError> {
        if options.gaps.is_none() && self.may_have_gaps() {
            return self.with_plus.ask(
                "may be a gap to the winner: use --gaps add to add it to the winner's score above \
                 it, or --gaps keep if it is a score",
            );
        }
        if options.times.is_none() {
            self.check_times()?;
        }
        Ok(Notation {
            times: options.times,
            adds_gaps: options.gaps == Some(Gaps::Add),
            has_times: self.has_times(),
            has_dotted_times: self.has_dotted_times,
            has_signs: self.has_negative || self.with_plus.occurs(),
            exact_time_max: self.exact_times.max,
            leader: None,
        })
    }

    const fn has_times(&self) -> bool {
        self.round_times.occurs() || self.exact_times.occurs() || self.unclear_times.occurs()
    }

    /// Scores relative to par, and changes, have a sign on every number but 0.
    const fn may_have_gaps(&self) -> bool {
        let (gaps, winners) = (&self.with_plus, &self.unsigned);
        let follow_winner =
            winners.line < gaps.line && winners.max > gaps.max && !self.has_negative;
        let are_typical = gaps.count > winners.count || self.shown.occurs();
        gaps.occurs() && winners.occurs() && (self.has_times() || follow_winner && are_typical)
    }

    fn check_times(&self) -> Result<(), RowError> {
        if self.unclear_times.occurs() {
            return self.unclear_times.ask(
                "may end in hundredths: use --times m:s:f if all times do, or --times h:m:s if \
                 they end in seconds",
            );
        }
        let plausible_max = match self.exact_times.max {
            _ if self.hides_seconds => 0,
            0 if self.has_time_cells => HOUR,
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

    /// Fractions and times are scores as the board shows them, and so are whole numbers of their
    /// size among them. Whole numbers alone may be stored scores, as those of an export are.
    pub(crate) fn scale(
        &self,
        options: &Options,
        is_export: bool,
    ) -> Result<Option<Scale>, RowError> {
        let Some(board) = options.hints.board_scale else { return Ok(options.hints.scale) };
        let (shown, whole) = (&self.shown, &self.whole);
        let ratio_max = if is_export { 0 } else { (10_i128.pow(board.0.into()) / 2).min(30) };
        match options.hints.scale {
            Some(given) if given == board || given.0 == 0 && !self.has_times() => {
                return Ok(Some(given));
            }
            None if board.0 == 0 || shown.occurs() && whole.max <= ratio_max * shown.max => {
                return Ok(Some(board));
            }
            None if !shown.occurs() && (is_export || !whole.occurs()) => return Ok(None),
            _ => {}
        }
        let stored = format!(", or --scale 1 if they are whole numbers in which {board} means 1");
        let why = format!(
            "the board has {} decimals: use --scale {board} if the scores are as it shows them{}",
            board.0,
            if board.0 > 0 { &stored } else { "" }
        );
        fatal_error(whole.line.max(shown.line).max(1), why)
    }
}
