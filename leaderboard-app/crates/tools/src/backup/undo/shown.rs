//! The *shown* rows of a restore: those that the live board has hidden while the restored board
//! ranked them. **Such a row is a conflict unless somebody unhides it later.**
//!
//! The live board may lose a hidden row, for example by a deletion of the board. A comparison at
//! the end of the log would miss that row, so the rows are collected here while the log is run.
//!
//! A ban or a hiding of a player holds for any row of that player. The hiding of a *score* belongs
//! to one row, and is known here by its time. A later row may replace the hidden one, and to unhide
//! the later row does not unhide the earlier score.

use std::collections::{BTreeMap, BTreeSet};

use leaderboard_app_state::board::{Board, Season};
use leaderboard_app_state::hiding::HiddenBy;
use leaderboard_app_state::leaderboard::restore::conflict::Conflict;
use leaderboard_app_state::log::command::Action;
use raft_grpc::Timestamp;

/// The rankings in which one player is shown, by the name of the season (`None` is all time). Each
/// has the times of the hidings of scores that nobody has lifted.
type Rankings = BTreeMap<Option<String>, BTreeSet<Timestamp>>;

#[derive(Default)]
pub(super) struct Shown {
    by_player: BTreeMap<String, Rankings>,
    /// If the current entry may unhide a player: that player's hidden rows before the entry, by
    /// season. The value is the time at which the score itself was hidden, if it was.
    hidden_before: BTreeMap<Option<String>, Option<Timestamp>>,
}

impl Shown {
    /// Adds a shown row. `hidden_by` is what hides the live row, or `None` if a ban has removed it.
    pub(super) fn add(&mut self, conflict: Conflict, hidden_by: Option<&HiddenBy>) {
        if let Some(player) = conflict.player {
            let rankings = self.by_player.entry(player).or_default();
            rankings.entry(conflict.season).or_default().extend(hidden_by.and_then(score_hiding));
        }
    }

    pub(super) fn rename(&mut self, player: &str, to: &str) {
        for (season, hidings) in self.by_player.remove(player).unwrap_or_default() {
            let rankings = self.by_player.entry(to.to_owned()).or_default();
            rankings.entry(season).or_default().extend(hidings);
        }
    }

    /// Remembers the rows that an action may unhide. Call it before the live board gets the action.
    pub(super) fn before(&mut self, live: Option<Board<'_>>, action: &Action<'_>) {
        self.hidden_before.clear();
        let Some(live) = live else { return };
        let Some(player) = unhidden_player(action) else { return };
        for (season, scores) in live.rankings() {
            if let Some(row) = scores.any_row_of(player).filter(|row| row.hidden_by.any()) {
                self.hidden_before.insert(name_of(season), score_hiding(&row.hidden_by));
            }
        }
    }

    /// Forgets the rows that the action has unhidden. Call it after the live board got the action.
    pub(super) fn after(&mut self, live: Option<Board<'_>>, action: &Action<'_>) {
        let Some(live) = live else { return };
        let Some(player) = unhidden_player(action) else { return };
        let Some(rankings) = self.by_player.get_mut(player) else { return };
        for (season, scores) in live.rankings() {
            let name = name_of(season);
            let Some(hiding_before) = self.hidden_before.get(&name) else { continue };
            let Some(hidings) = rankings.get_mut(&name) else { continue };
            let Some(row) = scores.any_row_of(player) else { continue };

            // The action has lifted the hiding of this row's score. The hidings of earlier rows,
            // which this row has replaced, stay.
            if let Some(time) = hiding_before
                && row.hidden_by.score.is_none()
            {
                hidings.remove(time);
            }
            if hidings.is_empty() && !row.hidden_by.any() {
                rankings.remove(&name);
            }
        }
    }

    pub(super) fn conflicts(&self) -> impl Iterator<Item = Conflict> {
        self.by_player.iter().flat_map(|(player, rankings)| {
            rankings.keys().map(|season| Conflict::shown(player, season.as_deref()))
        })
    }
}

fn score_hiding(by: &HiddenBy) -> Option<Timestamp> {
    by.score.as_ref().map(|hiding| hiding.time)
}

fn name_of(season: Option<Season<'_>>) -> Option<String> {
    season.map(|it| it.name().to_owned())
}

fn unhidden_player<'a>(action: &Action<'a>) -> Option<&'a str> {
    match *action {
        Action::UnhideScores { player, .. }
        | Action::UnhidePlayer { player }
        | Action::Unban { player } => Some(player),
        _ => None,
    }
}
