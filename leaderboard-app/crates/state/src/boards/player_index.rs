//! The index from players to their boards.
//!
//! Invariant: if a player has a row on a board, the board is among the player's *candidates*. Other
//! boards may be there too, so the caller asks each candidate. Like the numbers of players and boards,
//! these false positives differ between nodes, and nothing may depend on them.
//!
//! - A **large board** is a candidate for everybody. Memory holds few of those, so asking them is
//!   quick, and neither a restart nor a restore has to walk their rows.
//! - A row that **leaves** tells nobody. Each new pair pays for checking a few old ones, so the index
//!   stops growing at about twice the pairs that hold.

use std::collections::BTreeSet;

use raft_env::sim;

use super::pairs::{BOARDS_MAX, Pairs};
use crate::board::BoardState;
use crate::ranking::standings::Standings;

/// A board with more rows in all its rankings is large, until it has lost half of them. Indexing so
/// many takes a few milliseconds.
const ROWS_MAX: usize = 1 << 16;

/// The steps of pruning for each pair that comes, and for each row of a board that goes.
const STEPS_PER_PAIR: usize = 3;
/// The steps after each entry, while some are owed.
const STEPS_PER_ENTRY: usize = 256;

#[derive(Clone, Debug)]
pub(super) struct PlayerIndex {
    pairs: Pairs,
    /// The large boards, and those whose numbers fit into no pair.
    unindexed: BTreeSet<u32>,
    /// The steps of pruning that whole boards have caused, which are too many for one entry.
    steps_owed: usize,
    rows_max: usize,
}

impl Default for PlayerIndex {
    fn default() -> Self {
        Self::new(sim::knob("rows of an indexed board", ROWS_MAX, 4))
    }
}

impl PlayerIndex {
    pub(super) fn new(rows_max: usize) -> Self {
        Self { pairs: Pairs::default(), unindexed: BTreeSet::new(), steps_owed: 0, rows_max }
    }

    /// An estimate of the memory for this board. It follows from the board alone, because all nodes must
    /// agree on whether a state fits.
    pub(super) fn memory_bytes_for(board: &BoardState) -> usize {
        let players = board.row_counts().max().unwrap_or_default();
        (players as usize).min(ROWS_MAX) * Pairs::PAIR_BYTES
    }

    /// The boards on which the player may have a row, in any order, and some perhaps twice.
    pub(super) fn candidates(&self, player: u32) -> impl Iterator<Item = u32> {
        self.unindexed.iter().copied().chain(self.pairs.boards_of(player))
    }

    pub(super) fn add_board(&mut self, number: u32, board: &BoardState) {
        if !fits(number, board, self.rows_max) {
            self.unindexed.insert(number);
            return;
        }
        let places = board.all_rankings().map(Standings::player_places);
        let mut players: Vec<_> = places.flat_map(|it| it.numbers_from(0, it.len())).collect();
        players.sort(); // The stable sort merges the sorted runs of the rankings.
        players.dedup();
        let added = self.insert(number, &players);
        self.owe_pruning(added);
    }

    pub(super) fn remove_board(&mut self, number: u32, board: &BoardState) {
        self.unindexed.remove(&number);
        let rows: u64 = board.row_counts().sum();
        self.owe_pruning(rows as usize);
    }

    /// Follows a change in which only `entrants` may have got a row. Returns the number of new pairs,
    /// for [`PlayerIndex::prune_for`].
    pub(super) fn update_board(
        &mut self,
        number: u32,
        board: &BoardState,
        entrants: &[u32],
    ) -> usize {
        if self.unindexed.contains(&number) {
            if fits(number, board, self.rows_max / 2) {
                self.unindexed.remove(&number);
                self.add_board(number, board);
            }
        } else if entrants.is_empty() || fits(number, board, self.rows_max) {
            return self.insert(number, entrants);
        } else {
            self.unindexed.insert(number);
        }
        0
    }

    fn insert(&mut self, board: u32, players: &[u32]) -> usize {
        players.iter().map(|player| usize::from(self.pairs.insert(board, *player))).sum()
    }

    /// Pays for new pairs. `holds` tells whether a board has a player.
    pub(super) fn prune_for(&mut self, added: usize, holds: impl Fn(u32, u32) -> bool) {
        self.pairs.prune(STEPS_PER_PAIR * added, holds);
    }

    /// Takes some of the steps that are owed.
    pub(super) fn prune_step(&mut self, holds: impl Fn(u32, u32) -> bool) {
        let steps = self.steps_owed.min(STEPS_PER_ENTRY);
        self.steps_owed -= steps;
        self.pairs.prune(steps, holds);
    }

    pub(super) const fn cancel_pruning(&mut self) {
        self.steps_owed = 0;
    }

    fn owe_pruning(&mut self, pairs: usize) {
        let steps = self.steps_owed + STEPS_PER_PAIR * pairs;
        self.steps_owed = steps.min(self.pairs.steps_per_round());
    }

    #[cfg(test)]
    pub(super) const fn pair_count(&self) -> usize {
        self.pairs.len()
    }
}

/// Whether the board can have pairs. A large board mostly tells that by its first ranking.
fn fits(number: u32, board: &BoardState, rows_max: usize) -> bool {
    number < BOARDS_MAX && board.row_counts().try_fold(rows_max as u64, u64::checked_sub).is_some()
}
