//! `leaderboard key new`: creates a key, which is shown once, and its line for the key file.

use clap::{Args, Subcommand};

use super::keys::{Scope, format_key_line, validate_name};
use crate::hex;

/// Options of `leaderboard key`.
#[derive(Clone, Debug, Args)]
pub struct KeyArgs {
    #[command(subcommand)]
    what: KeyCommand,
}

#[derive(Clone, Debug, Subcommand)]
enum KeyCommand {
    /// Create a key: prints the key once, and its line for the --api-keys file
    #[command(after_help = NEW_HELP)]
    New {
        /// Name of the key in the file: letters, digits and -._
        #[arg(long, value_name = "NAME", value_parser = parse_name)]
        name: String,
        /// What the key allows
        #[arg(long, value_name = "SCOPE")]
        scope: Scope,
    },
}

const NEW_HELP: &str = "\
The file contains only a hash of the key, so it can't be used to log in. Give all
nodes and balancers the same file. They load changes within seconds. To revoke a
key, remove its line.

The line goes to standard output and the key to standard error, so this works:
  leaderboard key new --name game --scope submit >> keys";

/// The prefix of keys, for tools that search for leaked secrets.
const PREFIX: &str = "lbk_";

/// Creates a key; returns the text with the key for people, and the line for the file.
pub fn run(args: &KeyArgs) -> Result<(String, String), String> {
    let KeyCommand::New { name, scope } = &args.what;
    let mut bits = [0; 32];
    getrandom::fill(&mut bits).map_err(|why| format!("the system has no random bits: {why}"))?;
    let secret = format!("{PREFIX}{}", hex::encode(&bits));
    let line = format_key_line(name, *scope, &secret);
    Ok((format!("The key, which is shown only this once:\n{secret}\n"), format!("{line}\n")))
}

fn parse_name(text: &str) -> Result<String, String> {
    validate_name(text).map(str::to_owned).map_err(str::to_owned)
}
