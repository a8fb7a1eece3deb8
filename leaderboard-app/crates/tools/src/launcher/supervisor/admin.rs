//! Carries out the commands from the terminal and from the operators' page. An invalid command is
//! refused with the reason.

use std::net::SocketAddr;
use std::time::Instant;

use rustix::process::Signal;
use serde::Serialize;

use super::super::commands::{LauncherCommand, Switch, parse};
use super::super::load::LoadStats;
use super::super::plan::Member;
use super::{Launcher, NodeRow};
use crate::output::Output;

/// The answer to the page.
#[derive(Debug, Serialize)]
struct LauncherStatus {
    nodes: Vec<NodeState>,
    /// Whether nodes can be cut off at all.
    can_cut: bool,
    load: LoadStats,
    /// Why the request was refused.
    refused: Option<String>,
}

#[derive(Debug, Serialize)]
struct NodeState {
    id: u16,
    /// The balancer knows a node that has never answered only by this address.
    http: SocketAddr,
    /// `running`, `paused`, `stopping` or `down`.
    state: &'static str,
    is_cut: bool,
}

impl Launcher<'_> {
    /// Carries out a request from the page, if there is one, and returns the new status.
    pub(super) fn handle_web_ui_request(&mut self, line: &str) -> String {
        let done = match parse(line) {
            _ if line.is_empty() => Ok(()),
            LauncherCommand::Status
            | LauncherCommand::Help
            | LauncherCommand::Quit
            | LauncherCommand::Invalid(_) => {
                Err(format!("`{line}` is no order that the page can give"))
            }
            order => self.execute(order),
        };
        let nodes = self.plan.node_ids().map(|id| {
            let member = Member::Node(id);
            let state = match self.running.get(&member) {
                None => "down",
                Some(_) if self.dying.contains_key(&member) => "stopping",
                Some(process) if process.is_paused => "paused",
                Some(_) => "running",
            };
            let http = self.plan.http_address(id);
            NodeState { id, http, state, is_cut: self.is_partitioned(id) }
        });
        let state = LauncherStatus {
            nodes: nodes.collect(),
            can_cut: self.relays.is_some(),
            load: self.load.stats(),
            refused: done.err(),
        };
        serde_json::to_string(&state).expect("only plain fields")
    }

    pub(super) fn execute(&mut self, command: LauncherCommand) -> Result<(), String> {
        match command {
            LauncherCommand::Kill(member) => self.kill(member),
            LauncherCommand::Restart(member) => self.restart(member),
            LauncherCommand::Pause(member, switch) => self.set_paused(member, switch),
            LauncherCommand::Partition(id, switch) => self.set_partitioned(id, switch),
            LauncherCommand::Load(switch) => {
                self.load.set_enabled(switch.apply(self.load.is_on()));
                self.screen.print_load_stats(&self.load.stats());
                Ok(())
            }
            // The answer to each command has the status.
            LauncherCommand::Status if self.plan.output() == Output::Json => Ok(()),
            LauncherCommand::Status => {
                let rows: Vec<NodeRow> = self.plan.node_ids().map(|id| self.node_row(id)).collect();
                self.screen.print_status(&rows);
                if self.load.stats().acknowledged > 0 {
                    self.screen.print_load_stats(&self.load.stats());
                }
                Ok(())
            }
            LauncherCommand::Help => {
                self.screen.print_help();
                Ok(())
            }
            LauncherCommand::Quit => unreachable!("the loop ends on it"),
            LauncherCommand::Invalid(line) => Err(format!("`{line}` is no command; h shows them")),
        }
    }

    fn kill(&mut self, member: Member) -> Result<(), String> {
        let Some(process) = self.running.get(&member) else {
            return Err(self.not_running_error(member));
        };
        // The main loop notices and reports the end like any other.
        process.signal(Signal::KILL);
        self.dying.insert(member, false);
        Ok(())
    }

    /// Starts a process. A running one first stops in an orderly way, as for an upgrade.
    pub(super) fn restart(&mut self, member: Member) -> Result<(), String> {
        if !self.plan.processes().any(|known| known == member) {
            return Err(self.not_running_error(member));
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
            self.observer.on_start(id, true, Instant::now());
        }
        self.screen.print_restarted(member, pid);
        Ok(())
    }

    fn set_paused(&mut self, member: Member, switch: Switch) -> Result<(), String> {
        // A paused process would never end, and all answers wait for that.
        if self.plan.output() == Output::Json && self.dying.contains_key(&member) {
            return Err(format!("{member} is stopping"));
        }
        let not_running = self.not_running_error(member);
        let process = self.running.get_mut(&member).ok_or(not_running)?;
        let is_paused = switch.apply(process.is_paused);
        if is_paused == process.is_paused {
            return Ok(());
        }
        process.signal(if is_paused { Signal::STOP } else { Signal::CONT });
        process.is_paused = is_paused;
        let key = member.command_name();
        let led = matches!(member, Member::Node(id) if self.record_isolation(id, is_paused));
        match is_paused {
            true => {
                self.screen.print_fault(
                    &format!("{member} stands still"),
                    led,
                    &format!("p {key}"),
                );
            }
            false => self.screen.print_healed(&format!("{member} goes on")),
        }
        Ok(())
    }

    fn set_partitioned(&mut self, id: u16, switch: Switch) -> Result<(), String> {
        let Some(relays) = &self.relays else {
            return Err("no node can be cut off: that needs Linux with 127.0.0.2, and no --direct"
                .to_owned());
        };
        if !self.plan.node_ids().any(|known| known == id) {
            return Err(self.not_running_error(Member::Node(id)));
        }
        let is_cut = switch.apply(relays.is_partitioned(id));
        if is_cut == relays.is_partitioned(id) {
            return Ok(());
        }
        relays.set_partitioned(id, is_cut);
        let led = self.record_isolation(id, is_cut);
        match is_cut {
            true => {
                let words = format!("node {id} is cut off from the others");
                self.screen.print_fault(&words, led, &format!("c {id}"));
            }
            false => self.screen.print_healed(&format!("node {id} is connected again")),
        }
        Ok(())
    }

    /// Notes whether the other nodes hear this one. Returns whether it was the leader and is now
    /// cut off.
    fn record_isolation(&mut self, id: u16, is_away: bool) -> bool {
        if is_away {
            return self.observer.on_isolated(id, Instant::now());
        }
        self.observer.on_reconnected(id);
        false
    }

    pub(super) fn is_partitioned(&self, id: u16) -> bool {
        self.relays.as_ref().is_some_and(|relays| relays.is_partitioned(id))
    }

    fn not_running_error(&self, member: Member) -> String {
        let known = self.plan.processes().any(|known| known == member);
        match known {
            true => format!("{member} is not running; r {} starts it", member.command_name()),
            false => format!("there is no {member}"),
        }
    }
}
