//! The conflicts of a restore: what it would do that nobody has asked for.
//!
//! The frozen rules in `v7.rs` compare conflicts, so which ones are equal must never change.

use crate::log::command::Action;

/// What a restore would do that nobody has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Harm {
    /// A seal would change or go.
    SealChanged,
    /// A season would be sealed with ranks that the cluster has never sealed.
    SealUnreviewed,
    /// A hidden or banned player would be ranked.
    Shown,
    /// The second run refuses a score or a change that has counted.
    Refused,
    /// Scores were for a season that is not open in the second run. They count in the open rankings.
    SeasonClosed,
    /// A correction meets another score than the one for which it was made.
    Corrected,
    /// A change was made on a condition that fails in the second run.
    Conditional,
    /// A player goes, because another one has got the id.
    Displaced,
    /// Scores would get another unit, because the two runs differ in `decimals`, or in when those change.
    Reinterpreted,
}

/// A harm, and where it is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Conflict {
    /// What would happen.
    pub harm: Harm,
    /// To whom.
    pub player: Option<String>,
    /// In which season.
    pub season: Option<String>,
}

impl Conflict {
    pub(super) fn new(harm: Harm, player: Option<&str>, season: Option<&str>) -> Self {
        Self { harm, player: player.map(str::to_owned), season: season.map(str::to_owned) }
    }

    pub(super) fn of_action(harm: Harm, action: &Action<'_>) -> Self {
        let season = match *action {
            Action::ChangeSeason { season, .. } | Action::RemoveFromSeason { season, .. } => {
                Some(season)
            }
            Action::SetScore { season, .. } | Action::HideScores { season, .. } => season,
            _ => None,
        };
        let player = action.player().or_else(|| action.scores().first().map(|it| it.player));
        Self::new(harm, player, season)
    }
}
