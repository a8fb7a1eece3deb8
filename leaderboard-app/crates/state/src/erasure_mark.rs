//! The last erasure of a person, without the person. It tells whether an older copy of the state may
//! still have somebody who is erased.

use bytes::BufMut as _;
use raft_state_machine::{LogIndex, Timestamp};

use crate::encoding::codec::{DecodeError, Reader};

/// The last entry that may have erased a person. The default means that there is none.
///
/// Commands before version 9 leave no mark, so the entry that raises a used cluster to it is one too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ErasureMark {
    /// The index of the entry.
    pub index: LogIndex,
    /// Tells it from the entry with the same index in another cluster.
    pub(crate) time: Timestamp,
}

impl ErasureMark {
    pub(crate) fn encode_into(self, bytes: &mut Vec<u8>) {
        bytes.put_u64_le(self.index.0);
        bytes.put_u64_le(self.time.0);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { index: LogIndex(reader.u64()?), time: Timestamp(reader.u64()?) })
    }
}
