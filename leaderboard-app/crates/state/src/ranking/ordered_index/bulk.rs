//! Builds a whole tree at once, from the leaves up.

use std::sync::Arc;

use super::keys::{Keys, WIDTH_MAX};
use super::node::{Inner, Node, WIDTH_MIN};
use super::{Key, NotAscending, OrderedIndex};
use crate::discard::drop_in_background;

/// The width of new nodes. Full ones would all split with the next changes.
const WIDTH: usize = WIDTH_MAX * 7 / 8;

/// An index that gets its keys in ascending order.
pub(crate) struct Builder {
    leaves: Vec<Node>,
    /// The leaf that is being filled.
    leaf: Keys,
}

impl Default for Builder {
    fn default() -> Self {
        Self { leaves: Vec::new(), leaf: Keys::EMPTY }
    }
}

impl Builder {
    /// Adds the next key.
    pub(crate) fn push(&mut self, key: Key) -> Result<(), NotAscending> {
        // No leaf is empty but the first one.
        let last = self.leaf.len().checked_sub(1).and_then(|last| self.leaf.get(last));
        if last.is_some_and(|last| last >= key) {
            return Err(NotAscending);
        }
        if self.leaf.len() == WIDTH {
            let full = std::mem::replace(&mut self.leaf, Keys::EMPTY);
            self.leaves.push(Node::Leaf(Arc::new(full)));
        }
        self.leaf.push(key);
        Ok(())
    }

    /// The index with all keys.
    pub(crate) fn finish(self) -> OrderedIndex {
        let Self { mut leaves, leaf } = self;
        if leaf.len() > 0 {
            leaves.push(Node::Leaf(Arc::new(leaf)));
        }
        OrderedIndex::from_leaves(leaves)
    }
}

impl OrderedIndex {
    /// Keeps the first `len` keys. It reuses their leaves, and frees the others in the background.
    pub(crate) fn truncate(&mut self, len: usize) {
        if len < self.len {
            let mut leaves = Vec::new();
            collect_leaves(&self.root, len, &mut leaves);
            drop_in_background(std::mem::replace(self, Self::from_leaves(leaves)));
        }
    }

    /// Only the last of these leaves may have too few keys, and none is empty.
    fn from_leaves(mut level: Vec<Node>) -> Self {
        fill_last_node(&mut level);
        while level.len() > 1 {
            level = build_parent_level(level);
            fill_last_node(&mut level);
        }
        level.pop().map_or_else(Self::default, |root| Self { len: root.key_count(), root })
    }
}

/// Appends leaves with the first `len` keys below this node, which has at least so many.
fn collect_leaves(node: &Node, mut len: usize, leaves: &mut Vec<Node>) {
    match node {
        _ if len == 0 => {}
        Node::Leaf(keys) => {
            let mut keys = Arc::clone(keys);
            if len < keys.len() {
                Arc::make_mut(&mut keys).truncate(len);
            }
            leaves.push(Node::Leaf(keys));
        }
        Node::Inner(inner) => {
            for at in 0..inner.fanout() {
                let taken = len.min(inner.keys_below_child(at));
                collect_leaves(inner.child(at), taken, leaves);
                len -= taken;
            }
        }
    }
}

/// Merges the last two nodes if they fit into one, as single inserts would have it. Otherwise
/// balances them if the last one has too few keys or children.
fn fill_last_node(level: &mut Vec<Node>) {
    let [.., left, right] = &mut level[..] else { return };
    let width = left.fanout() + right.fanout();
    if width <= WIDTH_MAX {
        left.redistribute(right, width);
        level.pop();
    } else if right.fanout() < WIDTH_MIN {
        left.redistribute(right, width / 2);
    }
}

/// Builds the level above these nodes.
fn build_parent_level(level: Vec<Node>) -> Vec<Node> {
    let mut above = Vec::with_capacity(level.len().div_ceil(WIDTH));
    let mut inner = Inner::new();
    for node in level {
        if inner.fanout() == WIDTH {
            above.push(Node::Inner(Arc::new(std::mem::replace(&mut inner, Inner::new()))));
        }
        let is_first = above.is_empty() && inner.fanout() == 0;
        let first = if is_first { Key::MIN } else { node.separator_key() };
        inner.insert_child(inner.fanout(), first, node.key_count(), node);
    }
    above.push(Node::Inner(Arc::new(inner)));
    above
}
