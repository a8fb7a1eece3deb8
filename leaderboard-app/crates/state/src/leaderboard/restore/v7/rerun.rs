//! The second run of a log: executes again, on the restored board, what has counted in the cluster.
//! **What this file decides must never change**, like all of [`v7`](super).
//!
//! The *first run* is the log as the cluster has applied it, and an action has *counted* if it took
//! effect there. A [`Conflict`] is something that the restore would do, and that nobody has asked
//! for. The nodes come here from `redo_backlog` in `v7.rs`, and `backup restore-board` from
//! `preview.rs`, which has the other methods of [`Rerun`].
//!
//! The ordinary state machine executes the actions. The rules here say which of its refusals are
//! conflicts. They also handle two special cases: a score for a closed season, and a rename to an
//! id that is taken.

use super::reaches_the_past;
use crate::bans::Bans;
use crate::board::{ApplyContext, BoardState};
use crate::hiding::HiddenPlayers;
use crate::leaderboard::Leaderboard;
use crate::leaderboard::restore::conflict::{Conflict, Harm};
use crate::log::command::Action;
use crate::log::response::Outcomes;
use crate::outcome::{Applied, Outcome, Refusal};
use crate::ranking::names::Names;
use crate::types::BoardId;
use crate::version::Version;

/// The state of a second run: one board, the bans and the hidden players. They may develop
/// differently than in the cluster.
#[derive(Debug)]
pub struct Rerun {
    /// A state machine with no other board than `id`.
    pub(crate) state: Leaderboard,
    pub(crate) id: BoardId,
    /// Whether later scores count. If not, the board is a *board of the past*: [`Rerun::follow`]
    /// only removes, renames, hides and unhides its players.
    pub(crate) merges: bool,
}

impl Rerun {
    pub(crate) fn new(
        id: &BoardId,
        board: Option<BoardState>,
        names: Names,
        bans: Bans,
        hidden: HiddenPlayers,
        merges: bool,
    ) -> Self {
        let boards = board.into_iter().collect();
        let state = Leaderboard { names, boards, bans, hidden, ..Leaderboard::default() };
        Self { state, id: id.clone(), merges }
    }

    pub(super) fn into_parts(mut self) -> (Option<BoardState>, Names) {
        (self.state.boards.remove(&self.id), self.state.names)
    }

    /// Executes an action that has counted in the first run. Returns the outcome (of several
    /// scores, the first one's), and a conflict for each part that is refused here. A refusal is no
    /// conflict if there was nothing to do.
    pub(crate) fn redo(
        &mut self,
        action: &Action<'_>,
        version: Version,
        by: ApplyContext,
    ) -> (Outcome, Vec<Conflict>) {
        if let Action::RenamePlayer { player, to } = *action {
            return (Ok(Applied::Done), self.rename(player, to, version, by));
        }
        let outcomes = self.state.execute(action, version, by);
        let outcome = outcomes.as_slice()[0];
        let conflicts = match (action, &outcomes) {
            (
                Action::Submit { board, season, scores },
                Outcomes::Single(Err(Refusal::SeasonNotOpen)),
            ) => {
                // The cluster has acknowledged the scores, so they count at least in the rankings
                // that are open.
                let anyway = Action::Submit { board, season: None, scores: scores.clone() };
                let (_, mut conflicts) = self.redo(&anyway, version, by);
                conflicts.push(Conflict::new(Harm::SeasonClosed, None, *season));
                conflicts
            }
            (Action::Submit { scores, .. }, Outcomes::PerScore(outcomes)) => {
                let mut conflicts = Vec::new();
                for (score, outcome) in scores.iter().zip(outcomes) {
                    if outcome.is_err() {
                        conflicts.push(Conflict::new(Harm::Refused, Some(score.player), None));
                    }
                }
                conflicts
            }
            _ if self.has_intended_result(action, outcome) => Vec::new(),
            _ => vec![Conflict::of_action(Harm::Refused, action)],
        };
        (outcome, conflicts)
    }

    /// Whether the action has taken effect here, or was refused only because there was nothing to
    /// do.
    fn has_intended_result(&self, action: &Action<'_>, outcome: Outcome) -> bool {
        let Err(refusal) = outcome else { return true };
        match refusal {
            // There is nothing to remove, to hide or to lift.
            Refusal::UnknownPlayer | Refusal::NotHidden | Refusal::NotBanned => true,
            // Without the board, the player is not on it.
            Refusal::UnknownBoard => matches!(action, Action::RemovePlayer { .. }),
            // A board of the past lacks the seasons that began later.
            Refusal::UnknownSeason => !self.merges && reaches_the_past(action),
            _ => false,
        }
    }

    /// Renames a player without the usual checks. The rename must happen, because later entries use
    /// the new id.
    ///
    /// The first run has made those checks: it found the player, perhaps on another board, and the
    /// id `to` was free. If another player has that id here, that player is removed, which is a
    /// conflict.
    fn rename(
        &mut self,
        player: &str,
        to: &str,
        version: Version,
        by: ApplyContext,
    ) -> Vec<Conflict> {
        if player == to {
            return Vec::new();
        }
        let earlier_owner = Action::RemovePlayer { board: Some(self.id.as_str()), player: to };
        let is_taken = self.state.execute(&earlier_owner, version, by).as_slice()[0].is_ok();
        self.state.move_player(player, to, by);
        if is_taken { vec![Conflict::new(Harm::Displaced, Some(to), None)] } else { Vec::new() }
    }
}
