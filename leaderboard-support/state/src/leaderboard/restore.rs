//! The steps of a restore. **A restored board appears whole or not at all**: its parts go to a
//! [`Staging`], and one entry puts it among the boards.
//!
//! The result is as if the board had appeared at the first step: what counts after that waits in a
//! backlog, and the last step gives it to a [`Rerun`]. A change that a person has made for the board
//! that they saw ends the restore instead, and the command begins again.

mod legacy;

use std::collections::BTreeSet;

use raft_env::sim;
use raft_state_machine::LogIndex;

use super::Leaderboard;
use super::rerun::{Rerun, counted_part};
use super::settled::{Seals, Settled};
use crate::bans::Bans;
use crate::board::{ApplyContext, BoardState};
use crate::discard::drop_in_background;
use crate::log::codec::Logged;
use crate::log::condition::Condition;
use crate::log::model::{Action, Command, RestoreStep};
use crate::log::response::Outcomes;
use crate::outcome::{Applied, Outcome, Refusal};
use crate::staging::{STAGINGS_MAX, Staging, Terms};
use crate::types::BoardId;
use crate::version::Version;

impl Leaderboard {
    pub(super) fn restore_board(
        &mut self,
        name: &str,
        step: RestoreStep<'_>,
        by: ApplyContext,
    ) -> Outcome {
        // Snapshots of such a state have no place for it.
        if !self.version.takes_old_data() {
            return Err(Refusal::RestoreEnded);
        }
        match step {
            RestoreStep::Begin { replaces, merges, forces, reserved_bytes } => {
                self.check_vacant(name, replaces)?;
                self.drop_staging(name, by);
                if self.stagings.len() >= STAGINGS_MAX {
                    return Err(Refusal::TooManyBoards);
                }
                let name = BoardId::new(name).expect("it was checked when it was read");
                let (bans, hidden) = (self.bans.clone(), self.hidden.clone());
                let terms =
                    reserved_bytes.map(|reserved_bytes| Terms { reserved_bytes, bans, hidden });
                self.stagings.insert(name, Staging::new([replaces, merges, forces], terms, by));
            }
            RestoreStep::Part { id, number, bytes } => {
                let staging =
                    self.stagings.get_mut(name).filter(|it| it.id == id && it.parts >= number);
                let staging = staging.ok_or(Refusal::RestoreEnded)?;
                staging.last_step = by.now;
                if number == staging.parts
                    && staging.add_part(name, bytes, &mut self.names).is_err()
                {
                    self.drop_staging(name, by);
                    return Err(Refusal::InvalidPart);
                }
            }
            RestoreStep::Finish { id, parts, undo } => {
                return self.finish_restore(name, (id, parts), undo.is_some(), by);
            }
            RestoreStep::Cancel { id } => {
                if self.stagings.get(name).is_some_and(|it| it.id == id) {
                    self.drop_staging(name, by);
                }
            }
        }
        Ok(Applied::Done)
    }

    fn check_vacant(&self, name: &str, replaces: bool) -> Result<(), Refusal> {
        if replaces || !self.boards.contains_key(name) { Ok(()) } else { Err(Refusal::BoardExists) }
    }

    fn finish_restore(
        &mut self,
        name: &str,
        id_and_parts: (LogIndex, u64),
        is_undo: bool,
        by: ApplyContext,
    ) -> Outcome {
        let staging = self.stagings.get(name).filter(|it| (it.id, it.parts) == id_and_parts);
        let Some(staged) = staging.and_then(|it| it.board.clone()) else {
            return Err(Refusal::RestoreEnded);
        };
        let staging = self.take_staging(name, by).expect("it has a board");
        let restored = self.check_vacant(name, staging.replaces).and_then(|()| {
            let (board, fits) = match &staging.terms {
                Some(terms) => self.conclude(&staging, terms, staged, is_undo, by),
                None => legacy::finish(self, &staging, staged, by),
            };
            if fits || staging.forces { Ok(board) } else { Err(Refusal::RestoreEnded) }
        });
        drop_in_background(staging);
        let mut board = restored?;
        board.rankings_mut().for_each(|(ranking, _)| ranking.start_history_at(by.index));
        self.boards.insert(board.id.clone(), board).into_iter().for_each(drop_in_background);
        Ok(Applied::BoardCreated)
    }

    /// The board after its backlog, and whether it has no conflict.
    fn conclude(
        &mut self,
        staging: &Staging,
        Terms { bans, hidden, .. }: &Terms,
        staged: BoardState,
        is_undo: bool,
        by: ApplyContext,
    ) -> (BoardState, bool) {
        let mut begun = Settled::new(staged.clone(), &self.names);
        // A board that merges has followed this log, in which a moderator may have overruled a ban.
        let followed = if staging.merges { bans } else { &Bans::default() };
        begun.impose(followed, (bans, hidden), by);
        let (board, mut conflicts) = begun.into_parts();

        let (names, sanctions) = (std::mem::take(&mut self.names), (bans.clone(), hidden.clone()));
        let mut rerun = Rerun::new(&staged.id, Some(board), names, sanctions, staging.merges);
        let mut sanctioned = BTreeSet::new();
        for (then, command) in staging.backlog() {
            sim::probe("a restored board gets a change that came meanwhile");
            if let Ok(logged) = Logged::decode(command) {
                if let Action::Ban { player, .. } | Action::HideScores { player, .. } =
                    logged.command.action
                {
                    sanctioned.insert(player);
                }
                conflicts.extend(rerun.redo(&logged.command.action, logged.version, *then).1);
            }
        }
        let (board, names) = rerun.into_parts();
        self.names = names;

        let settle = |board| {
            let mut settled = Settled::new(board, &self.names);
            settled.advance_by(&self.bans, by);
            settled
        };
        let mut restored = settle(board.expect("no deletion reaches the board"));
        let live = self.boards.get(&staged.id).cloned().map(settle);
        let (live, mut seals) = (live.as_ref().map(Settled::board), Seals::default());
        seals.note(staged.view(&self.names));
        live.into_iter().for_each(|live| seals.note(live));
        restored.check_seals(&seals, live);
        if let Some(live) = live {
            // An undo may be that of a hiding, so it may show what it had ranked from the start.
            let mut wanted = Vec::new();
            if is_undo {
                wanted = Settled::new(staged, &self.names).shown_rows(self, live);
                wanted.retain(|it| !it.player.as_deref().is_some_and(|it| sanctioned.contains(it)));
                wanted.sort_unstable();
            }
            let shown = restored.shown_rows(self, live).into_iter();
            conflicts.extend(shown.filter(|it| wanted.binary_search(it).is_err()));
        }
        let (board, of_seals) = restored.into_parts();
        (board, conflicts.is_empty() && of_seals.is_empty())
    }

    fn take_staging(&mut self, name: &str, by: ApplyContext) -> Option<Staging> {
        let staging = self.stagings.remove(name)?;
        if !staging.backlog().is_empty() {
            self.last_removal = by.index; // Its parts may have had a player who is erased.
        }
        self.collector.request_collection();
        Some(staging)
    }

    fn drop_staging(&mut self, name: &str, by: ApplyContext) {
        self.take_staging(name, by).into_iter().for_each(drop_in_background);
    }

    /// Keeps what the staged boards need of a command, and ends the restores that cannot go on.
    pub(super) fn update_stagings(
        &mut self,
        command: &Command<'_>,
        outcomes: &Outcomes,
        by: ApplyContext,
    ) {
        let (action, mut ended) = (&command.action, Vec::new());
        for (name, staging) in &mut self.stagings {
            let (live, sanctions) = (self.boards.get(name), (&self.bans, &self.hidden));
            let goes_on = match staging.terms {
                Some(_) => defer((name, staging), live, (command, outcomes), by),
                None => legacy::defer((name, staging), sanctions, live, (action, outcomes), by),
            };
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

/// Keeps what the staged board needs of a command. Returns false if the restore must end.
fn defer(
    (name, staging): (&BoardId, &mut Staging),
    live: Option<&BoardState>,
    (command, outcomes): (&Command<'_>, &Outcomes),
    by: ApplyContext,
) -> bool {
    let Some(action) = counted_part(name, staging.merges, live, &command.action, outcomes) else {
        return true;
    };
    if outcomes.as_slice() == [Ok(Applied::BoardCreated)] {
        return !staging.replaces; // Then the last step says that the board exists.
    }
    let is_for_what_was_seen = matches!(action, Action::SetScore { .. })
        || action.board().is_some() && matches!(command.condition, Condition::OneOf(_));
    let mut keep = |action| staging.defer(by, &Command::from(action).encode(Version::V7));
    match action {
        // One by one, so that each fits into a record of a snapshot.
        Action::Submit { board, season, scores } => {
            scores
                .into_iter()
                .for_each(|it| keep(Action::Submit { board, season, scores: vec![it] }));
        }
        action => keep(action),
    }
    !is_for_what_was_seen
}

#[cfg(test)]
mod tests;
