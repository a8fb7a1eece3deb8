//! The command-line tools of the leaderboard: every command of the program except the two servers.
//!
//! | module | contents |
//! |---|---|
//! | [`ClientCommand`] | the commands for a running cluster: `admin` for operators, `scores` for everybody |
//! | `client` | their HTTP client: endpoints, failover, retries |
//! | [`offline`] | commands for files: logs, certificates, manual pages |
//! | [`launcher`] | `leaderboard cluster`, which supervises a cluster's processes on one machine |
//! | [`output`], [`exit`] | what commands print, and their exit codes |
//! | [`config_file`], [`variables`], [`peers`], [`hostname`], [`data_home`], [`process`] | options and set-up that the tools share with the servers |
//!
//! `leaderboard-app` re-exports the stable API. The rest is public for that crate alone.

mod admin;
mod client;
mod command;
pub mod config_file;
pub mod data_home;
pub mod exit;
pub mod hostname;
pub mod launcher;
pub mod offline;
pub mod output;
pub mod peers;
pub mod process;
mod scores;
pub mod variables;

pub use command::ClientCommand;
