//! The parts of a correction that takes one false score out of several rankings.

use std::collections::BTreeSet;

use crate::encoding::digest::Digest;
use crate::types::Score;

/// The `season` that stands for the ranking of all time. No season can have this name.
pub(crate) const ALL_TIME: &str = "all";

/// The most rankings in one correction. A score counts in five at most.
pub const RANKINGS_MAX: usize = 20;

/// The effect of a correction on a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowChange {
    /// The row goes, so that the player's next score counts.
    Remove,
    /// The row gets this score.
    Replace(Score),
    /// The row loses so many points, whatever it has by then. Only on a board that sums.
    Subtract(Score),
}

/// The correction of a player's row in one ranking.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowCorrection<'a> {
    /// The own name of a season, or `all`. Without aliases, two names are never one ranking.
    pub season: &'a str,
    /// The change.
    pub change: RowChange,
    /// The digest of the row that the moderator saw. In version 10, perhaps of the facts of a subtraction.
    pub expected: Option<Digest>,
}

/// A ranking that is named twice.
#[must_use]
pub fn repeated_season<'a>(rows: &[RowCorrection<'a>]) -> Option<&'a str> {
    let mut seen = BTreeSet::new();
    rows.iter().map(|row| row.season).find(|season| !seen.insert(*season))
}
