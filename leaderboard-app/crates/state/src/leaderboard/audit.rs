//! The hook for a node's audit log. It sits where entries are applied, because the node that
//! received a request may never learn the outcome.
//!
//! The auditor also learns of each *seal*, which makes the ranks of an ended season final.

use std::fmt::Debug;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

use raft_state_machine::{AppliedEntry, LogIndex, Timestamp};

use super::Leaderboard;
use crate::board::{Board, Season, SeasonAction};
use crate::log::codec;
use crate::log::command::Action;
use crate::log::response::Response;

/// Observes every seal, and every entry that is not a submission of scores.
pub trait Auditor: Debug + Send + Sync + RefUnwindSafe {
    /// Applies the entry, and may look at the state before and after. It must call
    /// [`Leaderboard::apply_entry`] exactly once, and change nothing else.
    fn apply(&self, state: &mut Leaderboard, entry: &AppliedEntry) -> Response;

    /// The entry with this index and time has sealed a season.
    fn sealed(&self, state: &Leaderboard, seal: NewSeal<'_>, index: LogIndex, time: Timestamp);
}

/// A season that has just been sealed.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct NewSeal<'a> {
    /// Its board.
    pub board: Board<'a>,
    /// The season.
    pub season: Season<'a>,
    /// Whether the board's rules have sealed the season, rather than a request. Such a seal is due
    /// at a certain time, so any entry can cause it, even a submission.
    pub is_automatic: bool,
}

impl Leaderboard {
    /// The same state, which reports to this auditor when it runs as a state machine.
    #[must_use]
    pub fn with_auditor(self, auditor: Arc<dyn Auditor>) -> Self {
        Self { auditor: Some(auditor), ..self }
    }

    /// Applies an entry, through the auditor if that observes such entries.
    pub(super) fn apply_audited(&mut self, entry: &AppliedEntry) -> Response {
        match &self.auditor {
            Some(auditor) if !codec::is_submission(&entry.command) => {
                Arc::clone(auditor).apply(self, entry)
            }
            _ => self.apply_entry(entry),
        }
    }

    /// Tells the auditor of each season that the entry at `index` has sealed.
    pub(super) fn audit_seals(&self, action: &Action<'_>, index: LogIndex, time: Timestamp) {
        let Some(auditor) = &self.auditor else { return };
        for seal in self.new_seals(action, index) {
            auditor.sealed(self, seal, index, time);
        }
    }

    /// The seasons that the last applied entry has sealed. `action` and `index` are that entry's.
    pub fn new_seals<'a>(
        &'a self,
        action: &'a Action<'_>,
        index: LogIndex,
    ) -> impl Iterator<Item = NewSeal<'a>> {
        let requested_season = match *action {
            Action::ChangeSeason { season, action: SeasonAction::Seal, .. } => Some(season),
            _ => None,
        };
        // An action that names a board can seal only there. Any other may seal on many boards. The
        // two cases have different types, so they are chained, and one of them is empty.
        let (named_board, sealed_boards) = match action.board() {
            Some(board) => (self.boards.get(board), None),
            None => (None, Some(self.boards.sealed_by(index))),
        };
        let boards = named_board.into_iter().chain(sealed_boards.into_iter().flatten());
        boards.filter(move |board| board.last_seal == index).flat_map(move |board| {
            let board = board.view(&self.names);
            board.seasons_sealed_by(index).map(move |season| NewSeal {
                board,
                season,
                is_automatic: requested_season != Some(season.name()),
            })
        })
    }
}
