//! The restore of one board, as the nodes apply it. The *tool* `leaderboard backup restore-board`
//! makes the board from a backup, and uploads it in log entries. **The board appears whole or not
//! at all.**
//!
//! 1. `Begin` creates a `Staging`, which no reader sees. The index of that entry is the restore's
//!    id.
//! 2. Each `Part` adds a piece of the *staged* board. Meanwhile the *live* board, which clients
//!    see, still takes writes. The writes that the staged board needs too are copied into its
//!    *backlog*.
//! 3. `Finish` applies the backlog to the staged board, and looks for [conflicts](conflict):
//!    effects that nobody has asked for. If there is none, or the restore is forced, the staged
//!    board becomes the live one.
//!
//! So the result is as if the board had appeared at `Begin`. If the nodes end a restore early, they
//! refuse its next step with `RestoreEnded`, and the tool begins again.
//!
//! The board must keep some changes that are newer than the backup, such as the erasure of a
//! player. Each reaches it once: the tool applies the changes from before `Begin`, and the nodes
//! apply the changes that arrive during the upload.
//!
//! Stored logs have these steps, so what they decide must never change. The same holds for the
//! rules of the backlog and the conflicts: [`v7`] has them from version 7 of commands on, and
//! `legacy` for version 6. Only the tool runs `preview`.

pub mod conflict;
mod legacy;
mod preview;
pub mod v7;

use raft_state_machine::LogIndex;

use super::Leaderboard;
use crate::bans::Bans;
use crate::board::{ApplyContext, BoardState};
use crate::discard::drop_in_background;
use crate::hiding::HiddenPlayers;
use crate::log::command::{Action, Command, RestoreStep};
use crate::log::response::Outcomes;
use crate::outcome::{Applied, Outcome, Refusal};
use crate::rules::Ranking;
use crate::staging::{Mode, STAGINGS_MAX, Staging, Terms};
use crate::types::BoardId;

impl Leaderboard {
    /// Applies one step of the restore of the board `name`. `by` describes the step's entry.
    pub(super) fn restore_board(
        &mut self,
        name: &str,
        step: RestoreStep<'_>,
        by: ApplyContext,
    ) -> Outcome {
        // Before version 6 of commands, a snapshot cannot hold a staged board.
        if !self.version.takes_old_data() {
            return Err(Refusal::RestoreEnded);
        }
        match step {
            RestoreStep::Begin { replaces, merges, forces, reserved_bytes } => {
                self.begin_restore(name, Mode { replaces, merges, forces }, reserved_bytes, by)
            }
            RestoreStep::Part { id, number, bytes } => self.stage_part(name, id, number, bytes, by),
            RestoreStep::Finish { id, parts, undo } => {
                self.finish_restore(name, id, parts, undo.is_some(), by)
            }
            RestoreStep::Cancel { id } => {
                // A late cancellation must not end the next restore of the board.
                if self.stagings.get(name).is_some_and(|staging| staging.id == id) {
                    self.drop_staging(name, by);
                }
                Ok(Applied::Done)
            }
        }
    }

    /// Creates the staging. `mode` says whether the restore may replace a live board, whether the
    /// later scores are merged in, and whether the restore is forced despite conflicts.
    fn begin_restore(
        &mut self,
        name: &str,
        mode: Mode,
        reserved_bytes: Option<u64>,
        by: ApplyContext,
    ) -> Outcome {
        self.check_vacant(name, mode.replaces)?;
        // The latest restore wins, so that the tool can run again at once after an interruption.
        self.drop_staging(name, by);
        if self.stagings.len() >= STAGINGS_MAX {
            return Err(Refusal::TooManyBoards);
        }
        let name = BoardId::new(name).expect("it was checked when it was read");
        // The terms fix the memory that the restore may use, and the bans and hidden players with
        // which its backlog begins. A command of version 6 reserves no memory. Its restore has no
        // terms, and so follows the rules of `legacy`.
        let terms = reserved_bytes.map(|reserved_bytes| Terms {
            reserved_bytes,
            bans: self.bans.clone(),
            hidden: self.hidden.clone(),
        });
        self.stagings.insert(name, Staging::new(mode, terms, by));
        Ok(Applied::Done)
    }

    /// Adds the part with this `number` to the restore `id`. Parts are numbered from 0, and
    /// `staging.parts` counts those that have arrived.
    fn stage_part(
        &mut self,
        name: &str,
        id: LogIndex,
        number: u64,
        bytes: &[u8],
        by: ApplyContext,
    ) -> Outcome {
        let staging = self.stagings.get_mut(name).ok_or(Refusal::RestoreEnded)?;
        // The part belongs to another restore, or an earlier part is missing.
        if staging.id != id || number > staging.parts {
            return Err(Refusal::RestoreEnded);
        }
        staging.last_step = by.now;
        // The tool repeats a part if it has got no response.
        if number < staging.parts {
            return Ok(Applied::Done);
        }
        let added = staging.add_part(name, bytes, &mut self.names, by.cluster);
        if added.is_err() {
            // The board may have some rows of the part already.
            self.drop_staging(name, by);
            return Err(Refusal::InvalidPart);
        }
        Ok(Applied::Done)
    }

    /// Makes the staged board the live one, if all its `parts` have arrived. `is_undo` says that
    /// the restore takes back a mistake in the log.
    fn finish_restore(
        &mut self,
        name: &str,
        id: LogIndex,
        parts: u64,
        is_undo: bool,
        by: ApplyContext,
    ) -> Outcome {
        let staging = self.stagings.get(name).ok_or(Refusal::RestoreEnded)?;
        if staging.id != id || staging.parts != parts {
            return Err(Refusal::RestoreEnded);
        }
        let staged = staging.board.clone().ok_or(Refusal::RestoreEnded)?;

        // From here on the restore is over, whether or not its board is accepted.
        let staging = self.take_staging(name, by).expect("it has a board");
        let accepted = self.accept_staged(name, &staging, staged, is_undo, by);
        drop_in_background(staging);
        let mut board = accepted?;
        // The two boards may rank ties differently. But the ranks of a *sealed* season are final.
        // So a season that has the same seal on both boards ranks its ties as on the live board.
        if by.cluster.switches_ranking()
            && let Some(live) = self.boards.get(name)
        {
            board.adopt_sealed_rankings(live);
        }

        // A client that follows the board's changes must not resume from before the restore.
        for (ranking, _) in board.rankings_mut() {
            ranking.start_history_at(by.index);
        }
        if let Some(replaced) = self.boards.insert(board) {
            self.collector.on_rows_dropped(replaced.row_count());
            drop_in_background(replaced);
        }
        Ok(Applied::BoardCreated)
    }

    /// The staged board after its backlog, if it may become the live one.
    fn accept_staged(
        &mut self,
        name: &str,
        staging: &Staging,
        staged: BoardState,
        is_undo: bool,
        by: ApplyContext,
    ) -> Result<BoardState, Refusal> {
        // A client may have created the board during the upload.
        self.check_vacant(name, staging.replaces)?;
        let (board, has_no_conflict) = match &staging.terms {
            // `conclude` is in `v7`.
            Some(terms) => self.conclude(staging, terms, staged, is_undo, by),
            None => legacy::finish(self, staging, staged, by),
        };
        if has_no_conflict || staging.forces { Ok(board) } else { Err(Refusal::RestoreEnded) }
    }

    /// Refuses if a live board has this name, unless the restore may replace it.
    fn check_vacant(&self, name: &str, replaces: bool) -> Result<(), Refusal> {
        if replaces || !self.boards.contains_key(name) { Ok(()) } else { Err(Refusal::BoardExists) }
    }

    /// Ends the restore of this board, if there is one, and returns its staging.
    fn take_staging(&mut self, name: &str, by: ApplyContext) -> Option<Staging> {
        let staging = self.stagings.remove(name)?;
        // The backlog may erase a player whom the staged board has held until now. `last_removal`
        // tells the node that its disk may hold a name that the state no longer has.
        if !staging.backlog().is_empty() {
            self.last_removal = by.index;
        }
        // The collector frees unused names, and some may have been in use only on the staged board.
        self.collector.on_rows_dropped(staging.board.as_ref().map_or(0, BoardState::row_count));
        Some(staging)
    }

    fn drop_staging(&mut self, name: &str, by: ApplyContext) {
        if let Some(staging) = self.take_staging(name, by) {
            drop_in_background(staging);
        }
    }

    /// Copies a command that was just executed into the backlogs that need it, and ends the
    /// restores that cannot go on.
    pub(super) fn update_stagings(
        &mut self,
        command: &Command<'_>,
        outcomes: &Outcomes,
        by: ApplyContext,
    ) {
        if self.stagings.is_empty() {
            return;
        }
        let action = &command.action;
        let sanctions = (&self.bans, &self.hidden);
        let mut ended = Vec::new();
        for (name, staging) in &mut self.stagings {
            let live = self.boards.get(name);
            let goes_on = update_backlog(name, staging, live, sanctions, command, outcomes, by);

            // The restore counts as of `Begin`, so it must not take back a later deletion.
            let is_deleted = outcomes.as_slice() == [Ok(Applied::BoardDeleted)]
                && action.board() == Some(name.as_str());
            if !goes_on || is_deleted || staging.exceeds_limits(by.now) {
                ended.push(name.clone());
            }
        }
        for name in ended {
            self.drop_staging(name.as_str(), by);
        }
    }
}

/// Copies a command that was just executed into the backlog of the board `name`, if the staged
/// board needs it. Returns false if the restore must end.
fn update_backlog(
    name: &BoardId,
    staging: &mut Staging,
    live: Option<&BoardState>,
    sanctions: (&Bans, &HiddenPlayers),
    command: &Command<'_>,
    outcomes: &Outcomes,
    by: ApplyContext,
) -> bool {
    let action = &command.action;
    // A correction is meant for the live board, as its author has read it. It may be wrong for the
    // staged board, so it ends the restore.
    if let Action::CorrectRows { board, .. } | Action::Overwrite { board, .. } = *action {
        let has_changed_live_board =
            board == name.as_str() && outcomes.as_slice().iter().any(Result::is_ok);
        return !has_changed_live_board;
    }
    if is_beyond_backlog(action, outcomes, name, staging, by) {
        return false;
    }
    // At midnight, many entries end the seasons of other boards. They must not fill the backlog.
    if let Action::RollOverBoards { boards } = action
        && !boards.contains(&name.as_str())
    {
        return true;
    }

    // A backlog holds commands of version 7, which lacks `RollOverBoards`. On the backlog's single
    // board, `RollOver` does the same: it ends the seasons that are over.
    let roll_over = Command::from(Action::RollOver);
    let deferred = if let Action::RollOverBoards { .. } = action { &roll_over } else { command };
    let follows_v7 = staging.terms.is_some();
    if follows_v7 {
        v7::defer(name, staging, live, deferred, outcomes, by)
    } else {
        legacy::defer((name, staging), sanctions, live, (&deferred.action, outcomes), by)
    }
}

/// Whether the action has changed the rules of the board `name` in a way that a backlog cannot
/// repeat on the staged board.
fn is_beyond_backlog(
    action: &Action<'_>,
    outcomes: &Outcomes,
    name: &BoardId,
    staging: &Staging,
    by: ApplyContext,
) -> bool {
    // A refused change never reaches the backlog.
    if outcomes.as_slice() != [Ok(Applied::BoardChanged)] {
        return false;
    }
    // The backlog is executed by the rules of version 6. Those would refuse a switch of how ties
    // are ranked, and with it the whole change.
    if by.cluster.switches_ranking() && may_switch_ranking(action, name, staging) {
        return true;
    }
    by.cluster.has_overrides() && needs_version_11(action, name, staging)
}

/// Whether the action may switch the staged board between ordinal and competition ranks, two ways
/// to rank ties. Before the first part, the board's way is unknown, and a switch is assumed.
fn may_switch_ranking(action: &Action<'_>, name: &BoardId, staging: &Staging) -> bool {
    let Action::SetBoard { board, rules, .. } = action else { return false };
    // The counterpart of each of the two ways is the other way.
    let Some(other_way) = rules.ranking.and_then(Ranking::counterpart) else { return false };
    let may_have_other_way =
        staging.board.as_ref().is_none_or(|staged| staged.rules.ranking == other_way);
    *board == name.as_str() && may_have_other_way
}

/// Whether the action changes rules of the staged board that only version 11 handles correctly. A
/// backlog holds commands of version 7. They lack `named_seasons_kept`, and they change `decimals`
/// without checking that the stored scores keep their unit.
fn needs_version_11(action: &Action<'_>, name: &BoardId, staging: &Staging) -> bool {
    let Action::SetBoard { board, rules, .. } = action else { return false };
    // Before its first part, the staged board's decimals are not known.
    let staged_decimals = staging.board.as_ref().map(|staged| staged.rules.decimals);
    let may_change_decimals = rules.decimals.is_some() && rules.decimals != staged_decimals;
    *board == name.as_str() && (may_change_decimals || rules.named_seasons_kept.is_some())
}

#[cfg(test)]
mod pinned_tests;
#[cfg(test)]
mod tests;
