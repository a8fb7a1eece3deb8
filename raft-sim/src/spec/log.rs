//! The log of a server in the specification: complete from the first entry, even if the node has
//! compacted it.

use raft_core::{LogIndex, LogPosition, Term};

/// The terms of all entries. The content of an entry follows from its position (Log Matching, which
/// the checker verifies for all nodes).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SpecLog(Vec<Term>);

impl SpecLog {
    /// The position at `index`, if the log goes that far; `0@0` is in every log.
    pub(super) fn position_at(&self, index: LogIndex) -> Option<LogPosition> {
        let Some(slot) = index.0.checked_sub(1) else { return Some(LogPosition::ZERO) };
        let term = usize::try_from(slot).ok().and_then(|slot| self.0.get(slot));
        term.map(|&term| LogPosition::new(term, index))
    }

    pub(super) fn last(&self) -> LogPosition {
        let index = LogIndex(self.0.len() as u64);
        self.position_at(index).expect("a log goes to its end")
    }

    pub(super) fn contains(&self, position: LogPosition) -> bool {
        self.position_at(position.index) == Some(position)
    }

    /// Whether both logs are equal up to `index`, and have that index.
    pub(super) fn matches_up_to(&self, other: &Self, index: LogIndex) -> bool {
        let position = self.position_at(index);
        position.is_some() && position == other.position_at(index)
    }

    /// Puts an entry at its index, and removes all later ones.
    pub(super) fn overwrite_from(&mut self, position: LogPosition) {
        self.truncate_after(position.index.prev());
        assert_eq!(self.last().index.next(), position.index, "a log has no gap");
        self.0.push(position.term);
    }

    /// Keeps the entries up to `index`.
    pub(super) fn truncate_after(&mut self, index: LogIndex) {
        self.0.truncate(usize::try_from(index.0).expect("a small log"));
    }

    /// The existing positions from `first` to `last`.
    pub(super) fn positions_between(
        &self,
        first: LogIndex,
        last: LogIndex,
    ) -> impl Iterator<Item = LogPosition> {
        (first.0..=last.0).map_while(|index| self.position_at(LogIndex(index)))
    }
}
