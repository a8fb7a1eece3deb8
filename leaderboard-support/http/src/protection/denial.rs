//! The guard's refusals, and how they are reported.

use std::time::Duration;

use http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderName, HeaderValue};

use super::keys::Scope;
use crate::problem::Code;

/// Why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    /// The request has no key.
    NoKey,
    /// The key is not valid, or no longer.
    UnknownKey,
    /// The key does not have this scope.
    NeedsScope(Scope),
    /// The player token is not valid. The text completes "The player token …".
    InvalidToken(&'static str),
    /// The player token does not allow the request. The text completes the same sentence.
    TokenForbids(&'static str),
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
            Self::NoKey | Self::UnknownKey | Self::InvalidToken(_) => Code::KeyRequired,
            Self::NeedsScope(_) | Self::TokenForbids(_) => Code::ScopeRequired,
            Self::RateLimited(_) => Code::TooManyRequests,
        }
    }

    /// The header for programs: how to authenticate (RFC 6750 §3), or when to try again.
    pub fn header(self) -> (HeaderName, HeaderValue) {
        let challenge = match self {
            Self::RateLimited(seconds) => return (RETRY_AFTER, seconds.into()),
            Self::NoKey => r#"Bearer realm="leaderboard""#,
            Self::UnknownKey | Self::InvalidToken(_) => {
                r#"Bearer realm="leaderboard", error="invalid_token""#
            }
            Self::TokenForbids(_) => r#"Bearer realm="leaderboard", error="insufficient_scope""#,
            Self::NeedsScope(Scope::Read) => {
                r#"Bearer realm="leaderboard", error="insufficient_scope", scope="read""#
            }
            Self::NeedsScope(Scope::Submit) => {
                r#"Bearer realm="leaderboard", error="insufficient_scope", scope="submit""#
            }
            Self::NeedsScope(Scope::Admin) => {
                r#"Bearer realm="leaderboard", error="insufficient_scope", scope="admin""#
            }
        };
        (WWW_AUTHENTICATE, HeaderValue::from_static(challenge))
    }

    /// The reason, as a sentence for people.
    pub fn detail(self) -> String {
        match self {
            Self::NoKey => "Send an API key, as `Authorization: Bearer KEY`.".to_owned(),
            Self::UnknownKey => {
                "The API key in the header Authorization is not valid; send `Bearer KEY`, once."
                    .to_owned()
            }
            Self::NeedsScope(scope) => {
                format!("This requires a key with the scope `{scope}`.")
            }
            Self::InvalidToken(why) | Self::TokenForbids(why) => format!("The player token {why}."),
            Self::RateLimited(seconds) => {
                format!("You have sent too many requests; try again in {seconds} s.")
            }
        }
    }
}
