//! Administrative changes in words, for the nodes' logs and for the history of a backup.

use std::ops::RangeInclusive;

use serde_json::{Map, Value, json};

use crate::board::{Board, SeasonAction, Submission};
use crate::correction::{RowChange, RowCorrection};
use crate::leaderboard::Leaderboard;
use crate::log::command::{ALL_TIME_ONLY, Action, Command, RestoreStep};
use crate::log::response::Response;
use crate::log::undo::UndoRecord;
use crate::outcome::{Applied, Outcome, Refusal};
use crate::text::{
    format_score_as, format_timestamp, list_some, pluralize, quote_if_needed as quote,
};
use crate::types::{BoardId, Score};
use crate::zone::Zone;

/// A board before or after a change.
pub struct BoardSummary {
    players: u64,
    rules: Map<String, Value>,
}

impl BoardSummary {
    /// The board that an action is about to change as a whole.
    pub fn before(state: &Leaderboard, action: &Action<'_>) -> Option<Self> {
        matches!(
            action,
            Action::SetBoard { .. } | Action::DeleteBoard { .. } | Action::Restore { .. }
        )
        .then(|| board_of(state, action).map(Self::of))?
    }

    fn of(board: Board<'_>) -> Self {
        Self { players: board.all_time().len(), rules: rules_of(board) }
    }

    fn changes_since(&self, before: &Self) -> Vec<String> {
        let old = |name| before.rules.get(name).unwrap_or(&Value::Null);
        // A `named_seasons_kept` that equals `seasons_kept` throughout is no rule of its own.
        let keeps_alike =
            |rules: &Map<String, Value>| rules["named_seasons_kept"] == rules["seasons_kept"];
        let has_one_number = keeps_alike(&before.rules) && keeps_alike(&self.rules);
        let rules = self.rules.iter().filter(|(name, new)| {
            old(*name) != *new && !(has_one_number && *name == "named_seasons_kept")
        });
        let mut changes: Vec<_> = rules
            .map(|(name, new)| format!("changed {name} from {} to {new}", old(name)))
            .collect();
        let removed = before.players.saturating_sub(self.players);
        changes.extend((removed > 0).then(|| format!("removed {}", pluralize(removed, "player"))));
        changes
    }
}

/// All rules of a board, by the names that they have in the API.
pub fn rules_of(board: Board<'_>) -> Map<String, Value> {
    let zone = json!({ "time_zone": board.zone().map(Zone::name) });
    let rules = [json!(board.rules()), zone];
    rules.iter().filter_map(Value::as_object).flat_map(Map::clone).collect()
}

/// The record of the undo that this action has completed, if it has.
pub fn undo_record<'a>(action: &Action<'a>, response: &Response) -> Option<UndoRecord<'a>> {
    match (action, response.outcome()) {
        (Action::Restore { step: RestoreStep::Finish { undo, .. }, .. }, Ok(_)) => *undo,
        _ => None,
    }
}

/// An index or a range, as `--undo` takes it.
pub fn format_item(item: RangeInclusive<u64>) -> String {
    let (first, last) = item.into_inner();
    if first == last { first.to_string() } else { format!("{first}..{last}") }
}

/// The board that the action is about, if it exists.
pub fn board_of<'s>(state: &'s Leaderboard, action: &Action<'_>) -> Option<Board<'s>> {
    state.board(&BoardId::new(action.board()?).ok()?)
}

/// The score as the board shows it.
#[must_use]
pub fn format_score(board: Option<Board<'_>>, score: Score) -> String {
    let (format, decimals) = board.map_or_default(|it| (it.rules().format, it.rules().decimals));
    format_score_as(score.get(), format, decimals)
}

/// Whether the game, and not its staff, has named a player.
pub const fn is_routine(command: &Command<'_>) -> bool {
    matches!(command.action, Action::SetDisplayName { .. } | Action::SetDisplayNames { .. })
        && command.provenance.key_name.is_none()
}

/// The change that an administrator's command made, if any. `state` is as it is afterwards.
pub fn describe(
    before: Option<&BoardSummary>,
    state: &Leaderboard,
    action: &Action<'_>,
    response: &Response,
) -> Option<String> {
    let (board, had) = (board_of(state, action), before.map(|it| pluralize(it.players, "player")));
    let change = match (action, response.outcome()) {
        (Action::SetBoard { .. }, Ok(Applied::BoardChanged)) => {
            BoardSummary::of(board?).changes_since(before?).join(", ")
        }
        (Action::SetBoard { .. }, Ok(_)) => "created the board".to_owned(),
        (Action::DeleteBoard { .. }, Ok(_)) => format!("deleted the board, with {}", had?),
        (Action::Restore { .. }, Ok(Applied::BoardCreated)) => {
            let instead = had.map_or_default(|it| format!(" in place of {it}"));
            let undone = undo_record(action, response).map_or_default(|it| {
                format!(
                    ", and undid {}",
                    list_some(it.items().map(format_item), it.items().count())
                )
            });
            format!(
                "restored the board, with {}{instead}{undone}",
                pluralize(board?.all_time().len(), "player")
            )
        }
        (Action::ChangeSeason { season, action, .. }, Ok(_)) => match action {
            SeasonAction::End => format!("ended the season {}", quote(season)),
            SeasonAction::Seal => format!("sealed the season {}", quote(season)),
            _ => format!("reopened the season {}", quote(season)),
        },
        (Action::SetTime { now, back: true }, Ok(_)) => {
            format!("set the time of the boards back to {}", format_timestamp(now.0))
        }
        (Action::Note { text }, Ok(_)) => (*text).to_owned(),
        (Action::CorrectRows { player, rows, .. }, Ok(_)) => {
            let parts = rows.iter().zip(response.outcomes.as_slice());
            let parts = parts.filter_map(|(row, outcome)| describe_row(board, row, *outcome));
            format!(
                "corrected the score of {}: {}",
                quote(player),
                Vec::from_iter(parts).join(", ")
            )
        }
        (Action::Overwrite { season, .. }, _) => {
            match response.outcomes.as_slice().iter().flatten().count() {
                0 => return None,
                scores => describe_overwrite(&pluralize(scores as u64, "score"), season),
            }
        }
        (Action::SetDisplayNames { .. }, _) => {
            let outcomes = response.outcomes.as_slice().iter();
            match outcomes.filter(|it| **it == Ok(Applied::DisplayNameSet(true))).count() {
                0 => return None,
                names => format!("set {}", pluralize(names as u64, "display name")),
            }
        }
        (action, outcome) => describe_moderation(board, action, outcome)?,
    };
    let discarded = response.effects.iter().flat_map(|it| &it.discarded);
    let discarded = discarded.map(|it| format!("discarded the season {}", quote(it)));
    let changes: Vec<_> =
        [change].into_iter().filter(|it| !it.is_empty()).chain(discarded).collect();
    (!changes.is_empty()).then(|| changes.join(", "))
}

/// The words for an overwrite of so many `scores`, such as "2 scores".
pub fn describe_overwrite(scores: &str, season: &str) -> String {
    format!("overwrote {scores}{}", within(Some(season)))
}

/// The words for what an overwrite has made of one player's score, if that row has counted.
pub fn describe_overwritten_row(
    board: Option<Board<'_>>,
    season: &str,
    score: Submission<'_>,
    outcome: Outcome,
) -> Option<String> {
    let action = Action::SetScore { board: "", season: Some(season), score, keeps_metadata: true };
    describe_moderation(board, &action, outcome)
}

/// The words for a seal that a board's rules have made.
pub fn describe_automatic_seal(season: &str) -> String {
    format!("sealed the season {} automatically", quote(season))
}

fn within(season: Option<&str>) -> String {
    match season {
        None => String::new(),
        Some(ALL_TIME_ONLY) => " in the ranking of all time".to_owned(),
        Some(season) => format!(" in the season {}", quote(season)),
    }
}

fn describe_row(
    board: Option<Board<'_>>,
    row: &RowCorrection<'_>,
    outcome: Outcome,
) -> Option<String> {
    let Ok(Applied::Improved(receipt) | Applied::NotImproved(receipt)) = outcome else {
        return None;
    };
    let [from, to] = [receipt.previous?, receipt.score].map(|it| format_score(board, it));
    let place = within(Some(row.season));
    Some(match row.change {
        RowChange::Remove => format!("removed {from}{place}"),
        RowChange::Replace(_) | RowChange::Subtract(_) => format!("from {from} to {to}{place}"),
    })
}

fn describe_moderation(
    board: Option<Board<'_>>,
    action: &Action<'_>,
    outcome: Outcome,
) -> Option<String> {
    let (player, boards) = (quote(action.player()?), |count| pluralize(count, "board"));
    Some(match (action, outcome) {
        (Action::SetScore { season, .. }, Ok(Applied::Improved(it) | Applied::NotImproved(it))) => {
            let from = it.previous.map(|it| format!(" from {}", format_score(board, it)));
            let (from, to) = (from.unwrap_or_default(), format_score(board, it.score));
            format!("set the score of {player}{from} to {to}{}", within(*season))
        }
        (Action::RemoveFromSeason { season, .. }, Ok(_)) => {
            format!("removed {player} from the season {}", quote(season))
        }
        (Action::RemovePlayer { board: Some(_), .. }, Ok(_)) => format!("removed {player}"),
        (Action::RemovePlayer { .. }, Ok(Applied::PlayerRemoved(count))) => {
            format!("erased {player} from {}", boards(count))
        }
        (Action::RemovePlayer { board: None, .. }, Err(Refusal::UnknownPlayer)) => {
            format!("erased {player}, who had no score")
        }
        (Action::RemovePlayer { .. }, Err(Refusal::UnknownBoard)) => {
            format!("removed {player}, while the board was gone")
        }
        (Action::RenamePlayer { to, .. }, Ok(_)) => format!("renamed {player} to {}", quote(to)),
        (Action::Ban { reason, keeps_scores, .. }, Ok(Applied::Banned(count))) => {
            let kept = if *keeps_scores { ", and kept the scores" } else { "" };
            let reason = reason.map_or_default(|it| format!(": {it:?}"));
            format!("banned {player}, who was on {}{kept}{reason}", boards(count))
        }
        (Action::Unban { .. }, Ok(_)) => format!("lifted the ban of {player}"),
        (Action::HidePlayer { reason, .. }, Ok(_)) => format!("hid {player}: {reason:?}"),
        (Action::UnhidePlayer { .. }, Ok(_)) => format!("unhid {player}"),
        (Action::HideScores { season, reason, .. }, Ok(Applied::HidingChanged(count))) => {
            format!("hid {} of {player}{}: {reason:?}", pluralize(count, "score"), within(*season))
        }
        (Action::UnhideScores { season, .. }, Ok(Applied::HidingChanged(count))) => {
            format!("unhid {} of {player}{}", pluralize(count, "score"), within(*season))
        }
        (Action::SetDisplayName { name, locks, .. }, Ok(Applied::DisplayNameSet(true))) => {
            match name {
                Some(name) if *locks => {
                    format!("set the display name of {player} to {name:?}, and locked it")
                }
                Some(name) => format!("set the display name of {player} to {name:?}"),
                None => format!("removed the display name of {player}"),
            }
        }
        _ => return None,
    })
}
