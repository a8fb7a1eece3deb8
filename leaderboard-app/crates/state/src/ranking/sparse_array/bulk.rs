//! Sets many values at once. That visits each node once, and builds a page without the lists before it.

use std::sync::Arc;

use super::{FANOUT, Node, PAGE, SparseArray, child_index, is_present};

impl<T: Clone + Default + PartialEq> SparseArray<T> {
    /// The array with only the values of these numbers, which ascend strictly.
    pub(crate) fn subset(&self, numbers: &[u32]) -> Self {
        let mut entries = Vec::with_capacity(numbers.len().min(self.len()));
        entries.extend(numbers.iter().filter_map(|it| Some((*it, self.get(*it)?.clone()))));
        let mut subset = Self::default();
        subset.insert_ascending(&entries);
        subset
    }

    /// Sets the values of these numbers, which ascend strictly.
    pub(crate) fn insert_ascending(&mut self, entries: &[(u32, T)]) {
        debug_assert!(entries.is_sorted_by(|left, right| left.0 < right.0));
        if let Some(last) = entries.last() {
            self.grow_to(last.0);
            self.len += self.root.insert_ascending(self.level, entries);
        }
    }
}

impl<T: Clone + Default + PartialEq> Node<T> {
    /// Returns how many of the numbers had no value.
    fn insert_ascending(&mut self, level: u32, entries: &[(u32, T)]) -> u32 {
        let mut added = 0;
        match self {
            Self::Empty => {
                *self = Self::new(level, entries);
                added = entries.len() as u32;
            }
            Self::List(list) => {
                let merged = merge(list, entries);
                added = (merged.len() - list.len()) as u32;
                *self = Self::new(level, &merged);
            }
            Self::Page { len, values } => {
                let values = Arc::make_mut(values);
                for (number, value) in entries {
                    let place = &mut values[*number as usize % PAGE];
                    added += u32::from(!is_present(&std::mem::replace(place, value.clone())));
                }
                *len += added;
            }
            Self::Branch { len, children } => {
                let children: &mut [Self; FANOUT] = Arc::make_mut(children);
                let mut rest = entries;
                while let Some(first) = rest.first() {
                    let child = child_index(first.0, level);
                    let count = rest.partition_point(|it| child_index(it.0, level) == child);
                    added += children[child].insert_ascending(level - 1, &rest[..count]);
                    rest = &rest[count..];
                }
                *len += added;
            }
        }
        added
    }
}

/// The entries of both lists in order. A new one replaces an old one with its number.
fn merge<T: Clone>(mut old: &[(u32, T)], new: &[(u32, T)]) -> Vec<(u32, T)> {
    let mut merged = Vec::with_capacity(old.len() + new.len());
    for entry in new {
        let (before, rest) = old.split_at(old.partition_point(|it| it.0 < entry.0));
        merged.extend_from_slice(before);
        merged.push(entry.clone());
        old = &rest[usize::from(rest.first().is_some_and(|it| it.0 == entry.0))..];
    }
    merged.extend_from_slice(old);
    merged
}
