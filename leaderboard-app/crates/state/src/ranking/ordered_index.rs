//! The order of a board: a counted B+tree whose nodes are copied on write.
//!
//! Each inner node stores the number of keys below each child, so finding the rank of a key, or the
//! key with a rank, reads one node per level. Clones share nodes by [`Arc`]: a clone of the index
//! takes O(1), and a later change copies only its own path. So a clone can be read on any thread,
//! without later changes.
//!
//! | query | call |
//! |---|---|
//! | the first *n* | `index.iter_from(0).take(n)` |
//! | rank of a player | `rank_of` the player's key |
//! | the players around rank *r* | `index.iter_from(r.saturating_sub(5)).take(11)` |
//! | how many players have a better score | `count_before` the `Key::first_with` it |
//!
//! Only the keys have an observable effect, not the shape of the tree.

use std::sync::{Arc, LazyLock};

mod bulk;
mod keys;
mod node;
#[cfg(test)]
mod tests;

pub(crate) use bulk::Builder;
use keys::Keys;
use node::{Inner, Node};

/// A key in the index. Keys are compared field by field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The lowest score comes first; if the highest score wins, the value is negated.
    pub score: i64,
    /// Of equal scores the earliest comes first. The log gives this number, not a clock.
    pub seq: u64,
    /// The number of the player; the name is stored elsewhere.
    pub player: u32,
}

impl Key {
    /// The lowest possible key.
    const MIN: Self = Self::first_with(i64::MIN);

    /// The lowest possible key with this score.
    #[must_use]
    pub(crate) const fn first_with(score: i64) -> Self {
        Self { score, seq: 0, player: 0 }
    }
}

/// The keys for a new index are not in strictly ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the keys do not ascend")]
pub struct NotAscending;

/// A sorted set of [`Key`]s with ranks, counted from 0. Everything takes O(log n), a clone O(1).
///
/// A key takes 20 bytes, or about 28 with the free space in the nodes.
///
/// Invariants (checked after every step in the tests): keys ascend strictly; all leaves are at one
/// depth; every node but the root has at least `node::WIDTH_MIN` keys or children; each count equals
/// the number of keys below.
#[derive(Clone, Debug)]
pub struct OrderedIndex {
    len: usize,
    root: Node,
}

impl Default for OrderedIndex {
    fn default() -> Self {
        // Shared, because an old game has many empty seasons, and only dense ranks have levels.
        static EMPTY: LazyLock<Arc<Keys>> = LazyLock::new(|| Arc::new(Keys::EMPTY));
        Self { len: 0, root: Node::Leaf(Arc::clone(&EMPTY)) }
    }
}

impl OrderedIndex {
    /// The usual memory of a key, with its share of the tree.
    pub(crate) const KEY_BYTES: usize = 28;

    /// An estimate of the memory of the index: its root, and leaves that are about three quarters
    /// full. No index counts less than a [`Builder`] makes of the same keys.
    pub(crate) const fn memory_bytes(&self) -> usize {
        match self.root {
            _ if self.is_empty() => 0,
            Node::Leaf(_) => size_of::<Keys>(),
            Node::Inner(_) => Inner::BYTES + size_of::<Keys>() / 2 + Self::KEY_BYTES * self.len,
        }
    }

    /// Builds an index from these keys in O(n), instead of O(n log n) for single inserts.
    ///
    /// # Errors
    /// If they do not ascend strictly.
    pub(crate) fn from_ascending(
        keys: impl IntoIterator<Item = Key>,
    ) -> Result<Self, NotAscending> {
        let mut builder = Builder::default();
        keys.into_iter().try_for_each(|key| builder.push(key))?;
        Ok(builder.finish())
    }

    /// The number of keys.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether there are no keys.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Adds a key and returns its rank. Returns `None` and changes nothing if the key is there.
    pub fn insert(&mut self, key: Key) -> Option<usize> {
        if self.root.is_full() {
            let below = std::mem::replace(&mut self.root, Self::default().root);
            self.root = Node::Inner(Arc::new(Inner::new_root(below, self.len)));
        }
        let rank = self.root.insert(key)?;
        self.len += 1;
        Some(rank)
    }

    /// Removes a key and returns its former rank. Returns `None` and changes nothing if the key is
    /// not there.
    pub fn remove(&mut self, key: Key) -> Option<usize> {
        let rank = self.root.remove(key)?;
        self.len -= 1;
        if let Some(only) = self.root.only_child() {
            self.root = only;
        } else if self.is_empty() {
            *self = Self::default();
        }
        Some(rank)
    }

    /// How many keys come before `key`, or `None` if it is not in the set.
    #[cfg(test)]
    pub(crate) fn rank_of(&self, key: Key) -> Option<usize> {
        let (rank, found) = self.find(key);
        found.then_some(rank)
    }

    /// How many keys come before `key`, which need not be in the set.
    #[must_use]
    pub(crate) fn count_before(&self, key: Key) -> usize {
        self.find(key).0
    }

    /// Reads the nodes that an insert or a removal of each key will change. It goes down one level
    /// after the other for all keys, so the processor waits for many nodes at the same time.
    pub(crate) fn prefetch(&self, keys: &[Key]) {
        let mut nodes = vec![&self.root; keys.len()];
        while let Some(Node::Inner(_)) = nodes.first() {
            for (node, key) in nodes.iter_mut().zip(keys) {
                if let Node::Inner(inner) = node {
                    *node = inner.child(inner.child_index_for_key(*key));
                }
            }
        }
        let read = nodes.into_iter().map(|node| match node {
            Node::Leaf(keys) => keys.prefetch() ^ Arc::strong_count(keys) as u64,
            Node::Inner(_) => 0,
        });
        std::hint::black_box(read.fold(0, |all, one| all ^ one));
    }

    fn find(&self, key: Key) -> (usize, bool) {
        let mut before = 0;
        let mut node = &self.root;
        loop {
            match node {
                Node::Inner(inner) => {
                    let at = inner.child_index_for_key(key);
                    before += inner.keys_before_child(at);
                    node = inner.child(at);
                }
                Node::Leaf(keys) => {
                    let at = keys.lower_bound(key);
                    return (before + at, keys.has_key_at(at, key));
                }
            }
        }
    }

    /// The key with `rank` keys before it, or `None` past the end.
    #[must_use]
    pub(crate) fn at_rank(&self, rank: usize) -> Option<Key> {
        self.iter_from(rank).next()
    }

    /// The keys in order, from the one with `rank` keys before it. O(log n) to start, then O(1) each.
    #[must_use]
    pub(crate) fn iter_from(&self, rank: usize) -> Iter<'_> {
        let mut iter = Iter { path: Vec::new(), leaf: &Keys::EMPTY, at: 0 };
        if rank < self.len {
            iter.descend_to_rank(&self.root, rank);
        }
        iter
    }
}

/// The keys of an [`OrderedIndex`] in ascending order.
#[derive(Clone, Debug)]
pub struct Iter<'a> {
    /// The inner nodes above the leaf, each with the child to visit next.
    path: Vec<(&'a Inner, usize)>,
    leaf: &'a Keys,
    /// The next key of the leaf.
    at: usize,
}

impl<'a> Iter<'a> {
    /// Goes down to the key with `rank` keys before it below `node`; there are more than `rank`.
    fn descend_to_rank(&mut self, mut node: &'a Node, mut rank: usize) {
        loop {
            match node {
                Node::Inner(inner) => {
                    let (at, before) = inner.child_at_rank(rank);
                    rank -= before;
                    self.path.push((inner, at + 1));
                    node = inner.child(at);
                }
                Node::Leaf(keys) => {
                    (self.leaf, self.at) = (keys, rank);
                    return;
                }
            }
        }
    }
}

impl Iterator for Iter<'_> {
    type Item = Key;

    #[inline]
    fn next(&mut self) -> Option<Key> {
        loop {
            if let Some(key) = self.leaf.get(self.at) {
                self.at += 1;
                return Some(key);
            }
            let (inner, next) = self.path.pop()?;
            if next < inner.fanout() {
                self.path.push((inner, next + 1));
                self.descend_to_rank(inner.child(next), 0);
            }
        }
    }
}
