//! The guard's refusals, and how they are reported.

use std::time::Duration;

use clap::ValueEnum as _;
use http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderName, HeaderValue};

use super::cors::PREFLIGHT_REFUSED;
use super::scope::{Scope, Scopes};
use crate::problem::Code;

/// Why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Denial {
    /// The request has no key.
    NoKey,
    /// The request is a CORS preflight, which never has a key, and no site is allowed.
    Preflight,
    /// The key is not valid, or no longer.
    UnknownKey,
    /// The key has none of these scopes.
    NeedsScope(Scopes),
    /// The player token is not valid. The text completes "The player token …".
    InvalidToken(&'static str),
    /// The player token does not allow the request. The text completes the same sentence.
    TokenForbids(&'static str),
    /// The server has no keys, and the request is for another host than this machine.
    ForeignHost,
    /// The server has no keys, and the request is from a page of a site that is not allowed.
    ForeignOrigin,
    /// The client has sent too many requests, and may send the next one after this many seconds.
    RateLimited(u32),
}

impl Denial {
    pub(super) fn rate_limited(wait: Duration) -> Self {
        let seconds = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
        Self::RateLimited(u32::try_from(seconds).unwrap_or(u32::MAX))
    }

    pub const fn code(self) -> Code {
        match self {
            Self::NoKey | Self::Preflight | Self::UnknownKey | Self::InvalidToken(_) => {
                Code::KeyRequired
            }
            Self::NeedsScope(_) | Self::TokenForbids(_) => Code::ScopeRequired,
            Self::ForeignHost | Self::ForeignOrigin => Code::CrossOrigin,
            Self::RateLimited(_) => Code::TooManyRequests,
        }
    }

    /// The header for programs: how to authenticate (RFC 6750 §3), or when to try again.
    pub fn header(self) -> Option<(HeaderName, HeaderValue)> {
        let error = match self {
            Self::RateLimited(seconds) => return Some((RETRY_AFTER, seconds.into())),
            Self::ForeignHost | Self::ForeignOrigin => return None,
            Self::NoKey | Self::Preflight => "",
            Self::UnknownKey | Self::InvalidToken(_) => r#", error="invalid_token""#,
            Self::NeedsScope(_) | Self::TokenForbids(_) => r#", error="insufficient_scope""#,
        };
        // Only one, because a list would mean that the key needs all of them.
        let least = if let Self::NeedsScope(scopes) = self { scopes.least().next() } else { None };
        let scope = least.map(|it| format!(r#", scope="{it}""#)).unwrap_or_default();
        let challenge = format!(r#"Bearer realm="leaderboard"{error}{scope}"#);
        Some((WWW_AUTHENTICATE, challenge.try_into().expect("it is printable ASCII")))
    }

    /// The reason, as a sentence for people.
    pub fn detail(self) -> String {
        match self {
            Self::NoKey => "Send an API key, as `Authorization: Bearer KEY`.".to_owned(),
            Self::Preflight => PREFLIGHT_REFUSED.to_owned(),
            Self::ForeignOrigin => format!(
                "{PREFLIGHT_REFUSED} If this is the service's own page, a proxy must pass on Host: \
                 see \"Behind a proxy\" in docs/deploy.md."
            ),
            Self::ForeignHost => "Without API keys, this server answers only requests for localhost, \
                a loopback address, or a name in its --http, --advertise-http or --listen. Use one of \
                these, or start it with --api-keys FILE. With --no-api-keys, everybody who reaches \
                it may do everything."
                .to_owned(),
            Self::UnknownKey => {
                "The API key in the header Authorization is not valid; send `Bearer KEY`, once."
                    .to_owned()
            }
            Self::NeedsScope(scopes) => format!("This requires a key with the scope {scopes}."),
            Self::InvalidToken(why) | Self::TokenForbids(why) => format!("The player token {why}."),
            Self::RateLimited(seconds) => {
                format!("You have sent too many requests; try again in {seconds} s.")
            }
        }
    }
}

/// The scope that a refusal with these headers asks for: the inverse of [`Denial::header`].
pub fn missing_scope(headers: &HeaderMap) -> Option<Scope> {
    let (_, rest) = headers.get(WWW_AUTHENTICATE)?.to_str().ok()?.split_once(r#" scope=""#)?;
    Scope::from_str(rest.split_once('"')?.0, false).ok()
}
