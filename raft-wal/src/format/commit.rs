//! The records of `COMMITTED`: one for each group, with the commit index of its log.

use raft_core::{DurableCommit, GroupId, LogIndex, LogPosition, Term};

use super::{put_u32, put_u64, u32_at, u64_at};

/// It divides a sector, so a power cut tears no record.
pub(crate) const RECORD_BYTES: usize = 64;

const MAGIC: u64 = u64::from_le_bytes(*b"RAFTCMT1");
const CHECKSUM_AT: usize = RECORD_BYTES - 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommitRecord {
    pub(crate) group: GroupId,
    /// The id of the log, so that a record which outlives its log binds no later one.
    pub(crate) log: u128,
    pub(crate) commit: DurableCommit,
}

impl CommitRecord {
    pub(crate) fn encode(self) -> [u8; RECORD_BYTES] {
        let Self { group, log, commit: DurableCommit { position, term } } = self;
        let (low, high) = (log as u64, (log >> 64) as u64);
        let words = [MAGIC, group.0, low, high, position.index.0, position.term.0, term.0];
        let mut bytes = [0; RECORD_BYTES];
        for (place, word) in words.into_iter().enumerate() {
            put_u64(&mut bytes, 8 * place, word);
        }
        let checksum = crc32c::crc32c(&bytes[..CHECKSUM_AT]);
        put_u32(&mut bytes, CHECKSUM_AT, checksum);
        bytes
    }

    /// `None` if it is unused or damaged.
    pub(crate) fn decode(bytes: &[u8; RECORD_BYTES]) -> Option<Self> {
        let [magic, group, low, high, index, entry_term, term] =
            std::array::from_fn(|place| u64_at(bytes, 8 * place));
        let is_intact = u32_at(bytes, CHECKSUM_AT) == crc32c::crc32c(&bytes[..CHECKSUM_AT]);
        let position = LogPosition::new(Term(entry_term), LogIndex(index));
        (magic == MAGIC && is_intact).then_some(Self {
            group: GroupId(group),
            log: u128::from(low) | u128::from(high) << 64,
            commit: DurableCommit { position, term: Term(term) },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_with_any_flipped_bit_is_ignored() {
        let position = LogPosition::new(Term(3), LogIndex(9));
        let commit = DurableCommit { position, term: Term(4) };
        let record = CommitRecord { group: GroupId(7), log: 5 << 64 | 6, commit };
        assert_eq!(CommitRecord::decode(&record.encode()), Some(record));
        for bit in 0..8 * RECORD_BYTES {
            let mut bytes = record.encode();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(CommitRecord::decode(&bytes), None, "bit {bit}");
        }
    }
}
