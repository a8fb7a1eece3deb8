//! The main loop, which owns the child processes and reacts to all events.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use super::commands::{LauncherCommand, spawn_stdin_reader};
use super::control_socket::{self, PageRequest};
use super::load::CheckedLoad;
use super::observer::{NewsReporter, Observation, fetch_view};
use super::plan::{LaunchPlan, Member, display_path};
use super::process::{Process, describe_exit, is_permanent_failure, last_matching_line};
use super::relays::Relays;
use super::screen::{NodeRow, Screen};
use crate::client::view::ClusterView;
use crate::client::{ApiKey, Client};
use crate::exit::{FAILED, Failure};
use crate::output::Output;

mod admin;
mod json;

/// How often each node is asked for its status.
const ASK_INTERVAL: Duration = Duration::from_millis(150);

/// How long the balancer, and then the nodes, may take to stop before they are killed.
const BALANCER_STOP_TIMEOUT: Duration = Duration::from_secs(3);
const NODES_STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The time limit for checking the last scores.
const LOAD_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// The time limit for a killed process to end.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// How many commands may wait for their answers before no more are read.
const UNANSWERED_MAX: usize = 32;

/// Starts the cluster and runs it until it is told to stop.
pub(super) async fn run(plan: &LaunchPlan) -> Result<(), Failure> {
    let cannot_start = |error| failure(format!("cannot start: {error}"));
    let exe = std::env::current_exe().map_err(cannot_start)?;
    let mut stop_requests = StopSignals::listen().map_err(cannot_start)?;
    let relays = match plan.relay_routes() {
        None => None,
        Some(ends) => Some(Relays::start(ends).await.map_err(|error| {
            failure(format!("cannot listen between the nodes: {error}; try --direct"))
        })?),
    };
    let mut launcher = Launcher::new(plan, exe, relays);
    let ended = match launcher.start_all() {
        Ok(()) => {
            match plan.output() {
                Output::Text => launcher.print_banner(),
                Output::Json => launcher.print_json(None),
            }
            launcher.run_event_loop(&mut stop_requests).await
        }
        Err(error) => Err(failure(error)),
    };
    ended.and(launcher.stop(&mut stop_requests).await)
}

fn failure(message: String) -> Failure {
    Failure { exit_code: FAILED, message }
}

/// Ctrl-C, SIGTERM, and the end of the terminal.
struct StopSignals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
    /// `None` under `nohup`: a handler would undo that.
    hangup: Option<unix::Signal>,
}

impl StopSignals {
    fn listen() -> io::Result<Self> {
        Ok(Self {
            interrupt: unix::signal(SignalKind::interrupt())?,
            terminate: unix::signal(SignalKind::terminate())?,
            hangup: (!is_hangup_ignored())
                .then(|| unix::signal(SignalKind::hangup()))
                .transpose()?,
        })
    }

    async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            Some(()) = async { self.hangup.as_mut()?.recv().await } => {}
        }
    }
}

/// Only Linux tells that without `unsafe`.
fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|it| u128::from_str_radix(it.trim(), 16).ok());
    mask.is_some_and(|mask| mask & 1 == 1) // SIGHUP is signal 1, the lowest bit.
}

struct Launcher<'a> {
    plan: &'a LaunchPlan,
    screen: Screen,
    exe: PathBuf,
    running: BTreeMap<Member, Process>,
    /// The futures that wait for the end of each process.
    exits: JoinSet<(Member, io::Result<ExitStatus>)>,
    client: Client,
    /// Status requests that are under way, at most one for each node.
    view_requests: JoinSet<(u16, u32, Option<ClusterView>)>,
    asked: BTreeSet<u16>,
    observer: NewsReporter,
    /// Nodes that ended on their own, not by a signal.
    failed: BTreeSet<u16>,
    /// Processes that were told to end and still run, and whether to start them again afterwards.
    dying: BTreeMap<Member, bool>,
    /// The relays between the nodes, unless they connect directly.
    relays: Option<Relays>,
    load: CheckedLoad,
    /// The outcomes of the commands whose lines of JSON are still to come.
    unanswered: Vec<Result<(), String>>,
}

impl<'a> Launcher<'a> {
    fn new(plan: &'a LaunchPlan, exe: PathBuf, relays: Option<Relays>) -> Self {
        let client = Client::for_launcher(plan.api_key().cloned());
        Self {
            plan,
            screen: Screen::new(plan.output()),
            exe,
            running: BTreeMap::new(),
            exits: JoinSet::new(),
            client: client.clone(),
            view_requests: JoinSet::new(),
            asked: BTreeSet::new(),
            observer: NewsReporter::default(),
            failed: BTreeSet::new(),
            dying: BTreeMap::new(),
            relays,
            load: CheckedLoad::new(connect_address(plan.balancer_address()), client),
            unanswered: Vec::new(),
        }
    }

    fn start_all(&mut self) -> Result<(), String> {
        self.plan.processes().try_for_each(|member| {
            self.start(member)?;
            if let Member::Node(id) = member {
                self.observer.on_start(id, false, Instant::now());
            }
            Ok(())
        })
    }

    /// Starts one process; returns its pid.
    fn start(&mut self, member: Member) -> Result<u32, String> {
        let log = self.plan.log_path(member);
        let key = self.plan.api_key().filter(|_| member == Member::Backup).map(ApiKey::reveal);
        let (process, exit) =
            Process::start(&self.exe, &self.plan.process_arguments(member), key, &log)
                .map_err(|error| format!("cannot start {member}: {error}"))?;
        let pid = process.pid;
        if let (Some(relays), Member::Node(id)) = (&self.relays, member) {
            relays.set_pid(id, pid);
        }
        self.running.insert(member, process);
        self.exits.spawn(async move { (member, exit.await) });
        Ok(pid)
    }

    /// Prints the table, the address of the page, and the commands.
    fn print_banner(&self) {
        let rows: Vec<NodeRow> = self.plan.node_ids().map(|id| self.node_row(id)).collect();
        let pid = self.running.get(&Member::Balancer).map(|process| process.pid);
        self.screen.print_banner(
            &rows,
            self.plan,
            pid,
            self.running
                .get(&Member::Backup)
                .map(|it| (it.pid, display_path(&self.plan.archive_dir()))),
        );
    }

    fn node_row(&self, id: u16) -> NodeRow {
        let process = self.running.get(&Member::Node(id));
        NodeRow {
            id,
            pid: process.map(|process| process.pid),
            up_for: process.map(|process| process.started.elapsed()),
            http: self.plan.http_address(id),
            raft: self.plan.raft_address(id),
            data: display_path(&self.plan.node_dir(id)),
            view: self.observer.view(id).cloned(),
            is_paused: process.is_some_and(|process| process.is_paused),
            is_cut: self.is_partitioned(id),
        }
    }

    /// Reacts to events until it is told to stop, or until all nodes have failed on their own.
    async fn run_event_loop(&mut self, stop_requests: &mut StopSignals) -> Result<(), Failure> {
        let mut commands = spawn_stdin_reader(self.plan.output());
        let mut page_requests =
            control_socket::listen(&self.plan.socket_path()).unwrap_or_else(|error| {
                self.screen.print_hint(&format!("the page has no buttons to kill nodes: {error}"));
                mpsc::channel(1).1
            });
        let mut ask_time = interval(ASK_INTERVAL);
        ask_time.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut has_quit = false;
        while !has_quit || !self.unanswered.is_empty() {
            let takes_commands = !has_quit && self.unanswered.len() < UNANSWERED_MAX;
            tokio::select! {
                () = stop_requests.next() => return Ok(()),
                Some(Ok((member, status))) = self.exits.join_next() => {
                    self.on_process_exit(member, &status);
                    if self.plan.node_ids().all(|id| self.failed.contains(&id)) {
                        return Err(failure("no node is left running; see the logs".to_owned()));
                    }
                }
                Some(Ok((node, pid, view))) = self.view_requests.join_next() => {
                    self.on_node_status(node, pid, view);
                }
                // A program asks the nodes itself, and may be measuring them.
                _ = ask_time.tick(), if self.plan.output() == Output::Text => self.poll_nodes(),
                Some(PageRequest { line, answer }) = page_requests.recv() => {
                    // The client may have closed the connection.
                    let _ = answer.send(self.handle_web_ui_request(&line));
                }
                Some(command) = commands.recv(), if takes_commands => match command {
                    LauncherCommand::Quit => has_quit = true,
                    other if self.plan.output() == Output::Json => {
                        let outcome = self.execute(other);
                        self.unanswered.push(outcome);
                    }
                    other => if let Err(why) = self.execute(other) {
                        self.screen.print_hint(&why);
                    },
                },
            }
            self.answer_commands();
        }
        Ok(())
    }

    /// Requests the status of every node that runs and has no request under way.
    fn poll_nodes(&mut self) {
        for (&member, process) in &self.running {
            let Member::Node(id) = member else { continue };
            if self.asked.insert(id) {
                let (client, node) = (self.client.clone(), self.plan.http_address(id));
                let pid = process.pid;
                self.view_requests.spawn(async move { (id, pid, fetch_view(&client, node).await) });
            }
        }
    }

    fn on_node_status(&mut self, node: u16, pid: u32, view: Option<ClusterView>) {
        self.asked.remove(&node);
        // The answer of a process that has ended since is out of date.
        if self.running.get(&Member::Node(node)).is_none_or(|process| process.pid != pid) {
            return;
        }
        for news in self.observer.detect_status_changes(node, view, Instant::now()) {
            match news {
                Observation::Elected { node, term, gap } => {
                    self.screen.print_elected(node, term, gap);
                }
                Observation::CaughtUp { node, applied, took } => {
                    self.screen.print_caught_up(node, applied, took);
                }
                Observation::Leaderless { node } if self.is_partitioned(node) => {}
                Observation::Leaderless { node } => {
                    self.screen.print_leaderless(node);
                    let member = Member::Node(node);
                    let log_start =
                        self.running.get(&member).map_or(0, |process| process.log_start);
                    self.print_logged_reason(member, log_start, "refused: ");
                }
            }
        }
    }

    /// Handles the end of a process, whatever the reason.
    fn on_process_exit(&mut self, member: Member, status: &io::Result<ExitStatus>) {
        let log_start = self.running.remove(&member).map_or(0, |process| process.log_start);
        let was_leader = match member {
            Member::Node(id) => self.observer.on_exit(id, Instant::now()),
            Member::Balancer | Member::Backup => false,
        };
        let mut words = format!("{member} {}", describe_exit(status));
        if was_leader {
            words.push_str("; it was the leader");
        }
        let ordered = self.dying.remove(&member);
        if is_permanent_failure(status) {
            self.screen.print_refused_start(&words);
        } else {
            let key = member.command_name();
            self.screen.print_exited(&words, (ordered != Some(true)).then_some(&*key));
        }
        let by_itself = status.as_ref().is_ok_and(|status| status.code().is_some());
        if by_itself && ordered.is_none() {
            self.print_logged_reason(member, log_start, "");
            if let Member::Node(id) = member {
                self.failed.insert(id);
            }
        }
        if ordered == Some(true)
            && let Err(why) = self.restart(member)
        {
            self.screen.print_hint(&why);
        }
    }

    /// Prints the last line about this in the log of a process.
    fn print_logged_reason(&self, member: Member, log_start: u64, about: &str) {
        let log = self.plan.log_path(member);
        self.screen.print_log_excerpt(
            last_matching_line(&log, log_start, about).as_deref(),
            &display_path(&log),
        );
    }

    /// Stops everything: first the balancer, whose requests still need the nodes, then the nodes.
    /// Processes that do not stop in time are killed.
    async fn stop(&mut self, stop_requests: &mut StopSignals) -> Result<(), Failure> {
        if self.load.stats().acknowledged > 0 {
            self.load.finish(LOAD_CHECK_TIMEOUT).await;
            self.screen.print_load_stats(&self.load.stats());
        }
        self.screen.print_stopping();
        let nodes: Vec<Member> = self.plan.node_ids().map(Member::Node).collect();
        for (members, timeout) in [
            (vec![Member::Balancer, Member::Backup], BALANCER_STOP_TIMEOUT),
            (nodes, NODES_STOP_TIMEOUT),
        ] {
            self.signal(&members, Signal::TERM);
            self.signal(&members, Signal::CONT); // A paused process handles no other signal.
            let stopped = self.wait_despite_signals(&members, stop_requests);
            if tokio::time::timeout(timeout, stopped).await.is_err() {
                self.screen.print_hint("not everything stops in time: the rest is killed");
                self.signal(&members, Signal::KILL);
            }
        }
        let all: Vec<Member> = self.plan.processes().collect();
        self.signal(&all, Signal::KILL);
        if tokio::time::timeout(KILL_TIMEOUT, self.wait_for_exit(&all)).await.is_err() {
            return Err(failure(format!("still there after SIGKILL: {}", self.running_pids())));
        }
        self.screen.print_stopped(&display_path(self.plan.data_dir()));
        Ok(())
    }

    /// Waits until none of these processes runs. A further signal never cuts that short, because
    /// wrappers such as `npm start` and `sudo` often deliver two for one request.
    async fn wait_despite_signals(&mut self, members: &[Member], stop_requests: &mut StopSignals) {
        loop {
            tokio::select! {
                () = self.wait_for_exit(members) => return,
                () = stop_requests.next() => {}
            }
            let pids = self.running_pids();
            self.screen.print_hint(&format!("still stopping: `kill -9 {pids}` forces the end"));
        }
    }

    fn running_pids(&self) -> String {
        Vec::from_iter(self.running.values().map(|process| process.pid.to_string())).join(" ")
    }

    fn signal(&self, members: &[Member], signal: Signal) {
        for member in members {
            if let Some(process) = self.running.get(member) {
                process.signal(signal);
            }
        }
    }

    /// Waits until none of these processes runs.
    async fn wait_for_exit(&mut self, members: &[Member]) {
        while members.iter().any(|member| self.running.contains_key(member)) {
            let Some(ended) = self.exits.join_next().await else { return };
            let Ok((member, status)) = ended else { continue };
            self.running.remove(&member);
            if !status.as_ref().is_ok_and(ExitStatus::success) {
                self.screen.print_hint(&format!("{member} {}", describe_exit(&status)));
            }
        }
    }
}

/// The address at which this machine reaches a listener.
fn connect_address(listen: SocketAddr) -> SocketAddr {
    match listen {
        SocketAddr::V4(address) if address.ip().is_unspecified() => {
            (Ipv4Addr::LOCALHOST, address.port()).into()
        }
        SocketAddr::V6(address) if address.ip().is_unspecified() => {
            (Ipv6Addr::LOCALHOST, address.port()).into()
        }
        _ => listen,
    }
}
