//! The options that nodes and balancers have in common for their protection.

use std::path::PathBuf;

use super::{Access, CertificateFiles, Network, Origin, Protection, RateLimit};

/// Protection options of `leaderboard node` and `leaderboard balancer`: API keys, limits, TLS.
#[derive(Clone, Debug, Default, clap::Args)]
#[non_exhaustive]
pub struct ProtectionOptions {
    /// Require an API key from this file. `leaderboard key new` prints the lines for it. Reloaded when the file
    /// changes [default: reading and submitting need no key, and all else the key of `leaderboard key show`]
    #[arg(long, env = "LEADERBOARD_API_KEYS", value_name = "FILE")]
    pub api_keys: Option<PathBuf>,
    /// Require no key, not even for administration, and at any address. Anyone who can connect may
    /// then read, submit and administer the cluster
    #[arg(long, env = "LEADERBOARD_NO_API_KEYS")]
    pub no_api_keys: bool,
    /// Maximum rate of requests per client, by API key or else by address (e.g. 100/s, 30/m) [default: no
    /// limit]
    #[arg(long, env = "LEADERBOARD_RATE_LIMIT", value_name = "COUNT/s")]
    pub rate_limit: Option<RateLimit>,
    /// Number of requests that a client may send at once before --rate-limit applies [default: the number
    /// in --rate-limit]
    #[arg(
        long,
        env = "LEADERBOARD_RATE_BURST",
        value_name = "COUNT",
        value_parser = clap::value_parser!(u32).range(1..=1_000_000)
    )]
    pub rate_burst: Option<u32>,
    /// Maximum number of connections per client address, except --trusted-proxies [default: only
    /// --connections-max applies]
    #[arg(
        long,
        env = "LEADERBOARD_CONNECTIONS_PER_CLIENT",
        value_name = "COUNT",
        value_parser = clap::value_parser!(u32).range(1..=1_000_000)
    )]
    pub connections_per_client: Option<u32>,
    /// Addresses or networks of proxies whose X-Forwarded-For header is trusted. From any other address the
    /// header is ignored
    #[arg(
        long,
        env = "LEADERBOARD_TRUSTED_PROXIES",
        value_name = "ADDRESS[/BITS],…",
        value_delimiter = ','
    )]
    pub trusted_proxies: Vec<Network>,
    /// Certificate for TLS with clients, in PEM, for the host name that they use. Reloaded when the file
    /// changes
    #[arg(long, env = "LEADERBOARD_HTTP_TLS_CERT", value_name = "FILE")]
    pub http_tls_cert: Option<PathBuf>,
    /// Private key of --http-tls-cert, in PEM
    #[arg(long, env = "LEADERBOARD_HTTP_TLS_KEY", value_name = "FILE")]
    pub http_tls_key: Option<PathBuf>,
    /// Allow API keys without TLS when other machines can reach the HTTP address. Anyone on that network
    /// can then read the keys and the tokens
    #[arg(long, env = "LEADERBOARD_INSECURE_CLIENTS")]
    pub insecure_clients: bool,
    /// Refuse clients that have only TLS 1.2, such as games made with Godot before 4.4
    #[arg(long, env = "LEADERBOARD_NO_TLS12")]
    pub no_tls12: bool,
    /// Sites whose pages may call the API from a browser (CORS) and show the ranking in a frame, such
    /// as `https://game.example`, or * for all. They can't administer the cluster [default: none]
    #[arg(
        long = "cors-origin",
        env = "LEADERBOARD_CORS_ORIGIN",
        value_name = "ORIGIN,…",
        value_delimiter = ','
    )]
    pub cors_origins: Vec<Origin>,
    /// Accept player tokens (JWT) that are signed with a key from this file. `leaderboard key new-secret` prints
    /// the lines for it. Reloaded when the file changes. Needs --api-keys or --no-api-keys
    #[arg(long, env = "LEADERBOARD_TOKEN_KEYS", value_name = "FILE")]
    pub token_keys: Option<PathBuf>,
    /// Maximum rate of requests per player with a token, instead of --rate-limit [default: 10/s]
    #[arg(long, env = "LEADERBOARD_TOKEN_RATE_LIMIT", value_name = "COUNT/s")]
    pub token_rate_limit: Option<RateLimit>,
    /// Maximum number of connections, and of requests in progress, per player with a token. A player may
    /// follow half as many streams [default: 64]
    #[arg(
        long,
        env = "LEADERBOARD_TOKEN_CONNECTIONS_MAX",
        value_name = "COUNT",
        value_parser = clap::value_parser!(u32).range(2..=1_000_000)
    )]
    pub token_connections_max: Option<u32>,
    /// Let everyone read rankings, without an API key or a token
    #[arg(long, env = "LEADERBOARD_PUBLIC_RANKINGS")]
    pub public_rankings: bool,
}

impl ProtectionOptions {
    /// Checks the options against each other.
    pub fn to_protection(&self) -> Result<Protection, String> {
        let access = match (self.api_keys.clone(), self.no_api_keys) {
            (Some(_), true) => {
                return Err("--api-keys and --no-api-keys exclude each other: choose one".into());
            }
            (Some(file), false) => Access::Keys(file),
            (None, true) => Access::Open,
            (None, false) => Access::default(),
        };
        let rate_limit = match (self.rate_limit, self.rate_burst) {
            (None, Some(_)) => return Err("--rate-burst is nothing without --rate-limit".into()),
            (Some(limit), Some(burst)) => Some(limit.with_burst(burst)),
            (limit, None) => limit,
        };
        let tls = match (self.http_tls_cert.clone(), self.http_tls_key.clone()) {
            (None, None) => None,
            (Some(certificate), Some(key)) => Some(CertificateFiles { certificate, key }),
            _ => return Err("--http-tls-cert and --http-tls-key need each other".into()),
        };
        if self.no_tls12 && tls.is_none() {
            return Err("--no-tls12 is nothing without --http-tls-cert".into());
        }
        let mut protection = Protection {
            access,
            rate_limit,
            connections_per_client: self.connections_per_client,
            tls,
            allows_plaintext_keys: self.insecure_clients,
            refuses_tls12: self.no_tls12,
            trusted_proxies: self.trusted_proxies.clone(),
            cors_origins: self.cors_origins.clone(),
            ..Protection::default()
        };
        self.add_players(&mut protection)?;
        Ok(protection)
    }

    /// Checks the options for players against the others, and adds them.
    pub(crate) fn add_players(&self, protection: &mut Protection) -> Result<(), String> {
        if self.token_rate_limit.is_some() && self.token_keys.is_none() {
            return Err("--token-rate-limit is nothing without --token-keys".into());
        }
        if self.public_rankings && !matches!(protection.access, Access::Keys(_)) {
            return Err(
                "--public-rankings needs --api-keys: without keys, writes are public too".into()
            );
        }
        protection.token_keys.clone_from(&self.token_keys);
        protection.token_rate_limit = self.token_rate_limit;
        protection.token_connections_max = self.token_connections_max;
        protection.public_rankings = self.public_rankings;
        Ok(())
    }
}
