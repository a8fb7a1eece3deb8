//! The writes of a node. The node does no I/O itself: it *hands out* a [`Write`] to its caller, and
//! the caller returns a [`Receipt`] once the write is durable.
//!
//! Raft requires a vote or an entry to be durable before a node tells its peers about it. So the
//! node holds back its votes and acknowledgements until it has the receipt.
//!
//! A receipt can only be made by consuming its write, so it cannot be forged or used twice. The
//! receipt also names the node's *boot*, the time from one start to the next stop. So a receipt
//! from before a restart does not count after it.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::entries::Entries;
use crate::entry::Entry;
use crate::snapshot::Snapshot;
use crate::types::{GroupId, LogIndex, NodeId, Term};

/// The term and the vote of a node, which must survive a crash (Figure 2, persistent state). They
/// are stored as one record, so that a crash cannot keep the one and lose the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct HardState {
    /// The latest term that the node has seen.
    pub term: Term,
    /// The candidate that it voted for in that term, if any.
    pub voted_for: Option<NodeId>,
}

/// Where the log ends once a write is durable.
///
/// An index alone would not be enough. While a write is in flight, a leader of a later term may
/// replace its entries. The term shows that the late receipt is not for the new entries at those
/// indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogMark {
    /// The node's term when it handed out the write.
    pub term: Term,
    /// The last index of the node's log at that moment.
    pub index: LogIndex,
}

/// Changes to make durable, in this order: the term and vote, the snapshot, the truncation, the
/// entries.
///
/// Writes must reach the disk in the order in which the node handed them out. Their receipts may
/// come back in any order.
///
/// If a write fails, make no receipt for it, and end the process. Without that receipt, the node
/// counts neither this write nor any later one as durable.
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

/// Identifies a write. The receipt carries it back to the node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct WriteId {
    /// Identifies the boot in which the node handed out the write. It is a random number that is
    /// new at every start. `None` for a [detached](Write::detached) write.
    pub(crate) boot_id: Option<u64>,
    /// The sequence number of the write within that boot.
    pub(crate) number: u64,
    pub(crate) mark: LogMark,
}

impl Write {
    /// Makes a write without a node, for tests of a storage layer. Every node ignores its receipt.
    /// The arguments are what the methods of the same names return.
    pub fn detached(
        hard_state: Option<HardState>,
        truncate_from: Option<LogIndex>,
        entries: Vec<Entry>,
    ) -> Self {
        let mark = match entries.last() {
            Some(last) => LogMark { term: last.term, index: last.index },
            // Without entries, the term comes from the vote, and the log ends just before the
            // truncation. Each is 0 if its argument is missing.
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
        // Without entries, the log ends where the snapshot ends.
        let log_end = &mut write.ticket.mark.index;
        *log_end = snapshot.index().max(*log_end);
        write.snapshot = Some(Box::new(snapshot));
        write
    }

    /// Assigns a [detached](Write::detached) write to the Raft group `group`, instead of the
    /// default group 0.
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

    /// A snapshot from a peer that replaces the whole log, if there is one. The new log consists of
    /// [`entries`](Self::entries), which follow the snapshot.
    ///
    /// The storage may delete the old log once the snapshot is durable. A crash between these two
    /// steps leaves both on the disk. So at the next start, the storage must discard the log if it
    /// does not contain the snapshot's last entry.
    #[must_use]
    pub fn snapshot(&self) -> Option<&Snapshot> {
        self.snapshot.as_deref()
    }

    /// If set, the storage removes the entry at this index and all later entries, before it appends
    /// [`entries`](Self::entries).
    #[must_use]
    pub fn truncate_from(&self) -> Option<LogIndex> {
        self.truncate_from
    }

    /// The entries to append. Their indexes continue the log after the truncation, without a gap.
    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The end of the log once this write is durable.
    #[must_use]
    pub fn mark(&self) -> LogMark {
        self.ticket.mark
    }

    /// Confirms that this write is durable. Pass the receipt to the node as
    /// [`Input::Written`](crate::Input::Written).
    ///
    /// The caller need not wait for earlier writes: the node counts this receipt only when it has
    /// the receipts of all earlier writes too.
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
