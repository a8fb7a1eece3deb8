//! A step function over the log: a value, such as the term, that is stored only where it changes.

use std::collections::VecDeque;

use raft_core::LogIndex;

/// The entries that set a value, in order. Each value holds until the next one.
#[derive(Clone, Debug)]
pub(super) struct Steps<T>(VecDeque<(LogIndex, T)>);

impl<T> Steps<T> {
    pub(super) const fn new() -> Self {
        Self(VecDeque::new())
    }

    /// The last change at or before `index`; `None` if the value is still that of the log's base.
    pub(super) fn last_change_at_or_before(&self, index: LogIndex) -> Option<&(LogIndex, T)> {
        self.0.get(self.count_at_or_before(index).checked_sub(1)?)
    }

    /// Adds a change, which comes after all others.
    pub(super) fn push(&mut self, index: LogIndex, value: T) {
        self.0.push_back((index, value));
    }

    /// Drops the changes after `index`.
    pub(super) fn truncate_after(&mut self, index: LogIndex) {
        self.0.truncate(self.count_at_or_before(index));
    }

    /// Drops the changes up to and including `index`, the new base.
    pub(super) fn drop_through(&mut self, index: LogIndex) {
        self.0.drain(..self.count_at_or_before(index));
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    fn count_at_or_before(&self, index: LogIndex) -> usize {
        self.0.partition_point(|(at, _)| *at <= index)
    }
}

impl<T: PartialEq> Steps<T> {
    /// Adds the value of the next entry, unless the last change has it already.
    pub(super) fn push_if_changed(&mut self, index: LogIndex, value: T) {
        if self.0.back().is_none_or(|(_, last)| *last != value) {
            self.push(index, value);
        }
    }
}
