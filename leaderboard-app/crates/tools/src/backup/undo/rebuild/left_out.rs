//! Which entries the second run leaves out. A rebuild runs the log twice: the first run (`first`)
//! applies all entries, and the second run lacks the mistakes.
//!
//! An entry is left out if the operator has *named* it, or if it is *inherited*: an earlier undo
//! has left it out. What such entries have changed is noted, because the restored board may differ
//! from the live one in that. An action has *counted* if it took effect in the first run. A
//! *sanction* is a ban or a hiding of a player on all boards.

use leaderboard_app_state::describe::rules_of;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::leaderboard::restore::v7::rerun::Rerun;
use leaderboard_app_state::log::codec::Logged;
use leaderboard_app_state::log::command::Action;
use leaderboard_app_state::log::response::Response;
use leaderboard_app_state::outcome::{Applied, Refusal};
use leaderboard_app_state::text::{list_some, quote_if_needed as quote};
use raft_grpc::LogIndex;

use super::{Goal, Rebuild, is_submission};
use crate::backup::undo::conflicts::Kind;
use crate::backup::undo::mistake::ImportPart;

impl Rebuild {
    /// Returns whether the second run leaves out an entry that the first run has just applied. If
    /// so, it notes what the entry has changed.
    pub(super) fn leave_out_if_mistake(
        &mut self,
        first: &Leaderboard,
        index: u64,
        logged: &Logged<'_>,
        response: &Response,
    ) -> bool {
        let action = &logged.command.action;
        let is_named = match self.goal {
            // The board of a past moment is wanted. With `--before INDEX`, `mistake` is that index.
            Goal::At { mistake, .. } => {
                mistake == Some(index) && self.match_before_option(first, action)
            }
            Goal::Last | Goal::Undo(_) => self.match_selection(first, index, logged, response),
        };
        let is_inherited =
            self.can_undo(action) && self.inherited.has(index, is_submission(action));
        let is_left_out = is_named || is_inherited;
        if is_left_out {
            self.note_left_out(first, action, response);
        }
        is_left_out
    }

    fn can_undo(&self, action: &Action<'_>) -> bool {
        self.is_for_board(action) || is_sanction(action)
    }

    /// Whether the entry that `--before` names is left out. If so, the rules that it has changed
    /// become part of the mistake.
    fn match_before_option(&mut self, first: &Leaderboard, action: &Action<'_>) -> bool {
        // A hiding stays, because going back in time must never show a hidden score.
        if !self.is_for_board(action) || matches!(action, Action::HideScores { .. }) {
            return false;
        }
        self.add_changed_rules(first);
        true
    }

    /// Whether the operator has named this entry: by its index, by a range, or by an earlier part
    /// of its import. If so, the entry becomes part of the mistake.
    fn match_selection(
        &mut self,
        first: &Leaderboard,
        index: u64,
        logged: &Logged<'_>,
        response: &Response,
    ) -> bool {
        let action = &logged.command.action;
        let is_for_board = self.is_for_board(action);
        let is_listed = self.named.entries.contains(&index) && self.can_undo(action);
        let is_in_range = is_for_board && self.named.has_in_range(index);
        // How often `--undo-file` has this index.
        let mentions = self.named.mentions(index);
        let scores = counted_scores(action, response);
        let import = if is_for_board {
            // An index in `--undo` stands for a whole import, but in `--undo-file` for one entry.
            let names_import = is_listed && mentions == 0;
            self.mistake.continue_import(logged.command.provenance, scores, names_import)
        } else {
            ImportPart::No
        };
        let is_import_part = matches!(import, ImportPart::Undone { .. });

        // A range takes only scores, so that the work of moderators in that time stays.
        let is_named = is_listed || is_import_part || (is_in_range && is_submission(action));
        if !is_named {
            // The operator is told how many changes in a range stay. The steps that only upload a
            // restored board are no changes: only the last step of a restore is one.
            let is_upload =
                matches!(action, Action::Restore { .. }) && response.outcome() == Ok(Applied::Done);
            if is_in_range && has_counted(response) && !is_upload {
                self.spared += 1;
            }
            return false;
        }
        self.unmatched.remove(&index);
        if is_import_part {
            // This undo writes its named entries to the log, where later undos inherit them. So
            // each part of the import must be among them.
            self.named.entries.insert(index);
        }

        // It is a conflict if more or less goes than the operator can expect.
        let surprise = match import {
            ImportPart::Undone { warning } => warning,
            ImportPart::No if is_listed && !is_in_range => {
                unexpected_scores(first, action, LogIndex(index), mentions, scores)
            }
            ImportPart::No => None,
        };
        if let Some(surprise) = surprise {
            self.conflicts.add(Kind::Extent, || format!("entry {index} {surprise}"));
        }
        self.add_to_mistake(first, action, response);
        true
    }

    fn add_to_mistake(&mut self, first: &Leaderboard, action: &Action<'_>, response: &Response) {
        let live = first.board(&self.id);
        // A removal that was refused because the board was deleted is a change all the same: the
        // second run may have the board, and would remove the player from it.
        let is_removal_without_board = matches!(action, Action::RemovePlayer { .. })
            && response.outcome() == Err(Refusal::UnknownBoard);
        if has_counted(response) || is_removal_without_board {
            self.names_change = true;
        }
        if has_counted(response) {
            self.mistake.add(action, counted_scores(action, response), live);
        }
        // A restore names no players, so only the two boards tell whose rows it has changed.
        if matches!(action, Action::Restore { .. })
            && let Some(with) = live
            && let Some(without) = self.second.as_ref().and_then(Rerun::board)
        {
            self.mistake.add_restore(without, with);
        }
        self.add_changed_rules(first);
    }

    /// Adds the rules that the current entry has changed to the mistake.
    fn add_changed_rules(&mut self, first: &Leaderboard) {
        if let Some(before) = self.rules_before.take()
            && let Some(live) = first.board(&self.id)
        {
            self.mistake.add_rules(&before, &rules_of(live));
        }
    }

    /// Notes the effects of leaving out an entry, whether it is named or inherited.
    fn note_left_out(&mut self, first: &Leaderboard, action: &Action<'_>, response: &Response) {
        // The second run would apply even a removal that was refused because the board was deleted.
        if has_counted(response) || matches!(action, Action::RemovePlayer { .. }) {
            self.has_diverged = true;
        }
        // To leave out a hiding is to unhide.
        if let Action::HideScores { player, .. } | Action::HidePlayer { player, .. } = *action {
            self.unhidden.insert(player.to_owned());
        }
        // The rows that a left-out action has hidden may be ranked again. The exception is a
        // sanction that the second run has anyway, because it has hidden nothing by mistake.
        let repeats = self.second.as_ref().is_some_and(|it| is_in_force(action, it.state()));
        if has_counted(response) && !is_submission(action) && !repeats {
            let submitted_scores = 0;
            self.undone.add(action, submitted_scores, first.board(&self.id));
        }
    }
}

fn has_counted(response: &Response) -> bool {
    response.outcomes.as_slice().iter().any(Result::is_ok)
}

fn counted_scores(action: &Action<'_>, response: &Response) -> u64 {
    let counted = response.outcomes.as_slice().iter().filter(|outcome| outcome.is_ok()).count();
    // An action without scores has an outcome too.
    counted.min(action.scores().len()) as u64
}

/// A sanction concerns all boards, and can be undone for each board on its own.
const fn is_sanction(action: &Action<'_>) -> bool {
    matches!(action, Action::Ban { .. } | Action::HidePlayer { .. })
}

/// Whether the action is a sanction that would hide no further row in this state.
fn is_in_force(action: &Action<'_>, state: &Leaderboard) -> bool {
    match *action {
        Action::Ban { player, keeps_scores, .. } => {
            // Only a ban that keeps the scores hides rows. Any other ban removes them from the open
            // rankings. So the new ban hides more only if it alone keeps the scores.
            state.ban_of(player).is_some_and(|ban| ban.keeps_scores || !keeps_scores)
        }
        Action::HidePlayer { player, .. } => state.hiding_of(player).is_some(),
        _ => false,
    }
}

/// A warning if leaving out this entry removes scores that the operator may not expect. The entry
/// is not undone as a part of an import. `mentions` is how often `--undo-file` has its index, and
/// `scores` is how many of its scores have counted.
fn unexpected_scores(
    first: &Leaderboard,
    action: &Action<'_>,
    index: LogIndex,
    mentions: u64,
    scores: u64,
) -> Option<String> {
    match scores {
        // `backup history` lists the automatic seal of a season under the index of the score that
        // has set it off. So the operator may have meant the seal.
        1 if first.new_seals(action, index).next().is_some() => {
            Some("is a player's score, which goes, while its automatic seal stays".to_owned())
        }
        // A batch goes whole, even if the operator has picked only some of its scores.
        2.. if mentions < scores => {
            let players =
                list_some(action.scores().iter().map(|it| quote(it.player)), action.scores().len());
            Some(format!("has {scores} scores, and all of them go ({players})"))
        }
        _ => None,
    }
}
