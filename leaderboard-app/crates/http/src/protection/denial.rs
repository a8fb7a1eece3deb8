//! The guard's refusals, and how they are reported.

use std::time::Duration;

use clap::ValueEnum as _;
use http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderName, HeaderValue};

use super::cors::PREFLIGHT_REFUSED;
use super::local_key::LocalKeyError;
use super::scope::{Scope, Scopes};
use crate::problem::Code;

const WHERE_LOCAL_KEY_IS: &str = "`leaderboard key show` prints it for the user who runs the server; \
    the server's log names its file, which is usually ~/.local/share/leaderboard/admin.key.";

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
    /// The request needs the local admin key, and has no key.
    NoLocalKey,
    /// The request needs the local admin key, and has another key.
    NotLocalKey,
    /// The request needs the local admin key, which the server lacks.
    LocalKeyUnavailable(LocalKeyError),
    /// The request has no key, and is from a page of a site that is not allowed.
    ForeignOrigin,
    /// The request has no key, and its `Host` is a name that another site could have pointed here.
    ForeignHost,
    /// The request would need no key, but has one that a server without API keys does not know.
    ForeignKey,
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
            Self::NoKey
            | Self::Preflight
            | Self::UnknownKey
            | Self::InvalidToken(_)
            | Self::NoLocalKey
            | Self::NotLocalKey
            | Self::ForeignKey
            | Self::LocalKeyUnavailable(_) => Code::KeyRequired,
            Self::NeedsScope(_) | Self::TokenForbids(_) => Code::ScopeRequired,
            Self::ForeignOrigin | Self::ForeignHost => Code::CrossOrigin,
            Self::RateLimited(_) => Code::TooManyRequests,
        }
    }

    /// The header for programs: how to authenticate (RFC 6750 §3), or when to try again.
    pub fn header(self) -> Option<(HeaderName, HeaderValue)> {
        let error = match self {
            Self::RateLimited(seconds) => return Some((RETRY_AFTER, seconds.into())),
            Self::ForeignOrigin | Self::ForeignHost => return None,
            Self::NoKey | Self::Preflight | Self::NoLocalKey | Self::LocalKeyUnavailable(_) => "",
            Self::UnknownKey | Self::NotLocalKey | Self::ForeignKey | Self::InvalidToken(_) => {
                r#", error="invalid_token""#
            }
            Self::NeedsScope(_) | Self::TokenForbids(_) => r#", error="insufficient_scope""#,
        };
        // Only one, because a list would mean that the key needs all of them.
        let least = if let Self::NeedsScope(scopes) = self { scopes.least().next() } else { None };
        let scope = least.map_or_default(|it| format!(r#", scope="{it}""#));
        let challenge = format!(r#"Bearer realm="leaderboard"{error}{scope}"#);
        Some((WWW_AUTHENTICATE, challenge.try_into().expect("it is printable ASCII")))
    }

    /// The reason, as a sentence for people.
    pub fn detail(self) -> String {
        match self {
            Self::NoKey => "Send an API key, as `Authorization: Bearer KEY`.".to_owned(),
            Self::Preflight => PREFLIGHT_REFUSED.to_owned(),
            Self::ForeignOrigin => format!(
                "{PREFLIGHT_REFUSED} Without --api-keys, that holds for the service's own pages too, \
                 unless you open them at localhost or at an IP address."
            ),
            Self::ForeignHost => "Without a key, this server answers only requests for localhost or an \
                 IP address such as 127.0.0.1, because any site could point another name at it. To use \
                 a host name, start the server with --api-keys FILE, or with --no-api-keys to let \
                 everybody do everything."
                .to_owned(),
            Self::ForeignKey => "This server has no --api-keys, and the request's key is not its local \
                 admin key, so the request may be meant for another cluster. Check the address. For \
                 this server, send no key, or start it with --api-keys FILE or --no-api-keys."
                .to_owned(),
            Self::NoLocalKey => format!(
                "This needs the local admin key, as `Authorization: Bearer KEY`. \
                 {WHERE_LOCAL_KEY_IS} A server with --no-api-keys requires none."
            ),
            Self::NotLocalKey => format!(
                "This needs the local admin key, and the request has another key. \
                 {WHERE_LOCAL_KEY_IS} For keys from `leaderboard key new`, the nodes need \
                 --api-keys, also behind a balancer that has them."
            ),
            Self::LocalKeyUnavailable(why) => format!(
                "This needs the local admin key, but the server has none: {why}. Or start the \
                 server with --api-keys FILE."
            ),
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
