//! What a comparison does with its copy of the state.

use super::codec::{FormatError, ReadBack};
use super::digest::CborDigest;
use super::format::state_codec;
use super::replicated::Replicated;
use crate::error::catch_panic;

/// From this size on, only snapshots read the state back: that costs several times the digest, and
/// another copy.
const LARGE_STATE_BYTES: usize = 16 << 20;

/// The digests of one state. They differ if it reads back in another form, as `-0.00` does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StateDigests {
    /// Of the state as it is in memory. Release 0.2.0 reports this.
    in_memory: CborDigest,
    /// Of the state as a snapshot has it, and so a node that has restarted. This node reports it.
    pub(super) stored: CborDigest,
}

impl StateDigests {
    /// The one to compare with this reported digest.
    pub(super) fn counterpart(self, reported: CborDigest) -> CborDigest {
        if reported.unordered == self.stored.unordered { self.stored } else { self.in_memory }
    }
}

pub(super) struct Checked {
    /// `None` if the state cannot even be encoded.
    pub(super) digests: Option<StateDigests>,
    /// Whether a snapshot would succeed. `None` if that was not tried.
    pub(super) read_back: Option<Result<(), FormatError>>,
}

/// Takes the digests, and checks what a snapshot would, unless the state is large and has no `doubt`.
/// A panic in the user's code stops nothing.
pub(super) fn check<A: Replicated>(state: &A, read_back: ReadBack, doubt: bool) -> Checked {
    let (codec, mut digests) = (state_codec::<A>(), None);
    let outcome = catch_panic("a comparison", || {
        let (in_memory, length) = codec.digest(state)?;
        digests = Some(StateDigests { in_memory, stored: in_memory });
        if length >= LARGE_STATE_BYTES && A::READS_BACK_EXACTLY && !doubt {
            return Ok(None);
        }
        let stored = CborDigest::of(&codec.write(Vec::with_capacity(length), state, read_back)?);
        digests = Some(StateDigests { in_memory, stored });
        Ok(Some(()))
    });
    let outcome = outcome.unwrap_or_else(|panic| Err(FormatError::unencodable::<A>(panic)));
    Checked { digests, read_back: outcome.transpose() }
}
