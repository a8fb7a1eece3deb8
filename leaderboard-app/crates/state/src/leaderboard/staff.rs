//! Notes which players, boards and seasons an entry of the *staff* (moderators and administrators)
//! has changed.
//!
//! A moderator who reads a player gets the *player's tag*, and can make a change conditional on it.
//! The tag fails if staff has since changed that player, or the board or season that the change
//! names. Ordinary submissions do not make it fail. A *row's tag* is stricter: it fails whenever
//! that one score changes.
//!
//! The [conditions](super::condition) read what this file notes, and stored logs have such
//! conditions. So what this file notes must never change.

use std::sync::Arc;

use super::Leaderboard;
use crate::board::{ApplyContext, SeasonEnd};
use crate::log::command::{Action, Command};
use crate::log::response::Outcomes;
use crate::outcome::Applied;
use crate::rules::Rules;
use crate::staff_changes::{StaffChange, Subject};

/// A board before a change of its rules.
pub(super) struct BoardBefore {
    rules: Rules,
    /// The open seasons whose time is not over. The entry may discard a season that is over, and
    /// begin a new season under the same name. That name must then count as new.
    lasting_seasons: Vec<Arc<str>>,
}

impl Leaderboard {
    /// The board whose rules the action is about to change; `None` for any other action, and for a
    /// board that does not exist yet.
    pub(super) fn board_before(
        &self,
        action: &Action<'_>,
        by: ApplyContext,
    ) -> Option<BoardBefore> {
        let Action::SetBoard { board, .. } = *action else { return None };
        let board = self.boards.get(board)?;
        let is_over = |end| matches!(end, SeasonEnd::Planned(time) if time <= by.now);
        let lasting = board.open.iter().filter(|season| !is_over(season.until));
        let lasting_seasons = lasting.map(|season| Arc::clone(&season.name)).collect();
        Some(BoardBefore { rules: board.rules.clone(), lasting_seasons })
    }

    /// Notes the players, boards and seasons that a command has just changed, other than by a
    /// submission. `before` is what `board_before` has returned for the command.
    pub(super) fn note_staff_changes(
        &mut self,
        command: &Command<'_>,
        outcomes: &Outcomes,
        before: Option<BoardBefore>,
        by: ApplyContext,
    ) {
        let action = &command.action;
        // Before version 11 of commands, conditions read an older kind of record.
        if !by.cluster.has_player_tags() {
            self.note_revisions(action, outcomes.as_slice()[0], by);
            return;
        }

        // A refused command has changed nothing. But an erasure, the removal of a player from all
        // boards, is noted even if it is refused because it finds no score.
        let is_erasure = matches!(action, Action::RemovePlayer { board: None, .. });
        if !is_erasure && !outcomes.as_slice().iter().any(Result::is_ok) {
            return;
        }
        match *action {
            Action::RenamePlayer { player, to } => {
                self.note_staff_change(Subject::Player(player), by);
                self.note_staff_change(Subject::Player(to), by);
            }
            // The game's server sets display names too, and is not staff. A command from staff is
            // recognized by its permission to replace a locked name.
            Action::SetDisplayName { .. } if !command.overrides.replaces_locked_name => {}
            // A game's server with an administrator's key has that permission too, and may send the
            // same name at each login. So an unchanged name is not noted.
            Action::SetDisplayName { .. } if is_name_unchanged(outcomes) => {}
            Action::DeleteBoard { board } | Action::Overwrite { board, .. } => {
                self.note_staff_change(Subject::Board(board), by);
            }
            // Only the last step of a restore has this outcome, and replaces the board.
            Action::Restore { board, .. } if outcomes.as_slice() == [Ok(Applied::BoardCreated)] => {
                self.note_staff_change(Subject::Board(board), by);
            }
            Action::SetBoard { board, .. } | Action::ChangeSeason { board, .. } => {
                self.note_rules_or_season_change(board, before, by);
            }
            // These can begin a day of any board a second time, under the same name.
            Action::SetTime { back: true, .. } | Action::RenewZone { .. } => {
                self.note_staff_change(Subject::AllBoards, by);
            }
            _ => {
                // A submission has no `player()`, and so is not noted.
                if let Some(player) = action.player() {
                    self.note_staff_change(Subject::Player(player), by);
                }
            }
        }
    }

    /// Notes a change of rules or seasons, if afterwards a row may not be the one that a moderator
    /// saw. `before` is `None` unless the rules of an existing board were changed.
    fn note_rules_or_season_change(
        &mut self,
        name: &str,
        before: Option<BoardBefore>,
        by: ApplyContext,
    ) {
        let Some(board) = self.boards.get(name) else { return };
        let effects = board.season_changes_at(by.index);
        let has_dropped_rows = effects.is_some_and(|effects| !effects.dropped.is_empty());
        let mut rules_affect_rows = false;
        let mut new_seasons = Vec::new();
        if let Some(BoardBefore { rules, lasting_seasons }) = before {
            // A board with a capacity drops its last rows, and a player's tag does not notice that.
            // So the conditions accept that tag for a subtraction only on a board without a
            // capacity. A tag from the time with a capacity must not pass once the capacity is
            // gone.
            let loses_capacity = rules.capacity.is_some() && board.rules.capacity.is_none();
            // With other decimals, the same stored number means another score.
            let changes_unit = rules.decimals != board.rules.decimals;
            // A new calendar can move rows into another day.
            let changes_calendar = !rules.has_same_calendar(&board.rules);
            rules_affect_rows = loses_capacity || changes_unit || changes_calendar;

            new_seasons.extend(board.open.iter().map(|season| Arc::clone(&season.name)));
            new_seasons.retain(|season| !lasting_seasons.contains(season));
        }

        if has_dropped_rows || rules_affect_rows {
            self.note_staff_change(Subject::Board(name), by);
        }
        // A new season may have the name of an earlier season that the moderator saw.
        for season in &new_seasons {
            self.note_staff_change(Subject::Season { board: name, season }, by);
        }
    }

    fn note_staff_change(&mut self, subject: Subject<'_>, by: ApplyContext) {
        self.staff_changes.note(subject, StaffChange { index: by.index, time: by.now });
    }
}

fn is_name_unchanged(outcomes: &Outcomes) -> bool {
    let has_changed = false;
    outcomes.as_slice() == [Ok(Applied::DisplayNameSet(has_changed))]
}
