//! The released items that the crate itself no longer uses, as conversions to [`NodeOptions`].

use std::path::PathBuf;
use std::time::Duration;

use leaderboard_app_http::protection::ProtectionArgs;
use leaderboard_app_http::released_args;
use leaderboard_app_http::threads::Threads;
use raft_grpc::NodeId;

use super::{NodeError, NodeOptions, run_with};

released_args! {
    /// Options of `leaderboard node`.
    #[derive(Clone, Debug)]
    pub struct NodeArgs {
        Required id: NodeId,
        Required data_dir: PathBuf,
        Required http: String,
        Required raft: String,
        List peers: Vec<(NodeId, String)>,
        Required join: bool,
        Optional advertise: Option<String>,
        Optional advertise_http: Option<String>,
        List http_peers: Vec<(NodeId, String)>,
        Required cluster: String,
        Optional tls_ca: Option<PathBuf>,
        Optional tls_cert: Option<PathBuf>,
        Optional tls_key: Option<PathBuf>,
        Required insecure_peers: bool,
        Required election_timeout: Duration,
        Required heartbeat_interval: Duration,
        Required request_timeout: Duration,
        Required drain_timeout: Duration,
        Required idle_timeout: Duration,
        Required connections_max: u32,
        Required boards_max: u32,
        Required snapshot_after_bytes: u64,
        Required trailing_bytes_max: u64,
        Required snapshot_bytes_per_second_max: u64,
        Required scrub_interval: Duration,
        Required accept_data_loss: bool,
        Flattened protection: ProtectionArgs,
        Flattened threads: Threads,
    }
    into NodeOptions {
        id_from_hostname: false,
        leader_priority: 1,
        memory_max: None,
        keys_max: None,
        segment_bytes: None,
        snapshot_after_bytes_max: None,
    }
}

/// Runs the node that the options describe until `shutdown` resolves.
///
/// # Errors
/// As [`Node::start`](super::Node::start) and [`Node::run_until`](super::Node::run_until), and if
/// the options contradict each other.
pub async fn run(args: NodeArgs, shutdown: impl Future<Output = ()>) -> Result<(), NodeError> {
    run_with(args.into(), shutdown).await
}

#[cfg(test)]
mod tests {
    use clap::{Args, Command};
    use leaderboard_app_balancer::{BalancerArgs, Options};

    use super::*;

    fn parse<T: Args>(line: &str) -> T {
        let command = T::augment_args(Command::new("program").no_binary_name(true));
        T::from_arg_matches(&command.get_matches_from(line.split(' '))).unwrap()
    }

    #[test]
    fn released_args_parse_as_their_commands_do() {
        let node = "--id 2 --data-dir d --peers 1=a:1,2=b:2 --join --rate-limit 5/s --threads 3";
        let released = NodeOptions::from(parse::<NodeArgs>(node));
        assert_eq!(format!("{released:?}"), format!("{:?}", parse::<NodeOptions>(node)));
        let about = NodeArgs::augment_args(Command::new("program")).get_about().cloned();
        assert_eq!(about, Some("Options of `leaderboard node`".into()));
        let balancer = "--nodes a:1,b:2 --nodes-key k --writes round-robin --no-api-keys";
        let released = Options::from(parse::<BalancerArgs>(balancer));
        // The struct always has a try timeout, which acts as one that is set.
        let command = parse::<Options>(&format!("{balancer} --try-timeout 3s"));
        assert_eq!(format!("{released:?}"), format!("{command:?}"));
    }
}
