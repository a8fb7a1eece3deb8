//! Segment cleaning: the entries that are still needed in a segment are written again from memory, and the
//! segment is removed. So no group pins one, whether it is busy, idle or stopped.

use std::collections::{BTreeSet, VecDeque};

use raft_core::{GroupId, LogIndex};

use super::files::Files;
use super::queue::Shared;
use crate::error::WalError;
use crate::format::shared::ROW_BYTES;
use crate::wal::OnRewritten;

/// A segment is cleaned once its entries take less than this fraction of it. They and their rows then fill
/// less than a new segment has room for, so cleaning ends.
const LIVE_SHARE_MIN: u64 = 3;

#[derive(Default)]
pub(super) struct Cleaner {
    /// Sealed segments that must go however full they are: they are damaged, or have purged entries.
    doomed: BTreeSet<u64>,
    /// The entries that are to move, with their lengths.
    moving: VecDeque<(GroupId, LogIndex, u64)>,
    /// Those who wait until no doomed segment is left.
    purges: Vec<OnRewritten>,
}

impl Cleaner {
    /// Returns whether the segment was not doomed before.
    pub(super) fn doom(&mut self, segment: u64) -> bool {
        self.doomed.insert(segment)
    }

    /// Dooms all sealed segments, and answers when they are gone.
    pub(super) fn purge(&mut self, files: &Files, waiting: Vec<OnRewritten>) {
        self.doomed.extend(files.segments.sealed.keys());
        self.purges.extend(waiting);
    }

    /// Adds some entries to the next batch, so that the writes of the groups do not wait for long. Returns
    /// false if there is no room for them.
    pub(super) fn relocate(
        &mut self,
        shared: &Shared,
        files: &mut Files,
        bytes_max: u64,
    ) -> Result<bool, WalError> {
        let (mut count, mut bytes, mut last) = (0, 0, None);
        let bytes_max = bytes_max.min(files.segments.current.header.bytes / 8);
        while let Some(&(group, _, length)) = self.moving.get(count).filter(|_| bytes < bytes_max) {
            bytes += length + if last.replace(group) == Some(group) { 0 } else { 2 * ROW_BYTES };
            count += 1;
        }
        if count > 0 && !files.admit(bytes, false)? {
            self.purges.drain(..).for_each(|then| then(Err(no_room())));
            return Ok(false);
        }
        let mut groups = shared.groups();
        for (id, index, _) in self.moving.drain(..count) {
            groups.change(id, |group, usage| group.relocate(index, usage));
        }
        self.moving.shrink_to(2 * self.moving.len());
        Ok(true)
    }

    fn choose(&mut self, shared: &Shared, files: &Files) {
        let (groups, mut chosen) = (shared.groups(), self.doomed.clone());
        let is_sparse =
            |(id, bytes): &(&u64, &u64)| groups.usage.of(**id) * LIVE_SHARE_MIN < **bytes;
        chosen.extend(files.segments.sealed.iter().filter(is_sparse).map(|it| it.0));
        if chosen.iter().any(|id| groups.usage.of(*id) > 0) {
            self.moving = groups.entries_in(|id| chosen.contains(&id)).into();
        }
    }

    /// Removes the segments that nothing needs. All changes must be durable.
    pub(super) fn remove_unused(
        &mut self,
        shared: &Shared,
        files: &mut Files,
    ) -> Result<(), WalError> {
        let (groups, sealed) = (shared.groups(), files.segments.sealed.keys());
        let unused: Vec<u64> = sealed.copied().filter(|id| groups.usage.of(*id) == 0).collect();
        drop(groups);
        if !unused.is_empty() {
            match files.segments.remove(&unused) {
                Err(error) if error.is_shortage() => return Ok(()),
                removed => removed?,
            }
            shared.groups().usage.0.retain(|id, _| !unused.contains(id));
            self.doomed.retain(|id| files.segments.sealed.contains_key(id));
        }
        if self.doomed.is_empty() {
            self.purges.drain(..).for_each(|then| then(Ok(())));
        }
        Ok(())
    }

    /// Whether entries should move, if there is room.
    pub(super) fn has_work(&mut self, shared: &Shared, files: &Files) -> bool {
        if self.moving.is_empty() {
            self.choose(shared, files);
        }
        !self.moving.is_empty()
    }
}

pub(super) fn no_room() -> WalError {
    WalError::NoSpace { doing: "extend", file: "the shared log".to_owned() }
}
