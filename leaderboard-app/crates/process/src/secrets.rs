//! Keeps secrets out of messages.
//!
//! An option that takes a secret says so with `hide_env_values`, and then no usage error or help
//! shows its value, however malformed. A secret in any other place, such as a key where the name of
//! its file belongs, is known by its form: errors and log lines pass [`redact`]. The audit log and
//! the reports of commands do not, because players choose names in them.

use std::ffi::{OsStr, OsString};
use std::io::{self, Write};

use clap::error::{ContextKind, ContextValue};
use clap::{Arg, ArgMatches, Command};

use crate::variables::{env_value, visit_args};

mod forms;

use forms::HIDDEN;
pub use forms::redact;

/// Passes on whole lines without the secrets in them.
pub struct Redacting<W>(pub W);

impl<W: Write> Write for Redacting<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.write_all(redact(&String::from_utf8_lossy(line)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// The same command, but its help shows no secret from a variable or the configuration file.
pub fn with_discreet_help(command: Command) -> Command {
    let hide = |arg: Arg| {
        let has_secret = preset_values(&arg).any(|value| is_secret_of(&arg, &value));
        if has_secret { arg.hide_env_values(true).hide_default_value(true) } else { arg }
    };
    command.mut_args(hide).mut_subcommands(with_discreet_help)
}

/// Parses the arguments.
///
/// # Errors
/// Those of clap, without the value or argument that they would quote, if that may be a secret.
pub fn parse_discreetly(
    command: &mut Command,
    args: &[OsString],
) -> Result<ArgMatches, clap::Error> {
    command.try_get_matches_from_mut(args).map_err(|mut error| {
        let secrets = given_secrets(command, args);
        // A list is split at its commas, also at one within a password.
        let is_secret =
            |text: &str| secrets.iter().any(|it| it == text || it.split(',').any(|it| it == text));
        for kind in
            [ContextKind::InvalidValue, ContextKind::InvalidArg, ContextKind::InvalidSubcommand]
        {
            // An empty value stands for a missing one.
            if let Some(ContextValue::String(text)) = error.get(kind)
                && !text.is_empty()
                && is_secret(text)
            {
                error.insert(kind, ContextValue::String(HIDDEN.to_owned()));
                error.remove(ContextKind::Suggested); // It would quote the text again.
            }
        }
        error
    })
}

/// The values from all sources that may be secrets.
fn given_secrets(command: &Command, args: &[OsString]) -> Vec<String> {
    let (mut secrets, mut flags) = (Vec::new(), Vec::new());
    visit_args(command, &mut |arg| {
        secrets.extend(preset_values(arg).filter(|value| is_secret_of(arg, value)));
        flags.extend(arg.get_long().filter(|_| arg.is_hide_env_values_set()).map(str::to_owned));
    });
    // Up to the next option, because the shell splits a key that contains a space.
    let mut follows_flag = false;
    for word in args.iter().map(|word| word.to_string_lossy()) {
        let mut value = &*word;
        if let Some(option) = word.strip_prefix("--") {
            let name;
            (name, value) = option.split_once('=').unwrap_or((option, ""));
            follows_flag = flags.iter().any(|flag| flag == name);
        }
        if follows_flag || may_hold_secret(value) {
            secrets.push(value.to_owned());
        }
    }
    secrets
}

/// The values of an option from its variable and from the configuration file.
fn preset_values(arg: &Arg) -> impl Iterator<Item = String> {
    let text = |value: &OsStr| value.to_string_lossy().into_owned();
    let defaults = arg.get_default_values().iter().map(move |value| text(value));
    env_value(arg).map(|value| text(&value)).into_iter().chain(defaults)
}

fn is_secret_of(arg: &Arg, value: &str) -> bool {
    arg.is_hide_env_values_set() || may_hold_secret(value)
}

/// Unlike a message, a value has known ends, so a password may contain anything.
fn may_hold_secret(value: &str) -> bool {
    value.contains(':') && value.contains(['@', '?']) || redact(value) != value
}
