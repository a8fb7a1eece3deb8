//! The start of a shared log: it always begins a new segment, which replaces those that it cannot rely on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::groups::Groups;
use super::recovery::{self, Found};
use super::segments::{
    Segment, Segments, segment_bytes_for, segment_name, tight_segment_bytes, usual_segment_bytes,
};
use crate::config::WalConfig;
use crate::disk::{Disk, random_u64, remove, sync_directory};
use crate::error::{DiskError, OpenError};
use crate::format::shared::{SHARED_FORMAT_VERSION, SegmentHeader};
use crate::identity::{check_owner, remove_temporary_files};
use crate::recovery::{is_quarantined, remove_and_quarantine};
use crate::shared_disk::SharedDisk;
use crate::shared_disk::group::{GroupDisk, GroupNames, owner_of};
use crate::shared_disk::replay::{
    journal_header, migrate_single_log_to_group, write_empty_journal,
};
use crate::shared_disk::tombstone::{deleted_group, is_of_log};
use crate::spare::SpareJob;

pub(super) struct Started {
    pub(super) disk: SharedDisk,
    pub(super) groups: Groups,
    pub(super) segments: Segments,
    pub(super) damages: u64,
}

pub(super) fn start(disk: Arc<dyn Disk>, config: &WalConfig) -> Result<Started, OpenError> {
    let names = disk.list().map_err(DiskError::context("list", "the directory"))?;
    let journal = journal_header(disk.as_ref(), &names)?;
    let is_established = journal.is_some_and(|it| it.version == SHARED_FORMAT_VERSION);
    let found = recovery::read(disk.as_ref(), &names, journal)?;
    let has_log = found.iter().flat_map(|it| it.groups.by_id.values()).any(|it| it.head.is_some());
    let shared = match &found {
        Some(Found { header, .. }) => {
            if has_log {
                check_owner(&header.cluster, header.node, config)?;
            }
            migrate_single_log_to_group(disk.as_ref(), &names)?;
            SharedDisk::without_replay(disk, header.directory)?
        }
        None => SharedDisk::open_disk(disk)?,
    };
    let damaged_groups = found.as_ref().map(Found::damaged_groups).unwrap_or_default();
    let ids = recovery::segment_ids(&names)?;
    let (mut groups, sound, unsound, damages) = match found {
        Some(it) => (it.groups, it.sound, it.unsound, it.damages),
        None => {
            (Groups::default(), BTreeMap::new(), BTreeSet::from_iter(ids.clone()), BTreeMap::new())
        }
    };
    let directory = GroupDisk::unclaimed(&shared.shared, GroupNames::whole_directory());
    if !has_log {
        shared.check_owner(config)?;
    }

    let disk: Arc<dyn Disk> =
        Arc::new(GroupDisk::unclaimed(&shared.shared, GroupNames::of_shared_log()));
    let own_names = GroupNames::of_shared_log().select(&names);
    remove_temporary_files(disk.as_ref(), &own_names)?;
    for (id, index, _) in groups.entries_in(&Vec::from_iter(unsound.iter().copied())) {
        groups.change(id, |group, usage| group.relocate(index, usage));
    }
    let current = begin_segment(
        &disk,
        ids.last().map_or(1, |it| it + 1),
        &groups,
        (config, shared.directory()),
    )?;
    groups.on_written(current.next_batch());
    groups.usage.0.retain(|id, _| !unsound.contains(id));
    // Only now, because a start takes a directory with this version and without a segment for damaged.
    match write_empty_journal(&directory, SHARED_FORMAT_VERSION, shared.directory()) {
        // It would only have repaired a damaged copy.
        Err(error) if is_established && error.is_disk_full() => {}
        written => written?,
    }
    remove_leftovers(&shared, &groups)?;

    // Somebody may be able to save more of the lost entries by hand.
    let is_evidence = |id: &u64| !damaged_groups.is_empty() && damages.contains_key(id);
    let names_of = |is_kept| {
        Vec::from_iter(
            unsound.iter().filter(|id| is_evidence(id) == is_kept).map(|id| segment_name(*id)),
        )
    };
    let earlier = own_names.iter().filter(|name| is_quarantined(name));
    remove_and_quarantine(disk.as_ref(), earlier, &names_of(false), &names_of(true))?;
    damages
        .values()
        .for_each(|damage| tracing::error!(%damage, "a segment was damaged, and is replaced"));
    if !damaged_groups.is_empty() {
        let groups = Vec::from_iter(damaged_groups.iter().map(|it| it.0));
        tracing::error!(
            ?groups,
            "these groups have lost entries: each gets them from its leader when it starts"
        );
    }
    let segments = Segments::new(disk, current, sound);
    Ok(Started { disk: shared, groups, segments, damages: damages.len() as u64 })
}

fn begin_segment(
    disk: &Arc<dyn Disk>,
    id: u64,
    groups: &Groups,
    (config, directory): (&WalConfig, u128),
) -> Result<Segment, OpenError> {
    let batch = groups.checkpoint();
    let preallocate = |bytes| {
        SpareJob { disk: Arc::clone(disk), number: 0, bytes, is_retry: false }.preallocate()
    };
    let least = segment_bytes_for(batch.space());
    let usual = usual_segment_bytes(config.segment_bytes, groups.checkpoint_bytes());
    let spare = match preallocate(if batch.space() < usual / 2 { usual } else { least }) {
        // A short segment lets a full host vote, and delete groups.
        Err(error) if error.is_disk_full() => preallocate(tight_segment_bytes(batch.space()))?,
        spare => spare?,
    };
    let (salt, node, cluster) = (random_u64(disk.as_ref())?, config.node, config.cluster.clone());
    let header = SegmentHeader { salt, directory, id, bytes: spare.bytes, node, cluster };
    Ok(Segment::begin(disk.as_ref(), spare, header, &batch, &mut Err)?)
}

/// Finishes the imports and the deletions that the end of the last run has interrupted. Their rows may
/// be durable only since the new segment is.
fn remove_leftovers(shared: &SharedDisk, groups: &Groups) -> Result<(), DiskError> {
    let is_leftover = |real: &&String| {
        let id = deleted_group(real).unwrap_or_else(|| owner_of(real));
        let (Some(group), name) = (groups.by_id.get(&id), GroupNames::of(id).logical(real)) else {
            return false;
        };
        deleted_group(real).is_some()
            || name.is_some_and(|name| is_replaced(name, group.head.is_some()))
    };
    let leftovers: Vec<String> =
        shared.shared.names().iter().filter(is_leftover).cloned().collect();
    let directory = GroupDisk::unclaimed(&shared.shared, GroupNames::whole_directory());
    leftovers.iter().try_for_each(|name| remove(&directory, name))?;
    if leftovers.is_empty() { Ok(()) } else { sync_directory(&directory) }
}

/// Whether a group that is in the shared log, with a log or only a tombstone, has no use for this file.
pub(super) fn is_replaced(name: &str, has_log: bool) -> bool {
    is_of_log(name) && !(has_log && (name.starts_with("snapshot-") || is_quarantined(name)))
}
