//! A short sorted list of keys, stored column by column in one block of memory.

use super::Key;

/// The maximum number of keys in a leaf, and of children in an inner node. A leaf then has 1,264
/// bytes with the counts of its `Arc`, which fits the allocators' size class of 1,280; with 64 keys
/// it would need the one of 1,536.
pub(super) const WIDTH_MAX: usize = 62;

/// How many scores fit into a cache line on most processors.
const LINE: usize = 8;

/// At most [`WIDTH_MAX`] keys in ascending order.
///
/// Each field has its own column: no byte is lost to alignment, and a search rarely reads
/// the players. Values from `len` on have no meaning.
#[derive(Clone, Debug)]
pub(super) struct Keys {
    len: usize,
    scores: [i64; WIDTH_MAX],
    seqs: [u64; WIDTH_MAX],
    players: [u32; WIDTH_MAX],
}

impl Keys {
    pub(super) const EMPTY: Self =
        Self { len: 0, scores: [0; WIDTH_MAX], seqs: [0; WIDTH_MAX], players: [0; WIDTH_MAX] };

    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, at: usize) -> Option<Key> {
        (at < self.len).then(|| Key {
            score: self.scores[at],
            seq: self.seqs[at],
            player: self.players[at],
        })
    }

    /// Whether this key is there. `seq` comes first: unlike a score, it is rarely equal by chance.
    pub(super) fn has_key_at(&self, at: usize, key: Key) -> bool {
        self.get(at).is_some_and(|other| other.seq == key.seq && other == key)
    }

    pub(super) fn set(&mut self, at: usize, key: Key) {
        (self.scores[at], self.seqs[at], self.players[at]) = (key.score, key.seq, key.player);
    }

    /// The number of keys that are less than `key`.
    pub(super) fn lower_bound(&self, key: Key) -> usize {
        // The search reads the last key of each cache line, then the keys of one line. A binary
        // search would read fewer, but each read would wait for the one before; these reads run in
        // parallel. No branch depends on a key, so equal scores cost nothing more.
        let wide = |score: i64, seq: u64| i128::from(score) << 64 | i128::from(seq);
        let is_less = |at: usize| {
            let is_less = wide(self.scores[at], self.seqs[at]) < wide(key.score, key.seq);
            usize::from(is_less & (at < self.len))
        };
        let lines: usize = (1..=WIDTH_MAX / LINE).map(|line| is_less(line * LINE - 1)).sum();
        let first = (lines * LINE).min(WIDTH_MAX + 1 - LINE);
        let mut at = first + (0..LINE - 1).map(|at| is_less(first + at)).sum::<usize>();
        while self.get(at).is_some_and(|other| other.seq == key.seq && other < key) {
            at += 1;
        }
        at
    }

    /// Reads a value from each cache line. Nothing here depends on a value, `len` included, so the
    /// processor reads the lines of many lists at the same time.
    pub(super) fn prefetch(&self) -> u64 {
        let mut all = 0;
        for at in (0..WIDTH_MAX).step_by(LINE) {
            all ^= self.scores[at].cast_unsigned() ^ self.seqs[at];
        }
        for at in (0..WIDTH_MAX).step_by(2 * LINE) {
            all ^= u64::from(self.players[at]);
        }
        all
    }

    /// Appends a key; there must be room.
    pub(super) fn push(&mut self, key: Key) {
        self.set(self.len, key);
        self.len += 1;
    }

    /// Inserts a key; there must be room.
    pub(super) fn insert(&mut self, at: usize, key: Key) {
        self.scores.copy_within(at..self.len, at + 1);
        self.seqs.copy_within(at..self.len, at + 1);
        self.players.copy_within(at..self.len, at + 1);
        self.len += 1;
        self.set(at, key);
    }

    pub(super) fn remove(&mut self, at: usize) {
        self.scores.copy_within(at + 1..self.len, at);
        self.seqs.copy_within(at + 1..self.len, at);
        self.players.copy_within(at + 1..self.len, at);
        self.len -= 1;
    }

    pub(super) fn truncate(&mut self, len: usize) {
        self.len = self.len.min(len);
    }

    /// Moves keys between this list and the next one, so that this one has `len` of them.
    pub(super) fn redistribute(&mut self, right: &mut Self, len: usize) {
        let lens = (self.len, right.len);
        redistribute_column(&mut self.scores, &mut right.scores, lens, len);
        redistribute_column(&mut self.seqs, &mut right.seqs, lens, len);
        redistribute_column(&mut self.players, &mut right.players, lens, len);
        right.len = lens.0 + lens.1 - len;
        self.len = len;
    }
}

/// Moves values between two columns with `lens` values, so that the left one has `len`.
pub(super) fn redistribute_column<T: Copy>(
    left: &mut [T],
    right: &mut [T],
    lens: (usize, usize),
    len: usize,
) {
    if let Some(moved) = lens.0.checked_sub(len) {
        right.copy_within(..lens.1, moved);
        right[..moved].copy_from_slice(&left[len..lens.0]);
    } else {
        let moved = len - lens.0;
        left[lens.0..len].copy_from_slice(&right[..moved]);
        right.copy_within(moved..lens.1, 0);
    }
}
