//! Frees the names of players who have left all rankings: an incremental mark-and-sweep collection,
//! with a step after each entry. It is no part of the replicated state, and nothing shows whether a
//! name that no ranking has is still there.

use raft_env::sim;

use crate::boards::Boards;
use crate::ranking::names::Names;
use crate::ranking::place::Slot;
use crate::ranking::recent_changes::RecentChanges;
use crate::ranking::sparse_array::SparseArray;
use crate::staging::{Staging, Stagings};
use crate::types::BoardId;

/// A collection begins when a quarter as many names have come or gone as the last one has left, but
/// not before this many have.
const TURNOVER_MIN: u64 = 1 << 14;
/// The work for each entry, and for each name that it adds, so that a collection outruns the
/// garbage. A unit takes about 100 ns: a board, 64 places or numbers, or a name to free.
const WORK: usize = 8;
/// The places in a unit of work.
const PLACES_PER_UNIT: usize = 64;
/// The most work for the rows that one entry has dropped. Later entries do the rest.
const WORK_FOR_DROPPED_MAX: usize = 1 << 16;

/// The progress of collections.
#[derive(Clone, Debug)]
pub(crate) struct NameCollector {
    phase: Phase,
    /// [`Names::total_added`] at the last step.
    added: u64,
    /// How many more names may come or go before the next collection.
    turnover_left: u64,
    /// Work for the next step, beyond its share.
    extra_work: usize,
}

#[derive(Clone, Debug)]
enum Phase {
    Idle,
    Marking(MarkCursor),
    Sweeping,
}

/// A walk through all rankings.
#[derive(Clone, Debug, Default)]
struct MarkCursor {
    board: Option<BoardId>,
    /// The rankings of `board` that are left, as they were when the walk reached it.
    rankings: Vec<SparseArray<Slot>>,
    /// The next number in the last of them.
    next: u32,
}

impl NameCollector {
    /// A collector for names that are all in use.
    pub(crate) fn new(names: &Names) -> Self {
        let (added, turnover_left) = (names.total_added(), gc_threshold(names));
        Self { phase: Phase::Idle, added, turnover_left, extra_work: 0 }
    }

    /// Notes that a player was removed.
    pub(crate) const fn on_player_removed(&mut self) {
        self.turnover_left = self.turnover_left.saturating_sub(1);
    }

    /// Notes that so many rows are gone at once, with a board, a season or a cut. Their names may be free
    /// now, so a collection begins, but this entry works only in proportion to them.
    pub(crate) fn on_rows_dropped(&mut self, rows: u64) {
        if rows > 0 {
            self.turnover_left = 0;
            let work = self.extra_work.saturating_add(WORK.saturating_mul(rows as usize));
            self.extra_work = work.min(WORK_FOR_DROPPED_MAX);
        }
    }

    /// Does the share of one entry.
    pub(crate) fn run_gc_step(
        &mut self,
        names: &mut Names,
        boards: &Boards,
        stagings: &Stagings,
        recent: &RecentChanges,
    ) {
        let new = names.total_added() - std::mem::replace(&mut self.added, names.total_added());
        self.turnover_left = self.turnover_left.saturating_sub(new);
        let mut work = WORK * (1 + new as usize) + std::mem::take(&mut self.extra_work);
        while work > 0 {
            work -= 1;
            match &mut self.phase {
                Phase::Idle if self.turnover_left > 0 => return,
                Phase::Idle => {
                    names.unmark_all();
                    self.turnover_left = gc_threshold(names);
                    // First, because a staged board may appear where the walk has been.
                    let staged = stagings.values().flat_map(Staging::rankings);
                    let rankings = staged.map(|it| it.player_places().clone()).collect();
                    self.phase = Phase::Marking(MarkCursor { rankings, ..MarkCursor::default() });
                }
                Phase::Marking(marking) => {
                    if !marking.mark_next_places(names, boards) {
                        // Last, because it has players who left a ranking before the walk came.
                        recent.for_each_changed_player(|player| names.mark(player as usize));
                        self.phase = Phase::Sweeping;
                    }
                }
                Phase::Sweeping => match names.sweep() {
                    Some(freed) => work = work.saturating_sub(freed),
                    None => {
                        self.turnover_left = self.turnover_left.min(gc_threshold(names));
                        self.phase = Phase::Idle;
                    }
                },
            }
        }
    }
}

fn gc_threshold(names: &Names) -> u64 {
    sim::knob("turnover of names", TURNOVER_MIN as usize, 2).max(names.len() / 4) as u64
}

impl MarkCursor {
    /// Marks some players, or moves to the next ranking or board. Returns false at the end.
    fn mark_next_places(&mut self, names: &mut Names, boards: &Boards) -> bool {
        let Some(places) = self.rankings.last() else {
            let Some(board) = boards.next_after(self.board.as_ref()) else { return false };
            self.rankings
                .extend(board.all_rankings().map(|ranking| ranking.player_places().clone()));
            self.board = Some(board.id.clone());
            return true;
        };
        let players = places.numbers_from(self.next, PLACES_PER_UNIT + 1);
        for player in &players {
            names.mark(*player as usize);
        }
        if let Some(next) = players.get(PLACES_PER_UNIT) {
            self.next = *next;
        } else {
            self.rankings.pop();
            self.next = 0;
        }
        true
    }
}

#[cfg(test)]
mod tests;
