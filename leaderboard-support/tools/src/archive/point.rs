//! A point in the log, as an operator names it.

use std::fmt;
use std::str::FromStr;

use clap::Args;
use leaderboard_app_state::model::EntryId;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::output::table::format_timestamp;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Point {
    Index(u64),
    /// Milliseconds since 1970.
    Time(u64),
}

impl Point {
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
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let time = || {
            let nanos = OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp_nanos();
            u64::try_from(nanos / 1_000_000).ok().map(Self::Time)
        };
        text.parse().ok().map(Self::Index).or_else(time).ok_or(
            "give an index from `backup history`, or a time with its zone, such as 2026-12-29T14:02:00Z or 2026-12-29T15:02:00+01:00",
        )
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
    pub(crate) fn get(self) -> Option<Point> {
        self.at.or(self.before.map(Point::previous))
    }

    /// The entry that `--before` names.
    pub(crate) const fn entry_after(self) -> Option<u64> {
        match self.before {
            Some(Point::Index(index)) => Some(index),
            _ => None,
        }
    }
}

/// An entry for people.
pub(crate) fn format_moment(entry: EntryId) -> String {
    format!("{} (entry {})", format_timestamp(entry.time_ms), entry.index)
}

/// Says which part of the log is missing.
pub(crate) fn format_gap(from: EntryId, to: EntryId) -> String {
    format!("the time from {} to {} is missing", format_moment(from), format_moment(to))
}
