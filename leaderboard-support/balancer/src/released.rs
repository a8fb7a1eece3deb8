//! The released items that the crate itself no longer uses, as conversions to its [`Options`].

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use http::HeaderValue;
use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_http::protection::{PlayerArgs, ProtectionArgs};
use leaderboard_app_http::released_args;
use leaderboard_app_http::threads::Threads;

use crate::BalancerError;
use crate::config::{BalancerConfig, Options, WritesTo};

released_args! {
    /// Options of `leaderboard balancer`.
    #[derive(Clone, Debug)]
    pub struct BalancerArgs {
        Numeric listen: SocketAddr,
        List nodes: Vec<NodeAddress>,
        Optional nodes_ca: Option<PathBuf>,
        Optional nodes_key: Option<HeaderValue>,
        Required request_timeout: Duration,
        TryTimeout try_timeout: Duration,
        Required retry_budget: u32,
        Required slow_start: Duration,
        Required writes: WritesTo,
        Required drain_timeout: Duration,
        Required idle_timeout: Duration,
        Required connections_max: u32,
        Flattened protection: ProtectionArgs,
        Flattened threads: Threads,
        Optional launcher: Option<PathBuf>,
    }
    into Options {}
}

impl TryFrom<BalancerArgs> for BalancerConfig {
    type Error = BalancerError;

    /// Checks the options against each other.
    fn try_from(args: BalancerArgs) -> Result<Self, BalancerError> {
        let listen = args.listen;
        Self::from_options(args.into(), listen)
    }
}

/// [`BalancerArgs`], and the options for players.
#[derive(Clone, Debug, clap::Args)]
#[non_exhaustive]
pub struct BalancerOptions {
    /// The options that programs can construct
    #[command(flatten)]
    pub args: BalancerArgs,
    /// Player tokens and public rankings
    #[command(flatten)]
    pub players: PlayerArgs,
}

impl BalancerOptions {
    /// The default of `--connections-max`.
    pub const CONNECTIONS_MAX: u32 = Options::CONNECTIONS_MAX;
}

/// Runs the balancer until `shutdown` resolves, then finishes the requests in progress.
///
/// # Errors
/// [`BalancerError`] if it cannot start. Once it listens, neither unreachable nodes nor misbehaving
/// clients make it fail.
pub async fn run(
    args: BalancerArgs,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), BalancerError> {
    Options::from(args).run(shutdown).await
}

/// Like [`run`], with the options for players.
///
/// # Errors
/// As for [`run`].
pub async fn run_with(
    options: BalancerOptions,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), BalancerError> {
    let BalancerOptions { args, players } = options;
    let mut options = Options::from(args);
    options.protection.token_keys = players.token_keys;
    options.protection.token_rate_limit = players.token_rate_limit;
    options.protection.token_connections_max = players.token_connections_max;
    options.protection.public_rankings = players.public_rankings;
    options.run(shutdown).await
}
