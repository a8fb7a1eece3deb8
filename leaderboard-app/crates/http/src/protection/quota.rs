//! Quotas: what one client may hold at once. A rate limit alone lets a patient client take everything.
//!
//! A player's quotas cover all of that player's tokens. A connection beyond the quota is closed
//! after its response. A stream counts until the server notices that it is closed, which can take
//! six seconds.

use std::net::IpAddr;
use std::sync::Arc;

use super::client_limit::{ClientLimit, ClientPermit, Holder};
use super::tokens::PlayerToken;

/// The connections of a player, unless an option sets them.
const TOKEN_CONNECTIONS_MAX: u32 = 64;

/// An upload counts as one request for so many bytes.
const UPLOAD_UNIT_BYTES: u64 = 64 << 10;

/// For a body of unknown length. Some clients never tell it, even for a single score.
const ASSUMED_BYTES: u64 = 256 << 10;

/// A longer body is refused anyway.
const BODY_BYTES_MAX: u64 = 1 << 20;

/// The resource that a request holds.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum QuotaKind {
    Stream,
    /// With the length of its body, if that is known.
    Request(Option<u64>),
}

/// A client has as much as it may. The text says what to do.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
#[non_exhaustive]
pub struct QuotaExceeded(String);

#[derive(Debug)]
pub(super) struct Quotas {
    connections: Arc<ClientLimit>,
    requests: Arc<ClientLimit>,
    streams: Arc<ClientLimit>,
    /// With HTTP/2, the limit on an address's connections does not limit its streams.
    streams_of_address: Option<Arc<ClientLimit>>,
}

/// A request's share of the quotas. As an extension of the response, it lasts until that is sent.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct QuotaShare {
    _permits: Arc<[Option<ClientPermit>; 2]>,
    player: Option<Holder>,
    connections: Arc<ClientLimit>,
}

impl Quotas {
    pub(super) fn new(per_player: Option<u32>, per_address: Option<u32>) -> Self {
        let per_player = per_player.unwrap_or(TOKEN_CONNECTIONS_MAX);
        Self {
            connections: ClientLimit::new(per_player),
            requests: ClientLimit::new(per_player),
            streams: ClientLimit::new(per_player / 2),
            streams_of_address: per_address.map(ClientLimit::new),
        }
    }

    pub(super) fn reserve(
        &self,
        address: Option<IpAddr>,
        token: Option<&PlayerToken>,
        usage: QuotaKind,
    ) -> Result<QuotaShare, QuotaExceeded> {
        let (limit, amount, of_address, advice) = match usage {
            QuotaKind::Stream => {
                (&self.streams, 1, self.streams_of_address.as_ref(), "streams at once; close one")
            }
            QuotaKind::Request(bytes) => {
                let units =
                    bytes.unwrap_or(ASSUMED_BYTES).min(BODY_BYTES_MAX).div_ceil(UPLOAD_UNIT_BYTES);
                let advice = "requests in progress, and each 64 KiB of a body count as one; wait for an answer";
                (&self.requests, units as u32, None, advice)
            }
        };
        let acquire = |limit: &Arc<ClientLimit>, holder, who: &str| {
            limit.try_acquire(holder, amount).ok_or_else(|| {
                QuotaExceeded(format!("{who} may have {} {advice}.", limit.each_max))
            })
        };
        let player = token.map(|it| Holder::Player(it.player().into()));
        let permits = [
            player.clone().map(|it| acquire(limit, it, "A player")).transpose()?,
            of_address
                .zip(address)
                .map(|(limit, it)| acquire(limit, it.into(), "An address"))
                .transpose()?,
        ];
        Ok(QuotaShare {
            _permits: Arc::new(permits),
            player,
            connections: Arc::clone(&self.connections),
        })
    }
}

impl QuotaShare {
    /// Counts a connection for the player. `None` if the player has too many.
    pub(crate) fn try_connection_permit(&self) -> Option<ClientPermit> {
        self.player
            .clone()
            .map_or(Some(ClientPermit::uncounted()), |it| self.connections.try_acquire(it, 1))
    }
}
