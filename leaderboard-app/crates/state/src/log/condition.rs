//! The state in which a change is wanted, from the header `If-Match` (RFC 9110 §13.1.1).
//!
//! A number says what follows: 0 nothing, because any state will do; 1 nothing, because the board
//! only has to exist; 67, from version 10 on, the digest of facts; 68, from version 11 on, the index
//! in a player's tag, in 8 bytes; otherwise, less 2, how many digests. A digest has 16 bytes.

use bytes::BufMut as _;
use raft_state_machine::LogIndex;

use crate::encoding::codec::{self, DecodeError, Reader};
use crate::encoding::digest::Digest;
use crate::version::Version;

/// The maximum number of digests in a [`Condition`].
pub const DIGESTS_MAX: usize = 64;

const FACTS: u64 = DIGESTS_MAX as u64 + 3;
const UNCHANGED: u64 = DIGESTS_MAX as u64 + 4;

/// The condition for a change. It is checked where the change is applied, so that no other change
/// can come in between.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// The change is wanted in any case.
    #[default]
    Always,
    /// The board must exist.
    Exists,
    /// The board, or each row that the change replaces, must have one of these digests, at most
    /// [`DIGESTS_MAX`]. With none, the change is never made.
    OneOf(Vec<Digest>),
    /// The facts on which a seal rests must have this digest. In version 10, also those of a
    /// moderator's other decisions.
    Facts(Digest),
    /// Staff must not have [changed](crate::leaderboard::condition) the player after this entry.
    Unchanged(LogIndex),
}

impl Condition {
    /// Whether [`Condition::matches_digest`] decides it.
    pub(crate) const fn is_about_digests(&self) -> bool {
        matches!(self, Self::Exists | Self::OneOf(_))
    }

    /// Whether the condition allows a board with this digest, or a missing one.
    pub(crate) fn matches_digest(&self, digest: Option<Digest>) -> bool {
        match self {
            Self::Always | Self::Facts(_) | Self::Unchanged(_) => true,
            Self::Exists => digest.is_some(),
            Self::OneOf(digests) => digest.is_some_and(|digest| digests.contains(&digest)),
        }
    }

    pub(crate) fn encode_into(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Always => codec::put_varint(bytes, 0),
            Self::Exists => codec::put_varint(bytes, 1),
            Self::Facts(digest) => {
                codec::put_varint(bytes, FACTS);
                bytes.put_u128_le(digest.get());
            }
            Self::Unchanged(seen) => {
                codec::put_varint(bytes, UNCHANGED);
                bytes.put_u64_le(seen.0);
            }
            Self::OneOf(digests) => {
                codec::put_varint(bytes, digests.len() as u64 + 2);
                for digest in digests {
                    bytes.put_u128_le(digest.get());
                }
            }
        }
    }

    pub(crate) fn read(reader: &mut Reader<'_>, version: Version) -> Result<Self, DecodeError> {
        Ok(match reader.varint()? {
            0 => Self::Always,
            1 => Self::Exists,
            FACTS if version.has_facts() => Self::Facts(Digest::of(reader.u128()?)),
            UNCHANGED if version.has_player_tags() => Self::Unchanged(LogIndex(reader.u64()?)),
            more if more - 2 <= DIGESTS_MAX as u64 => {
                let digests = (2..more).map(|_| reader.u128().map(Digest::of));
                Self::OneOf(digests.collect::<Result<_, _>>()?)
            }
            _ => return Err(DecodeError::Damaged("a condition has too many digests")),
        })
    }
}
