//! Generates `docs/commands.md`, the index of all commands and options, from the definition that
//! `--help` shows.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use clap::{Arg, Command};

use super::check_generated;
use crate::real::Result;

const PAGE: &str = "docs/commands.md";

const HEAD: &str = "\
<!-- Generated from the definition of the commands: `UPDATE_GOLDENFILES=1 cargo test --test service docs::` renews it. -->

# Command reference

This page lists every command and option of `leaderboard`. `leaderboard COMMAND --help` and the manual pages describe them in full, with examples and exit codes.

The options in the sections below have environment variables: `--data-dir` is `LEADERBOARD_DATA_DIR`, and so on. The command line overrides the variable,
and the variable overrides the `--config` file. An empty variable counts as unset.
";

const COMMAND_TABLE: &str = "| command | purpose | options |\n|---|---|---|\n";

/// The commands whose own options get a section: operators write configuration files for them.
const SERVERS: [&str; 2] = ["node", "balancer"];

const EVERY_COMMAND: &str = "every command";
const CLIENTS: &str = "clients";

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
        for arg in visible_options(command) {
            check_env_var_name(arg)?;
            users.entry(option_row(arg)).or_default().push(name);
        }
    }

    let (mut clients, mut others) = (String::new(), String::new());
    let mut sections: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (_, command) in &commands {
        let (mut names, mut links) = (Vec::new(), Vec::new());
        let mut is_client = false;
        for arg in visible_options(command) {
            let row = option_row(arg);
            let Some(section) = section_of(arg, &users[&row], commands.len()) else {
                // The usage shows the required ones.
                names.extend((!arg.is_required_set()).then(|| format!("`{}`", flag_name(arg))));
                continue;
            };
            if section == CLIENTS {
                is_client = true;
            } else if section != EVERY_COMMAND {
                let anchor = section.replace(' ', "-");
                push_unique(&mut links, format!("[of {section}](#options-of-{anchor})"));
            }
            push_unique(sections.entry(section).or_default(), row);
        }
        let usage = Command::clone(command).render_usage().to_string();
        let usage = usage.trim_start_matches("Usage: leaderboard ").replace(" [OPTIONS]", "");
        let (about, options) = (help_text(command.get_about()), [names, links].concat().join(", "));
        let table = if is_client { &mut clients } else { &mut others };
        writeln!(table, "| `{usage}` | {about} | {options} |")?;
    }
    let mut page = format!("{HEAD}\n## Servers and local tools\n\n{COMMAND_TABLE}{others}");
    write!(page, "\n## Clients of a running cluster\n\n{COMMAND_TABLE}{clients}")?;
    for (section, rows) in sections {
        write!(page, "\n## Options of {section}\n\n| option | |\n|---|---|\n{}", rows.concat())?;
    }
    Ok(page)
}

/// The section that describes an option of these commands. `None`: the page only names it.
fn section_of(arg: &Arg, users: &[&str], command_count: usize) -> Option<String> {
    if users.len() == command_count {
        Some(EVERY_COMMAND.to_owned())
    } else if users.iter().all(|user| SERVERS.contains(user)) {
        Some(users.join(" and "))
    } else {
        (users.len() > 1 && arg.get_env().is_some()).then(|| CLIENTS.to_owned())
    }
}

/// The page gives a rule for the names of variables, in place of the names.
fn check_env_var_name(arg: &Arg) -> Result<()> {
    let name = arg.get_long().unwrap_or_default().to_uppercase().replace('-', "_");
    let expected = format!("LEADERBOARD_{name}");
    if arg.get_env().is_some_and(|variable| variable != expected.as_str()) {
        return Err(
            format!("{PAGE} says that the variable of {} is {expected}", flag_name(arg)).into()
        );
    }
    Ok(())
}

fn push_unique(list: &mut Vec<String>, item: String) {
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

fn visible_options(command: &Command) -> impl Iterator<Item = &Arg> {
    let is_help = |arg: &Arg| matches!(arg.get_id().as_str(), "help" | "version");
    let is_listed = move |arg: &&Arg| !arg.is_positional() && !arg.is_hide_set() && !is_help(arg);
    command.get_arguments().filter(is_listed)
}

/// The row of an option in a table: its syntax, its meaning and its default.
fn option_row(arg: &Arg) -> String {
    let (mut syntax, mut about) = (flag_name(arg), vec![help_summary(&help_text(arg.get_help()))]);
    if arg.get_action().takes_values() {
        let values = arg.get_value_names().unwrap_or_default().iter();
        syntax.extend(values.map(|name| format!(" <{name}>")));
        let choices = arg.get_possible_values();
        let choices: Vec<_> = choices.iter().map(|it| format!("`{}`", it.get_name())).collect();
        let defaults = arg.get_default_values().iter().map(|it| it.to_string_lossy());
        let defaults: Vec<_> = defaults.map(|it| format!("`{it}`")).collect();
        about.extend((!choices.is_empty()).then(|| format!("One of {}", choices.join(", "))));
        about.extend((!defaults.is_empty()).then(|| format!("Default: {}", defaults.join(", "))));
    }
    about.extend(arg.get_env().is_none().then(|| "No variable".to_owned()));
    let about = about.join(". ").replace('|', "\\|").replace('<', "&lt;");
    format!("| `{syntax}` | {about} |\n")
}

/// The first sentence of an option's help, and the `[default: …]` at its end.
fn help_summary(help: &str) -> String {
    let (text, default) = help.split_at(help.find(" [default: ").unwrap_or(help.len()));
    // "e.g. 3s" does not end a sentence.
    let begins_sentence = |next: char| next.is_uppercase() || next == '`';
    let mut stops = text.match_indices(". ").map(|(at, _)| at);
    let end = stops.find(|at| text[at + 2..].starts_with(begins_sentence)).unwrap_or(text.len());
    format!("{}{default}", &text[..end])
}

/// The long name of an option, or else the short one.
fn flag_name(arg: &Arg) -> String {
    let short = || arg.get_short().map(|short| format!("-{short}"));
    arg.get_long().map(|long| format!("--{long}")).or_else(short).unwrap_or_default()
}

fn help_text(help: Option<&clap::builder::StyledStr>) -> String {
    help.map(ToString::to_string).unwrap_or_default()
}
