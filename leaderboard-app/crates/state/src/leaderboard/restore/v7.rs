//! The rules of restores that began in version 7 of commands. **What they decide must never
//! change**: logs and snapshots of release 0.1.3 have such restores, and every node must reach the
//! same state from them. Another decision needs a new version of commands, and a new file.
//!
//! The *tool* `backup restore-board` calls these rules too, for its preview. To mend a preview,
//! change `preview.rs`. `pinned_tests.rs` replays logs of release 0.1.3, and fails if a decision
//! differs.
//!
//! The tool uploads a *staged* board, while the *live* board still takes writes. The *first run* is
//! the log as the cluster has applied it, and an action has *counted* if it took effect there.
//! During the upload, `defer` copies what has counted into the staged board's *backlog*. At the
//! last step, `Leaderboard::conclude` executes the backlog on the staged board in a *second run*
//! ([`rerun`]), and compares the result with the live board ([`settled`]). A *conflict* is an
//! effect that nobody has asked for, such as a change of a *seal*, which makes a season's ranks
//! final.
//!
//! A restore that *merges* keeps the later scores. An *undo*, which takes back a mistake in the
//! log, merges too. A restore that does not merge makes a *board of the past*. That board gets no
//! later score, but must not bring back a player who was removed or hidden since.

pub mod rerun;
pub mod settled;

use std::collections::BTreeSet;

use raft_env::sim;

use self::rerun::Rerun;
use self::settled::{Seals, Settled};
use super::conflict::Conflict;
use crate::bans::Bans;
use crate::board::{ApplyContext, Board, BoardState};
use crate::leaderboard::Leaderboard;
use crate::log::codec::Logged;
use crate::log::command::{ALL_TIME_ONLY, Action, Command};
use crate::log::condition::Condition;
use crate::log::response::Outcomes;
use crate::outcome::{Applied, Refusal};
use crate::staging::{Staging, Terms};
use crate::types::BoardId;
use crate::version::Version;

/// Adds to the backlog what the staged board needs of a command that was just executed. Returns
/// false if the restore must end.
pub(super) fn defer(
    name: &BoardId,
    staging: &mut Staging,
    live: Option<&BoardState>,
    command: &Command<'_>,
    outcomes: &Outcomes,
    by: ApplyContext,
) -> bool {
    let Some(action) = counted_part(name, staging.merges, live, &command.action, outcomes) else {
        return true;
    };
    if outcomes.as_slice() == [Ok(Applied::BoardCreated)] {
        // A client has created the board during the upload. If the restore may replace a board, it
        // ends here: the operator has not agreed to replace this new one. Any other restore goes
        // on, and its last step reports that the board exists.
        return !staging.replaces;
    }
    // A correction or a conditional change (`If-Match`) is meant for the live board, as its author
    // has read it. Only the tool's preview can tell whether it suits the staged board too. So such
    // a change ends the restore, by the result at the end of this function.
    let is_correction = matches!(action, Action::SetScore { .. });
    let is_conditional =
        action.board().is_some() && matches!(command.condition, Condition::OneOf(_));
    let mut keep = |action| staging.defer(by, &Command::from(action).encode(Version::V7));
    match action {
        // One by one, so that each fits into a record of a snapshot.
        Action::Submit { board, season, scores } => {
            for score in scores {
                keep(Action::Submit { board, season, scores: vec![score] });
            }
        }
        action => keep(action),
    }
    !is_correction && !is_conditional
}

/// The part of an action that has counted, and that concerns this board, the bans or the hidden
/// players. Only that part may reach a second run: a refused request stays refused. `live` is the
/// board in the first run.
pub(super) fn counted_part<'a>(
    board: &BoardId,
    merges: bool,
    live: Option<&'a BoardState>,
    action: &Action<'a>,
    outcomes: &Outcomes,
) -> Option<Action<'a>> {
    if action.board().is_some_and(|it| it != board.as_str()) {
        return None;
    }
    let outcomes = outcomes.as_slice();
    let has_counted = match (action, outcomes[0]) {
        // A board of the past gets no later score.
        (Action::Vote { .. } | Action::Submit { .. }, _) if !merges => false,
        // Each score of a batch has an outcome of its own.
        (Action::Submit { board, season, scores }, _) => {
            let mut counted = Vec::new();
            for (score, outcome) in scores.iter().zip(outcomes) {
                if outcome.is_ok() {
                    counted.push(*score);
                }
            }
            if counted.is_empty() {
                return None;
            }
            return Some(Action::Submit { board, season: *season, scores: counted });
        }
        // These removals count although they were refused. The live board may have been deleted, so
        // that only the restored board has the player.
        (Action::RemovePlayer { board: None, .. }, Err(Refusal::UnknownPlayer))
        | (Action::RemovePlayer { .. }, Err(Refusal::UnknownBoard)) => true,
        // The callers deal with a deletion or a restore. The other actions change no board.
        (
            Action::DeleteBoard { .. }
            | Action::Restore { .. }
            | Action::SetDisplayName { .. }
            | Action::SetDisplayNames { .. }
            | Action::Note { .. }
            | Action::Compare { .. }
            | Action::TrimKeys { .. }
            | Action::RaiseVersion,
            _,
        ) => false,
        (_, outcome) => outcome.is_ok(),
    };
    if !has_counted {
        return None;
    }
    if merges { Some(action.clone()) } else { Some(resolve_alias(action.clone(), live)) }
}

/// Whether a board of the past follows this action.
///
/// `Ban` is missing on purpose, because it removes scores. The board gets the bans only after the
/// tool has followed the whole log, so a ban that has been lifted by then costs no score.
pub(super) const fn reaches_the_past(action: &Action<'_>) -> bool {
    matches!(
        action,
        Action::RemovePlayer { .. }
            | Action::RemoveFromSeason { .. }
            | Action::RenamePlayer { .. }
            | Action::Unban { .. }
            | Action::HidePlayer { .. }
            | Action::UnhidePlayer { .. }
            | Action::HideScores { .. }
            | Action::UnhideScores { .. }
    )
}

/// Replaces an alias such as `week` by the name of the season that it means on the `live` board. On
/// a board of the past, the alias would mean another season.
fn resolve_alias<'a>(mut action: Action<'a>, live: Option<&'a BoardState>) -> Action<'a> {
    if let Action::HideScores { season: Some(season), .. }
    | Action::UnhideScores { season: Some(season), .. }
    | Action::RemoveFromSeason { season, .. } = &mut action
        && *season != ALL_TIME_ONLY
        && let Some(live) = live
        && let Some(meant) = live.open.iter().find(|open| open.matches_name_or_alias(season))
    {
        *season = &meant.name;
    }
    action
}

/// A staged board that has got its backlog.
struct CaughtUp<'a> {
    board: BoardState,
    conflicts: Vec<Conflict>,
    /// The players whom the backlog has banned, or whose scores it has hidden.
    sanctioned: BTreeSet<&'a str>,
}

impl Leaderboard {
    /// Executes the backlog on the `staged` board. Returns the board, and whether it has no
    /// conflict. `terms` has the bans and hidden players from the restore's first step.
    pub(super) fn conclude(
        &mut self,
        staging: &Staging,
        terms: &Terms,
        staged: BoardState,
        is_undo: bool,
        by: ApplyContext,
    ) -> (BoardState, bool) {
        let CaughtUp { board, mut conflicts, sanctioned } =
            self.redo_backlog(staging, terms, staged.clone(), by);

        // A season's time may be over although no entry has ended the season yet. So copies of both
        // boards advance to the same time before they are compared.
        let settle = |board| {
            let mut settled = Settled::new(board, &self.names);
            settled.advance_by(&self.bans, by);
            settled
        };
        let mut restored = settle(board);
        let live = self.boards.get(&staged.id).cloned().map(settle);
        let live = live.as_ref().map(Settled::board);

        // No known seal may change. The uploaded seals count as known, because the tool has checked
        // them. The live board is noted last, so that its seals win.
        let mut seals = Seals::default();
        seals.note(staged.view(&self.names));
        if let Some(live) = live {
            seals.note(live);
        }
        restored.check_seals(&seals, live);

        // A row that the live board hides must not be ranked, unless an undo intends that.
        if let Some(live) = live {
            let intended = if is_undo {
                self.rows_shown_on_purpose(staged, live, &sanctioned)
            } else {
                Vec::new()
            };
            for row in restored.shown_rows(self, live) {
                if intended.binary_search(&row).is_err() {
                    conflicts.push(row);
                }
            }
        }
        let (board, seal_conflicts) = restored.into_parts();
        (board, conflicts.is_empty() && seal_conflicts.is_empty())
    }

    /// Gives the staged board the bans and hidden players of the first step, and then the backlog.
    fn redo_backlog<'a>(
        &mut self,
        staging: &'a Staging,
        terms: &Terms,
        staged: BoardState,
        by: ApplyContext,
    ) -> CaughtUp<'a> {
        let Terms { bans, hidden, .. } = terms;
        let id = staged.id.clone();
        let mut begun = Settled::new(staged, &self.names);
        // `impose` skips the `followed` bans, which the board has got already. A board that merges
        // has got all bans from the log. Applying one again could hide a row that a moderator has
        // shown since. A board of the past has got no ban yet.
        let followed = if staging.merges { bans } else { &Bans::default() };
        begun.impose(followed, bans, hidden, by);
        let (board, mut conflicts) = begun.into_parts();

        // Rows refer to players by number, so the second run borrows the cluster's table of names.
        let names = std::mem::take(&mut self.names);
        let mut rerun =
            Rerun::new(&id, Some(board), names, bans.clone(), hidden.clone(), staging.merges);
        let mut sanctioned = BTreeSet::new();
        for (then, command) in staging.backlog() {
            sim::probe("a restored board gets a change that came meanwhile");
            let Ok(logged) = Logged::decode(command) else { continue };
            let action = &logged.command.action;
            if let Action::Ban { player, .. } | Action::HideScores { player, .. } = *action {
                sanctioned.insert(player);
            }
            let (_, found) = rerun.redo(action, logged.version, *then);
            conflicts.extend(found);
        }
        let (board, names) = rerun.into_parts();
        self.names = names;
        CaughtUp { board: board.expect("no deletion reaches the board"), conflicts, sanctioned }
    }

    /// The rows that `live` hides and that an undo may rank nevertheless, sorted. The mistake that
    /// is undone may be a hiding. So a row is intended if the uploaded board ranks it already,
    /// before the backlog.
    fn rows_shown_on_purpose(
        &self,
        staged: BoardState,
        live: Board<'_>,
        sanctioned: &BTreeSet<&str>,
    ) -> Vec<Conflict> {
        let mut rows = Settled::new(staged, &self.names).shown_rows(self, live);
        // What a moderator has decided during the upload cannot be the mistake.
        rows.retain(|row| !row.player.as_deref().is_some_and(|player| sanctioned.contains(player)));
        rows.sort_unstable();
        rows
    }
}
