//! The rows of a correction: what each becomes, and what the moderator may have overlooked.

use leaderboard_app_state::rules::{Operator, Order};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::output::escape::sanitize;
use crate::output::print_progress;
use crate::output::table::format_table;
use crate::scores::players::profile::ProfileScore;
use crate::scores::style::ScoreStyle;

#[derive(Clone, Copy)]
pub(super) enum Change {
    Replace(i64),
    Remove,
    Subtract(i64),
}

#[derive(Clone, Copy, Deserialize)]
pub(super) struct Rules {
    pub(super) operator: Operator,
    order: Order,
    capacity: Option<u64>,
}

impl Rules {
    /// The factor that makes a better score the higher one, if the board keeps the better score.
    const fn sign(self) -> Option<i64> {
        match (self.operator, self.order) {
            (Operator::Max, _) | (Operator::Best, Order::Desc) => Some(1),
            (Operator::Min, _) | (Operator::Best, Order::Asc) => Some(-1),
            (Operator::Latest | Operator::Sum | Operator::First, _) => None,
        }
    }
}

pub(super) struct ChosenRow {
    pub(super) row: ProfileScore,
    pub(super) change: Change,
}

impl ChosenRow {
    /// The item of the request, on the condition that the row is still as it was read.
    pub(super) fn to_json(&self, rules: Rules) -> Value {
        let ProfileScore { season, etag, .. } = &self.row;
        match self.change {
            Change::Replace(score) => json!({ "season": season, "score": score, "etag": etag }),
            Change::Remove => json!({ "season": season, "remove": true, "etag": etag }),
            // New points leave the false ones in the row, unless a capacity drops it in between.
            Change::Subtract(points) if rules.capacity.is_none() => {
                json!({ "season": season, "subtract": points })
            }
            Change::Subtract(points) => {
                json!({ "season": season, "subtract": points, "etag": etag })
            }
        }
    }

    const fn new_score(&self) -> Option<i64> {
        match self.change {
            Change::Replace(score) => Some(score),
            Change::Remove => None,
            Change::Subtract(points) => Some(self.row.score.saturating_sub(points)),
        }
    }

    pub(super) fn preview(&self) -> CorrectedRow {
        let season = self.row.season.clone();
        CorrectedRow { season, previous: self.row.score, score: self.new_score() }
    }
}

/// The player's rows on the board.
pub(super) struct Rows {
    pub(super) chosen: Vec<ChosenRow>,
    pub(super) others: Vec<ProfileScore>,
}

impl Rows {
    /// The best score that a season within this ranking shows afterwards, and that season, if the
    /// ranking would then have a worse one.
    fn better_within(&self, outer: &ChosenRow, rules: Rules) -> Option<(i64, &str)> {
        let sign = rules.sign()?;
        let kept = self.others.iter().map(|row| (row, Some(row.score)));
        let corrected = self.chosen.iter().map(|chosen| (&chosen.row, chosen.new_score()));
        let within = kept.chain(corrected).filter_map(|(row, score)| {
            // A season that still shows the false score proves nothing.
            let score = score.filter(|score| *score != outer.row.score)?;
            outer.row.contains(row).then_some((score, row.season.as_str()))
        });
        let (best, season) = within.max_by_key(|(score, _)| sign * score)?;
        outer.new_score().is_none_or(|new| sign * best > sign * new).then_some((best, season))
    }

    /// Names the rows that stay although they may have the false score, better scores, and hidings that end.
    pub(super) fn print_notes(&self, rules: Rules, style: ScoreStyle) {
        let label = |score, season: &str| sanitize(&format!("{} in {season}", style.format(score)));
        let suspects = self.others.iter().filter(|row| match rules.operator {
            Operator::Sum => !row.is_sealed(),
            _ => self.chosen.iter().any(|wrong| wrong.row.score == row.score),
        });
        let suspects = Vec::from_iter(suspects.map(|row| label(row.score, &row.season)));
        if !suspects.is_empty() {
            print_progress(&format!("Unchanged by this correction: {}", suspects.join(", ")));
        }

        for chosen in &self.chosen {
            let place = match chosen.row.season.as_str() {
                "all" => "all time".to_owned(),
                season => sanitize(season),
            };
            if let Some((score, season)) = self.better_within(chosen, rules) {
                print_progress(&format!(
                    "warning: the player has {}, which is better than what this leaves in {place}",
                    label(score, season)
                ));
            }
            if matches!(chosen.change, Change::Remove) && chosen.row.has_own_hiding() {
                print_progress(&format!(
                    "warning: the removal ends the hiding in {place}, so the player's next score there is shown"
                ));
            }
        }
    }
}

#[derive(Deserialize)]
pub(super) struct CorrectedRow {
    season: String,
    previous: i64,
    score: Option<i64>,
}

pub(super) fn changes_table(rows: Vec<CorrectedRow>, style: ScoreStyle) -> String {
    let rows = rows.into_iter().map(|row| {
        let new = row.score.map_or_else(|| "removed".to_owned(), |score| style.format(score));
        vec![row.season, style.format(row.previous), new]
    });
    format_table(&["SEASON", "OLD", "NEW"], &rows.collect::<Vec<_>>())
}
