//! A batch of committed entries: the answer to `GET /v1/log`, and the record of an archive.
//!
//! | bytes | |
//! |---|---|
//! | 4 | how many bytes follow |
//! | 1 | version: 1 |
//! | 16 | the id of the cluster |
//! | 8, 8, 8 | index, term and timestamp of the entry before the first one |
//! | 8 | if the batch reaches the end of the log, the time of the cluster; else 0 |
//! | number, number | *entry*: by how much its term and its timestamp exceed those of the entry before |
//! | number and bytes | *entry*: the length of its command, which is 0 for Raft's own entries; the command |
//! | 8 | XXH3 (64 bits, seed 0) of all bytes from the version on |
//!
//! Integers are little-endian, and a *number* is a varint. Archives keep these bytes, so every version
//! stays readable.

use std::io::{self, Read};

use bytes::{BufMut as _, Bytes};
use raft_state_machine::{LogIndex, LogPosition, Term, Timestamp};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::encoding::codec::{self, DecodeError, Reader};

const VERSION: u8 = 1;
const LENGTH_BYTES: usize = 4;

/// Identifies an entry, even between two logs with the same cluster id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryId {
    /// Its index.
    pub index: u64,
    /// Its term.
    pub term: u64,
    /// Its timestamp.
    pub time_ms: u64,
}

impl EntryId {
    /// The id of this entry.
    #[must_use]
    pub const fn new(position: LogPosition, timestamp: Timestamp) -> Self {
        Self { index: position.index.0, term: position.term.0, time_ms: timestamp.0 }
    }

    /// Its term and index.
    #[must_use]
    pub const fn position(self) -> LogPosition {
        LogPosition::new(Term(self.term), LogIndex(self.index))
    }
}

/// Consecutive committed entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogBatch {
    /// The id of the cluster.
    pub cluster: u128,
    /// The entry before the first one.
    pub previous: EntryId,
    /// The entries with their commands, which are empty for Raft's own entries.
    pub entries: Vec<(EntryId, Bytes)>,
    /// No later entry was acknowledged by this time. `None` if there are more.
    pub complete_at_ms: Option<u64>,
}

impl LogBatch {
    /// The entry after which the next batch begins.
    #[must_use]
    pub fn last(&self) -> EntryId {
        self.entries.last().map_or(self.previous, |it| it.0)
    }

    /// The bytes of the batch.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let commands: usize = self.entries.iter().map(|it| it.1.len() + 4).sum();
        let (mut bytes, mut before) = (Vec::with_capacity(commands + 64), self.previous);
        bytes.put_bytes(0, LENGTH_BYTES);
        bytes.put_u8(VERSION);
        bytes.put_u128_le(self.cluster);
        for number in [before.index, before.term, before.time_ms, self.complete_at_ms.unwrap_or(0)]
        {
            bytes.put_u64_le(number);
        }
        for (id, command) in &self.entries {
            codec::put_varint(&mut bytes, id.term.wrapping_sub(before.term));
            codec::put_varint(&mut bytes, id.time_ms.wrapping_sub(before.time_ms));
            codec::put_varint_bytes(&mut bytes, command);
            before = *id;
        }
        bytes.put_u64_le(xxh3_64(&bytes[LENGTH_BYTES..]));
        let length = u32::try_from(bytes.len() - LENGTH_BYTES).expect("a batch has a few MiB");
        bytes[..LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
        bytes
    }

    /// Reads one batch.
    ///
    /// # Errors
    /// Those of `from`, and [`io::ErrorKind::InvalidData`] for bytes that are cut or damaged.
    pub fn read(from: &mut dyn Read) -> io::Result<Self> {
        let invalid = |why| io::Error::new(io::ErrorKind::InvalidData, why);
        let mut read = |length: u32| {
            let mut bytes = Vec::new();
            let is_whole =
                (&mut *from).take(length.into()).read_to_end(&mut bytes)? == length as usize;
            is_whole
                .then_some(bytes)
                .ok_or_else(|| invalid(DecodeError::Damaged("they end too early")))
        };
        let length = bytes::Buf::get_u32_le(&mut &read(LENGTH_BYTES as u32)?[..]);
        Self::decode(&read(length)?.into()).map_err(invalid)
    }

    fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let checked =
            bytes.split_last_chunk().filter(|it| xxh3_64(it.0) == u64::from_le_bytes(*it.1));
        let reader = &mut Reader(checked.ok_or(DecodeError::Damaged("their checksum is wrong"))?.0);
        match reader.u8()? {
            VERSION => {}
            version => return Err(DecodeError::UnknownVersion(version)),
        }
        let cluster = reader.u128()?;
        let previous =
            EntryId { index: reader.u64()?, term: reader.u64()?, time_ms: reader.u64()? };
        let complete_at_ms = Some(reader.u64()?).filter(|&it| it > 0);
        let (mut entries, mut id) = (Vec::new(), previous);
        while !reader.0.is_empty() {
            id.index = id.index.checked_add(1).ok_or(DecodeError::Damaged("no log is so long"))?;
            id.term = id.term.wrapping_add(reader.varint()?);
            id.time_ms = id.time_ms.wrapping_add(reader.varint()?);
            entries.push((id, bytes.slice_ref(reader.read_varint_bytes()?)));
        }
        Ok(Self { cluster, previous, entries, complete_at_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_has_stable_bytes_and_refuses_any_damage() {
        let id = |index, term, time_ms| EntryId { index, term, time_ms };
        let entries = vec![(id(8, 3, 100), Bytes::new()), (id(9, 3, 300), "ab".into())];
        let batch =
            LogBatch { cluster: 5, previous: id(7, 2, 99), entries, complete_at_ms: Some(301) };
        let bytes = batch.encode();
        let head = [5_u64, 0, 7, 2, 99, 301].map(u64::to_le_bytes).concat();
        let expected = [&b"\x42\0\0\0\x01"[..], &head, b"\x01\x01\0\0\xc8\x01\x02ab"].concat();
        assert_eq!(bytes[..bytes.len() - 8], expected);
        assert_eq!(LogBatch::read(&mut &*bytes).unwrap(), batch);
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(
                LogBatch::read(&mut &*damaged).is_err()
                    && LogBatch::read(&mut &bytes[..at]).is_err()
            );
        }
    }
}
