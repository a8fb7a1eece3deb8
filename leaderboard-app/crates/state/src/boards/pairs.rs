//! A set of pairs of a board and a player, both by number, in three bytes each.
//!
//! Players with neighbouring numbers share a *bucket*: a sorted list, in which a pair needs only the
//! lowest bits of its player. Each bucket grows on its own, so no insert moves all pairs.

const PLAYER_BITS: u32 = 5;
const PLAYER_MASK: u32 = (1 << PLAYER_BITS) - 1;

/// Only boards with lower numbers fit into a pair.
pub(super) const BOARDS_MAX: u32 = 1 << (24 - PLAYER_BITS);

/// The board comes first in its order, so that one board after the other only appends.
#[derive(Clone, Copy, Debug)]
struct Pair([u8; 3]);

impl Pair {
    const fn new(board: u32, player: u32) -> Self {
        let [low, middle, high, _] = (board << PLAYER_BITS | player & PLAYER_MASK).to_le_bytes();
        Self([low, middle, high])
    }

    const fn key(self) -> u32 {
        let [low, middle, high] = self.0;
        u32::from_le_bytes([low, middle, high, 0])
    }

    const fn board(self) -> u32 {
        self.key() >> PLAYER_BITS
    }

    const fn player(self, bucket: usize) -> u32 {
        (bucket as u32) << PLAYER_BITS | self.key() & PLAYER_MASK
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Pairs {
    buckets: Vec<Vec<Pair>>,
    len: usize,
    /// The bucket, and the position in it, at which [`Pairs::prune`] goes on.
    cursor: (usize, usize),
}

impl Pairs {
    /// The memory of a pair, with spare capacity and its share of the buckets.
    pub(super) const PAIR_BYTES: usize = 5;

    /// The steps in which [`Pairs::prune`] passes all pairs.
    pub(super) const fn steps_per_round(&self) -> usize {
        self.len + self.buckets.len()
    }

    pub(super) fn boards_of(&self, player: u32) -> impl Iterator<Item = u32> {
        let bucket = bucket_of(player);
        let pairs = self.buckets.get(bucket).into_iter().flatten();
        pairs.filter(move |pair| pair.player(bucket) == player).map(|pair| pair.board())
    }

    /// Returns whether the pair is new.
    pub(super) fn insert(&mut self, board: u32, player: u32) -> bool {
        debug_assert!(board < BOARDS_MAX);
        if self.buckets.len() <= bucket_of(player) {
            self.buckets.resize_with(bucket_of(player) + 1, Vec::new);
        }
        let (pairs, pair) = (&mut self.buckets[bucket_of(player)], Pair::new(board, player));
        let found = match pairs.last() {
            Some(last) if last.key() < pair.key() => Err(pairs.len()),
            _ => pairs.binary_search_by_key(&pair.key(), |it| it.key()),
        };
        let Err(at) = found else { return false };
        if pairs.len() == pairs.capacity() {
            pairs.reserve_exact(growth(pairs.len()));
        }
        pairs.insert(at, pair);
        self.len += 1;
        true
    }

    /// Goes on round the set, and removes the pairs for which `holds` is false. A step is a pair, or the
    /// move to the next bucket.
    pub(super) fn prune(&mut self, steps: usize, holds: impl Fn(u32, u32) -> bool) {
        let mut left = steps.min(self.steps_per_round());
        while left > 0 {
            let (bucket, from) = self.cursor;
            let pairs = &mut self.buckets[bucket];
            let until = pairs.len().min(from + left);
            if from == until {
                if pairs.is_empty() || pairs.capacity() > pairs.len() + 2 * growth(pairs.len()) {
                    pairs.shrink_to_fit();
                }
                self.cursor = ((bucket + 1) % self.buckets.len(), 0);
                left -= 1;
                continue;
            }
            let is_stale = |pair: &mut Pair| !holds(pair.board(), pair.player(bucket));
            let removed = pairs.extract_if(from..until, is_stale).count();
            self.len -= removed;
            self.cursor = (bucket, until - removed);
            left -= until - from;
        }
    }

    #[cfg(test)]
    pub(super) const fn len(&self) -> usize {
        self.len
    }
}

const fn bucket_of(player: u32) -> usize {
    (player >> PLAYER_BITS) as usize
}

/// How many places a full bucket gets. A `Vec` would double, and leave a quarter unused on average.
const fn growth(len: usize) -> usize {
    16 + len / 8
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

        #[test]
        fn pairs_keep_all_that_hold_and_lose_the_rest_within_a_round(
            steps in prop::collection::vec((0..8_u32, 0..100_u32, 0..4_usize), 0..300),
        ) {
            let (mut pairs, mut model) = (Pairs::default(), BTreeSet::new());
            for (board, player, kind) in steps {
                let board = board * (BOARDS_MAX - 1) / 7;
                if kind == 0 {
                    model.retain(|pair: &(u32, u32)| pair.1 % 10 != player % 10);
                } else {
                    pairs.insert(board, player);
                    model.insert((board, player));
                }
                pairs.prune(kind, |board, player| model.contains(&(board, player)));
            }
            pairs.prune(usize::MAX, |board, player| model.contains(&(board, player)));
            let of_player = |player| pairs.boards_of(player).map(move |board| (board, player));
            prop_assert_eq!(pairs.len(), model.len());
            prop_assert_eq!((0..100).flat_map(of_player).collect::<BTreeSet<_>>(), model);
        }
    }
}
