//! The command that drops old idempotency keys, to make room on a small node.
//!
//! | bytes | |
//! |---|---|
//! | 1 | version: 4 |
//! | 1 | kind: 12 |
//! | 8 | [`TrimKeys::through`] |
//! | 8 | [`TrimKeys::count`] |

use bytes::{BufMut as _, Bytes};
use raft_state_machine::LogIndex;

use crate::encoding::codec::{DecodeError, Reader};

/// The version of commands that all members must know.
pub const VERSION: u8 = 4;
const HEAD: [u8; 2] = [VERSION, 12];

/// Drops the oldest keys, but not those of large requests or of imports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrimKeys {
    /// Keys that were decided after this entry stay. The proposer answers for its age.
    pub through: LogIndex,
    /// The most records of each kind that are looked at, which bounds the time of the command.
    pub count: u64,
}

impl TrimKeys {
    /// Encodes the command for the log.
    #[must_use]
    pub fn encode(self) -> Bytes {
        let mut bytes = HEAD.to_vec();
        bytes.put_u64_le(self.through.0);
        bytes.put_u64_le(self.count);
        bytes.into()
    }

    /// Decodes the bytes of [`TrimKeys::encode`]; `None` for a command of another kind.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Result<Self, DecodeError>> {
        let read = |mut reader: Reader<'_>| {
            let trim = Self { through: LogIndex(reader.u64()?), count: reader.u64()? };
            reader.expect_end().map(|()| trim)
        };
        bytes.strip_prefix(&HEAD).map(|fields| read(Reader(fields)))
    }
}
