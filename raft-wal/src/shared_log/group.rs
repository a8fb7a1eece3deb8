//! One group in memory: its log, its tombstone, and which of both the disk still lacks.

use std::collections::{BTreeMap, VecDeque};

use raft_core::{
    DiskEpoch, Entry, GroupId, LogBase, LogIndex, LogPosition, Membership, NodeId, Payload, Term,
    Timestamp, Write,
};

use crate::format::SECTOR_BYTES;
use crate::format::header::LossRecord;
use crate::format::record::{decode_membership, encode_membership, entry_encoded_len};
use crate::format::shared::{GroupRow, ReadRow, SharedBatch, fields};
use crate::recovery::group::{LogHead, StoredLog};
use crate::shared_disk::tombstone::Tombstone;
use crate::state::{check_continues, check_vote};

/// The id of a segment, and the number of a batch in it.
pub(super) type BatchId = (u64, u64);

/// In place of the segment of an entry that the next batch writes.
const UNWRITTEN: u64 = 0;

/// The bytes of the entries that are still needed, by their segments.
#[derive(Debug, Default)]
pub(super) struct SegmentUsage {
    pub(super) by_segment: BTreeMap<u64, u64>,
}

impl SegmentUsage {
    fn add(&mut self, slot: &EntrySlot) {
        *self.by_segment.entry(slot.segment).or_default() += entry_encoded_len(&slot.entry);
    }

    fn remove(&mut self, slot: &EntrySlot) {
        self.by_segment.entry(slot.segment).and_modify(|it| *it -= entry_encoded_len(&slot.entry));
    }

    pub(super) fn of(&self, segment: u64) -> u64 {
        self.by_segment.get(&segment).copied().unwrap_or_default()
    }
}

#[derive(Debug)]
struct EntrySlot {
    entry: Entry,
    segment: u64,
}

/// Entries from this index on are void if an earlier batch has them. So an entry that was truncated or
/// deleted never takes the place of its damaged successor.
#[derive(Clone, Copy, Debug)]
struct Fence {
    from: LogIndex,
    since: BatchId,
}

#[derive(Debug, Default)]
pub(super) struct GroupLogState {
    pub(super) head: Option<LogHead>,
    /// Encoded and without the zeros at its end, which takes a quarter of the memory. Empty for none.
    tombstone: Box<[u8]>,
    /// In order. Only a log that is not open can have gaps.
    slots: VecDeque<EntrySlot>,
    /// In order of both fields.
    fences: Vec<Fence>,
    /// Of all entries.
    pub(super) bytes: u64,
    /// The encoded part of the above that changes rarely.
    pub(super) details: Vec<u8>,
    has_new_details: bool,
    /// No earlier entry is unwritten.
    unwritten_from: Option<LogIndex>,
    /// Whether the next batch has a row for it.
    pub(super) is_changed: bool,
}

impl GroupLogState {
    pub(super) fn stored_log(&self) -> Option<StoredLog> {
        let entries = self.slots.iter().map(|it| it.entry.clone()).collect();
        Some(StoredLog { head: self.head.clone()?, entries })
    }

    pub(super) fn tombstone(&self) -> Option<Tombstone> {
        let mut sector = [0; SECTOR_BYTES];
        sector.get_mut(..self.tombstone.len())?.copy_from_slice(&self.tombstone);
        Tombstone::decode(&sector)
    }

    /// It reaches the details with the next [`replace`](Self::replace).
    pub(super) fn set_tombstone(&mut self, tombstone: Option<Tombstone>) {
        let sector = tombstone.map_or([0; SECTOR_BYTES], |tombstone| tombstone.encode());
        let used = sector.iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1);
        self.tombstone = sector[..used.next_multiple_of(8)].into();
    }

    /// `None` for a log without any entry.
    pub(super) fn latest_members(&self) -> Option<&Membership> {
        let head = self.head.as_ref().filter(|it| it.last > LogPosition::ZERO)?;
        let changed = self.slots.iter().rev().find_map(|it| members_in(&it.entry));
        Some(changed.unwrap_or(&head.base.membership))
    }

    pub(super) fn has_gap(&self) -> bool {
        let length = |it: &LogHead| it.last.index.0 - it.base.position.index.0;
        self.head.as_ref().map_or(0, length) != self.slots.len() as u64
    }

    /// Replaces or deletes the log.
    pub(super) fn replace(
        &mut self,
        log: Option<StoredLog>,
        now: BatchId,
        usage: &mut SegmentUsage,
    ) {
        self.truncate(LogIndex(0), now, usage);
        if let Some(StoredLog { head, entries }) = log {
            for entry in entries {
                self.push(entry, UNWRITTEN, usage);
            }
            self.head = Some(head);
        } else {
            self.head = None;
            self.fences = Vec::new(); // The next log sets its own.
        }
        self.refresh_details();
    }

    /// Changes nothing unless the write continues the log.
    pub(super) fn write(
        &mut self,
        write: &Write,
        (node, now): (NodeId, BatchId),
        usage: &mut SegmentUsage,
    ) -> Result<(), String> {
        let last = self.last_after(write)?;
        let void_from = write.snapshot().map(|_| LogIndex(0)).or(write.truncate_from());
        if let Some(from) = void_from {
            self.truncate(from, now, usage);
        }
        for entry in write.entries() {
            self.push(entry.clone(), UNWRITTEN, usage);
        }
        let Some(head) = &mut self.head else { return Ok(()) };
        head.hard_state = write.hard_state().unwrap_or(head.hard_state);
        head.last = last;
        if let Some(snapshot) = write.snapshot() {
            head.base = snapshot.base.clone();
        }
        if void_from.is_some() || write.entries().iter().any(|it| members_in(it).is_some()) {
            let members = self.slots.iter().rev().find_map(|it| members_in(&it.entry));
            head.is_sole_voter = is_sole_voter(members.unwrap_or(&head.base.membership), node);
            self.refresh_details();
        }
        Ok(())
    }

    fn last_after(&self, write: &Write) -> Result<LogPosition, String> {
        let head = self.head.as_ref().ok_or("a write to a deleted log")?;
        check_vote(head.hard_state, write.hard_state().unwrap_or(head.hard_state))?;
        let base = head.base.position;
        let before = match (write.snapshot().map(|it| it.base.position), write.truncate_from()) {
            (Some(new), None) if new.index > base.index => Some(new),
            (Some(new), Some(from)) if new.index > base.index && from == new.index.next() => {
                Some(new)
            }
            (None, Some(from)) if from > base.index => self.position_at(from.prev()),
            (None, None) => Some(head.last),
            _ => None,
        };
        let outside =
            || format!("a snapshot or truncation outside a log of {base} to {}", head.last);
        let append = |last, entry: &Entry| check_continues(last, entry).map(|()| entry.position());
        write.entries().iter().try_fold(before.ok_or_else(outside)?, append)
    }

    pub(super) fn position_at(&self, index: LogIndex) -> Option<LogPosition> {
        let base = self.head.as_ref()?.base.position;
        let slot = self.slots.get(self.place_of(index)).map(|it| it.entry.position());
        [Some(base), slot].into_iter().flatten().find(|it| it.index == index)
    }

    /// The place of the first entry from this index on.
    fn place_of(&self, index: LogIndex) -> usize {
        match &self.head {
            // A search would miss the processor's cache at each step.
            Some(head) if !self.has_gap() => {
                (index.0.saturating_sub(head.base.position.index.0).saturating_sub(1))
                    .min(self.slots.len() as u64) as usize
            }
            _ => self.slots.partition_point(|it| it.entry.index < index),
        }
    }

    fn push(&mut self, entry: Entry, segment: u64, usage: &mut SegmentUsage) {
        if segment == UNWRITTEN {
            self.unwritten_from =
                Some(self.unwritten_from.map_or(entry.index, |it| it.min(entry.index)));
        }
        self.bytes += entry_encoded_len(&entry);
        let slot = EntrySlot { entry, segment };
        usage.add(&slot);
        self.slots.push_back(slot);
    }

    fn drop_slots(&mut self, places: std::ops::Range<usize>, usage: &mut SegmentUsage) {
        for slot in self.slots.drain(places) {
            self.bytes -= entry_encoded_len(&slot.entry);
            usage.remove(&slot);
        }
        self.slots.shrink_to(2 * self.slots.len());
    }

    fn truncate(&mut self, from: LogIndex, now: BatchId, usage: &mut SegmentUsage) {
        self.drop_slots(self.place_of(from)..self.slots.len(), usage);
        self.fences.retain(|it| it.from < from);
        self.fences.push(Fence { from, since: now });
    }

    /// Drops the entries up to this one, for which there is a durable snapshot.
    pub(super) fn compact(&mut self, through: LogIndex, usage: &mut SegmentUsage) {
        let count = self.place_of(through.next());
        let Some(LogHead { base, .. }) = &mut self.head else { return };
        for EntrySlot { entry, .. } in self.slots.range(..count) {
            base.position = entry.position();
            base.timestamp = entry.timestamp;
            if let Some(members) = members_in(entry) {
                base.membership = members.clone();
                base.membership_index = entry.index;
            }
        }
        let passed = self.fences.partition_point(|it| it.from <= base.position.index.next());
        self.fences.drain(..passed.saturating_sub(1));
        self.drop_slots(0..count, usage);
        self.refresh_details();
    }

    /// The entries, with their segments.
    pub(super) fn entries(&self) -> impl Iterator<Item = (u64, &Entry)> {
        self.slots.iter().map(|it| (it.segment, &it.entry))
    }

    /// Lets the next batch write this entry again, if it is still there.
    pub(super) fn relocate(&mut self, index: LogIndex, usage: &mut SegmentUsage) {
        let place = self.place_of(index);
        let Some(slot) = self.slots.get_mut(place).filter(|it| it.entry.index == index) else {
            return;
        };
        usage.remove(slot);
        slot.segment = UNWRITTEN;
        usage.add(slot);
        self.unwritten_from = Some(self.unwritten_from.map_or(index, |it| it.min(index)));
    }

    fn first_unwritten(&self) -> usize {
        self.unwritten_from.map_or(self.slots.len(), |it| self.place_of(it))
    }

    /// Adds its row. The first one in a segment has the details.
    pub(super) fn add_row(&self, group: GroupId, is_first: bool, batch: &mut SharedBatch) {
        let unwritten =
            self.slots.range(self.first_unwritten()..).filter(|it| it.segment == UNWRITTEN);
        let (hard_state, last) = self.head.as_ref().map_or_default(|it| (it.hard_state, it.last));
        let details = if is_first || self.has_new_details { &self.details[..] } else { &[] };
        batch.push(GroupRow {
            group,
            hard_state,
            last,
            details,
            entries: unwritten.map(|it| &it.entry),
        });
    }

    pub(super) fn on_written(&mut self, segment: u64, usage: &mut SegmentUsage) {
        let first = self.first_unwritten();
        for slot in self.slots.range_mut(first..).filter(|it| it.segment == UNWRITTEN) {
            usage.remove(slot);
            slot.segment = segment;
            usage.add(slot);
        }
        self.unwritten_from = None;
        self.has_new_details = false;
        self.is_changed = false;
    }

    /// Call this after a change of anything but the vote and the entries.
    pub(super) fn refresh_details(&mut self) {
        let tombstone = &self.tombstone;
        let mut words = vec![tombstone.len() as u64];
        let mut members = Vec::new();
        if let Some(LogHead { id, joined, is_sole_voter, repairs, base, .. }) = &self.head {
            let flags = u64::from(*joined) | u64::from(*is_sole_voter) << 1;
            let lost = repairs.lost;
            words.extend([*id as u64, (id >> 64) as u64, flags, repairs.disk_epoch.0]);
            words.extend([lost.index.0, lost.term.0, base.position.index.0, base.position.term.0]);
            words.extend([base.timestamp.0, base.membership_index.0, self.fences.len() as u64]);
            words.extend(
                self.fences
                    .iter()
                    .flat_map(|&Fence { from, since: (segment, batch) }| [from.0, segment, batch]),
            );
            members = encode_membership(&base.membership);
        }
        self.details = words.into_iter().flat_map(u64::to_le_bytes).collect();
        self.details.extend(members.iter().chain(tombstone));
        self.details.shrink_to_fit();
        self.has_new_details = true;
    }

    /// Follows a row of the last segment. `None` if it has no meaning.
    pub(super) fn read_row(&mut self, row: &ReadRow) -> Option<()> {
        if !row.details.is_empty() {
            self.read_details(&row.details)?;
        }
        if let Some(head) = &mut self.head {
            head.hard_state = row.hard_state;
            head.last = row.last;
        }
        let is_possible =
            self.head.as_ref().is_none_or(|it| it.base.position.index <= it.last.index);
        (is_possible && !self.details.is_empty()).then_some(())
    }

    fn read_details(&mut self, details: &[u8]) -> Option<()> {
        let [length] = fields(details)?;
        let rest = &details[8..];
        let (log, tombstone) =
            rest.split_at(rest.len().checked_sub(usize::try_from(length).ok()?)?);
        *self = Self { details: details.to_vec(), tombstone: tombstone.into(), ..Self::default() };
        if !tombstone.is_empty() && self.tombstone().is_none() {
            return None;
        }
        if log.is_empty() {
            return Some(());
        }
        let [
            low,
            high,
            flags,
            disk_epoch,
            lost,
            lost_term,
            base,
            base_term,
            time,
            members_at,
            fences,
        ] = fields(log)?;
        let length = usize::try_from(fences.checked_mul(3 * 8)?).ok()?;
        let (fences, members) = log[11 * 8..].split_at_checked(length)?;
        let fence = |[from, segment, batch]: [u64; 3]| Fence {
            from: LogIndex(from),
            since: (segment, batch),
        };
        self.fences = fences.chunks(3 * 8).filter_map(fields).map(fence).collect();
        let position = |index, term| LogPosition::new(Term(term), LogIndex(index));
        self.head = Some(LogHead {
            id: u128::from(low) | u128::from(high) << 64,
            joined: flags & 1 != 0,
            is_sole_voter: flags & 2 != 0,
            hard_state: raft_core::HardState::default(),
            repairs: LossRecord {
                disk_epoch: DiskEpoch(disk_epoch),
                lost: position(lost, lost_term),
            },
            base: LogBase {
                position: position(base, base_term),
                timestamp: Timestamp(time),
                membership: decode_membership(members)?,
                membership_index: LogIndex(members_at),
            },
            last: LogPosition::ZERO,
        });
        Some(())
    }

    /// Takes an entry that this batch has, if it is in the log. The caller sorts them afterwards.
    pub(super) fn read_entry(&mut self, entry: Entry, batch: BatchId) {
        let Some(LogHead { base, last, .. }) = &self.head else { return };
        let fence = self.fences[..self.fences.partition_point(|it| it.from <= entry.index)].last();
        let is_void = fence.is_some_and(|it| batch < it.since);
        if entry.index > base.position.index && entry.index <= last.index && !is_void {
            self.slots.push_back(EntrySlot { entry, segment: batch.0 });
        }
    }

    /// Keeps the newest copy of each entry that was read.
    pub(super) fn sort_entries(&mut self, usage: &mut SegmentUsage) {
        let mut read = Vec::from(std::mem::take(&mut self.slots));
        read.sort_by_key(|it| (it.entry.index, std::cmp::Reverse(it.segment)));
        read.dedup_by_key(|it| it.entry.index);
        for EntrySlot { entry, segment } in read {
            self.push(entry, segment, usage);
        }
    }
}

fn members_in(entry: &Entry) -> Option<&Membership> {
    if let Payload::Membership(members) = &entry.payload { Some(members) } else { None }
}

pub(super) fn is_sole_voter(members: &Membership, node: NodeId) -> bool {
    members.outgoing().is_empty() && members.voters() == [node]
}
