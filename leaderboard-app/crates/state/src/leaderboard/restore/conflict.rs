//! The conflicts of a restore: what it would do that nobody has asked for.
//!
//! The *first run* is the log as the cluster has applied it. A restore executes the same actions
//! again on the restored board, in a *second run*, where they may have another effect. A *seal*
//! makes the ranks of a season final.
//!
//! The rules in `v7.rs` compare conflicts, and stored logs depend on those rules. So which
//! conflicts are equal must never change.

use crate::log::command::Action;

/// What a restore would do that nobody has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Harm {
    /// A seal would change or disappear.
    SealChanged,
    /// A season would be sealed with ranks that the cluster has never sealed.
    SealUnreviewed,
    /// A hidden or banned player would be ranked.
    Shown,
    /// The second run refuses a score or a change that the first run has accepted.
    Refused,
    /// Scores were for a season that is not open in the second run. They count in the open rankings
    /// instead.
    SeasonClosed,
    /// A correction finds another score than the one for which it was made.
    Corrected,
    /// A change was made on a condition that fails in the second run.
    Conditional,
    /// A player is removed, because another player was renamed to that id.
    Displaced,
    /// Scores would get another unit, because the two runs differ in the board's `decimals`, or in
    /// the moment at which the `decimals` change.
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

    /// A conflict about the player and the season that the action names. Of several scores, the
    /// first gives the player.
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
