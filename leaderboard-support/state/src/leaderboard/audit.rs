//! The hook of a node's audit log. It is where entries are applied, because the node that got a
//! request may never learn its outcome.

use std::fmt::Debug;
use std::ops::Bound;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

use raft_state_machine::{AppliedEntry, LogIndex};

use super::Leaderboard;
use crate::board::{Board, Season};
use crate::log::codec;
use crate::log::response::Response;

/// An observer of all entries but submissions, and of seals.
pub trait Auditor: Debug + Send + Sync + RefUnwindSafe {
    /// Calls [`Leaderboard::apply_entry`] once, and changes nothing else.
    fn apply(&self, state: &mut Leaderboard, entry: &AppliedEntry) -> Response;

    /// The entry has sealed a season that has these banned players near its top.
    fn sealed_with_banned(
        &self,
        index: LogIndex,
        board: Board<'_>,
        season: Season<'_>,
        players: &[&str],
    );
}

impl Leaderboard {
    /// The same state, which reports to this auditor when it runs as a state machine.
    #[doc(hidden)]
    #[must_use]
    pub fn with_auditor(self, auditor: Arc<dyn Auditor>) -> Self {
        Self { auditor: Some(auditor), ..self }
    }

    pub(super) fn apply_audited(&mut self, entry: &AppliedEntry) -> Response {
        match &self.auditor {
            Some(auditor) if !codec::is_submission(&entry.command) => {
                Arc::clone(auditor).apply(self, entry)
            }
            _ => self.apply_entry(entry),
        }
    }

    /// Reports the seals of an entry that concerns this board, or all of them.
    pub(super) fn audit_seals(&self, board: Option<&str>, index: LogIndex) {
        let Some(auditor) = self.auditor.as_ref().filter(|_| self.bans.len() > 0) else { return };
        let bound = board.map_or(Bound::Unbounded, Bound::Included);
        for (_, board) in
            self.boards.range::<str, _>((bound, bound)).filter(|it| it.1.last_seal == index)
        {
            let board = board.view(&self.names);
            for season in
                board.seasons().filter(|it| it.seal().is_some_and(|seal| seal.index == index))
            {
                let players = self.banned_winners(season.scores());
                if !players.is_empty() {
                    auditor.sealed_with_banned(index, board, season, &players);
                }
            }
        }
    }
}
