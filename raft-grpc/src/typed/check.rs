//! What a comparison does with its copy of the state.

use super::codec::{FormatError, ReadBack};
use super::digest::CborDigest;
use super::format::state_codec;
use super::replicated::Replicated;
use crate::error::catch_panic;

/// From this size on, only snapshots read the state back: that costs several times the digest, and
/// another copy.
const LARGE_STATE_BYTES: usize = 16 << 20;

pub(super) struct Checked {
    /// Of the state as a snapshot has it, and so a node that has restarted: a value such as `-0.00`
    /// reads back in another form. `None` if the state cannot even be encoded.
    pub(super) digest: Option<CborDigest>,
    /// Whether a snapshot would succeed. `None` if that was not tried.
    pub(super) read_back: Option<Result<(), FormatError>>,
}

/// Takes the digest, and checks what a snapshot would, unless the state is large and has no `doubt`.
/// A panic in the user's code stops nothing.
pub(super) fn check<A: Replicated>(state: &A, read_back: ReadBack, doubt: bool) -> Checked {
    let codec = state_codec::<A>();
    let mut digest = None;
    let outcome = catch_panic("a comparison", || {
        let (in_memory, length) = codec.digest(state)?;
        digest = Some(in_memory);
        if length >= LARGE_STATE_BYTES && A::READS_BACK_EXACTLY && !doubt {
            return Ok(None);
        }
        let (stored, _) = codec.write_state(Vec::with_capacity(length), state, read_back)?;
        digest = Some(CborDigest::of(&stored));
        Ok(Some(()))
    });
    let outcome = outcome.unwrap_or_else(|panic| Err(FormatError::unencodable::<A>(panic)));
    Checked { digest, read_back: outcome.transpose() }
}
