//! Takes one false score out of several rankings of a board: out of all of them, or of none.

use super::correct::drop_history_if_ended;
use super::{ApplyContext, BoardState, Submission, player_place};
use crate::correction::{ALL_TIME, RowChange, RowCorrection};
use crate::outcome::{Applied, Outcome, Refusal};
use crate::ranking::names::Names;
use crate::ranking::standings::Standings;
use crate::reply::Receipt;
use crate::rules::Operator;
use crate::types::Score;

impl BoardState {
    /// Changes rows that exist. A replaced score loses its metadata, which was that of the false one.
    /// What hides a row stays, so a banned player gains no rank.
    /// Returns a receipt for each ranking; that of a removed row has the rank 0.
    pub(crate) fn correct_rows(
        &mut self,
        names: &mut Names,
        player: &str,
        rows: &[RowCorrection<'_>],
        by: ApplyContext,
    ) -> Result<Vec<Outcome>, Refusal> {
        let number = names.number_of(player);
        let checked = rows.iter().map(|row| self.old_and_new_score(number, row, by));
        let checked = checked.collect::<Result<Vec<_>, _>>()?;
        let number = number.ok_or(Refusal::UnknownPlayer)?;
        let mut correct = |row: &RowCorrection<'_>, (old, new): (Score, Option<Score>)| {
            let Some(score) = new else {
                let of = self.remove_row(row.season, (number, player), by)?;
                let receipt = Receipt { previous: Some(old), score: Score::default(), rank: 0, of };
                return Ok(Applied::NotImproved(receipt));
            };
            let season = Some(row.season).filter(|it| *it != ALL_TIME);
            let submission = Submission { player, score, metadata: None };
            if matches!(row.change, RowChange::Subtract(_)) && by.cluster.guards_corrections() {
                return self.set_score_keeping_metadata(names, season, &submission, by);
            }
            // A row that keeps its score would keep its metadata too.
            self.unsealed_ranking_mut(row.season)?.0.set_metadata(number, player, None);
            self.set_score(names, season, &submission, by)
        };
        Ok(rows.iter().zip(checked).map(|(row, scores)| correct(row, scores)).collect())
    }

    /// Makes every check that could refuse the change of this row.
    fn old_and_new_score(
        &mut self,
        player: Option<u32>,
        row: &RowCorrection<'_>,
        by: ApplyContext,
    ) -> Result<(Score, Option<Score>), Refusal> {
        let (standings, _) = self.unsealed_ranking_mut(row.season)?;
        let old = player_place(standings, player).ok_or(Refusal::UnknownPlayer)?.score;
        let wanted = match row.change {
            RowChange::Remove => return Ok((old, None)),
            RowChange::Replace(score) => score.get(),
            RowChange::Subtract(points) if self.rules.operator == Operator::Sum => {
                old.get() - points.get()
            }
            RowChange::Subtract(_) => return Err(Refusal::InvalidRules),
        };
        match Score::new(wanted) {
            Some(new) if self.allows_corrected_score(new, by) => Ok((old, Some(new))),
            new => {
                let nearest = if wanted < 0 { Score::MIN } else { Score::MAX };
                Err(Refusal::OutOfBounds { score: old, delta: new.unwrap_or(nearest) })
            }
        }
    }

    /// Returns how many players the ranking has left.
    fn remove_row(
        &mut self,
        season: &str,
        (number, player): (u32, &str),
        by: ApplyContext,
    ) -> Result<u64, Refusal> {
        let (standings, is_open) = self.unsealed_ranking_mut(season)?;
        standings.remove(number, player, by.index);
        drop_history_if_ended(standings, is_open);
        Ok(standings.len())
    }

    /// A ranking by its own name, and whether it is open.
    pub(crate) fn unsealed_ranking_mut(
        &mut self,
        name: &str,
    ) -> Result<(&mut Standings, bool), Refusal> {
        if name == ALL_TIME {
            return Ok((&mut self.all_time, true));
        }
        let season = self.unsealed_season_mut(name)?;
        if !season.has_name(name) {
            return Err(Refusal::UnknownSeason);
        }
        let is_open = !season.has_ended();
        Ok((&mut season.standings, is_open))
    }
}
