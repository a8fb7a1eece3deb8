//! The writes of a node: a [`Write`] goes out, and its [`Receipt`] comes back once it is durable.
//!
//! Raft requires a vote or an entry to be durable before a node tells others that it has it. So the
//! node holds back such promises until it has the receipt.
//!
//! A receipt can only be made by consuming its write. It carries the write's number and the id of
//! the node's *boot*, one run from start to stop. So it cannot be forged, used twice or carried
//! over a restart.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::entries::Entries;
use crate::entry::Entry;
use crate::snapshot::Snapshot;
use crate::types::{GroupId, LogIndex, NodeId, Term};

/// The vote record of a node, which must survive a crash (Figure 2, persistent state). Term and
/// vote are one record, because one of two records could be lost without the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct HardState {
    /// The latest term that the node has seen.
    pub term: Term,
    /// The candidate that it voted for in that term, if any.
    pub voted_for: Option<NodeId>,
}

/// The end of the log once a write is durable, and the term in which the node handed the write out.
///
/// An index alone is not enough: a suffix may be overwritten while its write is in flight, and its
/// late receipt must not count for the entries that replaced it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogMark {
    /// The node's term when it handed out the write.
    pub term: Term,
    /// The last index of its log at that moment.
    pub index: LogIndex,
}

/// Changes to make durable, in this order: the vote, the snapshot, the truncation, the entries.
///
/// Writes must reach the disk in the order in which they were handed out; their receipts may come
/// back in any order. A write that failed has no receipt: the node makes no further promises, and
/// the process should end.
#[derive(Debug, PartialEq, Eq)]
#[must_use = "a write that is not made durable stops the node from promising anything"]
pub struct Write {
    pub(crate) ticket: WriteId,
    pub(crate) group: GroupId,
    pub(crate) hard_state: Option<HardState>,
    /// Boxed, because it is rare, and every write is moved several times.
    pub(crate) snapshot: Option<Box<Snapshot>>,
    pub(crate) truncate_from: Option<LogIndex>,
    pub(crate) entries: Entries,
}

/// The identity that a receipt shares with its write.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct WriteId {
    /// The boot id of the node that handed out the write: its seed, new at every start. `None` for
    /// a write that no node handed out.
    pub(crate) boot_id: Option<u64>,
    /// Counts the writes of that boot.
    pub(crate) number: u64,
    pub(crate) mark: LogMark,
}

impl Write {
    /// A write that no node handed out, for tests of a storage layer: its receipt belongs to no
    /// node's boot, so every node ignores it.
    pub fn detached(
        hard_state: Option<HardState>,
        truncate_from: Option<LogIndex>,
        entries: Vec<Entry>,
    ) -> Self {
        let mark = match entries.last() {
            Some(last) => LogMark { term: last.term, index: last.index },
            // Without entries, only a truncation shows where the log ends. What the arguments do
            // not tell is 0.
            None => LogMark {
                term: hard_state.map_or(Term(0), |state| state.term),
                index: truncate_from.map_or(LogIndex(0), LogIndex::prev),
            },
        };
        let ticket = WriteId { boot_id: None, number: 0, mark };
        Self {
            ticket,
            group: GroupId::default(),
            hard_state,
            snapshot: None,
            truncate_from,
            entries: entries.into(),
        }
    }

    /// As [`Write::detached`], with a snapshot that replaces the whole log.
    pub fn detached_snapshot(
        hard_state: Option<HardState>,
        snapshot: Snapshot,
        entries: Vec<Entry>,
    ) -> Self {
        let mut write = Self::detached(hard_state, None, entries);
        let log_end = &mut write.ticket.mark.index;
        *log_end = snapshot.index().max(*log_end);
        write.snapshot = Some(Box::new(snapshot));
        write
    }

    /// Moves a [detached](Write::detached) write from group 0 to this one.
    pub fn for_group(self, group: GroupId) -> Self {
        Self { group, ..self }
    }

    /// The Raft group whose log this write changes.
    #[must_use]
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// The new term and vote, if they changed.
    #[must_use]
    pub fn hard_state(&self) -> Option<HardState> {
        self.hard_state
    }

    /// A received snapshot that replaces the whole log, if there is one. The storage may delete the
    /// old log once the *snapshot* is durable; `entries` follow on it. A crash in between leaves
    /// the snapshot and a log that may not contain its position: discard such a log at the next
    /// start.
    #[must_use]
    pub fn snapshot(&self) -> Option<&Snapshot> {
        self.snapshot.as_deref()
    }

    /// The first index to remove, with all entries after it, before `entries` are appended.
    #[must_use]
    pub fn truncate_from(&self) -> Option<LogIndex> {
        self.truncate_from
    }

    /// The entries to append: contiguous, following on the log as truncated.
    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The end of the log once this write is durable.
    #[must_use]
    pub fn mark(&self) -> LogMark {
        self.ticket.mark
    }

    /// Confirms that this write is durable: it would survive a power cut at this moment, as soon as
    /// every write handed out before it would. Pass the receipt back as
    /// [`Input::Written`](crate::Input::Written); the node counts it once the receipts of all
    /// earlier writes have arrived.
    #[must_use = "the node waits for the receipt"]
    pub fn into_receipt(self) -> Receipt {
        Receipt { ticket: self.ticket }
    }
}

/// Durability acknowledgement: proof that a [`Write`] is durable.
#[derive(Debug, PartialEq, Eq)]
pub struct Receipt {
    pub(crate) ticket: WriteId,
}
