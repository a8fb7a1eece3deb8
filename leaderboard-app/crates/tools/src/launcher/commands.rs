//! The commands for the running cluster, from the terminal and from the operators' page.

use std::io::{self, BufRead, IsTerminal};

use tokio::sync::mpsc;

use super::plan::Member;
use crate::output::Output;

/// The maximum number of commands typed ahead.
const COMMANDS_MAX: usize = 8;

/// A command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LauncherCommand {
    /// Kills a process with SIGKILL.
    Kill(Member),
    /// Restarts a process; if it runs, it stops in an orderly way first.
    Restart(Member),
    /// Pauses a process with SIGSTOP, or resumes it with SIGCONT.
    Pause(Member, Switch),
    /// Cuts a node off from the other nodes, not from clients.
    Partition(u16, Switch),
    /// Writes scores continuously and counts them.
    Load(Switch),
    Status,
    Help,
    Quit,
    Invalid(String),
}

/// The direction of a switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Switch {
    On,
    Off,
    /// To the other position.
    Toggle,
}

impl Switch {
    /// The new position of the switch.
    pub(crate) fn apply(self, is_on: bool) -> bool {
        match self {
            Self::On => true,
            Self::Off => false,
            Self::Toggle => !is_on,
        }
    }
}

/// Reads commands on a separate thread, because reading a terminal cannot be cancelled. At the end
/// of the input the cluster stops if it was Ctrl-D on a terminal, or if a program is in control.
/// Otherwise a file or `/dev/null` just has no more commands.
pub(crate) fn spawn_stdin_reader(output: Output) -> mpsc::Receiver<LauncherCommand> {
    let (commands, received) = mpsc::channel(COMMANDS_MAX);
    std::thread::spawn(move || {
        let stdin = io::stdin();
        for command in read_commands(stdin.lock()) {
            if commands.blocking_send(command).is_err() {
                return;
            }
        }
        if stdin.is_terminal() || output == Output::Json {
            let _ = commands.blocking_send(LauncherCommand::Quit);
        }
    });
    received
}

/// A line that is not UTF-8 is an invalid command, and not the end of the input.
fn read_commands(input: impl BufRead) -> impl Iterator<Item = LauncherCommand> {
    let lines = input.split(b'\n').map_while(Result::ok);
    lines
        .filter(|line| !line.trim_ascii().is_empty())
        .map(|line| parse(&String::from_utf8_lossy(&line)))
}

/// Parses a command. On the terminal the same letter undoes a command; the page names the
/// direction, because its view may be out of date.
pub(crate) fn parse(line: &str) -> LauncherCommand {
    let words: Vec<&str> = line.split_whitespace().collect();
    let node = |id: &str| id.parse().ok();
    let member = |name: &str| match name {
        "b" => Some(Member::Balancer),
        "backup" => Some(Member::Backup),
        id => node(id).map(Member::Node),
    };
    let pause = |name, switch| member(name).map(|member| LauncherCommand::Pause(member, switch));
    let cut = |id, switch| node(id).map(|id| LauncherCommand::Partition(id, switch));
    let command = match words[..] {
        ["k" | "kill", name] => member(name).map(LauncherCommand::Kill),
        ["r" | "restart", name] => member(name).map(LauncherCommand::Restart),
        ["p", name] => pause(name, Switch::Toggle),
        ["pause", name] => pause(name, Switch::On),
        ["resume", name] => pause(name, Switch::Off),
        ["c", id] => cut(id, Switch::Toggle),
        ["cut", id] => cut(id, Switch::On),
        ["reconnect", id] => cut(id, Switch::Off),
        ["l"] => Some(LauncherCommand::Load(Switch::Toggle)),
        ["load", "on"] => Some(LauncherCommand::Load(Switch::On)),
        ["load", "off"] => Some(LauncherCommand::Load(Switch::Off)),
        ["s"] => Some(LauncherCommand::Status),
        ["h" | "?" | "help"] => Some(LauncherCommand::Help),
        ["q" | "quit" | "exit"] => Some(LauncherCommand::Quit),
        _ => None,
    };
    command.unwrap_or_else(|| LauncherCommand::Invalid(line.trim().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_commands_parse_and_malformed_are_rejected() {
        assert_eq!(parse("k 2"), LauncherCommand::Kill(Member::Node(2)));
        assert_eq!(parse("  r   b "), LauncherCommand::Restart(Member::Balancer));
        assert_eq!(parse("p 1"), LauncherCommand::Pause(Member::Node(1), Switch::Toggle));
        assert_eq!(parse("c 3"), LauncherCommand::Partition(3, Switch::Toggle));
        assert_eq!(parse("l"), LauncherCommand::Load(Switch::Toggle));
        assert_eq!(parse("s"), LauncherCommand::Status);
        assert_eq!(parse("help"), LauncherCommand::Help);
        assert_eq!(parse("q"), LauncherCommand::Quit);
        for nonsense in ["k", "k x", "k 1 2", "c b", "cut", "load", "-1", "k -1", "k 99999"] {
            assert_eq!(parse(nonsense), LauncherCommand::Invalid(nonsense.to_owned()));
        }
    }

    #[test]
    fn input_after_line_that_is_not_utf8_is_still_read() {
        let commands: Vec<_> = read_commands(&b"\xff\n \r\ns\r\n"[..]).collect();
        assert_eq!(
            commands,
            [LauncherCommand::Invalid("\u{fffd}".to_owned()), LauncherCommand::Status]
        );
    }

    #[test]
    fn web_ui_commands_set_state_instead_of_toggling() {
        assert_eq!(parse("kill 2"), LauncherCommand::Kill(Member::Node(2)));
        assert_eq!(parse("pause 2"), LauncherCommand::Pause(Member::Node(2), Switch::On));
        assert_eq!(parse("resume 2"), LauncherCommand::Pause(Member::Node(2), Switch::Off));
        assert_eq!(parse("cut 2"), LauncherCommand::Partition(2, Switch::On));
        assert_eq!(parse("reconnect 2"), LauncherCommand::Partition(2, Switch::Off));
        assert_eq!(parse("load off"), LauncherCommand::Load(Switch::Off));
        for (is_on, ways) in [(false, [true, false, true]), (true, [true, false, false])] {
            assert_eq!(
                [Switch::On, Switch::Off, Switch::Toggle].map(|switch| switch.apply(is_on)),
                ways
            );
        }
    }
}
