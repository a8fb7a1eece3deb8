//! Compaction, and the removal of segments that are no longer needed.

use raft_core::{LogBase, LogIndex};

use super::recovered::SealedSegment;
use super::{Log, ReserveUse};
use crate::disk::{remove, sync_directory};
use crate::error::{WalError, ignore_no_space};
use crate::format::batch::Encoder;
use crate::format::header::SegmentHeader;
use crate::format::record::log_base_encoded_len;

impl Log {
    /// Log compaction: records that the log up to `base` is no longer needed
    /// ([`Output::compacted`](raft_core::Output)), and removes obsolete segments. It keeps those
    /// that the older of the two snapshots needs, which is the fallback if the newer one is
    /// damaged.
    ///
    /// # Errors
    /// If the disk fails, or the log does not contain the base. The log is then poisoned.
    pub fn compact(&mut self, base: &LogBase) -> Result<(), WalError> {
        self.compact_lazily(base)?;
        self.with_poison_guard(|log| ignore_no_space(log.sync_segment()))
    }

    /// Like [`compact`](Self::compact), but leaves the record to the next sync unless it removes a
    /// segment. Nobody waits for the record, and all later writes would wait for a sync of its own.
    pub(crate) fn compact_lazily(&mut self, base: &LogBase) -> Result<(), WalError> {
        self.with_poison_guard(|log| {
            log.state.compact(base).map_err(|reason| WalError::Refused { reason })?;
            let written = log.append_batch(log_base_encoded_len(base), ReserveUse::Urgent, |log| {
                let group = log.state.group();
                let mut encoder = Encoder::new(&mut log.buffer, log.segment.next_batch_position());
                encoder.put_compaction(group, base);
                Ok(encoder.finish(log.state.last_vote_and_entry()))
            });
            // On a full disk, compaction is what makes room. Without the record the next start only
            // restores more than it needs.
            ignore_no_space(written)?;
            let needed = base.position.index.min(log.snapshots.previous_snapshot_index());
            if log.count_obsolete_segments(needed) > 0 {
                ignore_no_space(log.sync_segment())?;
            }
            ignore_no_space(log.remove_snapshotted_segments(needed).map(drop))
        })
    }

    /// Notes that the log is truncated from this index: it can no longer begin with a segment whose
    /// base was removed.
    pub(super) fn on_truncate(&mut self, from: LogIndex) {
        let current = (&self.header, &mut self.is_beginning);
        let sealed = self.sealed.iter_mut().map(|it| (&it.header, &mut it.is_beginning));
        for (header, is_beginning) in sealed.chain([current]) {
            *is_beginning &= header.base.position.index < from;
        }
    }

    /// The number of sealed segments that can be removed if the log up to this index is not needed.
    pub(super) fn count_obsolete_segments(&self, index: LogIndex) -> usize {
        let could_begin = |is_beginning, header: &SegmentHeader| {
            is_beginning && header.base.position.index <= index
        };
        if could_begin(self.is_beginning, &self.header) {
            return self.sealed.len();
        }
        let first = self.sealed.iter().rposition(|it| could_begin(it.is_beginning, &it.header));
        first.unwrap_or_default()
    }

    /// Removes the segments that have no entries after this index, if a snapshot replaces them;
    /// false if there is none.
    pub(super) fn remove_snapshotted_segments(
        &mut self,
        index: LogIndex,
    ) -> Result<bool, WalError> {
        let count = self.count_obsolete_segments(index);
        if count > 0 && !self.snapshots.ensure_snapshot_durable(index)? {
            return Ok(false);
        }
        self.remove_oldest_segments(count)?;
        Ok(true)
    }

    /// Removes this many sealed segments, the oldest first.
    pub(super) fn remove_oldest_segments(&mut self, count: usize) -> Result<(), WalError> {
        if count == 0 {
            return Ok(());
        }
        for _ in 0..count {
            // After an error, the log still knows which files it has to remove.
            let Some(SealedSegment { name, .. }) = self.sealed.front() else { break };
            remove(self.disk.as_ref(), name).map_err(WalError::from_allocation_error)?;
            self.sealed.pop_front();
        }
        // If they come back after a power cut, the next start removes them again.
        Ok(sync_directory(self.disk.as_ref())?)
    }
}
