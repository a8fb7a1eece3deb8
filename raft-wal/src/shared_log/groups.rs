//! All groups in memory. The disk follows them, a batch at a time.

use std::collections::BTreeMap;

use raft_core::{GroupId, LogIndex};

use super::group::{BatchId, GroupLogState, SegmentUsage};
use crate::format::record::entry_encoded_len;
use crate::format::shared::{ROW_BYTES, SharedBatch};

/// An entry of a group, and its length in a segment.
pub(super) struct EntryRef {
    pub(super) group: GroupId,
    pub(super) index: LogIndex,
    pub(super) bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct GroupLogs {
    pub(super) by_id: BTreeMap<GroupId, GroupLogState>,
    pub(super) usage: SegmentUsage,
    /// Those that the next batch has a row for.
    changed: Vec<GroupId>,
    /// Of a table with a row and details for each group.
    table_bytes: u64,
}

impl GroupLogs {
    pub(super) fn recovered(mut by_id: BTreeMap<GroupId, GroupLogState>) -> Self {
        let mut usage = SegmentUsage::default();
        for group in by_id.values_mut() {
            group.sort_entries(&mut usage);
        }
        let table_bytes = by_id.values().map(row_bytes).sum();
        Self { by_id, usage, changed: Vec::new(), table_bytes }
    }

    /// Changes a group, which may be new.
    pub(super) fn change<T>(
        &mut self,
        id: GroupId,
        act: impl FnOnce(&mut GroupLogState, &mut SegmentUsage) -> T,
    ) -> T {
        let group = self.by_id.entry(id).or_default();
        if !std::mem::replace(&mut group.is_changed, true) {
            self.changed.push(id);
        }
        self.table_bytes -= row_bytes(group);
        let outcome = act(group, &mut self.usage);
        self.table_bytes += row_bytes(group);
        outcome
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// The space of the first batch of a segment, without entries.
    pub(super) fn checkpoint_bytes(&self) -> u64 {
        SharedBatch::space_for(2 * self.table_bytes)
    }

    /// The entries in these segments, one segment after the other.
    pub(super) fn entries_in(&self, segments: &[u64]) -> Vec<EntryRef> {
        let mut found: BTreeMap<u64, Vec<_>> =
            segments.iter().map(|id| (*id, Vec::new())).collect();
        for (&id, group) in self.by_id.iter().take_while(|_| !segments.is_empty()) {
            for (segment, entry) in group.entries() {
                if let Some(found) = found.get_mut(&segment) {
                    found.push(EntryRef {
                        group: id,
                        index: entry.index,
                        bytes: entry_encoded_len(entry),
                    });
                }
            }
        }
        found.into_values().flatten().collect()
    }

    /// The changes.
    pub(super) fn batch(&self) -> SharedBatch {
        let mut batch = SharedBatch::default();
        for id in &self.changed {
            self.by_id[id].add_row(*id, false, &mut batch);
        }
        batch
    }

    /// The changes as the first batch of a segment, with all that is known of each group except its
    /// earlier entries. So a start needs earlier segments only for those.
    pub(super) fn checkpoint(&self) -> SharedBatch {
        let mut batch = SharedBatch::default();
        for (id, group) in &self.by_id {
            group.add_row(*id, true, &mut batch);
        }
        batch
    }

    pub(super) fn on_written(&mut self, (segment, _): BatchId) {
        for id in self.changed.drain(..) {
            self.by_id.entry(id).and_modify(|group| group.on_written(segment, &mut self.usage));
        }
    }
}

fn row_bytes(group: &GroupLogState) -> u64 {
    if group.details.is_empty() { 0 } else { ROW_BYTES + group.details.len() as u64 }
}
