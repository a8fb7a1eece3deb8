//! The result of a rebuild at the end of the log: the restored board, its conflicts with the live
//! board, the record that later undos read, and the description for the operator.
//!
//! The first run (`first`) has applied all entries, and has the *live* board. The second run has
//! left out the *mistake*, and has the restored board. To *settle* that board is to apply the
//! cluster's bans and hidden players to a copy of it. A row is *shown* if the restored board ranks
//! it although the cluster has hidden it.

use leaderboard_app_ops::advice;
use leaderboard_app_ops::advice::Argument::Positional;
use leaderboard_app_state::board::{Board, Season};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::leaderboard::restore::conflict::Conflict;
use leaderboard_app_state::leaderboard::restore::v7::settled::Settled;
use leaderboard_app_state::log::batch::EntryId;
use leaderboard_app_state::log::undo::UndoRecord;
use leaderboard_app_state::ranking::standings::Row;
use leaderboard_app_state::text::{list_some, pluralize, quote_if_needed as quote};
use leaderboard_app_state::types::Score;

use super::{Goal, Rebuild, failure};
use crate::backup::archive::point::format_moment;
use crate::backup::archive::replay::Replay;
use crate::backup::undo::compare::{check_losses, check_rules, check_unhidden};
use crate::backup::undo::conflicts::Conflicts;
use crate::backup::undo::mistake::Mistake;
use crate::exit::Failure;

impl Rebuild {
    /// Checks that the goal was reached, and returns the settled board of the second run.
    ///
    /// # Errors
    /// If the goal cannot be reached, not even with `--force`.
    pub(crate) fn settle(&self, first: &Replay, now: EntryId) -> Result<Settled<'_>, Failure> {
        let id = &self.id;
        if let Some(last) = self.named.last()
            && last > first.last.index
        {
            return Err(failure(format!(
                "there is no entry {last}: the log ends at {}",
                first.last.index
            )));
        }
        if !self.unmatched.is_empty() {
            let entries =
                list_some(self.unmatched.iter().map(u64::to_string), self.unmatched.len());
            return Err(failure(format!(
                "these entries are neither changes of {id} nor bans or hidings, or only repeat an earlier request: {entries}\n\
                 Take the indexes from `leaderboard backup history`. An erasure or a new id cannot be undone."
            )));
        }
        if matches!(self.goal, Goal::Undo(_)) && !self.names_change {
            let mut lines = vec![format!(
                "nothing that these indexes name has counted on {id}, so there is nothing to undo. \
                 Take the indexes from `leaderboard backup history`"
            )];
            lines.extend(self.notes());
            return Err(failure(lines.join("\n")));
        }
        if let Some(entry) = self.obstacle {
            return Err(failure(format!(
                "{id} was deleted or restored later, at {}. To go on as if that had not happened, add {} to --undo. \
                 If it was an undo, and the history does not say what it undid, also add the indexes that it has undone, or those mistakes come back",
                format_moment(entry),
                entry.index
            )));
        }
        let second = self.second.as_ref();
        // A ban or a hiding holds on all boards, and a restore changes only one. If the mistake is
        // such an entry and is not lifted, it would apply to the restored board again.
        if let Some((player, lift)) =
            second.and_then(|it| self.mistake.unlifted(&first.state, it.state()))
        {
            return Err(failure(format!(
                "the ban or hiding of {} still holds, on all boards: lift it first with `{}`",
                quote(player),
                advice::command(lift, &[Positional(&player)])
            )));
        }
        let settled = second.and_then(|it| it.settle(&first.state, now));
        settled.ok_or_else(|| failure(format!("without these entries, there is no board {id}")))
    }

    /// Adds the conflicts between the restored board and the live one to `to`. For a deleted board,
    /// `live` is the board before its deletion.
    pub(crate) fn compare(&self, restored: &Settled<'_>, live: &Settled<'_>, to: &mut Conflicts) {
        match self.goal {
            // Nothing is left out, so nothing can be lost.
            Goal::Last => {}
            // The scores of the past are wanted. But a moderator may since have corrected a hidden
            // score and unhidden it, and then the earlier score must not be ranked.
            Goal::At { .. } => check_unhidden(live.board(), restored.board(), &self.unhidden, to),
            // Only what the mistake has changed may differ.
            Goal::Undo(_) => {
                check_losses(live.board(), restored.board(), &self.mistake, to);
                check_rules(live.board(), restored.board(), &self.mistake, to);
            }
        }
    }

    /// The hidden rows that the restored board would rank, unless what hides them is undone.
    pub(crate) fn shown_rows(
        &self,
        restored: &Settled<'_>,
        cluster: &Leaderboard,
        live: &Settled<'_>,
    ) -> Vec<Conflict> {
        let mut shown = restored.shown_rows(cluster, live.board());
        // A player without a live row is banned, and stays a conflict.
        shown.retain(|it| {
            let Some((season, row)) = row_of(live.board(), it) else { return true };
            !self.undone.pardons(season, &row)
        });
        shown
    }

    /// Of the shown rows that were noted on the way through the log, those that the restored board
    /// still ranks. A row is no conflict if the live board ranks the same score, which is public.
    pub(crate) fn still_shown(
        &self,
        restored: Board<'_>,
        live: Option<Board<'_>>,
    ) -> impl Iterator<Item = Conflict> {
        self.shown.conflicts().filter(move |conflict| {
            let Some(restored_score) = ranked_score(restored, conflict) else { return false };
            let live_score = live.and_then(|live| ranked_score(live, conflict));
            live_score != Some(restored_score)
        })
    }

    /// The record that the restore writes to the log: where the second run began, and which entries
    /// it has left out. A later undo reads it, to leave them out too. Returns `None` if the board
    /// is not simply the result of the log without some entries.
    pub(crate) fn record(&self) -> Option<Vec<u8>> {
        // The board also lacks the entries of a gap, which no record could name.
        if !self.gaps.is_empty() {
            return None;
        }
        match self.goal {
            // To bring a deleted board back is to undo its deletion.
            Goal::Last => {
                let deletion = self.deleted_at?.index;
                Some(UndoRecord::encode(deletion - 1, std::iter::once(deletion..=deletion)))
            }
            Goal::At { .. } => None,
            Goal::Undo(_) => Some(UndoRecord::encode(self.start, self.named.items())),
        }
    }

    /// The words that complete "BOARD is restored …".
    pub(crate) fn describe(&self) -> String {
        let Mistake { scores, entries, .. } = self.mistake;
        match (&self.goal, self.deleted_at) {
            (Goal::Undo(_), _) if scores > 0 => format!("without {}", pluralize(scores, "score")),
            (Goal::Undo(_), _) => format!("without {}", pluralize(entries, "change")),
            (_, Some(deletion)) => format!("as of its deletion at {}", format_moment(deletion)),
            (_, None) => format!("as of {}", format_moment(self.forked_at)),
        }
    }

    /// Notes on effects that the operator may not expect, but that do not stop the restore.
    pub(crate) fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if self.spared > 0 {
            notes.push(format!(
                "a range takes only scores: to undo any of the {} in it, add its index",
                pluralize(self.spared, "other change")
            ));
        }
        for index in self.undos.keys() {
            if self.named.entries.contains(index) {
                notes.push(format!(
                    "entry {index} is an undo: what it has undone comes back, unless that is listed too"
                ));
            }
        }
        if !self.removed.is_empty() {
            let players = list_some(self.removed.iter().map(|it| quote(it)), self.removed.len());
            notes.push(format!("these players were removed later, and stay out: {players}"));
        }
        notes
    }
}

/// The score of the row that a conflict is about, if the board has that row and does not hide it.
fn ranked_score(board: Board<'_>, conflict: &Conflict) -> Option<Score> {
    let (_, row) = row_of(board, conflict)?;
    if row.hidden_by.any() { None } else { Some(row.place.score) }
}

/// The row that a conflict is about, and its season.
pub(super) fn row_of<'a>(
    board: Board<'a>,
    conflict: &Conflict,
) -> Option<(Option<Season<'a>>, Row<'a>)> {
    let (season, scores) = board
        .rankings()
        .find(|(season, _)| season.map(Season::name) == conflict.season.as_deref())?;
    Some((season, scores.any_row_of(conflict.player.as_deref()?)?))
}
