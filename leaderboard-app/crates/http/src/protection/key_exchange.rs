//! The groups for the key exchange of TLS.
//!
//! A server of rustls takes P-384 if both sides have it, whatever their order. That costs most clients
//! a further round trip, and both sides several times the work. So a server has P-384 only for a client
//! that has no cheaper group, or that prefers P-384 and so has sent only that key share.

use std::sync::Arc;

use rustls::NamedGroup;
use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
use rustls::crypto::{CryptoProvider, SupportedKxGroup};

pub(super) static CHEAP_GROUPS: &[&dyn SupportedKxGroup] = &[X25519, SECP256R1];
/// A client sends its key share for the first.
pub(super) static ALL_GROUPS: &[&dyn SupportedKxGroup] = &[X25519, SECP256R1, SECP384R1];

pub(super) fn provider(groups: &[&'static dyn SupportedKxGroup]) -> Arc<CryptoProvider> {
    #[allow(deprecated, reason = "`ring` is not post-quantum, but quick to build")]
    let ring = rustls::crypto::ring::default_provider();
    Arc::new(CryptoProvider { kx_groups: groups.to_vec(), ..ring })
}

pub(super) fn prefers_cheap_group(offered: &[NamedGroup]) -> bool {
    offered.first() != Some(&NamedGroup::secp384r1)
        && CHEAP_GROUPS.iter().any(|group| offered.contains(&group.name()))
}
