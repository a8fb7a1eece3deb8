//! Runs a command inside another program, such as a simulation.

use std::cell::RefCell;
use std::ffi::OsString;

use clap::{CommandFactory as _, FromArgMatches as _};
use leaderboard_app_process::{secrets, variables};
use leaderboard_app_tools::exit::{BAD_USAGE, Failure};
use leaderboard_app_tools::output::console;

use super::{Cli, Command, parse_with_definition, run_async};

/// How an embedded command has ended.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Embedded {
    /// The exit code that the program would have.
    pub exit_code: u8,
    /// The text that it would have printed to standard output and error, except for log lines.
    pub output: String,
}

/// Runs a node, a balancer or a client command on the caller's runtime. `args` lacks the name of the
/// program. It ignores `LEADERBOARD_…` variables, and leaves logging, signals and limits of the
/// process alone. `shutdown` stops a node or a balancer; to stop another command, drop the future.
pub async fn run_embedded(
    args: Vec<String>,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> Embedded {
    let cli = match parse(args) {
        Ok(cli) if can_be_embedded(&cli.command) => cli,
        Ok(_) => {
            let output = "leaderboard: this command needs a process of its own\n".to_owned();
            return Embedded { exit_code: BAD_USAGE, output };
        }
        Err(error) => {
            let exit_code = u8::try_from(error.exit_code()).unwrap_or(BAD_USAGE);
            return Embedded {
                exit_code,
                output: secrets::redact(&error.to_string()).into_owned(),
            };
        }
    };
    let (ended, output) = console::capture(run_async(&cli, Box::pin(shutdown))).await;
    let output = String::from_utf8_lossy(&output).into_owned();
    match ended {
        Ok(()) => Embedded { exit_code: 0, output },
        Err(Failure { exit_code, message }) => {
            let message = secrets::redact(message.trim_end());
            Embedded { exit_code, output: format!("{output}leaderboard: {message}\n") }
        }
    }
}

fn parse(args: Vec<String>) -> Result<Cli, clap::Error> {
    thread_local! {
        /// Kept, because building the definition takes much longer than parsing with it.
        static PARSER: RefCell<clap::Command> = RefCell::new(cli_definition());
    }
    let changes_defaults = args.iter().any(|arg| arg == "node" || arg.starts_with("--config"));
    let args = args.into_iter().map(OsString::from);
    let args: Vec<_> = std::iter::once("leaderboard".into()).chain(args).collect();
    if changes_defaults {
        return parse_with_definition(cli_definition(), &args);
    }
    Cli::from_arg_matches(&PARSER.with_borrow_mut(|it| secrets::parse_discreetly(it, &args))?)
}

fn cli_definition() -> clap::Command {
    variables::with_lenient_env(variables::without_env(Cli::command()))
}

const fn can_be_embedded(command: &Command) -> bool {
    match command {
        Command::Node(_) | Command::Balancer(_) => true,
        Command::Client(command) => command.can_be_embedded(),
        _ => false,
    }
}
