//! The commands by which nodes ask for versions, log the time, and the like.
//!
//! Each has the bytes of a report for the mark 0, which no round has.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{LogIndex, NodeId};

use super::digest::CborDigest;

const TICK: u32 = 1;
const DROP_RESPONSES: u32 = 2;
const POLL: u32 = 3;
const ANNOUNCE: u32 = 4;
const DISTRUST: u32 = 5;
const ANNOUNCE_HELD: u32 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Notice {
    /// Logs the time, for a deadline.
    Tick,
    DropResponses,
    /// Asks each member for its version. Earlier answers no longer count.
    Poll,
    /// The answer to the poll at this index.
    Announce {
        poll: LogIndex,
        version: u32,
        /// Whether this is the node's `version_max`.
        is_held: bool,
    },
    /// The node's report for this mark is of a replay that differs.
    Distrust {
        mark: LogIndex,
    },
}

impl Notice {
    /// The two numbers that stand in the place of a digest.
    pub(super) fn to_digest(self) -> CborDigest {
        let (kind, version, index) = match self {
            Self::Tick => (TICK, 0, 0),
            Self::DropResponses => (DROP_RESPONSES, 0, 0),
            Self::Poll => (POLL, 0, 0),
            Self::Announce { poll, version, is_held: false } => (ANNOUNCE, version, poll.0),
            Self::Announce { poll, version, is_held: true } => (ANNOUNCE_HELD, version, poll.0),
            Self::Distrust { mark } => (DISTRUST, 0, mark.0),
        };
        CborDigest { unordered: u64::from(kind) << 32 | u64::from(version), ordered: index }
    }

    pub(super) fn from_digest(digest: CborDigest) -> Option<Self> {
        let (kind, version) = ((digest.unordered >> 32) as u32, digest.unordered as u32);
        match kind {
            TICK => Some(Self::Tick),
            DROP_RESPONSES => Some(Self::DropResponses),
            POLL => Some(Self::Poll),
            ANNOUNCE | ANNOUNCE_HELD => Some(Self::Announce {
                poll: LogIndex(digest.ordered),
                version,
                is_held: kind == ANNOUNCE_HELD,
            }),
            DISTRUST => Some(Self::Distrust { mark: LogIndex(digest.ordered) }),
            _ => None,
        }
    }
}

/// The answers to the last poll.
#[derive(Clone, Debug, Default)]
pub(super) struct Announcements {
    /// `None` if this node has seen no poll since it has loaded its state.
    pub(super) poll: Option<LogIndex>,
    pub(super) versions: BTreeMap<NodeId, u32>,
    /// The members whose version is their `version_max`.
    pub(super) held: BTreeSet<NodeId>,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Logs have these numbers, so they never change.
    #[test]
    fn notice_of_each_kind_keeps_its_numbers() {
        let answer = |is_held| Notice::Announce { poll: LogIndex(7), version: 2, is_held };
        for (notice, unordered, ordered) in [
            (Notice::Tick, 0x1_0000_0000, 0),
            (Notice::DropResponses, 0x2_0000_0000, 0),
            (Notice::Poll, 0x3_0000_0000, 0),
            (answer(false), 0x4_0000_0002, 7),
            (Notice::Distrust { mark: LogIndex(9) }, 0x5_0000_0000, 9),
            (answer(true), 0x6_0000_0002, 7),
        ] {
            let digest = CborDigest { unordered, ordered };
            assert_eq!((notice.to_digest(), Notice::from_digest(digest)), (digest, Some(notice)));
        }
    }
}
