//! A place in a ranking: a score, and when it was reached.

use raft_state_machine::Timestamp;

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

/// A place and the time of its score, in 20 bytes: a score leaves ten bits of its word free.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(C, packed(4))]
pub(crate) struct Slot {
    score_and_millis: i64,
    seq: u64,
    /// Since 1970; 0 if the time is not known.
    seconds: u32,
}

const MILLIS_BITS: u32 = 10;

impl Slot {
    /// A time in the first second of 1970, or after February 2106, counts as not known.
    pub(crate) fn new(place: Place, time: Option<Timestamp>) -> Self {
        let ms = time.unwrap_or_default().0;
        let seconds = u32::try_from(ms / 1000).unwrap_or_default();
        let score_and_millis = place.score.get() << MILLIS_BITS | (ms % 1000) as i64;
        Self { score_and_millis, seq: place.seq, seconds }
    }

    pub(crate) fn place(self) -> Place {
        let score = Score::new(self.score_and_millis >> MILLIS_BITS);
        Place { score: score.expect("every slot was made from a score"), seq: self.seq }
    }

    pub(crate) fn time(self) -> Option<Timestamp> {
        let millis = self.score_and_millis as u64 % (1 << MILLIS_BITS);
        (self.seconds > 0).then_some(Timestamp(u64::from(self.seconds) * 1000 + millis))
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
