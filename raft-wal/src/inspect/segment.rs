//! The summary and the records of one segment.

use std::fmt;
use std::vec;

use raft_core::{DiskEpoch, GroupId, HardState, LogIndex, LogPosition};

use super::{ReadOnlyDisk, Record};
use crate::disk::NamedFile;
use crate::error::OpenError;
use crate::format::BLOCK_BYTES;
use crate::format::batch::BATCH_HEADER_BYTES;
use crate::format::header::SegmentHeader;
use crate::recovery::Damage;
use crate::scan::{Scan, ScannedBatch, SegmentFile};

/// The summary of a segment: its header, and where and why its data end.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SegmentSummary {
    /// The name of its file.
    pub name: String,
    /// Its number; a newer segment has a greater one.
    pub id: u64,
    /// Lowest segment id that this one supersedes: its own, unless it rewrites older segments.
    pub first_id: u64,
    /// How many of the two copies of its header are intact. With none, nothing else is known.
    pub header_copies: u8,
    /// The last entry before the segment.
    pub base: LogPosition,
    /// The vote at its start.
    pub hard_state: HardState,
    /// Disk epoch of the node.
    pub disk_epoch: DiskEpoch,
    /// The last entry that an earlier repair lost; `0@0` if none did.
    pub lost: LogPosition,
    /// The segment before it; `None` for the first.
    pub previous: Option<u64>,
    /// Successor: the id of the next segment according to the seal. The segment that was written
    /// last has no seal.
    pub successor: Option<u64>,
    /// Batches with records, up to the end or the damage, without seals and sync markers.
    pub batches: u64,
    /// The records in them.
    pub records: u64,
    /// The first and the last entry among them, in the order of the file.
    pub entries: Option<(LogIndex, LogIndex)>,
    /// The last entry of the log at the end of the segment.
    pub last: LogPosition,
    /// The offset where its data end, in bytes.
    pub data_end: u64,
    /// Empty: whether nothing was ever written after its header.
    pub untouched: bool,
    /// Bytes of a torn write at its end; 0 if the end is clean. None of it was acknowledged.
    pub torn_bytes: u64,
    /// The damage, if any.
    pub damage: Option<Damage>,
}

impl SegmentSummary {
    pub(super) fn from_scan(scan: &Scan) -> Self {
        let header = scan.header.as_ref();
        let copies = match header {
            None => 0,
            Some(_) if scan.copy_damaged => 1,
            Some(_) => 2,
        };
        let records = || scan.batches.iter().flat_map(|batch| &batch.records);
        let index = |(_, record): &(GroupId, Record)| match record {
            Record::Entry(entry) => Some(entry.index),
            _ => None,
        };
        let first = records().find_map(index);
        let last = scan.batches.iter().rev();
        let last = last.flat_map(|batch| batch.records.iter().rev()).find_map(index);
        let hard_state = header.map_or_default(|header| header.hard_state);
        Self {
            name: scan.file.name.clone(),
            id: scan.file.id,
            first_id: scan.lowest_superseded_id(),
            header_copies: copies,
            base: header.map_or_default(|header| header.base.position),
            hard_state,
            disk_epoch: header.map_or_default(|header| header.repairs.disk_epoch),
            lost: header.map_or_default(|header| header.repairs.lost),
            previous: header.and_then(|header| header.previous).map(|link| link.id),
            successor: scan.sealed_for,
            batches: scan.batches.len() as u64,
            records: records().count() as u64,
            entries: first.zip(last),
            last: scan.last_vote_and_entry().last,
            data_end: scan.link.end,
            untouched: scan.untouched,
            torn_bytes: scan.torn_bytes,
            damage: scan.fault.clone(),
        }
    }
}

/// A segment with its records.
pub struct SegmentContent {
    /// The summary of the segment.
    pub summary: SegmentSummary,
    batches: Vec<ScannedBatch>,
}

impl SegmentContent {
    /// The records up to the end or the damage, in the order of writing. The seal is not among
    /// them: see [`SegmentSummary::successor`].
    pub fn into_records(self) -> impl Iterator<Item = LocatedRecord> {
        self.batches.into_iter().flat_map(|batch| {
            let mut offset = batch.offset + BATCH_HEADER_BYTES as u64;
            batch.records.into_iter().map(move |(group, record)| {
                let located = LocatedRecord { offset, group, record };
                offset += located.record.encoded_len();
                located
            })
        })
    }
}

impl fmt::Debug for SegmentContent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SegmentContent({:?})", self.summary)
    }
}

/// A record with its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocatedRecord {
    /// The offset in the file, in bytes. The bytes there are scrambled.
    pub offset: u64,
    /// The Raft group that it belongs to.
    pub group: GroupId,
    /// The record.
    pub record: Record,
}

/// The segments of a directory: see [`Inspector::segments`](super::Inspector::segments).
pub struct Segments<'a> {
    pub(super) disk: &'a ReadOnlyDisk,
    pub(super) directory: u128,
    pub(super) files: vec::IntoIter<SegmentFile>,
    pub(super) replaced: Vec<String>,
}

impl Segments<'_> {
    /// Superseded segments, which the iterator skips because a newer segment has a copy of them.
    #[must_use]
    pub fn superseded(&self) -> &[String] {
        &self.replaced
    }
}

impl Iterator for Segments<'_> {
    /// An error if the file cannot be read, or another version wrote it. Damage is not an error
    /// here.
    type Item = Result<SegmentContent, OpenError>;

    fn next(&mut self) -> Option<Self::Item> {
        let file = self.files.next()?;
        let scan = Scan::read(self.disk, file, self.directory);
        Some(scan.map(|scan| {
            let summary = SegmentSummary::from_scan(&scan);
            SegmentContent { summary, batches: scan.batches }
        }))
    }
}

/// The directory id in the header of a segment.
pub(super) fn read_directory_id(disk: &ReadOnlyDisk, name: &str) -> Option<u128> {
    let (bytes, _) = NamedFile::read(disk, name, HEADER_BYTES_LOOKED_AT).ok()?;
    SegmentHeader::decode(&bytes).ok().map(|(header, _)| header.directory)
}

/// The length of both copies of an ordinary header.
const HEADER_BYTES_LOOKED_AT: u64 = 2 * BLOCK_BYTES as u64;
