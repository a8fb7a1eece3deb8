//! Builds a whole tree at once, from the leaves up.

use std::sync::Arc;

use super::keys::{Keys, WIDTH_MAX};
use super::node::{Inner, Node, WIDTH_MIN};
use super::{Key, NotAscending, OrderedIndex};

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
        self.leaf.insert(self.leaf.len(), key);
        Ok(())
    }

    /// The index with all keys.
    pub(crate) fn finish(self) -> OrderedIndex {
        let Self { leaves: mut level, leaf } = self;
        let len = WIDTH * level.len() + leaf.len();
        if len == 0 {
            return OrderedIndex::default();
        }
        level.push(Node::Leaf(Arc::new(leaf)));
        // Single inserts put so few keys into one leaf, which takes a quarter of the memory.
        if let [left, right] = &mut level[..]
            && len <= WIDTH_MAX
        {
            left.redistribute(right, len);
            level.pop();
        }
        while level.len() > 1 {
            rebalance_last_two_nodes(&mut level);
            level = build_parent_level(level);
        }
        let root = level.pop().expect("no level is empty");
        OrderedIndex { len, root }
    }
}

/// Balances the last two nodes if the last one has too few keys or children.
fn rebalance_last_two_nodes(level: &mut [Node]) {
    let [.., left, right] = level else { return };
    if right.fanout() < WIDTH_MIN {
        let width = left.fanout() + right.fanout();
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
