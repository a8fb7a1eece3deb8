//! Generates `docs/commands.md`, the page of all commands, from the definition that `--help` shows.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use clap::{Arg, Command};

use super::{UPDATE, repo_root};
use crate::real::Result;

const PAGE: &str = "docs/commands.md";

const HEAD: &str = "\
<!-- Made from the definition of the commands: `UPDATE_GOLDENFILES=1 cargo test --test service docs::` renews it. -->

# All commands

`--help` shows the same for each command. You can also set an option by its variable, or in the `--config` file. The command
line overrides the variable, and the variable overrides the file. An empty variable counts as unset. Every command accepts `--config`, `--log` and `--log-format`.

";

const TABLE: &str = "| option | |\n|---|---|\n";

/// Options of at least this many commands are described once, at the top.
const SHARED_FROM: usize = 2;

/// Checks that the page is up to date, or updates it on request.
pub(crate) fn check() -> Result<()> {
    let (page, path) = (render_page()?, repo_root().join(PAGE));
    if std::env::var_os(UPDATE).is_some() {
        std::fs::write(&path, &page)?;
    }
    if std::fs::read_to_string(&path).unwrap_or_default() == page {
        return Ok(());
    }
    Err(format!("{PAGE} is out of date: `{UPDATE}=1 cargo test --test service docs::` renews it")
        .into())
}

fn render_page() -> Result<String, fmt::Error> {
    let mut root = leaderboard_app::cli::command().disable_help_subcommand(true);
    root.build();
    let mut commands = Vec::new();
    collect_commands(&root, "", &mut commands);
    let mut count: BTreeMap<String, usize> = BTreeMap::new();
    for arg in commands.iter().flat_map(|(_, command)| options(command)) {
        if arg.get_long().is_some() {
            *count.entry(option_row(arg)).or_default() += 1;
        }
    }
    let everywhere = commands.len();
    let is_shared =
        |arg: &Arg| count.get(&option_row(arg)).is_some_and(|count| *count >= SHARED_FROM);

    let mut page = HEAD.to_owned();
    let shared = count.iter().filter(|(_, count)| **count >= SHARED_FROM);
    let shared: String = shared.map(|(row, _)| row.as_str()).collect();
    write!(page, "## Shared options\n\n{TABLE}{shared}")?;
    for (name, command) in commands {
        write!(page, "\n## {name}\n\n{}.\n", help_text(command.get_about()))?;
        if command.has_subcommands() {
            continue;
        }
        let usage = command.clone().render_usage().to_string();
        write!(page, "\n```text\n{}\n```\n", usage.trim_start_matches("Usage: "))?;
        let (shared, own): (Vec<_>, Vec<_>) = options(command).partition(|arg| is_shared(arg));
        if !own.is_empty() {
            let rows: String = own.into_iter().map(option_row).collect();
            write!(page, "\n{TABLE}{rows}")?;
        }
        let name = |arg: &&Arg| arg.get_long().map(|name| format!("`--{name}`"));
        let shared = shared.iter().filter(|arg| count[&option_row(arg)] < everywhere);
        let shared: Vec<String> = shared.filter_map(name).collect();
        if !shared.is_empty() {
            write!(page, "\n[Shared options](#shared-options): {}.\n", shared.join(", "))?;
        }
        if let Some(more) = command.get_after_help() {
            write!(page, "\n```text\n{more}\n```\n")?;
        }
    }
    Ok(page)
}

/// Lists all commands, each before its subcommands.
fn collect_commands<'c>(command: &'c Command, path: &str, found: &mut Vec<(String, &'c Command)>) {
    for inner in command.get_subcommands() {
        let name = format!("{path}{}", inner.get_name());
        found.push((name.clone(), inner));
        collect_commands(inner, &format!("{name} "), found);
    }
}

fn options(command: &Command) -> impl Iterator<Item = &Arg> {
    let is_help = |arg: &Arg| matches!(arg.get_id().as_str(), "help" | "version");
    command.get_arguments().filter(move |arg| !arg.is_hide_set() && !is_help(arg))
}

/// The row of an option in a table: its syntax and its meaning.
fn option_row(arg: &Arg) -> String {
    let mut about = vec![help_text(arg.get_help())];
    if arg.get_action().takes_values() {
        let choices = arg.get_possible_values();
        let choices: Vec<_> = choices.iter().map(|it| format!("`{}`", it.get_name())).collect();
        let defaults = arg.get_default_values().iter().map(|it| it.to_string_lossy());
        let defaults: Vec<_> = defaults.map(|it| format!("`{it}`")).collect();
        about.extend((!choices.is_empty()).then(|| format!("One of {}", choices.join(", "))));
        about.extend((!defaults.is_empty()).then(|| format!("Default: {}", defaults.join(", "))));
    }
    about.extend(arg.get_env().map(|it| format!("Variable: `{}`", it.to_string_lossy())));
    let about = about.join(". ").replace('|', "\\|").replace('<', "&lt;");
    format!("| `{}` | {about} |\n", option_syntax(arg))
}

/// The syntax of an option: `-o, --output <FORMAT>`, or `<FILE>`.
fn option_syntax(arg: &Arg) -> String {
    let short = arg.get_short().map(|short| format!("-{short}"));
    let long = arg.get_long().map(|long| format!("--{long}"));
    let names: Vec<String> = short.into_iter().chain(long).collect();
    let values = arg.get_value_names().unwrap_or_default().iter().map(|name| format!("<{name}>"));
    let values = if arg.get_action().takes_values() { values.collect() } else { Vec::new() };
    [names.join(", "), values.join(" ")].join(" ").trim().to_owned()
}

fn help_text(help: Option<&clap::builder::StyledStr>) -> String {
    help.map(ToString::to_string).unwrap_or_default()
}
