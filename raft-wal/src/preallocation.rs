//! Preallocated segments: files that read as zeros, made before the log needs them, so that
//! a full disk shows early. Until it is renamed such a file means nothing, and recovery removes it.
//!
//! For short batches the zeros are written, because a sync costs least after overwriting existing
//! blocks. Long batches would lose half of the disk's bandwidth to that, so their space is only
//! allocated, and each sync also commits the journal of the file system.

use std::sync::Arc;

use crate::disk::{Disk, NamedFile, remove_best_effort};
use crate::error::{DiskError, WalError};

/// The size of the writes that fill a segment with zeros. Measured on Linux: after larger writes
/// each later sync of a few sectors takes more processor time.
const CHUNK_BYTES: usize = 64 << 10;

/// The number of bytes after which a job syncs its zeros. A sync of the log waits for everything that
/// the disk has to write, and must not wait for a whole segment.
const SYNC_BYTES: u64 = 1 << 20;

/// The same beside long batches, which would otherwise fill a segment sooner than the job does.
const BULK_SYNC_BYTES: u64 = 4 << 20;

/// Preallocation of a segment, as a job. [Run](PreallocationJob::run) it on any thread.
pub struct PreallocationJob {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) number: u64,
    pub(crate) bytes: u64,
    /// Whether the last attempt found the disk full.
    pub(crate) is_retry: bool,
    /// Whether the log's recent batches are long.
    pub(crate) is_bulk: bool,
}

/// A preallocated segment. Pass it to [`Log::offer_preallocated`](crate::internal::Log::offer_preallocated).
pub struct PreallocatedSegment {
    pub(crate) file: NamedFile,
    pub(crate) bytes: u64,
}

impl PreallocationJob {
    /// A first attempt, for short batches.
    pub(crate) fn new(disk: &Arc<dyn Disk>, number: u64, bytes: u64) -> Self {
        Self { disk: Arc::clone(disk), number, bytes, is_retry: false, is_bulk: false }
    }

    /// Preallocates the segment: creates the file, fills it with zeros, and syncs it. If the log's
    /// recent batches are long, it [allocates](crate::DiskFile::allocate) the space instead.
    ///
    /// # Errors
    /// [`WalError::NoSpace`] if the disk is full, or [`WalError::Disk`]. The log does not depend on
    /// the result: it tries again when it needs a segment. [`Wal`](crate::Wal), whose callers wait
    /// for free space, treats [`WalError::Disk`] as a failure of the log.
    pub fn run(self) -> Result<PreallocatedSegment, WalError> {
        self.run_in_steps(|| false)
    }

    /// Syncs in steps, but not once a shutdown waits for the end. Nor does a retry: on a full disk,
    /// each would send all the free space to the device.
    pub(crate) fn run_in_steps(
        self,
        is_awaited: impl Fn() -> bool,
    ) -> Result<PreallocatedSegment, WalError> {
        let is_retry = self.is_retry;
        self.create(|| !is_retry && !is_awaited()).map_err(WalError::from_allocation_error)
    }

    /// Preallocates with a single sync, for a log that waits for the segment.
    pub(crate) fn preallocate(self) -> Result<PreallocatedSegment, DiskError> {
        self.create(|| false)
    }

    fn create(self, syncs_step: impl Fn() -> bool) -> Result<PreallocatedSegment, DiskError> {
        let file = NamedFile::create(self.disk.as_ref(), format!("spare-{}.tmp", self.number))?;
        match self.reserve_space(&file, syncs_step) {
            Ok(()) => Ok(PreallocatedSegment { file, bytes: self.bytes }),
            Err(error) => {
                remove_best_effort(self.disk.as_ref(), &file.name);
                Err(error)
            }
        }
    }

    fn reserve_space(
        &self,
        file: &NamedFile,
        syncs_step: impl Fn() -> bool,
    ) -> Result<(), DiskError> {
        if self.is_bulk && file.try_allocate(self.bytes)? {
            return file.sync();
        }
        let step = if self.is_bulk { BULK_SYNC_BYTES } else { SYNC_BYTES };
        zero_fill_in_steps(file, self.bytes, |offset| offset.is_multiple_of(step) && syncs_step())
    }
}

/// Fills a new file with this many zeros. Syncs it at the chosen offsets, and at the end.
pub(crate) fn zero_fill_in_steps(
    file: &NamedFile,
    bytes: u64,
    syncs_at: impl Fn(u64) -> bool,
) -> Result<(), DiskError> {
    let zeros = vec![0; usize::try_from(bytes).map_or(CHUNK_BYTES, |all| all.min(CHUNK_BYTES))];
    let mut offset = 0;
    while offset < bytes {
        let left = usize::try_from(bytes - offset).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
        file.write(&zeros[..left], offset)?;
        offset += left as u64;
        if offset < bytes && syncs_at(offset) {
            file.sync()?;
        }
    }
    file.sync()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::SimDisk;

    #[test]
    fn preallocation_syncs_in_steps_unless_awaited_or_retried() {
        let syncs = |is_retry, run: fn(PreallocationJob) -> PreallocatedSegment| {
            let (disk, bytes) = (SimDisk::new(1), 4 * SYNC_BYTES);
            let job = PreallocationJob {
                disk: Arc::new(disk.for_this_boot()),
                number: 1,
                bytes,
                is_retry,
                is_bulk: false,
            };
            assert_eq!(run(job).file.byte_len().unwrap(), bytes);
            let (creations, writes) = (1, bytes / CHUNK_BYTES as u64);
            disk.stats().operations - creations - writes
        };
        assert_eq!(syncs(false, |job| job.run().unwrap()), 4);
        assert_eq!(syncs(true, |job| job.run().unwrap()), 1);
        assert_eq!(syncs(false, |job| job.run_in_steps(|| true).unwrap()), 1);
        assert_eq!(syncs(false, |job| job.preallocate().unwrap()), 1);
    }
}
