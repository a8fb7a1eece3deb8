//! The records of idempotency keys, packed, in the order in which they came.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::BufMut;
use raft_state_machine::{LogIndex, LogPosition, Term, Timestamp};

use super::{Decision, KEY_CHARACTERS_MAX, PackedKey, is_import_key};
use crate::encoding::codec::{self, DecodeError, Reader};
use crate::reply::{Outcome, Receipt};
use crate::types::Score;

/// The record of an idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Record<'a> {
    pub(super) key: PackedKey<'a>,
    pub(super) fingerprint: u128,
    /// The time of the decision, by the leader's clock.
    pub(super) timestamp: Timestamp,
    pub(super) decision: Decision,
}

impl Record<'_> {
    pub(super) fn is_of_import(&self) -> bool {
        let mut is_of_import = false;
        self.key.with_unpacked_text(|key| is_of_import = is_import_key(key));
        is_of_import
    }

    /// Appends key, fingerprint, timestamp, term, index and outcome, in the format of a snapshot.
    pub(crate) fn encode_into(&self, bytes: &mut impl BufMut) {
        self.key.write_unpacked_text(bytes);
        encode_record_value(bytes, self.fingerprint, self.timestamp, self.decision);
    }
}

/// Appends the part of [`Record::encode_into`] that follows the key.
pub(super) fn encode_record_value(
    bytes: &mut impl BufMut,
    fingerprint: u128,
    timestamp: Timestamp,
    Decision { position, outcome }: Decision,
) {
    bytes.put_u128_le(fingerprint);
    bytes.put_u64_le(timestamp.0);
    bytes.put_u64_le(position.term.0);
    bytes.put_u64_le(position.index.0);
    outcome.encode_into(bytes);
}

/// The size of a chunk. All chunks have the same size, so that the memory of a dropped one fits the
/// next.
const CHUNK_BYTES: usize = 1 << 16;
/// The maximum size of a record: the longest key, its length, a fingerprint, three numbers, and an
/// outcome with four.
const RECORD_BYTES_MAX: usize = KEY_CHARACTERS_MAX + 1 + 16 + 3 * 10 + 1 + 4 * 10;
/// The maximum number of records. Record numbers have room for this many of the longest ones.
pub(super) const RECORDS_MAX: usize =
    (1 << 16) * ((CHUNK_BYTES - RECORD_BYTES_MAX) / RECORD_BYTES_MAX);

/// The records, the oldest first. The number of a record is its place: the number of its chunk,
/// which wraps after 65,535, and the offset of its first byte there. The time of a clone depends on
/// the number of chunks, each with about a thousand records.
#[derive(Clone, Debug, Default)]
pub(crate) struct Records {
    len: usize,
    /// The number of the first chunk.
    first: u16,
    /// The offset of the oldest record in the first chunk.
    oldest: usize,
    chunks: VecDeque<Arc<Chunk>>,
}

/// Consecutive records. Their timestamps and positions are stored as differences from those of the
/// first record, which are small and take few bytes.
#[derive(Clone, Debug)]
struct Chunk {
    timestamp: Timestamp,
    position: LogPosition,
    bytes: Vec<u8>,
}

impl Records {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// The memory of the records.
    pub(super) fn memory_bytes(&self) -> usize {
        self.chunks.len() * CHUNK_BYTES
    }

    /// All records, the oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Record<'_>> {
        let begins = std::iter::once(self.oldest).chain(std::iter::repeat(0));
        self.chunks.iter().zip(begins).flat_map(|(chunk, mut begin)| {
            std::iter::from_fn(move || {
                let (record, end) = chunk.read(begin)?;
                begin = end;
                Some(record)
            })
        })
    }

    /// Adds a record and returns its number.
    pub(super) fn push(&mut self, record: &Record<'_>) -> u32 {
        if self.chunks.back().is_none_or(|chunk| !chunk.has_room_for_record()) {
            assert!(self.chunks.len() <= usize::from(u16::MAX), "`RECORDS_MAX` is less than that");
            self.chunks.push_back(Arc::new(Chunk::new(record)));
        }
        let last = self.chunks.len() - 1;
        let begin = Arc::make_mut(&mut self.chunks[last]).push(record);
        self.len += 1;
        self.record_number(last, begin)
    }

    /// The oldest record and its number.
    pub(super) fn oldest(&self) -> Option<(u32, Record<'_>)> {
        let (record, _) = self.chunks.front()?.read(self.oldest)?;
        Some((self.record_number(0, self.oldest), record))
    }

    pub(super) fn drop_oldest(&mut self) {
        let Some(chunk) = self.chunks.front() else { return };
        let Some((_, end)) = chunk.read(self.oldest) else { return };
        self.len -= 1;
        self.oldest = end;
        if end == chunk.bytes.len() {
            self.chunks.pop_front();
            self.first = self.first.wrapping_add(1);
            self.oldest = 0;
        }
    }

    /// Whether the record with this number has this key.
    pub(super) fn has_key_at(&self, number: u32, key: PackedKey<'_>) -> bool {
        let (chunk, begin) = self.locate(number);
        let bytes = chunk.and_then(|chunk| chunk.bytes.get(begin..));
        bytes.is_some_and(|bytes| bytes.starts_with(key.bytes()))
    }

    /// The record with a number that [`push`](Self::push) returned, until it is dropped.
    pub(super) fn get(&self, number: u32) -> Option<Record<'_>> {
        let (chunk, begin) = self.locate(number);
        Some(chunk?.read(begin)?.0)
    }

    fn record_number(&self, chunk: usize, begin: usize) -> u32 {
        let chunk = self.first.wrapping_add(chunk as u16);
        u32::from(chunk) << 16 | begin as u32
    }

    fn locate(&self, number: u32) -> (Option<&Chunk>, usize) {
        let chunk = ((number >> 16) as u16).wrapping_sub(self.first);
        (self.chunks.get(usize::from(chunk)).map(|chunk| &**chunk), (number & 0xffff) as usize)
    }
}

impl Chunk {
    /// Creates an empty chunk whose first record will be this one.
    fn new(first: &Record<'_>) -> Self {
        let Record { timestamp, decision: Decision { position, .. }, .. } = *first;
        Self { timestamp, position, bytes: Vec::new() }
    }

    fn has_room_for_record(&self) -> bool {
        self.bytes.len() + RECORD_BYTES_MAX <= CHUNK_BYTES
    }

    /// Appends a record, for which there must be room, and returns its offset.
    fn push(&mut self, record: &Record<'_>) -> usize {
        let Record { key, fingerprint, timestamp, decision: Decision { position, outcome } } =
            record;
        let bytes = &mut self.bytes;
        let begin = bytes.len();
        // A new chunk has no capacity, and neither has one that was copied because a clone shares
        // it.
        bytes.reserve_exact(CHUNK_BYTES - begin);
        bytes.extend_from_slice(key.bytes());
        bytes.put_u128_le(*fingerprint);
        // The differences wrap, because only the log ensures that the numbers rise.
        codec::put_varint(bytes, timestamp.0.wrapping_sub(self.timestamp.0));
        codec::put_varint(bytes, position.term.0.wrapping_sub(self.position.term.0));
        codec::put_varint(bytes, position.index.0.wrapping_sub(self.position.index.0));
        put_outcome(bytes, outcome);
        begin
    }

    /// The record at this offset, and the offset of its end; `None` at the end of the chunk.
    fn read(&self, begin: usize) -> Option<(Record<'_>, usize)> {
        let bytes = self.bytes.get(begin..).filter(|bytes| !bytes.is_empty())?;
        Some(self.read_record(bytes).expect("it is read as it was written"))
    }

    fn read_record<'a>(&self, bytes: &'a [u8]) -> Result<(Record<'a>, usize), DecodeError> {
        let (key, rest) = PackedKey::parse_prefix(bytes).ok_or(DecodeError::Damaged("no key"))?;
        let mut reader = Reader(rest);
        let fingerprint = reader.u128()?;
        let timestamp = Timestamp(self.timestamp.0.wrapping_add(reader.varint()?));
        let term = Term(self.position.term.0.wrapping_add(reader.varint()?));
        let index = LogIndex(self.position.index.0.wrapping_add(reader.varint()?));
        let outcome = read_outcome(&mut reader)?;
        let decision = Decision { position: LogPosition::new(term, index), outcome };
        let end = self.bytes.len() - reader.0.len();
        Ok((Record { key, fingerprint, timestamp, decision }, end))
    }
}

const ADDED: u8 = 0;
const ADDED_NEW: u8 = 1;
const OUT_OF_BOUNDS: u8 = 2;
const UNKNOWN_BOARD: u8 = 3;
const KEY_REUSED: u8 = 4;
const UNREADABLE: u8 = 5;
const NOT_IMPROVED: u8 = 6;
const NOT_IMPROVED_NEW: u8 = 7;
/// Any other outcome, in the format of a reply.
const OTHER: u8 = 8;

/// Appends an outcome in as few bytes as its numbers need: a vote of a few points takes about ten.
pub(super) fn put_outcome(bytes: &mut Vec<u8>, outcome: &Outcome) {
    match outcome {
        Outcome::Added(receipt) => put_receipt(bytes, [ADDED, ADDED_NEW], receipt),
        Outcome::NotImproved(receipt) => {
            put_receipt(bytes, [NOT_IMPROVED, NOT_IMPROVED_NEW], receipt);
        }
        Outcome::OutOfBounds { score, delta } => {
            bytes.push(OUT_OF_BOUNDS);
            put_zigzag(bytes, score.get());
            put_zigzag(bytes, delta.get());
        }
        Outcome::UnknownBoard => bytes.push(UNKNOWN_BOARD),
        Outcome::KeyReused => bytes.push(KEY_REUSED),
        Outcome::Unreadable => bytes.push(UNREADABLE),
        Outcome::Refused(_)
        | Outcome::BoardCreated
        | Outcome::BoardChanged
        | Outcome::BoardDeleted
        | Outcome::PlayerRemoved { .. }
        | Outcome::PlayerRenamed { .. } => {
            bytes.push(OTHER);
            outcome.encode_into(bytes);
        }
    }
}

fn put_receipt(bytes: &mut Vec<u8>, [kind, kind_of_new]: [u8; 2], receipt: &Receipt) {
    let Receipt { previous, score, rank, of } = receipt;
    bytes.push(if previous.is_some() { kind } else { kind_of_new });
    put_zigzag(bytes, score.get());
    if let Some(previous) = previous {
        put_zigzag(bytes, score.get() - previous.get());
    }
    codec::put_varint(bytes, *rank);
    codec::put_varint(bytes, *of);
}

/// Reads an outcome that [`put_outcome`] wrote. Refuses any other way to write the same one.
pub(super) fn read_outcome(reader: &mut Reader<'_>) -> Result<Outcome, DecodeError> {
    let score = |number| Score::new(number).ok_or(DecodeError::Damaged("no score"));
    Ok(match reader.u8()? {
        kind @ (ADDED | ADDED_NEW | NOT_IMPROVED | NOT_IMPROVED_NEW) => {
            let now = read_zigzag(reader)?;
            let previous = match kind {
                ADDED | NOT_IMPROVED => Some(score(now.wrapping_sub(read_zigzag(reader)?))?),
                _ => None,
            };
            let (rank, of) = (reader.varint()?, reader.varint()?);
            let receipt = Receipt { previous, score: score(now)?, rank, of };
            match kind {
                ADDED | ADDED_NEW => Outcome::Added(receipt),
                _ => Outcome::NotImproved(receipt),
            }
        }
        OUT_OF_BOUNDS => Outcome::OutOfBounds {
            score: score(read_zigzag(reader)?)?,
            delta: score(read_zigzag(reader)?)?,
        },
        UNKNOWN_BOARD => Outcome::UnknownBoard,
        KEY_REUSED => Outcome::KeyReused,
        UNREADABLE => Outcome::Unreadable,
        OTHER => match Outcome::read(reader)? {
            Outcome::Added(_)
            | Outcome::NotImproved(_)
            | Outcome::OutOfBounds { .. }
            | Outcome::UnknownBoard
            | Outcome::KeyReused
            | Outcome::Unreadable => {
                return Err(DecodeError::Damaged("an outcome is not packed as here"));
            }
            other => other,
        },
        kind => return Err(DecodeError::UnknownKind(kind)),
    })
}

/// Appends a signed number with its sign in the last bit, so that small numbers are short on both
/// sides of 0.
fn put_zigzag(bytes: &mut Vec<u8>, number: i64) {
    codec::put_varint(bytes, (number << 1 ^ number >> 63).cast_unsigned());
}

fn read_zigzag(reader: &mut Reader<'_>) -> Result<i64, DecodeError> {
    let number = reader.varint()?;
    Ok((number >> 1).cast_signed() ^ -(number & 1).cast_signed())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::reply::tests::arb_outcome;

    type OwnedRecord = (String, u128, u64, (u64, u64), Outcome);

    fn arb_record() -> impl Strategy<Value = OwnedRecord> {
        (
            "[ -~]{1,128}|lb-[0-9a-f]{32}",
            any::<u128>(),
            any::<u64>(),
            any::<(u64, u64)>(),
            arb_outcome(),
        )
    }

    fn with_borrowed_record<T>(known: &OwnedRecord, take: impl FnOnce(&Record<'_>) -> T) -> T {
        let (key, fingerprint, timestamp, (term, index), outcome) = known;
        let position = LogPosition::new(Term(*term), LogIndex(*index));
        let decision = Decision { position, outcome: *outcome };
        let (fingerprint, timestamp) = (*fingerprint, Timestamp(*timestamp));
        PackedKey::with_packed(key, |key| take(&Record { key, fingerprint, timestamp, decision }))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_size::share(64)))]

        /// Uses several chunks, whose numbers wrap on the way.
        #[test]
        fn packed_records_match_queue_model(known in prop::collection::vec(arb_record(), 50..100), kept in 0_usize..4_000) {
            let mut records = Records { first: u16::MAX - 1, ..Records::default() };
            let mut twin = VecDeque::new();
            for known in known.iter().cycle().take(5_000) {
                twin.push_back((with_borrowed_record(known, |record| records.push(record)), known));
                if twin.len() > kept {
                    twin.pop_front();
                    records.drop_oldest();
                }
                prop_assert_eq!(records.len(), twin.len());
                let oldest = records.oldest();
                prop_assert_eq!(oldest.map(|(number, _)| number), twin.front().map(|first| first.0));
            }
            let before = records.clone();
            with_borrowed_record(&known[0], |record| records.push(record));
            prop_assert_eq!(before.iter().count(), twin.len());
            for (record, (number, known)) in before.iter().zip(twin) {
                with_borrowed_record(known, |known| {
                    prop_assert_eq!(&record, known);
                    prop_assert_eq!(records.get(number), Some(*known));
                    prop_assert!(records.has_key_at(number, known.key));
                    Ok(())
                })?;
            }
        }
    }
}
