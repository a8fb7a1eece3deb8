//! The state from which a node starts: what its storage has, checked before use.

use alloc::vec::Vec;
use core::fmt;

use crate::config::ConfigError;
use crate::entry::{Entry, Payload};
use crate::membership::Membership;
use crate::snapshot::{LogBase, Snapshot};
use crate::types::{DiskEpoch, INDEX_MAX, LogIndex, LogPosition, TERM_MAX, Term};
use crate::write::HardState;

/// What a node's storage has recovered at boot. [`Node::new`](crate::Node::new) checks it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Restored {
    /// The *vote record*: the term and the vote that were stored last, or the default if none were.
    pub hard_state: HardState,
    /// The *disk epoch*: a counter that the storage raises when it finds that it may have lost
    /// entries. Peers then stop counting the node's earlier acknowledgements.
    #[cfg_attr(feature = "serde", serde(rename = "incarnation"))]
    pub disk_epoch: DiskEpoch,
    /// The *base* of the log: the position just before `entries`, and the members as of that
    /// position.
    ///
    /// In a new cluster, these members are the initial members, the same on every node. On a node
    /// that joins later, they are the existing members as the operator has listed them, without the
    /// new node.
    pub base: LogBase,
    /// The log after `base`. The indexes have no gap, and the terms never fall.
    pub entries: Vec<Entry>,
    /// The newest snapshot, from which the state machine was restored. It must end at `base` or at
    /// one of `entries`. A log that has been compacted needs a snapshot.
    pub snapshot: Option<Snapshot>,
    /// If the storage has had to drop damaged entries, the last entry that the node may have
    /// acknowledged before the damage. [`LogPosition::ZERO`] if nothing was lost.
    ///
    /// The lost entries may have counted towards a commit, so the node must not help to elect a
    /// leader that lacks them. Until its log is as up-to-date as this position again, the node does
    /// not campaign, and votes only for candidates whose logs are at least that up-to-date.
    pub lost: LogPosition,
}

impl Restored {
    /// The state of a node that has never run, in a cluster that starts with these members.
    #[must_use]
    pub fn empty(membership: Membership) -> Self {
        Self {
            hard_state: HardState::default(),
            disk_epoch: DiskEpoch::default(),
            base: LogBase::initial(membership),
            entries: Vec::new(),
            snapshot: None,
            lost: LogPosition::ZERO,
        }
    }

    /// Whether the log is empty, and always was. A log that has lost all of its entries is not new.
    #[must_use]
    pub fn is_new(&self) -> bool {
        self.entries.is_empty() && self.snapshot.is_none() && self.lost == LogPosition::ZERO
    }

    /// All memberships in the log, each with the index of its entry. The membership of the base
    /// comes first. [`Admission::register`](crate::transport::Admission::register) takes this list.
    #[must_use]
    pub fn configurations(&self) -> Vec<(LogIndex, Membership)> {
        let base = (self.base.membership_index, self.base.membership.clone());
        let later = self.entries.iter().filter_map(|entry| match &entry.payload {
            Payload::Membership(membership) => Some((entry.index, membership.clone())),
            Payload::Noop | Payload::Command(_) => None,
        });
        core::iter::once(base).chain(later).collect()
    }

    /// Checks whether this can be the state of a Raft node.
    pub(crate) fn validate(&self) -> Result<(), StartError> {
        let mut last = self.base.position;
        for entry in &self.entries {
            // A corrupt index can have any value, so the addition must not panic.
            if entry.index.0 != last.index.0.wrapping_add(1) {
                return Err(StartError::Gap { expected: last.index.next(), found: entry.index });
            }
            if entry.term < last.term {
                return Err(StartError::TermFalls(entry.position()));
            }
            last = entry.position();
        }

        if last.index > INDEX_MAX {
            return Err(StartError::AbsurdIndex(last.index));
        }
        if self.hard_state.term > TERM_MAX {
            return Err(StartError::AbsurdTerm(self.hard_state.term));
        }
        if last.term > self.hard_state.term {
            return Err(StartError::TermAheadOfVote { last, term: self.hard_state.term });
        }
        self.validate_snapshot()
    }

    /// Checks that the snapshot and the log together hold all entries, and agree where they meet.
    fn validate_snapshot(&self) -> Result<(), StartError> {
        let base = self.base.position;
        let Some(snapshot) = &self.snapshot else {
            let is_compacted = base.index > LogIndex(0);
            return if is_compacted { Err(StartError::NoSnapshot { base }) } else { Ok(()) };
        };
        let end = snapshot.base.position;
        let ends_in_log = end == base || self.entries.iter().any(|entry| entry.position() == end);
        if ends_in_log { Ok(()) } else { Err(StartError::SnapshotOffLog { snapshot: end }) }
    }
}

/// A commit index that a node's caller may store, and pass to
/// [`Node::restore_commit`](crate::Node::restore_commit) after a restart. The node can then apply
/// the entries up to that index without waiting for a leader. Storing it is optional, and nothing
/// has to wait until it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DurableCommit {
    /// A committed entry that is durable in the node's own log.
    pub position: LogPosition,
    /// The node's term when it knew the entry to be committed. Every leader from this term on has
    /// the entry, but an earlier leader may lack it. So a node that restarts in an earlier term
    /// ignores this commit index.
    pub term: Term,
}

/// The reason why a node cannot start.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartError {
    /// The configuration would break Raft.
    Config(ConfigError),
    /// The restored log has `found` where an entry with index `expected` must be.
    Gap {
        /// The index that must come next.
        expected: LogIndex,
        /// The index that is there.
        found: LogIndex,
    },
    /// The entry at this position has a lower term than the one before it.
    TermFalls(LogPosition),
    /// The log ends at this index, which is so great that it must be corrupt.
    AbsurdIndex(LogIndex),
    /// The vote record has this term, which is so great that it must be corrupt.
    AbsurdTerm(Term),
    /// The last entry of the log has a later term than the vote record.
    TermAheadOfVote {
        /// The last entry.
        last: LogPosition,
        /// The term of the vote record.
        term: Term,
    },
    /// The log begins after `base`, and there is no snapshot of the entries up to there.
    NoSnapshot {
        /// The base of the log.
        base: LogPosition,
    },
    /// The snapshot ends before the log begins, or at an entry that the log does not have. (After a
    /// crash in the middle of an install, the storage must drop the old log.)
    SnapshotOffLog {
        /// The last entry in the snapshot.
        snapshot: LogPosition,
    },
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config(error) => write!(f, "{error}"),
            Self::Gap { expected, found } => {
                write!(f, "restored log: index {found} where {expected} must be")
            }
            Self::TermFalls(position) => {
                write!(f, "restored log: the term falls at {position}")
            }
            Self::AbsurdIndex(index) => write!(f, "restored log: no log reaches index {index}"),
            Self::AbsurdTerm(term) => write!(f, "restored vote: no cluster reaches term {term}"),
            Self::TermAheadOfVote { last, term } => {
                write!(
                    f,
                    "restored log: its last entry {last} is of a later term than the vote, {term}"
                )
            }
            Self::NoSnapshot { base } => {
                write!(f, "restored log: it begins after {base}, and there is no snapshot")
            }
            Self::SnapshotOffLog { snapshot } => {
                write!(f, "restored snapshot: its last entry {snapshot} is not in the log")
            }
        }
    }
}

impl core::error::Error for StartError {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Payload;
    use crate::types::{LogIndex, NodeId, Term, Timestamp};
    use alloc::string::ToString;

    /// Checks a node with an empty log after a snapshot that ends at `index`, and a vote record of
    /// `term`.
    fn validate_restored(index: LogIndex, term: Term) -> Result<(), StartError> {
        let membership = Membership::new([NodeId::new(1).unwrap()]).unwrap();
        let mut restored = Restored::empty(membership.clone());
        restored.base.position = LogPosition::new(Term(1), index);
        restored.hard_state.term = term;
        restored.snapshot = Some(Snapshot { base: restored.base.clone(), length: 1, digest: 0 });
        restored.validate()
    }

    #[test]
    fn restored_index_and_term_beyond_limits_are_rejected() {
        let beyond = |limit: u64| limit + 1;
        assert_eq!(validate_restored(INDEX_MAX, TERM_MAX), Ok(()));
        assert_eq!(validate_restored(LogIndex(0), Term(1)), Ok(()), "a snapshot of nothing");
        let (index, term) = (LogIndex(beyond(INDEX_MAX.0)), Term(beyond(TERM_MAX.0)));
        assert_eq!(validate_restored(index, TERM_MAX), Err(StartError::AbsurdIndex(index)));
        assert_eq!(validate_restored(INDEX_MAX, term), Err(StartError::AbsurdTerm(term)));
    }

    #[test]
    fn compacted_log_without_snapshot_is_rejected() {
        let mut restored = Restored::empty(Membership::new([NodeId::new(1).unwrap()]).unwrap());
        assert_eq!(restored.validate(), Ok(()));
        let base = LogPosition::new(Term(1), LogIndex(1));
        restored.base.position = base;
        restored.hard_state.term = Term(1);
        assert_eq!(restored.validate(), Err(StartError::NoSnapshot { base }));
    }

    fn entry(index: u64, term: u64) -> Entry {
        let (index, term, timestamp) = (LogIndex(index), Term(term), Timestamp(0));
        Entry { index, term, timestamp, payload: Payload::Noop }
    }

    /// An operator sees only this message when a node does not start.
    #[test]
    fn start_error_messages_name_the_problem() {
        let membership = Membership::new([NodeId::new(1).unwrap()]).unwrap();
        let sound = |entries: &[(u64, u64)]| Restored {
            hard_state: HardState { term: Term(2), voted_for: None },
            entries: entries.iter().map(|&(index, term)| entry(index, term)).collect(),
            ..Restored::empty(membership.clone())
        };
        assert_eq!(sound(&[(1, 1), (2, 1), (3, 2)]).validate(), Ok(()));
        let said = |restored: Restored| restored.validate().map_err(|error| error.to_string());
        let with_base = |index, snapshot: Option<u64>| {
            let mut restored = sound(&[(index + 1, 2)]);
            restored.base.position = LogPosition::new(Term(1), LogIndex(index));
            let base = |at| LogBase {
                position: LogPosition::new(Term(1), LogIndex(at)),
                ..restored.base.clone()
            };
            restored.snapshot =
                snapshot.map(|at| Snapshot { base: base(at), length: 1, digest: 0 });
            restored
        };
        let mut absurd = sound(&[]);
        absurd.hard_state.term = Term(TERM_MAX.0 + 1);
        let cases = [
            (sound(&[(1, 1), (3, 1)]), "restored log: index 3 where 2 must be"),
            (sound(&[(1, 2), (2, 1)]), "restored log: the term falls at 2@1"),
            (
                with_base(INDEX_MAX.0, Some(INDEX_MAX.0)),
                "restored log: no log reaches index 9223372036854775809",
            ),
            (absurd, "restored vote: no cluster reaches term 9223372036854775809"),
            (
                sound(&[(1, 3)]),
                "restored log: its last entry 1@3 is of a later term than the vote, 2",
            ),
            (with_base(4, None), "restored log: it begins after 4@1, and there is no snapshot"),
            (with_base(4, Some(3)), "restored snapshot: its last entry 3@1 is not in the log"),
        ];
        for (restored, words) in cases {
            assert_eq!(said(restored), Err(words.to_string()));
        }
        let error = crate::Config { waiting_reads_max: 0, ..config() }.validate();
        let words = "config: waiting_reads_max = 0: must be at least one";
        assert_eq!(error.map_err(|e| StartError::Config(e).to_string()), Err(words.to_string()));
    }

    fn config() -> crate::Config {
        crate::Config::new(NodeId::new(1).unwrap(), 1)
    }
}
