//! Reads of the committed log. The node keeps nothing for a reader, so no reader can hold it up.

use raft_core::{Entry, LogIndex, LogPosition, Node, Timestamp};

use crate::error::ReadError;

/// The most bytes of entries in one read, so that it takes the driver only a moment.
const BYTES_MAX: u64 = 2 << 20;

/// Consecutive committed entries, from [`RaftHandle::committed_entries`](crate::RaftHandle::committed_entries).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CommittedEntries {
    /// The entry before the first one. If it or its timestamp differs from the last entry that the
    /// reader has, this is another log.
    pub previous: LogPosition,
    /// The timestamp of that entry.
    pub previous_timestamp: Timestamp,
    /// The entries, in order and without gaps. Empty if the reader has all that this node knows to
    /// be committed.
    pub entries: Vec<Entry>,
    /// This node's commit index.
    pub commit: LogIndex,
}

/// Why [`RaftHandle::committed_entries`](crate::RaftHandle::committed_entries) has no entries.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EntriesError {
    /// A snapshot has replaced the entries on this node.
    #[error("the log is compacted through {through}; ask another node, or begin with a backup")]
    #[non_exhaustive]
    Compacted {
        /// The last entry that is gone.
        through: LogIndex,
    },
    /// The reader is ahead of this node.
    #[error("this node has committed only through {commit}; try again later, or ask another node")]
    #[non_exhaustive]
    Ahead {
        /// This node's commit index.
        commit: LogIndex,
    },
    /// The node did not answer.
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl CommittedEntries {
    pub(crate) fn read(node: &Node, after: LogIndex, bytes_max: u64) -> Result<Self, EntriesError> {
        let raft_core::Status { commit, base, .. } = node.status();
        if after > commit {
            return Err(EntriesError::Ahead { commit });
        }
        let (previous, previous_timestamp) =
            node.position_at(after).ok_or(EntriesError::Compacted { through: base.index })?;
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for entry in (after.next().0..=commit.0).map_while(|index| node.entry(LogIndex(index))) {
            bytes += entry.size_bytes();
            if bytes > bytes_max.min(BYTES_MAX) && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        Ok(Self { previous, previous_timestamp, entries, commit })
    }
}
