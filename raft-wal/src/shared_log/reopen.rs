//! The last resort of a start on a full disk: it goes on in the last segment. A vote or the cleaner may
//! have taken the last preallocated segment, and then there is no room for a new segment until the cleaner has finished.

use std::collections::BTreeSet;
use std::io;

use super::recovery::{Found, file_name, read_segment};
use super::segments::SharedSegment;
use crate::disk::Disk;
use crate::error::{DiskError, OpenError};
use crate::format::shared::SharedBatch;

/// The earlier segments that still have needed entries, and lack only their seal. `None` if the start
/// needs a new segment, because it cannot rely on these or on the last one.
pub(super) fn segments_to_seal(found: &Found) -> Option<BTreeSet<u64>> {
    let mut ids = found.unsound.clone();
    ids.retain(|&id| id != found.header.id && found.groups.usage.of(id) > 0);
    let is_intact = |id| !found.damages.contains_key(id);
    // A seal would make a last batch count that an earlier start may have dropped. A marker has no rows.
    let are_sealable = ids.iter().all(|id| is_intact(id) && found.marked.contains(id));
    (are_sealable && is_intact(&found.header.id)).then_some(ids)
}

/// Makes all that was found durable in place, and returns the last segment. Its name must be durable.
pub(super) fn reopen(
    directory: &dyn Disk,
    disk: &dyn Disk,
    found: &mut Found,
    to_seal: BTreeSet<u64>,
) -> Result<SharedSegment, OpenError> {
    let current = SharedSegment::reopen(disk, found.header.clone(), &found.tail)?;
    found.unsound.remove(&found.header.id);
    // As in a roll: a start must notice if the last segment is missing.
    for id in to_seal {
        let read = read_segment(directory, id)?;
        let Some((header, content)) =
            read.filter(|(_, it)| it.damaged_at.is_none() && it.has_sync_marker())
        else {
            return Err(DiskError::context("read again", &file_name(id))(
                io::ErrorKind::InvalidData.into(),
            )
            .into());
        };
        found.unsound.remove(&id);
        found.sound.insert(id, header.bytes);
        SharedSegment::reopen(disk, header, &content.tail())?
            .append(&SharedBatch::seal(), &mut Err)?;
    }
    Ok(current)
}
