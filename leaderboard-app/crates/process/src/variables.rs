//! Variables (`LEADERBOARD_…`), which set the options that the command line leaves out.

use std::env;
use std::ffi::OsString;

use clap::builder::{BoolishValueParser, OsStr, Resettable};
use clap::{Arg, ArgAction, Command};

/// The same command, but an empty variable counts as unset, and 1, yes and on switch a flag on, as true does.
pub fn with_lenient_env(command: Command) -> Command {
    let arg = |arg: Arg| {
        let is_flag = matches!(arg.get_action(), ArgAction::SetTrue);
        let arg = if is_flag { arg.value_parser(BoolishValueParser::new()) } else { arg };
        match env_value(&arg) {
            Some(value) if value.is_empty() => arg.env(Resettable::<OsStr>::Reset),
            _ => arg,
        }
    };
    command.mut_args(arg).mut_subcommands(with_lenient_env)
}

/// The same command, but no variable sets an option.
pub fn without_env(command: Command) -> Command {
    command.mut_args(|arg| arg.env(Resettable::<OsStr>::Reset)).mut_subcommands(without_env)
}

/// A line for each option that a variable has set and this error message is about. A user who has not typed the option
/// would look for it in vain.
pub fn env_hints_for_error(command: &Command, message: &str, args: &[OsString]) -> String {
    let mut lines = Vec::new();
    visit_args(command, &mut |arg| {
        let (Some(long), Some(variable)) = (arg.get_long(), arg.get_env()) else { return };
        let Some(value) = env_value(arg).filter(|value| !value.is_empty()) else { return };
        let flag = format!("--{long}");
        let is_typed = |typed: &OsString| {
            let typed = typed.to_string_lossy();
            typed.strip_prefix(&*flag).is_some_and(|rest| rest.is_empty() || rest.starts_with('='))
        };
        if mentions_option(message, arg, &flag, &value.to_string_lossy())
            && !args.iter().any(is_typed)
        {
            lines.push(format!("The variable {} sets {flag}.\n", variable.to_string_lossy()));
        }
    });
    lines.sort();
    lines.dedup(); // Several commands have the same option.
    lines.concat()
}

/// Whether a message names the option, or the file that is its value.
fn mentions_option(message: &str, arg: &Arg, flag: &str, value: &str) -> bool {
    let is_part = |c: char| c == '-' || c.is_ascii_alphanumeric();
    let is_file =
        arg.get_value_names().is_some_and(|names| names.iter().any(|name| name == "FILE"));
    message.split(|c| !is_part(c)).any(|word| word == flag) || (is_file && message.contains(value))
}

pub(crate) fn env_value(arg: &Arg) -> Option<OsString> {
    arg.get_env().and_then(env::var_os)
}

pub(crate) fn visit_args(command: &Command, see: &mut impl FnMut(&Arg)) {
    command.get_arguments().for_each(&mut *see);
    command.get_subcommands().for_each(|command| visit_args(command, see));
}
