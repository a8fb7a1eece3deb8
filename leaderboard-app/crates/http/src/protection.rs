//! Protection of nodes and the balancer: API keys (`keys`, `scope`, `local_key`), player tokens (`tokens`,
//! `permissions`), rate limits per client (`rate`, and `proxies` to identify the client), limits on
//! what it holds (`client_limit`, `quota`), sites whose pages may send requests (`cors`, `csrf`),
//! and encryption (`tls`). The [`Guard`] applies them.

use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::PathBuf;

mod authorities;
mod client_limit;
pub(crate) mod cors;
mod csrf;
pub(crate) mod denial;
mod frames;
pub(crate) mod guard;
mod jws;
mod key_exchange;
mod keys;
mod local_key;
mod new_key;
pub(crate) mod options;
pub(crate) mod permissions;
mod proxies;
mod quota;
mod rate;
pub(crate) mod scope;
mod tls;
mod tokens;

pub use authorities::{Authorities, HOW_TO_NAME_ONE};
pub use cors::{Origin, OriginError, PREFLIGHT_REFUSED, preflight_response};
pub use csrf::check_origin;
pub use denial::{Denial, missing_scope};
pub use guard::{Caller, Guard, is_local_key, is_player_token, is_proxy_login};
pub use keys::bearer_header;
pub use local_key::{LocalKeyError, LocalKeyFile};
pub use new_key::{KeyArgs, run as run_key_command};
pub use options::ProtectionOptions;
pub use permissions::{Requirement, TokenBoard};
pub use proxies::{Network, NetworkError, Proxies};
pub use quota::{QuotaExceeded, QuotaKind, QuotaShare};
pub(crate) use raft_env::reload::FileError;
use raft_env::reload::News;
pub use rate::{RateLimit, RateLimitError};
pub use scope::{Scope, Scopes};
pub use tls::CertificateFiles;
pub(crate) use tls::Stream;
pub use tokens::PlayerToken;

/// How a node or a balancer is protected; by default by a loopback address and the local admin key.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Protection {
    /// The clients that may send requests.
    pub access: Access,
    /// Maximum request rate of one client: one key, or one address without a key. No limit unless
    /// set.
    pub rate_limit: Option<RateLimit>,
    /// The file with the keys that sign player tokens, which is read again when it changes. No
    /// token is accepted unless set. It excludes [`Access::LocalKey`].
    pub token_keys: Option<PathBuf>,
    /// Maximum request rate of one player with a token, instead of `rate_limit`; 10 a second if
    /// `None`.
    pub token_rate_limit: Option<RateLimit>,
    /// Maximum number of connections, and of requests in progress, of one player with a token; 64 if
    /// `None`. A player may have half as many streams.
    pub token_connections_max: Option<u32>,
    /// Whether reading rankings needs neither an API key nor a token.
    pub public_rankings: bool,
    /// Maximum number of connections per address, except for trusted proxies. No limit unless set.
    pub connections_per_client: Option<u32>,
    /// Proxies that may report the client's address and protocol. None unless set.
    pub trusted_proxies: Vec<Network>,
    /// Certificate and key for TLS with clients. Without them, clients use plaintext.
    pub tls: Option<CertificateFiles>,
    /// Whether a server with API keys may listen for other machines without `tls`.
    pub allows_plaintext_keys: bool,
    /// Whether clients need TLS 1.3.
    pub refuses_tls12: bool,
    /// Other sites whose pages may use the service from a browser. None unless set.
    pub cors_origins: Vec<Origin>,
}

impl Protection {
    /// On a terminal, prints links that sign the operators' pages in with the local admin key.
    pub fn print_links(&self, listen: SocketAddr) {
        let Access::LocalKey(file) = &self.access else { return };
        let Some(fragment) = file.fragment_for_terminal() else { return };
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let links =
            ["cluster", "support"].map(|it| format!("  {scheme}://{listen}/{it}{fragment}"));
        let _ = writeln!(io::stdout(), "Pages, with your admin key:\n{}", links.join("\n"));
    }
}

/// The clients that may send requests.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// Everybody may read and submit, and all else needs the key in this file, which is created if it
    /// is missing. Any other key is refused, and so is a request without a key for another host than
    /// `localhost` or an IP address. Only at a loopback address. The default, with the user's file.
    LocalKey(LocalKeyFile),
    /// Everybody who can reach the address may read, submit and operate the cluster.
    Open,
    /// Clients with a key from this file, within its scope. The file is read again when it changes.
    Keys(PathBuf),
}

impl Default for Access {
    fn default() -> Self {
        Self::LocalKey(LocalKeyFile::of_user())
    }
}

/// Why the requested protection is not possible.
#[derive(Debug, thiserror::Error)]
pub enum ProtectionError {
    #[error(
        "other machines can reach {0}, and without keys each of them could read and submit scores: give \
         --api-keys FILE (`leaderboard key new` makes keys), or --no-api-keys if that is what you want"
    )]
    OpenToOthers(SocketAddr),
    #[error(
        "other machines can reach {0}, and without TLS anyone on that network could read the API keys: give \
         --http-tls-cert and --http-tls-key (`leaderboard certs --http` makes the files), or --insecure-clients \
         if you trust everyone on that network"
    )]
    KeysInPlaintext(SocketAddr),
    #[error(
        "--token-keys needs --api-keys FILE (`leaderboard key new` makes keys): without it, a caller \
         who sends no token could submit for every player. Give --no-api-keys if that is what you want"
    )]
    TokensWithoutKeys,
    #[error(transparent)]
    File(#[from] FileError),
}

/// Logs changes of these files.
fn reload_logger(what: &'static str) -> impl Fn(News) {
    move |news| match news {
        News::Replaced => tracing::info!("loaded the changed {what}"),
        News::Restored => tracing::info!("the {what} match those in use again"),
        News::Refused(why) => {
            tracing::error!("the changed {what} cannot be used: {why}; the old ones stay in use");
        }
        News::Ended(why) => tracing::error!("cannot reload the {what}: {why}"),
    }
}
