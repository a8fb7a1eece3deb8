//! The write-ahead log itself, synchronous and without threads: append, sync and roll.
//! `compaction.rs` removes segments, `repair.rs` repairs them, and `segment.rs` has the file that
//! the log writes to.

use std::collections::VecDeque;
use std::sync::Arc;

use raft_core::{Entry, GroupId, HardState, LogIndex, Payload, Write};

use crate::config::WalConfig;
use crate::disk::{Disk, check_file_present, random_u64, remove_best_effort, sync_directory};
use crate::error::{DiskError, WalError, ignore_no_space};
use crate::format::SMALL_BATCH_BYTES;
use crate::format::batch::{Encoder, batch_encoded_len};
use crate::format::header::{SegmentHeader, SegmentLink};
use crate::format::record::{Record, entry_encoded_len, log_base_encoded_len, record_encoded_len};
use crate::identity::IDENTITY_FILE;
use crate::preallocation::{PreallocatedSegment, PreallocationJob};
use crate::recent_batches::RecentBatches;
use crate::snapshots::SnapshotStore;
use crate::state::LogState;

mod compaction;
pub(crate) mod recovered;
mod repair;
mod segment;

use recovered::{RecoveredLog, SealedSegment};
pub use repair::Repair;
use segment::{Segment, activate_segment, rewrite_tail, segment_file_bytes, vote_reserve_bytes};

/// The synchronous write-ahead log on a [`Disk`], used by one thread. [`Wal`](crate::Wal) runs it
/// on a thread of its own; a simulation calls it directly.
///
/// Invariants: `durable <= end`, both at sector boundaries of the current segment; after `end`
/// there are only zeros and room for a seal; every earlier segment is sealed and durable, and the
/// header of each segment matches the end of the previous one.
#[doc(alias = "write-ahead log")]
pub struct Log {
    disk: Arc<dyn Disk>,
    /// Damaged and old files that a start on a full disk has left for the next one.
    pub(crate) kept_files: Vec<String>,
    segment_bytes_max: u64,
    write_bytes_max: u64,
    batch_bytes: u64,
    state: LogState,
    snapshots: SnapshotStore,
    /// The segments before the current one, the oldest first.
    sealed: VecDeque<SealedSegment>,
    header: SegmentHeader,
    /// Whether the log could begin with the state in the header of the current segment.
    is_beginning: bool,
    segment: Segment,
    /// The next segment. All writes go there once the seal of the current one is durable.
    next: Option<(Segment, SegmentHeader)>,
    /// Segments with lower numbers are obsolete once everything appended is durable, because a
    /// snapshot replaced the log.
    needed_from: u64,
    recent_batches: RecentBatches,
    preallocated: Option<PreallocatedSegment>,
    /// A preallocation was requested, and has neither finished nor failed.
    preallocation_ordered: bool,
    /// The last preallocation failed. The log requests the next one at once, however empty the
    /// segment is, because that shows when there is free space again.
    preallocation_missed: bool,
    /// The number of preallocated files so far; the first segment after a start is made from number
    /// 0.
    preallocations: u64,
    /// The position of the next scrub.
    scrub_cursor: usize,
    poisoned: bool,
    /// The buffer for batches; kept for its capacity.
    buffer: Vec<u8>,
}

impl Log {
    /// Continues a recovered log in a new segment: writes the entries after the last seal again and
    /// syncs them. Recovery could read them, but a sync of them may have failed in the last run,
    /// and then they are only in the memory of the system.
    pub(crate) fn resume(
        disk: Arc<dyn Disk>,
        config: &WalConfig,
        log: RecoveredLog,
        snapshots: SnapshotStore,
    ) -> Result<Self, DiskError> {
        let RecoveredLog { state, tail, tail_is_beginning, sealed } = log;
        let mut buffer = Vec::new();
        let bytes = config.first_segment_bytes.unwrap_or(u64::MAX).min(config.segment_bytes);
        let (segment, header) = rewrite_tail(&disk, bytes, tail, 0, &mut buffer)?;
        Ok(Self {
            disk,
            kept_files: Vec::new(),
            segment_bytes_max: config.segment_bytes,
            write_bytes_max: config.write_bytes_max,
            batch_bytes: config.batch_bytes,
            state,
            snapshots,
            sealed: sealed.into(),
            needed_from: 0,
            header,
            is_beginning: tail_is_beginning,
            segment,
            next: None,
            recent_batches: RecentBatches::new(config.long_batch_bytes),
            preallocated: None,
            preallocation_ordered: false,
            preallocation_missed: false,
            preallocations: 0,
            scrub_cursor: 0,
            poisoned: false,
            buffer,
        })
    }

    /// Appends these writes, in this order, as one batch. They are durable after the next [`sync`]
    /// that succeeds. If the power fails before, all of them survive or none.
    ///
    /// A snapshot in a write must have arrived in the [`SnapshotStore`]; it becomes durable first.
    /// A write with a snapshot must be the first of its batch.
    ///
    /// # Errors
    /// [`WalError::NoSpace`]: nothing was appended, and the caller may retry. Only the vote of a
    /// write with a snapshot may already be durable. After any other error the log is poisoned: the
    /// disk failed, or a write does not continue the log.
    ///
    /// [`sync`]: Log::sync
    pub fn append(&mut self, writes: &[Write]) -> Result<(), WalError> {
        self.with_poison_guard(|log| log.try_append(writes))
    }

    /// Makes everything appended so far durable. Does nothing if it already is.
    ///
    /// # Errors
    /// [`WalError::NoSpace`] on a full copy-on-write file system, such as btrfs or ZFS: the log
    /// keeps what was appended, and the next sync may succeed. After any other error the log is
    /// poisoned, and never syncs the file again.
    pub fn sync(&mut self) -> Result<(), WalError> {
        self.with_poison_guard(|log| {
            log.sync_segment()?;
            let needed_from = log.needed_from;
            let count = log.sealed.iter().take_while(|it| it.header.id < needed_from).count();
            // Ignore a full disk: the batch is durable, and the next sync deletes the remaining
            // segments.
            ignore_no_space(log.remove_oldest_segments(count))
        })
    }

    /// Writes a sync marker: syncs, then appends and syncs an empty batch that proves everything
    /// before it durable. With it, recovery can distinguish corruption of the last batch from a
    /// torn write. It also repeats the vote.
    ///
    /// # Errors
    /// If the disk fails, or failed earlier.
    pub fn write_sync_marker(&mut self) -> Result<(), WalError> {
        self.with_poison_guard(|log| {
            log.sync_segment()?;
            if log.segment.has_sync_marker || !log.has_space(SMALL_BATCH_BYTES, ReserveUse::Urgent)
            {
                return Ok(());
            }
            let encoder = Encoder::new(&mut log.buffer, log.segment.next_batch_position());
            let chain = encoder.finish(log.state.last_vote_and_entry());
            // On a full disk the log does without a sync marker.
            ignore_no_space(
                log.segment
                    .write_batch(&log.buffer, chain)
                    .map_err(WalError::from_allocation_error),
            )?;
            log.segment.has_sync_marker = log.segment.end > log.segment.durable;
            log.sync_segment()
        })
    }

    /// Whether the log ends with a [sync marker](Log::write_sync_marker).
    #[must_use]
    pub fn has_sync_marker(&self) -> bool {
        self.segment.has_sync_marker
    }

    /// Writes a [sync marker](Log::write_sync_marker) and releases the disk.
    ///
    /// # Errors
    /// If the disk fails, or failed earlier.
    pub fn close(mut self) -> Result<(), WalError> {
        self.write_sync_marker()
    }

    /// The snapshots beside the log.
    #[must_use]
    pub fn snapshots(&self) -> &SnapshotStore {
        &self.snapshots
    }

    /// Preallocation request: a job to preallocate the next segment, as soon as the current one is
    /// half full, recent batches are long, or the last attempt failed. There is no other request until
    /// [`Log::offer_preallocated`] or [`Log::on_preallocation_failure`] answers this one. Run the job on another thread.
    /// If the caller runs no jobs, the log preallocates segments itself, and each roll takes longer.
    pub fn preallocation_wanted(&mut self) -> Option<PreallocationJob> {
        let bytes = self.next_segment_bytes();
        // A large write has made the segments grow since this one was ordered.
        if let Some(outgrown) = self.preallocated.take_if(|preallocated| preallocated.bytes < bytes)
        {
            remove_best_effort(self.disk.as_ref(), &outgrown.file.name);
        }
        // Half a segment lasts for only a few long batches.
        let is_due = self.segment.end >= self.segment.bytes / 2 || self.recent_batches.are_long();
        let wanted = self.preallocated.is_none()
            && !self.preallocation_ordered
            && !self.poisoned
            && (self.preallocation_missed || is_due);
        wanted.then(|| {
            self.preallocation_ordered = true;
            self.preallocation_job(bytes)
        })
    }

    /// The length of the current segment, unless a single write has made it longer than any other.
    pub(crate) fn current_segment_bytes(&self) -> u64 {
        self.segment.bytes.min(self.segment_bytes_max)
    }

    fn next_segment_bytes(&self) -> u64 {
        (self.segment.bytes * SEGMENT_GROWTH).min(self.segment_bytes_max)
    }

    /// Preallocation succeeded: takes the segment for the next roll.
    pub fn offer_preallocated(&mut self, preallocated: PreallocatedSegment) {
        self.preallocated = Some(preallocated);
        (self.preallocation_ordered, self.preallocation_missed) = (false, false);
    }

    /// Whether the last attempt to preallocate the next segment failed.
    pub(crate) fn preallocation_failed(&self) -> bool {
        self.preallocation_missed
    }

    /// Reports that a [`PreallocationJob`] returned an error. The log may request
    /// another one.
    pub fn on_preallocation_failure(&mut self) {
        (self.preallocation_ordered, self.preallocation_missed) = (false, true);
    }

    /// Checks that the next start would find the current segment.
    pub(crate) fn check_segment_present(&self) -> Result<(), WalError> {
        check_file_present(self.disk(), &self.segment.file.name)
    }

    /// Checks that the next start would find every file of the log.
    pub(crate) fn check_files_present(&self) -> Result<(), WalError> {
        self.check_segment_present()?;
        check_file_present(self.disk(), IDENTITY_FILE)?;
        if let Some(place) = self.sealed.iter().rposition(|it| !self.disk.is_in_place(&it.name)) {
            // A start needs no segment that the newest snapshot replaces. The scrub handles those.
            let replaced =
                self.snapshots.held().last().map_or(LogIndex(0), |it| it.base.position.index);
            if place >= self.count_obsolete_segments(replaced) {
                return Err(WalError::Missing { file: self.sealed[place].name.clone() });
            }
        }
        self.snapshots.check_files_present()
    }

    pub(crate) fn segment_id(&self) -> u64 {
        self.segment.id
    }

    pub(crate) fn disk(&self) -> &dyn Disk {
        self.disk.as_ref()
    }

    /// The bytes of the records of a write in a batch.
    pub(crate) fn write_encoded_len(write: &Write) -> u64 {
        let hard_state = if write.hard_state().is_some() { record_encoded_len(8) } else { 0 };
        let truncation = if write.truncate_from().is_some() { record_encoded_len(0) } else { 0 };
        let snapshot = write.snapshot().map_or(0, |snapshot| log_base_encoded_len(&snapshot.base));
        hard_state
            + snapshot
            + truncation
            + write.entries().iter().map(entry_encoded_len).sum::<u64>()
    }

    /// Bytes of a batch of these entries, with a vote and a truncation.
    pub(crate) fn batch_encoded_len(entries: &[Entry]) -> u64 {
        let records = record_encoded_len(8) + record_encoded_len(0);
        batch_encoded_len(records + entries.iter().map(entry_encoded_len).sum::<u64>())
    }

    /// Whether a write waits for space on a full disk instead of using the reserve. Writes that
    /// elections and membership changes need do not wait: votes, a new leader's no-op entry, and
    /// membership entries.
    pub(crate) fn must_wait_on_full_disk(write: &Write) -> bool {
        let is_command = |entry: &Entry| matches!(entry.payload, Payload::Command(_));
        write.snapshot().is_some() || write.entries().iter().any(is_command)
    }

    /// The number of bytes of batches that certainly find room, even if the disk is full by now: in
    /// the current segment, or all the remaining ones in the preallocated segment.
    pub(crate) fn writable_bytes_on_full_disk(&self) -> u64 {
        let kept = |segment_bytes| vote_reserve_bytes(segment_bytes) + SMALL_BATCH_BYTES;
        // The log may write a mark first.
        let mark = if self.segment.has_sync_marker { 0 } else { SMALL_BATCH_BYTES };
        let used = self.segment.end + kept(self.current_segment_bytes()) + mark;
        let here = self.segment.bytes.saturating_sub(used);
        let used = self.header.encoded_len() + kept(self.next_segment_bytes());
        let next = self.preallocated.as_ref().map_or(0, |it| it.bytes.saturating_sub(used));
        here.max(next)
    }

    fn with_poison_guard<T>(
        &mut self,
        act: impl FnOnce(&mut Self) -> Result<T, WalError>,
    ) -> Result<T, WalError> {
        if self.poisoned {
            return Err(WalError::Poisoned);
        }
        let result = act(self);
        self.poisoned = result.as_ref().is_err_and(|error| !error.is_no_space());
        result
    }

    fn try_append(&mut self, writes: &[Write]) -> Result<(), WalError> {
        let records: u64 = writes.iter().map(Self::write_encoded_len).sum();
        if records == 0 {
            return Ok(());
        }
        if records > self.write_bytes_max {
            let (bytes, max) = (records, self.write_bytes_max);
            let reason = format!("a write of {bytes} bytes, with write_bytes_max at {max}");
            return Err(WalError::Refused { reason });
        }
        if writes.iter().skip(1).any(|write| write.snapshot().is_some()) {
            let reason = "a snapshot in the middle of a batch".to_owned();
            return Err(WalError::Refused { reason });
        }
        if let Some(snapshot) = writes[0].snapshot() {
            // The vote must be durable first: after a crash, a snapshot of a term that the vote
            // does not know is useless. The snapshot gets a new segment, because nothing before it
            // will be needed.
            if let Some(state) = writes[0].hard_state() {
                self.persist_vote(writes[0].group(), state)?;
            }
            self.roll_segment(batch_encoded_len(records))?;
            self.snapshots.commit_received(snapshot)?;
            self.needed_from = self.segment.id;
            // The first record of this segment replaces the state in its header.
            self.is_beginning = false;
        }
        let is_bulk = writes.iter().any(Self::must_wait_on_full_disk);
        let urgency = if is_bulk { ReserveUse::Bulk } else { ReserveUse::Urgent };
        self.append_batch(records, urgency, |log| {
            for write in writes {
                if let Some(from) = write.truncate_from() {
                    log.on_truncate(from);
                }
                log.state.apply_write(write).map_err(|reason| WalError::Refused { reason })?;
            }
            let mut encoder = Encoder::new(&mut log.buffer, log.segment.next_batch_position());
            for write in writes {
                encode_write(&mut encoder, write);
            }
            Ok(encoder.finish(log.state.last_vote_and_entry()))
        })
    }

    /// Makes a vote durable on its own, and only once, however often its write is retried.
    fn persist_vote(&mut self, group: GroupId, hard_state: HardState) -> Result<(), WalError> {
        if hard_state != self.state.hard_state() {
            let record = Record::HardState(hard_state);
            self.append_batch(record.encoded_len(), ReserveUse::Urgent, |log| {
                let applied = log.state.apply_record(group, &record);
                applied.map_err(|reason| WalError::Refused { reason })?;
                let mut encoder = Encoder::new(&mut log.buffer, log.segment.next_batch_position());
                encoder.put_record(group, &record);
                Ok(encoder.finish(log.state.last_vote_and_entry()))
            })?;
        }
        self.sync_segment()
    }

    /// Appends a batch with this many bytes of records. `encode` puts them into the buffer.
    fn append_batch(
        &mut self,
        records: u64,
        urgency: ReserveUse,
        encode: impl FnOnce(&mut Self) -> Result<u32, WalError>,
    ) -> Result<(), WalError> {
        let bytes = batch_encoded_len(records);
        if self.next.is_some() {
            self.sync_segment()?; // A sealed segment takes no more batches.
        }
        if !self.has_space(bytes, urgency) {
            self.roll_segment(bytes)?;
        }
        let chain = encode(self)?;
        debug_assert_eq!(self.buffer.len() as u64, bytes, "the size was computed beforehand");
        self.segment.write_or_buffer(&self.buffer, chain)?;
        self.segment.has_sync_marker = false;
        self.recent_batches.record(bytes);
        // Free the memory that one huge write took.
        self.buffer.clear();
        self.buffer.shrink_to(BUFFER_BYTES_KEPT);
        Ok(())
    }

    /// Makes the whole segment durable, and switches to the next one if this one is sealed.
    fn sync_segment(&mut self) -> Result<(), WalError> {
        if self.segment.durable < self.segment.end {
            self.segment.sync()?;
        }
        if let Some((segment, header)) = self.next.take() {
            let name = std::mem::replace(&mut self.segment, segment).file.name;
            let header = std::mem::replace(&mut self.header, header);
            let is_beginning = std::mem::replace(&mut self.is_beginning, true);
            self.sealed.push_back(SealedSegment { name, header, is_beginning });
        }
        Ok(())
    }

    /// Whether there is room for a batch of this many bytes, and for the seal after it. Bulk writes
    /// leave a reserve for votes, which must find room even when the disk is full.
    fn has_space(&self, bytes: u64, urgency: ReserveUse) -> bool {
        let reserve = match urgency {
            ReserveUse::Bulk => vote_reserve_bytes(self.current_segment_bytes()),
            ReserveUse::Urgent => 0,
        };
        self.segment.end + bytes + reserve + SMALL_BATCH_BYTES <= self.segment.bytes
    }

    /// Switches to a new segment with room for a batch of this many bytes.
    ///
    /// The order is essential for safety: first all data become durable, then the next segment
    /// under its name, then the seal, and only then does the next segment get data. So a segment
    /// with data has a sealed predecessor, a sealed segment has a successor, and recovery notices a
    /// missing segment.
    fn roll_segment(&mut self, bytes: u64) -> Result<(), WalError> {
        self.sync_segment()?;
        let Segment { id: previous, end, chain, .. } = self.segment;
        let mut header = SegmentHeader {
            salt: random_u64(self.disk.as_ref())?,
            id: previous + 1,
            first_id: previous + 1,
            previous: Some(SegmentLink { id: previous, end, chain }),
            hard_state: self.state.hard_state(),
            base: self.state.next_segment_base(),
            ..self.header.clone()
        };
        let usual = self.next_segment_bytes();
        let needed = header.encoded_len() + bytes + vote_reserve_bytes(usual);
        let preallocated = self.take_preallocated_segment(segment_file_bytes(usual, needed));
        let preallocated = preallocated.map_err(WalError::from_allocation_error)?;
        header.file_bytes = preallocated.bytes;
        let next = activate_segment(self.disk.as_ref(), preallocated, &header)?;
        // Nothing has changed until here: on a full disk the log stays as it is.
        sync_directory(self.disk.as_ref())?;

        let mut encoder = Encoder::new(&mut self.buffer, self.segment.next_batch_position());
        encoder.put_seal(self.state.group(), header.id);
        let chain = encoder.finish(self.state.last_vote_and_entry());
        self.segment.write_or_buffer(&self.buffer, chain)?;
        self.next = Some((next, header));
        self.sync_segment()
    }

    fn take_preallocated_segment(&mut self, bytes: u64) -> Result<PreallocatedSegment, DiskError> {
        match self.preallocated.take_if(|preallocated| preallocated.bytes >= bytes) {
            Some(preallocated) => Ok(preallocated),
            None => {
                let preallocated = self.preallocation_job(bytes).preallocate();
                self.preallocation_missed |= preallocated.is_err();
                preallocated
            }
        }
    }

    fn preallocation_job(&mut self, bytes: u64) -> PreallocationJob {
        let number = self.next_temp_file_number();
        PreallocationJob {
            is_retry: self.preallocation_missed,
            is_bulk: self.recent_batches.are_long(),
            ..PreallocationJob::new(&self.disk, number, bytes)
        }
    }

    fn next_temp_file_number(&mut self) -> u64 {
        self.preallocations += 1;
        self.preallocations
    }
}

/// Whether a batch may use the reserve for votes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReserveUse {
    /// Commands and snapshots wait until there is room.
    Bulk,
    /// Votes, sync markers and entries without commands: an election must not fail for lack of a
    /// sector.
    Urgent,
}

/// The factor by which segments grow from [`WalConfig::first_segment_bytes`].
const SEGMENT_GROWTH: u64 = 4;

/// How much of the batch buffer stays allocated between batches.
const BUFFER_BYTES_KEPT: usize = 4 << 20;

/// Encodes a write as records. The vote comes first, so that no entry is recovered without its
/// term.
fn encode_write(encoder: &mut Encoder<'_>, write: &Write) {
    let group = write.group();
    if let Some(state) = write.hard_state() {
        encoder.put_hard_state(group, state);
    }
    if let Some(snapshot) = write.snapshot() {
        encoder.put_snapshot_reset(group, &snapshot.base);
    }
    if let Some(from) = write.truncate_from() {
        encoder.put_truncate(group, from);
    }
    for entry in write.entries() {
        encoder.put_entry(group, entry);
    }
}

#[cfg(test)]
mod tests;
