//! Reads a shared log, in which many Raft groups write to the same *segments* (files).
//!
//! A segment is a series of batches. Each batch has a *table*, with a *row* for each group that it
//! changes: the group's vote and last entry, and its new entries. The first batch of a segment is
//! the *checkpoint*, which has a row for every group. A *seal* is a last batch which says that a
//! later segment exists.
//!
//! So the tables of the last segment tell what each group has promised, and all segments supply
//! entries. Damage to entries leaves a gap, which only the affected group must repair.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use raft_core::GroupId;

use super::group::GroupLogState;
use super::groups::GroupLogs;
use super::segments::segment_name;
use crate::disk::{Disk, NamedFile};
use crate::error::OpenError;
use crate::format::SECTOR_BYTES;
use crate::format::journal::JournalHeader;
use crate::format::shared::{
    LastBatch, ReadableContent, SHARED_FORMAT_VERSION, SharedSegmentHeader, SharedSegmentReader,
};
use crate::identity::JOURNAL_FILE;
use crate::report::Damage;
use crate::shared_disk::group::GroupNames;

/// Far more than the longest log that a group can bring into one batch.
const SEGMENT_FILE_BYTES_MAX: u64 = 16 << 30;

/// Segments are numbered one by one from 1, so no log reaches this id.
const SEGMENT_ID_MAX: u64 = 1 << 62;

/// A start makes the name of the last segment durable by renaming the file to this suffix and back.
/// A crash in between leaves the suffix.
pub(super) const RENAMED_SUFFIX: &str = ".renamed";

/// The recovered groups and segments.
pub(super) struct Found {
    /// The header of the last segment.
    pub(super) header: SharedSegmentHeader,
    /// The last whole batch of the last segment.
    pub(super) tail: LastBatch,
    pub(super) groups: GroupLogs,
    /// The lengths of the segments that are intact and sealed, by their ids.
    pub(super) sound: BTreeMap<u64, u64>,
    /// The segments that are damaged or have no seal. After a failed sync, what was read of them
    /// may never reach the disk.
    pub(super) unsound: BTreeSet<u64>,
    /// The segments whose last batch has no rows. Such a batch proves all earlier ones durable.
    pub(super) marked: BTreeSet<u64>,
    /// The first damage in each damaged segment, by its id.
    pub(super) damages: BTreeMap<u64, Damage>,
    /// The groups that the last batch of the log changes, if nothing proves that batch durable.
    pub(super) unsettled: BTreeSet<GroupId>,
}

impl Found {
    fn add_segment(&mut self, id: u64, bytes: u64, content: &ReadableContent) {
        if let Some(offset) = content.damaged_at {
            self.damages.insert(id, damage(id, offset));
        }
        if content.has_sync_marker() {
            self.marked.insert(id);
        }
        if content.is_sealed && content.damaged_at.is_none() {
            self.sound.insert(id, bytes);
        } else {
            self.unsound.insert(id);
        }
    }

    pub(super) fn damaged_groups(&self) -> Vec<GroupId> {
        self.groups.by_id.iter().filter(|(_, group)| group.has_gap()).map(|(id, _)| *id).collect()
    }
}

/// The name of a segment in the directory, with the prefix of the shared log.
pub(super) fn file_name(id: u64) -> String {
    GroupNames::of_shared_log().physical(&segment_name(id))
}

/// The ids of the segments among these file names of the directory, in order.
pub(super) fn segment_ids(names: &[String]) -> Result<Vec<u64>, OpenError> {
    let mut ids = Vec::new();
    for name in GroupNames::of_shared_log().select(names) {
        let name = name.trim_suffix(RENAMED_SUFFIX);
        let Some(number) = name.strip_prefix("segment-").filter(|it| !it.ends_with(".broken"))
        else {
            continue;
        };
        match number.parse() {
            // Accept only the exact spelling that the log writes.
            Ok(id @ 1..=SEGMENT_ID_MAX) if segment_name(id) == name => ids.push(id),
            _ => {
                return Err(OpenError::invalid_segment_name(
                    &GroupNames::of_shared_log().physical(name),
                ));
            }
        }
    }
    ids.sort_unstable();
    ids.dedup();
    Ok(ids)
}

/// Reads the shared log of a directory. `None` if the directory has no shared log yet, or one that
/// has never been used. `journal` is the header of the file `JOURNAL`, if that exists.
pub(super) fn read(
    disk: &dyn Disk,
    names: &[String],
    journal: Option<JournalHeader>,
) -> Result<Option<Found>, OpenError> {
    if let Some(JournalHeader { version: found, .. }) = journal
        && found > SHARED_FORMAT_VERSION
    {
        return Err(OpenError::UnsupportedVersion { file: JOURNAL_FILE.to_owned(), found });
    }
    // A start gives `JOURNAL` this version only after the first segment is durable.
    let is_established = journal.is_some_and(|it| it.version == SHARED_FORMAT_VERSION);
    let ids = segment_ids(names)?;
    let Some((&last, earlier)) = ids.split_last() else {
        let missing = || OpenError::corrupt("the directory", 0, "all segments are missing");
        return if is_established { Err(missing()) } else { Ok(None) };
    };

    let (header, content, mut by_id) = read_last(disk, last)?;
    if by_id.is_empty() && !is_established {
        return Ok(None);
    }
    if journal.is_some_and(|it| !is_established || it.directory != header.directory) {
        return Err(OpenError::corrupt(
            &file_name(last),
            0,
            "JOURNAL is of another directory than this file",
        ));
    }
    // In a shared log, the field `salt` holds the lowest id that the last segment may have.
    if journal.is_some_and(|JournalHeader { salt: least_segment, .. }| last < least_segment) {
        let what = "a later segment is missing; with it votes of this host may be lost";
        return Err(OpenError::corrupt(&file_name(last), 0, what));
    }

    // Batch 0 is the checkpoint, which is durable before its segment has a name. Any other batch is
    // known to be durable only if another one follows it.
    let unsettled = match content.batches.get(&content.last) {
        Some(rows) if content.last > 0 => rows.iter().map(|row| row.group).collect(),
        _ => BTreeSet::new(),
    };
    let mut found = Found {
        header,
        tail: content.tail(),
        groups: GroupLogs::default(),
        sound: BTreeMap::new(),
        unsound: BTreeSet::new(),
        marked: BTreeSet::new(),
        damages: BTreeMap::new(),
        unsettled,
    };
    found.add_segment(last, found.header.bytes, &content);
    supply_entries(last, content, &mut by_id);

    for &id in earlier {
        let (bytes, mut content) = match read_segment(disk, id)? {
            Some((header, content)) if header.directory == found.header.directory => {
                (header.bytes, content)
            }
            // The header is damaged, or belongs to another directory.
            _ => (0, unreadable()),
        };
        found.add_segment(id, bytes, &content);
        if !content.is_sealed {
            drop_rows_if_torn(&mut content, &by_id);
        }
        supply_entries(id, content, &mut by_id);
    }
    found.groups = GroupLogs::recovered(by_id);
    Ok(Some(found))
}

/// Offers the entries of a segment to their groups. Each group takes those that are in its log.
fn supply_entries(
    segment: u64,
    content: ReadableContent,
    groups: &mut BTreeMap<GroupId, GroupLogState>,
) {
    for (sequence, rows) in content.batches {
        for row in rows {
            let Some(group) = groups.get_mut(&row.group) else { continue };
            for entry in row.entries {
                group.read_entry(entry, (segment, sequence));
            }
        }
    }
}

/// Drops the doubtful rows from the last batch of an earlier segment that has no seal.
///
/// The start that replaced this segment may have dropped that batch as torn (interrupted by a
/// crash). Other entries may then have the same indexes. So a row counts only if the batch was
/// written completely, and its group still ends at the entry that the row names.
fn drop_rows_if_torn(content: &mut ReadableContent, groups: &BTreeMap<GroupId, GroupLogState>) {
    let last_of = |group| Some(groups.get(&group)?.head.as_ref()?.last);
    if let Some(rows) = content.batches.get_mut(&content.last) {
        rows.retain(|row| !content.is_last_unfinished && last_of(row.group) == Some(row.last));
    }
}

fn unreadable() -> ReadableContent {
    ReadableContent { damaged_at: Some(0), ..ReadableContent::default() }
}

pub(super) fn damage(id: u64, offset: u64) -> Damage {
    Damage { file: file_name(id), offset, what: "it does not match its checksums".to_owned() }
}

/// Reads the last segment, and from its tables the state of each group, without entries. This
/// segment has the latest votes, so it is an error if any of its tables may be missing.
fn read_last(
    disk: &dyn Disk,
    id: u64,
) -> Result<(SharedSegmentHeader, ReadableContent, BTreeMap<GroupId, GroupLogState>), OpenError> {
    let refuse = |offset, what: &str| {
        OpenError::corrupt(
            &file_name(id),
            offset,
            format!("{what}; with it votes of this host may be lost"),
        )
    };
    let (header, content) = read_segment(disk, id)?
        .ok_or_else(|| refuse(0, "both copies of its header are damaged"))?;
    if content.is_sealed {
        return Err(refuse(0, "the segment that follows it is missing"));
    }
    if !content.has_all_tables {
        return Err(refuse(
            content.damaged_at.unwrap_or_default(),
            "both copies of a table are damaged",
        ));
    }

    let mut by_id = BTreeMap::<GroupId, GroupLogState>::new();
    for row in content.batches.values().flatten() {
        let read = by_id.entry(row.group).or_default().read_row(row);
        read.ok_or_else(|| refuse(0, "a table has a valid checksum and no meaning"))?;
    }
    Ok((header, content, by_id))
}

/// Reads a segment. `None` if it has no valid header.
pub(super) fn read_segment(
    disk: &dyn Disk,
    id: u64,
) -> Result<Option<(SharedSegmentHeader, ReadableContent)>, OpenError> {
    let read = |name: String| NamedFile::read(disk, &name, SEGMENT_FILE_BYTES_MAX);
    let (bytes, _) = match read(file_name(id)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            read(file_name(id) + RENAMED_SUFFIX)?
        }
        outcome => outcome?,
    };

    // The first and the last sector each have a copy of the header. A damaged copy decodes to
    // `None`, and a copy of an unknown version to an error.
    let mut sectors = bytes.chunks(SECTOR_BYTES);
    let copies = [sectors.next(), sectors.next_back()].map(|it| SharedSegmentHeader::decode(it?));
    let mut valid_copy = None;
    for copy in copies.iter().flatten() {
        match copy {
            Ok(header) if header.id == id => {
                valid_copy = Some(header);
                break;
            }
            // This is the header of another segment.
            Ok(_) => {}
            Err(version) => {
                return Err(OpenError::UnsupportedVersion { file: file_name(id), found: *version });
            }
        }
    }
    let Some(header) = valid_copy else { return Ok(None) };

    let mut content = SharedSegmentReader { header, bytes: &bytes }.read();
    if copies[0] != copies[1] {
        content.damaged_at = Some(0);
    }
    Ok(Some((header.clone(), content)))
}
