//! Comparisons of the two runs in the middle of the log. The first run (`first`) applies all
//! entries and has the *live* board. The second run lacks the mistakes, and makes the restored one.
//!
//! The two boards are compared at the end of the log, to find conflicts. But a deletion, a restore
//! or a removal takes rows and seals (the final results of seasons) from the live board. Their
//! conflicts must be found before that entry. A row is *shown* if the live board hides it and the
//! second run ranks it, which is a conflict too.

use leaderboard_app_state::board::Season;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::leaderboard::restore::conflict::Conflict;
use leaderboard_app_state::leaderboard::restore::v7::rerun::Rerun;
use leaderboard_app_state::leaderboard::restore::v7::settled::{Seals, Settled};
use leaderboard_app_state::log::batch::EntryId;

use super::Rebuild;
use super::outcome::row_of;
use crate::backup::undo::conflicts::Conflicts;

/// The conflicts and seals that replace those of the rebuild if the current entry takes effect.
pub(super) struct InterimComparison {
    pub(super) conflicts: Conflicts,
    pub(super) seals: Seals,
}

impl Rebuild {
    /// Compares the two runs before an entry that deletes or replaces the board. It works on
    /// copies, because the entry may yet be refused. Returns `None` if there is no live board.
    pub(super) fn compare_before(
        &self,
        first: &Leaderboard,
        entry: EntryId,
    ) -> Option<InterimComparison> {
        let mut conflicts = self.conflicts.clone();
        let mut seals = self.seals.clone();
        let live = first.board_at(&self.id, entry)?;
        seals.note(live.board());
        if !self.was_undone_earlier(entry)
            && let Some(restored) = self.restored_at(first, entry)
        {
            self.compare(&restored, &live, &mut conflicts);
        }
        Some(InterimComparison { conflicts, seals })
    }

    /// Notes the shown rows, before an entry that may take them from the live board. `player` is
    /// the only player whom the entry concerns, or `None` if it may concern all.
    pub(super) fn note_shown(&mut self, first: &Leaderboard, entry: EntryId, player: Option<&str>) {
        if self.was_undone_earlier(entry) {
            return;
        }
        // An entry about one player takes only that player's rows. An undo may have very many such
        // entries, so they must not cost a comparison of the whole board each.
        match player {
            Some(player) => self.note_shown_rows_of(first, player),
            None => self.note_all_shown_rows(first, entry),
        }
    }

    /// Whether an earlier undo has left out this entry. That undo has brought back what the entry
    /// takes from the live board, so the comparison at the end of the log is enough.
    fn was_undone_earlier(&self, entry: EntryId) -> bool {
        self.inherited.entries.contains(&entry.index)
    }

    /// A copy of the second run's board, with the first run's bans and hidden players, and with its
    /// seasons advanced to the time of `entry`.
    fn restored_at(&self, first: &Leaderboard, entry: EntryId) -> Option<Settled<'_>> {
        let mut restored = self.second.as_ref()?.settle(first, entry)?;
        restored.advance(first, entry);
        Some(restored)
    }

    /// Notes the shown rows of one player, unless all that hides them is undone.
    fn note_shown_rows_of(&mut self, first: &Leaderboard, player: &str) {
        let Some(live) = first.board(&self.id) else { return };
        let Some(second) = self.second.as_ref().and_then(Rerun::board) else { return };
        for (season, scores) in live.rankings() {
            if let Some(row) = scores.any_row_of(player)
                && row.hidden_by.any()
                && !self.undone.pardons(season, &row)
                && second.counterpart(season).is_some_and(|it| it.ranks(player))
            {
                let conflict = Conflict::shown(player, season.map(Season::name));
                self.shown.add(conflict, Some(&row.hidden_by));
            }
        }
    }

    /// Notes the shown rows of all players. Unlike `note_shown_rows_of`, it also finds the banned
    /// players whom the second run ranks, and who have no row on the live board.
    fn note_all_shown_rows(&mut self, first: &Leaderboard, entry: EntryId) {
        let Some(live) = first.board_at(&self.id, entry) else { return };
        let Some(restored) = self.restored_at(first, entry) else { return };
        for conflict in self.shown_rows(&restored, first, &live) {
            let row = row_of(live.board(), &conflict).map(|(_, row)| row);
            self.shown.add(conflict, row.as_ref().map(|it| &it.hidden_by));
        }
    }
}
