//! Commands for a running cluster, over the HTTP interface of its nodes: `status`, `members`,
//! `transfer`, `snapshot`, `backup`, `players` and `bench` for operators, and `boards`, `submit`,
//! `import`, `export`, `top`, `rank` and `watch` for everybody.
//!
//! `client` sends a request to one address, `addresses` to one after another; `request_error` has advice for
//! failures, `view` parses answers, `table` aligns them. Each other file is a command.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};

use crate::edge::address::NodeAddress;
use crate::edge::duration::parse_duration;
use crate::edge::protection::{Authorities, HOW_TO_NAME_ONE};
use crate::exit::{BAD_USAGE, FAILED, Failure};

mod addresses;
mod backup;
mod bench;
mod boards;
pub mod certs;
mod client;
pub(crate) mod console;
mod download;
mod export;
mod import;
pub(crate) mod log_command;
mod members;
mod players;
pub(crate) mod progress;
mod request_error;
mod scores;
mod snapshot;
mod status;
mod survey;
mod table;
mod transfer;
mod view;
mod watch;

pub(crate) use backup::{BACKUP_HELP, BackupArgs, backup};
pub(crate) use bench::{BENCH_HELP, BenchArgs, bench};
pub(crate) use boards::{BoardsArgs, boards};
use client::{ApiKey, Client};
pub(crate) use export::{EXPORT_HELP, ExportArgs, export};
pub(crate) use import::{IMPORT_HELP, ImportArgs, import};
pub(crate) use players::{PlayersArgs, players};
pub(crate) use scores::{
    RANK_HELP, RankArgs, SUBMIT_HELP, SubmitArgs, TOP_HELP, TopArgs, new_key, rank, submit, top,
};
pub(crate) use watch::{WATCH_HELP, watch};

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
    /// Time limit for one request (ms, s, m), at most 60s
    #[arg(
        long,
        global = true,
        env = "LEADERBOARD_TIMEOUT",
        value_name = "DURATION",
        default_value = "8s",
        value_parser = timeout
    )]
    timeout: Duration,
    /// API key, if the cluster requires one. Its scope must be read, submit (to add scores) or admin (to
    /// change anything else). Prefer the variable: other users of this machine can see a process's
    /// arguments
    #[arg(
        long,
        global = true,
        env = "LEADERBOARD_API_KEY",
        hide_env_values = true,
        value_name = "KEY"
    )]
    api_key: Option<ApiKey>,
}

/// Options of `leaderboard status`.
#[derive(Clone, Debug, Args)]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    endpoints: EndpointArgs,
    /// Refresh every second until Ctrl-C
    #[arg(long)]
    watch: bool,
    /// Wait until the cluster is healthy and no node lags behind, for at most this long (e.g. 30s, 5m)
    #[arg(long, value_name = "DURATION", value_parser = duration, conflicts_with = "watch")]
    wait: Option<Duration>,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    output: Output,
}

/// Options of `leaderboard members`.
#[derive(Clone, Debug, Args)]
pub(crate) struct MembersArgs {
    #[command(subcommand)]
    what: MembersCommand,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum MembersCommand {
    /// List the members, as the leader sees them if it can be reached
    #[command(after_help = LIST_HELP)]
    List {
        /// Output format
        #[arg(short, long, value_name = "FORMAT", default_value = "text")]
        output: Output,
    },
    /// Add a node: first as a learner, then, when it has caught up, as a voter
    #[command(after_help = ADD_HELP)]
    Add {
        /// The node's number; no other member may have it
        #[arg(value_name = "ID", value_parser = node_id)]
        id: u64,
        /// Its Raft address, for the other nodes
        #[arg(value_name = "RAFT_ADDR", value_parser = host_port)]
        raft: NodeAddress,
        /// Its HTTP address
        #[arg(value_name = "HTTP_ADDR", value_parser = host_port)]
        http: NodeAddress,
        /// Keep the node a learner, which receives the log but doesn't vote
        #[arg(long)]
        learner: bool,
    },
    /// Make a learner a voter
    #[command(after_help = PROMOTE_HELP)]
    Promote {
        /// The node's number
        #[arg(value_name = "ID", value_parser = node_id)]
        id: u64,
    },
    /// Remove a node; it may be the leader
    #[command(after_help = REMOVE_HELP)]
    Remove {
        /// The node's number
        #[arg(value_name = "ID", value_parser = node_id)]
        id: u64,
    },
}

/// Options of `leaderboard transfer`.
#[derive(Clone, Debug, Args)]
pub(crate) struct TransferArgs {
    /// Voter that becomes the leader [default: the one with the most complete log]
    #[arg(value_name = "ID", value_parser = node_id)]
    to: Option<u64>,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

/// Options of `leaderboard snapshot`.
#[derive(Clone, Debug, Args)]
pub(crate) struct SnapshotArgs {
    #[command(flatten)]
    endpoints: EndpointArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Output {
    /// For people
    Text,
    /// For programs
    Json,
}

pub(crate) const STATUS_HELP: &str = "\
Without --endpoints, shows all members of the cluster; with it, exactly these nodes.
It looks for problems at all members, also if it is given only one, or a balancer.
MEMBERS counts voters+learners. Two nodes with the same APPLIED index must have the
same digest. -o json also shows each node's queues and latest events.

Examples:
  leaderboard status
  leaderboard status --watch
  leaderboard status --wait 1m && systemctl restart leaderboard-node
  leaderboard status --endpoints 10.0.0.1:8081,10.0.0.2:8081 -o json
  leaderboard status -o json | jq -c '.[] | .endpoint, .cluster.events[]'

Exit codes: 0 there is no problem, at most a note; 1 there is a problem, and the
output shows what to do; 2 bad usage.";

const LIST_HELP: &str = "\
Example:
  leaderboard members list -o json | jq -r '.members[] | select(.healthy | not) | .id'";

const ADD_HELP: &str = "\
Start the node with --join before this command or while it waits. Progress is
printed on standard error. After Ctrl-C the node stays a learner. A node that was
added before is left as it is, and a learner is promoted. Fails if the member with
this number is another node: remove that first.

Example, a fourth node for `leaderboard cluster`:
  leaderboard node --id 4 --join --data-dir data/4 \\
      --http 127.0.0.1:8084 --raft 127.0.0.1:7084 \\
      --peers 1=127.0.0.1:7081,2=127.0.0.1:7082,3=127.0.0.1:7083
  leaderboard members add 4 127.0.0.1:7084 127.0.0.1:8084";

const PROMOTE_HELP: &str = "\
Fails if the node doesn't catch up within --timeout.

Example:
  leaderboard members promote 4 --timeout 60s";

const REMOVE_HELP: &str = "\
Stop the node's process afterwards, unless it has an empty data directory and waits to
replace the member. You can add the same number again, with an empty data directory.

Example:
  leaderboard members remove 1";

pub(crate) const TRANSFER_HELP: &str = "\
Examples:
  leaderboard transfer        to the voter with the most complete log
  leaderboard transfer 2      to node 2; does nothing if it leads already";

pub(crate) const SNAPSHOT_HELP: &str = "\
Without --endpoints, every member takes a snapshot; with it, exactly these nodes.
Nodes also take one after every --snapshot-after-bytes of writes. Use this command
before a restart, or to erase removed players from the log on disk at once.

Examples:
  leaderboard snapshot
  leaderboard snapshot --endpoints 127.0.0.1:8081";

impl EndpointArgs {
    fn were_given(&self) -> bool {
        !self.endpoints.is_empty()
    }

    fn client(&self) -> Result<Client, Failure> {
        let endpoints = if self.were_given() {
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
        let speaks_tls = endpoints.iter().find(|endpoint| endpoint.speaks_tls());
        if let (Some(endpoint), None) = (speaks_tls, &authorities) {
            let message = format!("{endpoint} needs --ca FILE: {HOW_TO_NAME_ONE}");
            return Err(Failure { exit_code: BAD_USAGE, message });
        }
        let (timeout, guessing, key) = (self.timeout, !self.were_given(), self.api_key.clone());
        Ok(Client::new(endpoints, timeout, guessing, key, authorities))
    }
}

pub(crate) async fn status(args: &StatusArgs) -> Result<(), Failure> {
    status::run(args).await
}

pub(crate) async fn members(args: &MembersArgs) -> Result<(), Failure> {
    let client = args.endpoints.client()?;
    match &args.what {
        MembersCommand::List { output } => members::list(&client, *output).await,
        MembersCommand::Add { id, raft, http, learner } => {
            members::add(&client, *id, raft, http, *learner).await
        }
        MembersCommand::Promote { id } => members::promote(&client, *id).await,
        MembersCommand::Remove { id } => members::remove(&client, *id).await,
    }
}

pub(crate) async fn transfer(args: &TransferArgs) -> Result<(), Failure> {
    transfer::run(&args.endpoints.client()?, args.to).await
}

pub(crate) async fn snapshot(args: &SnapshotArgs) -> Result<(), Failure> {
    snapshot::run(&args.endpoints).await
}

/// Writes a line of output. If the reader has closed the output, the command ends successfully;
/// after any other write error it fails.
fn say(line: &str) {
    match console::write(std::io::stdout(), format!("{line}\n").as_bytes()) {
        Ok(()) => {}
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => std::process::exit(0),
        Err(error) => {
            progress(&format!("leaderboard: cannot write the output: {error}"));
            std::process::exit(i32::from(crate::exit::FAILED));
        }
    }
}

/// Writes a line about the progress to standard error.
fn progress(line: &str) {
    let _ = console::write(std::io::stderr(), format!("{line}\n").as_bytes());
}

/// Parses the address of a node, without a scheme.
fn host_port(text: &str) -> Result<NodeAddress, String> {
    let address = text.parse().ok().filter(|_| !text.contains("://"));
    address.ok_or_else(|| "an address is HOST:PORT, as in 127.0.0.1:8081".to_owned())
}

fn node_id(text: &str) -> Result<u64, String> {
    // JSON numbers are exact up to here.
    let id = text.parse().ok().filter(|id| (1..1 << 53).contains(id));
    id.ok_or_else(|| "a node's id is a whole number from 1".to_owned())
}

fn duration(text: &str) -> Result<Duration, String> {
    parse_duration(text)
        .ok_or_else(|| "expected a whole number of ms, s or m, as in 30s".to_owned())
}

fn timeout(text: &str) -> Result<Duration, String> {
    let range = Duration::from_millis(1)..=Duration::from_secs(60);
    parse_duration(text)
        .filter(|timeout| range.contains(timeout))
        .ok_or_else(|| "expected a whole number of ms, s or m, up to 60s".to_owned())
}
