//! The nodes of the tree: how they split, share and merge.

use std::sync::Arc;

use super::Key;
use super::keys::{Keys, WIDTH_MAX, redistribute_column};

/// The fewest keys in a leaf and children of an inner node, except for the root.
pub(super) const WIDTH_MIN: usize = WIDTH_MAX * 3 / 8;
/// Two neighbours merge if they have at most this many together, so that the merged node is not
/// full.
const MERGED_MAX: usize = WIDTH_MAX * 7 / 8;
/// A neighbour with at most this many takes some from a full node, which then need not split. So
/// nodes are about four fifths full; with splits alone they would be two thirds full.
const ROOMY_MAX: usize = WIDTH_MAX * 3 / 4;

#[derive(Clone, Debug)]
pub(super) enum Node {
    Leaf(Arc<Keys>),
    Inner(Arc<Inner>),
}

/// Invariant: all keys below child `i` are at least key `i` of `firsts`, and less than key `i + 1`.
/// These keys only separate the children, and may have been removed from the index. The very first
/// child of a level has [`Key::MIN`].
#[derive(Clone, Debug)]
pub(super) struct Inner {
    firsts: Keys,
    /// The number of keys below each child.
    counts: [usize; WIDTH_MAX],
    children: Vec<Node>,
}

impl Node {
    /// The number of keys in a leaf, or of children of an inner node, between [`WIDTH_MIN`] and
    /// [`WIDTH_MAX`].
    pub(super) fn fanout(&self) -> usize {
        match self {
            Self::Leaf(keys) => keys.len(),
            Self::Inner(inner) => inner.fanout(),
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.fanout() == WIDTH_MAX
    }

    /// The number of keys below this node, from the counts of its children.
    pub(super) fn key_count(&self) -> usize {
        match self {
            Self::Leaf(keys) => keys.len(),
            Self::Inner(inner) => inner.keys_before_child(inner.fanout()),
        }
    }

    /// The key that separates this node from the previous one.
    pub(super) fn separator_key(&self) -> Key {
        let keys = match self {
            Self::Leaf(keys) => keys,
            Self::Inner(inner) => &inner.firsts,
        };
        keys.get(0).unwrap_or_default()
    }

    /// The only child of an inner node. A root with a single child is unnecessary.
    pub(super) fn only_child(&self) -> Option<Self> {
        match self {
            Self::Inner(inner) if inner.fanout() == 1 => Some(inner.child(0).clone()),
            _ => None,
        }
    }

    /// An empty node of the same level.
    fn new_sibling(&self) -> Self {
        match self {
            Self::Leaf(_) => Self::Leaf(Arc::new(Keys::EMPTY)),
            Self::Inner(_) => Self::Inner(Arc::new(Inner::new())),
        }
    }

    /// Adds a key; there must be room. Returns the number of keys before it in this node, or `None`
    /// if it is there already.
    pub(super) fn insert(&mut self, key: Key) -> Option<usize> {
        match self {
            Self::Leaf(keys) => {
                let at = keys.lower_bound(key);
                if keys.has_key_at(at, key) {
                    return None;
                }
                Arc::make_mut(keys).insert(at, key);
                Some(at)
            }
            Self::Inner(inner) => Arc::make_mut(inner).insert(key),
        }
    }

    /// Removes a key. Returns the number of keys before it in this node, or `None` if it is not
    /// there.
    pub(super) fn remove(&mut self, key: Key) -> Option<usize> {
        match self {
            Self::Leaf(keys) => {
                let at = keys.lower_bound(key);
                if !keys.has_key_at(at, key) {
                    return None;
                }
                Arc::make_mut(keys).remove(at);
                Some(at)
            }
            Self::Inner(inner) => Arc::make_mut(inner).remove(key),
        }
    }

    /// Moves keys or children between this node and the next one of the same level, so that this
    /// one has `width` of them.
    pub(super) fn redistribute(&mut self, right: &mut Self, width: usize) {
        match (self, right) {
            (Self::Leaf(left), Self::Leaf(right)) => {
                Arc::make_mut(left).redistribute(Arc::make_mut(right), width);
            }
            (Self::Inner(left), Self::Inner(right)) => {
                Arc::make_mut(left).redistribute(Arc::make_mut(right), width);
            }
            _ => unreachable!("neighbours are on one level, so both are leaves or neither is"),
        }
    }
}

impl Inner {
    /// The memory of a node, without the nodes below it.
    pub(super) const BYTES: usize = size_of::<Self>() + size_of::<[Node; WIDTH_MAX]>();

    pub(super) fn new() -> Self {
        let children = Vec::with_capacity(WIDTH_MAX);
        Self { firsts: Keys::EMPTY, counts: [0; WIDTH_MAX], children }
    }

    /// Creates a new root above the current one, which has `count` keys.
    pub(super) fn new_root(root: Node, count: usize) -> Self {
        let mut inner = Self::new();
        inner.insert_child(0, Key::MIN, count, root);
        inner
    }

    pub(super) fn fanout(&self) -> usize {
        self.children.len()
    }

    pub(super) fn child(&self, at: usize) -> &Node {
        &self.children[at]
    }

    /// The child that has `key` below it, or would have it.
    pub(super) fn child_index_for_key(&self, key: Key) -> usize {
        let at = self.firsts.lower_bound(key);
        if self.firsts.has_key_at(at, key) { at } else { at.saturating_sub(1) }
    }

    pub(super) const fn keys_below_child(&self, at: usize) -> usize {
        self.counts[at]
    }

    /// The number of keys below the children before this one.
    pub(super) fn keys_before_child(&self, at: usize) -> usize {
        self.counts[..at].iter().sum()
    }

    /// The child with the key of this rank below it, and the number of keys before that child.
    pub(super) fn child_at_rank(&self, rank: usize) -> (usize, usize) {
        let mut before = 0;
        let mut at = 0;
        while before + self.counts[at] <= rank {
            before += self.counts[at];
            at += 1;
        }
        (at, before)
    }

    /// Inserts a child; there must be room.
    pub(super) fn insert_child(&mut self, at: usize, first: Key, count: usize, node: Node) {
        let width = self.fanout();
        self.firsts.insert(at, first);
        self.counts.copy_within(at..width, at + 1);
        self.counts[at] = count;
        self.children.insert(at, node);
    }

    fn remove_child(&mut self, at: usize) {
        let width = self.fanout();
        self.firsts.remove(at);
        self.counts.copy_within(at + 1..width, at);
        self.children.remove(at);
    }

    fn insert(&mut self, key: Key) -> Option<usize> {
        let mut at = self.child_index_for_key(key);
        if self.children[at].is_full() {
            self.make_room_in_child(at);
            at = self.child_index_for_key(key);
        }
        let rank = self.children[at].insert(key)?;
        self.counts[at] += 1;
        Some(self.keys_before_child(at) + rank)
    }

    fn remove(&mut self, key: Key) -> Option<usize> {
        let at = self.child_index_for_key(key);
        let rank = self.children[at].remove(key)? + self.keys_before_child(at);
        self.counts[at] -= 1;
        if self.children[at].fanout() < WIDTH_MIN {
            self.merge_or_borrow(at);
        }
        Some(rank)
    }

    /// Makes room in the full child `at`: a neighbour takes a part, or a new one if the neighbours
    /// have no room. This node must not be full.
    fn make_room_in_child(&mut self, at: usize) {
        let is_roomy = |at: usize| self.children.get(at).is_some_and(|n| n.fanout() <= ROOMY_MAX);
        let left = match at.checked_sub(1) {
            _ if is_roomy(at + 1) => at,
            Some(before) if is_roomy(before) => before,
            _ => {
                let right = self.children[at].new_sibling();
                self.insert_child(at + 1, Key::default(), 0, right);
                at
            }
        };
        let width = self.children[left].fanout() + self.children[left + 1].fanout();
        self.rebalance_children(left, width / 2);
    }

    /// Refills child `at`, which has too few: merges it with a neighbour, or takes some from there.
    fn merge_or_borrow(&mut self, at: usize) {
        if self.fanout() < 2 {
            return; // This is the root, which its only child replaces.
        }
        let left = at.saturating_sub(1);
        let width = self.children[left].fanout() + self.children[left + 1].fanout();
        if width > MERGED_MAX {
            self.rebalance_children(left, width / 2);
        } else {
            self.rebalance_children(left, width);
            self.remove_child(left + 1);
        }
    }

    /// Moves keys or children between child `at` and the next one, so that the first has this
    /// width.
    fn rebalance_children(&mut self, at: usize, width: usize) {
        let both = self.counts[at] + self.counts[at + 1];
        let (left, right) = self.children.split_at_mut(at + 1);
        let (left, right) = (&mut left[at], &mut right[0]);
        left.redistribute(right, width);
        self.counts[at] = left.key_count();
        self.counts[at + 1] = both - self.counts[at];
        self.firsts.set(at + 1, right.separator_key());
    }

    fn redistribute(&mut self, right: &mut Self, width: usize) {
        let widths = (self.fanout(), right.fanout());
        redistribute_column(&mut self.counts, &mut right.counts, widths, width);
        self.firsts.redistribute(&mut right.firsts, width);
        if width < widths.0 {
            right.children.splice(..0, self.children.drain(width..));
        } else {
            self.children.extend(right.children.drain(..width - widths.0));
        }
    }
}
