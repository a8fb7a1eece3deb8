//! The *notation* of a column of scores: how its cells are to be read. `18:42` may have hours or
//! minutes first. `+4.2` may be a score, or a *gap*, which is the distance to the *leader*, the
//! winner in a row above.
//!
//! One notation holds for the whole column. In a first pass, [`ColumnShapes`] sees every cell and
//! derives the notation, or asks the user if the cells leave a choice. In the second pass,
//! [`Notation`] rewrites each cell in the *usual spelling*: a number, `m:ss` or `h:mm:ss`, perhaps
//! with a fraction. All values here are in billionths of a point or of a second.

use super::Cells;
use super::clock::ClockTime;
use super::number::{self, DecimalMark};
use super::options::Times;
use super::record::CellKind;

mod shapes;
pub(crate) use shapes::ColumnShapes;

/// A time in the wrong unit is off by a factor of 60. The times of one race differ by far less.
const TIMES_RATIO_MAX: i128 = 10;

/// Rewrites the cells of a column in the usual spelling, which the module `number` parses.
#[derive(Clone, Debug, Default)]
pub(crate) struct Notation {
    /// The units of the parts of a time, if the user has given them with `--times`.
    times: Option<Times>,
    /// The user has said that gaps are added to the leader's score.
    adds_gaps: bool,
    pub has_times: bool,
    /// The column has times such as `1.21.45`.
    has_dotted_times: bool,
    /// The column has signs, so `E` is golf's even par, which is 0.
    has_signs: bool,
    /// A spreadsheet turns a typed `18:42` into `18:42:00`, and `--times m:s` undoes that. But up
    /// to this length, a time that ends in `:00` is taken to have real hours, and is left as it is.
    real_time_max: i128,
    /// With `--times m:s:f`, `12:45` is 12.45 seconds if its seconds are at least this. `None` if
    /// all times of two parts are refused.
    seconds_min: Option<i128>,
    /// A plain number is not a count of seconds: `19.05` means `19:05`, and `19` is refused.
    numbers_are_clocks: bool,
    /// `Some` if the column writes gaps without a plus sign. A time up to this length is then a
    /// gap, whatever the leader's time is.
    unsigned_gap_max: Option<i128>,
    /// The score to which gaps are added: the latest one that was no gap.
    leader: Option<i128>,
    /// A refused row below the leader may be the winner of another race, so the gaps that follow
    /// it are refused too.
    is_leader_unclear: bool,
}

impl Notation {
    /// Rewrites the row's score so that it means the same without its column. It may end up in a
    /// list of refused rows, which is imported later. An error is the reason to refuse the row.
    pub(crate) fn respell(&mut self, cells: &mut Cells) -> Result<(), &'static str> {
        let (is_gap, text) = split_plus(&cells.row.score);
        if self.times != Some(Times::MinutesSecondsFraction)
            && ClockTime::parse(text).is_some_and(ClockTime::may_have_days)
        {
            return Err(
                "the time may begin with days or end in hundredths: write it as in 24:36:02 or 1:00:36.02",
            );
        }

        let usual = match (self.times, two_parts(text, ':')) {
            (Some(Times::MinutesSecondsFraction), Some((seconds, hundredths))) => {
                let is_seconds = match self.seconds_min {
                    Some(min) => {
                        is_gap || number::billionths(seconds, None).is_ok_and(|it| it >= min)
                    }
                    None => false,
                };
                if !is_seconds {
                    return Err(
                        "the time lacks its minutes or its fraction: write it as in 0:59.12",
                    );
                }
                Some(format!("{seconds}.{hundredths}"))
            }
            // A gap such as `+4.25` counts seconds, even in a column that has times with colons and
            // in which the plain number `19.05` means `19:05`.
            _ if is_gap => {
                Self { numbers_are_clocks: false, ..*self }.usual_spelling(text, &cells.kind)
            }
            _ => self.usual_spelling(text, &cells.kind),
        };
        let is_number = || usual.is_none() && !text.contains(':') && number::is_number(text);
        if self.numbers_are_clocks && !is_gap && is_number() {
            return Err("the time has no unit: write it as in 19:00 or 3:05:00");
        }
        if let Some(usual) = usual {
            cells.row.score = usual;
            cells.mark = Some(DecimalMark::Point);
        }

        if self.adds_gaps { self.add_gap(cells, is_gap) } else { Ok(()) }
    }

    /// If the score is a gap, replaces it with the leader's score plus that gap.
    fn add_gap(&mut self, cells: &mut Cells, has_plus: bool) -> Result<(), &'static str> {
        let (_, text) = split_plus(&cells.row.score);
        // An unreadable score is refused later.
        let Ok(value) = number::billionths(text, cells.mark) else { return Ok(()) };
        if let Some(leader) = self.leader_of(value, has_plus)? {
            cells.row.score = number::spell(leader + value, self.has_times);
            cells.mark = Some(DecimalMark::Point);
        }
        Ok(())
    }

    /// If `value` is a gap, returns the leader's score to add to it. Otherwise `value` becomes the
    /// leader, and the result is `None`. `has_plus` says whether it was written with a plus sign.
    fn leader_of(&mut self, value: i128, has_plus: bool) -> Result<Option<i128>, &'static str> {
        let leader = self.leader.unwrap_or_default();
        let is_unsigned_gap = match self.unsigned_gap_max {
            Some(max) => value <= max || TIMES_RATIO_MAX * value < leader,
            None => false,
        };
        if has_plus || is_unsigned_gap {
            if self.leader.is_none() || self.is_leader_unclear {
                return Err("it is a gap to an unknown winner: add the winner's score");
            }
            return Ok(Some(leader));
        }

        // A file may have several classes, each with its winner, but winners have similar times.
        // Where gaps have no sign, a time below two thirds of the leader's could be either.
        self.is_leader_unclear = self.unsigned_gap_max.is_some() && 3 * value < 2 * leader;
        if self.is_leader_unclear {
            return Err(
                "it may be another winner's time, or a gap: if a gap, add the winner's time",
            );
        }
        self.leader = Some(value);
        Ok(None)
    }

    /// The text in the usual spelling. `None` if it needs no change.
    fn usual_spelling(&self, text: &str, kind: &CellKind) -> Option<String> {
        // A time of three or four parts.
        if let Some(clock) = ClockTime::parse(text) {
            let as_written = clock.with_seconds_last();
            // A real `1:02:00` is near the other times of the column. One that a spreadsheet has
            // made of a typed `1:02` is 60 times as long, or is in a cell that shows no seconds.
            let is_real = |time| *kind != CellKind::HoursAndMinutes && time <= self.real_time_max;
            return Some(match self.times {
                // Only a time like `1:21:45` or `1.21.45` can be read with seconds last. Any other,
                // such as `1'23"45`, is taken to end in a fraction.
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

        // Whether a point separates the two parts of a time here, so that `18.40` means `18:40`.
        let is_dotted = match self.times {
            _ if text.contains(':') => false,
            Some(Times::HoursMinutesSeconds) => self.has_dotted_times,
            Some(Times::HoursMinutes | Times::MinutesSeconds) => {
                !self.has_times || self.numbers_are_clocks
            }
            _ => false,
        };
        // A spreadsheet stores `18.40` as the number 18.4, so the last zero has to be put back.
        let padded = if is_dotted && matches!(kind, CellKind::Number { .. }) {
            text.parse::<f64>().ok().map(|it| format!("{it:.2}"))
        } else {
            None
        };
        let separator = if is_dotted { '.' } else { ':' };
        match two_parts(padded.as_deref().unwrap_or(text), separator) {
            Some((hours, minutes)) if self.times == Some(Times::HoursMinutes) => {
                Some(format!("{hours}:{minutes}:00"))
            }
            Some((minutes, seconds)) => Some(format!("{minutes}:{seconds}")),
            None if self.has_signs && text == "E" => Some("0".to_owned()),
            None => number::expand_vulgar_fraction(text),
        }
    }
}

/// Splits a text such as `18:42`, which has two characters after its first separator.
fn two_parts(text: &str, separator: char) -> Option<(&str, &str)> {
    text.split_once(separator).filter(|(_, last)| last.len() == 2)
}

/// Returns whether the text has a plus sign, and the text without it. A gap such as `+4.2s` also
/// loses its unit.
fn split_plus(text: &str) -> (bool, &str) {
    let text = text.trim();
    match text.strip_prefix('+') {
        Some(gap) => (true, gap.trim_end_matches('s').trim()),
        None => (false, text),
    }
}
