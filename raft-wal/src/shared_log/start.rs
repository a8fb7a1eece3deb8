//! The start of a shared log: it begins a new segment, which replaces those that it cannot rely on.
//! It removes nothing that a later start could use.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use raft_core::GroupId;

use super::damaged::DamagedSegments;
use super::groups::GroupLogs;
use super::import_room;
use super::recovery::{self, Found, RENAMED_SUFFIX, file_name};
use super::reopen;
use super::segments::{
    SharedSegment, SharedSegments, segment_bytes_for, segment_name, tight_segment_bytes,
    usual_segment_bytes,
};
use crate::config::WalConfig;
use crate::disk::{Disk, random_u64, remove, rename_there_and_back, sync_directory};
use crate::error::{DiskError, OpenError, is_disk_full};
use crate::format::journal::JournalHeader;
use crate::format::shared::{SHARED_FORMAT_VERSION, SharedSegmentHeader};
use crate::identity::{JOURNAL_FILE, TEMPORARY_JOURNAL_FILE, check_owner, is_temp_file_name};
use crate::preallocation::PreallocationJob;
use crate::recent_batches::RecentBatches;
use crate::recovery::is_quarantined;
use crate::shared_disk::SharedDisk;
use crate::shared_disk::group::{GroupDisk, GroupNames, owner_of, without_prefix};
use crate::shared_disk::journal::{
    journal_header, migrate_single_log_to_group, reserve_empty_journal, write_empty_journal,
};
use crate::shared_disk::tombstone::{deleted_group, is_of_log};

pub(super) struct Started {
    pub(super) disk: SharedDisk,
    pub(super) groups: GroupLogs,
    pub(super) segments: SharedSegments,
    pub(super) damages: u64,
}

pub(super) fn start(disk: Arc<dyn Disk>, config: &WalConfig) -> Result<Started, OpenError> {
    let names = disk.list().map_err(DiskError::context("list", "the directory"))?;
    let journal = journal_header(disk.as_ref(), &names)?;
    let Some(found) = recovery::read(disk.as_ref(), &names, journal)? else {
        return take_over(disk, &names, config);
    };
    let has_log = found.groups.by_id.values().any(|group| group.head.is_some());
    if has_log {
        check_owner(&found.header.cluster, found.header.node, config)?;
    }
    migrate_single_log_to_group(disk.as_ref(), &names)?;
    let shared = SharedDisk::without_replay(disk, found.header.directory)?;
    if !has_log {
        shared.check_owner(config)?;
    }
    resume(shared, found, journal, config)
}

/// The first start, in a directory that is empty or has separate logs.
fn take_over(
    disk: Arc<dyn Disk>,
    names: &[String],
    config: &WalConfig,
) -> Result<Started, OpenError> {
    // A single log does not open beside a journal, so its check comes before there is one.
    let is_single = names.iter().all(|name| name != JOURNAL_FILE && without_prefix(name) == name);
    if is_single {
        crate::restore::check_not_interrupted(names)?;
        remove_temporary_files(disk.as_ref(), names)?;
        import_room::check(disk.as_ref(), names, None, config)?;
    }
    let shared = SharedDisk::open_disk(disk)?;
    shared.check_owner(config)?;
    let directory = whole_directory(&shared);
    // An interrupted first start has left these, without any group.
    let mut unused = recovery::segment_ids(names)?;
    // The new segment replaces the last one, so that no removed segment can come back as a later one.
    let id = unused.pop().unwrap_or(1);
    remove_all(&directory, unused.into_iter().map(file_name))?;
    remove_temporary_files(&directory, &names_in(&shared))?;
    // Only the replay of the journal has completed the logs of several groups.
    if !is_single {
        import_room::check(&directory, &names_in(&shared), Some(&file_name(id)), config)?;
    }
    let groups = GroupLogs::default();
    let current = begin_segment(&shared, id, &groups, config)?;
    // Only now, because a start takes a directory with this version and without a segment for damaged.
    write_empty_journal(&directory, SHARED_FORMAT_VERSION, shared.directory(), 0)?;
    let recent = RecentBatches::new(config.long_batch_bytes);
    let segments = SharedSegments::new(
        segment_disk(&shared),
        current,
        BTreeMap::new(),
        DamagedSegments::default(),
        recent,
    );
    Ok(Started { disk: shared, groups, segments, damages: 0 })
}

fn resume(
    shared: SharedDisk,
    mut found: Found,
    journal: Option<JournalHeader>,
    config: &WalConfig,
) -> Result<Started, OpenError> {
    // After a failed sync of the first start, a power cut can bring back a `JOURNAL` of the earlier
    // version. Only a group in the log shows that some start has made the new one durable.
    let journal = journal.filter(|_| !found.groups.by_id.is_empty());
    let directory = whole_directory(&shared);
    remove_temporary_files(&directory, &names_in(&shared))?;
    restore_segment_names(&shared)?;
    let current = match replace_unsound_segments(&shared, &mut found, journal, config) {
        Err(error) if lacks_room(&error) && journal.is_some() => {
            drop(found); // The attempt has changed it, and the directory.
            let (found_again, current) = continue_last_segment(&shared)?.ok_or(error)?;
            found = found_again;
            current
        }
        begun => begun?,
    };
    let needed_by = BTreeSet::from_iter(found.damaged_groups());
    let kept = kept_segments(&found);
    let Found { mut groups, sound, unsound, damages, .. } = found;
    groups.usage.by_segment.retain(|id, _| !unsound.contains(id));
    // A kept segment may have no seal, and must not pass for the last one if that is lost.
    let least_segment = if kept.is_empty() { 0 } else { current.header.id };
    match write_empty_journal(&directory, SHARED_FORMAT_VERSION, shared.directory(), least_segment)
    {
        Err(error) if error.is_disk_full() && is_sufficient(journal, &kept) => {
            remove(&directory, TEMPORARY_JOURNAL_FILE)?;
        }
        written => written?,
    }
    // All rows are durable by now.
    remove_all(&directory, leftovers(&shared, &groups, &BTreeSet::new()))?;
    remove_all(&directory, unsound.difference(&kept).copied().map(file_name))?;

    for damage in damages.values() {
        tracing::error!(%damage, "a segment was damaged, and is replaced");
    }
    if !needed_by.is_empty() {
        let groups = Vec::from_iter(needed_by.iter().map(|GroupId(number)| number));
        tracing::error!(
            ?groups,
            "these groups have lost entries: each gets them from its leader when it starts"
        );
    }
    let damaged =
        DamagedSegments { names: kept.into_iter().map(segment_name).collect(), needed_by };
    let recent = RecentBatches::new(config.long_batch_bytes);
    let segments = SharedSegments::new(segment_disk(&shared), current, sound, damaged, recent);
    Ok(Started { disk: shared, groups, segments, damages: damages.len() as u64 })
}

/// What could not be read of a damaged segment may be what a group lacks.
fn kept_segments(found: &Found) -> BTreeSet<u64> {
    if found.damaged_groups().is_empty() {
        BTreeSet::new()
    } else {
        found.damages.keys().copied().collect()
    }
}

/// Whether the present `JOURNAL` refuses every directory that ends with one of these segments.
fn is_sufficient(journal: Option<JournalHeader>, kept: &BTreeSet<u64>) -> bool {
    journal.is_some_and(|JournalHeader { salt: least_segment, .. }| {
        kept.iter().all(|&id| id < least_segment)
    })
}

fn lacks_room(error: &OpenError) -> bool {
    matches!(error, OpenError::Io { source, .. } if is_disk_full(source))
}

/// Begins a segment that has their entries.
fn replace_unsound_segments(
    shared: &SharedDisk,
    found: &mut Found,
    journal: Option<JournalHeader>,
    config: &WalConfig,
) -> Result<SharedSegment, OpenError> {
    let needs_journal = !is_sufficient(journal, &kept_segments(found));
    let superseded = superseded_files(shared, found);
    let Found { header, groups, unsound, .. } = found;
    for entry in groups.entries_in(&Vec::from_iter(unsound.iter().copied())) {
        groups.change(entry.group, |group, usage| group.relocate(entry.index, usage));
    }
    let begin = || {
        // The segment can be shorter, so it must not take the room of a file that the start needs.
        if needs_journal {
            reserve_empty_journal(&whole_directory(shared))?;
        }
        begin_segment(shared, header.id + 1, groups, config)
    };
    let current = match begin() {
        Err(error) if lacks_room(&error) && !superseded.is_empty() => {
            let directory = whole_directory(shared);
            remove_temporary_files(&directory, &names_in(shared))?;
            make_name_durable(&directory, header.id)?;
            remove_all(&directory, superseded)?;
            begin()?
        }
        begun => begun?,
    };
    groups.on_written(current.next_batch());
    Ok(current)
}

/// `None` if only a new segment would do, or the disk cannot write to an existing file.
fn continue_last_segment(shared: &SharedDisk) -> Result<Option<(Found, SharedSegment)>, OpenError> {
    let directory = whole_directory(shared);
    remove_temporary_files(&directory, &names_in(shared))?;
    restore_segment_names(shared)?;
    let names = names_in(shared);
    let found = recovery::read(&directory, &names, journal_header(&directory, &names)?)?;
    let Some(mut found) = found else { return Ok(None) };
    let Some(to_seal) = reopen::segments_to_seal(&found) else { return Ok(None) };
    make_name_durable(&directory, found.header.id)?;
    match reopen::reopen(&directory, segment_disk(shared).as_ref(), &mut found, to_seal) {
        Err(OpenError::Io { source, .. }) if source.kind() == io::ErrorKind::Unsupported => {
            Ok(None)
        }
        current => Ok(Some((found, current?))),
    }
}

fn begin_segment(
    shared: &SharedDisk,
    id: u64,
    groups: &GroupLogs,
    config: &WalConfig,
) -> Result<SharedSegment, OpenError> {
    let disk = &segment_disk(shared);
    let directory = shared.directory();
    let batch = groups.checkpoint();
    let preallocate = |bytes| PreallocationJob::new(disk, 0, bytes).preallocate();
    let least = segment_bytes_for(batch.space());
    let usual = usual_segment_bytes(config.segment_bytes, groups.checkpoint_bytes());
    let preallocated = match preallocate(if batch.space() < usual / 2 { usual } else { least }) {
        // A short segment lets a full host vote, and delete groups.
        Err(error) if error.is_disk_full() => preallocate(tight_segment_bytes(batch.space()))?,
        preallocated => preallocated?,
    };
    let salt = random_u64(disk.as_ref())?;
    let node = config.node;
    let cluster = config.cluster.clone();
    let header =
        SharedSegmentHeader { salt, directory, id, bytes: preallocated.bytes, node, cluster };
    Ok(SharedSegment::begin(disk.as_ref(), preallocated, header, &batch, &mut Err)?)
}

/// The files that an interrupted start, import or deletion had already replaced. They may go before there
/// is a new segment, once the name of the last one is durable.
fn superseded_files(shared: &SharedDisk, found: &Found) -> Vec<String> {
    let mut names = leftovers(shared, &found.groups, &found.unsettled);
    // Otherwise a segment may be unused only because of a batch that never reaches the disk.
    if found.unsettled.is_empty() {
        for &id in found.unsound.difference(&kept_segments(found)) {
            if id != found.header.id && found.groups.usage.of(id) == 0 {
                names.push(file_name(id));
            }
        }
    }
    names
}

fn make_name_durable(directory: &dyn Disk, segment: u64) -> Result<(), DiskError> {
    let name = file_name(segment);
    rename_there_and_back(directory, &name, &format!("{name}{RENAMED_SUFFIX}"))?;
    sync_directory(directory)
}

/// Finishes an interrupted [`make_name_durable`]. It needs no sync, because a start reads either name,
/// and prefers the usual one.
fn restore_segment_names(shared: &SharedDisk) -> Result<(), DiskError> {
    let (disk, names) =
        (segment_disk(shared), GroupNames::of_shared_log().select(&names_in(shared)));
    for other in &names {
        let Some(name) = other.strip_suffix(RENAMED_SUFFIX) else { continue };
        if names.iter().any(|it| it == name) {
            remove(disk.as_ref(), other)?; // A first start has used its id again.
        } else {
            disk.rename(other, name).map_err(DiskError::context("rename", other))?;
        }
    }
    Ok(())
}

/// The files that interrupted imports and deletions have left, except of groups whose rows may not be durable.
fn leftovers(
    shared: &SharedDisk,
    groups: &GroupLogs,
    unsettled: &BTreeSet<GroupId>,
) -> Vec<String> {
    let mut names = names_in(shared);
    names.retain(|real| {
        let id = deleted_group(real).unwrap_or_else(|| owner_of(real));
        let Some(group) = groups.by_id.get(&id) else { return false };
        let is_unused = deleted_group(real).is_some()
            || GroupNames::of(id)
                .logical(real)
                .is_some_and(|name| is_replaced(name, group.head.is_some()));
        is_unused && !unsettled.contains(&id)
    });
    names
}

/// Also those of the groups, because the start may need their room.
fn remove_temporary_files(directory: &dyn Disk, names: &[String]) -> Result<(), DiskError> {
    let own = GroupNames::of_shared_log();
    let is_temporary =
        |real: &&String| is_temp_file_name(own.logical(real).unwrap_or(without_prefix(real)));
    remove_all(directory, names.iter().filter(is_temporary).cloned())
}

fn remove_all(
    directory: &dyn Disk,
    names: impl IntoIterator<Item = String>,
) -> Result<(), DiskError> {
    let names = Vec::from_iter(names);
    for name in &names {
        remove(directory, name)?;
    }
    if names.is_empty() { Ok(()) } else { sync_directory(directory) }
}

fn names_in(shared: &SharedDisk) -> Vec<String> {
    shared.shared.names().iter().cloned().collect()
}

fn whole_directory(shared: &SharedDisk) -> GroupDisk {
    GroupDisk::unclaimed(&shared.shared, GroupNames::whole_directory())
}

fn segment_disk(shared: &SharedDisk) -> Arc<dyn Disk> {
    Arc::new(GroupDisk::unclaimed(&shared.shared, GroupNames::of_shared_log()))
}

/// Whether a group that is in the shared log, with a log or only a tombstone, has no use for this file.
pub(super) fn is_replaced(name: &str, has_log: bool) -> bool {
    is_of_log(name) && !(has_log && (name.starts_with("snapshot-") || is_quarantined(name)))
}
