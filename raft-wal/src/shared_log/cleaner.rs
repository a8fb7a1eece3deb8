//! Segment cleaning: the entries that are still needed in a segment are written again from memory, and the
//! segment is removed. So no group pins one, whether it is busy, idle or stopped.

use std::collections::{BTreeSet, VecDeque};

use super::files::{Priority, SegmentFiles};
use super::group::SegmentUsage;
use super::groups::EntryRef;
use super::queue::SharedLogState;
use super::segments::SharedSegments;
use crate::error::{EXTEND, WalError};
use crate::format::shared::ROW_BYTES;
use crate::wal::OnRewritten;

/// A segment is cleaned once its entries take less than this fraction of it.
const LIVE_SHARE_MIN: u64 = 3;

/// On a full disk, it is cleaned if that frees this fraction of it.
const GAIN_SHARE_MIN: u64 = 4;

/// One batch moves about this fraction of a segment at most, so that it fits into a usual preallocated segment.
const STEP_SHARE_MAX: u64 = 8;

/// And about this many bytes, however long batches may be: small writes share its sync.
const STEP_BYTES_MAX: u64 = 1 << 20;

/// A caller that waits until no doomed segment is left below an id.
struct Purge {
    below: u64,
    then: OnRewritten,
}

#[derive(Default)]
pub(super) struct Cleaner {
    /// Sealed segments that must go however full they are: they are damaged, or have purged entries.
    doomed: BTreeSet<u64>,
    /// The entries that are to move, one segment after the other.
    moving: VecDeque<EntryRef>,
    /// Whether they move to make room on a full disk.
    is_reclaiming: bool,
    /// Later segments have only what the cleaner has written. It leaves them alone, so that cleaning ends.
    horizon: u64,
    purges: Vec<Purge>,
}

impl Cleaner {
    /// Call this when groups have changed their logs.
    pub(super) fn on_change(&mut self, files: &SegmentFiles) {
        self.horizon = files.segments.current.header.id;
    }

    /// Returns whether the segment was not doomed before.
    pub(super) fn doom(&mut self, segment: u64) -> bool {
        self.doomed.insert(segment)
    }

    /// Dooms all sealed segments, and answers when they are gone.
    pub(super) fn purge(&mut self, files: &SegmentFiles, waiting: Vec<OnRewritten>) {
        self.doomed.extend(files.segments.sealed.keys());
        for then in waiting {
            self.purges.push(Purge { below: files.segments.current.header.id, then });
        }
    }

    /// Adds some entries to the next batch, so that the writes of the groups do not wait for long. Returns
    /// false if there is no room for them.
    pub(super) fn relocate(
        &mut self,
        shared: &SharedLogState,
        files: &mut SegmentFiles,
        bytes_max: u64,
    ) -> Result<bool, WalError> {
        let bytes_max = bytes_max.min(files.segments.current.header.bytes / STEP_SHARE_MAX);
        let (count, bytes) = self.next_step(bytes_max.min(STEP_BYTES_MAX));
        let priority = if self.is_reclaiming { Priority::Reclaim } else { Priority::Command };
        if count > 0 && !files.admit(bytes, priority)? {
            self.moving.clear();
            self.fail_purges();
            return Ok(false);
        }
        let mut groups = shared.groups();
        for entry in self.moving.drain(..count) {
            groups.change(entry.group, |group, usage| group.relocate(entry.index, usage));
        }
        self.moving.shrink_to(2 * self.moving.len());
        Ok(true)
    }

    /// How many entries the next batch moves, and the bytes that they add to it.
    fn next_step(&self, bytes_max: u64) -> (usize, u64) {
        let mut bytes = 0;
        let mut last_group = None;
        for (count, entry) in self.moving.iter().enumerate() {
            if bytes >= bytes_max {
                return (count, bytes);
            }
            bytes += entry.bytes;
            // Each group has a row in the table, and in its copy.
            if last_group != Some(entry.group) {
                bytes += 2 * ROW_BYTES;
            }
            last_group = Some(entry.group);
        }
        (self.moving.len(), bytes)
    }

    /// Chooses the next segments if need be, and returns whether there is something to write.
    pub(super) fn plan(
        &mut self,
        shared: &SharedLogState,
        files: &mut SegmentFiles,
    ) -> Result<bool, WalError> {
        if !self.moving.is_empty() {
            return Ok(true);
        }
        self.is_reclaiming = files.is_short();
        let (checkpoint_bytes, _) = files.sizes();
        let groups = shared.groups();
        let survey = CleaningSurvey {
            segments: &files.segments,
            usage: &groups.usage,
            checkpoint_bytes,
            horizon: self.horizon,
        };
        let chosen = if self.is_reclaiming {
            Vec::from_iter(survey.choose_on_full_disk(&self.doomed))
        } else {
            survey.choose(&self.doomed)
        };
        let is_current_worth_cleaning = survey.is_current_worth_cleaning();
        self.moving = groups.entries_in(&chosen).into();
        drop(groups);
        if !chosen.is_empty() {
            return Ok(true);
        }
        if !self.is_reclaiming {
            return Ok(false);
        }
        // No doomed segment can go until somebody makes room.
        self.fail_purges();
        if !is_current_worth_cleaning {
            return Ok(false);
        }
        // Only a sealed segment can be cleaned.
        files.plan_roll(0, Priority::Reclaim)
    }

    fn fail_purges(&mut self) {
        for Purge { then, .. } in self.purges.drain(..) {
            then(Err(no_room()));
        }
    }

    /// Removes the segments that nothing needs. All changes must be durable.
    pub(super) fn remove_unused(
        &mut self,
        shared: &SharedLogState,
        files: &mut SegmentFiles,
    ) -> Result<(), WalError> {
        let groups = shared.groups();
        let sealed = files.segments.sealed.keys();
        let unused: Vec<u64> = sealed.copied().filter(|id| groups.usage.of(*id) == 0).collect();
        drop(groups);
        if !unused.is_empty() {
            match files.segments.remove(&unused) {
                Err(error) if error.is_shortage() => return Ok(()), // The next commit tries again.
                removed => removed?,
            }
            shared.groups().usage.by_segment.retain(|id, _| !unused.contains(id));
            self.doomed.retain(|id| files.segments.sealed.contains_key(id));
        }
        let oldest_doomed = self.doomed.first().copied();
        let is_done = |purge: &mut Purge| oldest_doomed.is_none_or(|id| id >= purge.below);
        for Purge { then, .. } in self.purges.extract_if(.., is_done) {
            then(Ok(()));
        }
        Ok(())
    }
}

/// What decides which segments are cleaned next.
struct CleaningSurvey<'a> {
    segments: &'a SharedSegments,
    usage: &'a SegmentUsage,
    checkpoint_bytes: u64,
    horizon: u64,
}

impl CleaningSurvey<'_> {
    /// The ids and lengths of the segments that may be cleaned. One without entries is simply removed.
    fn candidates(&self) -> impl Iterator<Item = (u64, u64)> {
        let sealed = self.segments.sealed.range(..=self.horizon);
        sealed.map(|(&id, &bytes)| (id, bytes)).filter(|&(id, _)| self.usage.of(id) > 0)
    }

    /// All sparse and doomed segments, in order.
    fn choose(&self, doomed: &BTreeSet<u64>) -> Vec<u64> {
        let mut chosen = doomed.clone();
        chosen.retain(|&id| self.usage.of(id) > 0);
        for (id, bytes) in self.candidates() {
            if self.usage.of(id) * LIVE_SHARE_MIN < bytes {
                chosen.insert(id);
            }
        }
        chosen.into_iter().collect()
    }

    /// Only one segment, because the last preallocated segment has no room for more.
    fn choose_on_full_disk(&self, doomed: &BTreeSet<u64>) -> Option<u64> {
        let gainful = self.candidates().filter(|&(id, bytes)| self.frees_enough(id, bytes));
        // The emptiest needs the least room before it frees any.
        if let Some((id, _)) = gainful.min_by_key(|&(id, _)| self.usage.of(id)) {
            return Some(id);
        }
        // A doomed segment gains nothing, so its move must not get stuck: half is left for rows and padding.
        let room = self.segments.preallocated_room() + self.segments.current.room(false);
        let bytes_max = room.saturating_sub(self.checkpoint_bytes) / 2;
        doomed.iter().copied().find(|&id| (1..=bytes_max).contains(&self.usage.of(id)))
    }

    fn is_current_worth_cleaning(&self) -> bool {
        let current = &self.segments.current;
        let used_bytes = current.header.bytes - current.room(true);
        current.header.id <= self.horizon && self.frees_enough(current.header.id, used_bytes)
    }

    /// Cleaning writes the entries again, and may begin a segment with another checkpoint.
    fn frees_enough(&self, id: u64, used_bytes: u64) -> bool {
        let gain = used_bytes.saturating_sub(self.usage.of(id) + self.checkpoint_bytes);
        gain * GAIN_SHARE_MIN > used_bytes.max(self.segments.current.header.bytes)
    }
}

pub(super) fn no_room() -> WalError {
    WalError::NoSpace { doing: EXTEND, file: "the shared log".to_owned() }
}
