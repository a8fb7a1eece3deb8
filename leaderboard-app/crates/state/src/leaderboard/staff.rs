//! Which entries are changes by staff, and so make the tags of players fail. The
//! [conditions](super::condition) read what this file notes, so it is frozen with them.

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
    /// Those that are open, and whose time is not over. The same entry may discard the others, and
    /// begin a new season under such a name.
    lasting_seasons: Vec<Arc<str>>,
}

impl Leaderboard {
    /// The board whose rules the action is about to change.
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

    /// Notes the players, boards and seasons that a command has just changed, other than by a submission.
    pub(super) fn note_staff_changes(
        &mut self,
        command: &Command<'_>,
        outcomes: &Outcomes,
        before: Option<BoardBefore>,
        by: ApplyContext,
    ) {
        let action = &command.action;
        if !by.cluster.has_player_tags() {
            self.note_revisions(action, outcomes.as_slice()[0], by);
            return;
        }
        // An erasure is final even if it finds no score.
        let is_erasure = matches!(action, Action::RemovePlayer { board: None, .. });
        if !is_erasure && !outcomes.as_slice().iter().any(Result::is_ok) {
            return;
        }
        match *action {
            Action::RenamePlayer { player, to } => {
                self.note_staff_change(Subject::Player(player), by);
                self.note_staff_change(Subject::Player(to), by);
            }
            // Only a moderator has this override. The game's server sets names too.
            Action::SetDisplayName { .. } if !command.overrides.replaces_locked_name => {}
            // A game's server with an administrator's key may send the same name at each login.
            Action::SetDisplayName { .. }
                if outcomes.as_slice() == [Ok(Applied::DisplayNameSet(false))] => {}
            Action::DeleteBoard { board } | Action::Overwrite { board, .. } => {
                self.note_staff_change(Subject::Board(board), by);
            }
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
                if let Some(player) = action.player() {
                    self.note_staff_change(Subject::Player(player), by);
                }
            }
        }
    }

    /// Notes a change of rules or seasons after which a row may not be the one that a moderator saw.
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
            // While it had a capacity, submissions may have dropped rows. From now on, a subtraction
            // no longer needs the row's tag, which would notice that.
            let loses_capacity = rules.capacity.is_some() && board.rules.capacity.is_none();
            // The same number now means another score.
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
        for season in &new_seasons {
            self.note_staff_change(Subject::Season { board: name, season }, by);
        }
    }

    fn note_staff_change(&mut self, subject: Subject<'_>, by: ApplyContext) {
        self.staff_changes.note(subject, StaffChange { index: by.index, time: by.now });
    }
}
