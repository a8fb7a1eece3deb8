//! The balancer's configuration, with limits that keep one client from using up all resources.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use http::HeaderValue;
use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_http::listen::ListenAddress;
use leaderboard_app_http::protection::{Protection, ProtectionOptions, bearer_header};
use leaderboard_app_http::threads::Threads;
use leaderboard_app_ops::duration::{parse_duration, parse_nonzero_duration};

use crate::BalancerError;

/// The try timeout, unless one is set.
pub(crate) const TRY_TIMEOUT: Duration = Duration::from_secs(3);

/// The longest round trip to a node that is used, and half a second for the node's work.
pub(crate) const ROUND_TRIP_MAX: Duration = Duration::from_millis(2500);

/// TCP, TLS, the first probe and the upgrade take a round trip each.
pub(crate) const OPEN_TIMEOUT: Duration = ROUND_TRIP_MAX.saturating_mul(4);

/// Responds to a `GET` with this path and these headers, if it has the file.
pub type FileFallback = fn(&str, &http::HeaderMap) -> Option<leaderboard_app_http::body::Response>;

/// Options of `leaderboard balancer`.
#[derive(Clone, Debug, clap::Args)]
#[non_exhaustive]
pub struct Options {
    /// Address to listen on for clients
    #[arg(
        long,
        env = "LEADERBOARD_LISTEN",
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:8080"
    )]
    pub listen: ListenAddress,
    /// HTTP addresses of nodes, separated by commas; https://HOST:PORT for a node with TLS. The
    /// balancer discovers the other members from these nodes
    #[arg(
        long,
        env = "LEADERBOARD_NODES",
        value_name = "HOST:PORT,…",
        value_delimiter = ',',
        required = true
    )]
    pub nodes: Vec<NodeAddress>,
    /// Certificate authorities for nodes at https:// addresses, in PEM. Reloaded when the file changes
    #[arg(long, env = "LEADERBOARD_NODES_CA", value_name = "FILE")]
    pub nodes_ca: Option<PathBuf>,
    /// API key with the scope `read`, for the balancer's own requests to the nodes. If the nodes
    /// require API keys, the balancer discovers members only with this key
    #[arg(
        long,
        env = "LEADERBOARD_NODES_KEY",
        value_name = "KEY",
        hide_env_values = true,
        value_parser = bearer_header
    )]
    pub nodes_key: Option<HeaderValue>,
    /// Time limit for a request, including retries (e.g. 800ms, 10s). A Request-Timeout header can lower it
    #[arg(
        long,
        env = "LEADERBOARD_REQUEST_TIMEOUT",
        value_name = "DURATION",
        default_value = "10s",
        value_parser = parse_nonzero_duration
    )]
    pub request_timeout: Duration,
    /// How long to wait for a node's response before trying another node (e.g. 3s); at most half of
    /// --request-timeout [default: 3s, but a write stays with a leader that is working on it]
    #[arg(
        long,
        env = "LEADERBOARD_TRY_TIMEOUT",
        value_name = "DURATION",
        value_parser = parse_nonzero_duration
    )]
    pub try_timeout: Option<Duration>,
    /// Maximum share of requests that may be retried, in percent of the last ten seconds' requests. A
    /// hundred retries in ten seconds are always allowed
    #[arg(
        long,
        env = "LEADERBOARD_RETRY_BUDGET",
        value_name = "PERCENT",
        default_value_t = 20,
        value_parser = clap::value_parser!(u32).range(0..=100)
    )]
    pub retry_budget: u32,
    /// Time over which a recovered node's share of the requests grows back to its full size (e.g.
    /// 5s; 0s for at once)
    #[arg(
        long,
        env = "LEADERBOARD_SLOW_START",
        value_name = "DURATION",
        default_value = "5s",
        value_parser = parse_duration
    )]
    pub slow_start: Duration,
    /// Where the balancer sends the first attempt of a write
    #[arg(long, env = "LEADERBOARD_WRITES", value_name = "WHERE", default_value = "leader")]
    pub writes: WritesTo,
    /// At shutdown, how long to wait for requests in progress (e.g. 10s)
    #[arg(
        long,
        env = "LEADERBOARD_DRAIN_TIMEOUT",
        value_name = "DURATION",
        default_value = "10s",
        value_parser = parse_nonzero_duration
    )]
    pub drain_timeout: Duration,
    /// Close a connection after this long without a request. The same limit applies to a
    /// client that is slow to send a request's headers, or stops reading a response. Must exceed
    /// the idle timeout of a proxy in front
    #[arg(
        long,
        env = "LEADERBOARD_IDLE_TIMEOUT",
        value_name = "DURATION",
        default_value = "30s",
        value_parser = parse_nonzero_duration
    )]
    pub idle_timeout: Duration,
    /// Maximum number of client connections. When it is reached, the connections that have been idle longest
    /// are closed. Lowered to what the limits of open files and memory allow
    #[arg(
        long,
        env = "LEADERBOARD_CONNECTIONS_MAX",
        value_name = "COUNT",
        default_value_t = Options::CONNECTIONS_MAX,
        value_parser = clap::value_parser!(u32).range(1..=1_000_000)
    )]
    pub connections_max: u32,
    /// API keys, limits and TLS for clients
    #[command(flatten)]
    pub protection: ProtectionOptions,
    /// Threads that serve requests
    #[command(flatten)]
    pub threads: Threads,
    /// See [`BalancerConfig::launcher`].
    #[arg(long, value_name = "SOCKET", hide = true)]
    pub launcher: Option<PathBuf>,
    /// See [`BalancerConfig::file_fallback`].
    #[arg(skip)]
    pub file_fallback: Option<FileFallback>,
}

impl Options {
    /// The default of `--connections-max`.
    pub const CONNECTIONS_MAX: u32 = 60_000;
}

/// Which node gets a write first. Any node accepts it: followers forward it to the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum WritesTo {
    /// The leader, which avoids forwarding between nodes
    #[default]
    Leader,
    /// All nodes in turn
    RoundRobin,
}

/// The configuration of a balancer; [`BalancerConfig::new`] fills in the defaults.
#[derive(Clone, Debug)]
pub struct BalancerConfig {
    /// Where clients connect; port 0 takes a free port.
    pub listen: SocketAddr,
    /// The nodes' HTTP addresses, in the order in which status lists them.
    pub nodes: Vec<NodeAddress>,
    /// Certificate authorities for nodes that speak TLS, in PEM.
    pub nodes_ca: Option<PathBuf>,
    /// The header `Authorization` with which the balancer asks the nodes for the members, if they
    /// need an API key. Without it, the balancer uses `nodes` only.
    pub nodes_key: Option<HeaderValue>,
    /// How long a request may take, including all attempts.
    pub request_timeout: Duration,
    /// How long one node may take to begin its answer. If `None`, 3 s, but a write stays with a leader
    /// that is working on it, and an attempt at a far node takes longer.
    pub try_timeout: Option<Duration>,
    /// How many requests may be retried, in percent of those in the last ten seconds. A hundred
    /// retries in ten seconds are always allowed.
    pub retry_budget_percent: u32,
    /// Slow start: how long a node's share of the requests grows after its return.
    pub slow_start: Duration,
    /// The node that gets a write first.
    pub writes: WritesTo,
    /// How long the first look-up of a node's name, or connecting to a near node, may take.
    pub connect_timeout: Duration,
    /// How long a client may take to send the head of a request, to stay idle between two requests,
    /// and to read the next part of an answer.
    pub head_read_timeout: Duration,
    /// How long requests in flight may take to finish at shutdown.
    pub drain_timeout: Duration,
    /// How often a node that answers is probed.
    pub probe_interval: Duration,
    /// How long a node may take to answer a probe while a quicker one is at hand, or to describe itself
    /// for `GET /lb/cluster`.
    pub probe_timeout: Duration,
    /// Maximum number of clients connected at once.
    pub connections_max: u32,
    /// Maximum bytes of a request's body; the nodes accept no more.
    pub body_bytes_max: usize,
    /// Maximum bytes of all request bodies that are held at once.
    pub bodies_bytes_max: usize,
    /// Maximum bytes of a request's head (request line and headers).
    pub head_bytes_max: usize,
    /// Access control, rate limits and TLS for clients.
    pub protection: Protection,
    /// The Unix socket of the launcher, through which the operators' page can kill, pause and cut
    /// off nodes. `leaderboard cluster` sets it.
    pub launcher: Option<PathBuf>,
    /// The files of the pages, for when no node serves them: a page that loads can say what is
    /// wrong, and goes on when the nodes are back.
    pub file_fallback: Option<FileFallback>,
}

impl BalancerConfig {
    /// The defaults, for these nodes.
    #[must_use]
    pub fn new(listen: SocketAddr, nodes: Vec<NodeAddress>) -> Self {
        Self {
            listen,
            nodes,
            nodes_ca: None,
            nodes_key: None,
            request_timeout: Duration::from_secs(10),
            try_timeout: None,
            retry_budget_percent: 20,
            slow_start: Duration::from_secs(5),
            writes: WritesTo::Leader,
            connect_timeout: Duration::from_millis(500),
            head_read_timeout: Duration::from_secs(30),
            drain_timeout: Duration::from_secs(10),
            probe_interval: Duration::from_secs(1),
            probe_timeout: Duration::from_millis(500),
            // Lower than the option, which the command fits to the machine.
            connections_max: 4096,
            body_bytes_max: 1 << 20,
            bodies_bytes_max: 64 << 20,
            head_bytes_max: 16 << 10,
            protection: Protection::default(),
            launcher: None,
            file_fallback: None,
        }
    }

    /// Checks the options against each other. `listen` is what their `--listen` resolves to.
    pub(crate) fn from_options(args: Options, listen: SocketAddr) -> Result<Self, BalancerError> {
        let protection = args.protection.to_protection().map_err(BalancerError::Usage)?;
        Ok(Self {
            protection,
            nodes_ca: args.nodes_ca,
            nodes_key: args.nodes_key,
            request_timeout: args.request_timeout,
            try_timeout: args.try_timeout,
            retry_budget_percent: args.retry_budget,
            slow_start: args.slow_start,
            writes: args.writes,
            head_read_timeout: args.idle_timeout,
            drain_timeout: args.drain_timeout,
            connections_max: args.connections_max,
            launcher: args.launcher,
            file_fallback: args.file_fallback,
            ..Self::new(listen, args.nodes)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_address_requires_host_and_port() {
        for text in ["127.0.0.1:8081", "node-1:8081", "[::1]:8081", " 127.0.0.1:8081"] {
            let address: NodeAddress = text.parse().unwrap();
            assert_eq!((address.as_str(), address.uses_tls()), (text.trim(), false));
        }
        let address: NodeAddress = "https://node-1:8081/".parse().unwrap();
        assert_eq!((address.as_str(), address.uses_tls()), ("https://node-1:8081", true));
        assert_eq!("http://a:1".parse::<NodeAddress>().unwrap().as_str(), "a:1");
        for text in [
            "",
            ":",
            ":80",
            "node",
            "node:",
            "node:0",
            "node:99999",
            "u@a:1",
            "https://a",
            "a://b:1",
            "http://a:1/x",
        ] {
            assert!(text.parse::<NodeAddress>().is_err(), "{text}");
        }
    }
}
