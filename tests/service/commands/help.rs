//! The help of every command fits a terminal, and leaves nothing out.

use std::collections::BTreeMap;

use clap::Command;
use leaderboard_app::cli;
use service_tests::program::leaderboard_command;

const OPTIONS_PER_HEADING_MAX: usize = 10;

/// The program and all of its commands.
fn all_commands() -> Vec<Command> {
    let mut program = cli::command().disable_help_subcommand(true);
    program.build();
    let mut found = Vec::new();
    let mut pending = vec![program];
    while let Some(command) = pending.pop() {
        pending.extend(command.get_subcommands().cloned());
        found.push(command);
    }
    found
}

/// What a line such as `leaderboard node -h` prints on so many columns.
fn printed_help(line: &str, columns: usize) -> String {
    let words: Vec<_> = line.split(' ').skip(1).collect();
    let mut program = leaderboard_command(&words);
    // `COLUMNS` counts, because none of the three streams is a terminal.
    program.env("COLUMNS", columns.to_string());
    let output = program.output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
#[ignore = "slow: left to the gate"]
fn help_on_80_columns_fits_and_keeps_examples_whole() {
    let mut faults = Vec::new();
    for command in all_commands() {
        let name = command.get_bin_name().unwrap_or("leaderboard");
        let short = printed_help(&format!("{name} -h"), 80);
        let long = printed_help(&format!("{name} --help"), 80);
        for line in short.lines().chain(long.lines()) {
            if line.chars().count() > 80 {
                faults.push(format!("{name}: too long: {line}"));
            }
        }
        // Indented lines are tables and examples. A wrapped example cannot be pasted into a shell.
        let end = command.get_after_long_help().or(command.get_after_help());
        if let Some(text) = end {
            for line in text.to_string().lines() {
                if line.starts_with(' ') && !long.lines().any(|it| it == line) {
                    faults.push(format!("{name}: wrapped: {line}"));
                }
            }
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn paragraph_on_narrow_terminal_fills_its_lines() {
    let help = printed_help("leaderboard --help", 60);
    assert!(help.contains("(foreign data directory, damaged log)"), "{help}");
}

#[test]
fn command_description_on_narrow_terminal_stays_in_its_column() {
    let help = printed_help("leaderboard --help", 60);
    let column = |words| help.lines().find_map(|line| line.find(words)).expect(words);
    assert_eq!(column("Run a whole cluster"), column("balancer and pages"), "{help}");
    assert_eq!(column("Run a whole cluster"), column("Submit a score"), "{help}");
}

#[test]
fn program_help_lists_every_command_in_one_group() {
    let help = printed_help("leaderboard --help", 80);
    for command in cli::command().get_subcommands() {
        let row = format!("\n  {}  ", command.get_name());
        assert_eq!(help.matches(&row).count(), 1, "{command} in {help}");
    }
}

#[test]
fn example_in_program_help_parses() {
    let help = printed_help("leaderboard --help", 80);
    let example: Vec<_> = help.lines().filter(|it| it.starts_with("  leaderboard ")).collect();
    assert!(!example.is_empty(), "{help}");
    for line in example {
        cli::command().try_get_matches_from(line.split_whitespace()).expect(line);
    }
}

#[test]
fn options_in_long_list_have_headings() {
    for command in all_commands() {
        let mut counts = BTreeMap::new();
        for option in command.get_arguments() {
            if !option.is_positional() && !option.is_hide_set() {
                *counts.entry(option.get_help_heading()).or_insert(0) += 1;
            }
        }
        assert!(counts.values().all(|it| *it <= OPTIONS_PER_HEADING_MAX), "{command}: {counts:?}");
    }
}

#[test]
fn help_of_erasure_begins_with_finality() {
    let help = printed_help("leaderboard players remove --help", 80);
    assert!(help.starts_with("Final"), "{help}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn help_of_change_admits_unknown_outcome() {
    let warns =
        |name| printed_help(&format!("leaderboard {name} --help"), 80).contains("Exit code 1 does");
    for name in ["submit", "import", "players ban", "members add", "backup restore-board"] {
        assert!(warns(name), "{name}");
    }
    for name in ["top", "players bans", "backup verify"] {
        assert!(!warns(name), "{name}");
    }
}
