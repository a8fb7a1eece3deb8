//! Generates `docs/commands.md`, the reference of all commands and options, from the definition that
//! `--help` shows.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use clap::builder::{PossibleValue, StyledStr};
use clap::{Arg, Command};
use service_tests::Result;

use super::check_generated;

const PAGE: &str = "docs/commands.md";

const HEAD: &str = "\
<!-- Generated from the definition of the commands: `UPDATE_GOLDENFILES=1 cargo test --test service docs::` renews it. -->

# Command reference

This page describes every command and option of `leaderboard`, as `leaderboard COMMAND --help` and the man pages do. [Command line](command-line.md) is the introduction.

An option gets its value from the first of these that sets it:

1. The command line.
2. The option's environment variable, if this page names one. An empty variable counts as unset.
3. The TOML file of `--config`. The file has a table for each command, such as `[node]`, whose keys are named like the flags; [Deployment](deploy.md#3-the-configuration) has an example.
   The file cannot set the options that belong to a single subcommand, such as those of `boards set`.

Options that several commands share are described once, [at the end](#shared-options).
";

const OPTION_TABLE: &str = "| option | description |\n|---|---|\n";

/// A set of options that several commands share, and that the page describes once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    EveryCommand,
    Connection,
    Output,
    Servers,
    BoardRules,
}

impl Group {
    /// The group of an option that these commands have, out of `command_count`.
    fn of(arg: &Arg, users: &[&str], command_count: usize) -> Option<Self> {
        match users {
            _ if arg.is_positional() => None,
            _ if users.len() == command_count => Some(Self::EveryCommand),
            ["node", "balancer"] => Some(Self::Servers),
            ["boards create", "boards set"] => Some(Self::BoardRules),
            _ if users.contains(&"status") && users.contains(&"submit") => {
                Some(if arg.get_id() == "output" { Self::Output } else { Self::Connection })
            }
            _ => None,
        }
    }

    const fn title(self) -> &'static str {
        match self {
            Self::EveryCommand => "Options of every command",
            Self::Connection => "Connection to the cluster",
            Self::Output => "Output format",
            Self::Servers => "Options of node and balancer",
            Self::BoardRules => "Rules of a board",
        }
    }
}

/// Checks that the page is up to date, or updates it on request.
pub(crate) fn check_command_reference() -> Result<()> {
    check_generated(PAGE, &render_page()?)
}

fn render_page() -> Result<String> {
    let mut root = leaderboard_app::cli::command().disable_help_subcommand(true);
    root.build();
    let mut commands = Vec::new();
    collect_commands(&root, "", &mut commands);
    let mut users: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (name, command) in &commands {
        for arg in visible_args(command) {
            users.entry(option_row(arg)?).or_default().push(name);
        }
    }

    let mut page = format!("{HEAD}\n## Commands\n\n| command | purpose |\n|---|---|\n");
    for (name, command) in &commands {
        page +=
            &table_row(&format!("[`{name}`](#{})", anchor(name)), &help_text(command.get_about()));
    }
    let mut shared_rows: BTreeMap<Group, Vec<String>> = BTreeMap::new();
    for (name, command) in &commands {
        let (mut own_rows, mut groups) = (String::new(), Vec::new());
        for arg in visible_args(command) {
            let row = option_row(arg)?;
            match Group::of(arg, &users[&row], commands.len()) {
                None => own_rows += &row,
                Some(group) => {
                    push_unique(shared_rows.entry(group).or_default(), row);
                    push_unique(&mut groups, group);
                }
            }
        }
        groups.retain(|group| *group != Group::EveryCommand);
        page += &render_command(name, command, &own_rows, &groups)?;
    }
    page += "\n## Shared options\n";
    for (group, rows) in shared_rows {
        write!(page, "\n### {}\n\n{OPTION_TABLE}{}", group.title(), rows.concat())?;
    }
    Ok(page)
}

/// The section of a command: its usage, its own options, links to its shared options, and examples.
fn render_command(name: &str, command: &Command, rows: &str, groups: &[Group]) -> Result<String> {
    let usage = Command::clone(command).render_usage().to_string();
    let (about, usage) = (help_text(command.get_about()), usage.trim_start_matches("Usage: "));
    let mut section = format!("\n### {name}\n\n{about}.\n\n```text\n{usage}\n```\n");
    if !rows.is_empty() {
        write!(section, "\n{OPTION_TABLE}{rows}")?;
    }
    if !groups.is_empty() {
        let link = |group: &Group| format!("[{}](#{})", group.title(), anchor(group.title()));
        let links: Vec<_> = groups.iter().map(link).collect();
        write!(section, "\nMore options: {}.\n", links.join(", "))?;
    }
    if let Some(details) = command.get_after_long_help().or_else(|| command.get_after_help()) {
        write!(section, "\n```text\n{details}\n```\n")?;
    }
    Ok(section)
}

fn anchor(title: &str) -> String {
    title.to_lowercase().replace(' ', "-")
}

fn push_unique<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}

/// Lists all commands that have no subcommands.
fn collect_commands<'c>(command: &'c Command, path: &str, found: &mut Vec<(String, &'c Command)>) {
    for inner in command.get_subcommands() {
        let name = format!("{path}{}", inner.get_name());
        if inner.has_subcommands() {
            collect_commands(inner, &format!("{name} "), found);
        } else {
            found.push((name, inner));
        }
    }
}

/// The positional arguments, then the options.
fn visible_args(command: &Command) -> impl Iterator<Item = &Arg> {
    let options = command.get_arguments().filter(|arg| !arg.is_positional());
    let is_help = |arg: &Arg| matches!(arg.get_id().as_str(), "help" | "version");
    command.get_positionals().chain(options).filter(move |arg| !arg.is_hide_set() && !is_help(arg))
}

/// The row of an option in a table. Fails if the option has no help.
fn option_row(arg: &Arg) -> Result<String> {
    let help = arg.get_help().ok_or_else(|| format!("{} has no help", syntax(arg)))?.to_string();
    // A default that clap does not know stands at the end of the help.
    let (help, described_default) =
        match help.strip_suffix(']').and_then(|help| help.split_once(" [default: ")) {
            Some((help, default)) => (help, Some(default)),
            None => (help.as_str(), None),
        };
    let mut sentences = vec![help.to_owned()];
    if arg.get_action().takes_values() {
        let choices: Vec<_> = arg.get_possible_values().iter().map(describe_choice).collect();
        if !choices.is_empty() {
            sentences.push(format!("Values: {}", choices.join(", ")));
        }
        if let ([default], false) = (arg.get_default_values(), arg.is_hide_default_value_set()) {
            sentences.push(format!("Default: `{}`", default.to_string_lossy()));
        }
    }
    sentences.extend(described_default.map(|default| format!("Default: {default}")));
    sentences.extend(arg.get_env().map(|name| format!("Variable: `{}`", name.to_string_lossy())));
    Ok(table_row(&format!("`{}`", syntax(arg)), &sentences.join(". ")))
}

/// A bar ends a cell unless it is escaped, even inside backticks.
fn table_row(name: &str, description: &str) -> String {
    let cells = [name, &description.replace('<', "&lt;")].map(|cell| cell.replace('|', "\\|"));
    format!("| {} |\n", cells.join(" | "))
}

fn describe_choice(choice: &PossibleValue) -> String {
    let help = choice.get_help().map_or_default(|help| format!(" ({help})"));
    format!("`{}`{help}", choice.get_name())
}

/// How an option is written: `-o, --output <FORMAT>`, or `<FILE>`.
fn syntax(arg: &Arg) -> String {
    let short = arg.get_short().map(|short| format!("-{short}"));
    let long = arg.get_long().map(|long| format!("--{long}"));
    let mut syntax = short.into_iter().chain(long).collect::<Vec<_>>().join(", ");
    if arg.get_action().takes_values() {
        let values = arg.get_value_names().unwrap_or_default();
        syntax.extend(values.iter().map(|name| format!(" <{name}>")));
    }
    syntax.trim_start().to_owned()
}

fn help_text(help: Option<&StyledStr>) -> String {
    help.map_or_default(ToString::to_string)
}
