//! The id by which a state machine recognises a retry.

use std::fmt;
use std::str::FromStr;

use raft_core::LogIndex;

/// The idempotency key of a command, for [`ExactlyOnce`](crate::ExactlyOnce): an index that the log
/// had reached before the command, and a random number. The index tells the id's age without a clock.
///
/// `RaftHandle::new_command_id` makes one. Its text, which serde also uses, looks like
/// `1041-5f3a9c0e7b21d864`.
#[doc(alias = "idempotency key")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct CommandId {
    after: LogIndex,
    nonce: u64,
}

impl CommandId {
    /// An id from the index of a recent answer or read of the same Raft group, and a random number.
    /// The older the index, the sooner the id is too old.
    #[must_use]
    pub const fn new(after: LogIndex, nonce: u64) -> Self {
        Self { after, nonce }
    }

    /// The index that it was made from.
    #[must_use]
    pub const fn after(self) -> LogIndex {
        self.after
    }

    /// Bytes that sort as the ids do, the oldest first.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.after.0) << 64 | u128::from(self.nonce)).to_be_bytes()
    }

    /// The reverse of [`to_bytes`](Self::to_bytes).
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        let both = u128::from_be_bytes(bytes);
        Self { after: LogIndex((both >> 64) as u64), nonce: both as u64 }
    }
}

impl fmt::Display for CommandId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:016x}", self.after.0, self.nonce)
    }
}

/// A text that is no [`CommandId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a command's id is an index, a dash and 16 hexadecimal digits")]
#[non_exhaustive]
pub struct ParseCommandIdError;

impl FromStr for CommandId {
    type Err = ParseCommandIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (after, nonce) = text.split_once('-').ok_or(ParseCommandIdError)?;
        // A truncated id would be another one, and its command would act again.
        if nonce.len() != 16 {
            return Err(ParseCommandIdError);
        }
        let after = after.parse().map_err(|_| ParseCommandIdError)?;
        let nonce = u64::from_str_radix(nonce, 16).map_err(|_| ParseCommandIdError)?;
        Ok(Self::new(LogIndex(after), nonce))
    }
}

// As text, because JavaScript would round the numbers.
#[cfg(feature = "serde")]
impl serde::Serialize for CommandId {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for CommandId {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        String::deserialize(from)?.parse().map_err(serde::de::Error::custom)
    }
}
