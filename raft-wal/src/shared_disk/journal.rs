//! The file `JOURNAL`, which marks a directory of several groups and holds its id. Each start writes
//! it anew, without batches. [`legacy`](super::legacy) replays the batches of earlier releases.

use super::group::{IDENTITY_OF_FIRST, has_group_prefix};
use super::legacy::{corrupt_journal_error, parse_journal, read_journal};
use crate::disk::{Disk, NamedFile, random_u128, remove, sync_directory};
use crate::error::{DiskError, OpenError};
use crate::format::journal::{HEADERS_BYTES, JournalHeader};
use crate::format::{BLOCK_BYTES, FORMAT_VERSION};
use crate::identity::{IDENTITY_FILE, JOURNAL_FILE, StoredIdentity, TEMPORARY_JOURNAL_FILE};

/// Replays the journal of this disk into the files, and leaves an empty one. Returns the directory id.
pub(super) fn replay_journal(disk: &dyn Disk) -> Result<u128, OpenError> {
    let names = disk.list().map_err(DiskError::context("list", "the directory"))?;
    let has = |name: &str| names.iter().any(|it| it == name);
    let directory = if has(JOURNAL_FILE) {
        let content = read_journal(disk)?;
        let (directory, replay) = parse_journal(&content)?;
        replay.write_into_files(disk)?;
        directory
    } else if let Some(file) = names.iter().find(|name| has_group_prefix(name)) {
        let what = format!("it is missing, and there are files of several groups, such as {file}");
        return Err(corrupt_journal_error(0, &what));
    } else if has(IDENTITY_FILE) {
        // The directory of a single log keeps its number, which other nodes may know.
        StoredIdentity::load(disk)?.0.identity.directory_id
    } else {
        random_u128(disk)?
    };
    write_empty_journal(disk, FORMAT_VERSION, directory, 0)?;
    migrate_single_log_to_group(disk, &names)?;
    Ok(directory)
}

/// Turns a single log into that of group 0. The journal is already durable, so after a crash the
/// next start continues here.
pub(crate) fn migrate_single_log_to_group(
    disk: &dyn Disk,
    names: &[String],
) -> Result<(), DiskError> {
    let has = |name: &str| names.iter().any(|it| it == name);
    if !has(IDENTITY_FILE) {
        return Ok(());
    }
    if has(IDENTITY_OF_FIRST) {
        // Both names exist only if the system has restored the old one.
        remove(disk, IDENTITY_FILE)?;
    } else {
        disk.rename(IDENTITY_FILE, IDENTITY_OF_FIRST)
            .map_err(DiskError::context("rename", IDENTITY_FILE))?;
    }
    sync_directory(disk)
}

/// Replaces the journal. Each start does, because the name of the old one may exist only in the memory
/// of the system, after a failed sync of the directory.
///
/// Without batches the salt has no use, so it holds the id that a shared log's last segment has at least.
pub(crate) fn write_empty_journal(
    disk: &dyn Disk,
    version: u32,
    directory: u128,
    least_segment: u64,
) -> Result<(), DiskError> {
    let header =
        JournalHeader { version, generation: 1, salt: least_segment, directory, previous_end: 0 }
            .encode();
    remove(disk, TEMPORARY_JOURNAL_FILE)?;
    let mut file = NamedFile::create(disk, TEMPORARY_JOURNAL_FILE.to_owned())?;
    file.write(&[[0; BLOCK_BYTES], [0; BLOCK_BYTES], header, header].concat(), 0)?;
    file.sync()?;
    file.rename(disk, JOURNAL_FILE.to_owned())?;
    sync_directory(disk)
}

/// Takes the room that [`write_empty_journal`] needs, which begins by freeing it.
pub(crate) fn reserve_empty_journal(disk: &dyn Disk) -> Result<(), DiskError> {
    let file = NamedFile::create(disk, TEMPORARY_JOURNAL_FILE.to_owned())?;
    file.write(&[0; 4 * BLOCK_BYTES], 0)?;
    file.sync()
}

/// A header of the journal, if the file exists and has an intact one.
pub(crate) fn journal_header(
    disk: &dyn Disk,
    names: &[String],
) -> Result<Option<JournalHeader>, DiskError> {
    if !names.iter().any(|it| it == JOURNAL_FILE) {
        return Ok(None);
    }
    let (start, _) = NamedFile::read(disk, JOURNAL_FILE, 2 * HEADERS_BYTES)?;
    Ok(start.chunks(BLOCK_BYTES).find_map(JournalHeader::decode))
}
