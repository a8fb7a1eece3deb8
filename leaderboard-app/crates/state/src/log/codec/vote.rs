//! Votes in version 1, which have a layout of their own. A *text* is its length (one byte) and its UTF-8.
//!
//! | bytes | |
//! |---|---|
//! | 1, 1 | version 1, kind 1 |
//! | text, text, 8 | the board, the player, the signed change of the score |
//! | text | the idempotency key; empty if there is none |
//! | 16 | the fingerprint of the request; only if there is a key |

use bytes::BufMut;
use xxhash_rust::xxh3::xxh3_128;

use super::{kind, read_key};
use crate::encoding::codec::{self, DecodeError, Reader};
use crate::idempotency::Asked;
use crate::types::{self, Score};

pub(crate) const VERSION: u8 = 1;

/// A borrowed vote: all that is needed to apply it, without an allocation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VoteRef<'a> {
    pub(crate) board: &'a str,
    pub(crate) player: &'a str,
    pub(crate) delta: Score,
    pub(crate) idempotency: Option<Asked<'a>>,
}

impl<'a> VoteRef<'a> {
    /// Reads a vote of version 1.
    pub(crate) fn read(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader(bytes);
        match reader.u8()? {
            VERSION => {}
            version => return Err(DecodeError::UnknownVersion(version)),
        }
        match reader.u8()? {
            kind::VOTE => {}
            kind => return Err(DecodeError::UnknownKind(kind)),
        }
        let board = types::checked(reader.read_short_string()?)
            .map_err(|_| DecodeError::Damaged("the board has no valid name"))?;
        let player = types::checked(reader.read_short_string()?)
            .map_err(|_| DecodeError::Damaged("the player has no valid name"))?;
        let delta = Score::new(reader.i64()?)
            .ok_or(DecodeError::Damaged("the score is beyond its bounds"))?;
        let idempotency = match read_key(&mut reader)? {
            Some(key) => Some(Asked { key, fingerprint: reader.u128()? }),
            None => None,
        };
        reader.expect_end()?;
        Ok(Self { board, player, delta, idempotency })
    }
}

pub(crate) fn vote_fingerprint(board: &str, player: &str, delta: Score) -> u128 {
    let put = |bytes: &mut &mut [u8]| {
        bytes.put_slice(b"add_vote");
        codec::put_short_string(bytes, board);
        codec::put_short_string(bytes, player);
        bytes.put_i64_le(delta.get());
    };
    codec::with_stack_buffer(put, xxh3_128)
}
