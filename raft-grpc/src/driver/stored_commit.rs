//! The stored commit index. **A restarted node knows what it knew to be committed**, except for the
//! last moments before a crash. It applies those entries by itself, and lets no leader replace
//! them.
//!
//! Raft does not need that index on disk. But without it, a restarted node could serve only its
//! snapshot until it hears a leader. It would also erase committed entries for a leader that
//! lacks them. Such a leader can be elected if disks were rolled back to old copies.
//!
//! A thread of the WAL writes the index to a file of its own, so no client's write waits for it.
//! A start uses the index only if the log still has that entry, with the same term. So a repair of
//! the log never has to change that file.

use raft_core::{LogIndex, Node};
use raft_wal::CommitSlot;

use super::Driver;
use crate::telemetry::node_facts::{self, Fact};

pub(crate) struct StoredCommit {
    /// This group's place in the file of the commit index.
    slot: CommitSlot,
    /// A restart would find at least this commit index, once the slot is written.
    index: LogIndex,
}

impl StoredCommit {
    /// Gives a node that has just been created the commit index that was stored before the restart.
    pub(crate) fn restore(slot: CommitSlot, node: &mut Node) -> Self {
        if let Some(commit) = slot.stored() {
            node.restore_commit(commit);
        }
        Self { slot, index: node.status().commit }
    }
}

impl Driver {
    /// Has the commit index stored, as far as the log is durable, if it has advanced.
    pub(super) fn store_commit(&mut self) {
        if let Some(commit) = self.node.durable_commit()
            && commit.position.index > self.stored_commit.index
        {
            node_facts::report_in(self.group_in_facts(), || Fact::StoresCommit(commit));
            self.stored_commit.index = commit.position.index;
            self.stored_commit.slot.store(commit);
        }
    }
}
