//! The subcommands, and the runtime in which they run.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{ArgMatches, FromArgMatches, Subcommand};
use raft_core::NodeId;
use raft_state_machine::StateMachine;
use tokio::runtime::{Builder, Handle, Runtime};
use tracing::level_filters::LevelFilter;

use super::exit::{BAD_USAGE, BoxError, FAILED, Failure};
use super::request::Request;
use super::stop::Stop;
use super::{backup, certs, client, node, output, status};
use crate::api::handle::RaftHandle;
use crate::config::NodeConfig;

/// The [subcommands](crate::guide::operations#the-command-line) that run and operate a node. The
/// default runs the node.
///
/// In a clap program of your own, this is the type of a field with `#[command(subcommand)]`, or of
/// a variant with `#[command(flatten)]` among your own subcommands. `examples/kv` shows the first.
///
/// A subcommand waits for a learner or a backup as long as that takes, and shows the progress. It
/// gives up on a node that is silent for about a minute.
/// It writes a backup itself, so the file has the subcommand's path and rights, not the node's.
#[derive(Clone, Debug)]
pub struct Command(Action);

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// Run the node until SIGTERM or SIGINT; the default
    Run {
        /// Also stop when standard input closes
        #[arg(long)]
        exit_with_stdin: bool,
    },
    #[command(flatten)]
    Request(Request),
    /// Save, verify, restore or rescue a backup
    #[command(subcommand)]
    Backup(BackupAction),
    /// Create certificates for TLS between the nodes
    Certs {
        /// Name of the cluster, in a-z, 0-9 and hyphens
        #[arg(long, value_name = "NAME")]
        cluster: String,
        /// Numbers of the nodes, with commas
        #[arg(long, value_name = "IDS", value_delimiter = ',', required = true)]
        nodes: Vec<NodeId>,
        /// Directory for the files; its authority is used again
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        /// Days for which they are valid
        #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3650))]
        days: u32,
        /// Replace existing certificates; running nodes load them
        #[arg(long)]
        renew: bool,
    },
}

#[derive(Clone, Debug, Subcommand)]
enum BackupAction {
    /// Save the state of the running cluster to a new file
    Save {
        /// The file; it must not exist yet
        file: PathBuf,
    },
    /// Check that a backup is whole, and that this program reads it
    Verify {
        /// The backup
        file: PathBuf,
    },
    /// Create this node's data directory for a new cluster
    Restore {
        /// The backup; restore the same one for each first member
        file: PathBuf,
    },
    /// Save all that this stopped node has, after the majority is lost
    Rescue {
        /// The file; it must not exist yet
        file: PathBuf,
        /// Let the rescue write to the files of a state on disk
        #[arg(long)]
        change_state: bool,
    },
}

impl Command {
    /// Carries out the command, reports a failure on standard error, and returns the exit code. Call
    /// it outside of a tokio runtime, because it starts its own. It logs to standard error, by
    /// `RUST_LOG`, unless you have installed a subscriber of `tracing`.
    ///
    /// | closure | is called | and |
    /// |---|---|---|
    /// | `configure` | unless the command needs no node | returns the node's settings and your own, as [`read_config`](super::read_config) does |
    /// | `open` | to run the node, and for a rescue | returns the state machine |
    /// | `serve` | once the node runs | runs your server until the [`Stop`] is requested |
    ///
    /// At a stop, `serve` gets [`NodeConfig::shutdown_grace`] to finish its requests. Then the node
    /// shuts down, which ends subscriptions, and `serve` gets that time again for its last answers.
    /// If `serve` fails, the node stops gracefully. If it returns `Ok` early, the node goes on.
    pub fn run<S: StateMachine, T>(
        self,
        configure: impl FnOnce() -> Result<(NodeConfig, T), BoxError>,
        open: impl FnOnce(&T) -> Result<S, BoxError>,
        serve: impl AsyncFnOnce(RaftHandle<S>, T, Stop) -> Result<(), BoxError>,
    ) -> ExitCode {
        let runs_node = matches!(self.0, Action::Run { .. });
        output::start_logging(if runs_node { LevelFilter::INFO } else { LevelFilter::WARN });
        let configure = || configure().map_err(|why| Failure::new(BAD_USAGE, why));
        let open = |own: &T| open(own).map_err(|why| Failure::new(FAILED, why));
        output::finish(start_runtime(runs_node).and_then(|runtime| {
            let ended = runtime.block_on(self.0.run(configure, open, serve));
            // A thread that hangs on a disk must not keep the process from ending.
            runtime.shutdown_timeout(Duration::from_secs(1));
            ended
        }))
    }
}

impl Action {
    async fn run<S: StateMachine, T>(
        self,
        configure: impl FnOnce() -> Result<(NodeConfig, T), Failure>,
        open: impl FnOnce(&T) -> Result<S, Failure>,
        serve: impl AsyncFnOnce(RaftHandle<S>, T, Stop) -> Result<(), BoxError>,
    ) -> Result<(), Failure> {
        let done = match self {
            Self::Run { exit_with_stdin } => {
                let signals = listen_for_signals()?;
                if exit_with_stdin {
                    signals.also_at_end_of_stdin();
                }
                let (config, own) = configure()?;
                let machine = open(&own)?;
                let serve = async move |node, stop| serve(node, own, stop).await;
                return node::run(config, machine, serve, &signals).await;
            }
            Self::Request(request) => {
                let is_status = matches!(request, Request::Status { .. });
                let text = client::ask(&configure()?.0, request, &listen_for_signals()?)?;
                if is_status {
                    output::print_line(&text)?;
                    return status::check(&text);
                }
                text
            }
            Self::Backup(BackupAction::Save { file }) => {
                backup::save(&configure()?.0, &file, &listen_for_signals()?)?
            }
            // The rest may be interrupted at any moment.
            Self::Backup(BackupAction::Verify { file }) => backup::verify::<S>(&file)?,
            Self::Backup(BackupAction::Restore { file }) => {
                backup::restore::<S>(&configure()?.0, &file)?
            }
            Self::Backup(BackupAction::Rescue { file, change_state }) => {
                let (config, own) = configure()?;
                backup::rescue(&config.data_dir, &file, change_state, || open(&own))?
            }
            Self::Certs { cluster, nodes, out, days, renew } => {
                let wanted = certs::Wanted { out, cluster, nodes, http: Vec::new(), days, renew };
                let made = certs::run(&wanted).map_err(|why| Failure::new(why.exit_code(), why))?;
                made + &certs::settings(&wanted)
            }
        };
        output::print_line(&done)
    }
}

fn start_runtime(runs_node: bool) -> Result<Runtime, Failure> {
    if Handle::try_current().is_ok() {
        let why = "this call starts its own runtime: remove `#[tokio::main]` from its caller";
        return Err(Failure::new(FAILED, why));
    }
    let mut builder = Builder::new_multi_thread();
    if !runs_node {
        builder.worker_threads(1); // For signals, while the command blocks the first thread.
    }
    let runtime = builder.enable_all().build();
    runtime.map_err(|why| Failure::new(FAILED, format!("cannot start the runtime: {why}")))
}

fn listen_for_signals() -> Result<Stop, Failure> {
    Stop::on_signals()
        .map_err(|why| Failure::new(FAILED, format!("cannot listen for signals: {why}")))
}

impl Default for Command {
    fn default() -> Self {
        Self(Action::Run { exit_with_stdin: false })
    }
}

// By hand, so that the variants and their options are no part of the API.
impl FromArgMatches for Command {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Action::from_arg_matches(matches).map(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.update_from_arg_matches(matches)
    }
}

impl Subcommand for Command {
    fn augment_subcommands(command: clap::Command) -> clap::Command {
        Action::augment_subcommands(command)
    }

    fn augment_subcommands_for_update(command: clap::Command) -> clap::Command {
        Action::augment_subcommands_for_update(command)
    }

    fn has_subcommand(name: &str) -> bool {
        Action::has_subcommand(name)
    }
}
