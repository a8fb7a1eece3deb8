//! The way of one entry through a rebuild, which runs the log twice. The first run (`first`)
//! applies all entries and has the *live* board. The second run makes the restored board.
//!
//! The replay calls `before`, applies the entry to the first run, and calls `applied`. There the
//! second run *follows* the entry, or *skips* it as a mistake. An action has *counted* if it took
//! effect in the first run. A *gap* is a part of the log that the backup lacks. A *seal* makes the
//! ranks of a season final. A row is *shown* if the second run ranks it although the live board
//! hides it. A *conflict* is any unwanted effect of the restore, such as a shown row.
//!
//! The goal is the last board of that name (`Goal::Last`), the board at a past moment (`Goal::At`),
//! or the board without the entries that the operator has *named* (`Goal::Undo`).

use leaderboard_app_state::describe::{rules_of, undo_record};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::leaderboard::restore::v7::rerun::Rerun;
use leaderboard_app_state::log::batch::EntryId;
use leaderboard_app_state::log::codec::Logged;
use leaderboard_app_state::log::command::{Action, RestoreStep};
use leaderboard_app_state::log::response::Response;
use leaderboard_app_state::outcome::Applied;
use raft_grpc::LogIndex;

use super::{EarlierUndo, Goal, Rebuild, is_submission};
use crate::backup::archive::point::format_gap;
use crate::backup::archive::replay::Observer;
use crate::backup::undo::conflicts::NO_SINGLE_ENTRY;
use crate::exit::Failure;

impl Observer for Rebuild {
    fn before(&mut self, first: &Leaderboard, entry: EntryId, logged: &Logged<'_>) {
        if entry.index <= self.start {
            return;
        }
        if self.second.is_none() {
            self.fork(first);
        }
        if self.is_behind_gap {
            self.catch_up_after_gap(first, entry);
        }

        // `applied` needs to know which rules the entry has changed, and which rows it has
        // unhidden.
        let action = &logged.command.action;
        let live = first.board(&self.id);
        let may_change_rules = self.is_for_board(action) && !is_submission(action);
        self.rules_before = if may_change_rules { live.map(rules_of) } else { None };
        self.shown.before(live, action);

        // Compare the runs before the live board is deleted or replaced, because the end of the log
        // would not show that board's conflicts. A restore with an `undo` record is exempt: the
        // second run leaves out the same mistake, and so reaches the same result.
        let may_replace_board = self.is_for_board(action)
            && matches!(
                action,
                Action::DeleteBoard { .. }
                    | Action::Restore { step: RestoreStep::Finish { undo: None, .. }, .. }
            );
        self.interim = None;
        if may_replace_board {
            self.interim = self.compare_before(first, entry);
            let all_players = None;
            self.note_shown(first, entry, all_players);
        } else if self.named.entries.contains(&entry.index) && !is_submission(action) {
            // The mistake may take hidden rows from the live board, which the second run may rank.
            self.note_shown(first, entry, action.player());
        }
    }

    fn applied(
        &mut self,
        first: &Leaderboard,
        entry: EntryId,
        logged: &Logged<'_>,
        response: &Response,
    ) -> Result<(), Failure> {
        if entry.index <= self.start {
            return Ok(());
        }
        let action = &logged.command.action;
        if response.replayed {
            // A repeated request changes nothing. The operator may still name it together with its
            // original, so it must not be reported as an index that matches no change.
            let original = response.position.index;
            let has_scores = self.is_for_board(action) && is_submission(action);
            if self.named.has(original.0, has_scores) {
                self.unmatched.remove(&entry.index);
            }
            self.skip(first, entry, action);
            return Ok(());
        }

        self.note_undo(entry, action, response);
        if response.outcome().is_ok() {
            self.note_counted(entry, action);
        }
        if self.leave_out_if_mistake(first, entry.index, logged, response) {
            self.skip(first, entry, action);
        } else {
            self.follow(first, entry, logged, response);
        }
        Ok(())
    }

    fn gap(&mut self, from: EntryId, to: EntryId) -> Result<(), Failure> {
        // The same gap may be reported again. It is noted once, and only if the second run has to
        // cross it.
        if self.last_gap_end < to.index && self.start < to.index {
            self.gaps.push(format_gap(from, to));
            self.gap_after.get_or_insert(from.index);
            self.last_gap_end = to.index;
            self.is_behind_gap = true;
        }
        Ok(())
    }

    fn undecided(&mut self, entry: EntryId, logged: &Logged<'_>) {
        if let Some(second) = &mut self.second {
            second.follow_undecided(entry, logged);
        }
    }
}

impl Rebuild {
    fn second_run(&mut self) -> &mut Rerun {
        self.second.as_mut().expect("it has begun before this entry")
    }

    /// Takes over the bans, hidden players and seals of the first run. The entries of a gap are
    /// lost, but the state after the gap has these results of them.
    fn catch_up_after_gap(&mut self, first: &Leaderboard, entry: EntryId) {
        self.is_behind_gap = false;
        let found = self.second_run().resynchronize(first, entry);
        self.conflicts.add_all(found, NO_SINGLE_ENTRY);
        if let Some(live) = first.board(&self.id) {
            self.seals.note(live);
        }
    }

    /// Remembers the entry if it ends an undo of the board.
    fn note_undo(&mut self, entry: EntryId, action: &Action<'_>, response: &Response) {
        if self.is_for_board(action)
            && let Some(record) = undo_record(action, response)
        {
            let undo = EarlierUndo { start: record.start(), named: record.items().collect() };
            let is_new = self.undos.insert(entry.index, undo).is_none();
            // This pass has not left out the mistake of a new undo, so it must be repeated. For
            // `Goal::Last`, the second run simply begins again from the result of that undo.
            if is_new && !matches!(self.goal, Goal::Last) {
                self.is_outdated = true;
            }
        }
    }

    /// Keeps track of an action that has counted, whether or not the second run gets it.
    fn note_counted(&mut self, entry: EntryId, action: &Action<'_>) {
        // If `before` has compared the runs, this action has deleted or replaced the live board, so
        // the result of that comparison holds.
        if let Some(interim) = self.interim.take() {
            self.conflicts = interim.conflicts;
            self.seals = interim.seals;
        }
        let is_for_board = self.is_for_board(action);
        match *action {
            Action::Restore { step: RestoreStep::Begin { .. }, .. } if is_for_board => {
                self.last_begin = entry.index;
            }
            Action::UnhideScores { player, .. } if is_for_board => {
                self.unhidden.insert(player.to_owned());
            }
            Action::UnhidePlayer { player } => {
                self.unhidden.insert(player.to_owned());
            }
            // The comparison at the end knows a player only by the latest id.
            Action::RenamePlayer { player, to } => {
                self.mistake.rename(player, to);
                self.undone.rename(player, to);
                self.shown.rename(player, to);
                if self.unhidden.remove(player) {
                    self.unhidden.insert(to.to_owned());
                }
            }
            _ => {}
        }
    }

    /// Takes the second run past an entry that it leaves out.
    fn skip(&mut self, first: &Leaderboard, entry: EntryId, action: &Action<'_>) {
        self.second_run().skip(first, entry);
        self.note_seals(first, entry.index, action);
    }

    /// Gives the second run an entry that stays.
    fn follow(
        &mut self,
        first: &Leaderboard,
        entry: EntryId,
        logged: &Logged<'_>,
        response: &Response,
    ) {
        let action = &logged.command.action;
        if response.outcome().is_ok() {
            // A ban or hiding that stays limits the undoing of an earlier one.
            self.undone.end_pardon(action, LogIndex(entry.index));
            self.shown.after(first.board(&self.id), action);
            self.note_removal(action);
        }

        // The last step of a restore has the outcome `BoardCreated` too.
        let has_replaced_board = self.is_for_board(action)
            && matches!(response.outcome(), Ok(Applied::BoardCreated | Applied::BoardDeleted));
        if has_replaced_board {
            match (&self.goal, action) {
                // The second run keeps the deleted board. It is the wanted one, unless a later
                // entry creates a board of that name.
                (Goal::Last, Action::DeleteBoard { .. }) => self.deleted_at = Some(entry),
                // This new board is the last one of that name, so the second run begins from it.
                (Goal::Last, _) => {
                    self.fork(first);
                    self.forked_at = entry;
                    self.deleted_at = None;
                    return;
                }
                // Nothing is left out yet, so the second run can as well begin after this entry.
                (Goal::Undo(_), _) if !self.has_diverged => {
                    self.fork(first);
                    return;
                }
                // The board with the mistake is gone, so the operator must say which board is
                // wanted. An earlier undo is no obstacle: its log entry says what to leave out.
                (Goal::Undo(_), Action::DeleteBoard { .. } | Action::Restore { .. })
                    if !self.undos.contains_key(&entry.index) =>
                {
                    self.obstacle.get_or_insert(entry);
                }
                _ => {}
            }
        }

        let found = self.second_run().follow(first, entry, logged, response);
        self.conflicts.add_all(found, Some(entry.index));
        self.note_seals(first, entry.index, action);
    }

    /// Notes a player whom this action removes from a board of the past. The operator is told,
    /// because the board had that player at the wanted moment.
    fn note_removal(&mut self, action: &Action<'_>) {
        if matches!(self.goal, Goal::At { .. })
            && self.is_for_board(action)
            && let Action::RemovePlayer { board: Some(_), player } = *action
            && let Some(board) = self.second.as_ref().and_then(Rerun::board)
            && board.rankings().any(|(_, scores)| scores.score_of(player).is_some())
        {
            self.removed.push(player.to_owned());
        }
    }

    /// Notes the new seals of the live board at once, because their season or board may be gone at
    /// the end of the log. The second run takes over each seal whose ranks it has too.
    fn note_seals(&mut self, first: &Leaderboard, index: u64, action: &Action<'_>) {
        let has_seals =
            first.new_seals(action, LogIndex(index)).any(|it| *it.board.id() == self.id);
        // A restored board brings its seals with it.
        let is_restore = self.is_for_board(action)
            && matches!(action, Action::Restore { step: RestoreStep::Finish { .. }, .. });
        if (has_seals || is_restore)
            && let Some(live) = first.board(&self.id)
            && let Some(second) = &mut self.second
        {
            self.seals.note(live);
            second.keep_seals(live, self.keeps_seals_through);
        }
    }
}
