//! A place in a ranking: a score, and when it was reached.

use crate::ranking::ordered_index::Key;
use crate::rules::Order;
use crate::types::Score;

/// The place of a player: better scores come first, and of equal scores the one that was reached
/// first. No two players of a ranking have the same place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Place {
    /// The score.
    pub score: Score,
    /// The number of the change, from 1, that gave the player this score. The log decides it, so it
    /// is the same on all nodes. 0 means that there is no place.
    pub seq: u64,
}

impl Place {
    /// The key of this place in the index.
    pub(crate) const fn index_key(self, order: Order, player: u32) -> Key {
        Key { score: sort_key(self.score, order), seq: self.seq, player }
    }

    pub(crate) fn from_index_key(key: Key, order: Order) -> Self {
        // Negation is its own inverse.
        let score = Score::new(if matches!(order, Order::Desc) { -key.score } else { key.score });
        Self { score: score.expect("every key was made from a score"), seq: key.seq }
    }

    pub(crate) const fn exists(self) -> bool {
        self.seq != 0
    }
}

pub(crate) const fn sort_key(score: Score, order: Order) -> i64 {
    match order {
        Order::Desc => -score.get(),
        Order::Asc => score.get(),
    }
}
