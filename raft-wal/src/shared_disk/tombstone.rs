//! Deleting the files of a group. A tombstone keeps what the node had promised with them.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use raft_core::{GroupId, HardState, Incarnation, LogIndex, LogPosition, NodeId, Restored, Term};

use super::group::GroupNames;
use crate::disk::{Disk, NamedFile, remove, sync_directory};
use crate::error::{DiskError, OpenError};
use crate::format::{SECTOR_BYTES, put_u32, put_u64, u32_at, u64_at};
use crate::identity::{IDENTITY_FILE, is_temp_file_name};
use crate::inspect::Inspector;

/// The names of a tombstone, before the number of the group: while it is written, while the files
/// of the group are removed, and after that.
const TEMPORARY: &str = "deleting.tmp-";
const DELETING: &str = "deleting-";
const DELETED: &str = "deleted-";

const MAGIC: &[u8; 8] = b"RAFTTOMB";
const AT_CRC: usize = 8;
const AT_FIELDS: usize = 16;

/// What a node must remember of a deleted log, to take part in its group again: a new log has to
/// begin with this vote and a later incarnation, and with `last` as [lost](Restored::lost).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tombstone {
    /// The term and the vote.
    pub hard_state: HardState,
    /// The last entry that the node may have acknowledged.
    pub last: LogPosition,
    /// No deleted log has voted or acknowledged anything on top of this index. Unlike `last`, it
    /// ignores terms, which mean nothing between a cluster and its restored backup.
    pub index_max: LogIndex,
    /// The disk epoch of the log.
    pub incarnation: Incarnation,
    /// Whether the log or the tombstone was too damaged to tell. The other fields mean nothing
    /// then, and this directory must never take part in the group again.
    pub is_unknown: bool,
}

impl Tombstone {
    const UNKNOWN: Self = Self {
        hard_state: HardState { term: Term(0), voted_for: None },
        last: LogPosition::ZERO,
        index_max: LogIndex(0),
        incarnation: Incarnation(0),
        is_unknown: true,
    };

    /// Adds the promises of a later log.
    fn with_log(self, log: &Restored) -> Self {
        let last = log.entries.last().map_or(log.base.position, raft_core::Entry::position);
        let index_max =
            if log.hard_state.term > last.term { last.index.next() } else { last.index };
        let order = |state: &HardState| (state.term, state.voted_for.is_some());
        // A longer log has all that was committed of the earlier one, or belongs to a restored group,
        // whose terms may be lower.
        let earlier = if last.index > self.last.index { last } else { self.last };
        Self {
            hard_state: std::cmp::max_by_key(self.hard_state, log.hard_state, order),
            last: earlier.max(last).max(log.lost),
            index_max: self.index_max.max(index_max).max(log.lost.index),
            incarnation: self.incarnation.max(log.incarnation),
            is_unknown: self.is_unknown,
        }
    }

    fn encode(&self) -> [u8; SECTOR_BYTES] {
        let Self { hard_state, last, index_max, incarnation, is_unknown } = *self;
        let (term, vote) = (hard_state.term.0, hard_state.voted_for.map_or(0, NodeId::get));
        let fields =
            [term, vote, last.term.0, last.index.0, incarnation.0, is_unknown.into(), index_max.0];
        let mut copy = [0; SECTOR_BYTES];
        copy[..AT_CRC].copy_from_slice(MAGIC);
        for (at, field) in (AT_FIELDS..).step_by(8).zip(fields) {
            put_u64(&mut copy, at, field);
        }
        let crc = crc32c::crc32c(&copy[AT_FIELDS..]);
        put_u32(&mut copy, AT_CRC, crc);
        copy
    }

    fn decode(copy: &[u8]) -> Option<Self> {
        let field = |number: usize| u64_at(copy, AT_FIELDS + 8 * number);
        let is_whole =
            copy.starts_with(MAGIC) && u32_at(copy, AT_CRC) == crc32c::crc32c(&copy[AT_FIELDS..]);
        is_whole.then(|| Self {
            hard_state: HardState { term: Term(field(0)), voted_for: NodeId::new(field(1)) },
            last: LogPosition::new(Term(field(2)), LogIndex(field(3))),
            incarnation: Incarnation(field(4)),
            is_unknown: field(5) != 0,
            index_max: LogIndex(field(6)),
        })
    }
}

fn file_name(stage: &str, group: GroupId) -> String {
    format!("{stage}{}", group.0)
}

pub(super) fn exists(names: &BTreeSet<String>, group: GroupId) -> bool {
    is_deleting(names, group) || names.contains(&file_name(DELETED, group))
}

/// Whether a deletion has begun, and has not ended: the files that are left are no log.
pub(super) fn is_deleting(names: &BTreeSet<String>, group: GroupId) -> bool {
    names.contains(&file_name(DELETING, group))
}

pub(super) fn any_exists(names: &BTreeSet<String>) -> bool {
    names.iter().any(|name| name.starts_with(DELETED))
}

pub(super) fn read(directory: &dyn Disk, group: GroupId) -> Result<Tombstone, OpenError> {
    let name = file_name(DELETED, group);
    let (copies, _) = NamedFile::read(directory, &name, 2 * SECTOR_BYTES as u64)?;
    Ok(copies.chunks_exact(SECTOR_BYTES).find_map(Tombstone::decode).unwrap_or(Tombstone::UNKNOWN))
}

/// Deletes the log on the disk `log`, which is that of this group in `directory`.
pub(super) fn delete(
    directory: &dyn Disk,
    group: GroupId,
    log: Arc<dyn Disk>,
) -> Result<(), OpenError> {
    let names = log.list().map_err(DiskError::context("list", "the directory"))?;
    let deleting = file_name(DELETING, group);
    // An earlier attempt may have removed a part of the log.
    if directory.open(&deleting).is_err() {
        let earlier = match read(directory, group) {
            Err(OpenError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => None,
            earlier => Some(earlier?),
        };
        let earlier = earlier.unwrap_or_default();
        let tombstone = match Inspector::on(log, format!("group {}", group.0)).recover() {
            Ok(log) => log.map_or(earlier, |log| earlier.with_log(&log.restored)),
            Err(OpenError::Corrupt { .. }) => Tombstone::UNKNOWN,
            Err(error) => return Err(error),
        };
        let temporary = file_name(TEMPORARY, group);
        remove(directory, &temporary)?;
        let mut file = NamedFile::create(directory, temporary)?;
        file.write(&[tombstone.encode(); 2].concat(), 0)?;
        file.sync()?;
        file.rename(directory, deleting)?;
    }
    sync_directory(directory)?;
    Ok(remove_files(directory, group, &names)?)
}

/// Finishes the deletions that the end of the last run has interrupted.
pub(super) fn finish_deletions(directory: &dyn Disk) -> Result<(), DiskError> {
    let names = directory.list().map_err(DiskError::context("list", "the directory"))?;
    for name in &names {
        if name.starts_with(TEMPORARY) {
            remove(directory, name)?;
        } else if let Some(Ok(number)) = name.strip_prefix(DELETING).map(str::parse) {
            let group = GroupId(number);
            remove_files(directory, group, &GroupNames::of(group).select(&names))?;
        }
    }
    Ok(())
}

/// Removes those of the group's files that a log has made: group 0 sees all others too.
fn remove_files(directory: &dyn Disk, group: GroupId, names: &[String]) -> Result<(), DiskError> {
    let is_of_log = |name: &&String| {
        let is_data = name.starts_with("segment-") || name.starts_with("snapshot-");
        is_data || *name == IDENTITY_FILE || is_temp_file_name(name)
    };
    for name in names.iter().filter(is_of_log) {
        remove(directory, &GroupNames::of(group).physical(name))?;
    }
    sync_directory(directory)?;
    let deleting = file_name(DELETING, group);
    let renamed = directory.rename(&deleting, &file_name(DELETED, group));
    renamed.map_err(DiskError::context("rename", &deleting))?;
    sync_directory(directory)
}
