//! The TOML file of `--config`: its values become the defaults of the options, so that flags and
//! environment win over it and everything is checked in one way.

use std::any::TypeId;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use toml::{Table, Value};

mod paths;

/// The configuration file that the arguments or the environment name, if any. Other mistakes in the
/// arguments are ignored here.
pub fn find_config_path(command: &Command, args: &[OsString]) -> Option<PathBuf> {
    let matches = command.clone().ignore_errors(true).try_get_matches_from(args).ok()?;
    let innermost = matches.subcommand().map_or(&matches, |(_, matches)| matches);
    innermost.try_get_one::<PathBuf>("config").ok().flatten().cloned()
}

/// The same command with the file's values as defaults, and warnings for the log.
///
/// # Errors
/// If the file cannot be read, is not TOML, has a key that no option has, or an ambiguous path.
pub fn with_file_defaults(
    mut command: Command,
    path: &Path,
    args: &[OsString],
) -> Result<(Command, Vec<String>), clap::Error> {
    let fail = |command: &mut Command, kind, what: &dyn std::fmt::Display| {
        command.error(kind, format!("the configuration file {}: {what}", path.display()))
    };
    let text = match std::fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) => return Err(fail(&mut command, ErrorKind::Io, &error)),
    };
    let table: Table = match text.parse() {
        Ok(table) => table,
        Err(error) => {
            let what = explain_syntax_error(&error, &text);
            return Err(fail(&mut command, ErrorKind::ValueValidation, &what));
        }
    };
    let mut unknown = None;
    for (key, value) in &table {
        match value {
            Value::Table(options) if command.find_subcommand(key).is_some() => {
                command = command.mut_subcommand(key, |subcommand| {
                    options.iter().fold(subcommand, |subcommand, (option, value)| {
                        with_default(subcommand, option, value, |key| unknown = Some(key))
                    })
                });
            }
            value => command = with_default(command, key, value, |key| unknown = Some(key)),
        }
    }
    if let Some(key) = unknown {
        let what = explain_unknown(&command, &key);
        return Err(fail(&mut command, ErrorKind::UnknownArgument, &what));
    }
    let matches = command.clone().ignore_errors(true).try_get_matches_from(args).ok();
    let mut warnings = Vec::new();
    if let Some((name, matches)) = matches.as_ref().and_then(ArgMatches::subcommand)
        && let Some(Value::Table(options)) = table.get(name)
    {
        for (key, value) in options {
            let id = command.find_subcommand(name).and_then(|it| path_option(it, key, matches));
            let (Some(id), Some(text)) = (id, value.as_str()) else { continue };
            let (found, warning) = paths::resolve(key, text, path)
                .map_err(|why| fail(&mut command, ErrorKind::ValueValidation, &why))?;
            warnings.extend(warning);
            let set = |arg: Arg| arg.default_value(found.into_os_string());
            command = command.mut_subcommand(name, |subcommand| subcommand.mut_arg(id, set));
        }
    }
    Ok((command, warnings))
}

/// The place and the reason. The error's own text quotes the line, which may have a key.
fn explain_syntax_error(error: &toml::de::Error, text: &str) -> String {
    // The reason for a number beyond 64 bits quotes it, and it may be a key of digits.
    let is_too_large = error.message().starts_with("invalid type: integer");
    let reason = if is_too_large { "the number is too large" } else { error.message() };
    let Some(before) = error.span().and_then(|span| text.get(..span.start)) else {
        return format!("it is not TOML: {reason}");
    };
    let line = 1 + before.matches('\n').count();
    let column = 1 + before.chars().rev().take_while(|c| *c != '\n').count();
    format!("it is not TOML in line {line}, column {column}: {reason}")
}

fn find_option<'a>(command: &'a Command, key: &str) -> Option<&'a Arg> {
    let flag = key.replace('_', "-");
    command.get_arguments().find(|arg| arg.get_long() == Some(&flag) && flag != "config")
}

/// The message for a key that was refused, with the tables that have such an option.
fn explain_unknown(command: &Command, key: &str) -> String {
    let tables = command.get_subcommands().filter(|it| find_option(it, key).is_some());
    let tables: Vec<_> = tables.map(|it| format!("[{}]", it.get_name())).collect();
    let place = match find_option(command, key) {
        Some(_) => "above the first table".to_owned(),
        None if !tables.is_empty() => format!("in {}", tables.join(" or ")),
        None => return format!("`{key}` is not an option, or has the wrong type; see --help"),
    };
    format!("`{key}` is in the wrong place, or has the wrong type: it belongs {place}")
}

/// The option `--key`, if it takes a path, and neither a flag nor a variable overrides the file.
fn path_option(command: &Command, key: &str, matches: &ArgMatches) -> Option<clap::Id> {
    let option = find_option(command, key)?;
    let source = matches.value_source(option.get_id().as_str());
    let is_path = option.get_value_parser().type_id() == TypeId::of::<PathBuf>();
    (is_path && source.is_none_or(|it| it == ValueSource::DefaultValue))
        .then(|| option.get_id().clone())
}

/// Sets the default of the option `--key`. Reports the key if there is no such option, or if no
/// option takes a value of this type.
fn with_default(
    command: Command,
    key: &str,
    value: &Value,
    report: impl FnOnce(String),
) -> Command {
    let option = find_option(&command, key);
    let (Some(id), Some(texts)) = (option.map(|arg| arg.get_id().clone()), to_arg_values(value))
    else {
        report(key.to_owned());
        return command;
    };
    command.mut_arg(id, |arg: Arg| arg.required(false).default_values(texts))
}

/// A TOML value as arguments: one for a scalar, several for an array, `key=value` for a table.
fn to_arg_values(value: &Value) -> Option<Vec<String>> {
    let scalar = |value: &Value| match value {
        Value::String(text) => Some(text.clone()),
        Value::Integer(number) => Some(number.to_string()),
        Value::Boolean(flag) => Some(flag.to_string()),
        Value::Float(_) | Value::Datetime(_) | Value::Array(_) | Value::Table(_) => None,
    };
    match value {
        Value::Array(values) => values.iter().map(scalar).collect(),
        Value::Table(pairs) => {
            pairs.iter().map(|(key, value)| Some(format!("{key}={}", scalar(value)?))).collect()
        }
        value => Some(vec![scalar(value)?]),
    }
}
