//! Runs a node as a program, with a command line for its operators. Needs the feature `cli`.
//!
//! | to | use |
//! |---|---|
//! | run a node from a TOML file, with all subcommands | [`run`] |
//! | add the subcommands to a clap program of your own | [`Command`], [`read_config`] |
//! | only stop gracefully on signals, also with a [`Host`](crate::Host) | [`Stop`] |
//!
//! The guide has [a program](crate::guide#run-it-on-three-machines), and
//! [its subcommands](crate::guide::operations#the-command-line).

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use raft_state_machine::StateMachine;
use serde::de::DeserializeOwned;

use crate::api::handle::RaftHandle;

mod answer;
mod backup;
mod client;
mod command;
mod config_file;
mod loading;
mod members;
mod memory;
mod node;
mod output;
mod request;
mod socket;
mod status;
mod stop;

// The commands of the leaderboard service share these. They are no part of the stable API.
#[doc(hidden)]
pub mod certs;
#[doc(hidden)]
pub mod exit;
#[doc(hidden)]
pub mod log_lines;
#[doc(hidden)]
pub mod progress;
#[doc(hidden)]
pub mod table;

pub use command::Command;
pub use config_file::read_config;
pub use exit::BoxError;
pub use stop::Stop;

/// Runs a node of a replicated service, or operates the node that runs
#[derive(Parser)]
#[command(name = "node")]
struct Options {
    /// The settings of the node
    #[arg(long, short, global = true, value_name = "FILE", default_value = "node.toml")]
    config: PathBuf,
    /// Print the versions of this program
    #[arg(long, short = 'V')]
    version: bool,
    #[command(subcommand)]
    command: Option<Command>,
}

/// Is the `main` of a program: runs the node that `--config` describes, or another [`Command`].
///
/// `T` has your own settings, from the table `[app]` of [that file](read_config); use `()` if there
/// are none. [`Command::run`] says what `open` and `serve` do. Call this outside of a tokio runtime,
/// because it starts its own.
pub fn run<S: StateMachine, T: DeserializeOwned>(
    open: impl FnOnce(&T) -> Result<S, BoxError>,
    serve: impl AsyncFnOnce(RaftHandle<S>, T, Stop) -> Result<(), BoxError>,
) -> ExitCode {
    let Options { config, version, command } = Options::parse();
    if version {
        return output::finish(output::print_line(&loading::describe_release::<S>()));
    }
    command.unwrap_or_default().run(|| read_config(config), open, serve)
}
