//! The current segment: its file, and how it is created.

use std::sync::Arc;

use super::recovered::{RecoveredTail, TailBatch};
use crate::disk::{Disk, NamedFile, random_u64, remove_best_effort, sync_directory};
use crate::error::{DiskError, WalError};
use crate::format::batch::{BatchPlacement, Encoder, EndState, batch_encoded_len};
use crate::format::header::{SegmentHeader, segment_name};
use crate::format::{BLOCK_BYTES, FORMAT_VERSION, SMALL_BATCH_BYTES, round_up};
use crate::preallocation::{PreallocatedSegment, PreallocationJob};

/// The segment that the log writes to.
pub(super) struct Segment {
    pub(super) file: NamedFile,
    pub(super) id: u64,
    pub(super) salt: u64,
    /// The length of the file.
    pub(super) bytes: u64,
    /// The offset of the next batch.
    pub(super) end: u64,
    /// Everything before this offset survives a power cut.
    pub(super) durable: u64,
    pub(super) sequence: u64,
    pub(super) chain: u32,
    /// Whether the last batch is a sync marker, which proves the one before it durable.
    pub(super) has_sync_marker: bool,
    /// The last batches before `end`, buffered for the next sync because the disk was full.
    pub(super) kept: Vec<u8>,
}

impl Segment {
    pub(super) fn next_batch_position(&self) -> BatchPlacement {
        BatchPlacement {
            salt: self.salt,
            segment: self.id,
            offset: self.end,
            sequence: self.sequence,
            previous_chain: self.chain,
            durable_offset: self.durable,
        }
    }

    /// Writes a finished batch to the end.
    pub(super) fn write_batch(&mut self, batch: &[u8], chain: u32) -> Result<(), DiskError> {
        self.file.write(batch, self.end)?;
        self.advance_write_offset(batch, chain);
        Ok(())
    }

    fn advance_write_offset(&mut self, batch: &[u8], chain: u32) {
        self.end += batch.len() as u64;
        self.sequence += 1;
        self.chain = chain;
    }

    /// Writes a finished batch to the end, or buffers it for the next sync if the disk is full.
    /// That happens even inside a file, on a copy-on-write file system (btrfs, ZFS). A part of the
    /// batch may then be on disk. Recovery treats it as torn only if nothing but the rest of it
    /// follows, so no other batch may replace it.
    pub(super) fn write_or_buffer(&mut self, batch: &[u8], chain: u32) -> Result<(), DiskError> {
        if self.kept.is_empty() {
            match self.file.write(batch, self.end) {
                Err(error) if error.is_disk_full() => self.kept = batch.to_vec(),
                written => written?,
            }
        } else {
            self.kept.extend_from_slice(batch);
        }
        self.advance_write_offset(batch, chain);
        Ok(())
    }

    /// Makes the whole segment durable.
    ///
    /// # Errors
    /// [`WalError::NoSpace`] if there is still no room for the kept bytes. If the sync itself fails
    /// for lack of room, that is a failure of the disk.
    pub(super) fn sync(&mut self) -> Result<(), WalError> {
        if !self.kept.is_empty() {
            let start = self.end - self.kept.len() as u64;
            self.file.write(&self.kept, start).map_err(WalError::from_allocation_error)?;
            self.kept = Vec::new();
        }
        Ok(self.sync_file()?)
    }

    fn sync_file(&mut self) -> Result<(), DiskError> {
        self.file.sync()?;
        self.durable = self.end;
        Ok(())
    }
}

/// The bytes that batches take on disk.
pub(super) fn total_batch_bytes(batches: &[TailBatch]) -> u64 {
    let records =
        |batch: &TailBatch| batch.records.iter().map(|(_, record)| record.encoded_len()).sum();
    batches.iter().map(|batch| batch_encoded_len(records(batch))).sum()
}

/// Writes a header and batches into a new segment, which gets its name once all of it is durable.
/// Returns the header with the number and salt of the new segment.
pub(super) fn rewrite_tail(
    disk: &Arc<dyn Disk>,
    segment_bytes: u64,
    tail: RecoveredTail,
    number: u64,
    buffer: &mut Vec<u8>,
) -> Result<(Segment, SegmentHeader), DiskError> {
    let RecoveredTail { mut header, batches } = tail;
    let data = total_batch_bytes(&batches);
    let needed =
        header.encoded_len() + data + SMALL_BATCH_BYTES + vote_reserve_bytes(segment_bytes);
    let bytes = segment_file_bytes(segment_bytes, needed);
    let preallocated = PreallocationJob::new(disk, number, bytes).preallocate()?;
    header.version = FORMAT_VERSION;
    header.salt = random_u64(disk.as_ref())?;
    header.file_bytes = bytes;
    let mut segment = init_segment(preallocated, &header)?;
    let at_start = EndState { hard_state: header.hard_state, last: header.base.position };
    let end = batches.last().map_or(at_start, |batch| batch.outcome);
    let batches = batches.iter().map(|batch| (batch.outcome, batch.records.as_slice()));
    for (outcome, batch) in batches.chain([(end, [].as_slice())]) {
        // The file gets its name only when all of it is durable, so each batch may record the ones
        // before it as durable. The last, empty batch does so for all.
        segment.durable = segment.end;
        let mut encoder = Encoder::new(buffer, segment.next_batch_position());
        batch.iter().for_each(|(group, record)| encoder.put_record(*group, record));
        let chain = encoder.finish(outcome);
        segment.write_batch(buffer, chain)?;
    }
    segment.sync_file()?;
    segment.has_sync_marker = true;
    segment.file.rename(disk.as_ref(), segment_name(header.base.position.index, header.id))?;
    // The name may be durable now, and then the next start takes this segment for the last one. So
    // the log cannot go on without it, not even if the disk was only full.
    sync_directory(disk.as_ref()).map_err(DiskError::into_fatal)?;
    Ok((segment, header))
}

/// Turns a preallocated file into the segment with this header, under its name. The content is
/// durable, the name not yet. If the disk is full, this removes the file, and nothing has changed.
pub(super) fn activate_segment(
    disk: &dyn Disk,
    preallocated: PreallocatedSegment,
    header: &SegmentHeader,
) -> Result<Segment, WalError> {
    let prepared = preallocated.file.name.clone();
    let begun = init_segment(preallocated, header).and_then(|mut segment| {
        segment.sync_file()?;
        segment.file.rename(disk, segment_name(header.base.position.index, header.id))?;
        Ok(segment)
    });
    begun.map_err(|error| {
        if error.is_disk_full() {
            remove_best_effort(disk, &prepared);
        }
        WalError::from_allocation_error(error)
    })
}

/// Writes the header into a preallocated segment, without a sync.
fn init_segment(
    preallocated: PreallocatedSegment,
    header: &SegmentHeader,
) -> Result<Segment, DiskError> {
    let PreallocatedSegment { file, bytes } = preallocated;
    file.write(&header.encode(), 0)?;
    let end = header.encoded_len();
    Ok(Segment {
        file,
        id: header.id,
        salt: header.salt,
        bytes,
        end,
        durable: end,
        sequence: 0,
        chain: header.initial_chain_checksum(),
        has_sync_marker: false,
        kept: Vec::new(),
    })
}

/// The reserve for votes on a full disk, in every segment: 4 to 64 votes of 512 bytes.
pub(super) fn vote_reserve_bytes(segment_bytes: u64) -> u64 {
    (segment_bytes / 64).clamp(4 * SMALL_BATCH_BYTES, 64 * SMALL_BATCH_BYTES)
}

/// The length of a segment file for this many bytes and a seal.
pub(super) fn segment_file_bytes(segment_bytes: u64, needed: u64) -> u64 {
    round_up(needed + SMALL_BATCH_BYTES, BLOCK_BYTES).max(segment_bytes)
}
