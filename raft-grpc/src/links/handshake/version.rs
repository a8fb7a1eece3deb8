//! Version negotiation: a caller announces a range of versions of `proto/raft.proto`, and the
//! callee answers with the highest that both support.

use super::{HandshakeRefusal, RefusalReason};

/// The protocol version of this release. Each release raises it, so that a later release can
/// recognize this one and refuse it.
pub(super) const NEWEST_VERSION: u32 = 3;

/// The oldest version that this release runs beside. It is that of release 0.3.0.
pub(super) const OLDEST_VERSION: u32 = 2;

/// The highest version that this node has in common with a peer that speaks `oldest` to `newest`.
/// An `oldest` of 0 means that the peer has sent no range, and speaks only `newest`.
///
/// Call this before reading the rest of a handshake, because the version determines the meaning of
/// the other fields.
pub(crate) fn negotiate_version(oldest: u32, newest: u32) -> Result<u32, HandshakeRefusal> {
    let oldest = if oldest == 0 { newest } else { oldest };
    let version = newest.min(NEWEST_VERSION);
    if version >= oldest.max(OLDEST_VERSION) {
        return Ok(version);
    }
    Err(RefusalReason::Version.with(format!(
        "it speaks the protocol versions {oldest} to {newest}, this node {OLDEST_VERSION} to \
         {NEWEST_VERSION}; upgrade one version at a time"
    )))
}
