//! The commands for the running cluster, from the terminal and from the operators' page.

use std::io::{self, BufRead, IsTerminal};

use tokio::sync::mpsc;

use super::plan::Member;

/// The maximum number of commands typed ahead.
const COMMANDS_MAX: usize = 8;

/// A command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Command {
    /// Kills a process with SIGKILL.
    Kill(Member),
    /// Restarts a process; if it runs, it stops in an orderly way first.
    Restart(Member),
    /// Pauses a process with SIGSTOP, or resumes it with SIGCONT.
    Pause(Member, Turn),
    /// Cuts a node off from the other nodes, not from clients.
    Cut(u16, Turn),
    /// Writes scores continuously and counts them.
    Load(Turn),
    Status,
    Help,
    Quit,
    Nonsense(String),
}

/// The direction of a switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    On,
    Off,
    /// To the other position.
    Over,
}

impl Turn {
    /// The new position of the switch.
    pub(crate) fn from(self, is_on: bool) -> bool {
        match self {
            Self::On => true,
            Self::Off => false,
            Self::Over => !is_on,
        }
    }
}

/// Reads commands on a separate thread, because reading a terminal cannot be cancelled. At the end
/// of the input the cluster stops if it was Ctrl-D on a terminal; a file or `/dev/null` just has no
/// more commands.
pub(crate) fn read_commands() -> mpsc::Receiver<Command> {
    let (commands, received) = mpsc::channel(COMMANDS_MAX);
    std::thread::spawn(move || {
        let stdin = io::stdin();
        for line in stdin.lock().lines() {
            let Ok(line) = line else { break };
            if line.trim().is_empty() {
                continue;
            }
            if commands.blocking_send(parse(&line)).is_err() {
                return;
            }
        }
        if stdin.is_terminal() {
            let _ = commands.blocking_send(Command::Quit);
        }
    });
    received
}

/// Parses a command. On the terminal the same letter undoes a command; the page names the
/// direction, because its view may be out of date.
pub(crate) fn parse(line: &str) -> Command {
    let words: Vec<&str> = line.split_whitespace().collect();
    let node = |id: &str| id.parse().ok();
    let member = |name: &str| match name {
        "b" => Some(Member::Balancer),
        id => node(id).map(Member::Node),
    };
    let pause = |name, turn| member(name).map(|member| Command::Pause(member, turn));
    let cut = |id, turn| node(id).map(|id| Command::Cut(id, turn));
    let command = match words[..] {
        ["k" | "kill", name] => member(name).map(Command::Kill),
        ["r" | "restart", name] => member(name).map(Command::Restart),
        ["p", name] => pause(name, Turn::Over),
        ["pause", name] => pause(name, Turn::On),
        ["resume", name] => pause(name, Turn::Off),
        ["c", id] => cut(id, Turn::Over),
        ["cut", id] => cut(id, Turn::On),
        ["reconnect", id] => cut(id, Turn::Off),
        ["l"] => Some(Command::Load(Turn::Over)),
        ["load", "on"] => Some(Command::Load(Turn::On)),
        ["load", "off"] => Some(Command::Load(Turn::Off)),
        ["s"] => Some(Command::Status),
        ["h" | "?" | "help"] => Some(Command::Help),
        ["q" | "quit" | "exit"] => Some(Command::Quit),
        _ => None,
    };
    command.unwrap_or_else(|| Command::Nonsense(line.trim().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_short_and_forgiving() {
        assert_eq!(parse("k 2"), Command::Kill(Member::Node(2)));
        assert_eq!(parse("  r   b "), Command::Restart(Member::Balancer));
        assert_eq!(parse("p 1"), Command::Pause(Member::Node(1), Turn::Over));
        assert_eq!(parse("c 3"), Command::Cut(3, Turn::Over));
        assert_eq!(parse("l"), Command::Load(Turn::Over));
        assert_eq!(parse("s"), Command::Status);
        assert_eq!(parse("help"), Command::Help);
        assert_eq!(parse("q"), Command::Quit);
        for nonsense in ["k", "k x", "k 1 2", "c b", "cut", "load", "-1", "k -1", "k 99999"] {
            assert_eq!(parse(nonsense), Command::Nonsense(nonsense.to_owned()));
        }
    }

    #[test]
    fn the_page_says_which_way() {
        assert_eq!(parse("kill 2"), Command::Kill(Member::Node(2)));
        assert_eq!(parse("pause 2"), Command::Pause(Member::Node(2), Turn::On));
        assert_eq!(parse("resume 2"), Command::Pause(Member::Node(2), Turn::Off));
        assert_eq!(parse("cut 2"), Command::Cut(2, Turn::On));
        assert_eq!(parse("reconnect 2"), Command::Cut(2, Turn::Off));
        assert_eq!(parse("load off"), Command::Load(Turn::Off));
        for (is_on, ways) in [(false, [true, false, true]), (true, [true, false, false])] {
            assert_eq!([Turn::On, Turn::Off, Turn::Over].map(|turn| turn.from(is_on)), ways);
        }
    }
}
