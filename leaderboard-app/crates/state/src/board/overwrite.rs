//! Gives a player the score that a corrected file has, in one ranking.

use super::{ApplyContext, BoardState, Submission, player_place};
use crate::correction::ALL_TIME;
use crate::outcome::{Outcome, Refusal};
use crate::ranking::names::Names;
use crate::types::Score;

/// A row of an overwrite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replacement<'a> {
    /// The new score. Without metadata, the row keeps its own.
    pub score: Submission<'a>,
    /// The score that the player must have; `None` if the player must have no row.
    pub previous: Option<Score>,
}

impl BoardState {
    /// Sets the score if the player still has the previous one. No other player's row changes.
    pub(crate) fn overwrite_row(
        &mut self,
        names: &mut Names,
        season: &str,
        Replacement { score, previous }: &Replacement<'_>,
        by: ApplyContext,
    ) -> Outcome {
        let (standings, _) = self.unsealed_ranking_mut(season)?;
        let found = player_place(standings, names.number_of(score.player)).map(|place| place.score);
        if found != *previous {
            return Err(Refusal::ConditionFailed);
        }
        // A new row could push out a player whom the preview has not named.
        if found.is_none() && self.rules.capacity.is_some() {
            return Err(Refusal::TooManyEvictions);
        }

        let season = Some(season).filter(|name| *name != ALL_TIME);
        match score.metadata {
            Some(_) => self.set_score(names, season, score, by),
            None => self.set_score_keeping_metadata(names, season, score, by),
        }
    }
}
