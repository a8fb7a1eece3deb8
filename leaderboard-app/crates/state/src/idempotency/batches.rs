//! The results of requests with several scores: one record for each request, however many scores it
//! has. So an import does not push out the keys of other clients, and its scores take a fifth of
//! the memory of single ones. Small requests and large ones, such as those of imports, have separate
//! rooms: neither kind pushes out the other.

use std::sync::Arc;

use bytes::BufMut;
use raft_env::sim;
use raft_state_machine::{LogIndex, LogPosition};

use super::records::{put_outcome, read_outcome};
use super::watermarks::Watermark;
use super::{SMALL_MAX, is_import_key};
use crate::encoding::codec::{self, DecodeError, Reader};
use crate::encoding::digest::Digest;
use crate::hash_index::HashIndex;
use crate::ranking::sparse_array::SparseArray;
use crate::reply::Outcome;

/// The maximum size of all records of small requests, and of all records of large ones. Every node
/// needs the same ones. `docs/guarantees.md` says what they have room for.
const BYTES_MAX: [usize; 2] = [128 << 20, 64 << 20];
/// The size of a record without its key and its results.
const RECORD_BYTES: usize = 128;
/// More than either room has place for.
const SLOTS: u32 = (BYTES_MAX[0] / RECORD_BYTES) as u32;

/// The record of a request with several scores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Batch {
    pub(super) key: Box<str>,
    pub(super) fingerprint: u128,
    pub(super) position: LogPosition,
    /// Whether it has more than [`SMALL_MAX`] outcomes.
    is_large: bool,
    /// The outcomes of the scores in their order, packed.
    outcomes: Box<[u8]>,
}

impl Batch {
    pub(super) fn new(
        key: &str,
        fingerprint: u128,
        position: LogPosition,
        outcomes: &[Outcome],
    ) -> Self {
        let mut packed = Vec::with_capacity(16 * outcomes.len());
        for outcome in outcomes {
            put_outcome(&mut packed, outcome);
        }
        let is_large = outcomes.len() > SMALL_MAX;
        Self { key: key.into(), fingerprint, position, is_large, outcomes: packed.into() }
    }

    /// 0 for a small request, 1 for a large one.
    pub(super) const fn room(&self) -> usize {
        self.is_large as usize
    }

    /// The entry that decided the request.
    pub(crate) const fn position(&self) -> LogPosition {
        self.position
    }

    /// The outcome of each score.
    pub(crate) fn outcomes(&self) -> Vec<Outcome> {
        unpack_outcomes(&self.outcomes).expect("it was packed here, or checked")
    }

    /// Appends the key, the fingerprint, the term and index of the entry, and the packed outcomes
    /// after their length.
    pub(crate) fn encode_into(&self, bytes: &mut Vec<u8>) {
        codec::put_short_string(bytes, &self.key);
        bytes.put_u128_le(self.fingerprint);
        bytes.put_u64_le(self.position.term.0);
        bytes.put_u64_le(self.position.index.0);
        codec::put_varint_bytes(bytes, &self.outcomes);
    }

    /// Creates the record with these packed outcomes, if [`Batch::new`] could have packed them.
    pub(crate) fn from_packed(
        key: &str,
        fingerprint: u128,
        position: LogPosition,
        packed: &[u8],
    ) -> Result<Self, DecodeError> {
        let (mut reader, mut count) = (Reader(packed), 0);
        while !reader.0.is_empty() {
            read_outcome(&mut reader)?;
            count += 1;
        }
        if count == 0 {
            return Err(DecodeError::Damaged("a request has no results"));
        }
        let (key, outcomes) = (key.into(), packed.into());
        Ok(Self { key, fingerprint, position, is_large: count > SMALL_MAX, outcomes })
    }

    fn memory_bytes(&self) -> usize {
        RECORD_BYTES + self.key.len() + self.outcomes.len()
    }

    /// The bytes for the digest: `K`, and then those of [`Batch::encode_into`].
    pub(super) fn digest_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![b'K'];
        self.encode_into(&mut bytes);
        bytes
    }
}

fn unpack_outcomes(packed: &[u8]) -> Result<Vec<Outcome>, DecodeError> {
    let mut reader = Reader(packed);
    let mut outcomes = Vec::new();
    while !reader.0.is_empty() {
        outcomes.push(read_outcome(&mut reader)?);
    }
    Ok(outcomes)
}

/// The newest records of each kind, as many as [`BYTES_MAX`] has room for.
#[derive(Clone, Debug, Default)]
pub(crate) struct Batches {
    records: BatchRecords,
    numbers: HashIndex,
    digest: Digest,
    /// The watermark of each room.
    pub(super) watermarks: [Watermark; 2],
}

/// The records of both rooms. A clone takes O(1).
#[derive(Clone, Debug, Default)]
pub(crate) struct BatchRecords {
    slots: SparseArray<Option<Arc<Batch>>>,
    /// The room of small requests, and that of large ones.
    rooms: [RecordQueue; 2],
}

/// The records of one kind, which are numbered in the order in which they came.
#[derive(Clone, Copy, Debug, Default)]
struct RecordQueue {
    /// The number of the oldest record.
    first: u64,
    len: usize,
    bytes: usize,
}

impl BatchRecords {
    pub(crate) const fn len(&self) -> usize {
        self.rooms[0].len + self.rooms[1].len
    }

    /// An estimate of the memory of the records.
    pub(super) const fn memory_bytes(&self) -> usize {
        self.rooms[0].bytes + self.rooms[1].bytes + self.slots.memory_bytes()
    }

    /// The part of [`BatchRecords::memory_bytes`] that is for large requests.
    pub(crate) const fn large_batch_bytes(&self) -> usize {
        self.rooms[1].bytes
    }

    /// All records: those of small requests, and then those of large ones, each with the oldest
    /// first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Batch> {
        let slots_of = |(room, RecordQueue { first, len, .. }): (usize, RecordQueue)| {
            (first..first + len as u64).map(move |number| record_slot_index(room, number))
        };
        let slots = self.rooms.into_iter().enumerate().flat_map(slots_of);
        slots.filter_map(|slot| self.get(slot))
    }

    /// For each room, an upper bound for the entries of dropped records; at most `now`.
    pub(super) fn last_maybe_dropped(&self, now: LogIndex) -> [LogIndex; 2] {
        let small = self.iter().find(|it| !it.is_large && !is_import_key(&it.key));
        // Large records are never trimmed, so they are all in order, and one of them always stays.
        let large = self.get(record_slot_index(1, self.rooms[1].first));
        [(small, now), (large, LogIndex(0))].map(|(it, or)| it.map_or(or, |it| it.position.index))
    }

    fn get(&self, slot: u32) -> Option<&Batch> {
        self.slots.get(slot)?.as_deref()
    }
}

/// The slot of a record: its number modulo [`SLOTS`], and for a large request behind those of all
/// small ones.
fn record_slot_index(room: usize, number: u64) -> u32 {
    let slot = room as u64 * u64::from(SLOTS) + number % u64::from(SLOTS);
    u32::try_from(slot).expect("it is less than twice `SLOTS`")
}

impl Batches {
    pub(crate) const fn records(&self) -> &BatchRecords {
        &self.records
    }

    pub(super) const fn digest(&self) -> Digest {
        self.digest
    }

    /// The record of this key, whose hash is `hash`.
    pub(super) fn find(&self, hash: u64, key: &str) -> Option<&Batch> {
        let has_key = |slot| self.records.get(slot).is_some_and(|batch| *batch.key == *key);
        self.records.get(self.numbers.find(hash, has_key)?)
    }

    /// Adds the record of a new key, and drops the oldest ones that have no room beside it. `hash`
    /// computes the hash of a key.
    pub(super) fn push(&mut self, batch: Batch, hash: impl Fn(&str) -> u64) {
        let (room, bytes) = (batch.room(), batch.memory_bytes());
        let bytes_max = sim::cluster_knob("room for keys of batches", BYTES_MAX[room], 1024);
        while self.records.rooms[room].len > 0 && self.records.rooms[room].bytes + bytes > bytes_max
        {
            sim::probe("the key of a batch is dropped");
            self.evict_oldest(room, &hash);
        }
        let RecordQueue { first, len, .. } = self.records.rooms[room];
        let slot = record_slot_index(room, first + len as u64);
        self.digest.add(&batch.digest_bytes());
        self.numbers.insert(hash(&batch.key), slot);
        self.records.rooms[room].len += 1;
        self.records.rooms[room].bytes += bytes;
        self.records.slots.insert(slot, Some(Arc::new(batch)));
    }

    /// The first record of the small requests, unless it was decided after this entry.
    pub(super) fn oldest_small_if_at_or_before(&self, index: LogIndex) -> Option<&Batch> {
        let oldest = self.records.get(record_slot_index(0, self.records.rooms[0].first))?;
        (oldest.position.index <= index).then_some(oldest)
    }

    /// The part of [`IdempotencyTable::trim`](super::IdempotencyTable::trim) for small requests.
    pub(super) fn trim_small_batches(
        &mut self,
        through: LogIndex,
        count: u64,
        hash: impl Fn(&str) -> u64,
    ) {
        for _ in 0..count.min(self.records.rooms[0].len as u64) {
            let Some(oldest) = self.oldest_small_if_at_or_before(through) else { break };
            if is_import_key(&oldest.key) {
                let kept = oldest.clone();
                self.drop_oldest(0, &hash);
                self.push(kept, &hash);
            } else {
                self.evict_oldest(0, &hash);
            }
        }
    }

    /// Drops the oldest record for good.
    fn evict_oldest(&mut self, room: usize, hash: impl Fn(&str) -> u64) {
        if let Some(oldest) =
            self.records.get(record_slot_index(room, self.records.rooms[room].first))
        {
            self.watermarks[room].note_drop(oldest.position.index);
        }
        self.drop_oldest(room, hash);
    }

    fn drop_oldest(&mut self, room: usize, hash: impl Fn(&str) -> u64) {
        let slot = record_slot_index(room, self.records.rooms[room].first);
        if let Some(batch) = self.records.slots.take(slot) {
            self.digest.remove(&batch.digest_bytes());
            self.numbers.remove(hash(&batch.key), slot);
            self.records.rooms[room].bytes -= batch.memory_bytes();
        }
        self.records.rooms[room].first += 1;
        self.records.rooms[room].len -= 1;
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher as _, RandomState};

    use raft_state_machine::Term;

    use super::*;
    use crate::reply::Receipt;
    use crate::types::Score;

    fn sample_batch(key: &str, index: u64, outcomes: &[Outcome]) -> Batch {
        Batch::new(key, 7, LogPosition::new(Term(1), LogIndex(index)), outcomes)
    }

    #[test]
    #[ignore = "slow: left to the gate"]
    fn oldest_batches_are_evicted_at_memory_limit() {
        let hasher = RandomState::new();
        let hash = |key: &str| hasher.hash_one(key);
        let receipt = Receipt { previous: None, score: Score::MAX, rank: 1 << 40, of: 1 << 40 };
        let outcomes = vec![Outcome::Added(receipt); 1000];
        let mut batches = Batches::default();
        batches.push(sample_batch("small", 0, &outcomes[..SMALL_MAX]), hash);
        for number in 0..5_000 {
            batches.push(sample_batch(&format!("k{number}"), number, &outcomes), hash);
        }
        let kept = batches.records().len() as u64 - 1;
        let room = batches.records.rooms[1];
        assert!((2_000..5_000).contains(&kept) && room.bytes <= BYTES_MAX[1], "{kept}");
        for number in 0..5_000 {
            let key = format!("k{number}");
            let found = batches.find(hash(&key), &key);
            assert_eq!(found.is_some(), number >= 5_000 - kept, "{number}");
            assert!(found.is_none_or(|found| found.outcomes() == outcomes));
        }
        assert_eq!(batches.watermarks.each_ref().map(|it| it.dropped.0), [0, 5_000 - kept - 1]);
        assert!(batches.find(hash("small"), "small").is_some(), "it has a room of its own");
        let indexes: Vec<u64> = batches.records().iter().map(|it| it.position.index.0).collect();
        assert_eq!(indexes, Vec::from_iter(std::iter::once(0).chain(5_000 - kept..5_000)));
        for room in [0, 1] {
            while batches.records.rooms[room].len > 0 {
                batches.drop_oldest(room, hash);
            }
            assert_eq!(batches.records.rooms[room].bytes, 0);
        }
        assert_eq!(batches.digest(), Digest::default());
    }

    #[test]
    fn batch_capacity_matches_documentation() {
        let added = |previous, score, players| {
            let (previous, score) = (Score::new(previous), Score::new(score).unwrap());
            Outcome::Added(Receipt { previous, score, rank: players, of: players })
        };
        let room_for = |key: usize, outcome, count| {
            let batch = sample_batch(&"k".repeat(key), 1, &vec![outcome; count]);
            BYTES_MAX[usize::from(batch.is_large)] / batch.memory_bytes()
        };
        let usual = added(999_000, 1_000_000, 1_000_000);
        assert!(room_for(36, usual, 4) >= 600_000);
        let longest = added(Score::MIN.get(), Score::MAX.get(), 200_000_000);
        assert!(room_for(128, longest, SMALL_MAX) >= 170_000);
        for count in [SMALL_MAX + 1, 1000] {
            assert!(room_for(128, longest, count) * count >= 1_500_000);
        }
    }
}
