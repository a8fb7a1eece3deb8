//! A batch: the records that are written together, and become durable with one sync.
//!
//! A batch has a plain header, the scrambled records with padding to whole sectors, and a plain
//! trailer. The trailer ends with the chain value, which is also the checksum of the whole batch.
//!
//! Header and trailer both contain the end state, each with its own checksum. So the vote and the
//! last entry are known as long as one of the two is readable, whatever happens to the records.

use bytes::Bytes;
use raft_core::{Entry, GroupId, HardState, LogBase, LogIndex, LogPosition, NodeId, Term};

use super::record::{self, ChecksumSeed, Record};
use super::{SECTOR_BYTES, checksum_seed, put_u32, put_u64, round_up, scramble, u32_at, u64_at};

pub(crate) const BATCH_HEADER_BYTES: usize = 96;
pub(crate) const TRAILER_BYTES: usize = 56;

const BATCH_MAGIC: u32 = u32::from_le_bytes(*b"BTCH");
const TRAILER_MAGIC: u32 = u32::from_le_bytes(*b"DONE");

const AT_MAGIC: usize = 0;
const AT_CRC: usize = 4;
const AT_LENGTH: usize = 8;
const AT_RECORDS: usize = 12;
const AT_SEQUENCE: usize = 16;
const AT_OFFSET: usize = 24;
const AT_DURABLE_OFFSET: usize = 32;
const AT_BODY_BYTES: usize = 40;
const AT_PREVIOUS_CHAIN: usize = 44;
const AT_SEGMENT: usize = 48;
const AT_OUTCOME: usize = 56;

const AT_TRAILER_SEQUENCE: usize = 8;
const AT_TRAILER_OUTCOME: usize = 16;
const AT_TRAILER_CHAIN: usize = TRAILER_BYTES - 4;

/// The length of a batch whose records take this many bytes.
pub(crate) const fn batch_encoded_len(records: u64) -> u64 {
    round_up((BATCH_HEADER_BYTES + TRAILER_BYTES) as u64 + records, SECTOR_BYTES)
}

/// The state of the log after a batch: the vote, and the last entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EndState {
    pub(crate) hard_state: HardState,
    pub(crate) last: LogPosition,
}

impl EndState {
    fn encode_at(&self, bytes: &mut [u8], at: usize) {
        put_u64(bytes, at, self.hard_state.term.0);
        put_u64(bytes, at + 8, self.hard_state.voted_for.map_or(0, NodeId::get));
        put_u64(bytes, at + 16, self.last.index.0);
        put_u64(bytes, at + 24, self.last.term.0);
    }

    fn decode_at(bytes: &[u8], at: usize) -> Self {
        Self {
            hard_state: HardState {
                term: Term(u64_at(bytes, at)),
                voted_for: NodeId::new(u64_at(bytes, at + 8)),
            },
            last: LogPosition::new(Term(u64_at(bytes, at + 24)), LogIndex(u64_at(bytes, at + 16))),
        }
    }
}

/// The place of a batch in its segment, and its link to the batch before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchPlacement {
    /// The random number of the segment.
    pub(crate) salt: u64,
    /// The segment.
    pub(crate) segment: u64,
    /// The offset of the batch in the segment.
    pub(crate) offset: u64,
    /// The number of batches before it in the segment.
    pub(crate) sequence: u64,
    /// The chain value of the batch before it, or of the segment's header.
    pub(crate) previous_chain: u32,
    /// Everything in the segment before this offset was durable when the batch was written: the end
    /// of the last batch whose sync had returned.
    pub(crate) durable_offset: u64,
}

impl BatchPlacement {
    fn record_seed(&self) -> ChecksumSeed {
        ChecksumSeed { salt: self.salt, chain: self.previous_chain }
    }

    fn batch_seed(&self) -> u32 {
        checksum_seed(self.salt, self.offset, self.previous_chain)
    }
}

/// Builds one batch in a reused buffer.
pub(crate) struct Encoder<'b> {
    out: &'b mut Vec<u8>,
    frame: BatchPlacement,
    records: u32,
}

impl<'b> Encoder<'b> {
    /// Begins an empty batch, and clears `out`.
    pub(crate) fn new(out: &'b mut Vec<u8>, frame: BatchPlacement) -> Self {
        out.clear();
        out.resize(BATCH_HEADER_BYTES, 0);
        Self { out, frame, records: 0 }
    }

    fn begin_record(&mut self) -> (&mut Vec<u8>, ChecksumSeed, u64) {
        self.records += 1;
        let offset = self.frame.offset + self.out.len() as u64;
        (&mut *self.out, self.frame.record_seed(), offset)
    }

    pub(crate) fn put_hard_state(&mut self, group: GroupId, state: HardState) {
        let (out, salting, offset) = self.begin_record();
        record::put_hard_state(out, salting, offset, group, state);
    }

    pub(crate) fn put_truncate(&mut self, group: GroupId, from: LogIndex) {
        let (out, salting, offset) = self.begin_record();
        record::put_truncate(out, salting, offset, group, from);
    }

    pub(crate) fn put_entry(&mut self, group: GroupId, entry: &Entry) {
        let (out, salting, offset) = self.begin_record();
        record::put_entry(out, salting, offset, group, entry);
    }

    pub(crate) fn put_seal(&mut self, group: GroupId, next: u64) {
        let (out, salting, offset) = self.begin_record();
        record::put_seal(out, salting, offset, group, next);
    }

    pub(crate) fn put_snapshot_reset(&mut self, group: GroupId, base: &LogBase) {
        let (out, salting, offset) = self.begin_record();
        record::put_snapshot_reset_record(out, salting, offset, group, base);
    }

    pub(crate) fn put_compaction(&mut self, group: GroupId, base: &LogBase) {
        let (out, salting, offset) = self.begin_record();
        record::put_compaction_record(out, salting, offset, group, base);
    }

    pub(crate) fn put_record(&mut self, group: GroupId, record: &Record) {
        match record {
            Record::Reset(base) => self.put_snapshot_reset(group, base),
            Record::Compacted(base) => self.put_compaction(group, base),
            Record::HardState(state) => self.put_hard_state(group, *state),
            Record::Truncate(from) => self.put_truncate(group, *from),
            Record::Entry(entry) => self.put_entry(group, entry),
            Record::Seal(next) => self.put_seal(group, *next),
        }
    }

    /// Completes the batch in the buffer, with the state of the log after it. Returns the chain
    /// value for the next batch.
    pub(crate) fn finish(self, outcome: EndState) -> u32 {
        let Self { out, frame, records } = self;
        let body = out.len() - BATCH_HEADER_BYTES;
        let end = (out.len() + TRAILER_BYTES).next_multiple_of(SECTOR_BYTES);
        out.resize(end, 0);
        let as_u32 = |bytes| u32::try_from(bytes).expect("the log bounds a batch below 4 GiB");
        put_u32(out, AT_MAGIC, BATCH_MAGIC);
        put_u32(out, AT_LENGTH, as_u32(end));
        put_u32(out, AT_RECORDS, records);
        put_u64(out, AT_SEQUENCE, frame.sequence);
        put_u64(out, AT_OFFSET, frame.offset);
        put_u64(out, AT_DURABLE_OFFSET, frame.durable_offset);
        put_u32(out, AT_BODY_BYTES, as_u32(body));
        put_u32(out, AT_PREVIOUS_CHAIN, frame.previous_chain);
        put_u64(out, AT_SEGMENT, frame.segment);
        outcome.encode_at(out, AT_OUTCOME);
        let crc = header_crc(out, frame.salt, frame.offset);
        put_u32(out, AT_CRC, crc);
        let scrambled = BATCH_HEADER_BYTES..end - TRAILER_BYTES;
        scramble(frame.salt, frame.offset + BATCH_HEADER_BYTES as u64, &mut out[scrambled]);
        let start = end - TRAILER_BYTES;
        let trailer = &mut out[start..];
        put_u32(trailer, AT_MAGIC, TRAILER_MAGIC);
        put_u64(trailer, AT_TRAILER_SEQUENCE, frame.sequence);
        outcome.encode_at(trailer, AT_TRAILER_OUTCOME);
        let crc = trailer_crc(trailer, frame.salt, frame.offset + start as u64);
        put_u32(trailer, AT_CRC, crc);
        let chain = crc32c::crc32c_append(frame.batch_seed(), &out[..end - 4]);
        put_u32(out, end - 4, chain);
        chain
    }
}

/// The checksum of a batch header. Its seed leaves out the chain, because a header must be
/// recognizable when the batch before it is damaged. Instead the header contains the expected chain
/// value.
fn header_crc(header: &[u8], salt: u64, offset: u64) -> u32 {
    crc32c::crc32c_append(checksum_seed(salt, offset, 0), &header[AT_LENGTH..BATCH_HEADER_BYTES])
}

/// The trailer's own checksum, so that the trailer is valid even if the rest of the batch is
/// damaged.
fn trailer_crc(trailer: &[u8], salt: u64, offset: u64) -> u32 {
    let outcome = &trailer[AT_TRAILER_SEQUENCE..AT_TRAILER_CHAIN];
    crc32c::crc32c_append(checksum_seed(salt, offset, 0), outcome)
}

/// Reads a trailer at `offset` of the segment. Returns the number and the outcome of its batch, if
/// it is valid.
pub(crate) fn read_trailer(
    trailer: &[u8; TRAILER_BYTES],
    salt: u64,
    offset: u64,
) -> Option<(u64, EndState)> {
    let is_trailer = u32_at(trailer, AT_MAGIC) == TRAILER_MAGIC
        && u32_at(trailer, AT_CRC) == trailer_crc(trailer, salt, offset);
    is_trailer.then(|| {
        (u64_at(trailer, AT_TRAILER_SEQUENCE), EndState::decode_at(trailer, AT_TRAILER_OUTCOME))
    })
}

/// A batch header with a valid checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchHeader {
    pub(crate) frame: BatchPlacement,
    /// The length of the whole batch, header and trailer included.
    pub(crate) length: u64,
    pub(crate) records: u32,
    pub(crate) outcome: EndState,
    body: u64,
}

impl BatchHeader {
    /// Reads the header at the start of `bytes`, if it is valid for this offset of the segment.
    pub(crate) fn read(bytes: &[u8], salt: u64, segment: u64, offset: u64) -> Option<Self> {
        let header = bytes.get(..BATCH_HEADER_BYTES)?;
        let is_header = u32_at(header, AT_MAGIC) == BATCH_MAGIC
            && u32_at(header, AT_CRC) == header_crc(header, salt, offset)
            && u64_at(header, AT_OFFSET) == offset
            && u64_at(header, AT_SEGMENT) == segment;
        is_header.then(|| Self {
            frame: BatchPlacement {
                salt,
                segment,
                offset,
                sequence: u64_at(header, AT_SEQUENCE),
                previous_chain: u32_at(header, AT_PREVIOUS_CHAIN),
                durable_offset: u64_at(header, AT_DURABLE_OFFSET),
            },
            length: u64::from(u32_at(header, AT_LENGTH)),
            records: u32_at(header, AT_RECORDS),
            outcome: EndState::decode_at(header, AT_OUTCOME),
            body: u64::from(u32_at(header, AT_BODY_BYTES)),
        })
    }

    /// Whether the lengths in the header agree, as in every batch that was written.
    pub(crate) fn has_consistent_lengths(&self) -> bool {
        self.length == batch_encoded_len(self.body)
            && self.frame.durable_offset <= self.frame.offset
    }

    /// The chain value of the batch, if `bytes`, the whole batch, matches it.
    pub(crate) fn verify_checksum(&self, bytes: &[u8]) -> Option<u32> {
        let end = bytes.len().checked_sub(4)?;
        let chain = crc32c::crc32c_append(self.frame.batch_seed(), &bytes[..end]);
        (u32_at(bytes, end) == chain).then_some(chain)
    }

    /// The records, with their groups. All command payloads of the batch share one buffer.
    ///
    /// # Errors
    /// The fault in the first damaged or invalid record.
    pub(crate) fn decode_records(&self, bytes: &[u8]) -> Result<Vec<(GroupId, Record)>, String> {
        let start = BATCH_HEADER_BYTES;
        let length = usize::try_from(self.body).map_err(|_| "the batch is too long".to_owned())?;
        let Some(body) = bytes.get(start..start + length) else {
            return Err("the batch is cut off".to_owned());
        };
        let mut body = body.to_vec();
        scramble(self.frame.salt, self.frame.offset + start as u64, &mut body);
        let body = Bytes::from(body);
        // The count does not reserve memory: a wrong one must not allocate any.
        let mut records = Vec::new();
        let mut at = 0;
        while at < body.len() {
            let offset = self.frame.offset + (start + at) as u64;
            let (group, record, next) =
                record::read_record(&body, at, self.frame.record_seed(), offset)?;
            records.push((group, record));
            at = next;
        }
        if records.len() != self.records as usize {
            return Err("a batch holds another number of records than it says".to_owned());
        }
        Ok(records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FRAME: BatchPlacement = BatchPlacement {
        salt: 7,
        segment: 1,
        offset: 4096,
        sequence: 3,
        previous_chain: 9,
        durable_offset: 2048,
    };

    /// The header of a batch with one record and these bytes at `at`, with a valid checksum.
    fn patched_header(at: usize, bytes: &[u8]) -> BatchHeader {
        let mut out = Vec::new();
        let mut encoder = Encoder::new(&mut out, FRAME);
        encoder.put_truncate(GroupId(0), LogIndex(5));
        encoder.finish(EndState::default());
        out[at..at + bytes.len()].copy_from_slice(bytes);
        let crc = header_crc(&out, FRAME.salt, FRAME.offset);
        put_u32(&mut out, AT_CRC, crc);
        BatchHeader::read(&out, FRAME.salt, FRAME.segment, FRAME.offset).unwrap()
    }

    #[test]
    fn batch_header_needs_consistent_lengths_and_offsets() {
        let of_length =
            |length: u32| patched_header(AT_LENGTH, &length.to_le_bytes()).has_consistent_lengths();
        assert!(of_length(512));
        assert!(![0, 511, 513, 1024, u32::MAX].into_iter().any(of_length));
        // The largest body that fits into one sector with header and trailer.
        let of_body =
            |body: u32| patched_header(AT_BODY_BYTES, &body.to_le_bytes()).has_consistent_lengths();
        assert!([0, 48, 512 - 96 - 56].into_iter().all(of_body));
        assert!(![512 - 96 - 56 + 1, 512, u32::MAX].into_iter().any(of_body));
        // Nothing can be durable before it is written.
        let of_durable =
            |at: u64| patched_header(AT_DURABLE_OFFSET, &at.to_le_bytes()).has_consistent_lengths();
        assert!([0, 2048, FRAME.offset].into_iter().all(of_durable));
        assert!(![FRAME.offset + 1, u64::MAX].into_iter().any(of_durable));
    }
}
