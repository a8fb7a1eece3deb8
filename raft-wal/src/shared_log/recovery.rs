//! Reads a shared log. The tables of the last segment tell what each group has promised, and all segments
//! supply entries. Damage to those leaves a gap, which only the group that has it must repair.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::GroupId;

use super::group::Group;
use super::groups::Groups;
use super::segments::segment_name;
use crate::disk::{Disk, NamedFile};
use crate::error::OpenError;
use crate::format::SECTOR_BYTES;
use crate::format::journal::JournalHeader;
use crate::format::shared::{Content, SHARED_FORMAT_VERSION, SegmentHeader, SegmentReader};
use crate::identity::JOURNAL_FILE;
use crate::report::Damage;
use crate::shared_disk::group::GroupNames;

/// Far more than the longest log that a group can bring into one batch.
const SEGMENT_FILE_BYTES_MAX: u64 = 16 << 30;

/// The recovered groups and segments.
pub(super) struct Found {
    /// Of the last segment.
    pub(super) header: SegmentHeader,
    pub(super) groups: Groups,
    /// The lengths of the segments that are intact and sealed, by their ids.
    pub(super) sound: BTreeMap<u64, u64>,
    /// The other ones. After a failed sync, what was read of them may never reach the disk.
    pub(super) unsound: BTreeSet<u64>,
    pub(super) damages: BTreeMap<u64, Damage>,
}

impl Found {
    pub(super) fn damaged_groups(&self) -> Vec<GroupId> {
        self.groups.by_id.iter().filter(|it| it.1.has_gap()).map(|it| *it.0).collect()
    }
}

pub(super) fn file_name(id: u64) -> String {
    GroupNames::of_shared_log().physical(&segment_name(id))
}

/// The ids of the segments among these real names, in order.
pub(super) fn segment_ids(names: &[String]) -> Result<Vec<u64>, OpenError> {
    let mut ids = Vec::new();
    for name in GroupNames::of_shared_log().select(names) {
        let Some(number) = name.strip_prefix("segment-").filter(|it| !it.ends_with(".broken"))
        else {
            continue;
        };
        match number.parse() {
            Ok(id @ 1..=0x4000_0000_0000_0000) if segment_name(id) == name => ids.push(id),
            _ => {
                return Err(OpenError::invalid_segment_name(
                    &GroupNames::of_shared_log().physical(&name),
                ));
            }
        }
    }
    ids.sort_unstable();
    Ok(ids)
}

/// Reads the shared log of a directory. `None` if it has none yet, or one that has never been used.
pub(super) fn read(
    disk: &dyn Disk,
    names: &[String],
    journal: Option<JournalHeader>,
) -> Result<Option<Found>, OpenError> {
    if let Some(found) = journal.map(|it| it.version).filter(|it| *it > SHARED_FORMAT_VERSION) {
        return Err(OpenError::UnsupportedVersion { file: JOURNAL_FILE.to_owned(), found });
    }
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
    let (mut sound, mut unsound, mut damages) = (BTreeMap::new(), BTreeSet::new(), BTreeMap::new());
    let mut add = |id, bytes, Content { batches, is_sealed, damaged_at, .. }| {
        for (sequence, rows) in batches {
            for row in rows {
                let Some(group) = by_id.get_mut(&row.group) else { continue };
                row.entries
                    .into_iter()
                    .for_each(|entry| Group::read_entry(group, entry, (id, sequence)));
            }
        }
        damages.extend(damaged_at.map(|offset| (id, damage(id, offset))));
        if is_sealed && damaged_at.is_none() {
            sound.insert(id, bytes);
        } else {
            unsound.insert(id);
        }
    };
    add(last, header.bytes, content);
    for &id in earlier {
        let read = read_segment(disk, id)?.filter(|it| it.0.directory == header.directory);
        let (bytes, mut content) = read.map_or_else(|| (0, unreadable()), |it| (it.0.bytes, it.1));
        if !content.is_sealed {
            // A start that has replaced this segment may have dropped that batch as torn.
            content.batches.retain(|sequence, _| *sequence < content.last);
        }
        add(id, bytes, content);
    }
    Ok(Some(Found { header, groups: Groups::recovered(by_id), sound, unsound, damages }))
}

fn unreadable() -> Content {
    Content { damaged_at: Some(0), ..Content::default() }
}

pub(super) fn damage(id: u64, offset: u64) -> Damage {
    Damage { file: file_name(id), offset, what: "it does not match its checksums".to_owned() }
}

fn read_last(
    disk: &dyn Disk,
    id: u64,
) -> Result<(SegmentHeader, Content, BTreeMap<GroupId, Group>), OpenError> {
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
    let mut by_id = BTreeMap::<GroupId, Group>::new();
    for row in content.batches.values().flatten() {
        let read = by_id.entry(row.group).or_default().read_row(row);
        read.ok_or_else(|| refuse(0, "a table has a valid checksum and no meaning"))?;
    }
    Ok((header, content, by_id))
}

/// `None` if it has no valid header.
pub(super) fn read_segment(
    disk: &dyn Disk,
    id: u64,
) -> Result<Option<(SegmentHeader, Content)>, OpenError> {
    let (bytes, _) = NamedFile::read(disk, &file_name(id), SEGMENT_FILE_BYTES_MAX)?;
    let mut sectors = bytes.chunks(SECTOR_BYTES);
    let copies = [sectors.next(), sectors.next_back()].map(|it| SegmentHeader::decode(it?));
    let header = match copies
        .iter()
        .flatten()
        .find(|it| it.as_ref().is_ok_and(|it| it.id == id) || it.is_err())
    {
        Some(Ok(header)) => header,
        Some(&Err(found)) => {
            return Err(OpenError::UnsupportedVersion { file: file_name(id), found });
        }
        None => return Ok(None),
    };
    let mut content = SegmentReader { header, bytes: &bytes }.read();
    if copies[0] != copies[1] {
        content.damaged_at = Some(0);
    }
    Ok(Some((header.clone(), content)))
}
