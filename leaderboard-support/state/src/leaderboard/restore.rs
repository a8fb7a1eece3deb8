//! The steps of a restore. **A restored board appears whole or not at all**: its parts go to a
//! [`Staging`], and one entry puts it among the boards.

use raft_env::sim;
use raft_state_machine::LogIndex;

use super::Leaderboard;
use super::detached::{DetachedBoard, later_changes};
use crate::board::ApplyContext;
use crate::discard::drop_in_background;
use crate::log::codec::Logged;
use crate::log::model::{Action, Command, RestoreStep};
use crate::log::response::Outcomes;
use crate::outcome::{Applied, Outcome, Refusal};
use crate::staging::{STAGINGS_MAX, Staging};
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
            RestoreStep::Begin { replaces, merges, forces } => {
                self.check_vacant(name, replaces)?;
                self.drop_staging(name, by);
                if self.stagings.len() >= STAGINGS_MAX {
                    return Err(Refusal::TooManyBoards);
                }
                let name = BoardId::new(name).expect("it was checked when it was read");
                self.stagings.insert(name, Staging::new([replaces, merges, forces], by));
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
            RestoreStep::Finish { id, parts } => return self.finish_restore(name, id, parts, by),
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
        id: LogIndex,
        parts: u64,
        by: ApplyContext,
    ) -> Outcome {
        let staging = self.stagings.get(name).filter(|it| (it.id, it.parts) == (id, parts));
        let Some(staging @ Staging { board: Some(board), .. }) = staging else {
            return Err(Refusal::RestoreEnded);
        };
        if let Err(refusal) = self.check_vacant(name, staging.replaces) {
            self.drop_staging(name, by);
            return Err(refusal);
        }
        let mut board =
            DetachedBoard::new(board.clone(), std::mem::take(&mut self.names), staging.merges);
        for (then, command) in staging.backlog() {
            sim::probe("a restored board gets a change that came meanwhile");
            if let Ok(logged) = Logged::decode(command) {
                board.redo(&logged.command.action, logged.version, *then);
            }
        }
        let would_unhide = board.would_unhide(self);
        let fits = board.reconcile_at(self, by).is_empty() && !would_unhide || staging.forces;
        let (mut board, names) = board.into_inner();
        self.names = names;
        if !fits {
            self.drop_staging(name, by);
            return Err(Refusal::RestoreEnded);
        }
        board.roll_over_seasons(by);
        board.remove_banned(&self.names, &self.bans, by);
        board.rankings_mut().for_each(|(ranking, _)| ranking.start_history_at(by.index));
        self.boards.insert(board.id.clone(), board).into_iter().for_each(drop_in_background);
        self.drop_staging(name, by);
        Ok(Applied::BoardCreated)
    }

    fn drop_staging(&mut self, name: &str, by: ApplyContext) {
        let Some(staging) = self.stagings.remove(name) else { return };
        if !staging.backlog().is_empty() {
            self.last_removal = by.index; // Its parts may have had a player who is erased.
        }
        self.collector.request_collection();
        drop_in_background(staging);
    }

    /// Keeps what the staged boards need of an action, and ends the restores that cannot go on.
    pub(super) fn update_stagings(
        &mut self,
        action: &Action<'_>,
        outcomes: &Outcomes,
        by: ApplyContext,
    ) {
        let mut ended = Vec::new();
        for (name, staging) in &mut self.stagings {
            for change in later_changes(
                name,
                staging.merges,
                (&self.bans, &self.hidden),
                self.boards.get(name),
                action,
                outcomes,
            ) {
                staging.defer(by, &Command::from(change).encode(Version::V6));
            }
            let is_deleted = outcomes.as_slice() == [Ok(Applied::BoardDeleted)]
                && action.board() == Some(name.as_str());
            if is_deleted || staging.exceeds_limits(by.now) {
                ended.push(name.clone());
            }
        }
        for name in ended {
            self.drop_staging(name.as_str(), by);
        }
    }
}

#[cfg(test)]
mod tests;
