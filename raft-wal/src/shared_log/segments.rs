//! The files of a shared log: the segment that takes batches, the sealed ones, and the preallocated segments.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::damaged::DamagedSegments;
use super::group::BatchId;
use crate::disk::{
    Disk, NamedFile, check_file_present, remove, remove_best_effort, sync_directory,
};
use crate::error::WalError;
use crate::format::shared::{GroupRow, LastBatch, SharedBatch, SharedSegmentHeader};
use crate::format::{BLOCK_BYTES, SECTOR_BYTES, round_up, splitmix64};
use crate::preallocation::{PreallocatedSegment, PreallocationJob};
use crate::recent_batches::RecentBatches;

/// A smaller segment would be mostly its reserve.
const SEGMENT_BYTES_MIN: u64 = 64 << 10;

/// One is the next segment, and one is kept for a full disk.
pub(super) const PREALLOCATIONS: usize = 2;

/// For the sync marker and the seal that end a segment.
const END_BYTES: u64 = 4 * SECTOR_BYTES as u64;

pub(super) fn segment_name(id: u64) -> String {
    format!("segment-{id:020}")
}

/// The part of a segment that commands leave to votes and tombstones, for when the disk is full. It also
/// keeps the two copies of a table apart.
const fn reserve_bytes(segment_bytes: u64) -> u64 {
    let share = segment_bytes / 16;
    if share < 8 << 10 { 8 << 10 } else { share }
}

/// The bytes of batches with commands that fit into an empty segment.
pub(super) const fn capacity(segment_bytes: u64) -> u64 {
    segment_bytes.saturating_sub(reserve_bytes(segment_bytes) + END_BYTES + 2 * SECTOR_BYTES as u64)
}

/// The length of a segment that has at least this capacity.
pub(super) fn segment_bytes_for(space: u64) -> u64 {
    round_up(space + space / 8 + SEGMENT_BYTES_MIN, BLOCK_BYTES)
}

/// The length of a segment that has room for one batch with this space, and for a few votes.
pub(super) fn tight_segment_bytes(space: u64) -> u64 {
    round_up(space + END_BYTES + 2 * SECTOR_BYTES as u64 + (4 << 10), BLOCK_BYTES)
}

/// The length of segments, so that the first batch takes at most a third.
pub(super) fn usual_segment_bytes(configured: u64, checkpoint_bytes: u64) -> u64 {
    let least = configured.max(SEGMENT_BYTES_MIN);
    let factor = (3 * checkpoint_bytes).div_ceil(least).max(1);
    // Each step costs new preallocated segments, and a long step wastes the disk: so four steps double the length.
    least * factor.next_multiple_of(factor.next_power_of_two().div_ceil(8))
}

/// Waits after an error if it is only a shortage, and returns it otherwise.
pub(super) type ShortageWait<'a> = &'a mut dyn FnMut(WalError) -> Result<(), WalError>;

fn retry<T>(
    wait: ShortageWait<'_>,
    mut step: impl FnMut() -> Result<T, WalError>,
) -> Result<T, WalError> {
    loop {
        match step() {
            Err(error) => wait(error)?,
            done => return done,
        }
    }
}

pub(super) struct SharedSegment {
    file: NamedFile,
    pub(super) header: SharedSegmentHeader,
    free: Range<u64>,
    batches: u64,
    /// Whether no batch follows the last sync marker.
    has_sync_marker: bool,
}

impl SharedSegment {
    /// Makes a preallocated segment the segment of this header. It gets its name when its first batch is durable.
    pub(super) fn begin(
        disk: &dyn Disk,
        PreallocatedSegment { file, bytes }: PreallocatedSegment,
        header: SharedSegmentHeader,
        checkpoint: &SharedBatch,
        wait: ShortageWait<'_>,
    ) -> Result<Self, WalError> {
        let header = SharedSegmentHeader { bytes, ..header };
        let (free, name) = (header.space(), segment_name(header.id));
        let copies = [0, free.end].map(|offset| (offset, header.encode().to_vec()));
        let mut segment = Self { file, header, free, batches: 0, has_sync_marker: false };
        segment.write(&copies, checkpoint, wait)?;
        retry(wait, || {
            segment.file.rename(disk, name.clone()).map_err(WalError::from_allocation_error)
        })?;
        sync_directory(disk)?;
        Ok(segment)
    }

    /// Continues an intact segment without a seal. Its last batch may exist only in the memory of the system,
    /// so the same bytes are written again. Zeros replace a torn batch after it.
    pub(super) fn reopen(
        disk: &dyn Disk,
        header: SharedSegmentHeader,
        tail: &LastBatch,
    ) -> Result<Self, WalError> {
        let mut batch = SharedBatch::default();
        for &GroupRow { group, hard_state, last, ref details, ref entries } in &tail.rows {
            batch.push(GroupRow {
                group,
                hard_state,
                last,
                details: &details[..],
                entries: entries.iter(),
            });
        }
        let file = NamedFile::open_to_write(disk, &segment_name(header.id))?;
        let mut segment = Self {
            file,
            header,
            free: tail.space.clone(),
            batches: tail.sequence,
            has_sync_marker: false,
        };
        segment.append(&batch, &mut Err)?;
        segment.has_sync_marker = tail.sequence > 0 && tail.rows.is_empty();
        let zeros = vec![0; SEGMENT_BYTES_MIN as usize];
        for offset in segment.free.clone().step_by(zeros.len()) {
            let length = (segment.free.end - offset).min(SEGMENT_BYTES_MIN) as usize;
            segment.file.write(&zeros[..length], offset)?;
        }
        segment.file.sync()?;
        Ok(segment)
    }

    /// Makes a batch durable, for which there is room.
    pub(super) fn append(
        &mut self,
        batch: &SharedBatch,
        wait: ShortageWait<'_>,
    ) -> Result<(), WalError> {
        self.write(&[], batch, wait)
    }

    /// A full file system that copies on write may fail either step. Both are repeated then, because the
    /// system forgets what a failed sync did not write.
    fn write(
        &mut self,
        more: &[(u64, Vec<u8>)],
        batch: &SharedBatch,
        wait: ShortageWait<'_>,
    ) -> Result<(), WalError> {
        let blocks = batch.encode(self.header.salt, self.batches, &self.free);
        retry(wait, || {
            let written =
                more.iter().chain(&blocks).try_for_each(|(at, bytes)| self.file.write(bytes, *at));
            written.and_then(|()| self.file.sync()).map_err(WalError::from_allocation_error)
        })?;
        let [(front, bytes), (back, _)] = blocks;
        (self.free, self.batches, self.has_sync_marker) =
            (front + bytes.len() as u64..back, self.batches + 1, false);
        Ok(())
    }

    /// Proves that the last batch was durable, so that damage to it does not look like a torn write.
    pub(super) fn mark(&mut self, wait: ShortageWait<'_>) -> Result<(), WalError> {
        if !self.has_sync_marker {
            self.append(&SharedBatch::default(), wait)?;
            self.has_sync_marker = true;
        }
        Ok(())
    }

    pub(super) const fn next_batch(&self) -> BatchId {
        (self.header.id, self.batches)
    }

    /// The space for batches, with the reserve or without it.
    pub(super) const fn room(&self, is_urgent: bool) -> u64 {
        let reserve = if is_urgent { 0 } else { reserve_bytes(self.header.bytes) };
        (self.free.end - self.free.start).saturating_sub(END_BYTES + reserve)
    }
}

pub(super) struct SharedSegments {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) current: SharedSegment,
    /// The lengths of the earlier segments, by their ids.
    pub(super) sealed: BTreeMap<u64, u64>,
    pub(super) damaged: DamagedSegments,
    pub(super) recent_batches: RecentBatches,
    /// The longest last.
    preallocated: Vec<PreallocatedSegment>,
    /// The number of preallocations so far.
    preallocations: u64,
}

impl SharedSegments {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        current: SharedSegment,
        sealed: BTreeMap<u64, u64>,
        damaged: DamagedSegments,
        recent_batches: RecentBatches,
    ) -> Self {
        Self {
            disk,
            current,
            sealed,
            damaged,
            recent_batches,
            preallocated: Vec::new(),
            preallocations: 0,
        }
    }

    /// The space for batches with commands in the next segment.
    pub(super) fn preallocated_room(&self) -> u64 {
        self.preallocated.last().map_or(0, |it| capacity(it.bytes))
    }

    /// The number of preallocated segments of at least this length.
    pub(super) fn preallocations_of(&self, bytes: u64) -> usize {
        self.preallocated.iter().filter(|it| it.bytes >= bytes).count()
    }

    pub(super) fn preallocation_job(&mut self, bytes: u64, is_retry: bool) -> PreallocationJob {
        self.preallocations += 1;
        let is_bulk = self.recent_batches.are_long();
        PreallocationJob {
            is_retry,
            is_bulk,
            ..PreallocationJob::new(&self.disk, self.preallocations, bytes)
        }
    }

    /// Keeps the longest preallocated segments.
    pub(super) fn offer_preallocated(&mut self, preallocated: PreallocatedSegment) {
        self.preallocated.push(preallocated);
        self.preallocated.sort_by_key(|it| it.bytes);
        if self.preallocated.len() > PREALLOCATIONS {
            remove_best_effort(self.disk.as_ref(), &self.preallocated.remove(0).file.name);
        }
    }

    /// Preallocates now, until there are so many preallocated segments, of which one has this much space.
    pub(super) fn ensure_preallocations(
        &mut self,
        count: usize,
        space: u64,
        usual_bytes: u64,
    ) -> Result<(), WalError> {
        while self.preallocated_room() < space || self.preallocated.len() < count {
            let is_usual = self.preallocated_room().max(capacity(usual_bytes)) >= space;
            let bytes = if is_usual { usual_bytes } else { segment_bytes_for(space) };
            let preallocated = self.preallocation_job(bytes, true).run()?;
            self.offer_preallocated(preallocated);
        }
        Ok(())
    }

    /// Begins the next segment with this batch.
    ///
    /// The order is essential for safety. A start may drop the last batch of an earlier segment without a
    /// seal, because it may be torn: so a marker comes first. And nothing in the new one is acknowledged before the
    /// seal is durable, so that a start notices if the new one is missing.
    pub(super) fn roll(
        &mut self,
        checkpoint: &SharedBatch,
        usual_bytes: u64,
        wait: ShortageWait<'_>,
    ) -> Result<(), WalError> {
        self.check_present()?;
        self.current.mark(wait)?;
        retry(wait, || self.ensure_preallocations(1, checkpoint.space(), usual_bytes))?;
        let preallocated = self.preallocated.pop().expect("it was just ensured");
        let before = &self.current.header;
        // Drawing a salt may take a descriptor. Clients do not know the first one.
        let header = SharedSegmentHeader {
            salt: splitmix64(before.salt),
            id: before.id + 1,
            ..before.clone()
        };
        let next =
            SharedSegment::begin(self.disk.as_ref(), preallocated, header, checkpoint, wait)?;
        self.current.append(&SharedBatch::seal(), wait)?;
        let sealed = std::mem::replace(&mut self.current, next).header;
        self.sealed.insert(sealed.id, sealed.bytes);
        Ok(())
    }

    /// A sync of a deleted file succeeds too.
    pub(super) fn check_present(&self) -> Result<(), WalError> {
        check_file_present(self.disk.as_ref(), &self.current.file.name)
    }

    /// Removes sealed segments whose entries are durable elsewhere, or not needed.
    pub(super) fn remove(&mut self, ids: &[u64]) -> Result<(), WalError> {
        self.check_present()?;
        for id in ids {
            remove(self.disk.as_ref(), &segment_name(*id))
                .map_err(WalError::from_allocation_error)?;
            self.sealed.remove(id);
        }
        Ok(sync_directory(self.disk.as_ref())?)
    }
}
