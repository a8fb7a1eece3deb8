//! The search for the last moment at which a source, such as an archive, has a board.
//!
//! A source has *bases*, which are snapshots of the state, and *spans*, which are parts of the log
//! without a gap. The search goes from the newest base to the oldest. From each base, it replays
//! the log only up to the next base, because it has already searched the log after that.

use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::batch::EntryId;
use leaderboard_app_state::log::codec::Logged;
use leaderboard_app_state::log::command::Action;
use leaderboard_app_state::log::response::Response;
use leaderboard_app_state::outcome::Applied;
use leaderboard_app_state::types::BoardId;

use crate::backup::archive::replay::{Observer, Replay};
use crate::backup::archive::source::Source;
use crate::exit::Failure;

/// Notes the index of the last entry that has really deleted the board.
struct Deletions<'a> {
    board: &'a BoardId,
    last: Option<u64>,
}

impl Observer for Deletions<'_> {
    fn applied(
        &mut self,
        _: &Leaderboard,
        entry: EntryId,
        logged: &Logged<'_>,
        response: &Response,
    ) -> Result<(), Failure> {
        // A replayed response answers a repeated request, which has changed nothing.
        let deletes = !response.replayed && response.outcome() == Ok(Applied::BoardDeleted);
        if deletes && logged.command.action.board() == Some(self.board.as_str()) {
            self.last = Some(entry.index);
        }
        Ok(())
    }

    fn gap(&mut self, _: EntryId, _: EntryId) -> Result<(), Failure> {
        Ok(())
    }
}

/// The last state that has the board.
pub(super) fn last_state_with(source: &Source, board: &BoardId) -> Result<Replay, Failure> {
    let mut next_base: Option<u64> = None;
    for base in source.manifest.bases.iter().rev() {
        let span = source.manifest.span_with(base.index);
        let span_end = span.map_or(base.index, |it| it.end.index);
        // The replay from this base ends where its span ends, or at the next newer base.
        let end = next_base.map_or(span_end, |next| span_end.min(next));

        // The newer base is known to lack the board. If the log leads there without a deletion,
        // this part lacks the board too.
        let leads_to_next_base = next_base == Some(end);
        next_base = Some(base.index);
        if leads_to_next_base && !has_deletion(source, board, base.index, end)? {
            continue;
        }

        let mut replay = Replay::at(source, base.index)?;
        let mut deletions = Deletions { board, last: None };
        if let Some(span) = span {
            replay.run(source, span, end, Some(&mut deletions))?;
        }
        if replay.state.board(board).is_some() {
            return Ok(replay);
        }
        if let Some(deletion) = deletions.last {
            drop(replay);
            return Replay::at(source, deletion - 1);
        }
    }

    // A source without any base gets the error that says so.
    source.last_index()?;
    Err(source.failure(format!("it has no board {board}\n{}", source.describe())))
}

/// Whether any entry after `after`, through `through`, asks to delete the board. It only decodes
/// the entries, which is faster than a replay.
fn has_deletion(
    source: &Source,
    board: &BoardId,
    after: u64,
    through: u64,
) -> Result<bool, Failure> {
    let Some(span) = source.manifest.span_with(after) else { return Ok(false) };
    let deletes =
        |it: Logged<'_>| it.command.action == Action::DeleteBoard { board: board.as_str() };
    for (_, entry) in (after..through).zip(source.entries(span, after)) {
        let (_, command) = entry?;
        if Logged::decode(&command).is_ok_and(deletes) {
            return Ok(true);
        }
    }
    Ok(false)
}
