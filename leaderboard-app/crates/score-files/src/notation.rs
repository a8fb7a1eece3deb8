//! The notation of the column of scores. One notation holds for all its cells: [`ColumnShapes`] sees
//! every cell before the first is read, and asks if the cells leave a choice.

use super::Cells;
use super::clock::ClockTime;
use super::number::{self, DecimalMark};
use super::options::Times;
use super::record::CellKind;

mod shapes;
pub(crate) use shapes::ColumnShapes;

/// A time in the wrong unit is off by a factor of 60. The times of one race differ by far less.
const TIMES_RATIO_MAX: i128 = 10;

/// Turns the cells of a column into the spelling that `number` reads.
#[derive(Clone, Debug, Default)]
pub(crate) struct Notation {
    times: Option<Times>,
    adds_gaps: bool,
    pub has_times: bool,
    has_dotted_times: bool,
    /// The column has signs, so `E` is golf's even par.
    has_signs: bool,
    /// Up to this size, a time such as `1:02:00` has real hours.
    real_time_max: i128,
    /// From this size on, `12:45` has seconds and hundredths.
    seconds_min: Option<i128>,
    /// A number does not count seconds: `19.05` is a time, and `19` has no unit.
    numbers_are_clocks: bool,
    /// If gaps have no sign: up to this size, a time is a gap whatever is above it.
    unsigned_gap_max: Option<i128>,
    /// The score to which gaps are added.
    leader: Option<i128>,
    /// A refused row below the leader may have begun another race.
    is_leader_unclear: bool,
}

impl Notation {
    /// Respells the score, so that it means the same alone, as in a list of refused rows.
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
        if self.adds_gaps
            && let Ok(value) = number::billionths(split_plus(&cells.row.score).1, cells.mark)
            && let Some(leader) = self.leader_of(value, is_gap)?
        {
            cells.row.score = number::spell(leader + value, self.has_times);
            cells.mark = Some(DecimalMark::Point);
        }
        Ok(())
    }

    /// The score to which a gap is added. Any other score becomes the leader.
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
        // The winners of several classes have similar times.
        self.is_leader_unclear = self.unsigned_gap_max.is_some() && 3 * value < 2 * leader;
        if self.is_leader_unclear {
            return Err(
                "it may be another winner's time, or a gap: if a gap, add the winner's time",
            );
        }
        self.leader = Some(value);
        Ok(None)
    }

    /// `None` if the text needs no other spelling.
    fn usual_spelling(&self, text: &str, kind: &CellKind) -> Option<String> {
        if let Some(clock) = ClockTime::parse(text) {
            let as_written = clock.with_seconds_last();
            // A real 1:02:00 is near the other times. A mistaken one is 60 times as long.
            let is_real = |time| *kind != CellKind::HoursAndMinutes && time <= self.real_time_max;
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
            _ if text.contains(':') => false,
            Some(Times::HoursMinutesSeconds) => self.has_dotted_times,
            Some(Times::HoursMinutes | Times::MinutesSeconds) => {
                !self.has_times || self.numbers_are_clocks
            }
            _ => false,
        };
        // A number in a sheet has lost the last zero of 18.40.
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

fn two_parts(text: &str, separator: char) -> Option<(&str, &str)> {
    text.split_once(separator).filter(|(_, last)| last.len() == 2)
}

/// Takes off the plus sign, and the unit of a gap such as `+4.2s`.
fn split_plus(text: &str) -> (bool, &str) {
    let text = text.trim();
    match text.strip_prefix('+') {
        Some(gap) => (true, gap.trim_end_matches('s').trim()),
        None => (false, text),
    }
}
