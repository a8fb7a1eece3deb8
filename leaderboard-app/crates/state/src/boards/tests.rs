//! What tests need to see of the data that is derived from the boards.

use super::*;

impl Boards {
    /// The same boards, of which those with more rows than this are large.
    pub(crate) fn reindexed(&self, rows_max: usize) -> Self {
        let mut boards = Self { players: PlayerIndex::new(rows_max), ..Self::default() };
        for board in self.values() {
            boards.insert(board.clone());
        }
        boards
    }

    pub(crate) const fn pair_count(&self) -> usize {
        self.players.pair_count()
    }

    /// Drops the index, and returns how many bytes that has freed.
    pub(crate) fn drop_index(&mut self) -> u64 {
        let index = std::mem::take(&mut self.players);
        allocation_counter::measure(|| drop(index)).bytes_current.unsigned_abs()
    }

    /// How many boards a search for this player has to ask.
    pub(crate) fn candidate_count(&self, player: u32) -> usize {
        self.players.candidates(player).count()
    }

    /// The names of the boards whose digest and size are cached.
    pub(crate) fn cached(&self) -> Vec<&str> {
        let is_cached = |it: &&Entry| it.digest.get().is_some() && it.memory.get().is_some();
        let entries = self.entries.iter().filter(is_cached);
        let mut names: Vec<_> = entries.map(|it| it.board.id.as_str()).collect();
        names.sort_unstable();
        names
    }

    /// Compares the players' boards and the deadlines with a visit of all boards.
    pub(crate) fn assert_matches_visit(&self) {
        let rankings = self.values().flat_map(BoardState::all_rankings);
        let players = rankings.flat_map(|it| it.player_places().numbers_from(0, usize::MAX));
        for player in 0..=players.max().unwrap_or_default() + 1 {
            let visited = self.values().filter(|board| board.has_player(player));
            let visited: Vec<_> = visited.map(|board| &board.id).collect();
            let found: Vec<_> = self.of_player(Some(player)).map(|board| &board.id).collect();
            assert_eq!(found, visited, "the boards of player {player}");
            assert_eq!(self.has_player(player), !visited.is_empty());
        }
        let deadlines = self.values().map(|board| (board.due_at(), self.numbers[&board.id]));
        assert_eq!(self.deadlines, deadlines.collect());
    }
}
