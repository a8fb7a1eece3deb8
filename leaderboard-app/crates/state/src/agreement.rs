//! The comparison of states between nodes: each node records its digest at an [`Action::Compare`],
//! and compares an earlier one with the leader's.

use raft_state_machine::LogIndex;

use crate::encoding::digest::{Digest, Mark};
use crate::log::command::Action;

/// A difference between this node's state and the leader's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Difference {
    /// This node's digest.
    pub here: Mark,
    /// The leader's digest at the same entry.
    pub leader: Digest,
}

/// The result of the comparisons on this node. It is not replicated, and not in snapshots.
#[derive(Clone, Debug, Default)]
pub struct Agreement {
    mark: Option<Mark>,
    /// The leader's side of the last comparison.
    compared: Option<Mark>,
    difference: Option<Difference>,
}

impl Agreement {
    /// Handles an [`Action::Compare`]: `leader` is the digest that the leader recorded before, `now`
    /// the current one of this node.
    pub fn compare(&mut self, leader: Option<Mark>, now: Mark) {
        if let (Some(here), Some(leader)) = (self.mark, leader)
            && here.index == leader.index
        {
            self.compared = Some(leader);
            self.difference = (here.digest != leader.digest)
                .then_some(Difference { here, leader: leader.digest });
        }
        self.mark = Some(now);
    }

    /// The difference at the last comparison, if there was one.
    pub const fn difference(&self) -> Option<Difference> {
        self.difference
    }

    /// Whether this node has compared its state with the leader's yet.
    pub const fn has_compared(&self) -> bool {
        self.compared.is_some()
    }

    /// The entry whose states were compared last.
    pub fn compared_at(&self) -> Option<LogIndex> {
        self.compared.map(|it| it.index)
    }

    /// The action that the leader should propose, if its state has changed since the last
    /// comparison.
    pub fn due_action(&self, now: Digest) -> Option<Action<'static>> {
        (self.compared.map(|it| it.digest) != Some(now))
            .then_some(Action::Compare { before: self.mark })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn divergence_is_detected_by_digest_at_same_index() {
        let digest = |text: &[u8]| {
            let mut digest = Digest::default();
            digest.add(text);
            digest
        };
        let mark = |index, text| Mark { index: LogIndex(index), digest: digest(text) };
        let mut agreement = Agreement::default();
        assert_eq!(agreement.due_action(digest(b"a")), Some(Action::Compare { before: None }));
        agreement.compare(None, mark(5, b"a"));
        let next = Some(Action::Compare { before: Some(mark(5, b"a")) });
        assert_eq!(agreement.due_action(digest(b"a")), next);
        agreement.compare(Some(mark(3, b"x")), mark(7, b"a"));
        assert_eq!(agreement.difference(), None);
        agreement.compare(Some(mark(7, b"a")), mark(9, b"a"));
        assert_eq!((agreement.difference(), agreement.due_action(digest(b"a"))), (None, None));
        agreement.compare(Some(mark(9, b"x")), mark(11, b"b"));
        let difference = Difference { here: mark(9, b"a"), leader: digest(b"x") };
        assert_eq!(agreement.difference(), Some(difference));
        agreement.compare(Some(mark(11, b"b")), mark(12, b"b"));
        assert_eq!(agreement.difference(), None, "it was given the leader's state");
    }
}
