//! The released options of the protection, which programs construct.

use std::path::PathBuf;

use crate::model::ProtectionOptions;
use crate::protection::{Network, Origin, Protection, RateLimit};
use crate::released_args;

released_args! {
    /// Protection options of `leaderboard node` and `leaderboard balancer`: API keys, limits, TLS.
    #[derive(Clone, Debug, Default)]
    pub struct ProtectionArgs {
        Optional api_keys: Option<PathBuf>,
        Required no_api_keys: bool,
        Optional rate_limit: Option<RateLimit>,
        Optional rate_burst: Option<u32>,
        Optional connections_per_client: Option<u32>,
        List trusted_proxies: Vec<Network>,
        Optional http_tls_cert: Option<PathBuf>,
        Optional http_tls_key: Option<PathBuf>,
        List cors_origins: Vec<Origin>,
    }
    into ProtectionOptions { ..ProtectionOptions::default() }
}

impl ProtectionArgs {
    /// Checks the options against each other.
    pub fn into_protection(self) -> Result<Protection, String> {
        ProtectionOptions::from(self).to_protection()
    }
}

released_args! {
    /// Options for players, beside [`ProtectionArgs`].
    #[derive(Clone, Debug, Default)]
    #[non_exhaustive]
    pub struct PlayerArgs {
        Optional token_keys: Option<PathBuf>,
        Optional token_rate_limit: Option<RateLimit>,
        Optional token_connections_max: Option<u32>,
        Required public_rankings: bool,
    }
    into ProtectionOptions { ..ProtectionOptions::default() }
}

impl PlayerArgs {
    /// Checks the options against the others, and adds them.
    pub fn apply_to(self, protection: &mut Protection) -> Result<(), String> {
        ProtectionOptions::from(self).add_players(protection)
    }
}
