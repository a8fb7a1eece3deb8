//! Carries out the commands from the terminal and from the operators' page. An invalid command is
//! refused with the reason.

use std::time::Instant;

use rustix::process::Signal;
use serde::Serialize;

use super::super::commands::{Command, Turn, parse};
use super::super::load::Score;
use super::super::plan::Member;
use super::{Launcher, NodeRow};

/// The answer to the page.
#[derive(Debug, Serialize)]
struct LauncherStatus {
    nodes: Vec<NodeState>,
    /// Whether nodes can be cut off at all.
    can_cut: bool,
    load: Score,
    /// Why the request was refused.
    refused: Option<String>,
}

#[derive(Debug, Serialize)]
struct NodeState {
    id: u16,
    /// `running`, `paused`, `stopping` or `down`.
    state: &'static str,
    is_cut: bool,
}

impl Launcher<'_> {
    /// Carries out a request from the page, if there is one, and returns the new status.
    pub(super) fn obey_page(&mut self, line: &str) -> String {
        let done = match parse(line) {
            _ if line.is_empty() => Ok(()),
            Command::Status | Command::Help | Command::Quit | Command::Nonsense(_) => {
                Err(format!("`{line}` is no order that the page can give"))
            }
            order => self.obey(order),
        };
        let nodes = self.plan.nodes().map(|id| {
            let member = Member::Node(id);
            let state = match self.running.get(&member) {
                None => "down",
                Some(_) if self.dying.contains_key(&member) => "stopping",
                Some(process) if process.is_paused => "paused",
                Some(_) => "running",
            };
            NodeState { id, state, is_cut: self.is_cut(id) }
        });
        let state = LauncherStatus {
            nodes: nodes.collect(),
            can_cut: self.relays.is_some(),
            load: self.load.score(),
            refused: done.err(),
        };
        serde_json::to_string(&state).expect("only plain fields")
    }

    pub(super) fn obey(&mut self, command: Command) -> Result<(), String> {
        match command {
            Command::Kill(member) => self.kill(member),
            Command::Restart(member) => self.restart(member),
            Command::Pause(member, turn) => self.pause(member, turn),
            Command::Cut(id, turn) => self.cut(id, turn),
            Command::Load(turn) => {
                self.load.turn(turn.from(self.load.is_on()));
                self.screen.load(&self.load.score());
                Ok(())
            }
            Command::Status => {
                let rows: Vec<NodeRow> = self.plan.nodes().map(|id| self.row(id)).collect();
                self.screen.status(&rows);
                if self.load.score().acknowledged > 0 {
                    self.screen.load(&self.load.score());
                }
                Ok(())
            }
            Command::Help => {
                self.screen.help();
                Ok(())
            }
            Command::Quit => unreachable!("the loop ends on it"),
            Command::Nonsense(line) => Err(format!("`{line}` is no command; h shows them")),
        }
    }

    fn kill(&mut self, member: Member) -> Result<(), String> {
        let Some(process) = self.running.get(&member) else { return Err(self.not_running(member)) };
        // The main loop notices and reports the end like any other.
        process.signal(Signal::KILL);
        self.dying.insert(member, false);
        Ok(())
    }

    /// Starts a process. A running one first stops in an orderly way, as for an upgrade.
    pub(super) fn restart(&mut self, member: Member) -> Result<(), String> {
        if !self.plan.members().any(|known| known == member) {
            return Err(self.not_running(member));
        }
        if let Some(again) = self.dying.get_mut(&member) {
            *again = true;
            return Ok(());
        }
        if let Some(process) = self.running.get(&member) {
            process.signal(Signal::TERM);
            process.signal(Signal::CONT); // A paused process handles no other signal.
            self.dying.insert(member, true);
            return Ok(());
        }
        let pid = self.start(member)?;
        if let Member::Node(id) = member {
            self.failed.remove(&id);
            self.observer.started(id, true, Instant::now());
        }
        self.screen.restarted(member, pid);
        Ok(())
    }

    fn pause(&mut self, member: Member, turn: Turn) -> Result<(), String> {
        let not_running = self.not_running(member);
        let process = self.running.get_mut(&member).ok_or(not_running)?;
        let is_paused = turn.from(process.is_paused);
        if is_paused == process.is_paused {
            return Ok(());
        }
        process.signal(if is_paused { Signal::STOP } else { Signal::CONT });
        process.is_paused = is_paused;
        let key = member.key();
        let led = matches!(member, Member::Node(id) if self.is_away(id, is_paused));
        match is_paused {
            true => self.screen.harmed(&format!("{member} stands still"), led, &format!("p {key}")),
            false => self.screen.mended(&format!("{member} goes on")),
        }
        Ok(())
    }

    fn cut(&mut self, id: u16, turn: Turn) -> Result<(), String> {
        let Some(relays) = &self.relays else {
            return Err("no node can be cut off: that needs Linux, and no --direct".to_owned());
        };
        if !self.plan.nodes().any(|known| known == id) {
            return Err(self.not_running(Member::Node(id)));
        }
        let is_cut = turn.from(relays.is_cut(id));
        if is_cut == relays.is_cut(id) {
            return Ok(());
        }
        relays.cut(id, is_cut);
        let led = self.is_away(id, is_cut);
        match is_cut {
            true => {
                let words = format!("node {id} is cut off from the others");
                self.screen.harmed(&words, led, &format!("c {id}"));
            }
            false => self.screen.mended(&format!("node {id} is connected again")),
        }
        Ok(())
    }

    /// Notes whether the other nodes hear this one. Returns whether it was the leader and is now
    /// cut off.
    fn is_away(&mut self, id: u16, is_away: bool) -> bool {
        if is_away {
            return self.observer.away(id, Instant::now());
        }
        self.observer.back(id);
        false
    }

    pub(super) fn is_cut(&self, id: u16) -> bool {
        self.relays.as_ref().is_some_and(|relays| relays.is_cut(id))
    }

    fn not_running(&self, member: Member) -> String {
        let known = self.plan.members().any(|known| known == member);
        match known {
            true => format!("{member} is not running; r {} starts it", member.key()),
            false => format!("there is no {member}"),
        }
    }
}
