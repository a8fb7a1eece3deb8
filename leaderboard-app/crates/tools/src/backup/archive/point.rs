//! A point in the log, as an operator names it.

use std::fmt;
use std::str::FromStr;

use clap::Args;
use leaderboard_app_state::log::batch::EntryId;
use leaderboard_app_state::text::format_timestamp;

use crate::time_input::{TIME_FORMS, parse_time};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Point {
    Index(u64),
    /// Milliseconds since 1970.
    Time(u64),
}

impl Point {
    /// The point one entry, or one millisecond, earlier.
    pub(crate) const fn previous(self) -> Self {
        match self {
            Self::Index(index) => Self::Index(index.saturating_sub(1)),
            Self::Time(time) => Self::Time(time.saturating_sub(1)),
        }
    }

    /// Whether the state at this point has the entry.
    pub(crate) const fn includes(self, entry: EntryId) -> bool {
        match self {
            Self::Index(index) => entry.index <= index,
            Self::Time(time) => entry.time_ms <= time,
        }
    }
}

impl FromStr for Point {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Ok(index) = text.parse() {
            Ok(Self::Index(index))
        } else if let Some(time) = parse_time(text) {
            Ok(Self::Time(time))
        } else {
            Err(format!("give an index from `backup history`; or {TIME_FORMS}"))
        }
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Index(index) => write!(f, "entry {index}"),
            Self::Time(time) => f.write_str(&format_timestamp(time)),
        }
    }
}

#[derive(Clone, Copy, Debug, Args)]
#[group(id = "point", multiple = false)]
pub(crate) struct PointArgs {
    /// Take the state at this time, such as 2026-12-29T14:02:00Z, or right after the entry with this index
    #[arg(long, value_name = "TIME|INDEX")]
    at: Option<Point>,
    /// Take the state right before this time or entry
    #[arg(long, value_name = "TIME|INDEX")]
    before: Option<Point>,
}

impl PointArgs {
    /// The last point that the chosen state includes, if either option is given.
    pub(crate) fn get(self) -> Option<Point> {
        self.at.or(self.before.map(Point::previous))
    }

    /// The index that `--before` names, which is that of the first entry after the chosen state.
    pub(crate) const fn entry_after(self) -> Option<u64> {
        match self.before {
            Some(Point::Index(index)) => Some(index),
            _ => None,
        }
    }
}

/// Whether a number could be a time of this century: seconds or a finer unit since 1970, or the
/// digits of a date.
pub(super) fn looks_like_time(number: u64) -> bool {
    // `unit` is the number of units in a second. The range is about 2017 to 2099.
    let is_unix = |unit: u64| (1_500_000_000..4_100_000_000).contains(&(number / unit));
    // The digits are YYYYMMDD. Dividing by `clock` cuts off a following HHMM or HHMMSS.
    let is_date = |clock: u64| (20_170_000..21_000_000).contains(&(number / clock));
    [1, 1000, 1_000_000, 1_000_000_000].into_iter().any(is_unix)
        || [1, 10_000, 1_000_000].into_iter().any(is_date)
}

/// The time and the index of an entry, for messages.
pub(crate) fn format_moment(entry: EntryId) -> String {
    format!("{} (entry {})", format_timestamp(entry.time_ms), entry.index)
}

/// Says which part of the log is missing.
pub(crate) fn format_gap(from: EntryId, to: EntryId) -> String {
    format!("the time from {} to {} is missing", format_moment(from), format_moment(to))
}
