//! A backup: one file with the whole state of a cluster, and the data that a new cluster needs to
//! continue from it.
//!
//! | bytes | |
//! |---|---|
//! | 8 | `LBBACKUP` |
//! | 1 | version: 1 |
//! | text | the name of the cluster |
//! | 8, 8 | term and index of its last entry |
//! | 8 | when it was taken, in milliseconds since 1970 |
//! | 16 | XXH3 (128 bits, seed 0) of all bytes before |
//! | rest | a [snapshot](crate::snapshot), which has its own hash |
//!
//! Integers are little-endian. Backups of earlier versions stay readable.

use std::io::{self, Read, Write};

use bytes::BufMut as _;
use raft_state_machine::{LogIndex, LogPosition, Term, Timestamp};
use xxhash_rust::xxh3::xxh3_128;

use crate::encoding::codec::{self, DecodeError, Reader};
use crate::snapshot::Captured;

const MAGIC: &[u8; 8] = b"LBBACKUP";
const VERSION: u8 = 1;
/// The longest name of a cluster.
const CLUSTER_BYTES_MAX: usize = 64;
/// The maximum length of the head.
const HEAD_BYTES_MAX: usize = 8 + 1 + 1 + CLUSTER_BYTES_MAX + 3 * 8 + HASH_BYTES;
const HASH_BYTES: usize = size_of::<u128>();

/// The head of a backup, before the snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupHead {
    /// The name of the cluster.
    pub cluster: String,
    /// The last entry in the backup.
    pub position: LogPosition,
    /// When the backup was taken.
    pub taken: Timestamp,
}

impl BackupHead {
    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(HEAD_BYTES_MAX);
        bytes.extend_from_slice(MAGIC);
        bytes.push(VERSION);
        codec::put_short_string(&mut bytes, &self.cluster);
        bytes.put_u64_le(self.position.term.0);
        bytes.put_u64_le(self.position.index.0);
        bytes.put_u64_le(self.taken.0);
        let hash = xxh3_128(&bytes);
        bytes.put_u128_le(hash);
        bytes
    }

    /// Writes the head, which the snapshot must follow.
    ///
    /// # Errors
    /// The errors of `to`.
    pub fn write(&self, to: &mut dyn Write) -> io::Result<()> {
        to.write_all(&self.encode())
    }

    /// Reads the head, and leaves `from` at the snapshot.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] if it is not a backup, or a damaged one.
    pub fn read(from: &mut dyn Read) -> io::Result<Self> {
        let mut bytes = vec![0; MAGIC.len() + 2];
        let is_backup = from.read_exact(&mut bytes).map(|()| bytes.starts_with(MAGIC));
        if !is_backup.or_else(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => Ok(false),
            _ => Err(error),
        })? {
            return Err(invalid_data("this is not a leaderboard backup"));
        }
        let (version, name_bytes) = (bytes[MAGIC.len()], usize::from(bytes[MAGIC.len() + 1]));
        if version != VERSION {
            return Err(invalid_data(&DecodeError::UnknownVersion(version).to_string()));
        }
        let read = bytes.len();
        bytes.resize(read + name_bytes + 3 * 8 + HASH_BYTES, 0);
        from.read_exact(&mut bytes[read..])
            .map_err(|_| invalid_data("the backup ends too early"))?;
        let damaged = || invalid_data("the backup is damaged at its beginning");
        let (guarded, hash) = bytes.split_last_chunk::<HASH_BYTES>().ok_or_else(damaged)?;
        if xxh3_128(guarded) != u128::from_le_bytes(*hash) {
            return Err(damaged());
        }
        Self::decode(&guarded[MAGIC.len() + 1..]).map_err(|_| damaged())
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader(bytes);
        let cluster = reader.read_short_string()?.to_owned();
        let (term, index) = (Term(reader.u64()?), LogIndex(reader.u64()?));
        let taken = Timestamp(reader.u64()?);
        reader.expect_end()?;
        Ok(Self { cluster, position: LogPosition::new(term, index), taken })
    }
}

/// Writes a backup of a captured state.
pub fn write(head: &BackupHead, state: &Captured, to: &mut dyn Write) -> io::Result<()> {
    head.write(to)?;
    state.write(to)
}

fn invalid_data(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::leaderboard::Leaderboard;

    fn sample_head() -> BackupHead {
        let position = LogPosition::new(Term(3), LogIndex(70));
        BackupHead { cluster: "zoë's".to_owned(), position, taken: Timestamp(1_000) }
    }

    #[test]
    fn backup_round_trips_and_rejects_corrupt_header() {
        let mut bytes = Vec::new();
        let state = Leaderboard::default();
        write(&sample_head(), &state.capture(), &mut bytes).unwrap();
        let mut rest = &bytes[..];
        assert_eq!(BackupHead::read(&mut rest).unwrap(), sample_head());
        assert_eq!(Leaderboard::from_snapshot(rest).unwrap().digest(), state.digest());
        let length = bytes.len() - rest.len();
        for at in 0..length {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            for bytes in [&damaged[..], &bytes[..at]] {
                let error = BackupHead::read(&mut &*bytes).unwrap_err();
                assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{at}: {error}");
            }
        }
    }

    #[test]
    fn backup_header_format_is_stable() {
        let bytes =
            b"LBBACKUP\x01\x06zo\xc3\xab's\x03\0\0\0\0\0\0\0\x46\0\0\0\0\0\0\0\xe8\x03\0\0\0\0\0\0";
        assert_eq!(&sample_head().encode()[..bytes.len()], bytes);
    }
}
