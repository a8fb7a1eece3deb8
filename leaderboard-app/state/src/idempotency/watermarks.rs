//! The watermarks of dropped keys.
//!
//! Invariant: a request takes effect only while the table would recognise its repetition. Its
//! sender attaches a log index that it saw before it first sent the request, so every copy is
//! decided after that index. If no key from after that index was dropped, an unknown key is new.

use bytes::BufMut;
use raft_state_machine::LogIndex;

/// The sender's promise that no copy of a request was decided up to an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Since {
    /// The index.
    pub index: LogIndex,
    /// Whether a copy of the request may have several scores. This one need not: nodes leave out
    /// the rows that they refuse.
    pub is_batch: bool,
}

impl Since {
    /// The promise for a request that never has more than one score.
    #[must_use]
    pub const fn new(index: LogIndex) -> Self {
        Self { index, is_batch: false }
    }
}

/// The last entries whose keys may have been dropped. Batches have their own, so that an import
/// does not expire single scores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Watermarks {
    pub(crate) single: LogIndex,
    pub(crate) batch: LogIndex,
}

impl Watermarks {
    /// Whether the key of such a request may have been dropped.
    pub(crate) fn have_passed(self, since: Since) -> bool {
        // The refusal of a whole batch is a single record.
        since.index < self.single || since.is_batch && since.index < self.batch
    }

    pub(crate) fn encode_into(self, bytes: &mut impl BufMut) {
        bytes.put_u64_le(self.single.0);
        bytes.put_u64_le(self.batch.0);
    }
}
