//! The segments of a [`SharedLog`](crate::SharedLog), format 4.
//!
//! A batch has a *table* with a row for each group that it changes, and the entries of those groups.
//! Batches grow from the front of a segment, and copies of their tables from its back. So damage in
//! one place never hides whom it has hit.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use raft_core::{Entry, GroupId, HardState, LogIndex, LogPosition, NodeId, Term};

use super::record::{ChecksumSeed, Record, put_entry, read_record};
use super::{
    SECTOR_BYTES, checksum_seed, is_unwritten, put_u32, put_u64, round_up, scramble, u32_at, u64_at,
};

pub(crate) const SHARED_FORMAT_VERSION: u32 = 4;

const SEGMENT_MAGIC: &[u8; 8] = b"RAFTHOST";
const AT_VERSION: usize = 8;
const AT_SEGMENT_CRC: usize = 12;
const AT_SEGMENT_FIELDS: usize = 16;
const AT_CLUSTER: usize = 72;

const BATCH_MAGIC: &[u8; 4] = b"ROWS";
const AT_BATCH_CRC: usize = 4;
const AT_BATCH_FIELDS: usize = 8;
const BATCH_HEADER_BYTES: usize = 64;

/// The length of a row without details.
pub(crate) const ROW_BYTES: u64 = 56;

const SECTOR: u64 = SECTOR_BYTES as u64;

/// Scrambling ties a record to its place already.
const RECORD_SEED: ChecksumSeed = ChecksumSeed { salt: 0, chain: 0 };

/// The first and the last sector of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SharedSegmentHeader {
    pub(crate) salt: u64,
    pub(crate) directory: u128,
    pub(crate) id: u64,
    pub(crate) bytes: u64,
    pub(crate) node: NodeId,
    pub(crate) cluster: String,
}

impl SharedSegmentHeader {
    pub(crate) fn encode(&self) -> [u8; SECTOR_BYTES] {
        let Self { salt, directory, id, bytes, node, ref cluster } = *self;
        let (low, high) = (directory as u64, (directory >> 64) as u64);
        let fields = [salt, low, high, id, bytes, node.get(), cluster.len() as u64];
        let mut copy = [0; SECTOR_BYTES];
        copy[..AT_VERSION].copy_from_slice(SEGMENT_MAGIC);
        put_u32(&mut copy, AT_VERSION, SHARED_FORMAT_VERSION);
        put_fields(&mut copy[AT_SEGMENT_FIELDS..], &fields);
        copy[AT_CLUSTER..][..cluster.len()].copy_from_slice(cluster.as_bytes());
        let crc = segment_crc(&copy);
        put_u32(&mut copy, AT_SEGMENT_CRC, crc);
        copy
    }

    /// `None` if the copy is damaged; the error is an unknown version.
    pub(crate) fn decode(copy: &[u8]) -> Option<Result<Self, u32>> {
        let is_whole = copy.len() == SECTOR_BYTES
            && copy.starts_with(SEGMENT_MAGIC)
            && u32_at(copy, AT_SEGMENT_CRC) == segment_crc(copy);
        if !is_whole {
            return None;
        }
        if u32_at(copy, AT_VERSION) != SHARED_FORMAT_VERSION {
            return Some(Err(u32_at(copy, AT_VERSION)));
        }
        let [salt, low, high, id, bytes, node, length] = fields(&copy[AT_SEGMENT_FIELDS..])?;
        let cluster = copy[AT_CLUSTER..].get(..usize::try_from(length).ok()?)?;
        let (node, cluster) = (NodeId::new(node)?, String::from_utf8(cluster.to_vec()).ok()?);
        let directory = u128::from(low) | u128::from(high) << 64;
        (bytes >= 2 * SECTOR).then_some(Ok(Self { salt, directory, id, bytes, node, cluster }))
    }

    /// The space for batches.
    pub(crate) const fn space(&self) -> Range<u64> {
        SECTOR..self.bytes - SECTOR
    }
}

fn segment_crc(copy: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&copy[..AT_SEGMENT_CRC]), &copy[AT_SEGMENT_FIELDS..])
}

fn put_fields(to: &mut [u8], fields: &[u64]) {
    fields.iter().enumerate().for_each(|(place, field)| put_u64(to, 8 * place, *field));
}

/// The first numbers in `bytes`, if there are so many.
pub(crate) fn fields<const N: usize>(bytes: &[u8]) -> Option<[u64; N]> {
    (bytes.len() >= 8 * N).then(|| std::array::from_fn(|place| u64_at(bytes, 8 * place)))
}

/// The row of one group in a batch.
#[derive(Clone, Debug)]
pub(crate) struct GroupRow<D, E> {
    pub(crate) group: GroupId,
    /// The vote and the last entry after the batch.
    pub(crate) hard_state: HardState,
    pub(crate) last: LogPosition,
    /// All else about the group, in whole words; empty if it is unchanged.
    pub(crate) details: D,
    pub(crate) entries: E,
}

/// A row from a disk, with its entries up to the first damaged one.
pub(crate) type ReadRow = GroupRow<Vec<u8>, Vec<Entry>>;

/// A batch before it has a place.
#[derive(Debug, Default)]
pub(crate) struct SharedBatch {
    table: Vec<u8>,
    records: Vec<u8>,
    is_seal: bool,
}

impl SharedBatch {
    /// The last batch of a segment, which says that there is a later one.
    pub(crate) fn seal() -> Self {
        Self { is_seal: true, ..Self::default() }
    }

    /// The most space that a batch takes if its records and twice its rows have this many bytes.
    pub(crate) const fn space_for(bytes: u64) -> u64 {
        bytes + 2 * (BATCH_HEADER_BYTES as u64 + SECTOR)
    }

    pub(crate) fn push<'a>(&mut self, row: GroupRow<&[u8], impl Iterator<Item = &'a Entry>>) {
        let GroupRow { group, hard_state, last, details, entries } = row;
        let start = self.records.len();
        for entry in entries {
            let offset = (self.records.len() - start) as u64;
            put_entry(&mut self.records, RECORD_SEED, offset, group, entry);
        }
        let (vote, records) =
            (hard_state.voted_for.map_or(0, NodeId::get), self.records.len() - start);
        let state = [group.0, hard_state.term.0, vote, last.index.0, last.term.0];
        let fields = state.into_iter().chain([records as u64, details.len() as u64]);
        fields.for_each(|field| self.table.extend_from_slice(&field.to_le_bytes()));
        self.table.extend_from_slice(details);
    }

    /// The bytes of a segment that the batch takes, with the copy of its table.
    pub(crate) fn space(&self) -> u64 {
        let (table, records) = (self.table.len() as u64, self.records.len() as u64);
        block_len(table + records) + block_len(table)
    }

    /// The batch and the copy of its table, each with its offset, for the two ends of `free`.
    pub(crate) fn encode(
        &self,
        salt: u64,
        sequence: u64,
        free: &Range<u64>,
    ) -> [(u64, Vec<u8>); 2] {
        let (table, records) = (self.table.len() as u64, self.records.len() as u64);
        let (front, back) = (free.start, free.end - block_len(table));
        let table_crc = crc32c::crc32c(&self.table).into();
        let fields = [sequence, front, back, table, records, table_crc, self.is_seal.into()];
        [(front, &self.records[..]), (back, &[])].map(|(offset, records)| {
            let length = block_len(table + records.len() as u64) as usize;
            let mut block = Vec::with_capacity(length);
            block.resize(BATCH_HEADER_BYTES, 0);
            block[..AT_BATCH_CRC].copy_from_slice(BATCH_MAGIC);
            put_fields(&mut block[AT_BATCH_FIELDS..], &fields);
            let crc = batch_crc(&block, salt, offset);
            put_u32(&mut block, AT_BATCH_CRC, crc);
            block.extend_from_slice(&self.table);
            block.extend_from_slice(records);
            block.resize(length, 0);
            scramble(salt, offset + BATCH_HEADER_BYTES as u64, &mut block[BATCH_HEADER_BYTES..]);
            (offset, block)
        })
    }
}

const fn block_len(content: u64) -> u64 {
    round_up(BATCH_HEADER_BYTES as u64 + content, SECTOR_BYTES)
}

fn batch_crc(block: &[u8], salt: u64, offset: u64) -> u32 {
    let fields = &block[AT_BATCH_FIELDS..BATCH_HEADER_BYTES];
    crc32c::crc32c_append(checksum_seed(salt, offset, 0), fields)
}

/// The header of a batch, which its copy repeats.
#[derive(Clone, Debug)]
struct SharedBatchHeader {
    sequence: u64,
    front: Range<u64>,
    back: Range<u64>,
    table_bytes: u64,
    records_bytes: u64,
    table_crc: u64,
    is_seal: bool,
}

/// The readable content of a segment.
#[derive(Debug, Default)]
pub(crate) struct ReadableContent {
    /// The batches whose table is known, by their numbers. A torn one at the end is left out.
    pub(crate) batches: BTreeMap<u64, Vec<ReadRow>>,
    /// The number of the last batch, torn or not.
    pub(crate) last: u64,
    /// Whether a sector of that batch or of its copy was never written.
    pub(crate) is_last_unfinished: bool,
    /// Whether every batch that may have been durable is among them.
    pub(crate) has_all_tables: bool,
    pub(crate) is_sealed: bool,
    /// The offset of the first damage, be it only to a copy.
    pub(crate) damaged_at: Option<u64>,
    /// The space that was free before the last of `batches`.
    pub(crate) tail_space: Range<u64>,
}

/// The last whole batch of a segment.
pub(crate) struct LastBatch {
    pub(crate) sequence: u64,
    pub(crate) rows: Vec<ReadRow>,
    /// The space that was free before it.
    pub(crate) space: Range<u64>,
}

impl ReadableContent {
    /// Whether the very last batch has no rows.
    pub(crate) fn has_sync_marker(&self) -> bool {
        self.batches.get(&self.last).is_some_and(Vec::is_empty)
    }

    pub(crate) fn tail(&self) -> LastBatch {
        let last = self.batches.last_key_value();
        let (sequence, rows) = last.map_or_default(|(sequence, rows)| (*sequence, rows.clone()));
        LastBatch { sequence, rows, space: self.tail_space.clone() }
    }
}

/// The bytes of a segment, which may be fewer than its header says.
pub(crate) struct SharedSegmentReader<'a> {
    pub(crate) header: &'a SharedSegmentHeader,
    pub(crate) bytes: &'a [u8],
}

impl SharedSegmentReader<'_> {
    /// Each batch is written when the one before it is durable, and the first one before the segment
    /// has its name. So only the last of several can be torn, and then a sector of it is still zeros.
    pub(crate) fn read(&self) -> ReadableContent {
        let (headers, mut free) = (self.batch_headers(), self.header.space());
        let last = headers.keys().next_back().copied();
        let mut content = ReadableContent {
            last: last.unwrap_or_default(),
            has_all_tables: last.is_some(),
            ..ReadableContent::default()
        };
        let mut expected = 0;
        for (&sequence, header) in &headers {
            if header.front.start < free.start || header.back.end > free.end {
                (content.has_all_tables, content.damaged_at) = (false, Some(header.front.start));
                continue;
            }
            let (rows, has_entries, has_both_tables) = self.read_batch(header);
            let is_unfinished = Some(sequence) == last
                && sequence > 0
                && [&header.front, &header.back]
                    .into_iter()
                    .any(|it| self.has_unwritten_sector(it));
            if sequence != expected || !(is_unfinished || has_entries && has_both_tables) {
                content.damaged_at.get_or_insert(free.start);
            }
            content.is_last_unfinished = is_unfinished;
            content.has_all_tables &= sequence == expected;
            (free, expected) = (header.front.end..header.back.start, sequence.saturating_add(1));
            match rows {
                _ if is_unfinished && !has_entries => {}
                Some(rows) => {
                    content.batches.insert(sequence, rows);
                    content.tail_space = header.front.start..header.back.end;
                }
                None => content.has_all_tables = false,
            }
            // The next segment was durable before this was written.
            content.is_sealed |= header.is_seal;
        }
        // A later batch that has lost both of its headers.
        let is_written = |at: u64| !self.slice(&(at..at + SECTOR)).is_some_and(is_unwritten);
        if !free.is_empty() && is_written(free.start) && is_written(free.end - SECTOR) {
            content.has_all_tables = false;
        }
        if !content.has_all_tables {
            content.damaged_at.get_or_insert(free.start);
        }
        content
    }

    fn slice(&self, range: &Range<u64>) -> Option<&[u8]> {
        self.bytes.get(usize::try_from(range.start).ok()?..usize::try_from(range.end).ok()?)
    }

    fn has_unwritten_sector(&self, block: &Range<u64>) -> bool {
        self.slice(block).is_some_and(|it| it.chunks(SECTOR_BYTES).any(is_unwritten))
    }

    fn batch_headers(&self) -> BTreeMap<u64, SharedBatchHeader> {
        let offsets = (SECTOR..self.bytes.len() as u64).step_by(SECTOR_BYTES);
        offsets.filter_map(|at| self.batch_header_at(at)).map(|it| (it.sequence, it)).collect()
    }

    fn batch_header_at(&self, offset: u64) -> Option<SharedBatchHeader> {
        let bytes = self.slice(&(offset..offset + BATCH_HEADER_BYTES as u64))?;
        if !bytes.starts_with(BATCH_MAGIC)
            || u32_at(bytes, AT_BATCH_CRC) != batch_crc(bytes, self.header.salt, offset)
        {
            return None;
        }
        let [sequence, front, back, table_bytes, records_bytes, table_crc, is_seal] =
            fields(&bytes[AT_BATCH_FIELDS..])?;
        if [front, back, table_bytes, records_bytes].iter().any(|it| *it > u64::MAX / 8) {
            return None;
        }
        let (front, back) = (
            front..front + block_len(table_bytes + records_bytes),
            back..back + block_len(table_bytes),
        );
        let is_possible =
            front.end <= back.start && (front.start | back.start).is_multiple_of(SECTOR);
        let is_seal = is_seal != 0;
        let header = SharedBatchHeader {
            sequence,
            front,
            back,
            table_bytes,
            records_bytes,
            table_crc,
            is_seal,
        };
        is_possible.then_some(header)
    }

    fn unscrambled(&self, offset: u64, length: u64) -> Option<Vec<u8>> {
        let mut bytes = self.slice(&(offset..offset + length))?.to_vec();
        scramble(self.header.salt, offset, &mut bytes);
        Some(bytes)
    }

    /// The rows if they are known, whether all their entries are, and whether both copies of the table are whole.
    fn read_batch(&self, header: &SharedBatchHeader) -> (Option<Vec<ReadRow>>, bool, bool) {
        let [front, back] = [header.front.start, header.back.start].map(|offset| {
            let table = self.unscrambled(offset + BATCH_HEADER_BYTES as u64, header.table_bytes);
            let table = table.filter(|it| u64::from(crc32c::crc32c(it)) == header.table_crc);
            (table.is_some() && self.batch_header_at(offset).is_some(), table)
        });
        let rows = front.1.or(back.1).and_then(|table| self.read_rows(header, &table));
        let (rows, has_all_entries) = rows.unzip();
        (rows, has_all_entries == Some(true), front.0 && back.0)
    }

    /// The rows, and whether all of their entries are intact.
    fn read_rows(
        &self,
        header: &SharedBatchHeader,
        mut table: &[u8],
    ) -> Option<(Vec<ReadRow>, bool)> {
        let (mut rows, mut is_whole) = (Vec::new(), true);
        let mut offset = header.front.start + BATCH_HEADER_BYTES as u64 + header.table_bytes;
        let end = offset + header.records_bytes;
        while !table.is_empty() {
            let [group, term, vote, index, last_term, records, details] = fields(table)?;
            if records > end - offset || !(records | details | offset).is_multiple_of(8) {
                return None;
            }
            let (details, rest) =
                table[ROW_BYTES as usize..].split_at_checked(usize::try_from(details).ok()?)?;
            // In a buffer of their own: an idle group must not keep those of others in memory.
            let bytes = Bytes::from(self.unscrambled(offset, records).unwrap_or_default());
            let (mut entries, mut at) = (Vec::new(), 0);
            while let Ok((own, Record::Entry(entry), next)) =
                read_record(&bytes, at, RECORD_SEED, at as u64)
                && own.0 == group
            {
                entries.push(entry);
                at = next;
            }
            is_whole &= at as u64 == records;
            rows.push(GroupRow {
                group: GroupId(group),
                hard_state: HardState { term: Term(term), voted_for: NodeId::new(vote) },
                last: LogPosition::new(Term(last_term), LogIndex(index)),
                details: details.to_vec(),
                entries,
            });
            (table, offset) = (rest, offset + records);
        }
        Some((rows, is_whole))
    }
}
