//! Adds `--endpoints` and `--ca` to the commands that messages suggest. Without these options, a
//! pasted command would go to the cluster on this machine.
//!
//! This works on finished messages, because nodes and the health checks write advice too, and do
//! not know how the user has reached the cluster.

use std::cell::RefCell;

use clap::Command;

use crate::exit::Failure;

const PROGRAM: &str = "leaderboard";

/// Adds the program's subcommands to a parser. They tell which advice takes the options.
type Subcommands = fn(Command) -> Command;

tokio::task_local! {
    /// Of one command, because several can share a process.
    static OPTIONS: RefCell<Vec<String>>;
    static SUBCOMMANDS: Subcommands;
}

/// Runs a command, and adds the options that it has [`set`] to the advice in its failure.
pub(crate) async fn scope(
    subcommands: Subcommands,
    command: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let run =
        async { command.await.map_err(|it| Failure { message: add_to_advice(&it.message), ..it }) };
    SUBCOMMANDS.scope(subcommands, OPTIONS.scope(RefCell::default(), run)).await
}

/// Sets the options of the running command. They are quoted for a shell already.
pub(crate) fn set(options: Vec<String>) {
    let _ = OPTIONS.try_with(|it| it.replace(options));
}

/// Adds the options to each command that begins a line or follows a backtick. No player's name is
/// changed: as an argument it has neither a newline nor a backtick, and in prose it has double quotes.
pub(crate) fn add_to_advice(message: &str) -> String {
    let options = OPTIONS.try_with(|it| it.borrow().join(" ")).unwrap_or_default();
    if options.is_empty() {
        return message.to_owned();
    }
    let mut result = String::new();
    let mut is_quoted = false;
    for part in message.split_inclusive(['`', '\n']) {
        let command = if is_quoted { None } else { split_after_subcommand(part) };
        is_quoted = ends_in_quotes(part, is_quoted);
        match command {
            // Before the arguments, which may begin with `--`.
            Some((words, arguments)) => result += &format!("{words} {options}{arguments}"),
            None => result += part,
        }
    }
    result
}

/// Whether double quotes are open at the end of this text. They never span lines.
fn ends_in_quotes(text: &str, mut is_quoted: bool) -> bool {
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => _ = characters.next(),
            '"' => is_quoted = !is_quoted,
            _ => {}
        }
    }
    is_quoted && !text.ends_with('\n')
}

/// Splits a command that takes `--endpoints` after its fixed words, such as `leaderboard members add`.
fn split_after_subcommand(text: &str) -> Option<(&str, &str)> {
    let mut rest = text.trim_start().strip_prefix(PROGRAM)?;
    let program = SUBCOMMANDS.try_with(|add| add(Command::new(PROGRAM))).ok()?;
    let (mut command, mut takes_options) = (&program, false);
    while let Some(words) = rest.strip_prefix(' ')
        && let Some(word) = words.split([' ', '`', '\n']).next()
        && let Some(inner) = command.find_subcommand(word)
    {
        takes_options |= inner.get_arguments().any(|it| it.get_id() == "endpoints");
        (command, rest) = (inner, &words[word.len()..]);
    }
    takes_options.then(|| text.split_at(text.len() - rest.len()))
}

#[cfg(test)]
mod tests {
    use clap::Subcommand as _;

    use super::*;
    use crate::ClientCommand;

    fn with_options(message: &str) -> String {
        let options = RefCell::new(vec!["--ca x".to_owned()]);
        let add = || OPTIONS.sync_scope(options, || add_to_advice(message));
        SUBCOMMANDS.sync_scope(ClientCommand::augment_subcommands, add)
    }

    #[test]
    fn name_that_looks_like_advice_gets_no_options() {
        for name in ["`leaderboard boards delete x`", "\"`leaderboard status`\\"] {
            let name = leaderboard_app_state::text::quote_if_needed(name);
            let message = with_options(&format!("{name} is banned: see `leaderboard status`"));
            assert_eq!(message, format!("{name} is banned: see `leaderboard status --ca x`"));
        }
    }

    #[test]
    fn advice_for_a_cluster_gets_options_and_other_text_none() {
        // `+` marks the place of the options.
        for marked in [
            "run `leaderboard members remove+ 3`, then `leaderboard status+`",
            "hide it:\n  leaderboard players hide+ --reason 'leaderboard status' -- -e",
            "`leaderboard backup restore-board+ ARCHIVE race`",
            "`leaderboard backup history`, `leaderboard key new` or `leaderboard cluster`",
            "leaderboards, and the leaderboard status",
        ] {
            let message = marked.replace('+', "");
            assert_eq!(with_options(&message), marked.replace('+', " --ca x"));
            assert_eq!(add_to_advice(&message), message);
        }
    }
}
