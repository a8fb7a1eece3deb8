//! The layout of `--help`: groups of commands, headings of options, and paragraphs that wrap.
//!
//! The headings are tables here, not attributes of the options. One heading collects options of
//! several crates, and a program that flattens those options into its own keeps its own headings.

use clap::Command;
use clap::builder::StyledStr;

/// The end of `leaderboard --help`.
pub(super) const PROGRAM_HELP: &str = "\
Example: start three nodes, then use them from a second terminal.
  leaderboard cluster
  leaderboard submit default alice 10
  leaderboard top default

`leaderboard help COMMAND` describes a command. Options come from flags, then
LEADERBOARD_… variables, then the file of --config.

Exit codes: 0 done, 1 failed, 2 bad usage, 3 refused for safety (foreign data
directory, damaged log), 4 disk failure, 5 an import had counted before, 6 all rows of
an import are refused. After 1, the outcome of a change may be unknown.";

/// The end of the help of each command that changes a cluster.
const UNKNOWN_OUTCOME: &str = "\
Exit code 1 does not prove that nothing has changed. If an answer is lost or late, the
outcome is unknown, and the change may still count. Read the error before you repeat
the command.";

/// The last words of the commands that connect to a cluster, but change nothing in it.
const READING_COMMANDS: &str =
    "bans export find follow hidden list rank review save seasons show status top watch";

/// Longer lines are hard to read, however wide the terminal is.
pub(super) const COLUMNS_MAX: usize = 100;

/// A heading, and the commands or long options below it.
struct Section {
    heading: &'static str,
    /// Separated by spaces, in the order in which the help shows them.
    names: &'static str,
}

const COMMANDS: &[Section] = &[
    Section { heading: "Run a cluster", names: "cluster node balancer" },
    Section {
        heading: "Operate a cluster",
        names: "status members transfer snapshot backup bench",
    },
    Section {
        heading: "Work with scores",
        names: "submit top rank watch boards seasons players import export",
    },
    Section { heading: "Work with local files", names: "log certs key completions man" },
];

const EVERY_COMMAND: Section =
    Section { heading: "Options of every command", names: "config log log-format" };

const CONNECTION: Section =
    Section { heading: "Connection to the cluster", names: "endpoints ca timeout api-key" };

const CLIENT_ACCESS: Section = Section {
    heading: "Access of clients",
    names: "api-keys no-api-keys token-keys public-rankings cors-origin trusted-proxies",
};

const CLIENT_TLS: Section = Section {
    heading: "TLS with clients",
    names: "http-tls-cert http-tls-key insecure-clients no-tls12",
};

const CLIENT_LIMITS: Section = Section {
    heading: "Limits of clients",
    names: "connections-max connections-per-client rate-limit rate-burst token-rate-limit \
            token-connections-max",
};

const CLUSTER: &[Section] = &[
    Section {
        heading: CLIENT_ACCESS.heading,
        names: "api-keys no-api-keys insecure-clients api-key token-keys public-rankings cors-origin",
    },
    Section { heading: "Options for the processes", names: "node-option balancer-option" },
];

const NODE: &[Section] = &[
    Section {
        heading: "Membership",
        names: "peers join cluster advertise advertise-http http-peers version-max",
    },
    Section { heading: "TLS between nodes", names: "tls-ca tls-cert tls-key insecure-peers" },
    Section { heading: "Elections", names: "leader-priority election-timeout heartbeat-interval" },
    Section {
        heading: "Raft log and snapshots",
        names: "snapshot-after-bytes trailing-bytes-max snapshot-bytes-per-second-max \
                scrub-interval accept-data-loss",
    },
    Section { heading: "Resources", names: "memory-max boards-max threads" },
    Section { heading: "Timeouts", names: "request-timeout idle-timeout drain-timeout" },
    CLIENT_ACCESS,
    CLIENT_TLS,
    CLIENT_LIMITS,
];

const BALANCER: &[Section] = &[
    Section { heading: "Routing and retries", names: "writes retry-budget slow-start" },
    Section {
        heading: "Timeouts",
        names: "request-timeout try-timeout idle-timeout drain-timeout",
    },
    CLIENT_ACCESS,
    CLIENT_TLS,
    CLIENT_LIMITS,
];

const BOARD_RULES: &[Section] = &[
    Section { heading: "Ranking", names: "operator order ranking capacity" },
    Section { heading: "Scores", names: "bounds submission-bounds format decimals" },
    Section {
        heading: "Seasons",
        names: "windows season season-until seal-after seasons-kept utc-offset time-zone \
                week-start",
    },
];

const IMPORT: &[Section] = &[
    Section { heading: "A corrected file", names: "overwrite yes" },
    Section { heading: "Format of the file", names: "format encoding separator list sheet" },
    Section {
        heading: "Rows and columns",
        names: "player-column score-column name-column header-lines totals hidden",
    },
    Section { heading: "Numbers and times", names: "decimal-mark scale round times gaps" },
];

const RESTORE_BOARD: &[Section] =
    &[Section { heading: "State to restore", names: "undo undo-file at before" }];

/// The headings of a command. An option that none of them names comes first, under "Options".
fn option_sections(path: &str) -> &'static [Section] {
    match path {
        "leaderboard" => &[EVERY_COMMAND],
        "leaderboard cluster" => CLUSTER,
        "leaderboard node" => NODE,
        "leaderboard balancer" => BALANCER,
        "leaderboard boards create" | "leaderboard boards set" => BOARD_RULES,
        "leaderboard import" => IMPORT,
        "leaderboard backup restore-board" => RESTORE_BOARD,
        _ => &[],
    }
}

/// The same program, with its commands in groups and its options under headings.
pub(super) fn with_sections(program: Command) -> Command {
    with_command_groups(with_option_headings(program, "leaderboard"))
}

/// The same program, with a warning about the exit code for each command that changes a cluster.
pub(super) fn with_outcome_warnings(program: Command) -> Command {
    with_outcome_warning(program, false)
}

fn with_outcome_warning(command: Command, parent_connects: bool) -> Command {
    let connects = parent_connects || find_option(&command, "endpoints").is_some();
    if command.has_subcommands() {
        return command.mut_subcommands(|inner| with_outcome_warning(inner, connects));
    }
    if !connects || READING_COMMANDS.split(' ').any(|it| it == command.get_name()) {
        return command;
    }
    let extend = |text: &StyledStr| format!("{text}\n\n{UNKNOWN_OUTCOME}");
    match (command.get_after_long_help().map(extend), command.get_after_help().map(extend)) {
        (Some(long), _) => command.after_long_help(long),
        (None, Some(short)) => command.after_help(short),
        (None, None) => command.after_help(UNKNOWN_OUTCOME),
    }
}

/// clap has only one list of commands, so a template replaces that list. Hiding the commands would
/// also remove them from the man pages.
fn with_command_groups(program: Command) -> Command {
    let header = program.get_styles().get_header();
    let width = program.get_subcommands().map(|it| it.get_name().len()).max().unwrap_or_default();
    let mut groups = Vec::new();
    for Section { heading, names } in COMMANDS {
        // A stand-in with only these commands, so that clap wraps their descriptions in a column.
        let mut group = Command::new(heading)
            .help_template(format!("{header}{heading}:{header:#}\n{{subcommands}}"))
            .disable_help_subcommand(true)
            .max_term_width(COLUMNS_MAX);
        for name in names.split(' ') {
            let about = program.find_subcommand(name).and_then(Command::get_about);
            let about = about.expect("the table names only commands with a description");
            group = group.subcommand(Command::new(format!("{name:width$}")).about(about.clone()));
        }
        groups.push(group.render_help().ansi().to_string());
    }
    let groups = groups.join("\n");
    let template = format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n\
         {groups}\n{header}Options:{header:#}\n{{options}}{{after-help}}"
    );
    program.help_template(template)
}

fn with_option_headings(mut command: Command, path: &str) -> Command {
    for section in option_sections(path) {
        command = with_heading(command, section);
    }
    if find_option(&command, "endpoints").is_some() {
        command = with_heading(command, &CONNECTION);
    }
    command.mut_subcommands(|inner| {
        let path = format!("{path} {}", inner.get_name());
        with_option_headings(inner, &path)
    })
}

fn with_heading(mut command: Command, section: &Section) -> Command {
    for (position, name) in section.names.split(' ').enumerate() {
        let id = find_option(&command, name).expect("the table names only options of its command");
        // `mut_arg` moves the option to the end, so the headings get the order of their table.
        command =
            command.mut_arg(id, |it| it.help_heading(section.heading).display_order(position));
    }
    command
}

fn find_option(command: &Command, long: &str) -> Option<clap::Id> {
    let option = command.get_arguments().find(|it| it.get_long() == Some(long))?;
    Some(option.get_id().clone())
}

/// The same command, with each paragraph below the options as one line. clap keeps line breaks and
/// adds its own, which would leave single words on lines of a narrow terminal.
pub(super) fn with_joined_paragraphs(mut command: Command) -> Command {
    if let Some(text) = command.get_after_help().map(join_paragraphs) {
        command = command.after_help(text);
    }
    if let Some(text) = command.get_after_long_help().map(join_paragraphs) {
        command = command.after_long_help(text);
    }
    command.mut_subcommands(with_joined_paragraphs)
}

fn join_paragraphs(text: &StyledStr) -> String {
    let mut joined = String::new();
    let mut follows_prose = false;
    for line in text.to_string().lines() {
        // An indented line is an example or the row of a table.
        let is_prose = !line.is_empty() && !line.starts_with(' ');
        if !joined.is_empty() {
            joined.push(if is_prose && follows_prose { ' ' } else { '\n' });
        }
        joined.push_str(line);
        follows_prose = is_prose;
    }
    joined
}
