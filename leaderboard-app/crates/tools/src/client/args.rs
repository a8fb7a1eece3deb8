//! The options that all client commands share, and the parsers of their values.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_http::protection::{Authorities, HOW_TO_NAME_ONE, LocalKeyFile};
use leaderboard_app_ops::advice;
use leaderboard_app_ops::duration::{REQUEST_TIMEOUT_MAX, parse_nonzero_duration};

use super::{ApiKey, Client};
use crate::exit::{BAD_USAGE, FAILED, Failure};
use crate::output::cluster_options;

/// Addresses of `leaderboard cluster`: its balancer, then its nodes.
const DEFAULT_ENDPOINTS: [&str; 4] =
    ["127.0.0.1:8080", "127.0.0.1:8081", "127.0.0.1:8082", "127.0.0.1:8083"];

/// Options for reaching the cluster: addresses, API key, timeout.
#[derive(Clone, Debug, Args)]
pub(crate) struct EndpointArgs {
    /// HTTP addresses of nodes or a balancer, separated by commas; https://HOST:PORT for TLS. If one
    /// doesn't answer, the next is tried [default: 127.0.0.1:8080, then 8081 to 8083]
    #[arg(
        long,
        global = true,
        env = "LEADERBOARD_ENDPOINTS",
        value_name = "HOST:PORT,…",
        value_delimiter = ','
    )]
    endpoints: Vec<NodeAddress>,
    /// Certificate authorities to trust at https:// addresses, in PEM, such as ca.pem from `leaderboard
    /// certs`
    #[arg(long, global = true, env = "LEADERBOARD_CA", value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Time limit for one request, at most 60s
    #[arg(
        long,
        global = true,
        env = "LEADERBOARD_TIMEOUT",
        value_name = "DURATION",
        default_value = "8s",
        value_parser = parse_timeout
    )]
    timeout: Duration,
    /// API key, if the cluster requires one. Its scope must be read, submit (to add scores), moderate
    /// (to find, correct, hide and ban players), backup (to take backups) or admin (for anything else).
    /// Prefer the variable: other users of this machine can see a process's arguments [default: at a
    /// loopback address, the key of `leaderboard key show`]
    #[arg(
        long,
        global = true,
        env = "LEADERBOARD_API_KEY",
        hide_env_values = true,
        value_name = "KEY"
    )]
    api_key: Option<ApiKey>,
}

impl EndpointArgs {
    pub(crate) fn has_endpoints(&self) -> bool {
        !self.endpoints.is_empty()
    }

    /// The options that a pasted command needs to reach the same cluster. The shell's variables
    /// will apply to that command too. The API key is a secret, and is never among the options.
    fn options_for_advice(&self) -> Vec<String> {
        let mut options = Vec::new();
        let variable = std::env::var("LEADERBOARD_ENDPOINTS").unwrap_or_default();
        let inherited: Vec<NodeAddress> = variable.split(',').flat_map(str::parse).collect();
        if self.has_endpoints() && self.endpoints != inherited {
            let list = Vec::from_iter(self.endpoints.iter().map(NodeAddress::as_str)).join(",");
            options.push(advice::option("--endpoints", &list));
        }
        if let Some(ca) = &self.ca
            && std::env::var_os("LEADERBOARD_CA").is_none_or(|it| it != ca.as_os_str())
        {
            options.push(advice::option("--ca", &ca.to_string_lossy()));
        }
        options
    }

    /// Makes the client. From now on, the commands that messages suggest name its cluster.
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        cluster_options::set(self.options_for_advice());
        let endpoints = if self.has_endpoints() {
            self.endpoints.clone()
        } else {
            let parse = |text: &&str| text.parse().expect("an address");
            DEFAULT_ENDPOINTS.iter().map(parse).collect()
        };
        let authorities =
            self.ca.as_deref().map(Authorities::open).transpose().map_err(|error| Failure {
                exit_code: FAILED,
                message: format!("--ca: {error}"),
            })?;
        let speaks_tls = endpoints.iter().find(|endpoint| endpoint.uses_tls());
        if let (Some(endpoint), None) = (speaks_tls, &authorities) {
            let message = format!("{endpoint} needs --ca FILE: {HOW_TO_NAME_ONE}");
            return Err(Failure { exit_code: BAD_USAGE, message });
        }
        let (timeout, guessing, key) = (self.timeout, !self.has_endpoints(), self.api_key.clone());
        let client = Client::new(endpoints, timeout, guessing, key, authorities);
        Ok(client.with_local_key(LocalKeyFile::of_user()))
    }
}

/// Parses the address of a node, without a scheme.
pub(crate) fn parse_host_port(text: &str) -> Result<NodeAddress, String> {
    let address = text.parse().ok().filter(|_| !text.contains("://"));
    address.ok_or_else(|| "an address is HOST:PORT, as in 127.0.0.1:8081".to_owned())
}

pub(crate) fn parse_node_id(text: &str) -> Result<u64, String> {
    // JSON numbers are exact up to here.
    let id = text.parse().ok().filter(|id| (1..1 << 53).contains(id));
    id.ok_or_else(|| "a node's id is a whole number from 1".to_owned())
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    let timeout = parse_nonzero_duration(text)?;
    (timeout <= REQUEST_TIMEOUT_MAX).then_some(timeout).ok_or_else(|| "give up to 60s".to_owned())
}
