//! The command line of [`convert_mini_leaderboard`].

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;

/// Converts the directories of a mini-leaderboard of release 0.1.6 or earlier, and keeps the old
/// ones. Stop all nodes first. After a crash or a failure, repeat the command.
#[derive(Parser)]
#[command(name = "convert-mini-leaderboard")]
struct Options {
    /// The directory for the nodes' logs and snapshots
    #[arg(long, default_value = "mini-leaderboard-data")]
    data: PathBuf,
    /// Convert even if too few logs are whole to be sure of all acknowledged votes
    #[arg(long)]
    accept_data_loss: bool,
}

fn main() -> ExitCode {
    let Options { data, accept_data_loss } = Options::parse();
    let end = convert_mini_leaderboard::run(&data, accept_data_loss, &mut std::io::stdout());
    if let Err(why) = end {
        eprintln!("convert-mini-leaderboard: {why}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
