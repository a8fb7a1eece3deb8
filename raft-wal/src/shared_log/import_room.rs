//! The free space that the import of separate logs needs. It is checked while the program that wrote
//! them can still open the directory.

use std::collections::BTreeMap;
use std::io;

use super::segments::{PREALLOCATIONS, capacity, segment_bytes_for, usual_segment_bytes};
use crate::config::WalConfig;
use crate::disk::{Disk, NamedFile, remove};
use crate::error::{DiskError, IMPORT};
use crate::format::journal::HEADERS_BYTES;
use crate::format::{BLOCK_BYTES, SECTOR_BYTES, is_unwritten};
use crate::identity::{JOURNAL_FILE, TEMPORARY_JOURNAL_FILE};
use crate::preallocation::zero_fill_in_steps;
use crate::recovery::is_quarantined;
use crate::shared_disk::group::{owner_of, without_prefix};

/// The segments of one separate log.
#[derive(Default)]
struct LogSize {
    /// The import frees these.
    file_bytes: u64,
    /// An upper bound on its entries.
    written_bytes: u64,
}

/// Allocates the space for a moment, because a [`Disk`] does not tell how much is free. The directory
/// must have no temporary files. The room of `replaced`, an unused segment, counts as free.
pub(super) fn check(
    directory: &dyn Disk,
    names: &[String],
    replaced: Option<&str>,
    config: &WalConfig,
) -> Result<(), DiskError> {
    let logs = log_sizes(directory, names);
    if logs.is_empty() {
        return Ok(());
    }
    let mut bytes = needed_bytes(&logs, usual_segment_bytes(config.segment_bytes, 0));
    if !names.iter().any(|name| name == JOURNAL_FILE) {
        bytes += 2 * HEADERS_BYTES;
    }
    if let Some(name) = replaced.filter(|name| names.iter().any(|it| it == name)) {
        bytes = bytes.saturating_sub(NamedFile::open(directory, name)?.byte_len()?);
    }
    // Earlier releases remove a file of this name too, if a crash leaves it.
    let allocated = NamedFile::create(directory, TEMPORARY_JOURNAL_FILE.to_owned())
        .and_then(|file| zero_fill_in_steps(&file, bytes, |_| false));
    let removed = remove(directory, TEMPORARY_JOURNAL_FILE);
    match allocated {
        Err(error) if error.is_disk_full() => {
            let what = format!("the logs with less than {} MiB free", bytes.div_ceil(1 << 20));
            Err(DiskError::context(IMPORT, &what)(io::ErrorKind::StorageFull.into()))
        }
        allocated => allocated.and(removed),
    }
}

/// The peak of imports that run one at a time, in the worst order.
fn needed_bytes(logs: &[LogSize], segment_bytes: u64) -> u64 {
    let mut growth = 0;
    let mut largest_overlap = 0;
    for log in logs {
        // A log is one batch, which never spans segments.
        let imported_bytes = match capacity(segment_bytes) / log.written_bytes.max(1) {
            0 => segment_bytes_for(log.written_bytes),
            logs_per_segment => segment_bytes / logs_per_segment,
        };
        growth += imported_bytes.saturating_sub(log.file_bytes);
        // Its files go only when that batch is durable.
        largest_overlap = largest_overlap.max(imported_bytes.min(log.file_bytes));
    }
    // The current segment, the preallocated segments, and a sparse segment that waits for the cleaner.
    (PREALLOCATIONS as u64 + 2) * segment_bytes + growth + largest_overlap
}

fn log_sizes(directory: &dyn Disk, names: &[String]) -> Vec<LogSize> {
    let mut logs = BTreeMap::<_, LogSize>::new();
    for real in names {
        let name = without_prefix(real);
        // A file that cannot be read stops only its own group, when that is opened.
        if name.starts_with("segment-")
            && !is_quarantined(name)
            && let Ok(segment) = measure_segment(directory, real)
        {
            let log = logs.entry(owner_of(real)).or_default();
            log.file_bytes += segment.file_bytes;
            log.written_bytes += segment.written_bytes;
        }
    }
    logs.into_values().collect()
}

/// Bisects: no sector of a batch is zeros, and all after the last batch are.
fn measure_segment(directory: &dyn Disk, name: &str) -> Result<LogSize, DiskError> {
    const SECTOR: u64 = SECTOR_BYTES as u64;
    let file = NamedFile::open(directory, name)?;
    let file_bytes = file.byte_len()?;
    // The two copies of the header are mostly zeros.
    let first = 2 * BLOCK_BYTES as u64 / SECTOR;
    let mut unknown = first..file_bytes / SECTOR;
    while !unknown.is_empty() {
        let middle = unknown.start.midpoint(unknown.end);
        let mut sector = [0; SECTOR_BYTES];
        file.read_at(&mut sector, middle * SECTOR)?;
        if is_unwritten(&sector) {
            unknown.end = middle;
        } else {
            unknown.start = middle + 1;
        }
    }
    Ok(LogSize { file_bytes, written_bytes: (unknown.start - first) * SECTOR })
}
