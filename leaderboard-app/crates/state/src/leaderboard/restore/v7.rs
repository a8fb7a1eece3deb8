//! The rules of restores that began in version 7 of commands. **What they decide must never change**:
//! `apply` runs them, logs and snapshots of release 0.1.3 have such restores, and every node must
//! reach the same state from them. Another decision needs a new version of commands, and a new file.
//!
//! That holds although the command's preview calls them too: mend a preview in `preview.rs`.
//! `pinned_tests.rs` replays logs of that release, and fails if a decision differs.
//!
//! The *first run* is the log as the cluster has applied it. During the upload, `defer` copies what
//! has counted there into the backlog. At the last step, `Leaderboard::conclude` executes the backlog
//! on the staged board in a *second run* ([`rerun`]), and compares the two results ([`settled`]).
//!
//! A restore that *merges*, such as an undo, keeps the later scores. Any other restores a *board of the
//! past*, which gets no later score, but must not bring back a player who was removed or hidden since.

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

/// Keeps what the staged board needs of a command. Returns false if the restore must end.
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
        // The operator has not agreed to replace this new board. A restore that replaces nothing goes
        // on, so that its last step can say that the board exists.
        return !staging.replaces;
    }
    // A correction or a conditional change is meant for the live board, as its author has read it. It
    // may be wrong for the staged board, which only the command's preview can tell.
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

/// The part of an action that has counted for this board, the bans or the hidden players. Only that
/// may reach a second run: a request that was refused stays refused. `live` is the first run's board.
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
        // These removals count although they were refused: the player may be only on the deleted board.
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

/// Whether a board of the past follows this action. Bans are missing here, because they remove scores:
/// the board gets them when it is settled, so that a ban that is lifted by then costs nothing.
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

/// On a board of the past, an alias such as `week` would mean another season than on the `live` one.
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
    /// The board after its backlog, and whether it has no conflict.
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

        // A season may be over and not have ended yet, so both boards advance to the same time.
        let settle = |board| {
            let mut settled = Settled::new(board, &self.names);
            settled.advance_by(&self.bans, by);
            settled
        };
        let mut restored = settle(board);
        let live = self.boards.get(&staged.id).cloned().map(settle);
        let live = live.as_ref().map(Settled::board);

        // The command has checked the uploaded seals. The live board comes last, so that its seals win.
        let mut seals = Seals::default();
        seals.note(staged.view(&self.names));
        if let Some(live) = live {
            seals.note(live);
        }
        restored.check_seals(&seals, live);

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
        // A board that merges has followed this log, in which a moderator may have overruled a ban.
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

    /// The hidden rows that an undo may rank, sorted. Its mistake may be a hiding, so these are the rows
    /// that the uploaded board ranks already.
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
