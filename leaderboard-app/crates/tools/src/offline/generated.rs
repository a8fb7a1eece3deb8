//! `leaderboard completions` and `leaderboard man`, generated from the definition of the commands.

use std::io::{self, Write as _};
use std::path::PathBuf;

use clap::{Args, Command};
use clap_complete::Shell;

/// The end of `leaderboard completions --help`.
pub const COMPLETIONS_HELP: &str = "\
Write the script to a file that your shell reads. Repeat this after an upgrade.

Examples:
  leaderboard completions bash \\
      > ~/.local/share/bash-completion/completions/leaderboard
  leaderboard completions zsh > ~/.zfunc/_leaderboard    # ~/.zfunc is in fpath
  leaderboard completions fish > ~/.config/fish/completions/leaderboard.fish";

/// The end of `leaderboard man --help`.
pub const MAN_HELP: &str = "\
Example:
  mkdir -p ~/.local/share/man/man1
  leaderboard man ~/.local/share/man/man1
  man leaderboard-backup-save";

/// Options of `leaderboard completions`.
#[derive(Clone, Debug, Args)]
pub struct CompletionsArgs {
    /// Shell to print the script for
    #[arg(value_name = "SHELL")]
    shell: Shell,
}

/// Options of `leaderboard man`.
#[derive(Clone, Debug, Args)]
pub struct ManArgs {
    /// Existing directory for the pages
    #[arg(value_name = "DIR")]
    dir: PathBuf,
}

/// Writes a script for a shell to standard output.
pub fn print_completions(args: &CompletionsArgs, mut command: Command) {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command, "leaderboard", &mut script);
    // If the reader has closed the pipe, it has read enough.
    let _ = io::stdout().write_all(&script);
}

/// Writes a page for each command.
pub fn write_man_pages(args: &ManArgs, command: Command) -> Result<(), String> {
    clap_mangen::generate_to(command, &args.dir)
        .map_err(|error| format!("{}: {error}", args.dir.display()))
}
