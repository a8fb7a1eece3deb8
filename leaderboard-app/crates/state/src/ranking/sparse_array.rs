//! A persistent sparse array: a burst trie whose nodes are copied on write. It holds a ranking's
//! data for each player, in memory that follows the number of values, whatever their numbers are.
//!
//! Each node stands for a range of numbers. While the range has few values, the node is a sorted
//! *list* of them. A list that grows too long bursts into a *branch* with a child for each part of
//! the range or, on level 0, into a *page* with a place for each number. Both turn back into a list
//! as values leave. So a league of scattered players is one list, and a ranking of all players is
//! found without a search.

use std::sync::Arc;

mod bulk;

/// The range of a node on level 0. With values of 16 bytes, a page and the counts of its `Arc` take
/// a kilobyte; with one more value, allocators would reserve a quarter more.
const PAGE: usize = 63;
/// The number of children of a branch.
const FANOUT: usize = 1 << FANOUT_BITS;
const FANOUT_BITS: u32 = 5;

/// A map from `u32` to values other than the default one, which marks an empty place in a page.
///
/// A clone takes O(1), and the first write after it copies one node of each level.
#[derive(Clone, Debug, Default)]
pub(crate) struct SparseArray<T> {
    root: Node<T>,
    /// The level of the root, whose range begins at 0. At most 6.
    level: u32,
    len: u32,
}

/// `len` is the number of values in the node's range.
#[derive(Clone, Debug, Default)]
enum Node<T> {
    #[default]
    Empty,
    List(Arc<Vec<(u32, T)>>),
    Page {
        len: u32,
        values: Arc<[T; PAGE]>,
    },
    Branch {
        len: u32,
        children: Arc<[Node<T>; FANOUT]>,
    },
}

impl<T: Clone + Default + PartialEq> SparseArray<T> {
    pub(crate) const fn len(&self) -> usize {
        self.len as usize
    }

    /// An estimate of the memory of the array, without what its values point to. Full pages take a
    /// little less, and short lists a little more. It ignores that, because each node of a cluster
    /// numbers the players in its own way, and all must agree on whether a state fits.
    pub(crate) const fn memory_bytes(&self) -> usize {
        self.len() * size_of::<(u32, T)>()
    }

    #[inline]
    pub(crate) fn get(&self, number: u32) -> Option<&T> {
        self.locate(number).filter(|it| is_present(*it))
    }

    /// The values of these numbers. It finds all places before it reads any, so that the processor
    /// waits for many of them together.
    pub(crate) fn get_many(&self, numbers: impl Iterator<Item = u32>) -> Vec<Option<&T>> {
        let mut values: Vec<_> = numbers.map(|number| self.locate(number)).collect();
        for value in &mut values {
            value.take_if(|it| !is_present(*it));
        }
        values
    }

    /// The place of a number, which may be empty if it is in a page.
    #[inline]
    fn locate(&self, number: u32) -> Option<&T> {
        match self.leaf(number) {
            Node::Page { values, .. } => Some(&values[number as usize % PAGE]),
            Node::List(list) => search(list, number).ok().map(|at| &list[at].1),
            Node::Empty | Node::Branch { .. } => None,
        }
    }

    /// Reads the reference counts that [`insert`](Self::insert) will check for these numbers, so
    /// that the processor waits for all of them together.
    pub(crate) fn prefetch(&self, numbers: impl Iterator<Item = u32>) {
        let counts = numbers.map(|number| match self.leaf(number) {
            Node::Page { values, .. } => Arc::strong_count(values),
            Node::List(list) => Arc::strong_count(list),
            Node::Empty | Node::Branch { .. } => 0,
        });
        std::hint::black_box(counts.sum::<usize>());
    }

    /// The lowest node whose range has this number.
    #[inline]
    fn leaf(&self, number: u32) -> &Node<T> {
        if u64::from(number) >= range_len(self.level) {
            return &Node::Empty;
        }
        let (mut node, mut level) = (&self.root, self.level);
        while let Node::Branch { children, .. } = node {
            node = &children[child_index(number, level)];
            level -= 1;
        }
        node
    }

    /// The first `count` numbers from `from` on that have a value.
    pub(crate) fn numbers_from(&self, from: u32, count: usize) -> Vec<u32> {
        let mut numbers = Vec::with_capacity(count.min(self.len()));
        self.root.visit_while((0, self.level), from, &mut |number, _| {
            let has_room = numbers.len() < count;
            numbers.extend(has_room.then_some(number));
            has_room
        });
        numbers
    }

    /// Sets the value of this number, and returns the one before, or the default.
    pub(crate) fn insert(&mut self, number: u32, value: T) -> T {
        debug_assert!(is_present(&value));
        self.grow_to(number);
        let added = u32::from(self.get(number).is_none());
        self.len += added;
        let (mut node, mut level) = (&mut self.root, self.level);
        loop {
            match node {
                Node::Branch { len, children } => {
                    *len += added;
                    node = &mut Arc::make_mut(children)[child_index(number, level)];
                    level -= 1;
                }
                Node::Page { len, values } => {
                    *len += added;
                    let place = &mut Arc::make_mut(values)[number as usize % PAGE];
                    return std::mem::replace(place, value);
                }
                Node::Empty | Node::List(_) => return node.insert_into_list(level, number, value),
            }
        }
    }

    /// Adds levels until the root's range has this number.
    #[inline]
    fn grow_to(&mut self, number: u32) {
        while u64::from(number) >= range_len(self.level) {
            self.level += 1;
            if let Node::Page { len, .. } | Node::Branch { len, .. } = self.root {
                let mut children = [const { Node::Empty }; FANOUT];
                children[0] = std::mem::take(&mut self.root);
                self.root = Node::Branch { len, children: Arc::new(children) };
            }
        }
    }

    /// Removes the value of this number, and returns it, or the default.
    pub(crate) fn take(&mut self, number: u32) -> T {
        if self.get(number).is_none() {
            return T::default();
        }
        self.len -= 1;
        self.root.take(self.level, number)
    }
}

impl<T: Clone + Default + PartialEq> Node<T> {
    /// The node for these values of one range, in the order of their numbers.
    fn new(level: u32, entries: &[(u32, T)]) -> Self {
        let len = entries.len() as u32;
        if len == 0 {
            Self::Empty
        } else if len <= list_len_max(level) {
            Self::List(Arc::new(entries.to_vec()))
        } else if level == 0 {
            let mut values = std::array::from_fn(|_| T::default());
            for (number, value) in entries {
                values[*number as usize % PAGE] = value.clone();
            }
            Self::Page { len, values: Arc::new(values) }
        } else {
            let mut children = [const { Self::Empty }; FANOUT];
            let child = |entry: &(u32, T)| child_index(entry.0, level);
            for part in entries.chunk_by(|left, right| child(left) == child(right)) {
                children[child(&part[0])] = Self::new(level - 1, part);
            }
            Self::Branch { len, children: Arc::new(children) }
        }
    }

    /// Sets a value in a list or an empty node, and returns the one before, or the default.
    fn insert_into_list(&mut self, level: u32, number: u32, value: T) -> T {
        let Self::List(list) = self else {
            *self = Self::new(level, &[(number, value)]);
            return T::default();
        };
        let list = Arc::make_mut(list);
        let at = match search(list, number) {
            Ok(at) => return std::mem::replace(&mut list[at].1, value),
            Err(at) => at,
        };
        if list.len() == list.capacity() {
            list.reserve_exact(growth(list.len()));
        }
        list.insert(at, (number, value));
        if list.len() > list_len_max(level) as usize {
            *self = Self::new(level, list);
        }
        T::default()
    }

    /// Removes a value, which must be there.
    fn take(&mut self, level: u32, number: u32) -> T {
        // Well below the longest list, so that a value that comes and goes rebuilds nothing.
        let len_min = list_len_max(level) * 3 / 4;
        let (value, is_underfull) = match self {
            Self::Empty => unreachable!("the value was found"),
            Self::List(list) => (take_from_list(Arc::make_mut(list), number), list.is_empty()),
            Self::Page { len, values } => {
                *len -= 1;
                let place = &mut Arc::make_mut(values)[number as usize % PAGE];
                (std::mem::take(place), *len < len_min)
            }
            Self::Branch { len, children } => {
                *len -= 1;
                let child = &mut Arc::make_mut(children)[child_index(number, level)];
                (child.take(level - 1, number), *len < len_min)
            }
        };
        if is_underfull {
            let first = u64::from(number) / range_len(level) * range_len(level);
            let mut entries = Vec::new();
            self.visit_while((first, level), 0, &mut |number, value| {
                entries.push((number, value.clone()));
                true
            });
            *self = Self::new(level, &entries);
        }
        value
    }

    /// Visits the values from the number `from` on, in order, and returns false as soon as `visit`
    /// does. The node's range begins at `first`.
    fn visit_while(
        &self,
        (first, level): (u64, u32),
        from: u32,
        visit: &mut impl FnMut(u32, &T) -> bool,
    ) -> bool {
        match self {
            _ if first + range_len(level) <= from.into() => true,
            Self::Empty => true,
            Self::List(list) => {
                let (Ok(at) | Err(at)) = search(list, from);
                list[at..].iter().all(|(number, value)| visit(*number, value))
            }
            Self::Page { values, .. } => (first..)
                .zip(values.iter())
                .filter(|(number, value)| *number >= from.into() && is_present(*value))
                .all(|(number, value)| visit(number as u32, value)),
            Self::Branch { children, .. } => (0..).zip(children.iter()).all(|(at, child)| {
                child.visit_while((first + at * range_len(level - 1), level - 1), from, visit)
            }),
        }
    }
}

fn is_present<T: Default + PartialEq>(value: &T) -> bool {
    *value != T::default()
}

/// How many numbers a node of this level stands for.
const fn range_len(level: u32) -> u64 {
    (PAGE as u64) << (FANOUT_BITS * level)
}

/// The child whose range has this number, in a branch of this level.
const fn child_index(number: u32, level: u32) -> usize {
    ((number as usize / PAGE) >> (FANOUT_BITS * (level - 1))) % FANOUT
}

/// The longest list. On level 0 it takes about as much memory as a page. Above, it bursts into lists
/// that are long enough to share out their fixed cost.
const fn list_len_max(level: u32) -> u32 {
    if level == 0 { 44 } else { 16 * FANOUT as u32 }
}

fn search<T>(list: &[(u32, T)], number: u32) -> Result<usize, usize> {
    // A new player mostly has the highest number.
    if list.last().is_some_and(|last| last.0 < number) {
        return Err(list.len());
    }
    list.binary_search_by_key(&number, |entry| entry.0)
}

/// How many places a full list gets. A `Vec` would double, and leave a quarter unused on average.
const fn growth(len: usize) -> usize {
    3 + len / 8
}

fn take_from_list<T>(list: &mut Vec<(u32, T)>, number: u32) -> T {
    let (_, value) = list.remove(search(list, number).expect("the value was found"));
    if list.capacity() > list.len() + 2 * growth(list.len()) {
        list.shrink_to_fit();
    }
    value
}

#[cfg(test)]
mod tests;
