//! All boards, and what is derived from them so that an entry need not visit them all: the boards of
//! each player, the boards whose time is due, and a cache of each board's digest and size.
//!
//! A board changes only in [`Boards::change_numbered`], which brings all of that up to date.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Arc, OnceLock};

use raft_state_machine::{LogIndex, Timestamp};

use crate::board::{BoardState, SharedBoard};
use crate::encoding::digest::Digest;
use crate::ranking::names::Names;
use crate::types::BoardId;

mod pairs;
mod player_index;

use player_index::PlayerIndex;

/// The boards, in the order of their names.
///
/// Each has a number, which differs between nodes, and passes to another board after a deletion.
#[derive(Clone, Debug, Default)]
pub(crate) struct Boards {
    numbers: BTreeMap<BoardId, u32>,
    entries: Entries,
    /// The numbers without an entry.
    vacant: Vec<u32>,
    players: PlayerIndex,
    /// Each board, by its [`BoardState::due_at`].
    deadlines: BTreeSet<(Timestamp, u32)>,
    /// The last entry of the log that has sealed seasons, and their boards.
    sealed: (LogIndex, Vec<u32>),
}

/// The boards by number.
#[derive(Clone, Debug, Default)]
struct Entries(Vec<Option<Entry>>);

#[derive(Clone, Debug)]
struct Entry {
    /// Behind a pointer, so that a sum over the caches reads little memory.
    board: SharedBoard,
    digest: OnceLock<Digest>,
    memory: OnceLock<Memory>,
}

/// An estimate of memory, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Memory {
    /// Without the names of players.
    pub(crate) boards: usize,
    pub(crate) player_index: usize,
}

impl Entry {
    fn board_mut(&mut self) -> &mut BoardState {
        (self.digest, self.memory) = Default::default();
        &mut self.board
    }

    /// Call this when all seasons of the board have just been read. After a midnight, reading those of
    /// all boards again would take as long as the midnight did.
    fn fill_caches(&self) {
        self.digest();
        self.memory();
    }

    fn digest(&self) -> Digest {
        *self.digest.get_or_init(|| self.board.digest())
    }

    fn memory(&self) -> Memory {
        *self.memory.get_or_init(|| Memory {
            boards: self.board.memory_bytes(),
            player_index: PlayerIndex::memory_bytes_for(&self.board),
        })
    }
}

const NUMBER_IS_TAKEN: &str = "the number was found among those of the boards";

impl Entries {
    fn board(&self, number: u32) -> Option<&BoardState> {
        self.0[number as usize].as_ref().map(|entry| &*entry.board)
    }

    fn has_player(&self, board: u32, player: u32) -> bool {
        self.board(board).is_some_and(|board| board.has_player(player))
    }

    fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.0.iter().flatten()
    }

    /// These boards in the order of their names, each once.
    fn sorted(&self, numbers: impl Iterator<Item = u32>) -> Vec<u32> {
        let named = numbers.filter_map(|number| Some((self.board(number)?.id.as_str(), number)));
        let mut named: Vec<_> = named.collect();
        named.sort_unstable();
        named.dedup();
        named.into_iter().map(|(_, number)| number).collect()
    }
}

impl Boards {
    pub(crate) fn len(&self) -> usize {
        self.numbers.len()
    }

    pub(crate) fn get(&self, name: &(impl Borrow<str> + ?Sized)) -> Option<&BoardState> {
        self.entries.board(*self.numbers.get::<str>(name.borrow())?)
    }

    pub(crate) fn contains_key(&self, name: &(impl Borrow<str> + ?Sized)) -> bool {
        self.get(name).is_some()
    }

    /// The board after this one, or the first.
    pub(crate) fn next_after(&self, id: Option<&BoardId>) -> Option<&BoardState> {
        let later = (id.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        self.entries.board(*self.numbers.range::<BoardId, _>(later).next()?.1)
    }

    /// The boards from this name on, in order.
    pub(crate) fn values_from(
        &self,
        name: Bound<&str>,
    ) -> impl Iterator<Item = &BoardState> + use<'_> {
        let later = self.numbers.range::<str, _>((name, Bound::Unbounded));
        later.filter_map(|(_, number)| self.entries.board(*number))
    }

    pub(crate) fn values(&self) -> impl ExactSizeIterator<Item = &BoardState> {
        self.numbers.values().map(|number| self.entries.board(*number).expect(NUMBER_IS_TAKEN))
    }

    /// All boards as they are now, in the order of their names.
    pub(crate) fn capture(&self) -> Vec<Arc<BoardState>> {
        let entry = |number: &u32| self.entries.0[*number as usize].as_ref();
        self.numbers.values().map(|it| entry(it).expect(NUMBER_IS_TAKEN).board.capture()).collect()
    }

    /// Whether the player has a row on any board.
    pub(crate) fn has_player(&self, player: u32) -> bool {
        self.numbers_of(player).next().is_some()
    }

    /// The boards on which the player has a row, in the order of their names.
    pub(crate) fn of_player(&self, player: Option<u32>) -> impl Iterator<Item = &BoardState> {
        self.in_order(player.into_iter().flat_map(|player| self.numbers_of(player)))
    }

    /// The boards on which the last entry, which has this index, has sealed a season.
    pub(crate) fn sealed_by(&self, index: LogIndex) -> impl Iterator<Item = &BoardState> {
        let (last, numbers) = &self.sealed;
        self.in_order(numbers.iter().copied().take_while(move |_| *last == index))
    }

    /// The boards on which a season ends or is sealed by this time, the earliest first.
    pub(crate) fn due_by(&self, now: Timestamp) -> impl Iterator<Item = &BoardState> {
        self.numbers_due_by(now).filter_map(|number| self.entries.board(number))
    }

    fn numbers_due_by(&self, now: Timestamp) -> impl Iterator<Item = u32> {
        self.deadlines.range(..=(now, u32::MAX)).map(|(_, number)| *number)
    }

    fn numbers_of(&self, player: u32) -> impl Iterator<Item = u32> {
        self.players.candidates(player).filter(move |it| self.entries.has_player(*it, player))
    }

    fn in_order(&self, numbers: impl Iterator<Item = u32>) -> impl Iterator<Item = &BoardState> {
        self.entries.sorted(numbers).into_iter().filter_map(|number| self.entries.board(number))
    }

    /// Returns the board that had this name.
    pub(crate) fn insert(&mut self, board: BoardState) -> Option<BoardState> {
        let replaced = self.remove(&board.id);
        let number = self.vacant.pop().unwrap_or_else(|| {
            self.entries.0.push(None);
            u32::try_from(self.entries.0.len() - 1).expect("no memory holds four billion boards")
        });
        self.numbers.insert(board.id.clone(), number);
        self.deadlines.insert((board.due_at(), number));
        self.players.add_board(number, &board);
        let (digest, memory) = Default::default();
        let entry = Entry { board: SharedBoard::new(board), digest, memory };
        entry.fill_caches();
        self.entries.0[number as usize] = Some(entry);
        replaced
    }

    pub(crate) fn remove(&mut self, name: &(impl Borrow<str> + ?Sized)) -> Option<BoardState> {
        let number = self.numbers.remove::<str>(name.borrow())?;
        let board =
            self.entries.0[number as usize].take().expect(NUMBER_IS_TAKEN).board.into_inner();
        self.vacant.push(number);
        self.deadlines.remove(&(board.due_at(), number));
        self.players.remove_board(number, &board);
        Some(board)
    }

    /// Changes the board with this name, if there is one.
    pub(crate) fn change<T>(
        &mut self,
        name: &(impl Borrow<str> + ?Sized),
        names: &mut Names,
        change: impl FnOnce(&mut BoardState, &mut Names) -> T,
    ) -> Option<T> {
        let number = *self.numbers.get::<str>(name.borrow())?;
        Some(self.change_numbered(number, names, change))
    }

    /// Changes the boards of this player, and those whose time is due by then, in the order of their names.
    pub(crate) fn change_affected(
        &mut self,
        player: Option<u32>,
        due_by: Option<Timestamp>,
        names: &mut Names,
        mut change: impl FnMut(&mut BoardState, &mut Names),
    ) {
        let due = due_by.into_iter().flat_map(|now| self.numbers_due_by(now));
        let of_player = player.into_iter().flat_map(|player| self.numbers_of(player));
        for number in self.entries.sorted(due.chain(of_player)) {
            self.change_numbered(number, names, &mut change);
        }
    }

    /// Changes all boards, in the order of their names.
    pub(crate) fn change_all(
        &mut self,
        names: &mut Names,
        mut change: impl FnMut(&mut BoardState, &mut Names),
    ) {
        for number in Vec::from_iter(self.numbers.values().copied()) {
            self.change_numbered(number, names, &mut change);
        }
    }

    fn change_numbered<T>(
        &mut self,
        number: u32,
        names: &mut Names,
        change: impl FnOnce(&mut BoardState, &mut Names) -> T,
    ) -> T {
        let entry = self.entries.0[number as usize].as_mut().expect(NUMBER_IS_TAKEN);
        let board = entry.board_mut();
        let (due_at, last_seal) = (board.due_at(), board.last_seal);
        // A new row needs the number of its player, so no row can pass by here.
        let (result, entrants) = names.track_interned(|names| change(board, names));
        let board = &*entry.board;
        if board.due_at() != due_at {
            entry.fill_caches();
            self.deadlines.remove(&(due_at, number));
            self.deadlines.insert((board.due_at(), number));
        }
        if board.last_seal != last_seal {
            if self.sealed.0 != board.last_seal {
                self.sealed = (board.last_seal, Vec::new());
            }
            self.sealed.1.push(number);
        }
        let added = self.players.update_board(number, board, &entrants);
        self.players.prune_for(added, |board, player| self.entries.has_player(board, player));
        result
    }

    /// Does the share of one entry in clearing the index of what whole boards have left there.
    pub(crate) fn prune_index(&mut self) {
        self.players.prune_step(|board, player| self.entries.has_player(board, player));
    }

    /// The same boards, which were only inserted, so that their index needs no pruning.
    pub(crate) fn freshly_loaded(mut self) -> Self {
        self.players.cancel_pruning();
        self
    }

    /// The digest of all boards. It reads the rankings only of those that have changed.
    pub(crate) fn digest(&self) -> Digest {
        self.entries.iter().map(Entry::digest).fold(Digest::default(), Digest::and)
    }

    /// The memory of all boards, at the same cost.
    pub(crate) fn memory(&self) -> Memory {
        self.entries.iter().map(Entry::memory).fold(Memory::default(), |sum, it| Memory {
            boards: sum.boards + it.boards,
            player_index: sum.player_index + it.player_index,
        })
    }
}

impl FromIterator<BoardState> for Boards {
    fn from_iter<I: IntoIterator<Item = BoardState>>(boards: I) -> Self {
        let mut all = Self::default();
        for board in boards {
            all.insert(board);
        }
        all
    }
}

#[cfg(test)]
mod tests;
