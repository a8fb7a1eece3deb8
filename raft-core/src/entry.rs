//! The entries of the log.

use bytes::Bytes;
use core::fmt;

use crate::membership::Membership;
use crate::types::{LogIndex, LogPosition, Term, Timestamp};

/// One entry of the replicated log (§5.3).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Entry {
    /// Its place in the log, from 1.
    pub index: LogIndex,
    /// The term of the leader that created it.
    pub term: Term,
    /// The leader's wall clock when it created the entry, never earlier than the timestamp of the
    /// entry before. A deterministic state machine may use no other clock.
    pub timestamp: Timestamp,
    /// Its content.
    pub payload: Payload,
}

/// The content of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "kebab-case"))]
pub enum Payload {
    /// An empty entry, which a new leader appends so that it can commit its predecessors' entries
    /// (§5.4.2, §8).
    Noop,
    /// A command for the state machine; shared, never copied.
    Command(
        #[cfg_attr(feature = "serde", serde(with = "crate::serialization::byte_string"))] Bytes,
    ),
    /// The cluster's members from here on (§6), effective as soon as it is in the log.
    Membership(
        #[cfg_attr(feature = "serde", serde(with = "crate::membership::lossless"))] Membership,
    ),
}

/// The assumed size of an entry besides its command, in memory and on the wire, in bytes.
pub const ENTRY_OVERHEAD_BYTES: u64 = 48;

impl Entry {
    /// The position of the entry, which identifies it.
    #[must_use]
    pub const fn position(&self) -> LogPosition {
        LogPosition::new(self.term, self.index)
    }

    /// The size of the entry for the byte limits of [`Config`](crate::Config): its payload and
    /// [`ENTRY_OVERHEAD_BYTES`]. A membership counts as 8 bytes for each member.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        let payload = match &self.payload {
            Payload::Noop => 0,
            Payload::Command(command) => command.len() as u64,
            Payload::Membership(membership) => membership.nodes().count() as u64 * 8,
        };
        ENTRY_OVERHEAD_BYTES + payload
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.payload {
            Payload::Noop => write!(f, "{}", self.position()),
            Payload::Command(command) => {
                write!(f, "{}={}", self.position(), command.escape_ascii())
            }
            Payload::Membership(membership) => write!(f, "{}={membership}", self.position()),
        }
    }
}
