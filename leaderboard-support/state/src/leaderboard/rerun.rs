//! The second run of a log, on one board. **It has no rules of its own**: the first run decides what
//! has counted, and the state machine executes that again. A restore begins it in the command that
//! makes the board, and the nodes continue it for the time of the upload.

use std::collections::BTreeMap;

use raft_state_machine::{LogIndex, Timestamp};

use super::Leaderboard;
use super::settled::{Conflict, Harm, Settled};
use crate::bans::Bans;
use crate::board::{ApplyContext, Board, BoardState};
use crate::hiding::HiddenPlayers;
use crate::log::batch::EntryId;
use crate::log::codec::Logged;
use crate::log::model::{ALL_TIME_ONLY, Action};
use crate::log::response::{Outcomes, Response};
use crate::outcome::{Applied, Outcome, Refusal};
use crate::ranking::names::Names;
use crate::types::BoardId;
use crate::version::Version;

/// One board, with the bans and the hidden players, on another course than the cluster.
#[derive(Debug)]
pub struct Rerun {
    /// Has no other board.
    state: Leaderboard,
    id: BoardId,
    /// Whether later scores count. If not, [`Rerun::follow`] leaves the board in its past, and only
    /// takes players out of it or out of sight.
    merges: bool,
}

impl Rerun {
    /// Begins where the first run is, which need not have the board yet.
    #[must_use]
    pub fn fork(first: &Leaderboard, id: &BoardId, merges: bool) -> Self {
        let sanctions = (first.bans.clone(), first.hidden.clone());
        Self::new(id, first.boards.get(id).cloned(), first.names.clone(), sanctions, merges)
    }

    pub(super) fn new(
        id: &BoardId,
        board: Option<BoardState>,
        names: Names,
        (bans, hidden): (Bans, HiddenPlayers),
        merges: bool,
    ) -> Self {
        let boards = BTreeMap::from_iter(board.map(|board| (id.clone(), board)));
        let state = Leaderboard { names, boards, bans, hidden, ..Leaderboard::default() };
        Self { state, id: id.clone(), merges }
    }

    pub(super) fn into_parts(mut self) -> (Option<BoardState>, Names) {
        (self.state.boards.remove(&self.id), self.state.names)
    }

    /// The state of the second run, to look at.
    #[must_use]
    pub const fn state(&self) -> &Leaderboard {
        &self.state
    }

    /// The board as it is now.
    #[must_use]
    pub fn board(&self) -> Option<Board<'_>> {
        self.state.board(&self.id)
    }

    /// A copy of the board under the bans and hidden players of the first run.
    #[must_use]
    pub fn settle(&self, first: &Leaderboard, entry: EntryId) -> Option<Settled<'_>> {
        let mut board = self.state.boards.get(&self.id)?.clone();
        if let Some(live) = first.boards.get(&self.id).filter(|_| self.merges) {
            board.created = live.created; // The keys of the latest imports derive from it.
        }
        let mut settled = Settled::new(board, &self.state.names);
        settled.impose(&self.state.bans, (&first.bans, &first.hidden), first.context_at(entry));
        Some(settled)
    }

    /// Takes over the bans and hidden players of the first run, after a part of the log that is missing.
    pub fn resynchronize(&mut self, first: &Leaderboard, entry: EntryId) -> Vec<Conflict> {
        let mut settled = self.settle(first, entry);
        settled.iter_mut().for_each(|it| it.move_to(first, entry));
        let (board, conflicts) = settled.map(Settled::into_parts).unzip();
        self.state.boards.extend(board.map(|board| (self.id.clone(), board)));
        (self.state.bans, self.state.hidden) = (first.bans.clone(), first.hidden.clone());
        conflicts.unwrap_or_default()
    }

    /// Leaves out an entry that the first run has just applied. Its time passes all the same.
    pub fn skip(&mut self, first: &Leaderboard, entry: EntryId) {
        let by = self.context(first, entry);
        // A season that is over ends at the first entry that concerns its board, here as there.
        let has_passed =
            first.boards.get(&self.id).is_none_or(|live| live.next_season_deadline() > by.now);
        if has_passed {
            let _ = self.state.board_for_write(self.id.as_str(), by);
        }
    }

    /// Follows an entry that the first run has just applied, with this response.
    pub fn follow(
        &mut self,
        first: &Leaderboard,
        entry: EntryId,
        Logged { command, version, .. }: &Logged<'_>,
        response: &Response,
    ) -> Vec<Conflict> {
        let (by, live) = (self.context(first, entry), first.boards.get(&self.id));
        let counted =
            counted_part(&self.id, self.merges, live, &command.action, &response.outcomes);
        let is_followed = |action: &Action<'_>| match response.outcome() {
            _ if response.replayed => false,
            _ if !self.merges => reaches_the_past(action),
            // The board that stays in the second run stands for the new one.
            Ok(Applied::BoardCreated) => self.board().is_none(),
            _ => true,
        };
        let Some(action) = counted.filter(is_followed) else {
            self.skip(first, entry);
            return Vec::new();
        };
        if let Action::RenamePlayer { player, .. } = action
            && !self.merges
            && first.bans.contains(player)
        {
            // The ban stays with the old id, and would not find the rows later.
            self.state.execute(&Action::plain_ban(player), *version, by);
        }
        let premise_fails = self.merges
            && action.board().is_some()
            && !matches!(action, Action::SetScore { .. })
            && !self.state.condition_holds(command);
        let (outcome, mut conflicts) = self.redo(&action, *version, by);
        if premise_fails {
            conflicts.push(Conflict::of_action(Harm::Conditional, &action));
        }
        if matches!(action, Action::SetScore { .. })
            && corrects_another_row(response.outcome(), outcome)
        {
            conflicts.push(Conflict::of_action(Harm::Corrected, &action));
        }
        conflicts
    }

    /// Follows an entry whose outcome is not known: only a removal counts.
    pub fn follow_undecided(&mut self, entry: EntryId, logged: &Logged<'_>) {
        if let action @ Action::RemovePlayer { .. } = &logged.command.action {
            let by = ApplyContext::new(LogIndex(entry.index), Timestamp(0), Version::V6);
            self.state.execute(action, logged.version, by);
        }
    }

    fn context(&self, first: &Leaderboard, entry: EntryId) -> ApplyContext {
        let by = first.context_at(entry);
        match self.merges {
            true => ApplyContext { holds_seals: !first.boards.contains_key(&self.id), ..by },
            // Otherwise a season could end before the banned players have left it.
            false => ApplyContext { now: Timestamp(0), ..by },
        }
    }

    /// Executes an action that has counted in the first run. Returns its first outcome, and a conflict
    /// for each part that does not count here, unless the result is the same either way.
    pub(super) fn redo(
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
                let anyway = Action::Submit { board, season: None, scores: scores.clone() };
                let mut conflicts = self.redo(&anyway, version, by).1;
                conflicts.push(Conflict::new(Harm::SeasonClosed, None, *season));
                conflicts
            }
            (Action::Submit { scores, .. }, Outcomes::PerScore(outcomes)) => {
                let refused = scores.iter().zip(outcomes).filter(|it| it.1.is_err());
                refused.map(|it| Conflict::new(Harm::Refused, Some(it.0.player), None)).collect()
            }
            _ => match outcome {
                // There is nothing to remove, to hide or to lift.
                Ok(_) | Err(Refusal::UnknownPlayer | Refusal::NotHidden | Refusal::NotBanned) => {
                    Vec::new()
                }
                Err(Refusal::UnknownBoard) if matches!(action, Action::RemovePlayer { .. }) => {
                    Vec::new()
                }
                Err(Refusal::UnknownSeason) if !self.merges && reaches_the_past(action) => {
                    Vec::new()
                }
                Err(_) => vec![Conflict::of_action(Harm::Refused, action)],
            },
        };
        (outcome, conflicts)
    }

    /// The first run has found the player, perhaps on another board, and the new id free.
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
        Vec::from_iter(is_taken.then(|| Conflict::new(Harm::Displaced, Some(to), None)))
    }
}

/// What an action with these outcomes has done to a board, its bans or its hidden players, unless it
/// has deleted or restored the board. `live` is the board in the first run.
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
        (Action::Vote { .. } | Action::Submit { .. }, _) if !merges => false,
        (Action::Submit { board, season, scores }, _) => {
            let counted = scores.iter().zip(outcomes).filter(|it| it.1.is_ok());
            let scores: Vec<_> = counted.map(|it| *it.0).collect();
            return (!scores.is_empty()).then_some(Action::Submit {
                board,
                season: *season,
                scores,
            });
        }
        // The person may be on no other board than the one that is gone.
        (Action::RemovePlayer { board: None, .. }, Err(Refusal::UnknownPlayer))
        | (Action::RemovePlayer { .. }, Err(Refusal::UnknownBoard)) => true,
        (
            Action::DeleteBoard { .. }
            | Action::Restore { .. }
            | Action::SetDisplayName { .. }
            | Action::Note { .. }
            | Action::Compare { .. }
            | Action::TrimKeys { .. }
            | Action::RaiseVersion,
            _,
        ) => false,
        (_, outcome) => outcome.is_ok(),
    };
    has_counted.then(|| if merges { action.clone() } else { resolve_alias(action.clone(), live) })
}

/// Whether a board of the past follows this. Bans come when it is settled, unless they are lifted by then.
const fn reaches_the_past(action: &Action<'_>) -> bool {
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
        && let Some(meant) =
            live.and_then(|it| it.open.iter().find(|it| it.matches_name_or_alias(season)))
    {
        *season = &meant.name;
    }
    action
}

/// A person makes a correction for the score that they see. It may meet another one in the second run.
fn corrects_another_row(first: Outcome, second: Outcome) -> bool {
    let receipt = |outcome| match outcome {
        Ok(Applied::Improved(receipt) | Applied::NotImproved(receipt)) => Some(receipt),
        _ => None,
    };
    receipt(first).zip(receipt(second)).is_some_and(|(first, second)| {
        second.previous != first.previous && second.previous != Some(second.score)
    })
}
