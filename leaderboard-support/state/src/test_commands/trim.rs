//! The command of version 4, for programs: it drops old idempotency keys, to make room on a small
//! node.

use bytes::Bytes;
use raft_state_machine::LogIndex;

use crate::encoding::codec::DecodeError;
use crate::log::codec::{Logged, kind};
use crate::log::command::{Action, Command};
use crate::version::Version;

/// The version of commands that all members must know.
pub const VERSION: u8 = 4;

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
        let Self { through, count } = self;
        Command::from(Action::TrimKeys { through, count }).encode_as(Version::V4)
    }

    /// Decodes the bytes of [`TrimKeys::encode`]; `None` for a command of another kind.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Result<Self, DecodeError>> {
        let read = || match Logged::decode(bytes)?.command.action {
            Action::TrimKeys { through, count } => Ok(Self { through, count }),
            _ => Err(DecodeError::UnknownKind(kind::TRIM_KEYS)),
        };
        bytes.starts_with(&[VERSION, kind::TRIM_KEYS]).then(read)
    }
}
