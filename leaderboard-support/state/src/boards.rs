//! All boards, with a cache of each board's digest and size. Both are sums over its rankings, and
//! most rankings of an old game never change again.
//!
//! Every mutable reference to a board comes from [`Entry::board_mut`], which empties its cache.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::OnceLock;

use crate::board::BoardState;
use crate::encoding::digest::Digest;
use crate::types::BoardId;

/// The boards, in the order of their names.
#[derive(Clone, Debug, Default)]
pub(crate) struct Boards(BTreeMap<BoardId, Entry>);

#[derive(Clone, Debug)]
struct Entry {
    /// In a box, so that a sum over the caches reads little memory.
    board: Box<BoardState>,
    digest: OnceLock<Digest>,
    memory_bytes: OnceLock<usize>,
}

impl Entry {
    fn board_mut(&mut self) -> &mut BoardState {
        (self.digest, self.memory_bytes) = Default::default();
        &mut self.board
    }
}

impl Boards {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn get(&self, name: &(impl Borrow<str> + ?Sized)) -> Option<&BoardState> {
        self.0.get::<str>(name.borrow()).map(|entry| &*entry.board)
    }

    pub(crate) fn get_mut(
        &mut self,
        name: &(impl Borrow<str> + ?Sized),
    ) -> Option<&mut BoardState> {
        self.0.get_mut::<str>(name.borrow()).map(Entry::board_mut)
    }

    pub(crate) fn contains_key(&self, name: &(impl Borrow<str> + ?Sized)) -> bool {
        self.get(name).is_some()
    }

    /// The board after this one, or the first.
    pub(crate) fn next_after(&self, id: Option<&BoardId>) -> Option<&BoardState> {
        let later = (id.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        self.0.range::<BoardId, _>(later).next().map(|(_, entry)| &*entry.board)
    }

    /// Returns the board that had this name.
    pub(crate) fn insert(&mut self, board: BoardState) -> Option<BoardState> {
        let (digest, memory_bytes) = Default::default();
        let entry = Entry { board: Box::new(board), digest, memory_bytes };
        self.0.insert(entry.board.id.clone(), entry).map(|entry| *entry.board)
    }

    pub(crate) fn remove(&mut self, name: &(impl Borrow<str> + ?Sized)) -> Option<BoardState> {
        self.0.remove::<str>(name.borrow()).map(|entry| *entry.board)
    }

    pub(crate) fn values(&self) -> impl ExactSizeIterator<Item = &BoardState> {
        self.0.values().map(|entry| &*entry.board)
    }

    /// The boards that `may_change` accepts. The others keep their caches.
    pub(crate) fn filter_mut(
        &mut self,
        may_change: impl Fn(&BoardState) -> bool,
    ) -> impl Iterator<Item = &mut BoardState> {
        self.0.values_mut().filter(move |entry| may_change(&entry.board)).map(Entry::board_mut)
    }

    /// The digest of all boards. It reads the rankings only of those that have changed.
    pub(crate) fn digest(&self) -> Digest {
        let digests = self.0.values().map(|it| *it.digest.get_or_init(|| it.board.digest()));
        digests.fold(Digest::default(), Digest::and)
    }

    /// An estimate of the memory of all boards, without names, at the same cost.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.0.values().map(|it| it.memory_bytes.get_or_init(|| it.board.memory_bytes())).sum()
    }

    /// The names of the boards whose digest and size are cached.
    #[cfg(test)]
    pub(crate) fn cached(&self) -> Vec<&str> {
        let is_cached = |it: &&Entry| it.digest.get().is_some() && it.memory_bytes.get().is_some();
        self.0.values().filter(is_cached).map(|it| it.board.id.as_str()).collect()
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
