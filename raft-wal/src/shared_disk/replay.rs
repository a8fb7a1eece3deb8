//! Replay of the journal: copies the data that only the journal has into the files, and syncs them,
//! before any log is opened.
//!
//! Each batch is written when the one before it is durable. So the first invalid batch is the end:
//! a write that a power cut interrupted, and that was never acknowledged. But if a later batch
//! follows, it was durable, and is damaged.
//!
//! A sync of a file or of the journal may have failed in the last run, and then the data read here
//! may exist only in the memory of the system. Replay writes all of it again, so that the next sync
//! is meaningful.

use std::collections::BTreeMap;
use std::io;

use super::group::{IDENTITY_OF_FIRST, has_group_prefix};
use super::journal::Journal;
use super::{JOURNAL_FILE, TEMPORARY_JOURNAL_FILE};
use crate::disk::{Disk, NamedFile, random_u64, remove, sync_directory};
use crate::error::{DiskError, OpenError};
use crate::format::journal::{
    HEADERS_BYTES, JournalHeader, JournalHeaderError, JournalRecord, decode_batch,
    has_batch_header_at,
};
use crate::format::{BLOCK_BYTES, SECTOR_BYTES};
use crate::identity::{IDENTITY_FILE, StoredIdentity};
use crate::spare::zero_fill;

/// The maximum length of a journal, in bytes.
const JOURNAL_BYTES_MAX: u64 = 1 << 30;

/// Replays the journal of this disk into the files, and begins a new one with halves of this
/// length.
pub(super) fn replay_and_open_journal(
    disk: &dyn Disk,
    half_bytes: u64,
) -> Result<Journal, OpenError> {
    let names = disk.list().map_err(DiskError::context("list", "the directory"))?;
    let has = |name: &str| names.iter().any(|it| it == name);
    if has(TEMPORARY_JOURNAL_FILE) {
        remove(disk, TEMPORARY_JOURNAL_FILE)?;
    }
    let directory = if has(JOURNAL_FILE) {
        let (content, length) = NamedFile::read(disk, JOURNAL_FILE, JOURNAL_BYTES_MAX)?;
        if length > JOURNAL_BYTES_MAX || !length.is_multiple_of(2 * BLOCK_BYTES as u64) {
            return Err(corrupt_journal_error(0, "its length changed"));
        }
        let halves = content.split_at(content.len() / 2);
        replay_into_files(disk, [halves.0, halves.1])?.directory
    } else if let Some(file) = names.iter().find(|name| has_group_prefix(name)) {
        let what = format!("it is missing, and there are files of several groups, such as {file}");
        return Err(corrupt_journal_error(0, &what));
    } else if has(IDENTITY_FILE) {
        // The directory of a single log keeps its number, which other nodes may know.
        StoredIdentity::load(disk)?.0.identity.incarnation
    } else {
        u128::from(random_u64(disk)?) << 64 | u128::from(random_u64(disk)?)
    };
    let journal = create_journal(disk, half_bytes, directory)?;
    if has(IDENTITY_FILE) {
        migrate_single_log_to_group(disk, has(IDENTITY_OF_FIRST))?;
    }
    Ok(journal)
}

/// Turns a single log into that of group 0. The journal is already durable, so after a crash the
/// next start continues here. The journal has no data yet that only this log would need.
fn migrate_single_log_to_group(disk: &dyn Disk, is_done: bool) -> Result<(), DiskError> {
    if is_done {
        // Both names exist only if the system has restored the old one.
        remove(disk, IDENTITY_FILE)?;
    } else {
        disk.rename(IDENTITY_FILE, IDENTITY_OF_FIRST)
            .map_err(DiskError::context("rename", IDENTITY_FILE))?;
    }
    sync_directory(disk)
}

/// Creates the journal in a new file, which replaces the old one when all of it is durable. The
/// name of the old one may exist only in the memory of the system, after a failed sync of the
/// directory.
fn create_journal(disk: &dyn Disk, half_bytes: u64, directory: u128) -> Result<Journal, DiskError> {
    let mut file = NamedFile::create(disk, TEMPORARY_JOURNAL_FILE.to_owned())?;
    zero_fill(&file, 2 * half_bytes)?;
    let header =
        JournalHeader { generation: 1, salt: random_u64(disk)?, directory, previous_end: 0 };
    Journal::write_header(&file, half_bytes, &header)?;
    file.rename(disk, JOURNAL_FILE.to_owned())?;
    sync_directory(disk)?;
    Ok(Journal::new(file, half_bytes, header))
}

fn corrupt_journal_error(offset: u64, what: &str) -> OpenError {
    OpenError::corrupt(JOURNAL_FILE, offset, what)
}

/// Replays the two newest generations, and returns the header of the newest.
fn replay_into_files(disk: &dyn Disk, halves: [&[u8]; 2]) -> Result<JournalHeader, OpenError> {
    let headers = [find_header(halves[0])?, find_header(halves[1])?];
    let newest = headers.into_iter().flatten().max_by_key(|header| header.generation);
    let newest =
        newest.ok_or_else(|| corrupt_journal_error(0, "all copies of its header are damaged"))?;
    let half_of = |generation: u64| halves[(generation % 2) as usize];
    if newest.previous_end == 0 {
        // This is the first generation. If the other half has anything but zeros, its header is
        // damaged.
        let other = half_of(newest.generation + 1);
        if other.iter().take(HEADERS_BYTES as usize).any(|byte| *byte != 0) {
            let start = Journal::generation_offset(newest.generation + 1, halves[0].len() as u64);
            return Err(corrupt_journal_error(start, "both copies of a header are damaged"));
        }
    }
    let mut wanted = PendingWrites::new();
    if newest.previous_end > 0 {
        let generation = newest.generation - 1;
        let header = headers.into_iter().flatten().find(|it| it.generation == generation);
        let start = Journal::generation_offset(generation, halves[0].len() as u64);
        let header = header
            .ok_or_else(|| corrupt_journal_error(start, "both copies of a header are damaged"))?;
        let end = read_batches(half_of(generation), &header, &mut wanted);
        if end as u64 != newest.previous_end {
            return Err(corrupt_journal_error(
                start + end as u64,
                "a batch that was durable does not read",
            ));
        }
    }
    let half = half_of(newest.generation);
    let end = read_batches(half, &newest, &mut wanted);
    let mut later = (end..half.len()).step_by(SECTOR_BYTES);
    if later.any(|at| has_batch_header_at(half, newest.salt, at) && at > end) {
        let start = Journal::generation_offset(newest.generation, halves[0].len() as u64);
        return Err(corrupt_journal_error(
            start + end as u64,
            "a batch that was durable does not read",
        ));
    }
    let files = wanted.len();
    for (file, pieces) in wanted {
        replay_into_file(disk, file, &pieces)?;
    }
    tracing::debug!(files, "replayed the journal into the files");
    Ok(newest)
}

/// Finds a valid copy of a header; `None` if both are damaged.
fn find_header(half: &[u8]) -> Result<Option<JournalHeader>, OpenError> {
    let copies = half.chunks(BLOCK_BYTES).take(2).map(JournalHeader::decode);
    let mut newest: Option<JournalHeader> = None;
    for copy in copies {
        match copy {
            // After a power cut the second copy may be two generations older.
            Ok(header) if newest.is_none_or(|it| it.generation < header.generation) => {
                newest = Some(header);
            }
            Ok(_) | Err(JournalHeaderError::Damaged) => {}
            Err(JournalHeaderError::Version(found)) => {
                let file = JOURNAL_FILE.to_owned();
                return Err(OpenError::UnsupportedVersion { file, found });
            }
        }
    }
    Ok(newest)
}

/// The bytes to write into each file, in this order.
type PendingWrites<'a> = BTreeMap<&'a str, Vec<(u64, &'a [u8])>>;

/// Reads batches up to the first invalid one, and returns the offset of that one.
fn read_batches<'a>(
    half: &'a [u8],
    header: &JournalHeader,
    wanted: &mut PendingWrites<'a>,
) -> usize {
    let mut at = HEADERS_BYTES as usize;
    while let Some((records, end)) = decode_batch(half, header.salt, at) {
        for record in records {
            match record {
                JournalRecord::Written { file, offset, bytes } => {
                    wanted.entry(file).or_default().push((offset, bytes));
                }
                JournalRecord::Settled { file } => drop(wanted.remove(file)),
            }
        }
        at = end;
    }
    at
}

fn replay_into_file(disk: &dyn Disk, name: &str, pieces: &[(u64, &[u8])]) -> Result<(), OpenError> {
    let file = match NamedFile::open_to_write(disk, name) {
        // The name was durable, and a file is removed only after a record in the journal.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(OpenError::corrupt(
                name,
                0,
                "it is missing, and the journal has bytes for it",
            ));
        }
        file => file?,
    };
    for (offset, bytes) in pieces {
        file.write(bytes, *offset)?;
    }
    Ok(file.sync()?)
}
